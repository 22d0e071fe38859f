"""Small tests of the shape of a value, from which `results` builds those of the operations."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

Shape = Callable[[Any], bool]


def whole(value: Any) -> bool:
    """A whole number."""
    return isinstance(value, int) and not isinstance(value, bool)


def number(value: Any) -> bool:
    """A whole number, or one with a fraction."""
    return whole(value) or isinstance(value, float)


def text(value: Any) -> bool:
    """A string."""
    return isinstance(value, str)


def plain(value: Any) -> bool:
    """A number or a string."""
    return isinstance(value, int | float | str)


def anything(value: Any) -> bool:
    """Any value: no checker looks at it."""
    return True


def word(expected: str) -> Shape:
    """Just this string."""
    return lambda value: isinstance(value, str) and value == expected


def optional(shape: Shape) -> Shape:
    """This shape, or None."""
    return lambda value: value is None or shape(value)


def either(*shapes: Shape) -> Shape:
    """One of these shapes."""
    return lambda value: any(shape(value) for shape in shapes)


def row(*shapes: Shape) -> Shape:
    """A list with one item of each shape."""
    return lambda value: (
        isinstance(value, list | tuple)
        and len(value) == len(shapes)
        and all(shape(item) for shape, item in zip(shapes, value, strict=True))
    )


def many(shape: Shape) -> Shape:
    """A list of any length."""
    return lambda value: isinstance(value, list | tuple) and all(map(shape, value))


def mapping(key: Shape, item: Shape) -> Shape:
    """A dictionary with any keys of one shape."""
    return lambda value: (
        isinstance(value, dict) and all(map(key, value)) and all(map(item, value.values()))
    )


def fields(**shapes: Shape) -> Shape:
    """A dictionary with at least these keys."""
    return lambda value: (
        isinstance(value, dict)
        and all(name in value and shape(value[name]) for name, shape in shapes.items())
    )
