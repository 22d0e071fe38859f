"""Avro: the stored text, the rules of schema resolution, and values as JSON."""

import io
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import fastavro
import pytest

from partitions.clients.registry import formats
from tests.kits.clients.schema_formats import parsed, reasons, record


def enum(*symbols: str, **more: object) -> dict[str, object]:
    return {"type": "enum", "name": "E", "symbols": symbols, **more}


def fixed(size: int, name: str = "F") -> dict[str, object]:
    return {"type": "fixed", "name": name, "size": size}


def array(items: object) -> dict[str, object]:
    return {"type": "array", "items": items}


def logical(kind: str, name: str, **more: object) -> dict[str, object]:
    return {"type": kind, "logicalType": name, **more}


def decimal(precision: int, scale: int) -> dict[str, object]:
    return logical("bytes", "decimal", precision=precision, scale=scale)


RENAMED = {**record(), "fields": [{"name": "b", "type": "int", "aliases": ["a"]}]}
NO_DEFAULT = "READER_FIELD_MISSING_DEFAULT_VALUE"
MILLIS = logical("long", "timestamp-millis")
RULES = {
    "a field with a default is added": (record(), record(a=("int", 1)), None),
    "a field without a default is added": (record(), record(a="int"), NO_DEFAULT),
    "a nullable field needs a default too": (record(), record(a=["null", "int"]), NO_DEFAULT),
    "a field is removed": (record(a="int"), record(), None),
    "fields change places": (record(a="int", b="string"), record(b="string", a="int"), None),
    "a field is renamed": (record(a="int"), record(b="int"), NO_DEFAULT),
    "a field is renamed with an alias": (record(a="int"), RENAMED, None),
    "only the reader's aliases count": (RENAMED, record(a="int"), NO_DEFAULT),
    "a default does not excuse a type": (record(a="string"), record(a=("int", 1)), "TYPE_MISMATCH"),
    "a record is renamed": (record("A"), record("B"), "NAME_MISMATCH"),
    "a record is renamed with an alias": (record("A"), record("B") | {"aliases": ["A"]}, None),
    "a namespace changes": (record("x.A"), record("y.A"), None),
    "a symbol is added": (enum("A"), enum("B", "A"), None),
    "a symbol is removed": (enum("A", "B"), enum("A"), "MISSING_ENUM_SYMBOLS"),
    "an enum's default stands in": (enum("A", "B"), enum("A", default="A"), None),
    "an enum is renamed": (enum("A"), enum("A", name="G"), "NAME_MISMATCH"),
    "a fixed changes its size": (fixed(4), fixed(8), "FIXED_SIZE_MISMATCH"),
    "a fixed is renamed": (fixed(4), fixed(4, "G"), "NAME_MISMATCH"),
    "items are promoted": (array("int"), array("long"), None),
    "items are narrowed": (array("long"), array("int"), "TYPE_MISMATCH"),
    "values are narrowed": (
        {"type": "map", "values": "long"},
        {"type": "map", "values": "int"},
        "TYPE_MISMATCH",
    ),
    "a type becomes a union": ("int", ["null", "long"], None),
    "a union lacks the type": ("int", ["null", "string"], "MISSING_UNION_BRANCH"),
    "a union gains a branch": (["int", "null"], ["null", "string", "int"], None),
    "a union loses a branch": (["null", "int"], ["int"], "MISSING_UNION_BRANCH"),
    "a union becomes a type that reads all": (["int", "float"], "double", None),
    "a union becomes one of its types": (["null", "int"], "int", "TYPE_MISMATCH"),
    "a record in a union breaks": (["null", record()], ["null", record(a="int")], NO_DEFAULT),
    "a logical type is added": ("long", logical("long", "timestamp-millis"), None),
    "a time gets another unit": (MILLIS, logical("long", "timestamp-micros"), "TYPE_MISMATCH"),
    "a time of Connect gets another unit": (
        MILLIS,
        {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"},
        "TYPE_MISMATCH",
    ),
    "a time loses its zone": (MILLIS, logical("long", "local-timestamp-millis"), "TYPE_MISMATCH"),
    "a date is promoted to a time": (logical("int", "date"), ["null", MILLIS], "TYPE_MISMATCH"),
    "an invalid logical type means nothing": (logical("long", "date"), MILLIS, None),
    "a union's first promotion rounds": ("int", ["float", "long"], "TYPE_MISMATCH"),
    "a union keeps the exact type": ("long", ["double", "long"], None),
    "a decimal gets another encoding": (
        decimal(5, 2),
        logical("bytes", "big-decimal"),
        "TYPE_MISMATCH",
    ),
    "a string becomes a decimal": ("string", decimal(5, 2), "TYPE_MISMATCH"),
    "a decimal becomes bytes": (decimal(5, 2), "bytes", "TYPE_MISMATCH"),
    "a decimal gains digits": (decimal(5, 2), decimal(9, 2), None),
    "a decimal loses digits": (decimal(9, 2), decimal(5, 2), "TYPE_MISMATCH"),
    "a decimal changes its scale": (decimal(9, 2), decimal(9, 3), "TYPE_MISMATCH"),
    "a recursive record grows": (
        record(n=["null", "R"]),
        record(n=["null", "R"], a=("int", 0)),
        None,
    ),
    "a recursive record breaks": (record(n=array("R")), record(n=array("R"), a="int"), NO_DEFAULT),
}


@pytest.mark.parametrize("rule", RULES)
def test_rule(rule: str) -> None:
    old, new, kind = RULES[rule]
    assert reasons("AVRO", old, new) == ([kind] if kind else [])


def test_only_the_promotions_that_keep_every_value_are_compatible() -> None:
    names = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
    fitting = {f"{a}>{b}" for a in names for b in names if a != b and not reasons("AVRO", a, b)}
    numbers = {"int>long", "int>double", "float>double"}
    assert fitting == numbers | {"string>bytes"}


def test_the_stored_text_has_one_spelling_and_keeps_the_attributes() -> None:
    text = """{"fields": [  // a comment
        {"z": 1, "a": "ü", "default": 0, "type": {"type": "int"}, "name": "n",
         "order": "ascending"},
        {"name": "e", "type": {"symbols": ["A"], "name": "shop.E", "type": "enum"}},
        {"name": "f", "type": "shop.E", "aliases": ["y", "x"]}
    ], "name": "shop.Order", "doc": "http://d", "type": "record"}"""
    schema = formats.parse("AVRO", text)
    assert schema.canonical == (
        '{"type":"record","name":"Order","namespace":"shop","doc":"http://d","fields":['
        '{"name":"n","type":"int","default":0,"z":1,"a":"ü"},'
        '{"name":"e","type":{"type":"enum","name":"E","symbols":["A"]}},'
        '{"name":"f","type":"E","aliases":["y","x"]}]}'
    )
    in_order = schema.canonical.replace('"z":1,"a":"ü"', '"a":"ü","z":1')
    assert schema.normalized == in_order.replace('"y","x"', '"x","y"')


def test_referenced_types_stay_names_until_they_are_resolved() -> None:
    schema = parsed("AVRO", record("a.Order", to="b.Place"), place=record("b.Place", city="string"))
    assert "city" not in schema.canonical
    resolved = formats.parse("AVRO", schema.formatted("resolved"))
    assert resolved.decode(schema.encode(b'{"to": {"city": "Oslo"}}')).value == {
        "to": {"city": "Oslo"}
    }


@pytest.mark.parametrize(
    "schema, cause",
    [
        (record(a="Missing"), "R.a has the type Missing"),
        (record(a=("int", "x")), "default of R.a"),
        (record(a=("string", None)), "default of R.a"),
        (record("no-dash"), '"no-dash"'),
        (record(a=record()), "R is taken"),
        (["int", "int"], "int twice"),
        (["int", ["long"]], "union directly in a union"),
        (enum("A", "A"), "A twice"),
        (enum("A", default="B"), "not one of its symbols"),
        (fixed(-1), "invalid size"),
        ({"type": "record", "name": "R"}, 'lacks "fields"'),
        ({"type": "array"}, 'lacks "items"'),
        (7, "lacks a type name"),
    ],
)
def test_invalid_schemas_are_refused_with_the_cause(schema: object, cause: str) -> None:
    with pytest.raises(formats.InvalidSchema, match=cause):
        parsed("AVRO", schema)


def test_a_stored_schema_may_have_what_older_registries_accepted() -> None:
    schema = formats.parse("AVRO", json.dumps(record("a-b", c=("string", None))), stored=True)
    assert schema.decode(b"\x02x").value == {"c": "x"}


ID = "123e4567-e89b-12d3-a456-426614174000"
MOMENT = datetime(1969, 12, 31, 23, 59, 58, 250000, UTC)


@pytest.mark.parametrize(
    "schema, shown, native",
    [
        ("long", -(2**63), -(2**63)),
        ("float", 0.1, 0.1),
        ("double", "-Infinity", float("-inf")),
        ("boolean", True, True),
        ("bytes", "\xff\0", b"\xff\0"),
        (fixed(2), "ab", b"ab"),
        (enum("A", "B"), "B", "B"),
        ({"type": "map", "values": array("string")}, {"k": ["é", ""]}, {"k": ["é", ""]}),
        (["null", "string"], "x", "x"),
        (["null", "int", "string"], {"string": "x"}, "x"),
        ([record("A", n="int"), record("s.B", n="int")], {"s.B": {"n": 1}}, ("s.B", {"n": 1})),
        (decimal(30, 2), "-1234567890123456789012.30", Decimal("-1234567890123456789012.30")),
        (fixed(4) | decimal(5, 1) | {"type": "fixed"}, "-0.5", Decimal("-0.5")),
        (logical("int", "date"), "2026-01-31", date(2026, 1, 31)),
        (logical("int", "time-millis"), "09:30:00.250", time(9, 30, 0, 250000)),
        (logical("long", "timestamp-micros"), "1969-12-31T23:59:58.250000Z", MOMENT),
        (logical("long", "timestamp-nanos"), "1970-01-01T00:00:01.000000001Z", 10**9 + 1),
        (logical("long", "local-timestamp-millis"), "1970-01-01T00:00:00.007", 7),
        (logical("long", "timestamp-millis"), 2**62, 2**62),
        (fixed(16) | {"logicalType": "uuid"}, ID, UUID(ID).bytes),
    ],
)
def test_values_have_the_bytes_of_fastavro(schema: object, shown: object, native: object) -> None:
    document, output = json.loads(json.dumps(record(v=schema))), io.BytesIO()
    fastavro.schemaless_writer(output, document, {"v": native})
    ours = parsed("AVRO", document)
    assert ours.decode(output.getvalue()) == ({"v": shown}, "R")
    assert ours.encode(json.dumps({"v": shown}).encode()) == output.getvalue()


def test_other_forms_of_input_and_defaults() -> None:
    at = logical("long", "timestamp-millis")
    schema = parsed("AVRO", record(a=["null", "int"], at=at, d=decimal(4, 2), e=("string", "x")))
    data = schema.encode(b'{"a": {"int": 1}, "at": "1970-01-01 01:00:00+01:00", "d": 19.9}')
    expected = {"a": 1, "at": "1970-01-01T00:00:00.000Z", "d": "19.90", "e": "x"}
    assert schema.decode(data).value == expected


def test_plain_bytes_have_no_length_as_with_confluents_serializers() -> None:
    schema = parsed("AVRO", "bytes")
    assert schema.encode(b'"ab"') == b"ab"
    assert schema.decode(b"ab").value == "ab"


@pytest.mark.parametrize(
    "schema, value, cause",
    [
        ("int", 2**31, "field v is 2147483648, but must be of the type int"),
        ("int", True, "field v is true"),
        ("float", 1e300, "must be of the type float"),
        (["null", record("In", n="int")], {"n": "1"}, 'field v.n is "1"'),
        (array(record("In", n="int")), [{}], r"field v\[0\].n is missing"),
        (record("In", n=("int", 0)), {"m": 1}, "field v.m is not in In"),
        (enum("A"), "B", "one of A"),
        (decimal(4, 2), "1.234", "2 of them after the point"),
        (decimal(4, 2), "123.4", "at most 4 digits"),
        (decimal(4, 2), "NaN", "at most 4 digits"),
        (logical("long", "timestamp-millis"), "2026-01-31T09:30:00", "such as"),
        (logical("long", "timestamp-millis"), "2026-01-31T09:30:00.0001Z", "such as"),
    ],
)
def test_a_value_that_does_not_fit_is_named(schema: object, value: object, cause: str) -> None:
    with pytest.raises(formats.InvalidData, match=cause):
        parsed("AVRO", record(v=schema)).encode(json.dumps({"v": value}).encode())


@pytest.mark.parametrize(
    "schema, data, cause",
    [
        ("string", b"\x08ab", "ends in the middle"),
        ("string", b"\x01", "ends in the middle"),
        ("int", b"\x02\x02", "1 bytes follow"),
        (enum("A"), b"\x01", "index -1 in a union or enum of only 1"),
        (array("null"), b"\xfe" + b"\xff" * 8 + b"\x01", "more values than the limit"),
        (record(n=["null", "R"]), b"\x02" * 100_000, "nested too deeply"),
    ],
    ids=["short", "negative", "long", "symbol", "endless", "deep"],
)
def test_damaged_data_is_refused(schema: object, data: bytes, cause: str) -> None:
    with pytest.raises(formats.InvalidData, match=cause):
        parsed("AVRO", schema).decode(data)


def test_the_default_of_a_double_may_be_quoted_as_in_java() -> None:
    schema = parsed("AVRO", record(x=("double", "1.5")))
    assert schema.decode(schema.encode(b"{}")).value == {"x": 1.5}
    with pytest.raises(formats.InvalidSchema, match="default"):
        parsed("AVRO", record(x=("double", "much")))


def test_what_java_drops_or_sorts_makes_no_difference() -> None:
    array = {"type": "array", "name": "tag", "items": {"type": "string", "doc": "Free text"}}
    assert parsed("AVRO", array).canonical == '{"type":"array","items":"string"}'
    one, other = (
        parsed("AVRO", {"type": "int", "p": [dict.fromkeys(keys, 1)]}) for keys in ("ab", "ba")
    )
    assert (one.canonical == other.canonical, one.normalized == other.normalized) == (False, True)


def test_nesting_has_the_same_limit_for_writing_and_reading():
    fields = [{"name": "next", "type": ["null", "Link"]}]
    schema = formats.parse(
        "AVRO", json.dumps({"type": "record", "name": "Link", "fields": fields}), {}
    )

    def chain(links):
        return b'{"next": ' * links + b"null" + b"}" * links

    assert json.dumps(schema.decode(schema.encode(chain(320))).value).encode() == chain(320)
    with pytest.raises(formats.InvalidData, match="nested too deeply"):
        schema.encode(chain(321))
    with pytest.raises(formats.InvalidData, match="nested too deeply"):
        schema.decode(b"\2" * 320 + b"\0")
