"""Limits the bytes that are written but not yet synced to the disk.

A write only copies into the page cache, until too much of that is dirty: then the kernel blocks
every writer, including the event loop. So the engine stays below that point, in three steps:

1. At half of the limit, the logs with the most unsynced bytes are synced, in the background.
2. At the limit, `is_behind` is set: clients may write only a fraction of what gets synced.
3. At twice the limit, appends from other leaders wait too (`held_appends`).

Bytes count until their group's own files are synced. Those that are not even durable in the
write-ahead log have a lower limit, because the Raft core keeps them in memory. When the write-ahead
log nears its size limit, clients and other leaders are made to wait as in steps 2 and 3
(`wal_space`).
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from heapq import nlargest

from raftlog.engine import checkpoints
from raftlog.engine.group import Group
from raftlog.engine.pacing.held_appends import Deliver, HeldAppends
from raftlog.engine.pacing.wal_space import CLIENTS_SHARE, WalSpace
from raftlog.ready import Ready
from raftlog.seams import Reactor
from raftlog.types import Role
from raftlog.wal.wal import Wal

UNSYNCED_BYTES = 1024 * 1024 * 1024
"""By default, the groups' files may together have this many unsynced bytes before clients' writes
are slowed down. The application can set a limit that suits the machine's memory instead."""
UNDURABLE_BYTES = 32 * 1024 * 1024
STEP_BYTES = 1024 * 1024
"""The limits on unsynced data are checked at least once for this many written bytes."""
CHECK_US = 2_000
"""While writers have to wait for the disk, the engine checks at this interval whether they may
continue."""
CAUGHT_UP = 0.95
"""Appends from leaders are made to wait when too much data is unsynced. They resume when that
amount has fallen to this fraction of the level that stopped them."""
HELD_BACK_US = 5_000_000
"""The disk is reported as too slow (`is_held_back`) once writers have had to wait for it repeatedly
over this period. The report ends when no writer has waited for an equally long time."""


class WriteBacklog:
    """Tells the code that accepts clients' writes whether it should wait for the disk."""

    def __init__(self) -> None:
        self.is_behind = False
        self.is_stuck = False
        """True while the disk hangs. If too much unsynced data has piled up as well (`is_behind`),
        clients' writes are refused instead of delayed."""
        self.is_full = False
        """True while the write-ahead log is at its size limit. Writers that cannot wait must be
        refused."""
        self._watchers: dict[object, Callable[[], None]] = {}

    def watch(self, callback: Callable[[], None]) -> Callable[[], object]:
        """Call `callback` once, when the disk has caught up or is found to hang. Return a function
        that cancels the call."""
        key = object()
        self._watchers[key] = callback
        return lambda: self._watchers.pop(key, None)

    def caught_up(self) -> None:
        """Record that the disk has caught up, and wake the waiting writers."""
        self.is_behind = False
        self._wake()

    def set_stuck(self, is_stuck: bool) -> None:
        """Record whether the disk hangs. If so, wake the waiting writers, so that their clients can
        look for the next leader."""
        self.is_stuck = is_stuck
        if is_stuck:
            self._wake()

    def _wake(self) -> None:
        for key in list(self._watchers):
            if (callback := self._watchers.pop(key, None)) is not None:
                callback()


