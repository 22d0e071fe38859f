# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-5.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ListGroupsRequest(Request[ListGroupsResponse]):
    states_filter: Sequence[str] = ...  # 4-5
    types_filter: Sequence[str] = ...  # 5-5

class ListGroupsResponse(Response):
    throttle_time: int = ...  # 1-5
    error_code: int = ...
    groups: Sequence[ListedGroup] = ...

class ListedGroup(Message):
    group_id: str = ...
    protocol_type: str = ...
    group_state: str = ...  # 4-5
    group_type: str = ...  # 5-5
