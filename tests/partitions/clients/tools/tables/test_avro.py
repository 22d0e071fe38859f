import io
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from random import Random
from uuid import UUID

import fastavro
import pyarrow as pa
import pytest

from partitions.clients.registry import formats
from partitions.clients.tools.tables.formats import avro_columns
from partitions.clients.tools.tables.formats.avro import COLUMNS_FROM, AvroDecoder
from partitions.clients.tools.tables.formats.decoding import MISFITS
from tests.kits.clients.tables import (
    REFUSED,
    avro,
    comparable,
    damaged,
    decoded,
    framed,
    integer,
    record,
    rows,
    seeds,
    text,
)

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 25, "scale": 2}
NOON = datetime(2026, 1, 31, 12, 0, 0, 5000)
both_ways = pytest.mark.parametrize("count", [1, COLUMNS_FROM])


def drawn(random, depth=0):
    """A schema, and a function that draws its values."""
    name = f"T{random.getrandbits(40)}"
    kinds = ["record", "array", "map", "optional", "union", "leaf", "leaf"]
    kind = "record" if depth == 0 else random.choice(kinds) if depth < 4 else "leaf"
    if kind == "leaf":
        return random.choice(
            [
                ("int", lambda: integer(random, 32)),
                ("long", lambda: integer(random, 64)),
                ("boolean", lambda: random.random() < 0.5),
                ("float", random.random),
                ("double", lambda: random.choice([random.random(), float("nan"), -1e300])),
                ("string", lambda: text(random)),
                ("bytes", lambda: random.randbytes(random.randrange(4))),
                (MONEY, lambda: Decimal(integer(random, 80)).scaleb(-2)),
                ({"type": "fixed", "name": name, "size": 3}, lambda: random.randbytes(3)),
                (
                    {"type": "enum", "name": name, "symbols": ["A", "B"]},
                    lambda: random.choice("AB"),
                ),
            ]
        )
    if kind == "record":
        fields = {f"f{n}": drawn(random, depth + 1) for n in range(random.randint(1, 4))}
        schema = record(name, **{key: each[0] for key, each in fields.items()})
        return schema, lambda: {key: each[1]() for key, each in fields.items()}
    inner, draw = drawn(random, depth + 1)
    if kind == "map":
        return {"type": "map", "values": inner}, lambda: {
            text(random): draw() for _ in range(random.randrange(3))
        }
    if kind == "array" or isinstance(inner, list):
        return {"type": "array", "items": inner}, lambda: [
            draw() for _ in range(random.randrange(4))
        ]
    if kind == "optional":
        return random.sample(["null", inner], 2), lambda: random.choice([None, draw()])
    union = [record(name, a=inner), "null", "string"]
    return union, lambda: random.choice([{"a": draw()}, None, text(random)])


def without_branches(value):
    """fastavro gives the value of a union without its branch."""
    if isinstance(value, list):
        return list(map(without_branches, value))
    if not isinstance(value, dict):
        return value
    if "string" in value:
        [chosen] = [each for each in value.values() if each is not None]
        return without_branches(chosen)
    return {name: without_branches(each) for name, each in value.items()}


def by_fastavro(schema, data):
    source = io.BytesIO(data)
    try:
        value = fastavro.schemaless_reader(source, schema)
    except Exception:
        return REFUSED
    return REFUSED if source.read() else value


@seeds(60)
def test_both_ways_agree_with_fastavro_on_random_schemas_and_damaged_records(seeds):
    refused = 0
    for seed in seeds:
        random = Random(seed)
        schema, draw = drawn(random)
        root = formats.parse("AVRO", json.dumps(schema), {}).root
        decoder, schema = AvroDecoder(root), fastavro.parse_schema(schema)
        sound = [avro(schema, draw()) for _ in range(COLUMNS_FROM)]
        assert avro_columns.decode(root, decoder.type_of([]), pa.array(sound)) is not None
        expected = [by_fastavro(schema, each) for each in sound]
        assert by_us(decoder, sound) == comparable(expected), seed
        for row in random.sample(range(len(sound)), 6):
            data = damaged(random, sound[row])
            alone, theirs = by_us(decoder, [data]), by_fastavro(schema, data)
            among = by_us(decoder, [*sound[:row], data, *sound[row:]])
            if alone is REFUSED:
                refused += 1
                assert among is REFUSED, seed
                assert theirs is REFUSED or not is_valid(schema, theirs, data), seed
            else:
                assert alone == comparable([theirs]), seed
                assert among == comparable([*expected[:row], theirs, *expected[row:]]), seed
    assert len(seeds) < refused < 6 * len(seeds)


def by_us(decoder, values):
    try:
        array = decoder.decode(pa.array(values), decoder.type_of([]))
    except MISFITS:
        return REFUSED
    return comparable(without_branches(array.to_pylist(maps_as_pydicts="strict")))


def is_valid(schema, value, data):
    """fastavro also reads negative indexes, and numbers that are too long for their type."""
    return fastavro.validate(value, schema, raise_errors=False) and avro(schema, value) == data


