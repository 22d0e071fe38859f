"""Decodes CBOR within strict limits. No other module may decode it.

`decode_plain` is for input from other nodes and clients. It allows 64-bit integers, text, byte
strings, booleans, null, lists and maps with text keys. Tags (so bignums too), floats, other simple
values and indefinite lengths are refused, as are lengths beyond the end, more than `items_max`
values, and nesting deeper than `depth_max`. A scan refuses invalid data before any allocation, so
the memory for a frame is limited by its size and the allowed number of items.

`decode_stored` skips that scan, which takes longer than the decoding. It is for logs and snapshots,
whose size was limited and whose checksum was verified.
"""

from collections.abc import Mapping
from typing import Any, ClassVar, Final, NoReturn

import cbor2

from raftlog.interruptions import raise_if_from_signal
from raftlog.types import Buffer

_NEGATIVE, _TEXT, _MAP = 1, 3, 5
"""Three of CBOR's major types. Validation relies on the types' order: numbers, strings, lists,
maps."""
_WHOLE: Final = frozenset([*range(24), *range(0x20, 0x38), 0xF4, 0xF5, 0xF6])
"""Each of these bytes is a complete CBOR value: -24 to 23, false, true or null."""
_SHORT_NUMBERS: Final = {0x18: 2, 0x19: 3, 0x1A: 5}
"""The encoded size of an unsigned integer of up to 32 bits, by its first byte."""
_INT64_MAX = 2**63 - 1


class InvalidCbor(ValueError):
    """The bytes are not a single value of plain data within the limits; the text has the reason."""


def decode_plain(data: bytes, *, items_max: int, depth_max: int) -> Any:
    """Decode the single plain value in untrusted `data`. Raises InvalidCbor for anything else, or
    if a limit is exceeded."""
    CborScan(data, items_max, depth_max).run()
    return decode_stored(data, depth_max=depth_max)


def _refuse_tag(*_: object) -> NoReturn:
    raise InvalidCbor("tags are not allowed here")


class _NoTags(dict[int, Any]):
    """Replaces cbor2's table of tag decoders, and refuses each tag before its content is read.

    It is a dict, because cbor2 checks any other mapping with Python code, and drops the exception
    that a signal handler raises there.
    """

    def __missing__(self, tag: int) -> Any:
        return _refuse_tag


class _OnlyBignums(dict[int, Any]):
    """Like `_NoTags`, but allows the two tags of large integers."""

    def __missing__(self, tag: int) -> Any:
        if tag in (2, 3):
            raise KeyError(tag)  # cbor2 takes its own decoder
        return _refuse_tag


_NO_TAGS: Final = _NoTags()
ONLY_BIGNUMS: Final = _OnlyBignums()
"""Pass this as `tags` to `decode_stored` to allow integers of any size, and no other tags."""


def decode_stored(data: Buffer, *, depth_max: int, tags: Mapping[int, Any] = _NO_TAGS) -> Any:
    """Decode the first value in checksummed `data`. Raises InvalidCbor if it is malformed or nested
    too deep.

    A length that exceeds the data fails before it allocates. The caller must validate the types.
    Tags, and keys that are not strings, are refused unless there are decoders in `tags`, which are
    added to those of cbor2.
    """
    try:
        return cbor2.loads(  # noqa: TID251
            data,
            semantic_decoders=tags,
            max_depth=depth_max,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=tags is _NO_TAGS or tags is ONLY_BIGNUMS,
        )
    except (cbor2.CBORError, TypeError, ValueError, OverflowError) as error:
        raise_if_from_signal(error)  # cbor2 wraps whatever the decoder of a tag raises
        raise InvalidCbor(f"malformed: {error}") from error


class CborScan:
    """Validates the type and length of every CBOR value in `data`, without decoding it. Subclasses
    may allow more types."""

    __slots__ = ("_at", "_data", "_depth_left", "_items_left")
    _text_keys_parity: ClassVar[int] = 0
    """Which items of a map must be text. Keys and values alternate, so 0 selects the keys; -1
    selects nothing, and allows keys of any type."""

    def __init__(self, data: bytes, items_max: int, depth_max: int) -> None:
        self._data = data
        self._at = 0
        self._items_left = items_max
        self._depth_left = depth_max

    def run(self) -> None:
        """Validate the bytes that were given to the constructor. Raise InvalidCbor unless they are
        exactly one CBOR value that uses only the allowed types, and stays within the limits on the
        number of items and on nesting."""
        try:
            self._values(1, -1)
        except IndexError as error:
            raise InvalidCbor("the bytes end inside a value") from error
        if self._at != len(self._data):
            raise InvalidCbor(f"{len(self._data) - self._at} bytes follow the value")

    def _values(self, count: int, key_parity: int) -> None:
        """Validate the next `count` values. Those at positions with the parity `key_parity` are map
        keys, and must be text."""
        data = self._data
        self._items_left -= count
        if self._items_left < 0:
            raise InvalidCbor("the CBOR data has too many values")
        for number in range(count):
            head = data[self._at]
            kind = head >> 5
            if number & 1 == key_parity and kind != _TEXT:
                raise InvalidCbor("a map has a key that is not text")
            if head in _WHOLE:
                self._at += 1
            elif kind > _MAP:
                self._special(head)
            elif kind > _NEGATIVE:
                self._content(kind, self._argument(head & 31))
            elif head in _SHORT_NUMBERS and self._at + _SHORT_NUMBERS[head] <= len(data):
                self._at += _SHORT_NUMBERS[head]
            elif self._argument(head & 31) > _INT64_MAX:
                raise InvalidCbor("a number needs more than 64 bits")

    def _content(self, kind: int, argument: int) -> None:
        """Check what follows the head of a string or container."""
        left = len(self._data) - self._at
        if argument > left:
            raise InvalidCbor(
                f"a CBOR value announces a length of {argument} where {left} bytes are left"
            )
        if kind <= _TEXT:
            self._at += argument
            return
        if not self._depth_left:
            raise InvalidCbor("the CBOR data is nested too deeply")
        self._depth_left -= 1
        if kind == _MAP:
            self._values(2 * argument, self._text_keys_parity)
        else:
            self._values(argument, -1)
        self._depth_left += 1

    def _special(self, head: int) -> None:
        """Raise InvalidCbor for the CBOR tag, float or other simple value whose first byte is
        `head`. Subclasses override this to allow some."""
        raise InvalidCbor("tags, floats and other simple values are not allowed here")

    def _argument(self, info: int) -> int:
        """Consume the head of a CBOR value, and return its argument: an integer's value, or a
        length."""
        start = self._at + 1
        if info < 24:
            self._at = start
            return info
        if info > 27:
            raise InvalidCbor("indefinite and reserved lengths are not allowed here")
        self._at = start + (1 << (info - 24))
        if self._at > len(self._data):
            raise InvalidCbor("the bytes end inside a value")
        return int.from_bytes(self._data[start : self._at], "big")
