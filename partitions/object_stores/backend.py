"""Defines the operations of an object store as blocking calls, which run in worker threads."""

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

from partitions.object_stores.seam import ObjectListing


class ObjectStoreBackend(Protocol):
    """A blocking client of an object store, which many threads may call concurrently.

    Methods raise ObjectStoreError, and otherwise keep the promises of `ObjectStore`.
    """

    def put(
        self, key: str, size: int, parts: Iterator[bytes], goes_on: Callable[[], None] = ...
    ) -> None:
        """Write an object of `size` bytes from `parts`. If `parts` raises an exception, nothing
        stays in the store.

        `goes_on` is called whenever the upload makes progress, so that the caller can extend its
        timeout.
        """

    def get(
        self, key: str, position: int, length: int, goes_on: Callable[[], None] | None = None
    ) -> bytes:
        """Read up to `length` bytes of an object from `position`. If `goes_on` is given, it is
        called as bytes arrive, and the backend sets no overall timeout."""

    def copy(self, source: str, key: str) -> None:
        """Copy the object `source` to `key` within the store."""

    def list(self, folder: str, after: str) -> ObjectListing:
        """Return one page of the objects below `folder` whose keys are greater than `after`."""

    def folders(self, folder: str) -> tuple[str, ...]:
        """Return the names of the folders directly in `folder`, sorted."""

    def delete(self, keys: Sequence[str]) -> None:
        """Delete objects. If the store refuses to delete one, the others are still deleted."""

    def is_versioned(self, key: str) -> bool | None:
        """Return whether deleting this object would leave a noncurrent version, or None if the
        store does not reveal that."""