@both_ways
@pytest.mark.parametrize(
    "kind, logical, value",
    [
        ("int", "date", date(1, 1, 1)),
        ("int", "time-millis", time(23, 59, 59, 1000)),
        ("long", "time-micros", time(0, 0, 0, 1)),
        ("long", "timestamp-millis", NOON.replace(tzinfo=UTC)),
        ("long", "timestamp-micros", datetime(9999, 12, 31, tzinfo=UTC)),
        ("long", "local-timestamp-micros", NOON),
        ("string", "uuid", str(UUID(int=7))),
    ],
)
def test_logical_types(registry, count, kind, logical, value):
    registry.add("t-value", 1, schema := record("R", x={"type": kind, "logicalType": logical}))
    assert rows([framed(1, avro(schema, {"x": value}))] * count, registry) == [{"x": value}] * count


@both_ways
@pytest.mark.parametrize(
    "kind, data, expected",
    [
        ({"type": "array", "items": "int"}, b"\3\4\2\4\2\6\0", [1, 2, 3]),
        ({"type": "map", "values": "int"}, b"\4\2a\2\2a\4\0", {"a": 2}),
        ({"type": "array", "items": "null"}, b"\4\0", [None, None]),
        (["null", "R"], b"\2\2\0", '{"x":{"x":null}}'),
        (record("Empty"), b"", "{}"),
        (MONEY | {"precision": 50}, b"\2\xff", Decimal("-0.01")),
        (
            {"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"},
            bytes(16),
            str(UUID(int=0)),
        ),
        (MONEY | {"precision": 2}, b"\2\x7f", REFUSED),
        (["null", "int"], b"\4\2", REFUSED),
        ("int", avro("long", 2**31), REFUSED),
        ("int", avro("long", 2**32 + 5), REFUSED),
        ("string", b"\2\xff", REFUSED),
    ],
)
def test_unusual_encodings(registry, count, kind, data, expected):
    registry.add("t-value", 1, record("R", x=kind))
    row = REFUSED if expected is REFUSED else {"x": expected}
    assert rows([framed(1, data)] * count, registry) == [row] * count


def test_few_bytes_cannot_stand_for_endless_work(registry):
    registry.add("t-value", 1, record("R", x={"type": "array", "items": "null"}))
    values = [framed(1, avro("long", 2**60)), *[framed(1, b"\0")] * 40]
    assert rows(values, registry) == [REFUSED, *[{"x": []}] * 40]
    schema = record("R0", x="int")
    for level in range(1, 22):
        schema = record(f"R{level}", a=schema, b=f"R{level - 1}")
    registry.add("t-value", 2, schema)
    assert "nested fields" in decoded([framed(2, b"")], registry)[1][0]


@both_ways
def test_debeziums_envelope_with_a_column_that_is_added(registry, count):
    def envelope(**more):
        placed = {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}
        row = record("Value", id="long", total=MONEY, placed=placed, **more)
        source = record("io.debezium.connector.postgresql.Source", lsn=["null", "long"])
        return record(
            "shop.Envelope",
            before=["null", row],
            after=["null", "Value"],
            source=source,
            op="string",
        )

    registry.add("t-value", 1, old := envelope())
    registry.add("t-value", 2, new := envelope(note=["null", "string"]))
    row = {"id": 2**63 - 1, "total": Decimal("-4.50"), "placed": 1, "note": None}
    created = {"before": None, "after": row, "source": {"lsn": 1}, "op": "c"}
    updated = created | {"before": row, "after": row | {"note": "late"}, "op": "u"}
    values = [framed(1, avro(old, created)), framed(2, avro(new, updated)), None] * count
    row["placed"] = updated["after"]["placed"] = datetime(1970, 1, 1, microsecond=1)
    assert rows(values, registry, sample=values[:1]) == [created, updated, None] * count


@pytest.mark.parametrize(
    "kinds, values, expected",
    [
        (["int", "long"], [1, 2**62], [1, 2**62]),
        (["long", "double"], [2**53 + 1, 0.5], [REFUSED, 0.5]),
        (["string", "bytes"], ["a", b"\xff"], [b"a", b"\xff"]),
        (["long", "string"], [1, "1"], ["1", '"1"']),
        ([MONEY, MONEY | {"scale": 3}], [Decimal("0.01"), Decimal("0.001")], None),
        ([{"type": "map", "values": x} for x in ("int", "long")], [{"a": 1}, {"b": 2**40}], None),
        ([{"type": "array", "items": x} for x in ("float", "double")], [[0.5], [0.1]], None),
    ],
)
def test_a_field_changes_its_type(registry, kinds, values, expected):
    for number, kind in enumerate(kinds, 1):
        registry.add("t-value", number, record("R", x=kind))
    found = rows([framed(n + 1, avro(kinds[n], values[n])) for n in (0, 1)], registry)
    assert found == [x if x is REFUSED else {"x": x} for x in expected or values]


def test_a_schema_that_nothing_announced_drops_no_field(registry):
    registry.add("t-value", 1, record("R", x="int"))
    registry.add("other", 2, record("R", x="int", y="int"))
    values = [framed(1, b"\2"), framed(2, b"\2\2"), framed(3, b"\2")]
    _, errors = decoded(values, registry, sample=values[:1])
    assert 0 not in errors and "'y' has no column" in errors[1] and "no schema 3" in errors[2]


def test_references_headers_and_keys(registry):
    registry.add_order("t-key")
    found = rows(
        [b"\6tea\2\n"], registry, field="key", headers=[("__key_schema_id", framed(7, b""))]
    )
    assert found == [{"item": "tea", "to": {"zip": 5}}]
    numbers = [(n << 24).to_bytes(8) for n in range(50)]
    assert rows(numbers, registry, field="key") == rows(numbers, field="key") == numbers
