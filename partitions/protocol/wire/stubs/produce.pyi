# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 3-13.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ProduceRequest(Request[ProduceResponse]):
    transactional_id: str | None = ...
    acks: int = ...
    timeout: int = ...
    topic_data: Sequence[TopicProduceData] = ...

class TopicProduceData(Message):
    topic_id: bytes = ...  # 13-13
    name: str = ...  # 3-12
    partition_data: Sequence[PartitionProduceData] = ...

class PartitionProduceData(Message):
    index: int = ...
    records: Records = ...

class ProduceResponse(Response):
    responses: Sequence[TopicProduceResponse] = ...
    throttle_time: int = ...
    node_endpoints: Sequence[NodeEndpoint] = ...  # 10-13

class TopicProduceResponse(Message):
    topic_id: bytes = ...  # 13-13
    name: str = ...  # 3-12
    partition_responses: Sequence[PartitionProduceResponse] = ...

class PartitionProduceResponse(Message):
    index: int = ...
    error_code: int = ...
    base_offset: int = ...
    log_append_time: int = ...
    log_start_offset: int = ...  # 5-13
    record_errors: Sequence[BatchIndexAndErrorMessage] = ...  # 8-13
    error_message: str | None = ...  # 8-13
    current_leader: LeaderIdAndEpoch | None = ...  # 10-13

class BatchIndexAndErrorMessage(Message):
    batch_index: int = ...  # 8-13
    batch_index_error_message: str | None = ...  # 8-13

class LeaderIdAndEpoch(Message):
    leader_id: int = ...  # 10-13
    leader_epoch: int = ...  # 10-13

class NodeEndpoint(Message):
    node_id: int = ...  # 10-13
    host: str = ...  # 10-13
    port: int = ...  # 10-13
    rack: str | None = ...  # 10-13
