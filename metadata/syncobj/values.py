"""Encodes Python's built-in types as CBOR, preserving them, and refuses others.

Besides what `raftlog.untrusted_cbor` allows there are floats, numbers of any size, maps with any
keys, and tags for tuples, sets and deques. Tuples must not become lists after a snapshot, because a
heap could not compare the two. Sets are encoded in the same order on all members.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

import cbor2
from crc32c import crc32c

from raftlog.cbor_encoding import ENCODERS
from raftlog.untrusted_cbor import CborScan, InvalidCbor, decode_stored

ITEMS_MAX: Final = 1024 * 1024
"""The arguments of one call may contain at most this many values."""
DEPTH_MAX: Final = 64
"""Containers may nest at most this deeply."""
_TUPLE: Final = 40_001
_FROZENSET: Final = 40_002
_DEQUE: Final = 40_003
_WILD: Final = 40_004
"""The CBOR tag of text with lone surrogates, which UTF-8 cannot encode, but which file names and
JSON may contain."""
_BIGNUMS: Final = (2, 3)
BIGNUMS_MAX: Final = 5_000
"""A call's arguments may have this many integers of over 64 bits. As keys of a dict, more could be
chosen so that their hashes collide."""
_SET: Final = 258
_TAGS: Final = frozenset([_TUPLE, _FROZENSET, _DEQUE, _WILD, _SET, *_BIGNUMS])
_TAG: Final = 6
_FLOAT_BYTES: Final = {0xF9: 2, 0xFA: 4, 0xFB: 8}
"""The size of a CBOR float's payload, by its first byte."""
SCALARS: Final = frozenset([type(None), bool, int, float, str, bytes])
_CONTAINERS: Final = frozenset([list, dict, tuple, set, frozenset, deque])
SUPPORTED: Final = (
    "None, bool, int, float, str, bytes, and list, dict, tuple, set, frozenset and deque of these"
)
SORTABLE: Final = ({int}, {str}, {bytes})
"""A set with just one of these types is sorted by value, and any other by encoding."""


def encode(value: object) -> bytes:
    """Encode a value as CBOR. Raise TypeError for other types, such as an enum or a named tuple."""
    check(value)
    try:
        return cbor2.dumps(value, encoders=_ENCODERS)
    except UnicodeEncodeError:
        return cbor2.dumps(value, encoders={**_ENCODERS, str: _encode_text})


def checksum(value: object) -> int:
    """Return a checksum of a value, in which the order of a dict's keys does not count."""
    return crc32c(encode(_with_sorted_keys(value)))


def _with_sorted_keys(value: Any) -> Any:
    kind = type(value)
    if kind is dict:
        return {key: _with_sorted_keys(value[key]) for key in in_order(value)}
    if kind is deque:
        return deque(map(_with_sorted_keys, value), value.maxlen)
    return kind(map(_with_sorted_keys, value)) if kind in (list, tuple) else value


def decode(data: bytes) -> Any:
    """Decode untrusted CBOR from `encode`, within limits. Raise InvalidCbor if it is malformed."""
    _Scan(data, ITEMS_MAX, 2 * DEPTH_MAX).run()  # a tuple is a tag and an array
    return decode_own(data)


def copy(value: Any, depth: int = DEPTH_MAX) -> Any:
    """Return a deep copy of a value. Raises the same errors as `encode`."""
    if type(value) in SCALARS:
        return value
    check(value, depth)
    return decode_own(encode(value))


def decode_own(data: bytes) -> Any:
    """Decode trusted data, from this member's disk or a leader's snapshot, without a size limit."""
    return decode_stored(data, depth_max=4 * DEPTH_MAX, tags=_DECODERS)


def check(value: object, depth: int = DEPTH_MAX) -> None:
    """Raise TypeError or ValueError if the value's types or nesting cannot be replicated."""
    kind = type(value)
    if kind in SCALARS:
        return
    if kind not in _CONTAINERS:
        raise TypeError(f"{kind.__qualname__} cannot be replicated, only {SUPPORTED}")
    if not depth:
        raise ValueError(f"the value is nested deeper than {DEPTH_MAX} levels, or part of itself")
    _check_all(value, depth)  # type: ignore[arg-type]
    if kind is dict:
        _check_all(value.values(), depth)  # type: ignore[attr-defined]


def _check_all(values: Collection[object], depth: int) -> None:
    if not SCALARS.issuperset(map(type, values)):
        for value in values:
            check(value, depth - 1)


def in_order(values: Iterable[Any]) -> list[Any]:
    """Sort a set's values alike on every member; a set's own order depends on the process."""
    values = list(values)
    return sorted(values) if set(map(type, values)) in SORTABLE else sorted(values, key=encode)


_Encoder = Callable[[Any, Any], None]


def _tag(number: int, content: Callable[[Any], object]) -> _Encoder:
    return lambda encoder, value: encoder.encode_semantic(number, content(value))


_ENCODERS: Final[dict[type[Any], _Encoder]] = {
    **ENCODERS,
    tuple: _tag(_TUPLE, list),
    set: _tag(_SET, in_order),
    frozenset: _tag(_FROZENSET, in_order),
    deque: _tag(_DEQUE, lambda value: [value.maxlen, list(value)]),
}


def _encode_text(encoder: Any, value: str) -> None:
    try:
        value.encode()
    except UnicodeEncodeError:
        encoder.encode_semantic(_WILD, value.encode(errors="surrogatepass"))
    else:
        encoder.encode_string(value)


def _deque(value: Any, immutable: bool) -> deque[Any]:
    maxlen, values = value
    return deque(values, maxlen)


_DECODERS: Final = {
    _TUPLE: lambda value, immutable: tuple(value),
    _FROZENSET: lambda value, immutable: frozenset(value),
    _DEQUE: _deque,
    _WILD: lambda value, immutable: str(value, "utf-8", "surrogatepass"),
}


class _Scan(CborScan):
    __slots__ = ("_bignums",)
    _text_keys_parity = -1

    def run(self) -> None:
        self._bignums = 0
        super().run()

    def _special(self, head: int) -> None:
        if head >> 5 == _TAG:
            self._tag(head)
        elif head in _FLOAT_BYTES:
            self._at += 1 + _FLOAT_BYTES[head]
        else:
            raise InvalidCbor("the CBOR data has a simple value that Python does not have")

    def _tag(self, head: int) -> None:
        tag = self._argument(head & 31)
        if tag not in _TAGS:
            raise InvalidCbor(f"unknown tag {tag}")
        self._bignums += tag in _BIGNUMS
        if self._bignums > BIGNUMS_MAX:
            raise InvalidCbor(f"more than {BIGNUMS_MAX} numbers of over 64 bits")
        if not self._depth_left:
            raise InvalidCbor("the CBOR data is nested too deeply")
        self._depth_left -= 1
        self._values(1, -1)
        self._depth_left += 1
