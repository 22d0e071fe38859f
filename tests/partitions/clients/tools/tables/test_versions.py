"""Versions of a schema are read as the newest written one reads them."""

import io
import json
from copy import deepcopy
from datetime import UTC, datetime
from decimal import Decimal
from itertools import count
from random import Random

import fastavro
import pyarrow as pa
import pytest
from google.protobuf.message_factory import GetMessageClass
from quorate import UnreadableRecord

from partitions.clients.registry import formats
from partitions.clients.tools.tables.formats.avro import COLUMNS_FROM
from tests.kits.clients.tables import (
    REFUSED,
    avro,
    comparable,
    decoded,
    framed,
    integer,
    publish,
    record,
    rows,
    seeds,
    text,
)
from tests.partitions.clients.tools.tables.protobuf_fields import fields_of

PROMOTED = {"int": ["long", "double"], "float": ["double"], "string": ["bytes"]}
DEFAULTS = {"int": 7, "long": -8, "float": 0.5, "double": 0.1, "string": "é", "boolean": True}
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2}


class AvroHistory:
    """Draws versions of which each can read all earlier ones."""

    def __init__(self, random):
        self.random, self.numbers = random, count()

    def record(self, depth=0):
        fields = [self.field(depth) for _ in range(self.random.randint(1, 3))]
        return {"type": "record", "name": f"R{next(self.numbers)}", "fields": fields}

    def field(self, depth):
        return {"name": f"f{next(self.numbers)}", "type": self.type(depth + 1)}

    def type(self, depth):
        kinds = ["leaf", "leaf", "enum", "record", "array", "map", "union"]
        kind = self.random.choice(kinds[: 3 if depth > 2 else None])
        if kind == "leaf":
            return self.random.choice([*DEFAULTS])
        if kind == "enum":
            name = f"E{next(self.numbers)}"
            return {"type": "enum", "name": name, "symbols": ["A", "B", "C"], "default": "A"}
        if kind == "union":
            return ["null", self.random.choice([self.record(depth), "int", "string"])]
        inner = {"array": "items", "map": "values"}.get(kind)
        return {"type": kind, inner: self.type(depth + 1)} if inner else self.record(depth)

    def changed(self, kind, in_union=False):
        is_changed = self.random.random() < 0.3
        if isinstance(kind, list):
            return [self.changed(x, True) for x in kind] + [self.record(2)] * is_changed
        if not in_union and self.random.random() < 0.1:
            return ["null", self.changed(kind, True), self.record(2)]
        if isinstance(kind, str):
            return self.random.choice(PROMOTED.get(kind, [kind])) if is_changed else kind
        if kind["type"] == "enum":
            return kind | {"symbols": ["A", "B"]} if is_changed else kind
        if kind["type"] == "record":
            return self.next_record(kind)
        inner = "items" if kind["type"] == "array" else "values"
        return kind | {inner: self.changed(kind[inner])}

    def next_record(self, old):
        fields = [each | {"type": self.changed(each["type"])} for each in old["fields"]]
        for each in fields:
            if "default" in each:
                each["default"] = self.default(each["type"])
            if self.random.random() < 0.2:
                self.rename(each, "f")
        if self.random.random() < 0.5:
            new = self.field(2)
            fields.append(new | {"default": self.default(new["type"])})
        self.random.shuffle(fields)
        new = old | {"fields": fields[len(fields) > 1 and self.random.random() < 0.3 :]}
        return self.rename(new, "R") if self.random.random() < 0.1 else new

    def rename(self, named, letter):
        named["aliases"] = [*named.get("aliases", []), named["name"]]
        named["name"] = f"{letter}{next(self.numbers)}"
        return named

    def default(self, kind):
        return (
            None
            if isinstance(kind, list)
            else "B"
            if isinstance(kind, dict)
            else DEFAULTS.get(kind, "")
        )

    def value(self, kind):
        random = self.random
        if isinstance(kind, list):
            branch = random.choice(kind)
            is_record = isinstance(branch, dict) and branch["type"] == "record"
            return (branch["name"], self.value(branch)) if is_record else self.value(branch)
        name = kind if isinstance(kind, str) else kind["type"]
        return {
            "null": lambda: None,
            "int": lambda: integer(random, 32),
            "long": lambda: integer(random, 64),
            "float": lambda: random.randrange(99) / 4,
            "double": random.random,
            "boolean": lambda: random.random() < 0.5,
            "string": lambda: text(random),
            "bytes": lambda: random.randbytes(2),
            "enum": lambda: random.choice(kind["symbols"]),
            "array": lambda: [self.value(kind["items"]) for _ in range(random.randrange(3))],
            "map": lambda: {k: self.value(kind["values"]) for k in "ab"[random.randrange(3) :]},
            "record": lambda: {x["name"]: self.value(x["type"]) for x in kind["fields"]},
        }[name]()


