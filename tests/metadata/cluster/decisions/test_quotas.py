"""Setting and removing quotas of clients."""

from dataclasses import replace

import pytest

from metadata.cluster.decisions import alter_quotas
from metadata.cluster.decisions import quotas as q
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import EMPTY_IMAGE, Cluster, MetadataImage, apply_records
from metadata.cluster.records import QuotaEntity, QuotaSet

ALICE = QuotaEntity(user="alice")
IMAGE = replace(EMPTY_IMAGE, cluster=Cluster("c", 3))


def altered(image: MetadataImage, entity: QuotaEntity, **changes: str | None) -> MetadataImage:
    decision = alter_quotas(image, entity, list(changes.items()))
    return apply_records(image, decision.records, image.position)[0]


def test_quotas_are_set_changed_and_removed() -> None:
    image = altered(IMAGE, ALICE, producer_byte_rate="1000.0", request_percentage="12.5")
    assert image.quotas == {
        (ALICE, "producer_byte_rate"): "1000",
        (ALICE, "request_percentage"): "12.5",
    }
    image = altered(image, ALICE, producer_byte_rate=None, request_percentage="50")
    assert image.quotas == {(ALICE, "request_percentage"): "50.0"}


def test_only_changes_are_written() -> None:
    image = altered(IMAGE, ALICE, producer_byte_rate="1000")
    same = [("producer_byte_rate", "1e3"), ("consumer_byte_rate", None)]
    assert alter_quotas(image, ALICE, same).records == ()
    changes = [("producer_byte_rate", "5")]
    assert alter_quotas(image, ALICE, changes, validate_only=True).records == ()
    expected = (QuotaSet(ALICE, "producer_byte_rate", "5"),)
    assert alter_quotas(image, ALICE, changes).records == expected


def test_addresses_have_one_form() -> None:
    image = altered(IMAGE, QuotaEntity(ip="0:0:0:0:0:0:0:1"), connection_creation_rate="5")
    assert list(image.quotas) == [(QuotaEntity(ip="::1"), "connection_creation_rate")]


@pytest.mark.parametrize(
    ("entity", "key", "value", "reason"),
    [
        (QuotaEntity(), "producer_byte_rate", "1", "name a user"),
        (QuotaEntity("a", None, "::1"), "producer_byte_rate", "1", "cannot be combined"),
        (QuotaEntity("a" * 256), "producer_byte_rate", "1", "at most 255"),
        (QuotaEntity(ip="localhost"), "connection_creation_rate", "1", "not an IP address"),
        (QuotaEntity(ip="::1"), "producer_byte_rate", "1", "not a quota of addresses"),
        (ALICE, "connection_creation_rate", "1", "not a quota of users"),
        (ALICE, "producer_byte_rates", "1", "producer_byte_rate, consumer"),
        (ALICE, "producer_byte_rate", "0", "from 0.001"),
        (ALICE, "producer_byte_rate", "-1", "from 0.001"),
        (ALICE, "producer_byte_rate", "nan", "from 0.001"),
        (ALICE, "producer_byte_rate", "inf", "to 9223372036854775808"),
        (ALICE, "producer_byte_rate", "1e300", "to 9223372036854775808"),
        (ALICE, "producer_byte_rate", "ten", "from 0.001"),
        (ALICE, "producer_byte_rate", "1.5", "whole number"),
        (ALICE, "request_percentage", "5e-324", "from 0.001"),
    ],
)
def test_what_is_refused(entity: QuotaEntity, key: str, value: str, reason: str) -> None:
    with pytest.raises(MetadataError, match=reason) as refused:
        alter_quotas(IMAGE, entity, [(key, value)])
    assert refused.value.code is ErrorCode.INVALID_REQUEST


def test_the_number_of_quotas_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(q, "QUOTAS_MAX", 2)
    image = altered(IMAGE, ALICE, producer_byte_rate="1", consumer_byte_rate="1")
    with pytest.raises(MetadataError, match="at most 2 quotas") as refused:
        altered(image, QuotaEntity("bob"), producer_byte_rate="1")
    assert refused.value.code is ErrorCode.POLICY_VIOLATION
    assert len(altered(image, ALICE, producer_byte_rate="2").quotas) == 2


def test_older_clusters_have_no_quotas() -> None:
    older = replace(IMAGE, cluster=Cluster("c", 2))
    with pytest.raises(MetadataError, match="feature level 3") as refused:
        alter_quotas(older, ALICE, [("producer_byte_rate", "1")])
    assert refused.value.code is ErrorCode.UNSUPPORTED_VERSION


def test_the_largest_long_is_a_quota() -> None:
    image = altered(IMAGE, ALICE, producer_byte_rate=repr(float(2**63 - 1)))
    assert float(image.quotas[ALICE, "producer_byte_rate"]) == 2**63


def test_removing_a_quota_that_cannot_exist_changes_nothing() -> None:
    assert alter_quotas(IMAGE, ALICE, [("connection_creation_rate", None)]).records == ()
