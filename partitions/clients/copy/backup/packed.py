"""Provides a compressed list, so that the object keys of a long backup history need little
memory."""

import zlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import chain, islice
from typing import Any, Final, Protocol

from msgspec import msgpack

BLOCK_ITEMS: Final = 128


class Scratch(Protocol):
    """Temporary storage for the blocks of a `PackedList` outside memory. It is freed when nothing
    refers to it."""

    def put(self, block: bytes) -> int | None:
        """Store a block and return its position, or return None if the caller must keep it in
        memory."""

    def get(self, position: int) -> bytes:
        """Return the block that `put` has stored at `position` in this temporary storage. Raises
        CopyError."""


class PackedList[T]:
    """An append-only list that keeps its items in compressed blocks. Reading them in order is
    cheap."""

    def __init__(
        self, kind: type[T], items: Iterable[T] = (), scratch: Scratch | None = None
    ) -> None:
        self._kind: Any = kind
        self._blocks: list[bytes | int] = []
        """The items, in compressed blocks: each either in memory, or as its position in temporary
        storage."""
        self._scratch = scratch
        self._count = 0
        self.extend(items)

    def extend(self, items: Iterable[T]) -> None:
        """Add these items at the end."""
        begun = self._items(self._blocks.pop()) if self._count % BLOCK_ITEMS else []
        self._count -= len(begun)
        waiting = chain(begun, items)
        while block := list(islice(waiting, BLOCK_ITEMS)):
            data = zlib.compress(msgpack.encode(block), 1)
            is_full = len(block) == BLOCK_ITEMS
            position = self._scratch.put(data) if self._scratch and is_full else None
            self._blocks.append(data if position is None else position)
            self._count += len(block)

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, index: int) -> T:
        block, inside = divmod(range(self._count)[index], BLOCK_ITEMS)
        return self._items(self._blocks[block])[inside]

    def __iter__(self) -> Iterator[T]:
        for block in self._blocks:
            yield from self._items(block)

    def _items(self, block: bytes | int) -> list[T]:
        if isinstance(block, int):
            assert self._scratch is not None
            block = self._scratch.get(block)
        return _unpacked(block, self._kind)


@lru_cache(maxsize=32)
def _unpacked(block: bytes, kind: Any) -> list[Any]:
    return msgpack.decode(zlib.decompress(block), type=list[kind])


def batched[T](items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Yield the items in lists of at most this size, without holding them all."""
    waiting = iter(items)
    while some := list(islice(waiting, size)):
        yield some
