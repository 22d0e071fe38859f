"""Decoded lines are produced again with their own types, also into another registry."""

import io
import json

import pytest

from cli.records.json_input import json_records
from metadata.input.files import InvalidFile
from partitions.clients.tools.registry_client.client import RegistryClient
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.registry_client.encoding import RegistryEncoder
from partitions.clients.tools.registry_client.serdes import RegistryDecoder, frame_of
from tests.kits.clients.tables import publish, record, target_of

DEPOSIT, WITHDRAWAL = (record(f"bank.{name}", n="int") for name in ("Deposit", "Withdrawal"))
PROTO = 'syntax = "proto3"; package bank; message Deposit { int32 n = 1; }'
BOTH = PROTO + "message Withdrawal { int32 n = 1; }"
RENAMED = record("bank.Debit", n="int") | {"aliases": ["Withdrawal"]}
TITLED = [{"title": "bank.Withdrawal"}, {"title": "bank.Deposit"}]


def replayed(registry, kind, versions, choice="latest", message=None, warn=pytest.fail):
    """The schema id and the type that a withdrawal gets. Its own id is that of the last version."""
    publish(registry, versions, schemaType=kind)
    client = RegistryClient(registry_of(target_of(registry)))
    described = {
        "id": len(versions),
        "type": kind,
        "title" if kind == "JSON" else "name": "bank.Withdrawal",
    }
    line = json.dumps({"value": {"n": 1}, "value_schema": described}) + "\n"
    encoder = RegistryEncoder(client, "t", "value", choice, message, warn)
    *_, (_, value, *_) = json_records(io.BytesIO(line.encode() * 20), {"value": encoder})
    assert len(registry.requests) <= len(versions) + 1
    found = RegistryDecoder(client).decode("t", "value", frame_of(value))
    return found.schema, found.name or found.title or found.value


@pytest.mark.parametrize(
    "kind, versions, options, expected",
    [
        ("AVRO", [WITHDRAWAL, WITHDRAWAL, DEPOSIT], (), (2, "bank.Withdrawal")),
        ("AVRO", [WITHDRAWAL, DEPOSIT], ("t-value",), (1, "bank.Withdrawal")),
        ("AVRO", [[DEPOSIT, WITHDRAWAL]], (), (1, {"bank.Withdrawal": {"n": 1}})),
        ("AVRO", [["null", WITHDRAWAL], ["null", DEPOSIT]], (), (1, "bank.Withdrawal")),
        ("AVRO", [RENAMED, DEPOSIT], (), (1, "bank.Debit")),
        ("AVRO", [WITHDRAWAL, RENAMED], (), (1, "bank.Withdrawal")),
        ("AVRO", [[DEPOSIT, RENAMED]], ("id:1",), (1, {"bank.Debit": {"n": 1}})),
        ("JSON", TITLED, (), (1, "bank.Withdrawal")),
        ("JSON", [{}], (), (1, {"n": 1})),
        ("PROTOBUF", [BOTH, PROTO], (), (1, "bank.Withdrawal")),
        ("PROTOBUF", [BOTH, BOTH], ("id:1",), (1, "bank.Withdrawal")),
        ("PROTOBUF", [BOTH.replace("bank", "v2")], ("t-value:1",), (1, "v2.Withdrawal")),
        ("PROTOBUF", [BOTH, BOTH], ("latest", "Deposit"), (2, "bank.Deposit")),
    ],
)
def test_a_line_gets_the_newest_version_with_its_type(registry, kind, versions, options, expected):
    assert replayed(registry, kind, versions, *options) == expected


def test_a_line_that_does_not_fit_an_older_version_is_told_why_it_got_that(registry):
    versions = [TITLED[0] | {"additionalProperties": False}, TITLED[1]]
    with pytest.raises(InvalidFile, match=r"newest version with the type .* t-value:2"):
        replayed(registry, "JSON", versions)


@pytest.mark.parametrize(
    "kind, other", [("AVRO", DEPOSIT), ("PROTOBUF", PROTO), ("JSON", TITLED[1])]
)
def test_only_a_chosen_version_changes_the_type(registry, kind, other):
    warnings = []
    assert replayed(registry, kind, [other], "t-value:1", warn=warnings.append) == (
        1,
        "bank.Deposit",
    )
    assert len(warnings) == 1
    with pytest.raises(InvalidFile, match=r"line 1: the value has the type bank\.Withdrawal"):
        replayed(registry, kind, [other])


@pytest.mark.parametrize(
    "named, kind, schema, expected",
    [
        (("JSON", "Withdrawal"), "AVRO", WITHDRAWAL, "bank.Withdrawal"),
        (("AVRO", "com.bank.Withdrawal"), "PROTOBUF", BOTH, "bank.Withdrawal"),
        (("AVRO", "bank.Withdrawal"), "JSON", {"title": "Withdrawal"}, "Withdrawal"),
        (("AVRO", "bank.Withdrawal"), "JSON", {}, None),
    ],
)
def test_a_line_is_converted_to_another_format(registry, named, kind, schema, expected):
    publish(registry, [schema], schemaType=kind)
    client = RegistryClient(registry_of(target_of(registry)))
    encoder = RegistryEncoder(client, "t", "value", "latest", None, pytest.fail)
    assert encoder.encode(b'{"n": 1}', *named).type_name == expected
