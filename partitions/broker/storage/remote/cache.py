"""Caches the data of remote segments that is being fetched or was read lately, within a limit of
bytes.

The unit is a *piece*: a segment's index, or one chunk of its batches. Objects never change, so no
piece ever becomes stale.
"""

from collections.abc import Callable
from itertools import takewhile

from partitions.broker.storage.readers.waits import AwaitedRange, Eviction
from partitions.broker.storage.remote.index import CHUNK_BYTES, RemoteIndex
from partitions.broker.storage.remote.segments import RemoteSegment

INDEX = -1
"""The cache identifies data by (remote segment, chunk number). This chunk number stands for the
segment's index, instead of a chunk of its batches."""
PIECE_BYTES = 1024
"""Each cached chunk or index of a remote segment counts this many bytes of overhead against the
cache's limit, in addition to its content."""


class CachedPiece(AwaitedRange):
    """A remote segment's index, or one chunk of its batches. It is queued, then requested, and then
    holds its content or a failure."""

    __slots__ = (
        "data",
        "failure",
        "index",
        "is_checked",
        "length",
        "number",
        "position",
        "run",
        "segment",
    )

    def __init__(self, segment: RemoteSegment, number: int, now_us: int) -> None:
        super().__init__(now_us)
        self.segment = segment
        self.number = number
        self.position = max(0, number) * CHUNK_BYTES
        rest = segment.size - self.position
        self.length = segment.index_size if number == INDEX else min(CHUNK_BYTES, rest)
        self.data: bytes | None = None
        self.index: RemoteIndex | None = None
        self.failure = ""
        self.is_checked = False
        """Whether the chunk's checksum was verified. That needs the segment's index, which may
        arrive later."""
        self.run = 0
        """How many chunks directly before this one were read in sequence."""

    @property
    def name(self) -> str:
        """The key of the object from which this chunk or index is read."""
        return self.segment.index_key if self.number == INDEX else self.segment.data_key

    @property
    def memory_bytes(self) -> int:
        """The bytes that this chunk or index counts against the cache's limit, from the moment it
        is requested."""
        return self.length + PIECE_BYTES

    @property
    def is_there(self) -> bool:
        """Whether this chunk or index has arrived from the object store."""
        return self.data is not None or self.index is not None


class PieceCache(Eviction[CachedPiece]):
    """Caches the chunks and indexes (together: pieces) of remote segments, by segment and chunk
    number."""

    def __init__(self) -> None:
        super().__init__()
        self.pieces: dict[tuple[RemoteSegment, int], CachedPiece] = {}

    def add(self, piece: CachedPiece) -> CachedPiece:
        """Register and return a cache entry for a chunk or index that has not been requested
        yet."""
        self.pieces[piece.segment, piece.number] = piece
        return piece

    def use(self, piece: CachedPiece, now_us: int, *, to_end: bool = False) -> None:
        """Mark a cached chunk or index as recently used. If it was read to its end (`to_end`), it
        is among the first to be evicted."""
        self._use(piece, now_us, is_spent=to_end)

    def give_up(self, folder: str) -> None:
        """Make all cached data of one partition, given by its folder in the object store, the first
        to be evicted."""
        for piece in [each for each in self._unread if each.segment.prefix == folder]:
            del self._unread[piece]
            self._spent[piece] = None

    def give_up_unused(self, before_us: int, is_read: Callable[[str], bool]) -> None:
        """Make the chunks and indexes that were last used before `before_us` the first to be
        evicted, except those of partitions that are being read."""
        for piece in list(takewhile(lambda each: each.asked_us < before_us, self._unread)):
            if not is_read(piece.segment.prefix):
                del self._unread[piece]
                self._spent[piece] = None

    def expire(self, before_us: int) -> None:
        """Evict the chunks and indexes that were last used before `before_us`, unless a waiting
        read needs them."""
        for pieces in (self._spent, self._unread):
            for piece in list(takewhile(lambda each: each.asked_us < before_us, pieces)):
                if not piece.holders:
                    self.remove(piece)

    def empty(self, piece: CachedPiece) -> None:
        """Free the data of a cached chunk or index, but keep its entry in the cache."""
        if piece.is_there:
            self._unlist(piece)
            self.size -= piece.memory_bytes
            piece.data = piece.index = None

    def remove(self, piece: CachedPiece) -> None:
        """Drop a chunk or index from the cache. No request for it may be running."""
        self.empty(piece)
        del self.pieces[piece.segment, piece.number]
