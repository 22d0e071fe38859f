import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from random import Random

import pytest
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from partitions.clients.registry import formats
from partitions.clients.tools import extras
from tests.kits.clients.tables import (
    REFUSED,
    comparable,
    damaged,
    decoded,
    framed,
    integer,
    require_ptars,
    rows,
    seeds,
    text,
)
from tests.partitions.clients.tools.tables.protobuf_fields import fields_of

SCALARS = {
    **dict.fromkeys(("int32", "sint32", "sfixed32"), lambda random: integer(random, 32)),
    **dict.fromkeys(("int64", "sint64", "sfixed64"), lambda random: integer(random, 64)),
    **dict.fromkeys(("uint32", "fixed32"), lambda random: integer(random, 32) % 2**32),
    **dict.fromkeys(("uint64", "fixed64"), lambda random: integer(random, 64) % 2**64),
    **dict.fromkeys(("float", "double"), Random.random),
    "bool": lambda random: random.random() < 0.5,
    "string": text,
    "bytes": lambda random: random.randbytes(random.randrange(3)),
    "Colour": lambda random: random.choice([0, -3]),
}
DECLARATIONS = {
    "plain": "{0} f{1} = {1};",
    "optional": "optional {0} f{1} = {1};",
    "repeated": "repeated {0} f{1} = {1};",
    "map": "map<string, {0}> f{1} = {1};",
    "oneof": "oneof o{1} {{ {0} f{1} = {1}; bool g{1} = 1{1}; }}",
}


def drawn(random):
    """The text of a schema, and a function that draws the fields of a message."""
    version, messages = random.choice([2, 3, 3]), {}
    labels = [*DECLARATIONS][version == 2 :]
    source = f'syntax = "proto{version}"; enum Colour {{ RED = 0; BLUE = -3; }}'
    for name in "ABC":
        kinds = [*SCALARS, *[*messages] * 6]
        messages[name] = [(n, random.choice(labels), random.choice(kinds)) for n in range(1, 7)]
        fields = (DECLARATIONS[label].format(kind, n) for n, label, kind in messages[name])
        source += f"message {name} {{ {' '.join(fields)} }}"

    def draw(kind, label=""):
        if label in ("repeated", "map"):
            items = [draw(kind) for _ in range(random.randrange(3))]
            return items if label == "repeated" else {text(random): each for each in items}
        if kind in SCALARS:
            return SCALARS[kind](random)
        return {f"f{n}": draw(inner, label) for n, label, inner in random.sample(messages[kind], 4)}

    return source, draw


def by_protobuf(kind, data):
    try:
        return fields_of(kind.FromString(data))
    except DecodeError:
        return REFUSED


def registered(registry, source, number=1):
    require_ptars()
    registry.add("t-value", number, source, schemaType="PROTOBUF")
    return formats.parse("PROTOBUF", source, {})


@seeds(10)
def test_it_agrees_with_protobuf_on_random_schemas_and_damaged_records(registry, seeds):
    for seed in seeds:
        random = Random(seed)
        source, draw = drawn(random)
        kind = GetMessageClass(registered(registry, source).descriptor("C"))
        sound = [kind(**draw("C")).SerializeToString() for _ in range(40)]
        mixed = [damaged(random, each) if random.random() < 0.5 else each for each in sound]
        for values in (sound, mixed):
            expected = [by_protobuf(kind, each) for each in values]
            assert (REFUSED in expected) == (values is mixed)
            found = rows([framed(1, b"\2\4" + each) for each in values], registry)
            assert comparable(found) == comparable(expected), seed


