# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-5.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class AddPartitionsToTxnRequest(Request[AddPartitionsToTxnResponse]):
    transactions: Sequence[AddPartitionsToTxnTransaction] = ...  # 4-5
    v3_and_below_transactional_id: str = ...  # 0-3
    v3_and_below_producer_id: int = ...  # 0-3
    v3_and_below_producer_epoch: int = ...  # 0-3
    v3_and_below_topics: Sequence[AddPartitionsToTxnTopic] = ...  # 0-3

class AddPartitionsToTxnTopic(Message):
    name: str = ...
    partitions: Sequence[int] = ...

class AddPartitionsToTxnTransaction(Message):
    transactional_id: str = ...  # 4-5
    producer_id: int = ...  # 4-5
    producer_epoch: int = ...  # 4-5
    verify_only: bool = ...  # 4-5
    topics: Sequence[AddPartitionsToTxnTopic] = ...  # 4-5

class AddPartitionsToTxnResponse(Response):
    throttle_time: int = ...
    error_code: int = ...  # 4-5
    results_by_transaction: Sequence[AddPartitionsToTxnResult] = ...  # 4-5
    results_by_topic_v3_and_below: Sequence[AddPartitionsToTxnTopicResult] = ...  # 0-3

class AddPartitionsToTxnTopicResult(Message):
    name: str = ...
    results_by_partition: Sequence[AddPartitionsToTxnPartitionResult] = ...

class AddPartitionsToTxnPartitionResult(Message):
    partition_index: int = ...
    partition_error_code: int = ...

class AddPartitionsToTxnResult(Message):
    transactional_id: str = ...  # 4-5
    topic_results: Sequence[AddPartitionsToTxnTopicResult] = ...  # 4-5
