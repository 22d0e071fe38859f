# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 1-6.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class DeleteTopicsRequest(Request[DeleteTopicsResponse]):
    topics: Sequence[DeleteTopicState] = ...  # 6-6
    topic_names: Sequence[str] = ...  # 1-5
    timeout: int = ...

class DeleteTopicState(Message):
    name: str | None = ...  # 6-6
    topic_id: bytes = ...  # 6-6

class DeleteTopicsResponse(Response):
    throttle_time: int = ...
    responses: Sequence[DeletableTopicResult] = ...

class DeletableTopicResult(Message):
    name: str | None = ...
    topic_id: bytes = ...  # 6-6
    error_code: int = ...
    error_message: str | None = ...  # 5-6