def as_read_by(kind, value):
    """Our value without what only older versions have, and without the branches of unions."""
    if isinstance(kind, list) and value is not None:
        branches = {x if isinstance(x, str) else x.get("name", x["type"]): x for x in kind[1:]}
        if len(branches) == 1:
            return as_read_by(kind[1], value)
        assert value.keys() == branches.keys()
        [label] = [name for name, each in value.items() if each is not None]
        return as_read_by(branches[label], value[label])
    if not isinstance(kind, dict) or kind["type"] == "enum":
        return value
    if kind["type"] == "array":
        return [as_read_by(kind["items"], each) for each in value]
    if kind["type"] == "map":
        return {key: as_read_by(kind["values"], each) for key, each in value.items()}
    return {x["name"]: as_read_by(x["type"], value[x["name"]]) for x in kind["fields"]}


def without_bytes(value):
    """fastavro leaves the default of a field of bytes as text."""
    if isinstance(value, dict):
        return {name: without_bytes(each) for name, each in value.items()}
    return (
        list(map(without_bytes, value))
        if isinstance(value, list)
        else value
        if value != b""
        else ""
    )


@seeds(40)
def test_avro_agrees_with_fastavros_reading_by_the_newest_written_version(registry, seeds):
    for seed in seeds:
        history = AvroHistory(random := Random(seed))
        schemas = [history.record()]
        for _ in range(4):
            schemas.append(history.next_record(deepcopy(schemas[-1])))
        publish(registry, schemas, ids=(ids := random.sample(range(1, 9), 5)))
        written = sorted(random.sample(range(5), 3))
        newest, parsed = written[-1], list(map(fastavro.parse_schema, schemas))
        versions = written * random.choice([2, COLUMNS_FROM])
        random.shuffle(versions)
        data = [(n, avro(parsed[n], history.value(schemas[n]))) for n in versions]
        expected = [
            fastavro.schemaless_reader(io.BytesIO(each), parsed[n], parsed[newest])
            for n, each in data
        ]
        found = rows([framed(ids[n], each) for n, each in data], registry)
        found = [as_read_by(schemas[newest], each) for each in found]
        assert comparable(without_bytes(found)) == comparable(without_bytes(expected)), seed


PROTOBUF_VALUES = {
    "int32": lambda random: integer(random, 32),
    "int64": lambda random: integer(random, 64),
    "uint32": lambda random: random.randrange(3),
    "sint32": lambda random: integer(random, 32),
    "sint64": lambda random: integer(random, 64),
    "double": Random.random,
    "bool": lambda random: random.random() < 0.5,
    "string": text,
    "bytes": lambda random: random.randbytes(1),
    "Colour": lambda random: random.choice([0, -3, 5]),
}
COMPATIBLE = {
    "int32": ["int64", "Colour"],
    "uint32": ["int64"],
    "sint32": ["sint64"],
    "bool": ["uint32"],
    "string": ["bytes"],
    "Colour": ["int32"],
}


