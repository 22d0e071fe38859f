"""Recycles parts of the write-ahead log: sync the logs, carry records forward, reuse the file.

One part at a time, the oldest first, on the background lane, so that the segments' syncs never
delay the WAL's.

After a start, the part of the last process has entries of nearly every group. Thousands of syncs
would compete with the elections for the disk and the interpreter, so they wait for a while.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from raftlog.disk.access import NO_ROOM
from raftlog.engine.group import Group
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.seams import Reactor
from raftlog.storage import Checkpoint
from raftlog.wal.wal import RetirablePart, Wal

START_LOGS_MIN = 256
"""A start does not put off the syncs of fewer logs."""
START_US_EACH = 3_000
"""It puts them off by this time for each, or until the write-ahead log moves to another part."""
START_PARTS_MAX = 2
"""Nor does it wait with more old parts: a process that always ends early would pile them up."""
GROUPS_PER_STEP = 256
"""The groups of a part are synced and carried forward so many at a time. Tens of thousands at once
would block the event loop for longer than an election time-out."""


class _Capture(NamedTuple):
    """The end of a log at the time when its sync job was made."""

    group: Group
    checkpoint: Checkpoint
    truncations: int


class WalRecycler:
    """Recycles old parts and allocates spare ones whenever the WAL moves to a new part."""

    def __init__(
        self,
        wal: Wal,
        reactor: Reactor,
        groups: dict[int, Group],
        after_durable: Callable[[Callable[[], None]], None],
        failed: Callable[[BaseException], None],
        take_offline: Callable[[Group, str], None],
        counted: Callable[[Group, Callable[[], None]], Callable[[], None]] = lambda _, job: job,
    ) -> None:
        """`counted` is `WriteBack.counted`."""
        self._counted = counted
        self._wal = wal
        self._reactor = reactor
        self._groups = groups
        self._after_durable = after_durable
        self._failed = failed
        self._take_offline = take_offline
        self._busy = False
        self._used = 1 << 62
        self._is_starting = True

    def check(self) -> None:
        """Called in every pass: start work if the WAL was just opened or moved to another part."""
        used = self._wal.part_used_bytes
        if used < self._used:
            self._after_durable(self._work)
        self._used = used

    def _work(self, *, allocate: bool = True) -> None:
        """Retire the oldest part that is complete; if there is none, allocate missing spares."""
        if self._busy:
            return
        stay = self._wal.parts_for_groups
        parts = self._wal.retirable()
        part = None if stay and self._wal.statistics().parts <= 1 + stay else next(parts, None)
        is_starting, self._is_starting = self._is_starting, False
        if part is not None:
            logs = len(part.dirty)
            may_wait = is_starting and logs >= START_LOGS_MIN
            if may_wait and 1 + len(list(parts)) <= START_PARTS_MAX + stay:
                due_us = self._reactor.now_us() + START_US_EACH * logs
                self._reactor.call_at(due_us, partial(self._after_durable, self._work))
            else:
                self._retire(part)
            return
        job = self._wal.prepare_spare_job() if allocate else None
        if job is not None:
            self._busy = True
            self._reactor.offload(job, self._prepared, background=True)

    def _prepared(self, error: BaseException | None) -> None:
        self._busy = False
        if error is not None:
            self._failed(error)
        else:  # after a failed allocation, try again when the log moves to another part
            self._work(allocate=not self._wal.statistics().spare_failed)

    def checkpoint(self, group: Group) -> None:
        """Sync one group's own files and record it, so that its WAL entries are not needed."""
        if self._groups.get(group.id) is not group:
            return  # removed in the meantime
        captured = self._capture(group)
        if captured is None:
            return
        capture, job = captured

        def synced(error: BaseException | None) -> None:
            if isinstance(error, CorruptLog):
                self._take_offline(group, str(error))
            elif error is not None:
                self._failed(error)
            else:
                self._stage(capture)

        self._reactor.offload(job, synced, background=True)

    def _capture(self, group: Group) -> tuple[_Capture, Callable[[], None]] | None:
        if not group.pause.is_running:
            return None  # its files are not what the write-ahead log says
        try:
            checkpoint, job = group.log.checkpoint(), group.log.sync_job()
        except CorruptLog as error:
            self._take_offline(group, str(error))
            return None
        group.syncs_running += 1
        return _Capture(group, checkpoint, group.truncations), self._counted(group, job)

    def _retire(self, part: RetirablePart, start: int = 0) -> None:
        """Sync and carry forward the part's groups from `start` on, and then recycle it."""
        self._busy = True
        end = start + GROUPS_PER_STEP
        found = [self._capture(self._groups[g]) for g in part.dirty[start:end] if g in self._groups]
        pairs = [pair for pair in found if pair is not None]

        damaged: list[tuple[Group, CorruptLog]] = []

        def sync_all() -> None:
            for capture, job in pairs:
                try:
                    job()
                except CorruptLog as error:  # takes this group offline; the others are still synced
                    damaged.append((capture.group, error))

        def synced(error: BaseException | None) -> None:
            if error is not None:
                self._failed(error)
                return
            for group, corrupt in damaged:
                self._take_offline(group, str(corrupt))
            for capture, _ in pairs:
                self._stage(capture)
            if end < max(len(part.dirty), len(part.held)):
                self._wal.carry_forward(part.sequence, part.held[start:end])
                self._after_durable(partial(self._retire, part, end))
                return
            self._wal.carry_forward(part.sequence)
            self._after_durable(lambda: self._recycle(part))

        self._reactor.offload(sync_all, synced, background=True)

    def _stage(self, capture: _Capture) -> None:
        """Record a checkpoint unless its log was cut, or the group removed, in the meantime."""
        group, checkpoint, truncations = capture
        group.syncs_running -= 1
        if group.truncations == truncations and self._groups.get(group.id) is group:
            self._wal.stage_checkpoint(group.id, checkpoint)

    def _recycle(self, part: RetirablePart) -> None:
        """Recycle the part. If it is needed again because a log was cut, start over."""
        keep = self._wal.keep_job(part.sequence)
        if keep is not None:
            self._reactor.offload(keep, lambda error: self._kept(part, error), background=True)
            return
        self._busy = False
        self._wal.recycle(part.sequence)
        self._after_durable(self._work)

    def _kept(self, part: RetirablePart, error: BaseException | None) -> None:
        """Without room for the entries of offline groups, the part stays until the log has moved
        to another one."""
        if error is None:
            self._after_durable(lambda: self._recycle(part))
        elif isinstance(error, OSError) and error.errno in NO_ROOM:
            self._busy = False
        else:
            self._failed(error)

    def cover_references(self) -> None:
        """Before a clean shutdown: checkpoint the logs with references, so that the next start need
        not copy their payload. Blocks. A log whose earlier sync is not known to have succeeded is
        left out, because its next job would not repeat that."""
        for group in self._groups.values():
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
