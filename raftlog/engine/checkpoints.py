"""Syncs the groups' own files, and records in the write-ahead log how far they are durable.

Recovery replays a group's entries only from its checkpoint, so a checkpoint must never claim more
than its files hold. That fixes the order:

1. On the loop, note the log's end and make its sync job, in the same moment.
2. On the background thread, run the job.
3. On the loop again, stage the checkpoint, unless the log was truncated meanwhile.

A *step* is one job of the background thread, which syncs several logs concurrently. A caller with
more logs waits for one step before it adds the next, so that other work on that thread gets its
turn.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import NamedTuple

from raftlog.engine.group import Group
from raftlog.engine.pacing.late_cuts import queued_tail
from raftlog.engine.pauses import PauseState
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.seams import Reactor
from raftlog.storage import Checkpoint
from raftlog.thresholds import threshold
from raftlog.wal.references import RunAll, in_order
from raftlog.wal.wal import Wal

LOGS_PER_STEP = threshold(64, tiny=(1, 3))

Job = Callable[[], None]


class _Capture(NamedTuple):
    """A log's end and number of truncations, at the time when a sync of its files was requested.

    It becomes a checkpoint if the log is not truncated again before that sync ends.
    """

    group: Group
    checkpoint: Checkpoint
    truncations: int
    job: Job


class Checkpoints:
    """Takes the checkpoints of all groups of one engine: it syncs their files, and then records
    that in the write-ahead log."""

    def __init__(
        self,
        wal: Wal,
        reactor: Reactor,
        runs: Callable[[Group], bool],
        counted: Callable[[Group, Job], Job],
    ) -> None:
        """`counted(group, job)` wraps each job that syncs a group's files, so that the engine can
        track its unsynced bytes (`WriteBack.counted`). `reactor` must stop the engine when a
        callback raises an exception."""
        self.run_all: RunAll = in_order
        """Runs a batch of jobs that sync groups' files, by default one after another. An embedder
        with threads replaces it to run them concurrently, but not on the threads that sync the
        write-ahead log."""
        self._wal = wal
        self._reactor = reactor
        self._runs = runs
        self._counted = counted
        self._requested: dict[Group, None] = {}
        self._is_serving = False

    def request(self, group: Group) -> None:
        """Checkpoint a group soon. Several pending requests for one group are served by one
        sync."""
        self._requested[group] = None
        if not self._is_serving:
            self._serve()

    def _serve(self) -> None:
        groups = list(islice(self._requested, LOGS_PER_STEP))
        for group in groups:
            del self._requested[group]
        self._is_serving = bool(groups)
        if groups:
            self.step(groups, self._serve)

    def step(self, groups: Iterable[Group], done: Callable[[], None]) -> None:
        """Sync the files of these distinct groups, add their checkpoints to the write-ahead log's
        next group commit, and then call `done`.

        A group is skipped if it is removed or offline, or if its files are being replaced.
        """
        captures = [each for each in map(self._capture, groups) if each is not None]
        damaged: dict[Group, CorruptLog] = {}

        def sync(capture: _Capture) -> None:
            try:
                capture.job()
            except CorruptLog as error:
                damaged[capture.group] = error

        def synced(error: BaseException | None) -> None:
            if error is not None:
                raise error
            for capture in captures:
                if capture.group in damaged:
                    capture.group.take_offline(str(damaged[capture.group]))
                else:
                    self._stage(capture)
            done()

        jobs = [partial(sync, capture) for capture in captures]
        self._reactor.offload(partial(self.run_all, jobs), synced, background=True)

    def _capture(self, group: Group) -> _Capture | None:
        """Note the end of a group's log and make the job that syncs its files, or return None if
        the group cannot be checkpointed now.

        A group whose files are being truncated or replaced is skipped, because that ends soon, with
        a disk write. The exception is a truncation that waits for a disk read, which can take much
        longer.
        """
        if not self._runs(group) or group.pause.state not in (
            PauseState.RUNNING,
            PauseState.READING,
        ):
            return None
        try:
            checkpoint, job = group.log.checkpoint(), group.log.sync_job()
        except CorruptLog as error:
            group.take_offline(str(error))
            return None
        group.syncs_running += 1
        return _Capture(group, checkpoint, group.truncations, self._counted(group, job))

    def _stage(self, capture: _Capture) -> None:
        """Add a checkpoint to the write-ahead log's next group commit, now that the group's files
        are synced. Skip it if the log was truncated or the group removed during the sync."""
        group, checkpoint, truncations, _ = capture
        group.syncs_running -= 1
        # After a truncation, other entries may have the checkpoint's indexes, and the sync has not
        # covered those.
        if group.truncations != truncations or not self._runs(group):
            return
        # A truncation is still queued, so the files have entries that the log has dropped. Record
        # where they differ, and the entries that replace them.
        if group.pause.queues_writes:
            self._wal.stage_uncut_checkpoint(group.id, checkpoint, *queued_tail(group))
        else:
            self._wal.stage_checkpoint(group.id, checkpoint)

    def cover_references(self, groups: Iterable[Group]) -> None:
        """Before a clean shutdown, sync and checkpoint each log for which the write-ahead log only
        points to payloads in the log's own files. The next start then need not copy those payloads.
        The call blocks.

        A log is skipped if an earlier sync is not known to have succeeded, because its next job
        would not repeat that sync.
        """
        for group in groups:
            is_settled = group.pause.is_running and not group.syncs_running
            if not is_settled or not self._wal.has_references(group.id):
                continue
            try:
                checkpoint = group.log.checkpoint()
                group.log.sync_job()()
            except CorruptLog:
                continue  # the next start finds it
            except OSError as error:
                raise DiskFailed(f"group {group.id}: {error}") from error
            self._wal.stage_checkpoint(group.id, checkpoint)