def next_message(random, old, kinds, numbers):
    """Fields are a label, a type and a name, by their number. No number is used again."""
    new = {}
    for number, (label, kind, name) in random.sample([*old.items()], max(0, len(old) - 1)):
        kind = random.choice([kind, kind, *COMPATIBLE.get(kind, [])])
        if label in ("", "optional") and random.random() < 0.3:
            label = random.choice(["", "optional", *["repeated"] * (kind in ("string", "bytes"))])
        new[number] = label, kind, f"f{next(numbers)}" if random.random() < 0.3 else name
    free = [name for _, _, name in old.values() if all(name != x[2] for x in new.values())]
    for _ in range(2 if old else 4):
        name = free.pop() if free and random.random() < 0.3 else f"f{next(numbers)}"
        new[next(numbers)] = (
            random.choice(["", "optional", "repeated", "map"]),
            random.choice(kinds),
            name,
        )
    return new


def source_of(messages):
    source = 'syntax = "proto3"; enum Colour { RED = 0; BLUE = -3; }'
    for message, fields in messages.items():
        lines = (
            f"{f'map<string, {kind}>' if label == 'map' else f'{label} {kind}'} {name} = {number};"
            for number, (label, kind, name) in fields.items()
        )
        source += f"message {message} {{ {' '.join(lines)} }}"
    return source


def message_of(random, messages, kind, label=""):
    if label in ("repeated", "map"):
        items = [message_of(random, messages, kind) for _ in range(random.randrange(3))]
        return items if label == "repeated" else dict(zip("ab", items, strict=False))
    if kind in PROTOBUF_VALUES:
        return PROTOBUF_VALUES[kind](random)
    fields = (each for each in messages[kind].values() if random.random() < 0.7)
    return {name: message_of(random, messages, inner, label) for label, inner, name in fields}


def like(value, model):
    """Our value without the fields that only older versions have."""
    if isinstance(value, dict) and isinstance(model, dict) and not value.keys() <= set("ab"):
        return {name: like(value[name], each) for name, each in model.items()}
    if isinstance(value, dict) and isinstance(model, dict):
        return {key: like(each, model.get(key)) for key, each in value.items()}
    if isinstance(value, list) and isinstance(model, list):
        return [like(*pair) for pair in zip(value, model, strict=True)]
    return value


@seeds(12)
def test_protobuf_agrees_with_its_own_reading_by_the_newest_written_version(registry, seeds):
    for seed in seeds:
        random, numbers, history = Random(seed), count(1), [{"M": {}, "N": {}}]
        kinds = {"M": [*PROTOBUF_VALUES, *["N"] * 5], "N": [*PROTOBUF_VALUES]}
        for _ in range(4):
            history.append(
                {k: next_message(random, x, kinds[k], numbers) for k, x in history[-1].items()}
            )
        sources = list(map(source_of, history := history[1:]))
        publish(registry, sources, schemaType="PROTOBUF")
        written = sorted(random.sample(range(4), 3))
        classes = {
            n: GetMessageClass(formats.parse("PROTOBUF", sources[n], {}).descriptor("M"))
            for n in written
        }
        data = [
            (n, classes[n](**message_of(random, history[n], "M")).SerializeToString())
            for n in random.sample(written * 8, 24)
        ]
        expected = [fields_of(classes[written[-1]].FromString(each)) for _, each in data]
        found = rows([framed(n + 1, b"\0" + each) for n, each in data], registry)
        assert comparable(like(found, expected)) == comparable(expected), seed


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def order(*fields):
    return {"type": "record", "name": "Order", "fields": list(fields)}


def written(schemas, *values):
    """One record of each of the first versions."""
    return [framed(n + 1, avro(schemas[n], each)) for n, each in enumerate(values)]


def test_every_name_of_a_field_answers_and_a_removed_field_stays(registry):
    schemas = [
        order(field("a", "int"), field("gone", "int")),
        order(field("b", "int", aliases=["a"])),
        order(field("c", "long", aliases=["b"])),
    ]
    publish(registry, schemas)
    assert rows(written(schemas, {"a": 1, "gone": 9}, {"b": 2}, {"c": 3}), registry) == [
        {"a": n, "b": n, "c": n, "gone": 9 if n == 1 else None} for n in (1, 2, 3)
    ]


