"""Writes and syncs the group commits of the write-ahead log, and reports when they are durable.

One sync runs at a time; the group commits that are written meanwhile share the next one. A sync
normally runs on the storage thread, so that the loop can read acknowledgements. Passing a job to a
thread and back costs about as much as a sync on a fast disk, so a small group commit on a fast disk
is synced on the loop: with one request in flight there is nothing else to do anyway, and with many
the group commits are not small. Not while a background job runs: the sync might have to queue
behind it.
"""

from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from raftlog.engine.callbacks import GuardedReactor
from raftlog.engine.group import Group
from raftlog.histogram import Histogram
from raftlog.wal.wal import Wal

INLINE_BYTES_MAX = 4096
"""A larger group commit is always synced on the storage thread."""
INLINE_BELOW_US = 500
"""If syncs take less than this on average, running one on the event loop costs less than handing it
to a thread."""
_NUMBER = attrgetter("number")


class PendingGroupCommit(NamedTuple):
    """A group commit that is written, but not yet known to be durable."""

    number: int
    readies: list[tuple[Group, int]]
    """Each group with the number of its `Ready` in this group commit, which is reported as stored
    after the sync."""
    callbacks: list[Callable[[], None]]


class WalSync:
    """Runs one sync at a time, and reports which group commits have become durable."""

    def __init__(
        self,
        wal: Wal,
        reactor: GuardedReactor,
        durable: Callable[[list[PendingGroupCommit]], None],
        failed: Callable[[BaseException], None],
        *,
        inline_below_us: int,
    ) -> None:
        """Syncs may run on the loop while they average below `inline_below_us`; 0 forbids it."""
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
        """The durations of successful syncs. Only one runs at a time, so no lock is needed."""
        self.waited_us = 0
        """The sum of `waiting_us` over all finished syncs."""

    @property
    def waiting_us(self) -> int:
        """How long the current sync on the storage thread has been running; 0 if there is none."""
        began_us = self._began_us
        return 0 if began_us is None else self._reactor.now_us() - began_us

    def distrust(self) -> None:
        """Keep syncs off the event loop until several have been fast again."""
        self._average_us = max(self._average_us, 2 * self._inline_below_us)

    def write(self, readies: list[tuple[Group, int]], callbacks: list[Callable[[], None]]) -> None:
        """Write all staged records as one group commit.

        To sync it, the caller must call `begin` and `finish` in the same pass.
        """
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
        """Start a sync on the storage thread, unless one runs or `write` has chosen the loop."""
        if self._written and not self._syncing and not self._inline:
            # A sync confirms only what was written before it began. Later group commits collect in
            # `_written` for the next one.
            self._syncing, self._written = self._written, []
            self._began_us = self._reactor.now_us()
            self._reactor.offload(partial(self._timed, self._wal.sync_job()), self._done)

    def finish(self) -> None:
        """Sync on the event loop, if `write` has chosen that.

        It blocks, so send the pending messages first.
        """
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
        end = self._reactor.now_us()
        if self._began_us is not None:
            self.waited_us += end - self._began_us
            self._began_us = None
        took_us = end - begin
        self._average_us = (7 * self._average_us + took_us) // 8
        self.took_us.add(took_us)

    def _done(self, error: BaseException | None) -> None:
        if error is not None:
            self._failed(error)
            return
        group_commits, self._syncing = self._syncing, []
        self._wal.synced(max(map(_NUMBER, group_commits)))
        # Start the next sync before running the callbacks, so that the disk is not idle meanwhile.
        if self._written:
            self.begin()
        self._durable(group_commits)
