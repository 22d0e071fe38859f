"""Limits how many partitions read from the object store at a time, so that they do not thrash the
cache.

Data is fetched in chunks of 1 MiB, and a consumer's read usually ends inside a chunk, whose rest it
needs next. If more partitions are read than the cache has space for, each chunk is evicted before
that, and requested again. So only as many partitions as fit are *admitted* (`is_inside`), each for
a turn of many chunks, and the others wait in a queue. What is cached may be read without being
admitted.

This only saves requests: the cache bounds the memory in any case. So a partition that has waited
too long is admitted although there is no space.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final

from partitions.broker.storage.remote.index import CHUNK_BYTES
from partitions.broker.storage.remote.segments import RemoteSegment
from raftlog.errors import ReadDone
from raftlog.seams import Reactor

STREAM_BYTES: Final = 4 * CHUNK_BYTES
"""Each partition that is being read reserves this much of the cache, or less for small segments."""
TURN_BYTES: Final = 16 * CHUNK_BYTES
PATIENCE_US: Final = 500_000
"""Partitions queue for cache space before they read from the object store. If none has left the
queue for this long, one whose consumer keeps fetching may read although the cache is full."""
WAIT_US_MAX: Final = 2_000_000
"""A partition that queues for cache space may read from the object store in any case, once a Fetch
without other records has waited this long for it."""
ABSENT_US: Final = 1_000_000
"""A consumer that has not fetched for this time counts as absent: it is busy, or has left."""
UNUSED_US: Final = 30_000_000
"""A partition that is not read for this time loses its share of the cache to a waiting one."""
IDLE_US: Final = 330_000_000
"""The state of a partition's reads from the object store is dropped after this long without a read.
That is longer than consumers may take between two polls by default."""
STARVED_MAX: Final = 20_000
"""A broker remembers for at most this many partitions that their last read from the object store
returned no records."""


class Stream:
    """The state of one partition that consumers read from the object store: the cache space that it
    reserves, and the reads that wait until it gets that space."""

    __slots__ = ("asked_us", "cost", "may_return", "read_bytes", "since_us", "waits")

    def __init__(self, now_us: int) -> None:
        self.cost = 0
        self.asked_us = self.since_us = now_us
        """`asked_us` is the time of the last attempt to read this partition from the object store.
        `since_us` is when the attempts began, or resumed after a pause of ABSENT_US."""
        self.may_return = False
        """Whether the partition lost its turn because nobody read it. Its next read is then
        admitted without queueing."""
        self.read_bytes = 0
        """Bytes read in this turn. After TURN_BYTES, it yields to a waiting partition."""
        self.waits: dict[ReadDone, int] = {}
        """When each waiting read began to wait, by its callback."""


class RemoteStreams:
    """Decides which of a broker's partitions may request data from the object store now. Partitions
    are identified by their folders."""

    def __init__(
        self, reactor: Reactor, capacity: Callable[[], int], left: Callable[[str], None]
    ) -> None:
        """`capacity` returns the size of the cache. `left` is called with a partition's folder when
        that partition loses its share of the cache, so that its data can be evicted."""
        self._reactor = reactor
        self._capacity = capacity
        self._left = left
        self._known: OrderedDict[str, Stream] = OrderedDict()
        """The partitions that were read lately, by folder, the least recently read first."""
        self._inside: dict[str, Stream] = {}
        self._line: dict[str, Stream] = {}
        self._starved: OrderedDict[str, None] = OrderedDict()
        self._cost = 0
        """The cache space that is reserved for the admitted partitions."""
        self._entered_us = 0

    def __bool__(self) -> bool:
        return bool(self._known)

    def is_inside(self, folder: str) -> bool:
        """Return whether the partition with this folder has a share of the cache now, and so may
        request data from the object store."""
        return folder in self._inside

    def missed(self, segment: RemoteSegment) -> bool:
        """Register a read of `segment` that has missed the cache, and queue its partition for a
        share of the cache unless it has one.

        Return True if the consumer is starving: its previous read got nothing either, and it has
        paused for ABSENT_US or more since.
        """
        folder, now_us = segment.prefix, self._reactor.now_us()
        known = self._known.get(folder)
        is_overdue = folder in self._starved and (known is None or self._is_absent(known, now_us))
        stream = self._asked(segment)
        self._starved[folder] = None
        if len(self._starved) > STARVED_MAX:
            self._starved.popitem(last=False)
        if folder in self._inside and stream.read_bytes >= TURN_BYTES and self._line:
            self._leave(folder)
        if folder not in self._inside:
            self._line[folder] = stream
            self._fill()
        return is_overdue

    def served(self, segment: RemoteSegment, size: int, *, is_last: bool) -> int:
        """Register that a consumer's read of a remote segment has returned `size` bytes. Return how
        many further bytes of that partition may be prefetched."""
        folder, stream = segment.prefix, self._asked(segment)
        self._starved.pop(folder, None)
        stream.read_bytes += size
        if is_last and folder in self._inside:
            self._cost -= self._inside.pop(folder).cost
            self._fill()
        elif not (is_last or self._line or folder in self._inside) and self._fits(stream):
            self._enter(folder)
        if folder not in self._inside:
            return 0
        share = self._capacity() * 3 // 4 * stream.cost // self._cost - min(
            CHUNK_BYTES, segment.size
        )
        return min(share, TURN_BYTES - stream.read_bytes) if self._line else share

    def wait(self, folder: str, callback: ReadDone) -> None:
        """Call `callback` once the partition with this folder has left the queue of those that wait
        to read from the object store."""
        if folder in self._line:
            self._line[folder].waits[callback] = self._reactor.now_us()
        else:
            self._reactor.call_soon(partial(callback, None))

    def cancel(self, folder: str, callback: ReadDone) -> None:
        """Cancel a `callback` that waits until the partition with this folder may read from the
        object store. The partition keeps its place among those that wait."""
        if folder in self._line:
            self._line[folder].waits.pop(callback, None)

    def sweep(self) -> None:
        """Forget partitions that are no longer read, and let those that have queued too long for
        cache space read from the object store. Call this several times a second while any are
        tracked."""
        now_us = self._reactor.now_us()
        while self._known and next(iter(self._known.values())).asked_us < now_us - IDLE_US:
            folder = next(iter(self._known))
            if folder in self._inside:
                self._leave(folder)
            self._line.pop(folder, None)
            del self._known[folder]
        unused = [name for name, each in self._inside.items() if self._is_unused(each, now_us)]
        for folder, stream in list(self._line.items()):
            if self._is_absent(stream, now_us) or now_us < stream.since_us + PATIENCE_US:
                continue
            if not stream.waits and stream.asked_us < stream.since_us + PATIENCE_US:
                continue
            waited_us = now_us - min(stream.waits.values(), default=now_us)
            may_squeeze = waited_us >= PATIENCE_US or 2 * self._cost < 3 * self._capacity()
            if unused:
                self._leave(unused[-1])
                self._known[unused.pop()].may_return = True
            elif waited_us < WAIT_US_MAX:
                if not may_squeeze or now_us < self._entered_us + PATIENCE_US:
                    continue
            self._enter(folder)

    def _is_absent(self, stream: Stream, now_us: int) -> bool:
        return not stream.waits and stream.asked_us <= now_us - ABSENT_US

    def _is_unused(self, stream: Stream, now_us: int) -> bool:
        return stream.asked_us <= now_us - (UNUSED_US if stream.read_bytes else 2 * WAIT_US_MAX)

    def _asked(self, segment: RemoteSegment) -> Stream:
        folder, now_us = segment.prefix, self._reactor.now_us()
        stream = self._known.setdefault(folder, Stream(now_us))
        self._known.move_to_end(folder)
        if self._is_absent(stream, now_us):
            stream.since_us = now_us
        cost = min(STREAM_BYTES, 2 * (segment.size + segment.index_size))
        self._cost += cost - stream.cost if folder in self._inside else 0
        stream.asked_us, stream.cost = now_us, cost
        if stream.may_return:
            self._enter(folder)
        return stream

    def _fits(self, stream: Stream) -> bool:
        return not self._inside or self._cost + stream.cost <= self._capacity()

    def _fill(self) -> None:
        while self._line and self._fits(next(iter(self._line.values()))):
            self._enter(next(iter(self._line)))

    def _enter(self, folder: str) -> None:
        stream = self._inside[folder] = self._known[folder]
        self._line.pop(folder, None)
        self._cost += stream.cost
        self._entered_us = self._reactor.now_us()
        stream.read_bytes, stream.may_return = 0, False
        waits, stream.waits = stream.waits, {}
        for callback in waits:
            self._reactor.call_soon(partial(callback, None))

    def _leave(self, folder: str) -> None:
        self._cost -= self._inside.pop(folder).cost
        self._left(folder)
