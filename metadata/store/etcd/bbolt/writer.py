"""Writes a bbolt database file as a stream.

The first page must state how many pages there are, and where the root is. So the buckets are
traversed twice, and the first traversal only counts pages. A page is written after its children. So
the root comes last, and only one path through a tree is in memory at a time.
"""

from collections.abc import Generator, Iterable, Iterator, Mapping, Sized
from typing import Final

from metadata.store.etcd.bbolt.pages import (
    BRANCH,
    BRANCH_PAGE,
    BUCKET,
    CHECKSUM,
    FREELIST_PAGE,
    HEAD,
    IS_BUCKET,
    LEAF,
    LEAF_PAGE,
    MAGIC,
    META,
    META_PAGE,
    VERSION,
    Pair,
    checksum,
)

Buckets = Mapping[bytes, Iterable[Pair]]
"""A database's content maps the name of each bucket to its sorted key-value pairs."""
PAGE_BYTES: Final = 4096
PART_BYTES: Final = 32 * 1024
"""Pages are yielded in parts of at least this size: about 2 ms of work with small values."""
CHILDREN: Final = 100
"""A branch page gets this many children. Their keys fit one page if none exceeds 24 bytes."""
_FREELIST: Final = 2
"""The page of the freelist, which is always empty."""
_Children = list[tuple[bytes, int]]
"""A branch page has the first key and the page number of each child."""


def database(first: Buckets, again: Buckets) -> Iterator[tuple[int, bytes]]:
    """Yield a database file in parts, each with the number of bytes that follow it.

    `first` and `again` must have the same content: one is used to count the pages, the other to
    write them. Empty parts are yielded while counting, so that the caller can do other work.
    """
    count = PageWriter()
    for _ in _steps(count.buckets(first)):
        yield 0, b""
    pages = count.next
    left = pages * PAGE_BYTES
    writer = PageWriter()
    for part in _steps(writer.file(again, pages)):
        left -= sum(map(len, part))
        yield left, b"".join(part)
    assert not left


def _steps(pages: Iterator[bytes]) -> Iterator[list[bytes]]:
    """Group the pages into lists of at least PART_BYTES; the last may be smaller."""
    some, size = list[bytes](), 0
    for page in pages:
        some.append(page)
        size += len(page)
        if size >= PART_BYTES:
            yield some
            some, size = [], 0
    if some:
        yield some


class PageWriter:
    """Encodes the pages of one file, in the order of their numbers."""

    def __init__(self) -> None:
        self.next = _FREELIST + 1
        """The next page that is encoded gets this number."""

    def file(self, buckets: Buckets, pages: int) -> Iterator[bytes]:
        """Yield all pages of a file. `pages` is their count, from an earlier traversal."""
        root = BUCKET.pack(pages - 1, 0)
        for number, transaction in ((0, 2), (1, 1)):
            meta = META.pack(MAGIC, VERSION, PAGE_BYTES, 0, root, _FREELIST, pages, transaction)
            yield _page(number, META_PAGE, 0, [meta, CHECKSUM.pack(checksum(meta))])
        yield _page(_FREELIST, FREELIST_PAGE, 0, [])
        yield from self.buckets(buckets)

    def buckets(self, buckets: Buckets) -> Iterator[bytes]:
        """Yield the pages of all buckets, and then the root bucket's page."""
        roots = list[Pair]()
        for name, pairs in sorted(buckets.items()):
            root = yield from self._tree(pairs)
            roots.append((name, BUCKET.pack(root, 0)))
        yield self._add(LEAF_PAGE, roots, _leaf(roots, IS_BUCKET))

    def _tree(self, pairs: Iterable[Pair]) -> Generator[bytes, None, int]:
        """Yield the pages of one bucket, and return the number of its root page."""
        levels = list[_Children]()
        for some in _leaves(pairs):
            number = self.next
            yield self._add(LEAF_PAGE, some, _leaf(some))
            yield from self._refer(levels, 0, some[0][0] if some else b"", number)
        level = 0
        while len(levels[level]) > 1:
            yield from self._branch(levels, level, len(levels[level]))
            level += 1
        return levels[level][0][1]

    def _refer(
        self, levels: list[_Children], level: int, key: bytes, number: int
    ) -> Iterator[bytes]:
        """Add a page to its parent branch, and yield the branch once it is full.

        Two children are held back for the next branch, because no more may follow and a branch
        needs at least two.
        """
        if level == len(levels):
            levels.append([])
        levels[level].append((key, number))
        if len(levels[level]) == CHILDREN + 2:
            yield from self._branch(levels, level, CHILDREN)

    def _branch(self, levels: list[_Children], level: int, count: int) -> Iterator[bytes]:
        children, levels[level] = levels[level][:count], levels[level][count:]
        number = self.next
        yield self._add(BRANCH_PAGE, children, _branch(children))
        yield from self._refer(levels, level + 1, children[0][0], number)

    def _add(self, kind: int, elements: Sized, content: list[bytes]) -> bytes:
        page = _page(self.next, kind, len(elements), content)
        self.next += len(page) // PAGE_BYTES
        return page


def _leaves(pairs: Iterable[Pair]) -> Iterator[list[Pair]]:
    """Split the pairs into leaves. A large value's last overflow page is filled with more pairs."""
    leaf, size = list[Pair](), HEAD.size
    for pair in pairs:
        needed = LEAF.size + len(pair[0]) + len(pair[1])
        if leaf and needed > -size % PAGE_BYTES:
            yield leaf
            leaf, size = [], HEAD.size
        leaf.append(pair)
        size += needed
    yield leaf


def _leaf(pairs: list[Pair], flags: int = 0) -> list[bytes]:
    elements, data = list[bytes](), list[bytes]()
    offset = LEAF.size * len(pairs)
    for key, value in pairs:
        elements.append(LEAF.pack(flags, offset, len(key), len(value)))
        data += (key, value)
        offset += len(key) + len(value) - LEAF.size
    return elements + data


def _branch(children: _Children) -> list[bytes]:
    elements, data = list[bytes](), list[bytes]()
    offset = BRANCH.size * len(children)
    for key, number in children:
        elements.append(BRANCH.pack(offset, len(key), number))
        data.append(key)
        offset += len(key) - BRANCH.size
    return elements + data


def _page(number: int, kind: int, count: int, content: list[bytes]) -> bytes:
    """Encode a page, padded to whole pages, with as many overflow pages as the content needs."""
    size = HEAD.size + sum(map(len, content))
    head = HEAD.pack(number, kind, count, (size - 1) // PAGE_BYTES)
    return b"".join((head, *content, bytes(-size % PAGE_BYTES)))
