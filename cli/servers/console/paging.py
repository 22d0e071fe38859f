"""Sort the rows of a long list, and split them into pages."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

ROWS: Final = 50
type Keys[T] = Mapping[str, Callable[[T], object]]
"""Sort keys by column, for the columns that are not simply a field of the row."""


@dataclass(frozen=True)
class Paged[T]:
    """One page of a list that has `total` rows. Pages are numbered from 1."""

    rows: list[T]
    total: int
    page: int
    pages: int
    size: int = ROWS
    parameter: str = "page"
    """The query parameter with the page number."""


def paged[T](rows: Sequence[T], page: int, size: int = ROWS, parameter: str = "page") -> Paged[T]:
    """Return the requested page, or the last page if the list has shrunk meanwhile."""
    pages = max(1, -(-len(rows) // size))
    page = min(page, pages)
    return Paged(
        list(rows[(page - 1) * size : page * size]), len(rows), page, pages, size, parameter
    )


def ordered[T](rows: Sequence[T], order: str, keys: Keys[T] | None = None) -> Sequence[T]:
    """Sort rows by the field that `order` names. A leading minus means descending order.

    Rows in which the field is missing, or neither a string nor a number, come last.
    """
    name = order.removeprefix("-")
    value_of = (keys or {}).get(name, lambda row: _field(row, name))
    ranked = [(_rank(value_of(row)), row) for row in rows] if name else []
    known = [each for each in ranked if each[0] is not None]
    if not known:
        return rows
    known.sort(key=lambda each: each[0], reverse=order != name)
    return [*[row for _, row in known], *[row for key, row in ranked if key is None]]


def _field(row: object, name: str) -> object:
    if isinstance(row, tuple) and name in getattr(row, "_fields", ()):
        return getattr(row, name)
    return row.get(name) if isinstance(row, Mapping) else None


def _rank(value: object) -> Any:
    if isinstance(value, str):
        return 1, value.casefold()
    return (0, value) if isinstance(value, int | float) else None