def test_well_known_types_and_recursion(registry):
    cases = [
        ("google.protobuf.Timestamp", "1969-12-31T23:59:59.5Z", datetime.fromtimestamp(-0.5, UTC)),
        ("google.protobuf.Timestamp", "0001-01-01T00:00:00Z", datetime(1, 1, 1, tzinfo=UTC)),
        ("google.protobuf.Duration", "-1.5s", timedelta(seconds=-1.5)),
        ("google.protobuf.Int64Value", "0", 0),
        ("google.protobuf.Struct", {"a": ["b"]}, '{"a":["b"]}'),
        ("google.protobuf.Empty", {}, "{}"),
        ("google.type.Date", {"year": 2026, "month": 1, "day": 2}, date(2026, 1, 2)),
        ("google.type.TimeOfDay", {"hours": 23, "seconds": 1}, time(23, 0, 1)),
        ("google.type.Decimal", {"value": "1.25"}, Decimal("1.25")),
        ("confluent.type.Decimal", {"value": "/w==", "scale": 2}, Decimal("-0.01")),
        ("M", {"f3": "1s"}, '{"f3":"1s"}'),
    ]
    files = {x.replace("Int64Value", "wrappers").replace(".", "/").lower() for x, *_ in cases[:-1]}
    imports = "".join(f'import "{each}.proto";' for each in sorted(files))
    fields = "".join(f"{case[0]} f{n} = {n};" for n, case in enumerate(cases, 1))
    schema = registered(registry, f'syntax = "proto3"; {imports} message M {{ {fields} }}')
    given, expected = ({f"f{n}": case[at] for n, case in enumerate(cases, 1)} for at in (1, 2))
    documents = [given, {}, {"f1": "1970-01-01T00:00:00.000000001Z"}]
    values = [framed(1, schema.encode(json.dumps(each).encode(), None)) for each in documents]
    assert rows(values[:2], registry) == [expected, dict.fromkeys(expected)]
    assert decoded(values, registry)[0].field("f1")[2].value == 1


@pytest.mark.parametrize(
    "body, data, expected",
    [
        ("optional int32 x = 1 [default = 7];", b"\0", {"x": 7}),
        ("optional int32 y = 2; optional int32 x = 1;", b"\0\x08\1\x10\2", {"x": 1, "y": 2}),
        ("required int32 x = 1;", b"\0", REFUSED),
        ("optional int32 x = 1;", b"\0\x10\1", {"x": None}),
        ("optional int32 x = 1;", b"\0\x10\1\x0a\0", REFUSED),
        ("message N { optional int32 x = 1; } optional N n = 2;", b"\0\x12\2\x0a\0", REFUSED),
        ("optional int32 x = 1;", b"\x08\1", {"x": 1}),
        ("oneof o { int32 x = 1; int32 y = 2; }", b"\0\x08\1\x10\0", {"x": None, "y": 0}),
        ("optional group G = 1 { optional int32 x = 2; }", b"\0\x0b\x10\1\x0c", '{"g":{"x":1}}'),
    ],
)
def test_unusual_messages(registry, body, data, expected):
    registered(registry, f'syntax = "proto2"; message M {{ {body} }}')
    assert rows([framed(1, data)], registry) == [expected]


@pytest.mark.parametrize("sample", [0, 2])
def test_a_field_that_the_schema_lacks_gives_one_warning(topics, sample):
    registered(topics.registry, 'syntax = "proto2"; message M { optional int32 x = 1; }')
    old = framed(1, b"\0\x08\1")
    topics.batch = 1
    topics.put([old, old, old + b"\x12\3EUR", old + b"\x12\0", old, old])
    found, told = topics.sql("select sum(x) from t", f"--sample={sample}")
    assert (found, told.count("warning")) == ([[6]], 1)
    with pytest.warns(UserWarning, match="number 2 of M") as caught:
        assert len(topics.table(sample=sample).read_all()) == 6
    assert len(caught) == 1


def test_without_ptars_the_error_names_the_python_that_has_it(topics, monkeypatch):
    monkeypatch.setattr(extras, "HAS_PTARS", False)
    source = 'syntax = "proto3"; message M { int32 n = 1; }'
    topics.registry.add("t-value", 1, source, schemaType="PROTOBUF")
    topics.put([framed(1, b"\0\x08\x01")])
    result = topics.run("select n from t")
    assert result.code == 5 and "needs Python 3.14" in result.err, result
