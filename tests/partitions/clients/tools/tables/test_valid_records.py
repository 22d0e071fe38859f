"""A table reads every record that is valid by its schema, and widens a column only if it must."""

import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Any, Literal
from uuid import UUID

import pyarrow as pa
import pytest
from pydantic import ConfigDict, create_model

from tests.kits.clients.tables import REFUSED, avro, decoded, framed, publish, record, rows, seeds

COLOUR = Enum("Colour", {"RED": "red", "BLUE": "blue"})
LEAVES = [
    (int, [0, -5, 7, 2**53 + 1, 2**63, -(10**40)]),
    (float, [0.5, -1.0, 1e300]),
    (str, ["", "é", "2026-01-31", "7"]),
    (bool, [True, False]),
    (type(None), [None]),
    (date, [date(2026, 1, 31), date.min]),
    (datetime, [datetime(2026, 1, 31, 9, tzinfo=UTC), datetime(2026, 1, 31, 9), datetime.max]),
    (timedelta, [timedelta(hours=1)]),
    (Decimal, [Decimal("4.50")]),
    (UUID, [UUID(int=5)]),
    (COLOUR, list(COLOUR)),
    (Literal["a", 1, None], ["a", 1, None]),
    (dict, [{}, {"a": "x"}, {"a": [1], "z": {"y": 2}}]),
    (list, [[], [None], [1, "a"], [{"a": 1}]]),
    (Any, [None, 1, 0.5, "a", [1], {"a": True}]),
]


def drawn(random, depth=0):
    """A type, and a function that draws its instances."""
    way = (
        random.choice(["union", "union", "list", "dict", "tuple", "model", "leaf"])
        if depth
        else "model"
    )
    if way == "leaf" or depth > 2:
        kind, values = random.choice(LEAVES)
        some = random.choices(values, k=3)
        return kind, lambda: random.choice(some)
    one, draw = drawn(random, depth + 1)
    other, draw_other = drawn(random, depth + 1)
    if way == "model":
        config = ConfigDict(extra=random.choice(["allow", "forbid"]))
        name = random.choice("bc")
        model = create_model(
            f"M{random.getrandbits(32)}", __config__=config, a=(one, ...), **{name: (other, ...)}
        )
        return model, lambda: model(a=draw(), **{name: draw_other()})
    return {
        "union": (one | other, lambda: random.choice([draw(), draw_other()])),
        "list": (list[one], lambda: [draw() for _ in range(random.randrange(3))]),
        "dict": (dict[str, one], lambda: {name: draw() for name in random.sample("abz", 2)}),
        "tuple": (tuple[one, other], lambda: (draw(), draw_other())),
    }[way]


def is_same(cell, written):
    if not cell.is_valid:
        return written is None
    if pa.types.is_struct(cell.type):
        return written.keys() <= set(cell) and all(is_same(cell[k], written.get(k)) for k in cell)
    if pa.types.is_map(cell.type):
        return len(cell) == len(written) and all(
            is_same(x[1], written[x[0].as_py()]) for x in cell.values
        )
    if pa.types.is_list(cell.type):
        return len(cell) == len(written) and all(map(is_same, cell, written, strict=False))
    value = cell.as_py()
    if isinstance(value, date):
        return value == type(value).fromisoformat(written)
    return (json.loads(value) if cell.type == pa.json_() else value) == written


@pytest.mark.slow
@seeds(80)
def test_instances_of_pydantic_models_keep_their_values(topics, seeds):
    topics.batch = 3
    for seed in seeds:
        random = Random(seed)
        model, draw = drawn(random)
        draft = random.choice([{}, {"$schema": "https://json-schema.org/draft/2020-12/schema"}])
        schema = model.model_json_schema(mode=random.choice(["validation", "serialization"]))
        publish(topics.registry, [draft | schema], schemaType="JSON")
        texts = [draw().model_dump_json(warnings=False).encode() for _ in range(8)]
        values = [framed(1, each) for each in texts]
        array, errors = decoded(values, topics.registry)
        assert not errors, seed
        assert all(map(is_same, array, map(json.loads, texts), strict=False)), seed
        if seed % 5 == 0:  # A query selects fields, and has to restart after a small sample.
            topics.put(values)
            assert len(topics.sql("select a from t", "--sample=2")[0]) == len(values), seed


INTEGER, NUMBER, STRING, OBJECT = ({"type": x} for x in ("integer", "number", "string", "object"))
DAY = STRING | {"format": "date"}
CONNECT_DAY = INTEGER | {"title": "org.apache.kafka.connect.data.Date"}
MOMENT = STRING | {"format": "date-time"}


