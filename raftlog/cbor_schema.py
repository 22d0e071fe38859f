"""Schemas for CBOR from other nodes, clients and files: types and bounds of the values.

`untrusted_cbor` decodes bytes to plain data, which may have any shape. A schema's `unpack` checks
every part of it and returns typed values. `pack` is the reverse, and checks the same bounds: what
this node writes, others can read.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Protocol

_SHOWN = 80
_SURROGATE = re.compile("[\ud800-\udfff]")
"""Surrogates: code points that are valid in Python's str but not in UTF-8."""


class SchemaError(ValueError):
    """A value has another type, or is out of bounds. The text begins with the path to it."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason = reason
        self.path = path

    def __str__(self) -> str:
        return f"{self.path.removeprefix('.')}: {self.reason}" if self.path else self.reason


class TooLong(SchemaError):
    """A text or byte string is over its limit."""

    def __init__(self, reason: str, limit: int) -> None:
        super().__init__(reason)
        self.limit = limit


def shown(value: object) -> str:
    """`value` for an error message, cut to a line's length."""
    text = repr(value)
    return text if len(text) <= _SHOWN else text[:_SHOWN] + "..."


class CborSchema(Protocol):
    """The schema of one value."""

    def pack(self, value: Any) -> object:
        """`value` as plain data; SchemaError if it is out of bounds."""

    def unpack(self, raw: object) -> Any:
        """The checked value of plain data; SchemaError if it has another type or is out of
        bounds."""


_Convert = Callable[[Any], Any]


@dataclass(frozen=True, slots=True)
class Int:
    """A whole number, both bounds included."""

    low: int = -(2**63)
    high: int = 2**63 - 1

    def unpack(self, raw: object) -> int:
        if type(raw) is not int or not self.low <= raw <= self.high:
            raise SchemaError(f"{shown(raw)} is not a whole number from {self.low} to {self.high}")
        return raw

    pack = unpack

    def allows(self, items: list[Any]) -> bool:
        """Whether all items are such numbers."""
        low, high = self.low, self.high
        return not [n for n in items if type(n) is not int or not low <= n <= high]


@dataclass(frozen=True, slots=True)
class Text:
    """Text of `low` to `high` characters."""

    high: int
    low: int = 0

    def unpack(self, raw: object) -> str:
        if type(raw) is not str or not self.low <= len(raw) <= self.high:
            raise SchemaError(f"{shown(raw)} is not text of {self.low} to {self.high} characters")
        if not raw.isascii() and _SURROGATE.search(raw):
            raise SchemaError(f"{shown(raw)} has half a surrogate pair")
        return raw

    pack = unpack


@dataclass(frozen=True, slots=True)
class Bytes:
    """A byte string of `low` to `high` bytes."""

    high: int
    low: int = 0

    def unpack(self, raw: object) -> bytes:
        if type(raw) is not bytes:
            raise SchemaError(f"{shown(raw)} is not bytes")
        if len(raw) < self.low:
            raise SchemaError(f"{len(raw)} bytes, at least {self.low} are needed")
        if len(raw) > self.high:
            raise TooLong(f"{len(raw)} bytes, at most {self.high} are allowed", self.high)
        return raw

    pack = unpack


@dataclass(frozen=True, slots=True)
class Id:
    """Exactly `size` bytes."""

    size: int
    or_empty: bool = False

    def unpack(self, raw: object) -> bytes:
        if type(raw) is not bytes or (len(raw) != self.size and (raw or not self.or_empty)):
            raise SchemaError(f"{shown(raw)} is not {self.size} bytes")
        return raw

    pack = unpack


class _Bool:
    def unpack(self, raw: object) -> bool:
        if type(raw) is not bool:
            raise SchemaError(f"{shown(raw)} is neither true nor false")
        return raw

    pack = unpack


class _Anything:
    def unpack(self, raw: object) -> Any:
        return raw

    pack = unpack


BOOL = _Bool()
ANYTHING = _Anything()
"""For values that are checked later, or not used."""


@dataclass(frozen=True, slots=True)
class OneOf:
    """A number or text that the enumeration has as a value."""

    type: type[Enum]

    def pack(self, value: Enum) -> object:
        return value.value

    def unpack(self, raw: object) -> Any:
        if type(raw) not in (int, str) or raw not in self.type._value2member_map_:
            raise SchemaError(f"{shown(raw)} is not a {self.type.__name__}")
        return self.type(raw)


@dataclass(frozen=True, slots=True)
class Maybe:
    """A value that can be None."""

    kind: CborSchema

    def pack(self, value: Any) -> object:
        return None if value is None else self.kind.pack(value)

    def unpack(self, raw: object) -> Any:
        return None if raw is None else self.kind.unpack(raw)


