"""What a subject's older versions demand of a new one."""

import json
from functools import partial

import pytest

from partitions.clients.registry import admission, formats
from tests.kits.clients.schema_formats import record

SCHEMAS = {
    "AVRO": lambda kind: json.dumps(record(a=(["null", kind], None)) if kind else record()),
    "PROTOBUF": lambda kind: f'syntax = "proto3"; message M {{ {kind and f"{kind} a = 1;"} }}',
    "JSON": lambda kind: json.dumps(
        {"type": "object", "properties": {"a": {"type": kind}} if kind else {}}
    ),
}
NUMBERS = {"AVRO": "long", "PROTOBUF": "int64", "JSON": "integer"}


def conflicts(schema_type, texts, level="BACKWARD"):
    """Return the versions with which the last text conflicts."""
    *stored, new = texts
    earlier = [
        admission.EarlierVersion(number, {}, partial(formats.parse, schema_type, text, {}))
        for number, text in enumerate(stored, 1)
    ]
    config = {"compatibilityLevel": level, "compatibilityPolicy": "LENIENT"}
    schema = admission.NewSchema(schema_type, new, {}, False, {})
    return {each.version for each in admission.verdict(config, schema, reversed(earlier))}


@pytest.mark.parametrize("schema_type", SCHEMAS)
def test_a_dropped_field_keeps_its_type(schema_type):
    number, dropped, text = map(SCHEMAS[schema_type], (NUMBERS[schema_type], "", "string"))
    for level in ("BACKWARD", "FULL"):
        assert conflicts(schema_type, [number, dropped, text], level) == {1}
    assert not conflicts(schema_type, [number, dropped, number])
    assert not conflicts(schema_type, [number, dropped, text], "NONE")
    assert not conflicts(schema_type, [number, dropped, text, text]), "it was changed on purpose"


def test_older_versions_restrict_only_types():
    texts = [json.dumps(each) for each in (record(), record(a=("int", 0)), record(a="int"))]
    assert not conflicts("AVRO", texts)


def test_an_old_version_that_cannot_be_parsed_is_passed_over():
    number, dropped, text = map(SCHEMAS["AVRO"], ("long", "", "string"))
    assert conflicts("AVRO", [number, "{", dropped, text]) == {1}


def test_an_alias_may_be_dropped_after_one_version():
    def order(name, *aliases, city="string"):
        address = record(name, city=(["null", city], None)) if city else record(name)
        return json.dumps(record(to=(["null", address | {"aliases": aliases}], None)))

    renamed = [order("Addr"), order("Address", "Addr")]
    assert not conflicts("AVRO", [*renamed, order("Address")])
    assert not conflicts("AVRO", [*renamed, order("Place", "Address")])
    assert conflicts("AVRO", [*renamed, order("Address")], "BACKWARD_TRANSITIVE") == {1}
    dropped = [order("Addr"), order("Address", "Addr", city=None)]
    assert conflicts("AVRO", [*dropped, order("Address", city="long")]) == {1}


def avro(price, **more):
    fields = {name: (["null", kind], None) for name, kind in {"price": price, **more}.items()}
    return json.dumps(record(**fields))


def protobuf(fields, states="NEW = 0;"):
    return f'syntax = "proto3"; message M {{ {fields} }} enum State {{ {states} }}'


DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
MISREAD = {
    "AVRO": [avro("string"), avro(DECIMAL), avro(DECIMAL, note="string")],
    "PROTOBUF": [
        protobuf("int32 net = 1; repeated string tag = 3;", "NEW = 0; PAID = 1;"),
        protobuf("int32 net = 2; string tag = 3;", "NEW = 0; PAID = 2;"),
        protobuf("int32 net = 2; string label = 3; bool due = 4;", "NEW = 0; PAID = 2;"),
    ],
    "JSON": [
        json.dumps({"type": "array"}),
        json.dumps({"type": "array", "contains": {"type": "string"}}),
        json.dumps({"type": "array", "contains": {"type": "string"}, "title": "Tags"}),
    ],
}
"""Each subject's second version misreads its first, and the third is harmless."""


@pytest.mark.parametrize("schema_type", MISREAD)
def test_a_subject_that_already_misreads_a_version_can_evolve(schema_type):
    for level in ("BACKWARD", "BACKWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"):
        assert conflicts(schema_type, MISREAD[schema_type][:2], level) == {1}
        assert not conflicts(schema_type, MISREAD[schema_type], level)


@pytest.mark.parametrize("level", ["BACKWARD", "BACKWARD_TRANSITIVE"])
@pytest.mark.parametrize("other", ["long", DECIMAL])
def test_one_misread_field_does_not_excuse_another(level, other):
    texts = [avro("string", tax="string"), avro(DECIMAL), avro(DECIMAL, tax=other)]
    assert conflicts("AVRO", texts, level) == {1}


def test_a_misread_field_does_not_excuse_what_every_registry_refuses():
    texts = [avro("string"), *(json.dumps(record(price=DECIMAL, n=n)) for n in ("int", "long"))]
    assert conflicts("AVRO", texts, "BACKWARD_TRANSITIVE") == {1}


@pytest.mark.parametrize("schema_type", MISREAD)
def test_a_strict_rule_names_its_cure(schema_type):
    old, new = (formats.parse(schema_type, text) for text in MISREAD[schema_type][:2])
    found = formats.check("BACKWARD", new, [(1, old)])
    assert found and all(". Keep th" in one.description for one in found)
