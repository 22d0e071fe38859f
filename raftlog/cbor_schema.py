"""Validates the types and bounds of CBOR values from other nodes, clients and files.

`untrusted_cbor` decodes bytes to plain data, which may have any shape. A schema's `unpack` checks
every part of it and returns typed values. `pack` is the reverse, and checks the same bounds, so
that other nodes can read whatever this one writes.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Protocol

_SHOWN = 80
_SURROGATE = re.compile("[\ud800-\udfff]")
"""The code points that Python's str allows and UTF-8 does not."""


class SchemaError(ValueError):
    """A value has the wrong type, or is out of bounds. The message begins with the path to that
    value."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason = reason
        self.path = path

    def __str__(self) -> str:
        return f"{self.path.removeprefix('.')}: {self.reason}" if self.path else self.reason


class TooLong(SchemaError):
    """A byte string is longer than its schema allows. `limit` is the allowed length."""

    def __init__(self, reason: str, limit: int) -> None:
        super().__init__(reason)
        self.limit = limit


def shown(value: object) -> str:
    """Return the repr of `value`, shortened to fit into an error message."""
    text = repr(value)
    return text if len(text) <= _SHOWN else text[:_SHOWN] + "..."


class CborSchema(Protocol):
    """A schema validates one value, and converts it to and from the plain data that CBOR
    encodes."""

    def pack(self, value: Any) -> object:
        """Convert `value` to plain data for encoding. Raises SchemaError if it is out of bounds."""

    def unpack(self, raw: object) -> Any:
        """Validate decoded plain data, and return its typed value. Raises SchemaError for a wrong
        type or a value out of bounds."""


_Convert = Callable[[Any], Any]


@dataclass(frozen=True, slots=True)
class Int:
    """An integer from `low` to `high`, inclusive."""

    low: int = -(2**63)
    high: int = 2**63 - 1

    def unpack(self, raw: object) -> int:
        if type(raw) is not int or not self.low <= raw <= self.high:
            raise SchemaError(f"{shown(raw)} is not a whole number from {self.low} to {self.high}")
        return raw

    pack = unpack

    def allows(self, items: list[Any]) -> bool:
        """Return whether every item is an integer within this schema's bounds."""
        low, high = self.low, self.high
        return not [n for n in items if type(n) is not int or not low <= n <= high]


@dataclass(frozen=True, slots=True)
class Text:
    """A string of `low` to `high` characters that UTF-8 can encode."""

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
    """An id of exactly `size` bytes or, with `or_empty`, an empty one."""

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
"""The schema for values that are validated later, or never used."""


@dataclass(frozen=True, slots=True)
class OneOf:
    """A member of an enum, encoded as its integer or string value."""

    type: type[Enum]

    def pack(self, value: Enum) -> object:
        return value.value

    def unpack(self, raw: object) -> Any:
        if type(raw) not in (int, str) or raw not in self.type._value2member_map_:
            raise SchemaError(f"{shown(raw)} is not a {self.type.__name__}")
        return self.type(raw)


@dataclass(frozen=True, slots=True)
class Maybe:
    """None, or a value of the schema `kind`."""

    kind: CborSchema

    def pack(self, value: Any) -> object:
        return None if value is None else self.kind.pack(value)

    def unpack(self, raw: object) -> Any:
        return None if raw is None else self.kind.unpack(raw)


class Items:
    """A list of `low` to `high` items of the schema `kind`, unpacked to a tuple."""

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
            raise SchemaError(
                f"the list has {len(items)} items, the valid range is {low} to {high}"
            )
        try:
            return [convert(item) for item in items]
        except SchemaError:
            raise _located(items, [(f"[{at}]", convert) for at in range(len(items))]) from None


class Struct:
    """An object, encoded as a list of its fields in a fixed order. `make` builds it from them."""

    __slots__ = ("_same", "_unpack", "fields", "make")

    def __init__(
        self, make: Callable[..., Any], fields: tuple[tuple[str, CborSchema], ...]
    ) -> None:
        self.make = make
        self.fields = fields
        self._unpack = tuple([kind.unpack for _, kind in fields])
        kinds = {kind for _, kind in fields}
        self._same = next(iter(kinds)) if len(kinds) == 1 else None
        """The schema that all fields share, if any. With it, a struct of integers is validated
        without a call for each field."""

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
    """Validate `items` again after a failure, to find the first invalid one, and prefix the path in
    its error with that item's location.

    Paths are built only after a failure, so that valid data does not pay for them.
    """
    for item, (location, convert) in zip(items, locations, strict=True):
        try:
            convert(item)
        except SchemaError as error:
            error.path = f"{location}{error.path}"
            return error
    raise AssertionError(
        "the items failed to convert, but none failed when they were converted again to locate "
        "the error"
    )


def tuple_of(**fields: CborSchema) -> Struct:
    """Return a schema for a list of these fields, which `unpack` returns as a plain tuple."""
    return Struct(lambda *values: values, tuple(fields.items()))


@dataclass(frozen=True, slots=True)
class Tagged:
    """A union: a list whose first number selects one of `structs`, followed by its fields."""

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
    """A map from any string keys to values of the schema `kind`."""

    kind: CborSchema = ANYTHING

    def pack(self, value: Mapping[str, Any]) -> dict[str, object]:
        return {name: self.kind.pack(each) for name, each in value.items()}

    def unpack(self, raw: object) -> dict[str, Any]:
        if type(raw) is not dict:
            raise SchemaError(f"{shown(raw)} is not a map")
        return {name: self.kind.unpack(each) for name, each in raw.items()}


@dataclass(frozen=True, slots=True)
class CborTable:
    """A map with named fields. Unknown keys are ignored, so that later releases can add some."""

    fields: Mapping[str, CborSchema]
    defaults: Mapping[str, Any] = field(default_factory=dict)
    """For the keys that earlier releases do not send."""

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
