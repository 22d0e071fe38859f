"""ApiVersions: features, and clients that have reached another broker than they meant."""

from typing import Any

import pytest

from metadata.cluster.feature_levels import LEVEL_MAX
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices

M = wire.api_versions


def ask(services: FakeServices, version: int, **fields: Any) -> Any:
    request = M.ApiVersionsRequest(
        client_software_name="test", client_software_version="1", **fields
    )
    return Client(services).ask(18, version, request)


@pytest.mark.parametrize("version", [4, 5])
def test_tools_find_the_features_of_the_cluster(version: int) -> None:
    services = FakeServices()
    body = ask(services, version)
    levels = {each.name: each.max_version_level for each in body.finalized_features}
    kafkas = {"metadata.version": 33, "transaction.version": 2, "group.version": 1}
    kafkas |= {"share.version": 2, "streams.version": 1}
    assert levels == {**kafkas, "quorate.version": LEVEL_MAX}, "33: Kafka's 4.4-IV2"
    for each in body.supported_features:
        assert each.min_version <= levels.pop(each.name) <= each.max_version
    assert not levels
    assert body.finalized_features_epoch == services.image().position.index


def test_version_3_has_no_feature_that_begins_at_level_0() -> None:
    body = ask(FakeServices(), 3)
    assert {each.name for each in body.supported_features} == {
        "metadata.version",
        "quorate.version",
    }


@pytest.mark.parametrize(
    "cluster, node, error",
    [
        ("test-cluster", 1, ErrorCode.NONE),
        ("test-cluster", 2, ErrorCode.REBOOTSTRAP_REQUIRED),
        ("another", 1, ErrorCode.REBOOTSTRAP_REQUIRED),
        (None, -1, ErrorCode.NONE),
        (None, 2, ErrorCode.INVALID_REQUEST),
        ("test-cluster", -1, ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_client_that_was_led_astray_is_told(
    cluster: str | None, node: int, error: ErrorCode
) -> None:
    assert ask(FakeServices(), 5, cluster_id=cluster, node_id=node).error_code == error
