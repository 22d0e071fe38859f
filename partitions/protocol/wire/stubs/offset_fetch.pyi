# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 1-10.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class OffsetFetchRequest(Request[OffsetFetchResponse]):
    groups: Sequence[OffsetFetchRequestGroup] = ...  # 8-10
    group_id: str = ...  # 1-7
    topics: Sequence[OffsetFetchRequestTopic] | None = ...  # 1-7
    require_stable: bool = ...  # 7-10

class OffsetFetchRequestTopic(Message):
    name: str = ...  # 1-7
    partition_indexes: Sequence[int] = ...  # 1-7

class OffsetFetchRequestGroup(Message):
    group_id: str = ...  # 8-10
    member_id: str | None = ...  # 9-10
    member_epoch: int = ...  # 9-10
    topics: Sequence[OffsetFetchRequestTopics] | None = ...  # 8-10

class OffsetFetchRequestTopics(Message):
    topic_id: bytes = ...  # 10-10
    name: str = ...  # 8-9
    partition_indexes: Sequence[int] = ...  # 8-10

class OffsetFetchResponse(Response):
    throttle_time: int = ...  # 3-10
    groups: Sequence[OffsetFetchResponseGroup] = ...  # 8-10
    topics: Sequence[OffsetFetchResponseTopic] = ...  # 1-7
    error_code: int = ...  # 2-7

class OffsetFetchResponseTopic(Message):
    name: str = ...  # 1-7
    partitions: Sequence[OffsetFetchResponsePartition] = ...  # 1-7

class OffsetFetchResponsePartition(Message):
    partition_index: int = ...  # 1-7
    committed_offset: int = ...  # 1-7
    committed_leader_epoch: int = ...  # 5-7
    metadata: str | None = ...  # 1-7
    error_code: int = ...  # 1-7

class OffsetFetchResponseGroup(Message):
    group_id: str = ...  # 8-10
    topics: Sequence[OffsetFetchResponseTopics] = ...  # 8-10
    error_code: int = ...  # 8-10

class OffsetFetchResponseTopics(Message):
    topic_id: bytes = ...  # 10-10
    name: str = ...  # 8-9
    partitions: Sequence[OffsetFetchResponsePartitions] = ...  # 8-10

class OffsetFetchResponsePartitions(Message):
    partition_index: int = ...  # 8-10
    committed_offset: int = ...  # 8-10
    committed_leader_epoch: int = ...  # 8-10
    metadata: str | None = ...  # 8-10
    error_code: int = ...  # 8-10
