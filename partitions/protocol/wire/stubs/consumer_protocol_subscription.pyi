# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-3.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ConsumerProtocolSubscription(Message):
    topics: Sequence[str] = ...
    user_data: bytes | None = ...
    owned_partitions: Sequence[TopicPartition] = ...  # 1-3
    generation_id: int = ...  # 2-3
    rack_id: str | None = ...  # 3-3

class TopicPartition(Message):
    topic: str = ...  # 1-3
    partitions: Sequence[int] = ...  # 1-3
