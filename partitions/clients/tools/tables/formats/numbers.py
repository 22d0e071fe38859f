"""Chooses the Arrow type that holds a set of numbers exactly."""

import sys
from collections.abc import Iterable
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from typing import Final

import pyarrow as pa
from pyarrow import types

from partitions.clients.tools.tables.formats.arrow_types import (
    DIGITS_MAX,
    NUMBER,
    TypeTag,
    bare,
    tag_of,
    tagged,
)

EXACT_MAX: Final = 2**53
"""A double holds every integer up to this value exactly."""
_LARGE: Final = tagged(pa.int64(), TypeTag.LARGE)
_ZEROS_MAX: Final = 18
"""When a decimal column's scale is inferred from its values, trailing zeros count only up to this
many places. More would leave few digits before the decimal point."""
_EXACT: Final = Context(MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX)


def is_number(kind: pa.DataType) -> bool:
    """Return whether an Arrow type holds numbers, including those that are kept as text."""
    ways = types.is_integer, types.is_floating, types.is_decimal
    return tag_of(kind) is TypeTag.NUMBER or any(is_kind(bare(kind)) for is_kind in ways)


def of_integers(integers: list[int]) -> pa.DataType:
    """Return the Arrow type for JSON integers without a schema: int64, decimal, or else text."""
    largest = max(*integers, ~min(integers))
    if largest < 2**63:
        return pa.int64() if largest < EXACT_MAX else _LARGE
    return pa.decimal128(DIGITS_MAX) if largest < 10**DIGITS_MAX - 1 else NUMBER


def of_declared(declared: pa.DataType, integers: list[int]) -> pa.DataType:
    """Return a JSON Schema's int64 or double, or a wider type if one of `integers` needs it."""
    if not integers or max(*integers, -min(integers)) <= EXACT_MAX:
        return declared
    fit_double = all(abs(each) <= sys.float_info.max and float(each) == each for each in integers)
    if types.is_floating(declared):
        return declared if fit_double else NUMBER
    found = of_integers(integers)
    return declared if found == _LARGE and fit_double else found


def of_decimals(numbers: Iterable[Decimal], scale: int) -> pa.DataType:
    """Return a type that fits these decimals, whose schema allows more digits than SQL has.

    `scale` is the scale that the schema declares.
    """
    whole, scale = 1, min(scale, _ZEROS_MAX)
    for number in numbers:
        if not number.is_finite():
            return NUMBER
        whole = max(whole, number.adjusted() + 1 if number else 0)
        scale = max(scale, min(_scale(number), _ZEROS_MAX), _scale(shortest(number)))
    return _measured(whole, scale)


def shortest(number: Decimal) -> Decimal:
    """Return a decimal without its trailing zeros, and without rounding it."""
    return number.normalize(_EXACT)


def _scale(number: Decimal) -> int:
    return -int(number.as_tuple().exponent)


def _measured(whole: int, scale: int) -> pa.DataType:
    if whole + scale > DIGITS_MAX:
        return NUMBER
    return tagged(pa.decimal128(whole + scale, scale), TypeTag.MEASURED)


def merged(one: pa.DataType, other: pa.DataType) -> pa.DataType:
    """Return an Arrow type that holds the values of two different numeric types."""
    tags, both = {tag_of(one), tag_of(other)}, (bare(one), bare(other))
    if TypeTag.NUMBER in tags:
        return NUMBER
    if any(map(types.is_floating, both)):
        return NUMBER if TypeTag.LARGE in tags or any(map(types.is_decimal, both)) else pa.float64()
    scale = max(getattr(each, "scale", 0) for each in both)
    if tags == {TypeTag.MEASURED}:
        return _measured(max(each.precision - each.scale for each in both), scale)
    if all(map(types.is_unsigned_integer, both)):
        return pa.uint64()
    if any(map(types.is_decimal, both)) or pa.uint64() in both:
        return pa.decimal128(DIGITS_MAX, scale)
    return _LARGE if TypeTag.LARGE in tags else pa.int64()
