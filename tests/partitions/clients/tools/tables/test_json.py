import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from random import Random

import pyarrow as pa
import pytest

from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.formats.json_values import JsonDecoder, read_at_once
from tests.kits.clients.tables import (
    REFUSED,
    comparable,
    damaged,
    decoded,
    framed,
    integer,
    rows,
    seeds,
    text,
)


def drawn(random, depth=0):
    """A function that draws values of one shape."""
    kind = "object" if depth == 0 else random.choice(["object", "list", "leaf"][2 * (depth > 2) :])
    if kind == "leaf":
        draw = random.choice(
            [lambda: integer(random, 64), random.random, lambda: text(random), lambda: True]
        )
        return lambda: random.choice([None, draw(), draw()])
    if kind == "list":
        draw = drawn(random, depth + 1)
        return lambda: random.choice([None, [], [draw()], [draw(), draw()]])
    fields = {f"{n}{text(random)[:3]}": drawn(random, depth + 1) for n in range(3)}
    return lambda: {name: fields[name]() for name in random.sample([*fields], 2)}


def filled(value, kind):
    """The value with null for absent fields. Raises ValueError if the type cannot hold it."""
    if isinstance(value, dict) and pa.types.is_struct(kind) and value.keys() <= set(kind.names):
        return {each.name: filled(value.get(each.name), each.type) for each in kind}
    if isinstance(value, list) and pa.types.is_list(kind):
        return [filled(each, kind.value_type) for each in value]
    if type(value) in (int, Decimal):
        if kind == pa.int64() and -(2**63) <= value < 2**63 and value == int(value):
            return int(value)
        if kind == pa.float64() and (isinstance(value, Decimal) or float(value) == value):
            return float(value)
    if value is None or (type(value), kind) in ((str, pa.string()), (bool, pa.bool_())):
        str(value).encode()
        return value
    raise ValueError(value)


def by_json(data, kind):
    try:
        document = data.decode().strip(" \t\r\n") or "null"
        return filled(json.loads(document, parse_float=Decimal), kind)
    except ValueError, ArithmeticError:
        return REFUSED


@seeds(40)
def test_it_agrees_with_json_on_random_shapes_and_damaged_records(seeds):
    at_once = 0
    for seed in seeds:
        random = Random(seed)
        draw = drawn(random)
        style = {"indent": random.choice([None, 1]), "ensure_ascii": random.random() < 0.5}
        sound = [json.dumps(draw(), **style).encode() for _ in range(50)]
        mixed = [damaged(random, each) if random.random() < 0.4 else each for each in sound]
        kind = decoded(sound)[0].type
        at_once += read_at_once(pa.array(sound), kind) is not None
        for values in (sound, mixed):
            expected = [by_json(each, kind) for each in values]
            assert (REFUSED in expected) == (values is mixed)
            assert comparable(rows(values, sample=sound)) == comparable(expected), seed
    assert at_once > len(seeds) / 2


@pytest.mark.parametrize(
    "bad",
    [
        [b'{"n":1}\n{"n":2}'],
        [b'{"n":', b"1}"],
        [b'{"n":1}}\n{"v":{"n":2}'],
        [b'{"n":1},"v":{"n":2}'],
        [b'{"n":1,"new":2}'],
        [b'{"n":"1"}', b'{"n":true}', b'{"n":nan}', b"[]"],
        [b'{"n":9007199254740993}'],
        [b'{"n":' * 20_000 + b"1" + b"}" * 20_000],
    ],
)
def test_what_does_not_fit_shifts_no_row(bad):
    good = b'{"n":0.5}'
    assert rows([good, *bad, good], sample=[good]) == [
        {"n": 0.5},
        *[REFUSED] * len(bad),
        {"n": 0.5},
    ]


@pytest.mark.parametrize(
    "texts, expected",
    [
        (["1", "0.5"], [1.0, 0.5]),
        (["9007199254740993", "0.10"], ["9007199254740993", "0.10"]),
        (["18446744073709551615", "-1"], [Decimal(2**64 - 1), Decimal(-1)]),
        (['"1"', "1", "true", "[{}]"], ['"1"', "1", "true", "[{}]"]),
        (['{"":1,"a":2}'], ['{"":1,"a":2}']),
        (['"2026-01-31"', "null"], ["2026-01-31", None]),
    ],
)
def test_inference_changes_no_value(texts, expected):
    assert repr(rows([b'{"x":%b}' % x.encode() for x in texts])) == repr(
        [{"x": x} for x in expected]
    )


def test_a_given_schema_is_exact_and_drops_no_field():
    given = {"total": pa.decimal128(22, 2), "at": pa.timestamp("ms", "UTC")}
    values = [
        b'{"total":12345678901234567890.12,"at":"1970-01-01T01:00:01+01:00","more":1}',
        b'{"total":"12345678901234567890.12","at":1000,"more":1}',
        *(b'{"total":0.125}', b'{"total":1e999999}', b'{"at":"1970-01-01T00:00:00.0001Z"}'),
    ]
    row = {
        "total": Decimal("12345678901234567890.12"),
        "at": datetime.fromtimestamp(1, UTC),
        "more": 1,
    }
    assert rows(values, given=given) == [row, row, REFUSED, REFUSED, REFUSED]


