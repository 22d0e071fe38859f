"""Keeps the Raft core's reads of stored entries and of snapshots from blocking the event loop.

Such a read is paused (`raftlog.ready.PausedRead`) if its data is not in memory, or if this
iteration of the loop has already read `TURN_BYTES`: a restarted follower may be behind in thousands
of groups. The groups then queue, and a few are resumed in each iteration. A read that fails or is
too slow is repeated after a heartbeat interval, for as long as the core wants it. Only CorruptLog
takes a group offline.
"""

from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial

from raftlog.engine.callbacks import GuardedReactor
from raftlog.errors import ReadDone, ReadFailed, WouldBlock
from raftlog.storage import GroupLog
from raftlog.thresholds import threshold
from raftlog.types import (
    METADATA_GROUP,
    Configuration,
    Entry,
    LogPosition,
    SnapshotMeta,
)

TURN_BYTES = threshold(2 * 1024 * 1024, tiny=(8192,))
"""All groups together may read this many bytes from their logs in one iteration of the event loop.
Further reads are queued for later iterations."""
ENTRY_BYTES = 2048
"""Towards the limit on bytes read per iteration of the event loop, each entry counts as this many
bytes in addition to its payload, for the time it takes to check and encode it."""
RESUMED_PER_TURN = threshold(16, tiny=(1,))


class LogReads:
    """Limits how much all groups of one engine read from their logs in one iteration of the event
    loop, and resumes the postponed reads in order."""

    def __init__(self, reactor: GuardedReactor, retry_us: int) -> None:
        self._reactor = reactor
        self._retry_us = retry_us
        self.used_bytes = 0
        self._waiting: deque[tuple[int, ReadDone]] = deque()
        self._first: set[int] = set()
        """Only so many bytes may be read from the logs in one iteration of the event loop. These
        groups had to wait for that reason, were just resumed, and have not read yet. If others use
        up the limit first, these go back to the front of the waiting groups."""

    def begin_pass(self) -> None:
        """Reset the count of log bytes read, which is limited for each iteration of the event loop,
        at the start of an iteration. While groups wait because of that limit, the count is reset
        only when they are resumed, so that others cannot overtake them."""
        if not self._waiting:
            self.used_bytes = 0

    def check_turn(self, group: int) -> None:
        """Raise WouldBlock if `TURN_BYTES` have already been read from the logs in this iteration
        of the event loop. The metadata group is exempt."""
        if self.used_bytes >= TURN_BYTES and group != METADATA_GROUP:
            raise WouldBlock(lambda callback, urgent: self._queue(group, callback))

    def count(self, group: int, size: int) -> None:
        """Count a group's read of `size` bytes towards the limit for this iteration of the event
        loop."""
        self.used_bytes += size
        self._first.discard(group)

    def _queue(self, group: int, callback: ReadDone) -> None:
        """Postpone a group's read, because this iteration of the event loop has reached its limit
        on log bytes read. `callback` is called in a later iteration, when the group may read."""
        if not self._waiting:
            self._next_turn()
        if group in self._first:
            self._waiting.appendleft((group, callback))
        else:
            self._waiting.append((group, callback))

    def _next_turn(self) -> None:
        # A timer, unlike `call_soon`, lets the sockets be read first.
        self._reactor.call_at(self._reactor.now_us() + 1, self._turn)

    def _turn(self) -> None:
        waiting = self._waiting
        resumed = [waiting.popleft() for _ in range(min(RESUMED_PER_TURN, len(waiting)))]
        self.used_bytes, self._first = 0, {group for group, _ in resumed}
        if waiting:
            self._next_turn()
        for _, callback in resumed:
            callback(None)

    def wait(self, error: WouldBlock, resume: Callable[[], None]) -> None:
        """Call `resume` when the read that raised `error` is worth another attempt."""
        error.with_traceback(None).wait(partial(self._ended, resume), urgent=True)

    def _ended(self, resume: Callable[[], None], error: ReadFailed | None) -> None:
        if error is None:
            self._reactor.guard(resume)  # now: the data is only held until the end of this pass
        else:
            self._reactor.call_at(self._reactor.now_us() + self._retry_us, resume)


def nowait(log: GroupLog) -> AbstractContextManager[object]:
    """Return a context in which reads of `log` raise WouldBlock instead of blocking. If it is not a
    `NonBlockingLog`, its reads may still block."""
    context: AbstractContextManager[object] = getattr(log, "nowait", nullcontext)()
    return context


def prepare_truncate(log: GroupLog, first: int) -> None:
    """Load into memory what `log` needs to truncate at index `first` without blocking, if it is a
    `NonBlockingLog`. Raises WouldBlock if that requires a read from the disk."""
    if (prepare := getattr(log, "prepare_truncate", None)) is not None:
        with nowait(log):
            prepare(first)


class CoreReader:
    """Gives the Raft core a view of a group's log whose reads raise WouldBlock instead of stalling
    the loop. It implements `raftlog.storage.LogReader`."""

    __slots__ = ("_group", "_log", "_reads")

    def __init__(self, reads: LogReads, group: int, log: GroupLog) -> None:
        self._reads = reads
        self._group = group
        self._log = log

    def snapshot(self) -> SnapshotMeta:
        return self._log.snapshot()

    def last(self) -> LogPosition:
        return self._log.last()

    def term(self, index: int) -> int:
        return self._log.term(index)

    def configurations(self) -> list[tuple[int, Configuration]]:
        return self._log.configurations()

    def end_offset(self, index: int) -> int:
        with nowait(self._log):
            return self._log.end_offset(index)

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        self._reads.check_turn(self._group)
        with nowait(self._log):
            entries = self._log.read(low, high, max_bytes)
        self._reads.count(self._group, sum([ENTRY_BYTES + len(each.payload) for each in entries]))
        return entries

    def prepare_truncate(self, first: int) -> None:
        """Load what a truncation at `first` needs, or raise WouldBlock if that is not in memory."""
        prepare_truncate(self._log, first)
