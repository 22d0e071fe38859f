# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-1.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class SaslHandshakeRequest(Request[SaslHandshakeResponse]):
    mechanism: str = ...

class SaslHandshakeResponse(Response):
    error_code: int = ...
    mechanisms: Sequence[str] = ...
