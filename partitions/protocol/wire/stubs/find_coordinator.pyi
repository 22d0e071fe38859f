# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-6.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class FindCoordinatorRequest(Request[FindCoordinatorResponse]):
    key: str = ...  # 0-3
    key_type: int = ...  # 1-6
    coordinator_keys: Sequence[str] = ...  # 4-6

class FindCoordinatorResponse(Response):
    throttle_time: int = ...  # 1-6
    coordinators: Sequence[Coordinator] = ...  # 4-6
    error_code: int = ...  # 0-3
    error_message: str | None = ...  # 1-3
    node_id: int = ...  # 0-3
    host: str = ...  # 0-3
    port: int = ...  # 0-3

class Coordinator(Message):
    key: str = ...  # 4-6
    node_id: int = ...  # 4-6
    host: str = ...  # 4-6
    port: int = ...  # 4-6
    error_code: int = ...  # 4-6
    error_message: str | None = ...  # 4-6
