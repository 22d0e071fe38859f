"""A list for the keys of a long history, which takes a few bytes for each."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import chain, islice
from typing import Any, Final, Generic, TypeVar

from msgspec import msgpack

T = TypeVar("T")

BLOCK_ITEMS: Final = 128


class Packed(Generic[T]):
    """Keeps its items in compressed blocks. Reading them in order is cheap."""

    def __init__(self, kind: type[T], items: Iterable[T] = ()) -> None:
        self._kind: Any = kind
        self._blocks: list[bytes] = []
        self._count = 0
        self.extend(items)

    def extend(self, items: Iterable[T]) -> None:
        """Add these items at the end."""
        begun = _unpacked(self._blocks.pop(), self._kind) if self._count % BLOCK_ITEMS else []
        self._count -= len(begun)
        waiting = chain(begun, items)
        while block := list(islice(waiting, BLOCK_ITEMS)):
            self._blocks.append(zlib.compress(msgpack.encode(block), 1))
            self._count += len(block)

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, index: int) -> T:
        block, inside = divmod(range(self._count)[index], BLOCK_ITEMS)
        item: T = _unpacked(self._blocks[block], self._kind)[inside]
        return item

    def __iter__(self) -> Iterator[T]:
        for block in self._blocks:
            yield from _unpacked(block, self._kind)


@lru_cache(maxsize=32)
def _unpacked(block: bytes, kind: Any) -> list[Any]:
    return msgpack.decode(zlib.decompress(block), type=list[kind])


def batched(items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Yield the items in lists of at most this size, without holding them all."""
    waiting = iter(items)
    while some := list(islice(waiting, size)):
        yield some