@pytest.mark.parametrize(
    "schema, values, kind",
    [
        (INTEGER | {"maximum": 2**64}, [2**63 - 1, -(2**63), 1.0], pa.int64()),
        (INTEGER, [2**63, 1], pa.decimal128(38)),
        (INTEGER, [1e30, 1], pa.decimal128(38)),
        (NUMBER, [2**60, 0.5], pa.float64()),
        (NUMBER, [2**60 + 1, 0.5], pa.json_()),
        ({"anyOf": [STRING, OBJECT]}, ["a"], pa.string()),
        ({"type": ["string", "object"]}, ["a", {}], pa.json_()),
        ({"anyOf": [INTEGER, {}]}, [1, 0.5], pa.float64()),
        ({"properties": {"a": STRING}}, [{"a": "b"}, 5], pa.json_()),
        (MOMENT, ["2016-12-31T23:59:60Z"], pa.json_()),
        ({"anyOf": [DAY, {"const": 1}]}, [1], pa.json_()),
        ({"anyOf": [DAY, {"const": 1}]}, ["2026-01-31"], pa.date32()),
        ({"anyOf": [CONNECT_DAY, {}]}, [1], pa.date32()),
        ({"anyOf": [CONNECT_DAY, DAY]}, [1, "2026-01-31"], pa.date32()),
        (MOMENT, [None], pa.timestamp("us", "UTC")),
    ],
)
def test_a_column_is_as_wide_as_its_values_need(registry, schema, values, kind):
    publish(registry, [{"properties": {"x": schema}}], schemaType="JSON")
    array, errors = decoded([framed(1, json.dumps({"x": x}).encode()) for x in values], registry)
    assert (array.type["x"].type, errors) == (kind, {})


def test_an_invalid_record_widens_nothing(registry):
    schema = {"properties": {"n": INTEGER, "s": {"anyOf": [STRING, OBJECT]}, "at": MOMENT}}
    publish(registry, [schema], schemaType="JSON")
    texts = [b'{"n":1,"s":"a"}', b'{"n":0.5}', b'{"s":[]}', b'{"at":"soon"}', b"5"]
    found = rows([framed(1, each) for each in texts], registry)
    assert found == [{"n": 1, "s": "a", "at": None}, *[REFUSED] * 4]


@pytest.mark.parametrize("schema, text", [(DAY, "2026-01-31"), (MOMENT, "2026-01-31T09:00:00Z")])
@pytest.mark.parametrize("is_permitted", [False, True])
def test_only_connects_integers_are_dates(topics, schema, text, is_permitted):
    fields = {"x": {"anyOf": [schema, {}]} if is_permitted else schema, "day": CONNECT_DAY}
    publish(topics.registry, [{"properties": fields}], schemaType="JSON")
    usual, integer = (framed(1, json.dumps({"x": x, "day": 1}).encode()) for x in (text, 2026))
    first, *others = rows([usual, integer, b'{"day":1}'], topics.registry, sample=[usual])
    assert (first["day"], others) == (date(1970, 1, 2), [REFUSED] * 2)
    topics.put([usual] * 20 + [integer] + [usual] * 20)
    if is_permitted:
        query = "select count(*) from t where x::text = '2026'"
        assert topics.sql(query, "--sample=2")[0] == [[1]]
    else:
        assert "'x' is 2026" in topics.refusal("select x from t")


def test_an_integer_of_another_avro_type_is_no_date(topics):
    versions = [record("Born", x={"type": "int", "logicalType": "date"}), record("Paid", x="int")]
    publish(topics.registry, versions)
    born, paid = (framed(number, avro("int", 2026)) for number in (1, 2))
    topics.put([born] * 20 + [paid] + [born] * 20)
    query = "select count(*) from t where x::text = '2026'"
    assert topics.sql(query, "--sample=2")[0] == [[1]]


def test_the_user_may_declare_an_integer_a_date():
    assert rows([b'{"x":1}'], given={"x": pa.date32()}) == [{"x": date(1970, 1, 2)}]


def test_the_users_date_takes_integers_where_the_schema_has_dates_as_text(registry):
    publish(registry, [{"properties": {"x": {"anyOf": [DAY, {}]}}}], schemaType="JSON")
    values = [framed(1, b'{"x":"2026-01-31"}'), framed(1, b'{"x":1}')]
    found = rows(values, registry, given={"x": pa.date32()})
    assert found == [{"x": date(2026, 1, 31)}, {"x": date(1970, 1, 2)}]


MILLIS = {"type": "int", "connect.name": "io.debezium.time.Time"}, 10**3
MICROS = {"type": "long", "connect.name": "io.debezium.time.MicroTime"}, 10**6
NANOS = {"type": "long", "connect.name": "io.debezium.time.NanoTime"}, 10**9


@pytest.mark.parametrize(
    "versions, second",
    [
        ([MILLIS], 10**3),
        ([MILLIS, MICROS], 10**6),
        ([NANOS, MICROS], 10**9),
        ([({"type": "int", "logicalType": "time-millis"}, 10**3), MICROS], 10**6),
        ([MILLIS, ({"type": "long", "logicalType": "time-micros"}, 10**6)], time(0, 0, 1)),
    ],
)
def test_debeziums_times_of_day_have_one_unit(registry, versions, second):
    publish(registry, [record("R", at=["null", kind]) for kind, _ in versions])
    values = [framed(n, avro(["null", "long"], count)) for n, (_, count) in enumerate(versions, 1)]
    assert rows(values, registry) == [{"at": second}] * len(versions)
