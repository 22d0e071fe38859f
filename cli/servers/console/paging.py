"""One page of a long list."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

T = TypeVar("T")
ROWS: Final = 50


@dataclass(frozen=True)
class Paged(Generic[T]):
    """Some of `total` rows. Pages are counted from 1."""

    rows: list[T]
    total: int
    page: int
    pages: int
    size: int = ROWS
    parameter: str = "page"
    """The name of the page's number in the address."""


def paged(rows: Sequence[T], page: int, size: int = ROWS, parameter: str = "page") -> Paged[T]:
    """That page, or the last one: the list may have shrunk."""
    pages = max(1, -(-len(rows) // size))
    page = min(page, pages)
    return Paged(
        list(rows[(page - 1) * size : page * size]), len(rows), page, pages, size, parameter
    )
