# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-5.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class LeaveGroupRequest(Request[LeaveGroupResponse]):
    group_id: str = ...
    members: Sequence[MemberIdentity] = ...  # 3-5
    member_id: str = ...  # 0-2

class MemberIdentity(Message):
    member_id: str = ...  # 3-5
    group_instance_id: str | None = ...  # 3-5
    reason: str | None = ...  # 5-5

class LeaveGroupResponse(Response):
    throttle_time: int = ...  # 1-5
    error_code: int = ...
    members: Sequence[MemberResponse] = ...  # 3-5

class MemberResponse(Message):
    member_id: str = ...  # 3-5
    group_instance_id: str | None = ...  # 3-5
    error_code: int = ...  # 3-5
