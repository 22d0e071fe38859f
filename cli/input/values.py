"""click's types for durations, sizes, times and separators, as `metadata.input` reads them.

A type's name, which the help shows, is the unit of a number that has none.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from math import isnan
from typing import Any, TypeVar

import click

from cli.input.param_type import ParamType
from metadata.input import units

T = TypeVar("T")


def _read(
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
    """A duration, as seconds."""

    name = "seconds"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Apply the unit, then check the range."""
        if not _is_number(value):
            value = float(_read(self, units.SECONDS.amount, value, param, ctx))
        seconds: float = super().convert(value, param, ctx)
        return seconds


class Amount(click.IntRange):
    """A duration or a size, as a whole number of `unit`."""

    def __init__(self, unit: units.Unit, min: int, max: int | None = None) -> None:
        """The bounds are in `unit`, and included."""
        super().__init__(min, max)
        self.unit, self.name = unit, unit.name

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Apply the unit, then check the range."""
        if not _is_number(value):
            value = _read(self, self.unit.plain, value, param, ctx)
        number: int = super().convert(value, param, ctx)
        return number


class Mebibytes(click.FloatRange):
    """A size, as MiB. It has a fraction for sizes such as `1GB`, and is exact to the byte."""

    name = "MiB"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Apply the unit, then check the range."""
        amount = _read(self, units.MEBIBYTES.amount, value, param, ctx)
        if abs(amount) >= 2**43:
            self.fail(f"{value!r} is too large", param, ctx)
        mebibytes: float = super().convert(float(amount), param, ctx)
        return mebibytes


class Duration(ParamType[int]):
    """A duration that must have a unit, as milliseconds."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Parse, or fail with what is wrong."""
        if isinstance(value, int):
            return value
        return int(_read(self, units.duration_ms, value, param, ctx))


class MomentType(ParamType[int]):
    """A point in time, as milliseconds since 1970."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Parse, or fail with what is wrong."""
        from metadata.input.dates import moment_ms

        if isinstance(value, int):
            return value
        now_ms = time.time_ns() // 1_000_000
        return _read(self, lambda text: moment_ms(text, now_ms), value, param, ctx)


def as_given(argument: str) -> str:
    """The text whose UTF-8, with `surrogateescape`, is the argument's bytes in any locale."""
    return os.fsencode(argument).decode(errors="surrogateescape")


class Separator(ParamType[bytes]):
    """Text with escapes such as `\\t`, as bytes."""

    name = "separator"
    takes_bytes = True

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> bytes:
        """Replace the escapes."""
        if isinstance(value, bytes):
            return value
        return _read(self, units.unescape, as_given(value), param, ctx)
