"""Converts Avro's scalars and logical types to and from JSON.

The JSON is that of Avro's specification, with two changes that make it easier to read. A union of
null and one other type is not wrapped in an object, and logical types are text: dates and times in
ISO 8601, decimals in digits. The specification's forms are accepted too.
"""

import math
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact
from functools import partial
from operator import methodcaller
from typing import Any, Final
from uuid import UUID

from partitions.clients.registry.formats import floats
from partitions.clients.registry.formats.avro_types import Type
from partitions.clients.registry.formats.avro_writers import AvroOutput
from partitions.clients.registry.formats.errors import InvalidData, brief, location, mismatch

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


def time_kind(one: Type) -> tuple[str, int] | None:
    """Return the kind of date or time that the type holds, and its digits after the seconds."""
    logical = one.source.get("logicalType")
    return _TIMES.get((one.kind, logical)) if isinstance(logical, str) else None


def is_uuid(one: Type) -> bool:
    return one.size == 16 and one.source.get("logicalType") == "uuid"


def json_converter(one: Type) -> Callable[[Any], object] | None:
    """Return the function that turns a scalar of this type into JSON, if it needs one."""
    if unit := time_kind(one):
        return partial(_time_text, *unit)
    if one.decimal or is_uuid(one):
        return partial(bytes_text, one)
    if one.kind in ("bytes", "fixed"):
        return methodcaller("decode", "latin-1")
    return {"float": _float_json, "double": _not_finite}.get(one.kind)


def _not_finite(number: float) -> str:
    return floats.NOT_FINITE[str(number)]


def _float_json(number: float) -> float | str:
    """Return the shortest decimal that reads back to the same 32 bits, so that 0.1 is not shown as
    0.10000000149011612."""
    if not math.isfinite(number):
        return _not_finite(number)
    data = struct.pack("<f", number)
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


def _time_text(name: str, digits: int, number: int) -> str | int:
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


def bytes_of(one: Type, value: Any, output: AvroOutput) -> bytes:
    """Convert JSON to the content of bytes or a fixed. Raises ValueError or ArithmeticError."""
    if (decimal := one.decimal) and type(value) in (str, int, Decimal):
        context = Context(prec=decimal[0], traps=[Inexact])
        number = Decimal(value).quantize(Decimal(f"1e-{decimal[1]}"), context=context)
        unscaled = int(number.scaleb(decimal[1], context))
        return unscaled.to_bytes(one.size or unscaled.bit_length() // 8 + 1, signed=True)
    if not decimal and one.source.get("logicalType") in ("decimal", "big-decimal"):
        _check_ignored_decimal(value, output)
    if not isinstance(value, str):
        raise ValueError(value)
    return UUID(value).bytes if is_uuid(one) and len(value) > 16 else value.encode("latin-1")


def _check_ignored_decimal(value: Any, output: AvroOutput) -> None:
    """Keep a number's characters out of bytes that consumers may read as a decimal.

    Decoded bytes are often digits by chance, and have to be accepted again. So without a decimal
    point there is only a warning.
    """
    if number := _NUMBER.fullmatch(str(value)):
        path, cause = output.path(), "its decimal type lacks a valid precision and scale"
        if number["fraction"] or not isinstance(value, str):
            raise mismatch(path, value, f"a string of bytes and no number, because {cause}")
        output.warnings.append(
            f"{location(path)} is written as characters and not as a number, because {cause}."
        )


def time_number(name: str, digits: int, text: str) -> int:
    """Parse ISO 8601 as a date, time or timestamp of `time_kind`. Raises ValueError."""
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


def expected(one: Type) -> str:
    """Describe the JSON that a type takes, for an error message."""
    if unit := time_kind(one):
        return f'a {one.source["logicalType"]} such as "{_EXAMPLES[unit[0]]}"'
    if decimal := one.decimal:
        return f"a decimal of at most {decimal[0]} digits, {decimal[1]} of them after the point"
    if one.kind == "enum":
        return f"one of {brief(', '.join(one.symbols))}"
    if one.kind == "fixed":
        return f"a string of {one.size} bytes"
    return f"of the type {one.label}"
