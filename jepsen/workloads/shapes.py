"""Predicates on the shape of a value, which `results` combines to validate what clients return."""

from collections.abc import Callable
from typing import Any

Shape = Callable[[Any], bool]


def whole(value: Any) -> bool:
    """Return whether the value is an integer, and not a boolean."""
    return isinstance(value, int) and not isinstance(value, bool)


def number(value: Any) -> bool:
    """Return whether the value is an integer or a float, and not a boolean."""
    return whole(value) or isinstance(value, float)


def text(value: Any) -> bool:
    """Return whether the value is a string."""
    return isinstance(value, str)


def plain(value: Any) -> bool:
    """Return whether the value is a number or a string."""
    return isinstance(value, int | float | str)


def anything(value: Any) -> bool:
    """Accept any value. This is the shape of values that no checker looks at."""
    return True


def word(expected: str) -> Shape:
    """Return a predicate that accepts only this string."""
    return lambda value: isinstance(value, str) and value == expected


def optional(shape: Shape) -> Shape:
    """Return a predicate that accepts None, and whatever `shape` accepts."""
    return lambda value: value is None or shape(value)


def either(*shapes: Shape) -> Shape:
    """Return a predicate that accepts a value of any of these shapes."""
    return lambda value: any(shape(value) for shape in shapes)


def row(*shapes: Shape) -> Shape:
    """Return a predicate for a list that has exactly one item of each shape, in this order."""
    return lambda value: (
        isinstance(value, list | tuple)
        and len(value) == len(shapes)
        and all(shape(item) for shape, item in zip(shapes, value, strict=True))
    )


def many(shape: Shape) -> Shape:
    """Return a predicate for a list of any length whose items all have this shape."""
    return lambda value: isinstance(value, list | tuple) and all(map(shape, value))


def mapping(key: Shape, item: Shape) -> Shape:
    """Return a predicate for a dictionary whose keys have the shape `key`, and values the shape
    `item`."""
    return lambda value: (
        isinstance(value, dict) and all(map(key, value)) and all(map(item, value.values()))
    )


def fields(**shapes: Shape) -> Shape:
    """Return a predicate for a dictionary that has at least these keys, with values of these
    shapes."""
    return lambda value: (
        isinstance(value, dict)
        and all(name in value and shape(value[name]) for name, shape in shapes.items())
    )
