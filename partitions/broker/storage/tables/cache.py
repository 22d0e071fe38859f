"""Caches the decoded indexes of compacted files, and the decoded parts of segments' `.raft` files,
for all logs of a broker and within a limit of bytes."""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Protocol, cast

CACHE_BYTES = 16 * 1024 * 1024


class Table(Protocol):
    """Anything that `TableCache` can hold: a decoded part of a segment's `.raft` file, or a
    compacted file's index."""

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory that this decoded index data takes in the cache."""


class TableCache:
    """Caches decoded index data for all logs of a broker, and evicts the least recently used beyond
    `limit_bytes`. The newest entry is kept whatever its size."""

    def __init__(
        self, *, limit_bytes: int = CACHE_BYTES, has_catalogs: Callable[[], bool] = lambda: False
    ) -> None:
        self.limit_bytes = limit_bytes
        self.size_bytes = 0
        self.hits = 0
        self.misses = 0
        self.rebuilt = 0
        """The number of damaged indexes that were rebuilt."""
        self.has_catalogs = has_catalogs
        """Returns whether the feature level allows `log.catalog`."""
        self.allows_times = False
        """Whether only releases that read TIMES records can open the data directory. A start knows
        that before it knows the feature level, so that the segments which it writes again need no
        `time_check`."""
        self.on_damage: Callable[[str, object], None] = lambda path, owner: None
        """Called when a read finds a damaged index, to have it rebuilt; gets the path, and the
        `CompactedFile` or `SegmentTables` that owns it."""
        self._tables: OrderedDict[Hashable, Table] = OrderedDict()

    def allow_times(self) -> None:
        """Set `allows_times`, once the data directory's format version permits it."""
        self.allows_times = True

    def get[T: Table](self, key: Hashable, load: Callable[[], T]) -> T:
        """Return the decoded index data that is cached under `key`, or call `load` and cache its
        result. Nothing is ever invalidated, so data that changes needs a new key."""
        found = self._tables.get(key)
        if found is not None:
            self.hits += 1
            self._tables.move_to_end(key)
            return cast("T", found)
        loaded = self._tables[key] = load()
        self.misses += 1
        self.size_bytes += loaded.memory_bytes
        while self.size_bytes > self.limit_bytes and len(self._tables) > 1:
            self.size_bytes -= self._tables.popitem(last=False)[1].memory_bytes
        return loaded
