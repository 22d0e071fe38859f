"""Schemas: only values within their types and bounds are unpacked, and errors name the field."""

from enum import Enum
from typing import Any, NamedTuple

import pytest

from raftlog.cbor_schema import (
    BOOL,
    Bytes,
    CborSchema,
    CborTable,
    Id,
    Int,
    Items,
    Map,
    Maybe,
    OneOf,
    SchemaError,
    Struct,
    Tagged,
    Text,
    TooLong,
    tuple_of,
)


class Colour(Enum):
    RED = "red"
    TWO = 2


class Point(NamedTuple):
    x: int
    y: int


class Name(NamedTuple):
    name: str


POINT = Struct(Point, (("x", Int(0, 9)), ("y", Int(0, 9))))
TABLE = CborTable({"a": Int(), "b": Text(3)}, defaults={"b": "new"})
TAGGED = Tagged((POINT, Struct(Name, (("name", Text(9)),))))


@pytest.mark.parametrize(
    ("kind", "raw", "value"),
    [
        (Int(0, 9), 9, 9),
        (Text(3, low=1), "é", "é"),
        (Bytes(3), b"", b""),
        (Id(2), b"ab", b"ab"),
        (Id(2, or_empty=True), b"", b""),
        (BOOL, False, False),
        (OneOf(Colour), "red", Colour.RED),
        (OneOf(Colour), 2, Colour.TWO),
        (Maybe(Int()), None, None),
        (Items(POINT, 2), [[1, 2], [3, 4]], (Point(1, 2), Point(3, 4))),
        (TAGGED, [1, "n"], Name("n")),
        (Map(Int()), {"a": 1}, {"a": 1}),
        (TABLE, {"a": 1, "b": "b"}, {"a": 1, "b": "b"}),
    ],
)
def test_values_are_packed_and_unpacked(kind: CborSchema, raw: object, value: Any) -> None:
    assert kind.unpack(raw) == value
    assert kind.pack(value) == raw


@pytest.mark.parametrize(
    ("kind", "raw", "reason"),
    [
        (Int(0, 9), 10, "10 is not a whole number from 0 to 9"),
        (Int(0, 9), -1, "-1 is not a whole number from 0 to 9"),
        (Int(0, 9), True, "True is not a whole number from 0 to 9"),
        (Int(0, 9), 1.0, "1.0 is not a whole number from 0 to 9"),
        (Int(0, 9), "1", "'1' is not a whole number from 0 to 9"),
        (Text(3), "long", "'long' is not text of 0 to 3 characters"),
        (Text(3), b"b", "b'b' is not text of 0 to 3 characters"),
        (Text(3), "\ud800", "'\\ud800' has half a surrogate pair"),
        (Bytes(3), "text", "'text' is not bytes"),
        (Bytes(3, low=1), b"", "0 bytes, at least 1 are needed"),
        (Id(2), b"", "b'' is not 2 bytes"),
        (Id(2, or_empty=True), b"a", "b'a' is not 2 bytes"),
        (BOOL, 1, "1 is neither true nor false"),
        (OneOf(Colour), "blue", "'blue' is not a Colour"),
        (OneOf(Colour), [], "[] is not a Colour"),
        (OneOf(Colour), True, "True is not a Colour"),
        (Maybe(Int(0, 9)), 10, "10 is not a whole number from 0 to 9"),
        (Items(BOOL, 1), {}, "{} is not a list"),
        (Items(BOOL, 1), [True, True], "the list has 2 items, the valid range is 0 to 1"),
        (Items(BOOL, 2, low=1), [], "the list has 0 items, the valid range is 1 to 2"),
        (POINT, [1], "[1] is not a list of 2 fields"),
        (POINT, {"x": 1, "y": 2}, "{'x': 1, 'y': 2} is not a list of 2 fields"),
        (tuple_of(on=BOOL), [0], "on: 0 is neither true nor false"),
        (Items(POINT, 9), [[1, 2], [3, 44]], "[1].y: 44 is not a whole number from 0 to 9"),
        (TAGGED, [], "[] is not a list that begins with a number"),
        (TAGGED, [2], "2 is unknown here: does the other side run a later release?"),
        (TAGGED, [-1, "n"], "-1 is unknown here: does the other side run a later release?"),
        (Map(BOOL), [], "[] is not a map"),
        (TABLE, None, "None is not a map"),
        (TABLE, {"b": ""}, "a is missing"),
        (TABLE, {"a": 1, "b": 2}, "b: 2 is not text of 0 to 3 characters"),
    ],
)
def test_other_values_are_refused(kind: CborSchema, raw: object, reason: str) -> None:
    with pytest.raises(SchemaError) as caught:
        kind.unpack(raw)
    assert str(caught.value) == reason


def test_missing_and_unknown_fields_of_other_releases() -> None:
    assert TABLE.unpack({"a": 1, "later": []}) == {"a": 1, "b": "new"}


def test_a_value_over_the_limit_tells_the_limit_and_is_not_shown() -> None:
    with pytest.raises(TooLong, match=r"^4 bytes, at most 3 are allowed$") as caught:
        Bytes(3).unpack(b"long")
    assert caught.value.limit == 3


def test_what_could_not_be_unpacked_is_not_packed() -> None:
    with pytest.raises(SchemaError, match=r"^\[0\]\.x: 10 is not"):
        Items(POINT, 9).pack((Point(10, 1),))