@pytest.mark.parametrize(
    "kind, written, expected",
    [
        (pa.float32(), b"0.5", {"x": 0.5}),
        (pa.float32(), b"1e39", REFUSED),
        (pa.float32(), b"16777217", REFUSED),
        (pa.time32("ms"), b'"12:30:01.5"', {"x": time(12, 30, 1, 500_000)}),
        (pa.time32("ms"), b'"12:30:01.0005"', REFUSED),
        (pa.time64("us"), b'"12:30:01+01:00"', REFUSED),
    ],
)
def test_a_narrow_type_refuses_what_it_would_change(kind, written, expected):
    assert rows([b'{"x":%b}' % written], given={"x": kind}) == [expected]


def test_a_json_schema_gives_types_and_the_sample_adds_the_rest(registry):
    money = {"title": "org.apache.kafka.connect.data.Decimal", "connect.parameters": {"scale": "2"}}
    cases = {
        "price": ({"type": ["null", "number"]}, 1, 1.0),
        "day": ({"type": "string", "format": "date"}, "2026-01-31", date(2026, 1, 31)),
        "total": ({"type": "number", **money}, 0.1, Decimal("0.10")),
        "stock": (
            {"type": "object", "additionalProperties": {"type": "integer"}},
            {"a": 1},
            {"a": 1},
        ),
        "either": ({"oneOf": [{"type": "string"}, {"type": "integer"}]}, 1, "1"),
        "parent": ({"$ref": "#"}, {"price": 2}, '{"price":2}'),
        "state": ({"enum": ["new"]}, "new", "new"),
    }
    properties, given, expected = ({k: case[n] for k, case in cases.items()} for n in range(3))
    registry.add("t-value", 1, {"type": "object", "properties": properties}, schemaType="JSON")
    values = [framed(1, json.dumps(x).encode()) for x in (given | {"more": 1}, {"price": "high"})]
    assert repr(rows(values, registry)) == repr([expected | {"more": 1}, REFUSED])


def test_a_byte_order_mark_is_passed_over():
    assert rows([b'\xef\xbb\xbf{"n":1}']) == [{"n": 1}]


@pytest.mark.parametrize("given", [{"N": pa.int8()}, {"x": pa.list_(pa.struct({"N": pa.int8()}))}])
def test_a_given_name_in_another_case_hides_no_field(given):
    with pytest.raises(Invalid, match="has 'N', but the records spell it 'n'"):
        rows([b'{"n":1,"x":[{"n":1}]}'], given=given)


def test_anything_else_is_text_or_bytes():
    assert rows([b"one", b"2", b"{}", None]) == ["one", "2", "{}", None]
    assert rows([b"one", b"\xff"], sample=[b"one"]) == ["one", REFUSED]
    binary = [b"one", b"\xff", framed(1, b"")]
    assert rows(binary) == binary
    with pytest.raises(Invalid, match="no schema registry is known"):
        rows(binary[2:])


@pytest.mark.parametrize("half", [0xD83D, 0xDE00])
def test_half_a_surrogate_pair_fails_only_a_query_on_its_field(topics, half):
    topics.put([json.dumps({"n": 1, "s": each}).encode() for each in ("a", chr(half))])
    assert topics.sql("select count(*), sum(n) from t") == ([[2, 2]], "")
    assert "surrogate" in topics.refusal("select s from t")


def test_an_integer_that_its_given_type_cannot_hold_is_named(topics):
    topics.put([b'{"n":%d}' % each for each in (-128, 127, 128)])
    refusal = topics.refusal("select n from t", "--schema=t=n tinyint")
    assert "offset 2" in refusal and "'n' is 128, which is not a valid int8" in refusal


def test_lists_inside_eight_others_become_json():
    array, errors = decoded([b'{"a":%b1%b}' % (b"[" * 30, b"]" * 30)])
    [value] = array.field("a").to_pylist()
    for _ in range(8):
        [value] = value
    assert (value, errors) == ("[" * 22 + "1" + "]" * 22, {})


def test_nested_maps_with_many_names_become_json():
    maps = [{f"k{n % 50}": {f"j{n}": n}} for n in range(2500)]
    array, errors = decoded([json.dumps({"n": {"m": 1}, "a": x}).encode() for x in maps])
    assert (array.type, errors) == (
        pa.struct({"n": pa.struct({"m": pa.int64()}), "a": pa.json_()}),
        {},
    )
    assert list(map(json.loads, array.field("a").to_pylist())) == maps


def test_the_widest_columns_become_json_if_all_have_too_many_nested_names():
    record = {f"c{size}": dict.fromkeys(map(str, range(size)), 1) for size in (900, 1100, 1000)}
    array, _ = decoded([json.dumps(record).encode()])
    assert [each.name for each in array.type if each.type == pa.json_()] == ["c1100"]


@pytest.mark.parametrize(
    "last", [b'{"a":1,"b":2}', b'{"a":1.5}', b'{"a":"1"}', b'{"a":9007199254740993}', b'{"a":[]}']
)
def test_the_last_value_of_a_large_batch_counts_for_its_type(last):
    values = [b'{"a":1}'] * 100 + [last]
    type_of = JsonDecoder(pa.null()).type_of
    assert (
        type_of(pa.array(values)) == type_of(pa.array(values[-2:])) != type_of(pa.array(values[:1]))
    )
