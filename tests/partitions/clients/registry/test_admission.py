"""A field that was dropped does not come back with a type that cannot read its old values."""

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
