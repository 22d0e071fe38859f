"""Writes and syncs the group commits of the write-ahead log, and reports when they are durable.

One sync runs at a time; the group commits that are written meanwhile share the next one. A sync
normally runs on the storage thread, so that the loop can read acknowledgements. Passing a job to a
thread and back costs about as much as a sync on a fast disk, so a small group commit on a fast disk
is synced on the loop: with one request in flight there is nothing else to do anyway, and with many
the group commits are not small. Not while a background job runs: the sync might have to queue
behind it.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from raftlog.engine.callbacks import GuardedReactor
from raftlog.engine.group import Group
from raftlog.histogram import Histogram
from raftlog.wal.wal import Wal

INLINE_BYTES_MAX = 4096
"""A larger group commit is always synced by the thread."""
INLINE_BELOW_US = 500
"""A disk that syncs faster than this blocks the loop for less than a thread would cost."""
_NUMBER = attrgetter("number")


class PendingGroupCommit(NamedTuple):
    """A group commit that was written and is not known to be durable yet."""

    number: int
    readies: list[tuple[Group, int]]
    """Ready numbers to report as stored."""
    callbacks: list[Callable[[], None]]


class WalSync:
    """Owns the syncs of one write-ahead log."""

    def __init__(
        self,
        wal: Wal,
        reactor: GuardedReactor,
        durable: Callable[[list[PendingGroupCommit]], None],
        failed: Callable[[BaseException], None],
        *,
        inline_below_us: int,
    ) -> None:
        """Syncs may run on the loop while their average is below `inline_below_us`; 0: never."""
        self._wal = wal
        self._reactor = reactor
        self._durable = durable
        self._failed = failed
        self._inline_below_us = inline_below_us
        self._average_us = inline_below_us
        self._inline = False
        self._written: list[PendingGroupCommit] = []
        self._syncing: list[PendingGroupCommit] = []
        self._began_us: int | None = None
        self.rounds = 0
        self.inline = 0
        self.took_us = Histogram()
        """Durations of successful syncs. One sync runs at a time, so there is one writer."""

    @property
    def waiting_us(self) -> int:
        """The age of the sync that has not returned; 0 if there is none."""
        began_us = self._began_us
        return 0 if began_us is None else self._reactor.now_us() - began_us

    def distrust(self) -> None:
        """Leave syncs to the thread, until some have been quick again."""
        self._average_us = max(self._average_us, 2 * self._inline_below_us)

    def write(self, readies: list[tuple[Group, int]], callbacks: list[Callable[[], None]]) -> None:
        """Write what is staged. `begin` or `finish` must follow in the same pass."""
        is_fast = self._average_us < self._inline_below_us
        used = self._wal.part_used_bytes if is_fast else 0
        number = self._wal.write_round()
        if number == 0 and not callbacks and not readies:
            return
        self.rounds += 1
        self._written.append(PendingGroupCommit(number, readies, callbacks))
        self._inline = (
            is_fast
            and not self._syncing
            and not self._wal.references.groups
            and 0 <= self._wal.part_used_bytes - used <= INLINE_BYTES_MAX
            and not self._reactor.background_jobs
        )

    def begin(self) -> None:
        """Start the thread's sync of what was written, unless one is running."""
        if self._written and not self._syncing and not self._inline:
            self._syncing, self._written = self._written, []
            self._began_us = self._reactor.now_us()
            self._reactor.offload(partial(self._timed, self._wal.sync_job()), self._done)

    def finish(self) -> None:
        """Sync on the loop, if `begin` left that, now that the messages of the pass are sent."""
        if not self._inline:
            return
        self._inline = False
        self._syncing, self._written = self._written, []
        self.inline += 1
        try:
            self._timed(self._wal.sync_job())
        except BaseException as error:  # reported like an error of the thread: ends the process
            self._done(error)
        else:
            self._reactor.call_soon(partial(self._done, None))

    def _timed(self, job: Callable[[], None]) -> None:
        begin = self._reactor.now_us()
        job()
        self._began_us = None
        took_us = self._reactor.now_us() - begin
        self._average_us = (7 * self._average_us + took_us) // 8
        self.took_us.add(took_us)

    def _done(self, error: BaseException | None) -> None:
        if error is not None:
            self._failed(error)
            return
        group_commits, self._syncing = self._syncing, []
        self._wal.synced(max(map(_NUMBER, group_commits)))
        if self._written:
            self.begin()
        self._durable(group_commits)
