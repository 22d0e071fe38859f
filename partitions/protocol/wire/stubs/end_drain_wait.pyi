# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-0.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class EndDrainWaitRequest(Request[EndDrainWaitResponse]):
    pass

class EndDrainWaitResponse(Response):
    throttle_time: int = ...
    error_code: int = ...
    error_message: str | None = ...
