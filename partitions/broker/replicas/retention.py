"""Applies retention to a broker's replicas. `partitions.broker.storage.retention` has the rules of
the limits, and this module those of the holds:

| Hold | Keeps records from | Against |
|---|---|---|
| no controller, unless the disk is nearly full | the log's start | both limits |
| the topic is being filled, or has delayed records | `PartitionReplica.kept_from` | both limits |
| a queue | its first unfinished message | a `retention.ms` that is not the topic's own |
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import lru_cache, partial
from math import floor
from typing import Final, NamedTuple, Protocol

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings import BrokerLayers, topic_config
from metadata.cluster.settings.effective import TopicEntries
from metadata.cluster.settings.kinds import OPEN, OPENING, Retention
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.partition_retention import (
    HeldPartition,
    Hold,
    HoldReason,
    Limits,
    PartitionRetention,
)
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.sweep import Sweep
from partitions.broker.replicas.waiting_records import NextRecord
from partitions.protocol.log_config import LogConfig
from raftlog.seams import Reactor

OVERDUE_MS_MIN: Final = 3_600_000
"""Health names a hold on records that are twice as old as `retention.ms`, and at least this much
older."""
NEAR_SHARE: Final = 0.75
"""Retention is near a record that would be deleted with this share of the limits."""


class UnfinishedWork(Protocol):
    """Knows the records that queues have not finished."""

    def may_keep(self, replica: Replica) -> bool:
        """Return whether a queue could keep records of this partition."""

    def ask(self, replica: Replica, done: Callable[[Hold | None], None]) -> None:
        """Call `done` later with the hold of the queue that is furthest behind, if there is any."""


@lru_cache(maxsize=256)
def _near(config: LogConfig) -> LogConfig:
    return replace(
        config,
        retention_ms=floor(config.retention_ms * NEAR_SHARE),
        retention_bytes=floor(config.retention_bytes * NEAR_SHARE),
    )


class Danger(NamedTuple):
    """What retention will soon delete in one partition."""

    end: int
    """The records from here on are safe."""
    age_ms: int
    """Older records are in danger, unless this is negative."""
    log_start: int
    """So are the records below this offset."""

    def reaches(self, record: NextRecord) -> bool:
        # A record's segment may expire much later than the record, or only with the next one.
        is_old = record.age_ms is not None and 0 <= self.age_ms < record.age_ms
        return record.offset < self.end and (is_old or record.offset < self.log_start)


class RetentionSweep:
    """Trims the logs of all running replicas, a few in each pass of the event loop."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        manager: ReplicaManager,
        image: Callable[[], MetadataImage],
        layers: Callable[[], BrokerLayers],
    ) -> None:
        self._reactor = reactor
        self._manager = manager
        self._image = image
        self._layers = layers
        self._sweep = Sweep(reactor, "retention", self._retain)
        self._entries: TopicEntries | None = None
        self._is_current = False
        self._held: dict[Replica, PartitionRetention] = {}
        """The partitions in which the last check found a hold."""
        self.queues: UnfinishedWork | None = None

    def enforce(self, is_current: bool = True) -> None:
        """Propose a new log start for every partition led here that exceeds its retention.
        `is_current` tells whether this broker's metadata has just caught up with the controller.

        A follower with a full disk cannot receive such a proposal, because it comes after records
        that the follower refuses. So that broker applies retention to its replicas itself, or it
        would never have free space again. The expired segments are removed at once, since an idle
        partition would not reach the sync that normally removes them.
        """
        self._is_current = is_current
        running = self._manager.running()
        if self._held:
            self._held = {each: self._held[each] for each in running if each in self._held}
        self._sweep.begin(running)

    def limits(self, topic: str) -> Limits:
        own, layers = self._image().topic_config(topic), self._layers()
        if self._entries is None or not self._entries.made_of(layers):
            self._entries = TopicEntries(layers)
        return Limits.of(self._entries.of(own), topic_config(own, layers, topic))

    def held(self) -> Iterator[HeldPartition]:
        """Yield the partitions that are held, as of their last check."""
        for replica, found in self._held.items():
            if replica.topic_id in self._image().topics and replica.log_start_offset < found.wanted:
                yield HeldPartition(replica.topic, replica.partition, found)

    def danger(self, replica: PartitionReplica, of_share_group: bool) -> Danger:
        """Return which records that wait for a group are near retention."""
        near, queues = _near(replica.log.config), self.queues
        if of_share_group and queues and queues.may_keep(replica) and self._asks_queues(replica):
            near = replace(near, retention_ms=-1)
        end = min(replica.high_watermark, replica.kept_from())
        return Danger(end, near.retention_ms, self._wanted(replica, near))

    def _retain(self, replica: PartitionReplica) -> None:
        if not self._manager.is_running(replica):
            return
        wanted = self._wanted(replica)
        queues = self.queues
        if wanted and queues and queues.may_keep(replica) and self._asks_queues(replica):
            queues.ask(replica, partial(self._answered, replica))
            # The limit on size does not wait for the answer, which may take long.
            self._trim(replica, self._examine(replica, wanted, Hold(HoldReason.COORDINATOR)).target)
        else:
            self._apply(replica, wanted, None)
        replica.release_snapshot()
        if replica.log.has_garbage:
            self._manager.checkpoint(replica)

    def _asks_queues(self, replica: PartitionReplica) -> bool:
        limits = self.limits(replica.topic)
        is_applied = limits.age.value == replica.log.config.retention_ms  # That may take a moment.
        return limits.spares_queues or not is_applied

    def _answered(self, replica: PartitionReplica, of_queue: Hold | None) -> None:
        if self._manager.is_running(replica):
            self._apply(replica, self._wanted(replica), of_queue)

    def _apply(self, replica: PartitionReplica, wanted: int, of_queue: Hold | None) -> None:
        self._held.pop(replica, None)
        if not wanted:
            return
        found = self._examine(replica, wanted, of_queue)
        if found.hold is not None and replica.config.kind.retention is not Retention.NOTHING:
            self._held[replica] = found
        self._trim(replica, found.target)

    def _wanted(self, replica: PartitionReplica, other: LogConfig | None = None) -> int:
        """Return the log start that the log's limits call for, or those of `other`. Return 0 if
        they delete nothing, or if that is not up to this broker."""
        if not (replica.is_leader or self._manager.disk.full):
            return 0
        config, now_ms = other or replica.log.config, self._reactor.wall_ms()
        aged_end = replica.aged_end(config.retention_ms)
        return replica.log.retention_target(now_ms, replica.high_watermark, aged_end, config) or 0

    def _examine(
        self, replica: PartitionReplica, wanted: int, of_queue: Hold | None
    ) -> PartitionRetention:
        limits = self.limits(replica.topic)
        if not (self._is_current or self._manager.disk_nearly_full):
            holds = [Hold(HoldReason.CONTROLLER)]
        elif replica.state in (OPEN, OPENING):
            holds = [Hold(HoldReason.DELAYED, replica.kept_from())]
        else:
            holds = [Hold(HoldReason.FILLING, replica.kept_from())]
        if of_queue is not None:
            by_size = self._wanted(replica, replace(replica.log.config, retention_ms=-1))
            holds.append(of_queue._replace(offset=max(of_queue.offset, by_size)))
        hold = min(holds, key=lambda each: each.offset)
        if hold.offset >= wanted:
            return PartitionRetention(limits, wanted)
        hold = hold._replace(offset=max(hold.offset, replica.log_start_offset))
        return PartitionRetention(limits, wanted, hold, self._needs_attention(replica, hold))

    def _needs_attention(self, replica: PartitionReplica, hold: Hold) -> bool:
        if hold.reason is HoldReason.DELAYED:
            return False  # A record may ask for a delay far beyond the retention.
        if hold.reason is HoldReason.DEAD_LETTERS or self._manager.disk_nearly_full:
            return True
        far = config = replica.log.config
        if config.retention_ms >= 0:
            overdue_ms = max(config.retention_ms, OVERDUE_MS_MIN)
            far = replace(far, retention_ms=config.retention_ms + overdue_ms)
        if config.retention_bytes >= 0:
            surplus = max(config.retention_bytes, config.segment_bytes)
            far = replace(far, retention_bytes=config.retention_bytes + surplus)
        return self._wanted(replica, far) > hold.offset

    def _trim(self, replica: PartitionReplica, target: int) -> None:
        if target > replica.log_start_offset:
            replica.trim_to(target)
            if self._manager.disk.full:
                replica.trim_here(target)
