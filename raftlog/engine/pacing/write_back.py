"""Limits the bytes that are written and not yet on the disk.

A write only copies into the page cache, until too much of that is dirty: then the kernel lets every
writer sleep, the loop too. So the engine stays below that point, in three steps:

1. at half of the limit, the logs with the most unsynced bytes are synced, in the background;
2. at the limit, the disk `is_behind`: the application stops taking writes of clients;
3. at twice the limit, leaders' appends are dropped. They are sent again.

Bytes count until their group's own files are synced. Those that are not even durable in the
write-ahead log have a lower limit, because the core keeps them in memory.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from heapq import nlargest

from raftlog.engine.group import Group
from raftlog.ready import Ready
from raftlog.seams import Reactor

UNSYNCED_BYTES = 1024 * 1024 * 1024
"""The limit, unless the host sets one that suits its memory."""
UNDURABLE_BYTES = 32 * 1024 * 1024
STEP_BYTES = 1024 * 1024
"""The limits are checked after this many bytes..."""
CHECK_US = 2_000
"""...and at this interval while the disk is behind."""
CAUGHT_UP = 0.75
"""Steps 2 and 3 end at this part of their limit."""
SYNCS_PER_PASS = 64


class Backlog:
    """Tells those who take writes whether they should wait for the disk."""

    def __init__(self) -> None:
        self.is_behind = False
        self.is_stuck = False
        """The disk hangs. While it is also behind, writes are refused instead of waiting."""
        self._watchers: dict[object, Callable[[], None]] = {}

    def watch(self, callback: Callable[[], None]) -> Callable[[], object]:
        """Call back once, when the disk has caught up; returns a function that cancels that."""
        key = object()
        self._watchers[key] = callback
        return lambda: self._watchers.pop(key, None)

    def caught_up(self) -> None:
        """Writes may go on."""
        self.is_behind = False
        self._wake()

    def set_stuck(self, is_stuck: bool) -> None:
        """Clients that wait for a disk that hangs would not find their next leader."""
        self.is_stuck = is_stuck
        if is_stuck:
            self._wake()

    def _wake(self) -> None:
        for key in list(self._watchers):
            if (callback := self._watchers.pop(key, None)) is not None:
                callback()


class WriteBack:
    """Counts the unsynced payload of all groups of one engine."""

    def __init__(
        self,
        reactor: Reactor,
        after_durable: Callable[[Callable[[], None]], None],
        checkpoint: Callable[[Group], None],
    ) -> None:
        """`checkpoint` starts a sync of a group's files, with a job that it has `counted`."""
        self.limit_bytes = UNSYNCED_BYTES
        self.backlog = Backlog()
        self.refuses = False
        """Are leaders' appends to be dropped?"""
        self.behind_us = 0
        """How long the disk has been behind, in all."""
        self._reactor = reactor
        self._after_durable = after_durable
        self._checkpoint = checkpoint
        self._dirty: dict[Group, int] = {}
        """Bytes that no sync job covers yet."""
        self._written = self._durable = self._covered = self._forgotten = self._next_check = 0
        """Sums since the start."""
        self._synced = 0
        """The part of `_covered` whose jobs have run. Only the background thread changes it."""
        self._is_syncing = False

    @property
    def unsynced_bytes(self) -> int:
        """Bytes in the groups' own files that are not synced."""
        return self._written - self._forgotten - self._synced

    @property
    def synced_bytes(self) -> int:
        """Bytes in the groups' own files that were synced since the start."""
        return self._synced

    def staged(self, group: Group, ready: Ready) -> None:
        """The Ready's entries, or its chunk of a snapshot, are written in this pass."""
        size = 0 if ready.snapshot is None else len(ready.snapshot.data)
        for entry in ready.entries:
            size += len(entry.payload)
        self._dirty[group] = self._dirty.get(group, 0) + size
        self._written += size
        if self._written >= self._next_check:
            self._next_check = self._written + min(STEP_BYTES, self.limit_bytes // 8)
            self._after_durable(partial(self._is_durable, self._written))
            self._check()

    def counted(self, group: Group, job: Callable[[], None]) -> Callable[[], None]:
        """The group's `sync_job`, made just now, for the background lane."""
        size = self._dirty.pop(group, 0)
        self._covered += size

        def run() -> None:
            try:
                job()
            finally:
                self._synced += size

        return run

    def forget(self, group: Group) -> None:
        """The group's files are not synced by `checkpoint` any more."""
        self._forgotten += self._dirty.pop(group, 0)

    def _is_durable(self, written: int) -> None:
        self._durable = written

    def _load(self) -> float:
        """1 at the limit."""
        undurable = (self._written - self._durable) / min(UNDURABLE_BYTES, self.limit_bytes)
        return max(undurable, self.unsynced_bytes / self.limit_bytes)

    def _check(self) -> None:
        if not self._is_syncing and self._uncovered() >= self.limit_bytes // 2:
            self._is_syncing = True
            self._after_durable(self._sync)
        load = self._load()
        self.refuses = load >= (2 * CAUGHT_UP if self.refuses else 2)
        if load >= 1 and not self.backlog.is_behind:
            self.backlog.is_behind = True
            self._look_later()

    def _uncovered(self) -> int:
        return self._written - self._forgotten - self._covered

    def _sync(self) -> None:
        for group in nlargest(SYNCS_PER_PASS, self._dirty, key=self._dirty.__getitem__):
            if self._uncovered() <= self.limit_bytes // 4:
                break
            self._checkpoint(group)
            self.forget(group)  # if it is gone, or its log is being replaced
        self._is_syncing = self._uncovered() > self.limit_bytes // 4
        if self._is_syncing:
            self._after_durable(self._sync)

    def _look_later(self) -> None:
        now_us = self._reactor.now_us()
        self._reactor.call_at(now_us + CHECK_US, partial(self._look, now_us))

    def _look(self, since_us: int) -> None:
        self.behind_us += self._reactor.now_us() - since_us
        self._check()
        if self._load() < CAUGHT_UP:
            self.backlog.caught_up()
        else:
            self._look_later()