class Items:
    """A tuple of `low` to `high` items of one kind."""

    __slots__ = ("_bounds", "_kind")

    def __init__(self, kind: CborSchema, high: int, low: int = 0) -> None:
        self._kind = kind
        self._bounds = (low, high)

    def pack(self, value: tuple[Any, ...]) -> list[object]:
        if not isinstance(value, tuple):
            raise SchemaError(f"{shown(value)} is not a tuple")
        return self._each(value, self._kind.pack)

    def unpack(self, raw: object) -> tuple[Any, ...]:
        if type(raw) is not list:
            raise SchemaError(f"{shown(raw)} is not a list")
        return tuple(self._each(raw, self._kind.unpack))

    def _each(self, items: Sequence[Any], convert: _Convert) -> list[Any]:
        low, high = self._bounds
        if not low <= len(items) <= high:
            raise SchemaError(f"{len(items)} items, allowed are {low} to {high}")
        try:
            return [convert(item) for item in items]
        except SchemaError:
            raise _located(items, [(f"[{at}]", convert) for at in range(len(items))]) from None


class Struct:
    """A fixed list of named fields; `make` creates the value from them, in order."""

    __slots__ = ("_same", "_unpack", "fields", "make")

    def __init__(
        self, make: Callable[..., Any], fields: tuple[tuple[str, CborSchema], ...]
    ) -> None:
        self.make = make
        self.fields = fields
        self._unpack = tuple([kind.unpack for _, kind in fields])
        kinds = {kind for _, kind in fields}
        self._same = next(iter(kinds)) if len(kinds) == 1 else None
        """The kind of all fields. Rows of numbers are checked without a call for each."""

    def pack(self, value: Any) -> list[object]:
        values = [getattr(value, name) for name, _ in self.fields]
        try:
            return [kind.pack(each) for (_, kind), each in zip(self.fields, values, strict=True)]
        except SchemaError:
            raise _located(values, [(f".{name}", k.pack) for name, k in self.fields]) from None

    def unpack(self, raw: object) -> Any:
        if type(raw) is not list or len(raw) != len(self._unpack):
            raise SchemaError(f"{shown(raw)} is not a list of {len(self.fields)} fields")
        if type(self._same) is Int and self._same.allows(raw):
            return self.make(*raw)
        try:
            values = [unpack(item) for unpack, item in zip(self._unpack, raw, strict=True)]
        except SchemaError:
            raise _located(raw, [(f".{name}", k.unpack) for name, k in self.fields]) from None
        return self.make(*values)


def _located(items: Sequence[Any], locations: list[tuple[str, _Convert]]) -> SchemaError:
    """The first error among the items, with the path to it. Only errors take the time for paths."""
    for item, (location, convert) in zip(items, locations, strict=True):
        try:
            convert(item)
        except SchemaError as error:
            error.path = f"{location}{error.path}"
            return error
    raise AssertionError("the same items had an error before")


def tuple_of(**fields: CborSchema) -> Struct:
    """A list of these fields, which `unpack` returns as a tuple."""
    return Struct(lambda *values: values, tuple(fields.items()))


@dataclass(frozen=True, slots=True)
class Tagged:
    """A list of a number, which selects one of the structs, and the fields of that struct."""

    structs: tuple[Struct, ...]

    def pack(self, value: Any) -> list[object]:
        number = next(n for n, struct in enumerate(self.structs) if struct.make is type(value))
        return [number, *self.structs[number].pack(value)]

    def unpack(self, raw: object) -> Any:
        if type(raw) is not list or not raw or type(raw[0]) is not int:
            raise SchemaError(f"{shown(raw)} is not a list that begins with a number")
        if not 0 <= raw[0] < len(self.structs):
            raise SchemaError(f"{raw[0]} is unknown here: does the other side run a later release?")
        return self.structs[raw[0]].unpack(raw[1:])


@dataclass(frozen=True, slots=True)
class Map:
    """A map of any text keys to values of one kind."""

    kind: CborSchema = ANYTHING

    def pack(self, value: Mapping[str, Any]) -> dict[str, object]:
        return {name: self.kind.pack(each) for name, each in value.items()}

    def unpack(self, raw: object) -> dict[str, Any]:
        if type(raw) is not dict:
            raise SchemaError(f"{shown(raw)} is not a map")
        return {name: self.kind.unpack(each) for name, each in raw.items()}


@dataclass(frozen=True, slots=True)
class CborTable:
    """A map with text keys. Unknown keys are ignored: later releases may add some."""

    fields: Mapping[str, CborSchema]
    defaults: Mapping[str, Any] = field(default_factory=dict)
    """Values of missing keys: earlier releases do not send them."""

    def pack(self, value: Mapping[str, Any]) -> dict[str, object]:
        return {name: self.fields[name].pack(each) for name, each in value.items()}

    def unpack(self, raw: object) -> dict[str, Any]:
        if type(raw) is not dict:
            raise SchemaError(f"{shown(raw)} is not a map")
        values: dict[str, Any] = {}
        for name, kind in self.fields.items():
            if name in raw:
                try:
                    values[name] = kind.unpack(raw[name])
                except SchemaError as error:
                    error.path = f".{name}{error.path}"
                    raise
            elif name in self.defaults:
                values[name] = self.defaults[name]
            else:
                raise SchemaError(f"{name} is missing")
        return values
