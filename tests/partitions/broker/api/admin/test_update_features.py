"""UpdateFeatures: Kafka's own features stay at their levels."""

import pytest

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices

M = wire.update_features


@pytest.mark.parametrize(
    ("updates", "error"),
    [
        ([], ErrorCode.NONE),
        ([("group.version", 1, 1), ("share.version", 2, 1)], ErrorCode.NONE),
        ([("share.version", 1, 2)], ErrorCode.INVALID_UPDATE_VERSION),
        ([("transaction.version", 2, 0)], ErrorCode.INVALID_UPDATE_VERSION),
    ],
)
def test_only_the_present_level_is_accepted(updates: list, error: ErrorCode) -> None:
    keys = [
        M.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
        for name, level, kind in updates
    ]
    request = M.UpdateFeaturesRequest(feature_updates=keys)
    assert Client(FakeServices()).ask(57, 2, request).error_code == error
