"""Converts Avro values to and from JSON.

The JSON is that of Avro's specification, with two changes that make it easier to read. A union of
null and one other type is not wrapped in an object, and logical types are text: dates and times in
ISO 8601, decimals in digits. The specification's forms are accepted too.

Records are decoded here and not by fastavro, which limits neither recursion nor the number of
values that a few bytes can expand to.
"""

from __future__ import annotations

import math
import re
import struct
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact
from typing import Any, Final
from uuid import UUID

from partitions.registry.formats import floats
from partitions.registry.formats.avro_types import Type
from partitions.registry.formats.errors import InvalidData, brief, location, mismatch
from partitions.registry.formats.limits import Budget

_EPOCH: Final = datetime(1970, 1, 1)
_SECOND: Final = timedelta(seconds=1)
_DIGITS: Final = {"millis": 3, "micros": 6, "nanos": 9}
_TIMES: Final = {
    ("int", "date"): ("date", 0),
    ("int", "time-millis"): ("time", 3),
    ("long", "time-micros"): ("time", 6),
    **{
        ("long", f"{name}-{unit}"): (name, digits)
        for name in ("timestamp", "local-timestamp")
        for unit, digits in _DIGITS.items()
    },
}
_EXAMPLES: Final = {
    "date": "2026-01-31",
    "time": "09:30:00",
    "timestamp": "2026-01-31T09:30:00Z",
    "local-timestamp": "2026-01-31T09:30:00",
}
_FRACTION: Final = re.compile(r"(?<=:\d\d)[.,](\d+)")
_NUMBER: Final = re.compile(r"[-+]?[0-9]+(?P<fraction>\.[0-9]+)?")
_NOT_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
_VALUES_MAX: Final = 100_000
_VALUES_PER_BYTE_MAX: Final = 8


def time_kind(one: Type) -> tuple[str, int] | None:
    """Return the kind of date or time that the type holds, and its digits after the seconds."""
    logical = one.source.get("logicalType")
    return _TIMES.get((one.kind, logical)) if isinstance(logical, str) else None


def is_uuid(one: Type) -> bool:
    return one.size == 16 and one.source.get("logicalType") == "uuid"


def decode(root: Type, payload: bytes) -> object:
    return AvroDataDecoder(payload).whole(root)


class AvroDataDecoder:
    def __init__(self, payload: bytes) -> None:
        self._payload = payload
        self._values_left = _VALUES_MAX + _VALUES_PER_BYTE_MAX * len(payload)
        self.position = 0

    def whole(self, root: Type) -> object:
        value = self.value(root)
        if surplus := len(self._payload) - self.position:
            raise InvalidData(f"{surplus} bytes follow the end of the value.")
        return value

    def value(self, one: Type) -> object:
        self._count("")
        kind = one.kind
        if kind == "record":
            return {self._count(each.name): self.value(each.type) for each in one.fields}
        if kind == "union":
            branch = one.inner[self._index(len(one.inner))]
            value = self.value(branch)
            return value if one.is_optional or value is None else {self._count(branch.label): value}
        if kind == "array":
            return [self.value(one.inner[0]) for _ in self._items()]
        if kind == "map":
            return {self._string(): self.value(one.inner[0]) for _ in self._items()}
        if kind == "enum":
            return self._count(one.symbols[self._index(len(one.symbols))])
        return self._scalar(one)

    def _scalar(self, one: Type) -> object:
        kind = one.kind
        if kind == "string":
            return self._string()
        if kind in ("int", "long"):
            number, unit = self._long(), time_kind(one)
            return _time_text(number, *unit) if unit else number
        if kind in ("bytes", "fixed"):
            return bytes_text(one, self._take(one.size if kind == "fixed" else self._long()))
        if kind in ("float", "double"):
            return _real(self._take(4 if kind == "float" else 8))
        return None if kind == "null" else self._take(1) != b"\0"

    def _count(self, name: str) -> str:
        """Count one decoded value against the limit on how many values an Avro payload may expand
        to, and raise InvalidData beyond it.

        If `name` is not empty, count that name instead, as one value for each 64 characters that it
        adds to the output. Return `name`.
        """
        self._values_left -= len(name) // 64 if name else 1
        if self._values_left < 0:
            raise InvalidData("The data expands to more values than the limit for its size.")
        return name

    def _items(self) -> Any:
        while count := self._long():
            if count < 0:
                self._long()  # This is the size of the block.
            yield from range(abs(count))

    def _index(self, count: int) -> int:
        index = self._long()
        if not 0 <= index < count:
            raise InvalidData(
                f"The data has the index {index} in a union or enum of only {count} entries."
            )
        return index

    def _string(self) -> str:
        return self._take(self._long()).decode(errors="replace")

    def _take(self, size: int) -> bytes:
        start, self.position = self.position, self.position + size
        if size < 0 or self.position > len(self._payload):
            raise InvalidData("The data ends in the middle of a value.")
        return self._payload[start : self.position]

    def _long(self) -> int:
        number, self.position = read_long(self._payload, self.position)
        return number