@pytest.mark.parametrize("newest", ["c", "d"])
def test_a_former_name_does_not_answer_with_a_new_field_that_has_its_alias(registry, newest):
    again = field("a", "int", default=0)
    schemas = [
        order(field("b", "int", aliases=["a"])),
        order(field("c", "int", aliases=["b"]), again),
        order(field(newest, "int", aliases=["c"]), again),
    ]
    publish(registry, schemas)
    found = rows(written(schemas, {"b": 1}, {"c": 2, "a": 8}, {newest: 3, "a": 9}), registry)
    assert [(each["b"], each["a"]) for each in found] == [(1, 0), (2, 8), (3, 9)]


@pytest.mark.parametrize(
    "kind, default, expected",
    [
        (MONEY, "\1", Decimal("0.01")),
        ("bytes", "\xff", b"\xff"),
        ({"type": "long", "logicalType": "timestamp-millis"}, 0, datetime(1970, 1, 1, tzinfo=UTC)),
        ({"type": "map", "values": record("P", x="int")}, {"k": {"x": 1}}, {"k": {"x": 1}}),
        (["int", "string"], 1, {"int": 1, "string": None}),
        ({"type": "array", "items": "Order"}, [], []),
        ("int", "invalid", None),
    ],
)
def test_a_default_has_the_form_of_a_written_value(registry, kind, default, expected):
    publish(registry, [order(), order(field("x", kind, default=default))])
    second = b"\0\0" if isinstance(kind, list) else b"\0"
    assert rows([framed(1, b""), framed(2, second)], registry)[0] == {"x": expected}


@pytest.mark.parametrize(
    "later", ["string", "double", ["int", "string"], record("P", y="int"), ["null", "long"]]
)
def test_an_unwritten_version_only_adds_columns(registry, later):
    new = order(field("x", later), field("X", "int"), field("more", "int", default=5))
    publish(registry, [order(field("x", "int")), new])
    array, _ = decoded([framed(1, b"\2")], registry)
    assert array.type == pa.struct({"x": pa.int32(), "more": pa.int32()})
    assert array.to_pylist() == [{"x": 1, "more": None}]


def test_a_version_outside_of_the_sample_changes_no_row_silently(topics):
    schemas = [order(field("x", "int")), order(field("x", "int"), field("y", "int", default=5))]
    publish(topics.registry, schemas)
    old, new = written(schemas, {"x": 1}, {"x": 2, "y": 3})
    topics.put([old, new, old])
    with pytest.raises(UnreadableRecord, match=r"offset 1 .*schema 2 changes .*sample=0"):
        topics.table(sample=2).read_all()
    assert topics.sql("select sum(y) from t", "--sample=2")[0] == [[13]]
    assert topics.sql("select sum(x) from t", "--sample=2") == ([[4]], "")


def test_a_name_that_another_number_has_taken_stays_readable(registry):
    bodies = ["int32 x = 1; string z = 3;", "int32 x = 2; int32 w = 3;"]
    publish(
        registry, [f'syntax = "proto3"; message M {{ {x} }}' for x in bodies], schemaType="PROTOBUF"
    )
    assert rows([framed(1, b"\0\x08\1\x1a\1a"), framed(2, b"\0\x10\2")], registry) == [
        {"x": 0, "x_": 1, "z": "a", "w": 0},
        {"x": 2, "x_": None, "z": None, "w": 0},
    ]


@pytest.mark.parametrize(
    "kinds, values, expected",
    [
        (["long", ["double", "string"]], [2**53 + 1, "a"], REFUSED),
        (["bytes", "string"], [b"a", "b"], "a"),
        (["bytes", "string"], [b"\xff", "b"], REFUSED),
        ([["int", "long"], "long"], [1, 2], 1),
        ([["int", "string"], "long"], ["a", 2], {"long": None, "string": "a"}),
        (
            ["long", {"type": "long", "logicalType": "local-timestamp-millis"}],
            [0, 0],
            datetime(1970, 1, 1),
        ),
    ],
)
def test_promotions(registry, kinds, values, expected):
    publish(registry, schemas := [order(field("x", each)) for each in kinds])
    found = rows(written(schemas, *({"x": each} for each in values)), registry)
    assert found[0] == (REFUSED if expected is REFUSED else {"x": expected})


