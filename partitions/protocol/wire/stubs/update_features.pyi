# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-2.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class UpdateFeaturesRequest(Request[UpdateFeaturesResponse]):
    timeout: int = ...
    feature_updates: Sequence[FeatureUpdateKey] = ...
    validate_only: bool = ...  # 1-2

class FeatureUpdateKey(Message):
    feature: str = ...
    max_version_level: int = ...
    upgrade_type: int = ...  # 1-2
    allow_downgrade: bool = ...  # 0-0

class UpdateFeaturesResponse(Response):
    throttle_time: int = ...
    error_code: int = ...
    error_message: str | None = ...
    results: Sequence[UpdatableFeatureResult] = ...  # 0-1

class UpdatableFeatureResult(Message):
    feature: str = ...  # 0-1
    error_code: int = ...  # 0-1
    error_message: str | None = ...  # 0-1
