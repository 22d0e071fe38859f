"""Reads the buckets of a bbolt database file.

Every page is read at most once, and no byte belongs to two pairs. So whatever a file claims, time
and memory are bounded by its size.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from metadata.store.etcd.bbolt.pages import (
    BRANCH,
    BRANCH_PAGE,
    BUCKET,
    CHECKSUM,
    HEAD,
    IS_BUCKET,
    LEAF,
    LEAF_PAGE,
    MAGIC,
    META,
    VERSION,
    Pair,
    checksum,
)

PAGE_SIZES: Final = [1 << bits for bits in range(10, 17)]
"""In bytes. bbolt uses the memory page size of its machine."""


def is_database(file: bytes) -> bool:
    """Return whether the file's first page has bbolt's magic number."""
    return file[HEAD.size : HEAD.size + 4] == MAGIC.to_bytes(4, "little")


class DatabaseReader:
    """Reads a snapshot of a database, in which the first meta page has the latest state."""

    def __init__(self, file: bytes) -> None:
        """Validate the first page and the file's length. Raise ValueError if either is wrong."""
        self._file = file
        end = HEAD.size + META.size
        if not is_database(file) or len(file) < end + CHECKSUM.size:
            raise ValueError("the file is not a bbolt database")
        meta = file[HEAD.size : end]
        _, version, self._page_bytes, _, root, _, pages, _ = META.unpack(meta)
        if CHECKSUM.unpack_from(file, end)[0] != checksum(meta):
            raise ValueError("the checksum of the database's first page is wrong")
        if version != VERSION or self._page_bytes not in PAGE_SIZES:
            raise ValueError(
                f"the database has version {version} and pages of {self._page_bytes} bytes, "
                "a format that is not supported"
            )
        if len(file) < pages * self._page_bytes:
            raise ValueError("the database file is truncated")
        self._claimed = bytearray(len(file) // self._page_bytes)
        """A byte for each page: 1 once another page has referred to it."""
        self._roots = {name: value for flags, name, value in self._tree(root) if flags == IS_BUCKET}

    def bucket(self, name: bytes) -> Iterator[Pair]:
        """Yield the key-value pairs of a bucket, or nothing if the bucket does not exist.

        Each bucket can be read only once. Damage raises ValueError during the iteration.
        """
        if name in self._roots:
            for _, key, value in self._tree(self._roots[name]):
                yield key, value

    def _tree(self, bucket: bytes) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the flags, key and value of each pair in the bucket, in the order of the keys."""
        root = BUCKET.unpack_from(bucket)[0] if len(bucket) >= BUCKET.size else 0
        if not root:
            yield from _leaf(bucket, BUCKET.size, len(bucket))
            return
        waiting = [root]
        self._claim(root, 1)
        while waiting:
            start, end, kind = self._page(waiting.pop())
            if kind == LEAF_PAGE:
                yield from _leaf(self._file, start, end)
            elif kind == BRANCH_PAGE:
                elements, _ = _elements(BRANCH, self._file, start, end)
                children = [number for _, _, number in BRANCH.iter_unpack(elements)]
                for number in children:
                    self._claim(number, 1)
                waiting += reversed(children)
            else:
                raise ValueError(
                    f"the bbolt database is damaged: a bucket has a page of type {kind}, which is "
                    "neither a branch nor a leaf"
                )

    def _page(self, number: int) -> tuple[int, int, int]:
        """Return the page's start and end in the file, overflow pages included, and its kind."""
        start = number * self._page_bytes
        itself, kind, _, more = HEAD.unpack_from(self._file, start)
        if itself != number:
            raise ValueError(f"the header of page {number} has the wrong number {itself}")
        self._claim(number + 1, more)
        return start, start + (1 + more) * self._page_bytes, kind

    def _claim(self, first: int, count: int) -> None:
        """Mark child or overflow pages as used. Raise ValueError if one is missing or already
        used."""
        end = first + count
        if end > len(self._claimed) or self._claimed.find(1, first, end) >= 0:
            raise ValueError(f"page {first} does not exist, or belongs to several others")
        self._claimed[first:end] = b"\1" * count


def _elements(element: Struct, page: bytes, start: int, end: int) -> tuple[bytes, int]:
    """Return the bytes of a page's elements, and the position at which they end."""
    first = start + HEAD.size
    if first > end:
        raise ValueError("a bucket has no pages")
    last = first + HEAD.unpack_from(page, start)[2] * element.size
    if last > end:
        raise ValueError("the elements of a page are larger than the page")
    return page[first:last], last


def _leaf(page: bytes, start: int, end: int) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the flags, key and value of each pair in a leaf page."""
    elements, free = _elements(LEAF, page, start, end)
    element = start + HEAD.size
    for flags, offset, key_bytes, value_bytes in LEAF.iter_unpack(elements):
        key = element + offset
        value = key + key_bytes
        if key < free or value + value_bytes > end:
            raise ValueError(
                "the key-value pairs of a bbolt page overlap, or are larger than the page"
            )
        free = value + value_bytes
        yield flags, page[key:value], page[value:free]
        element += LEAF.size
