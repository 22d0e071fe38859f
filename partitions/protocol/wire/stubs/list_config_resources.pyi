# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-1.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ListConfigResourcesRequest(Request[ListConfigResourcesResponse]):
    resource_types: Sequence[int] = ...  # 1-1

class ListConfigResourcesResponse(Response):
    throttle_time: int = ...
    error_code: int = ...
    config_resources: Sequence[ConfigResource] = ...

class ConfigResource(Message):
    resource_name: str = ...
    resource_type: int = ...  # 1-1
