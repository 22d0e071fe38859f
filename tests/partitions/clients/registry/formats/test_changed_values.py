"""The encoders keep a value, refuse it, or say that they change it."""

import json

import pytest

from partitions.clients.registry import formats
from tests.kits.clients.schema_formats import parsed, record

REFUSED = "refused"
WARNED = "warned"
KEPT = "kept"
DECIMAL = {"type": "bytes", "logicalType": "decimal", "scale": 2}
PROTO = """syntax = "proto3";
import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
import "google/protobuf/duration.proto"; import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message M {
  optional bytes data = 1; optional float real = 2; optional double wide = 3;
  optional int64 user_id = 4; optional E state = 5; repeated M list = 6;
  map<int64, bytes> by_id = 7; google.protobuf.Any any = 8; google.protobuf.Value free = 9;
  google.protobuf.BytesValue boxed = 10; google.protobuf.Timestamp at = 11;
  google.protobuf.Duration took = 12; map<bool, float> by_flag = 13;
  enum E { NEW = 0; OLD = 1; }
}"""


def outcome(schema, name, text):
    warnings = []
    try:
        data = schema.encode(f'{{"{name}": {text}}}'.encode(), None, warnings.append)
    except formats.InvalidData:
        return REFUSED
    if warnings:
        return WARNED
    value = schema.decode(data).value[name]
    return KEPT if value == json.loads(text) else value


@pytest.mark.parametrize(
    "kind, text, expected",
    [
        (["float", "long"], "16777217", {"long": 16777217}),
        (["float", "long"], "123456790", {"long": 123456790}),
        (["float", "long"], "5", {"float": 5}),
        (["float", "long"], '{"float": 16777217}', REFUSED),
        (["float", "double"], "0.123456789012", {"double": 0.123456789012}),
        (["null", "float"], "0.123456789012", WARNED),
        ("float", "0.10000000149011612", 0.1),
        ("float", "3.4028235e38", KEPT),
        ("float", "1e-60", WARNED),
        (["float", "double"], "1e-60", {"double": 1e-60}),
        ("double", "0.10000000000000001", KEPT),
        ("double", "9007199254740993", REFUSED),
        (DECIMAL, '"4.50"', REFUSED),
        (DECIMAL | {"precision": "9"}, '"4.50"', REFUSED),
        (DECIMAL, '"4"', WARNED),
        (DECIMAL, r'"\u0001\u00c2"', KEPT),
        (["null", {"type": "map", "values": "null"}], '{"null": null}', KEPT),
        ([record("a.X"), record("X")], '{"X": {}}', KEPT),
        ("int", '1, "v": 2', WARNED),
    ],
)
def test_avro(kind, text, expected):
    assert outcome(parsed("AVRO", record(v=kind)), "v", text) == expected


@pytest.mark.parametrize(
    "name, text, expected",
    [
        *(("data", f'"{text}"', REFUSED) for text in ("hello world!", "tea", "YQ==YQ==", "é")),
        ("data", '"-_8"', "+/8="),
        ("data", '""', KEPT),
        ("data", '"YQ== "', "YQ=="),
        ("data", "5", REFUSED),
        ("boxed", '"a b c d"', REFUSED),
        ("list", '[{"by_id": {"1": "a b c d"}}]', REFUSED),
        ("list", '[""]', REFUSED),
        ("any", '{"@type": "x/M", "data": "a b c d"}', REFUSED),
        ("any", '{"@type": "x/google.protobuf.FloatValue", "value": 0.1}', KEPT),
        ("by_id", '{"1": "", "01": "YQ=="}', REFUSED),
        ("by_id", '{"-1": "YQ=="}', KEPT),
        ("by_flag", '{"true": 0.1}', KEPT),
        ("real", "16777217", REFUSED),
        ("real", "0.123456789012", WARNED),
        ("real", "3.4028235e38", KEPT),
        ("real", '"1e39"', REFUSED),
        ("real", '"NaN"', KEPT),
        ("wide", "true", REFUSED),
        ("user_id", "9007199254740993.0", "9007199254740993"),
        ("user_id", '"9.007199254740993e15"', "9007199254740993"),
        ("user_id", "1.00000000000000000001", REFUSED),
        ("user_id", "1e999999999", REFUSED),
        ("user_id", '1, "userId": 2', REFUSED),
        ("state", "1.5", REFUSED),
        ("state", "1", "OLD"),
        ("free", '{"a": [9007199254740993]}', REFUSED),
        ("free", '{"a": [0.1, true, null, "1"]}', KEPT),
        ("at", '"2026-01-31T09:30:00.1234567891Z"', REFUSED),
        ("took", '"0.0000000001s"', REFUSED),
        ("took", '"-315576000.000000001s"', KEPT),
    ],
)
def test_protobuf(name, text, expected):
    assert outcome(parsed("PROTOBUF", PROTO), name, text) == expected


@pytest.mark.parametrize(
    "given, expected, warning_count",
    [
        ({"map": {}}, {}, 1),
        ({"map": {"map": {}}}, {"map": {}}, 0),
        ({"map": {"a": 1}}, {"map": {"a": 1}}, 0),
    ],
)
def test_an_optional_map_may_name_its_type(given, expected, warning_count):
    schema = parsed("AVRO", ["null", {"type": "map", "values": {"type": "map", "values": "int"}}])
    warnings = []
    data = schema.encode(json.dumps(given).encode(), None, warnings.append)
    assert (schema.decode(data).value, len(warnings)) == (expected, warning_count)
