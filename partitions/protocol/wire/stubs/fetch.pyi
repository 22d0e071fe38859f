# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 4-18.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class FetchRequest(Request[FetchResponse]):
    cluster_id: str | None = ...  # 12-18
    replica_state: ReplicaState | None = ...  # 15-18
    replica_id: int = ...  # 4-14
    max_wait: int = ...
    min_bytes: int = ...
    max_bytes: int = ...
    isolation_level: int = ...
    session_id: int = ...  # 7-18
    session_epoch: int = ...  # 7-18
    topics: Sequence[FetchTopic] = ...
    forgotten_topics_data: Sequence[ForgottenTopic] = ...  # 7-18
    rack_id: str = ...  # 11-18

class FetchTopic(Message):
    topic_id: bytes = ...  # 13-18
    topic: str = ...  # 4-12
    partitions: Sequence[FetchPartition] = ...

class FetchPartition(Message):
    partition: int = ...
    current_leader_epoch: int = ...  # 9-18
    fetch_offset: int = ...
    last_fetched_epoch: int = ...  # 12-18
    log_start_offset: int = ...  # 5-18
    partition_max_bytes: int = ...
    replica_directory_id: bytes = ...  # 17-18
    high_watermark: int = ...  # 18-18

class ForgottenTopic(Message):
    topic_id: bytes = ...  # 13-18
    topic: str = ...  # 7-12
    partitions: Sequence[int] = ...  # 7-18

class ReplicaState(Message):
    replica_id: int = ...  # 15-18
    replica_epoch: int = ...  # 15-18

class FetchResponse(Response):
    throttle_time: int = ...
    error_code: int = ...  # 7-18
    session_id: int = ...  # 7-18
    responses: Sequence[FetchableTopicResponse] = ...
    node_endpoints: Sequence[NodeEndpoint] = ...  # 16-18

class FetchableTopicResponse(Message):
    topic_id: bytes = ...  # 13-18
    topic: str = ...  # 4-12
    partitions: Sequence[PartitionData] = ...

class PartitionData(Message):
    partition_index: int = ...
    error_code: int = ...
    high_watermark: int = ...
    last_stable_offset: int = ...
    log_start_offset: int = ...  # 5-18
    diverging_epoch: EpochEndOffset | None = ...  # 12-18
    current_leader: LeaderIdAndEpoch | None = ...  # 12-18
    snapshot_id: SnapshotId | None = ...  # 12-18
    aborted_transactions: Sequence[AbortedTransaction] | None = ...
    preferred_read_replica: int = ...  # 11-18
    records: Records = ...

class AbortedTransaction(Message):
    producer_id: int = ...
    first_offset: int = ...

class EpochEndOffset(Message):
    epoch: int = ...  # 12-18
    end_offset: int = ...  # 12-18

class LeaderIdAndEpoch(Message):
    leader_id: int = ...  # 12-18
    leader_epoch: int = ...  # 12-18

class SnapshotId(Message):
    end_offset: int = ...  # 12-18
    epoch: int = ...  # 12-18

class NodeEndpoint(Message):
    node_id: int = ...  # 16-18
    host: str = ...  # 16-18
    port: int = ...  # 16-18
    rack: str | None = ...  # 16-18