def read_long(data: bytes, position: int) -> tuple[int, int]:
    """Decode the zigzag varint at `position`, and return it with the position after it."""
    number = shift = 0
    for byte in data[position : position + 10]:
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (number >> 1) ^ -(number & 1), position + shift // 7
    raise InvalidData("The data ends in the middle of a value.")


def _real(data: bytes) -> float | str:
    number: float = struct.unpack("<f" if len(data) == 4 else "<d", data)[0]
    if not math.isfinite(number):
        return _NOT_FINITE[str(number)]
    # For a 32-bit float, find the shortest decimal that reads back to the same bits, so that 0.1 is
    # not shown as 0.10000000149011612.
    if len(data) == 4:
        for digits in (6, 7, 8, 9):
            with suppress(OverflowError):
                if struct.pack("<f", short := float(f"{number:.{digits}g}")) == data:
                    return short
    return number


def bytes_text(one: Type, data: bytes) -> str:
    if decimal := one.decimal:
        if len(data) > 1700:
            raise InvalidData(f"The data has a decimal of {len(data)} bytes, which is too long.")
        return f"{Decimal(f'{int.from_bytes(data, signed=True)}e-{decimal[1]}'):f}"
    return str(UUID(bytes=data)) if is_uuid(one) else data.decode("latin-1")


def _time_text(number: int, name: str, digits: int) -> str | int:
    """Format an Avro date, time or timestamp in ISO 8601, or return the number if out of range."""
    seconds, fraction = divmod(number, 10**digits)
    try:
        if name == "date":
            return (_EPOCH + timedelta(days=number)).date().isoformat()
        text = f"{(_EPOCH + seconds * _SECOND).isoformat()}.{fraction:0{digits}}"
    except OverflowError:
        return number
    if name == "time":
        return text.partition("T")[2] if 0 <= seconds < 86400 else number
    return text + "Z" if name == "timestamp" else text


