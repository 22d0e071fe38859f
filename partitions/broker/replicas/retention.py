"""Applies retention to a broker's replicas. `partitions.broker.storage.retention` has the rules."""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.sweep import Sweep
from raftlog.seams import Reactor

_NO_AGE_MS = 0
"""At this time no record is old, so only `retention.bytes` deletes any."""


class UnfinishedWork(Protocol):
    """Knows the records that queues have not finished, which retention by age must keep."""

    def may_keep(self, replica: Replica) -> bool:
        """Return whether a queue could keep records of this partition."""

    def ask(self, replica: Replica, done: Callable[[int], None]) -> None:
        """Call `done` later with the first offset that queues need, unless that is unknown."""


class RetentionSweep:
    """Trims the logs of all running replicas, a few in each pass of the event loop."""

    def __init__(self, reactor: Reactor, manager: ReplicaManager) -> None:
        self._reactor = reactor
        self._manager = manager
        self._sweep = Sweep(reactor, "retention", self._retain)
        self.queues: UnfinishedWork | None = None

    def enforce(self) -> None:
        """Propose a new log start for every partition led here that exceeds its retention.

        A follower with a full disk cannot receive such a proposal, because it comes after records
        that the follower refuses. So that broker applies retention to its replicas itself, or it
        would never have free space again. The expired segments are removed at once, since an idle
        partition would not reach the sync that normally removes them.
        """
        self._sweep.begin(self._manager.running())

    def _retain(self, replica: PartitionReplica) -> None:
        if not self._manager.is_running(replica):
            return
        if (target := self._target(replica, self._reactor.wall_ms())) is not None:
            if self.queues is not None and self.queues.may_keep(replica):
                self.queues.ask(replica, partial(self._trim_before, replica))
                target = self._target(replica, _NO_AGE_MS)
            self._trim(replica, target)
        replica.release_snapshot()
        if replica.log.has_garbage:
            self._manager.checkpoint(replica)

    def _target(self, replica: PartitionReplica, now_ms: int) -> int | None:
        """Return the new log start that this broker is to apply, if any."""
        if not (replica.is_leader or self._manager.disk.full):
            return None
        aged_end = 0 if now_ms == _NO_AGE_MS else replica.aged_end(replica.log.config.retention_ms)
        target = replica.log.retention_target(now_ms, replica.high_watermark, aged_end)
        if target is not None:
            target = min(target, replica.kept_from())
        return target if target is not None and target > replica.log_start_offset else None

    def _trim_before(self, replica: PartitionReplica, unfinished: int) -> None:
        if self._manager.is_running(replica):
            target = self._target(replica, self._reactor.wall_ms())
            self._trim(replica, None if target is None else min(target, unfinished))

    def _trim(self, replica: PartitionReplica, target: int | None) -> None:
        if target is not None and target > replica.log_start_offset:
            replica.trim_to(target)
            if self._manager.disk.full:
                replica.trim_here(target)
