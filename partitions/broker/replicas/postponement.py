"""Decides whether the disk can take a new replica."""

import structlog

from partitions.broker.replicas.creation import Creation
from partitions.broker.replicas.full_disk import REPLICA_BYTES, DiskGuard
from partitions.broker.replicas.mount import mark_mounted
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from raftlog.seams import FileSystem

log = structlog.get_logger()

_UNMOUNTED = (
    "the disk of the partitions seems not to be mounted, and would hide this replica later. Mount "
    "it and restart. If it is lost, remove the offline replicas with `quorate broker re-replicate`"
)
_NEARLY_FULL = "the disk is nearly full (log.dirs.free.bytes.min)"
_FEW_INODES = "the disk has too few free inodes (`df -i`)"


class Postponement:
    """The reasons to postpone a replica's files: the disk is full, or not mounted."""

    def __init__(self, *, fs: FileSystem, guard: DiskGuard, directory: str) -> None:
        """`directory` is the data directory's name, for messages."""
        self._fs = fs
        self._guard = guard
        self._directory = directory
        self.unmounted: set[int] = set()
        """The replicas that are offline because the disk of the partitions is missing."""

    def obstacle(self, creation: Creation) -> str | None:
        """Return why a new replica has to wait. Otherwise its bytes are counted as written."""
        if self.unmounted:
            return _UNMOUNTED
        is_internal = creation.topic in INTERNAL_TOPICS
        if not self._guard.has_inodes_for_replica(is_internal=is_internal):
            return _FEW_INODES
        takes = self._guard.takes_internal if is_internal else self._guard.takes_replicated
        return None if takes(REPLICA_BYTES) else _NEARLY_FULL

    def obstacle_at_start(self, creation: Creation) -> str | None:
        """Return why a recovered replica that has never stored anything has to wait, or None."""
        if self._guard.low:
            self._guard.check()
        is_internal = creation.topic in INTERNAL_TOPICS
        if self._guard.full and not (is_internal and self._guard.takes_internal(REPLICA_BYTES)):
            return _NEARLY_FULL
        if not self._guard.has_inodes_for_replica(is_internal=is_internal):
            return _FEW_INODES
        return None

    def report(self, creation: Creation, reason: str) -> None:
        """Log that new replicas begin to wait, with this one."""
        log.error(
            "no disk space for new partitions on this broker",
            directory=self._directory,
            topic=creation.topic,
            partition=creation.partition,
            reason=reason,
            action="They are created when there is space; their other replicas run meanwhile",
        )

    def offline_removed(self, group: int) -> None:
        """Note that an offline replica is removed, which may end the wait for a missing disk."""
        if self.unmounted == {group}:  # Nothing on the missing disk is needed any more.
            mark_mounted(self._fs)
        self.unmounted.discard(group)