class Converter:
    """Validates a JSON value against an Avro type, and converts it to the Python value that
    fastavro's writer takes.

    That writer must be given the schema without logical types and other annotations (the style
    `bare` of `avro_types.write`). The value of a union is converted together with the name of its
    branch.
    """

    def __init__(self, budget: Budget, is_default: bool = False) -> None:
        self._budget = budget
        self._is_default = is_default  # Defaults in a schema have no forms for people.
        self.warnings: list[str] = []
        """A sentence for each converted value that may not read back as it was meant."""

    def datum(self, one: Type, value: Any, path: str = "") -> object:
        self._budget.step()
        if one.kind == "union":
            return self._branch(one, value, path)
        if one.kind == "record" and isinstance(value, dict):
            return self._record(one, value, path)
        if one.kind == "map" and isinstance(value, dict):
            return {k: self.datum(one.inner[0], v, f"{path}.{k}") for k, v in value.items()}
        if one.kind == "array" and isinstance(value, list):
            return [self.datum(one.inner[0], v, f"{path}[{i}]") for i, v in enumerate(value)]
        try:
            return self._scalar(one, value, path)
        except (ValueError, ArithmeticError):
            raise mismatch(path, value, _expected(one)) from None

    def _record(self, one: Type, value: dict[str, Any], path: str) -> dict[str, object]:
        unknown = value.keys() - {each.name for each in one.fields}
        if unknown and not self._is_default:
            raise InvalidData(f"{location(f'{path}.{min(unknown)}')} is not in {one.short_name}.")
        record = {}
        for each in one.fields:
            inner = f"{path}.{each.name}"
            if each.name in value:
                record[each.name] = self.datum(each.type, value[each.name], inner)
            elif "default" in each.source:
                defaults = Converter(self._budget, is_default=True)
                record[each.name] = defaults.datum(each.type, each.source["default"], inner)
            else:
                raise InvalidData(f"{location(inner)} is missing, and has no default.")
        return record

    def _branch(self, union: Type, value: Any, path: str) -> tuple[str, object]:
        """Convert a value for the branch that it names, or else for the first that holds it."""
        named = []
        if isinstance(value, dict) and len(value) == 1 and not self._is_default:
            [(label, inner)] = value.items()
            branches = [one for one in union.inner if one.label == label]
            branches = branches or [
                one for one in union.inner if one.name and one.short_name == label
            ]
            named = [(branch, inner) for branch in branches]
        bare = [(branch, value) for branch in union.inner]
        named_errors: list[InvalidData] = []
        bare_errors: list[InvalidData] = []
        attempts = [(named, named_errors), (bare, bare_errors)]
        # An optional value is decoded without its branch's name, so {"null": null} can be a map.
        # But {"map": ...} is how Avro's own JSON writes every optional map.
        names_map = union.is_optional and any(branch.kind == "map" for branch, _ in named)
        if union.is_optional and not names_map:
            attempts.reverse()
        for choices, errors in attempts:
            if found := self._best_choice(choices, path, errors):
                if names_map and choices is named and self._best_choice(bare, path, []):
                    self.warnings.append(
                        f'{location(path)} has "map", which is taken for the name of its type. '
                        'If it is a key, write {"map": {"map": ...}}.'
                    )
                return found
        errors = named_errors + bare_errors
        if errors and (named or len(errors) == 1):
            raise errors[0]
        raise mismatch(path, value, " or ".join(branch.label for branch in union.inner))

    def _best_choice(
        self, choices: list[tuple[Type, Any]], path: str, errors: list[InvalidData]
    ) -> tuple[str, object] | None:
        """Convert the first choice that fits, but prefer a later one that spares a number rounding.

        The reasons why choices do not fit are added to `errors`.
        """
        best = None
        warnings: list[str] = []
        for branch, content in choices:
            trial = Converter(self._budget, self._is_default)
            try:
                found = branch.label, trial.datum(branch, content, path)
            except InvalidData as error:
                if branch.kind != "null":
                    errors.append(error)
                continue
            if not trial.warnings:
                return found
            if best is None or branch.kind == "double":
                best = found
                warnings = trial.warnings
            if (
                branch.kind == "record"
            ):  # The digits of one field must not decide the record's type.
                break
        self.warnings += warnings
        return best

    def _scalar(self, one: Type, value: Any, path: str) -> object:
        kind = one.kind
        if kind in ("int", "long"):
            if isinstance(value, str) and (unit := time_kind(one)) and not self._is_default:
                value = _time_number(value, *unit)
            limit = 2**31 if kind == "int" else 2**63
            fits = type(value) is int and -limit <= value < limit
        elif kind in ("float", "double"):
            if type(value) in (int, Decimal) and not self._is_default:
                return floats.nearest(value, kind, path, self.warnings.append)
            if self._is_default and isinstance(value, str) and value not in _NOT_FINITE.values():
                value = float(value)  # Avro for Java is as lenient.
            fits = type(value) in (int, float, Decimal) or value in _NOT_FINITE.values()
            if fits:
                is_finite, value = not isinstance(value, str), float(value)
                struct.pack("<f" if kind == "float" else "<d", value)  # It raises if too large.
                fits = math.isfinite(value) == is_finite
        elif kind in ("bytes", "fixed"):
            self._check_ignored_decimal(one, value, path)
            value = self._bytes(one, value)
            fits = kind == "bytes" or len(value) == one.size
        elif kind == "enum":
            fits = isinstance(value, str) and (self._is_default or value in one.symbols)
        else:
            fits = type(value) is {"null": type(None), "boolean": bool, "string": str}.get(kind)
        if not fits:
            raise ValueError(value)
        return value

    def _check_ignored_decimal(self, one: Type, value: Any, path: str) -> None:
        """Keep a number's characters out of bytes that consumers may read as a decimal.

        Decoded bytes are often digits by chance, and have to be accepted again. So without a
        decimal point there is only a warning.
        """
        is_decimal = one.source.get("logicalType") in ("decimal", "big-decimal")
        if not is_decimal or one.decimal or self._is_default:
            return
        if number := _NUMBER.fullmatch(str(value)):
            cause = "its decimal type lacks a valid precision and scale"
            if number["fraction"] or not isinstance(value, str):
                raise mismatch(path, value, f"a string of bytes and no number, because {cause}")
            self.warnings.append(
                f"{location(path)} is written as characters and not as a number, because {cause}."
            )

    def _bytes(self, one: Type, value: Any) -> bytes:
        if (decimal := one.decimal) and not self._is_default and type(value) in (str, int, Decimal):
            context = Context(prec=decimal[0], traps=[Inexact])
            number = Decimal(value).quantize(Decimal(f"1e-{decimal[1]}"), context=context)
            unscaled = int(number.scaleb(decimal[1], context))
            return unscaled.to_bytes(one.size or unscaled.bit_length() // 8 + 1, signed=True)
        if not isinstance(value, str):
            raise ValueError(value)
        if self._is_default:  # Avro for Java is as lenient.
            data = value.encode("latin-1", errors="replace")
            return data[: one.size].ljust(min(one.size, 1 << 20), b"\0") if one.size else data
        return UUID(value).bytes if is_uuid(one) and len(value) > 16 else value.encode("latin-1")


def _time_number(text: str, name: str, digits: int) -> int:
    if name == "date":
        return (date.fromisoformat(text) - _EPOCH.date()).days
    found = _FRACTION.search(text)
    fraction = found[1].rstrip("0") if found else ""
    text = _FRACTION.sub("", text)
    if name == "time":
        moment = datetime.combine(_EPOCH, time.fromisoformat(text))
    else:
        moment = datetime.fromisoformat(text)
    offset = moment.utcoffset()
    if len(fraction) > digits or moment.microsecond or (offset is None) == (name == "timestamp"):
        raise ValueError(text)
    seconds = (moment.replace(tzinfo=None) - _EPOCH - (offset or timedelta())) // _SECOND
    return int(seconds * 10**digits + int(fraction.ljust(digits, "0")))


def _expected(one: Type) -> str:
    if unit := time_kind(one):
        return f'a {one.source["logicalType"]} such as "{_EXAMPLES[unit[0]]}"'
    if decimal := one.decimal:
        return f"a decimal of at most {decimal[0]} digits, {decimal[1]} of them after the point"
    if one.kind == "enum":
        return f"one of {brief(', '.join(one.symbols))}"
    if one.kind == "fixed":
        return f"a string of {one.size} bytes"
    return f"of the type {one.label}"
