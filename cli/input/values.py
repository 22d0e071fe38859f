"""Defines click's types for durations, sizes, times and separators, which `metadata.input` parses.

The help shows a type's name, which is the unit assumed for a bare number.
"""

import os
import time
from collections.abc import Callable
from math import isnan
from typing import Any

import click

from cli.input.param_type import ParamType
from metadata.input import units


def _read[T](
    kind: ParamType[Any],
    reader: Callable[[str], T],
    value: Any,
    param: click.Parameter | None,
    ctx: click.Context | None,
) -> T:
    if str(value).lower() == "nan":
        kind.fail(f"{value!r} is not a number", param, ctx)
    try:
        return reader(str(value))
    except ValueError as error:
        kind.fail(f"{str(value)[:80]!r}: {error}", param, ctx)


def _is_number(value: Any) -> bool:
    try:
        return not isnan(float(value))
    except ValueError:
        return False


class Seconds(click.FloatRange):
    """click's type for a duration such as `90` or `1h30m`, converted to seconds."""

    name = "seconds"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Convert the duration to seconds, and check its range."""
        if not _is_number(value):
            value = float(_read(self, units.SECONDS.amount, value, param, ctx))
        seconds: float = super().convert(value, param, ctx)
        return seconds


class Int64(click.IntRange):
    """click's type for an offset or an id of 64 bits. The help shows only its minimum."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Convert the value to a number, and check its range."""
        number: int = super().convert(value, param, ctx)
        if number >= 2**63:
            self.fail(f"{number} is not in the range of 64-bit numbers.", param, ctx)
        return number


class Amount(click.IntRange):
    """click's type for a duration or a size, converted to a whole number of `unit`."""

    def __init__(self, unit: units.Unit, min: int, max: int | None = None) -> None:
        """`min` and `max` are inclusive, and are counted in `unit`."""
        super().__init__(min, max)
        self.unit, self.name = unit, unit.name

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Convert the value to a whole number of this type's unit, and check its range."""
        if not _is_number(value):
            value = _read(self, self.unit.plain, value, param, ctx)
        number: int = super().convert(value, param, ctx)
        return number


class Mebibytes(click.FloatRange):
    """Parses a size option such as `1GB` into a float number of MiB, for click. The conversion does
    not round: the float still stands for the exact number of bytes."""

    name = "MiB"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Convert the size to MiB, and check its range."""
        amount = _read(self, units.MEBIBYTES.amount, value, param, ctx)
        if abs(amount) >= 2**43:
            self.fail(f"{value!r} is too large", param, ctx)
        mebibytes: float = super().convert(float(amount), param, ctx)
        return mebibytes


class Duration(ParamType[int]):
    """click's type for a duration that must have a unit, converted to milliseconds."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Convert the duration to milliseconds, or fail with a usage error."""
        if isinstance(value, int):
            return value
        return int(_read(self, units.duration_ms, value, param, ctx))


class MomentType(ParamType[int]):
    """click's type for a point in time, converted to milliseconds since 1970."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Convert an absolute or relative time to Unix milliseconds, or fail with a usage error."""
        from metadata.input.dates import moment_ms

        if isinstance(value, int):
            return value
        now_ms = time.time_ns() // 1_000_000
        return _read(self, lambda text: moment_ms(text, now_ms), value, param, ctx)


def as_given(argument: str) -> str:
    """Re-decode an argument as UTF-8 with `surrogateescape`, so that encoding it again yields the
    original bytes in any locale."""
    return os.fsencode(argument).decode(errors="surrogateescape")


class Separator(ParamType[bytes]):
    """click's type for a separator with escapes such as `\\t`, converted to bytes."""

    name = "separator"
    takes_bytes = True

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> bytes:
        """Convert the argument to bytes, replacing its backslash escapes."""
        if isinstance(value, bytes):
            return value
        return _read(self, units.unescape, as_given(value), param, ctx)
