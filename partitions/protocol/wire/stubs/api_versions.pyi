# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-5.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ApiVersionsRequest(Request[ApiVersionsResponse]):
    client_software_name: str = ...  # 3-5
    client_software_version: str = ...  # 3-5
    cluster_id: str | None = ...  # 5-5
    node_id: int = ...  # 5-5

class ApiVersionsResponse(Response):
    error_code: int = ...
    api_keys: Sequence[ApiVersion] = ...
    throttle_time: int = ...  # 1-5
    supported_features: Sequence[SupportedFeatureKey] = ...  # 3-5
    finalized_features_epoch: int = ...  # 3-5
    finalized_features: Sequence[FinalizedFeatureKey] = ...  # 3-5
    zk_migration_ready: bool = ...  # 3-5

class ApiVersion(Message):
    api_key: int = ...
    min_version: int = ...
    max_version: int = ...

class SupportedFeatureKey(Message):
    name: str = ...  # 3-5
    min_version: int = ...  # 3-5
    max_version: int = ...  # 3-5

class FinalizedFeatureKey(Message):
    name: str = ...  # 3-5
    max_version_level: int = ...  # 3-5
    min_version_level: int = ...  # 3-5