class WriteBack:
    """Counts the unsynced payload of all groups of one engine, starts syncs, and holds writers back
    when the disk is behind."""

    def __init__(
        self,
        reactor: Reactor,
        after_durable: Callable[[Callable[[], None]], None],
        checkpoint: Callable[[list[Group], Callable[[], None]], None],
        wal: Wal,
        horizon_us: Callable[[], int],
        deliver: Deliver,
    ) -> None:
        """`checkpoint(groups, done)` syncs the files of those groups (`Checkpoints.step`).
        `horizon_us()` estimates the time until recycling frees space in the write-ahead log
        (`WalRecycler.horizon_us`)."""
        self.limit_bytes = UNSYNCED_BYTES
        self.backlog = WriteBacklog()
        self.refuses = False
        """True while the appends that followers receive are queued instead of written, because the
        disk is too far behind or the write-ahead log is nearly full."""
        self.held = HeldAppends(deliver)
        self.behind_us = 0
        """The total time for which writers have had to wait for the disk."""
        self._reactor = reactor
        self._after_durable = after_durable
        self._checkpoint = checkpoint
        self._dirty: dict[Group, int] = {}
        """The bytes written to each group's files since their last sync was requested."""
        self._written = self._durable = self._covered = self._forgotten = self._next_check = 0
        """Running totals of payload bytes: written, durable in the write-ahead log, handed to a
        sync job, and no longer tracked. Their differences give the unsynced bytes. The limits are
        checked again when `_written` reaches `_next_check`."""
        self._synced = 0
        """The running total of synced bytes in the groups' files."""
        self._just_synced: deque[int] = deque()
        """Each finished sync of a group's log files appends its number of bytes to this queue, from
        its own thread. The event loop adds them to the total `_synced`."""
        self._is_syncing = self._is_looking = self._is_far_behind = False
        self._wal = wal
        self._horizon_us = horizon_us
        self._space = WalSpace()
        self._checked_us = self._checked_written = self._checked_synced = 0
        self._of_clients = 0
        """The bytes that clients have written to groups led here, since the limits were last
        checked."""
        self._credit = 0
        """Clients may still write this many bytes while the unsynced data is at its limit. Finished
        syncs earn more."""
        self._first_held_us = self._last_held_us = reactor.now_us() - HELD_BACK_US

    @property
    def memory_bytes(self) -> int:
        """Return how many written bytes may wait in memory to become durable in the write-ahead
        log. Appends from leaders that wait for this node's disk may take as much memory again."""
        return min(UNDURABLE_BYTES, self.limit_bytes)

    @property
    def is_held_back(self) -> bool:
        """Return whether the disk has been too slow for the writers for several seconds."""
        since_us = self._reactor.now_us() - self._last_held_us
        return since_us < HELD_BACK_US <= self._last_held_us - self._first_held_us

    @property
    def unsynced_bytes(self) -> int:
        """Return how many bytes in the groups' own files are not synced."""
        return self._written - self._forgotten - self.synced_bytes

    @property
    def synced_bytes(self) -> int:
        """Return how many bytes in the groups' own files were synced since the engine started."""
        while self._just_synced:
            self._synced += self._just_synced.popleft()
        return self._synced

    def staged(self, group: Group, ready: Ready) -> None:
        """Count as unsynced the payload of `ready`, a batch of Raft output that is being written:
        its entries or its snapshot chunk. After every `STEP_BYTES` at most, also check whether
        writers must wait for the disk."""
        size = 0 if ready.snapshot is None else len(ready.snapshot.data)
        for entry in ready.entries:
            size += len(entry.payload)
        self._dirty[group] = self._dirty.get(group, 0) + size
        self._written += size
        if group.node.role is Role.LEADER:
            self._of_clients += size
        if self._written >= self._next_check:
            step = min(STEP_BYTES, self.limit_bytes // 8, self._wal.bound_bytes // 256)
            self._next_check = self._written + step
            self._after_durable(partial(self._is_durable, self._written))
            self._check()

    def counted(self, group: Group, job: Callable[[], None]) -> Callable[[], None]:
        """Wrap `job`, a function that syncs a group's log files, so that the group's currently
        unsynced bytes count as synced once it has run. Call this right after creating `job`, before
        any further write."""
        size = self._dirty.pop(group, 0)
        self._covered += size

        def run() -> None:
            try:
                job()
            finally:
                self._just_synced.append(size)

        return run

    def forget(self, group: Group) -> None:
        """Stop counting a group's unsynced bytes towards the limit, because its files will not be
        synced: for example, it was removed."""
        self._forgotten += self._dirty.pop(group, 0)

    def _is_durable(self, written: int) -> None:
        self._durable = written

    def _check(self) -> None:
        limit, backlog = self.limit_bytes, self.backlog
        if not self._is_syncing and self._uncovered() >= limit // 2:
            self._is_syncing = True
            self._after_durable(self._sync)
        self._account()
        undurable = (self._written - self._durable) / self.memory_bytes
        load = max(undurable, self.unsynced_bytes / limit)
        self._is_far_behind = load >= (2 * CAUGHT_UP if self._is_far_behind else 2)
        self.refuses = (
            self._is_far_behind or self._space.for_leaders < 0 or self.held.size_bytes > 0
        )
        backlog.is_behind = backlog.is_behind or self._holds_clients()
        if (backlog.is_behind or self.refuses) and not self._is_looking:
            self._is_looking = True
            self._look_later()

    def _account(self) -> None:
        """Recompute how many bytes clients and other leaders may still write, from what was written
        and synced since the last check and from the write-ahead log's free space."""
        now_us, synced, wal = self._reactor.now_us(), self.synced_bytes, self._wal
        earned = (synced - self._checked_synced) // CLIENTS_SHARE
        credit = min(self._credit + earned - self._of_clients, self.limit_bytes // 16)
        self._credit = credit if self.unsynced_bytes >= self.limit_bytes else 0
        in_log, on_disk = wal.bytes_for_entries, wal.bytes_beside_copy()
        if wal.is_long or on_disk < in_log:
            elapsed = (now_us - self._checked_us) / max(1, self._horizon_us())
            written = self._written - self._checked_written
            self._space.update(written, self._of_clients, min(in_log, on_disk), elapsed)
        else:
            self._space.relax()
        self.backlog.is_full = self._space.holds_clients and wal.is_full
        self._checked_us, self._checked_written = now_us, self._written
        self._checked_synced, self._of_clients = synced, 0

    def _holds_clients(self) -> bool:
        return (
            self._space.holds_clients
            or self._written - self._durable >= self.memory_bytes
            or (self.unsynced_bytes >= self.limit_bytes and self._credit <= 0)
        )

    def _uncovered(self) -> int:
        return self._written - self._forgotten - self._covered

    def _sync(self) -> None:
        groups, excess = [], self._uncovered() - self.limit_bytes // 4
        for group in nlargest(checkpoints.LOGS_PER_STEP, self._dirty, key=self._dirty.__getitem__):
            if excess > 0:
                groups.append(group)
                excess -= self._dirty[group]
        self._is_syncing = bool(groups)
        if groups:
            self._checkpoint(groups, self._sync)
        for group in groups:
            self.forget(group)  # if it is gone, or its log is being replaced

    def _look_later(self) -> None:
        now_us = self._reactor.now_us()
        if now_us - self._last_held_us >= HELD_BACK_US:
            self._first_held_us = now_us
        self._last_held_us = now_us
        self._reactor.call_at(now_us + CHECK_US, partial(self._look, now_us))

    def _look(self, since_us: int) -> None:
        self.behind_us += self._reactor.now_us() - since_us
        self._check()
        if not self._is_far_behind and self._space.for_leaders >= 0:
            most = min(self.memory_bytes // 4, self._wal.bound_bytes // 16)
            self.held.release(min(self._space.for_leaders, most))
            self.refuses = self.held.size_bytes > 0
        holds_clients = self._holds_clients()
        self._is_looking = holds_clients or self.refuses
        if self._is_looking:
            self._look_later()
        if not holds_clients:
            self.backlog.caught_up()
