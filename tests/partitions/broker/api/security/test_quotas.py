"""DescribeClientQuotas and AlterClientQuotas."""

from dataclasses import replace
from typing import Any

import pytest

from metadata.cluster.records import QuotaEntity
from partitions.broker.api import ControllerReply, ItemOutcome
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices

A, D = wire.alter_client_quotas, wire.describe_client_quotas
EXACT, DEFAULT, ANY = 0, 1, 2
RATE = "producer_byte_rate"
QUOTAS = {
    (QuotaEntity("alice", "app"), RATE): "1",
    (QuotaEntity("alice", ""), RATE): "2",
    (QuotaEntity("alice"), RATE): "3",
    (QuotaEntity(""), RATE): "4",
    (QuotaEntity(None, "app"), RATE): "5",
    (QuotaEntity(None, ""), RATE): "6",
    (QuotaEntity(ip="10.0.0.1"), "connection_creation_rate"): "7",
    (QuotaEntity(ip=""), "connection_creation_rate"): "8",
}


@pytest.fixture
def services() -> FakeServices:
    made = FakeServices()
    made.replace_image(replace(made.image(), quotas=QUOTAS))
    return made


def describe(
    services: FakeServices, *wanted: tuple[str, int, str | None], strict: bool = False
) -> Any:
    components = [
        D.ComponentData(entity_type=kind, match_type=how, match=match)
        for kind, how, match in wanted
    ]
    question = D.DescribeClientQuotasRequest(components=components, strict=strict)
    return Client(services).ask(48, 1, question)


@pytest.mark.parametrize(
    ("wanted", "strict", "expected"),
    [
        ([], False, {1, 2, 3, 4, 5, 6, 7, 8}),
        ([], True, set()),
        ([("user", EXACT, "alice")], False, {1, 2, 3}),
        ([("user", EXACT, "alice")], True, {3}),
        ([("user", EXACT, "alice"), ("client-id", ANY, None)], True, {1, 2}),
        ([("user", DEFAULT, None)], False, {4}),
        ([("user", ANY, None)], True, {3, 4}),
        ([("client-id", DEFAULT, None)], False, {2, 6}),
        ([("client-id", EXACT, "app")], True, {5}),
        ([("ip", ANY, None)], False, {7, 8}),
        ([("ip", EXACT, "10.0.0.2")], False, set()),
    ],
)
def test_filters(
    services: FakeServices,
    wanted: list[tuple[str, int, str | None]],
    strict: bool,
    expected: set[float],
) -> None:
    body = describe(services, *wanted, strict=strict)
    assert body.error_code == 0
    assert {value.value for entry in body.entries for value in entry.values} == expected


def test_an_entity_is_described_with_its_defaults(services: FakeServices) -> None:
    body = describe(services, ("user", EXACT, "alice"), ("client-id", DEFAULT, None))
    (entry,) = body.entries
    assert [(e.entity_type, e.entity_name) for e in entry.entity] == [
        ("user", "alice"),
        ("client-id", None),
    ]


@pytest.mark.parametrize(
    "wanted",
    [
        [("user", 3, None)],
        [("user", EXACT, None)],
        [("user", ANY, "alice")],
        [("user", ANY, None), ("user", ANY, None)],
        [("user", ANY, None), ("ip", ANY, None)],
    ],
)
def test_filters_that_make_no_sense(
    services: FakeServices, wanted: list[tuple[str, int, str | None]]
) -> None:
    assert describe(services, *wanted).error_code == ErrorCode.INVALID_REQUEST


def test_a_filter_for_an_unknown_kind_of_entity(services: FakeServices) -> None:
    assert describe(services, ("topic", ANY, None)).error_code == ErrorCode.UNSUPPORTED_VERSION


def entry(*entity: tuple[str, str | None], **values: float) -> Any:
    return A.RequestEntryData(
        entity=[A.EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
        ops=[A.OpData(key=key, value=value, remove=value < 0) for key, value in values.items()],
    )


def test_each_entity_is_forwarded_and_answered(services: FakeServices) -> None:
    client = Client(services)
    entries = [
        entry(("client-id", None), ("user", "alice"), producer_byte_rate=1.5),
        entry(("user", "")),
        entry(("user", "a"), ("user", "b")),
        entry(("ip", "::1"), connection_creation_rate=-1.0),
        entry(("host", "x")),
    ]
    client.send(49, 1, A.AlterClientQuotasRequest(entries=entries, validate_only=True))
    ((operation, arguments, on_done),) = services.calls
    assert operation == "alter_client_quotas"
    assert arguments["validate_only"]
    assert arguments["items"] == [
        {"entity": ["alice", "", None], "changes": [["producer_byte_rate", "1.5"]]},
        {"entity": [None, None, "::1"], "changes": [["connection_creation_rate", None]]},
    ]
    refused = ItemOutcome(ErrorCode.POLICY_VIOLATION, "too many")
    on_done(ControllerReply(ErrorCode.NONE, None, (ItemOutcome(ErrorCode.NONE), refused)))
    ((_, body),) = client.receive()
    invalid = ErrorCode.INVALID_REQUEST
    codes = [each.error_code for each in body.entries]
    assert codes == [0, invalid, invalid, ErrorCode.POLICY_VIOLATION, invalid]
    assert [each.entity for each in body.entries] == [
        [A.EntityData(entity_type=e.entity_type, entity_name=e.entity_name) for e in each.entity]
        for each in entries
    ]
