"""Values of replicated objects: what comes back is what was given, or it is refused."""

from collections import OrderedDict, deque, namedtuple
from random import Random
from typing import Any

import cbor2
import pytest

from metadata.syncobj.values import DEPTH_MAX, decode, encode
from raftlog.untrusted_cbor import InvalidCbor
from tests.metadata.syncobj.values import Colour, types

Point = namedtuple("Point", "x y")


class Name(str):
    __slots__ = ()


VALUES: list[Any] = [
    *(None, True, 0, -1, 2**64, -(2**200), 1.5, "é", b"\xff", (), [], {}, set(), frozenset()),
    [(3, "a"), [3, "a"]],
    {(1, (2, frozenset([3]))): {1: None, "1": b"1"}, 1.5: {"nested": {1, 2}}},
    deque([1, (2,)], maxlen=7),
    deque([3]),
    {frozenset([(1, 2)]), (1,)},
    {"\ud800": ["a\udcff", "é"]},
]


@pytest.mark.parametrize("value", VALUES, ids=repr)
def test_what_comes_back_is_what_was_given(value: Any) -> None:
    assert types(decode(encode(value))) == types(value)


@pytest.mark.parametrize(
    "value",
    [Colour.RED, Point(1, 2), Name("x"), OrderedDict(), object(), len, bytearray(b"x"), 1j],
    ids=lambda value: type(value).__name__,
)
def test_what_would_come_back_as_something_else_is_refused(value: Any) -> None:
    for around in (value, [value], {"key": [1, value]}, (value,)):
        with pytest.raises(TypeError, match=type(value).__name__):
            encode(around)


def test_what_holds_itself_is_refused() -> None:
    endless: list[Any] = [1]
    endless.append(endless)
    with pytest.raises(ValueError, match="part of itself"):
        encode(endless)


def test_sets_are_the_same_bytes_in_any_order() -> None:
    mixed = {("a", 1): 1, ("b", 2): 2, "x": 3, 5: 4, b"x": 5}
    assert encode(set(mixed)) == encode({*reversed(mixed)})
    assert encode({8, 16, 0}) == encode({16, 0, 8})


HOSTILE = {
    "an unknown tag": cbor2.dumps(cbor2.CBORTag(40_005, 1)),
    "a shared reference": bytes([0xD8, 28, 0x81, 0xD8, 29, 0]),
    "a deque in a set": cbor2.dumps(cbor2.CBORTag(258, [cbor2.CBORTag(40_003, [None, []])])),
    "a tuple of a number": cbor2.dumps(cbor2.CBORTag(40_001, 1)),
    "a deque without a length": cbor2.dumps(cbor2.CBORTag(40_003, [1])),
    "a deque of too many": cbor2.dumps(cbor2.CBORTag(40_003, [2**70, []])),
    "tags without end": bytes([0xD9, 0x9C, 0x41]) * 1000,
    "lists without end": b"\x81" * 1000,
    "many values that are not there": b"\x9b" + b"\xff" * 8,
    "half a float": b"\xfb\0",
    "undefined": b"\xf7",
    "an endless list": b"\x9f\x01\xff",
    "nothing": b"",
    "something behind it": b"\x01\x01",
}


@pytest.mark.parametrize("data", HOSTILE.values(), ids=HOSTILE)
def test_bytes_that_nobody_encoded_are_refused(data: bytes) -> None:
    with pytest.raises(InvalidCbor):
        decode(data)


def test_garbage_is_refused_or_a_value() -> None:
    random = Random(1)
    whole = encode(VALUES)
    for _ in range(3000):
        data = bytearray(whole)
        for _ in range(random.randint(1, 4)):
            data[random.randrange(len(data))] = random.getrandbits(8)
        try:
            decode(bytes(data))
        except InvalidCbor:
            pass


def test_depth() -> None:
    value: Any = 1
    for _ in range(DEPTH_MAX // 2):
        value = (value,)
    assert decode(encode(value)) == value
