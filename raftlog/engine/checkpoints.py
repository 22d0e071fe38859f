"""Syncs the groups' own files, and records in the write-ahead log how far they are durable.

A step is one job of the background thread, which syncs some logs at the same time. Whoever has more
logs waits for a step before it adds another, so that all other work on that thread gets its turn.
"""

from __future__ import annotations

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
    """The end of a log at the time when its sync job was made."""

    group: Group
    checkpoint: Checkpoint
    truncations: int
    job: Job


class Checkpoints:
    """The checkpoints of all groups of one engine."""

    def __init__(
        self,
        wal: Wal,
        reactor: Reactor,
        runs: Callable[[Group], bool],
        counted: Callable[[Group, Job], Job],
    ) -> None:
        """`counted` is `WriteBack.counted`. The reactor's failed callbacks end the engine."""
        self.run_all: RunAll = in_order
        """A host with threads replaces it. These must not be the write-ahead log's."""
        self._wal = wal
        self._reactor = reactor
        self._runs = runs
        self._counted = counted
        self._requested: dict[Group, None] = {}
        self._is_serving = False

    def request(self, group: Group) -> None:
        """Checkpoint a group soon. Requests that wait for the same group count as one."""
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
        """Sync these different groups, stage their checkpoints, and call back. A group that is
        gone, or whose files are being replaced, is left out."""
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
        """Of all pauses, only the wait for a read can outlast the disk's writes."""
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
        """Record a checkpoint unless its log was cut, or the group removed, in the meantime."""
        group, checkpoint, truncations, _ = capture
        group.syncs_running -= 1
        if group.truncations != truncations or not self._runs(group):
            return
        if group.pause.queues_writes:
            self._wal.stage_uncut_checkpoint(group.id, checkpoint, *queued_tail(group))
        else:
            self._wal.stage_checkpoint(group.id, checkpoint)

    def cover_references(self, groups: Iterable[Group]) -> None:
        """Before a clean shutdown: checkpoint the logs with references, so that the next start need
        not copy their payload. Blocks. A log whose earlier sync is not known to have succeeded is
        left out, because its next job would not repeat that."""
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
