"""Decides whether one type of number holds every value of another, for the rules of all formats."""

from __future__ import annotations

from typing import Final

_FLOATS: Final = {"float": 2**24, "float32": 2**24, "double": 2**53, "float64": 2**53}
NUMBER_TYPES: Final = {
    "bool": (0, 1),
    **{f"int{bits}": (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) for bits in (8, 16, 32, 64)},
    **{f"uint{bits}": (0, 2**bits - 1) for bits in (8, 16, 32, 64)},
    **{name: (-limit, limit) for name, limit in _FLOATS.items()},
}
"""The range in which each type has all whole numbers."""


def holds(reader: str, writer: str) -> bool:
    """Return whether the type `reader` has every number of the type `writer`, without rounding."""
    if writer in _FLOATS and reader not in _FLOATS:
        return False
    (low, high), (lowest, highest) = NUMBER_TYPES[reader], NUMBER_TYPES[writer]
    return low <= lowest and highest <= high
