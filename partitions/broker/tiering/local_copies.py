"""Applies local retention to tiered partitions. A segment is deleted from the brokers' disks only
after a check that the object store has its objects, with the right sizes."""

from itertools import islice, takewhile
from typing import Final

from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.tiering.checks import fault_of
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.leader import TierLeader
from partitions.broker.tiering.scheduler import Job

SEGMENTS_PER_TURN: Final = 256


class LocalCopies:
    """Applies local retention to one replica of a tiered partition.

    The leader decides for all replicas, with an entry in the log. A replica whose disk is nearly
    full may get no entries, so it also decides for itself.
    """

    def __init__(
        self, replica: PartitionReplica, manager: ReplicaManager, context: JobContext
    ) -> None:
        self.replica = replica
        self.leader: TierLeader | None = None
        name = f"{replica.topic}-{replica.partition}"
        self.job = Job(context.queues.local_retention, name, self._turn)
        self._manager = manager
        self._context = context

    def look(self) -> None:
        """Schedule the deletion of this replica's uploaded segments from the disk, if local
        retention calls for any. Call this periodically."""
        if self._target() is not None:
            self.job.want()

    def _target(self) -> int | None:
        replica, leader, config = self.replica, self.leader, self.replica.config
        if not (self._manager.is_steady(replica) and config.remote_storage_enable):
            return None
        if leader is not None and leader.leads:
            end = leader.safe_end()
        elif self._manager.disk_nearly_full and not replica.is_leader:
            end = replica.log.tier.end
        else:
            return None
        now_ms = self._context.reactor.wall_ms()
        return replica.uploads.local_retention_target(
            now_ms, config.local_ms, config.local_bytes, end, replica.aged_end(config.local_ms)
        )

    async def _turn(self) -> bool:
        replica, target = self.replica, self._target()
        if target is None:
            return False
        named = replica.log.tier.segments.since(replica.log.tier.local_start)
        seen: RemoteSegment | None = None
        for segment in islice(takewhile(lambda each: each.base < target, named), SEGMENTS_PER_TURN):
            if fault := await fault_of(self._context.store, segment):
                if self.leader is not None and self.leader.leads:
                    self.leader.found_bad(segment, fault)
                break
            seen = segment
        # The leadership, the settings or the list of segments may have changed during the requests.
        # Delete only what was seen in the object store, and was due both before and after.
        still = self._target()
        if (
            seen is not None
            and still is not None
            and replica.log.tier.segments.names(seen.data_key)
        ):
            self._remove_below(min(seen.end, target, still))
        return False

    def _remove_below(self, offset: int) -> None:
        self.replica.trim_local(offset)
        if self._manager.disk_nearly_full:
            with offline_if_damaged(self.replica.group_handle):
                self.replica.trim_local_here(offset)
