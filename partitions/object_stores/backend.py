"""The operations of an object store as functions that block."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

from partitions.object_stores.seam import ObjectListing


class ObjectStoreBackend(Protocol):
    """Many threads call it at the same time. Methods raise ObjectStoreError, and otherwise do what
    `ObjectStore` promises."""

    def put(
        self, key: str, size: int, parts: Iterator[bytes], goes_on: Callable[[], None] = ...
    ) -> None:
        """If `parts` raises an exception, nothing stays in the store. `goes_on` renews the time
        limit, and is called while the upload makes progress."""

    def get(
        self, key: str, position: int, length: int, goes_on: Callable[[], None] | None = None
    ) -> bytes:
        """Read a range. With `goes_on`, it has no time limit, and calls that as bytes arrive."""

    def copy(self, source: str, key: str) -> None:
        """A second object."""

    def list(self, folder: str, after: str) -> ObjectListing:
        """A page."""

    def folders(self, folder: str) -> tuple[str, ...]:
        """The names of folders."""

    def delete(self, keys: Sequence[str]) -> None:
        """Remove objects. One that the store refuses to remove stops no other."""

    def is_versioned(self, key: str) -> bool | None:
        """Would this object stay as a noncurrent version? None if the store does not tell."""