def test_only_several_event_types_get_a_last_column_with_the_type(topics):
    paid = record("shop.Paid", cents="int", _type="string")
    refunded = record("shop.Refunded", cents="int")
    refunded["fields"].append(field("why", "string", default="none"))
    publish(topics.registry, [paid], "t-shop.Paid")
    publish(topics.registry, [refunded], "t-shop.Refunded", [2])
    values = [framed(1, b"\2\2a"), framed(2, b"\4\2b"), None]
    topics.put(values)
    found = topics.table(errors="keep").read_all()
    assert found.column_names[-1] == "_type_"
    assert found.select(["_type", "why", "_type_"]).to_pydict() == {
        "_type": ["a", None, None],
        "why": [None, "b", None],
        "_type_": ["shop.Paid", "shop.Refunded", None],
    }
    topics.put(values[1:])
    assert topics.table().schema.names[-1] == "_headers"


def test_the_messages_of_one_file_are_event_types(topics):
    source = 'syntax = "proto3"; message M { int32 x = 1; } message N { bool z = 1; }'
    publish(topics.registry, [source], schemaType="PROTOBUF")
    topics.put([framed(1, b"\0\x08\1"), framed(1, b"\2\2"), framed(1, b"\0")])
    expected = [[1, None, "M"], [None, False, "N"], [0, None, "M"]]
    assert topics.sql("select x, z, _type from t", "--sample=2")[0] == expected
    topics.put([framed(1, b"\0"), framed(1, b"\2\6")])
    assert "names no message" in topics.refusal("select x from t")


def test_a_value_without_fields_hides_no_columns(registry):
    publish(registry, [order(field("x", "int")), json.dumps("string")])
    assert rows([framed(1, b"\2"), framed(2, b"\2a")], registry) == [
        {"x": 1, "_value": None},
        {"x": None, "_value": "a"},
    ]


@pytest.mark.parametrize("sample", [0, 2])
def test_a_query_is_told_of_a_version_whose_fields_are_no_columns(topics, sample):
    bodies = ["", "optional group G = 2 {}"]
    sources = [f'syntax = "proto2"; message M {{ optional int32 x = 1; {x} }}' for x in bodies]
    publish(topics.registry, sources, schemaType="PROTOBUF")
    topics.put([framed(n, b"\0\x08\1") for n in (1, 2, 1)])
    assert "are JSON in _value" in topics.sql("select sum(x) from t", f"--sample={sample}")[1]
    assert topics.sql("select count(*) from t", f"--sample={sample}") == ([[3]], "")
    with pytest.warns(UserWarning, match="are JSON in _value|make JSON of _value") as told:
        topics.table(sample=0)
    assert len(told) == 2


@pytest.mark.parametrize(
    "old, new, value, is_told",
    [
        ("uint32", "int32", 4_000_000_000, True),
        ("int32", "uint64", -1, True),
        ("repeated sint64", "repeated sint32", [2**40], True),
        ("uint32", "int64", 4_000_000_000, False),
    ],
)
def test_a_query_is_told_where_protobuf_would_wrap_an_integer(topics, old, new, value, is_told):
    sources = [f'syntax = "proto3"; message M {{ {x} x = 1; int32 n = 2; }}' for x in (old, new)]
    publish(topics.registry, sources, schemaType="PROTOBUF")
    data = formats.parse("PROTOBUF", sources[0], {}).encode(json.dumps({"x": value}).encode())
    topics.put([framed(1, data), framed(2, b"\0")])
    found, told = topics.sql("select x from t")
    assert found[0] == [value] and ("integers in x of t" in told) == is_told
    assert topics.sql("select sum(n) from t") == ([[0]], "")
    if is_told:
        with pytest.warns(UserWarning, match="would wrap"):
            topics.table()
