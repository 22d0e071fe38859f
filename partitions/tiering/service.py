"""A broker's periodic look at its tiered replicas, and at deleted topics that had objects."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from metadata.cluster.image import MetadataImage, Topic
from metadata.input.text import hint
from partitions.replicas.manager import ReplicaManager
from partitions.replicas.replica import PartitionReplica
from partitions.storage.remote.folders import partition_of, partition_prefix, topic_prefix
from partitions.storage.remote.manifest import TopicFacts
from partitions.storage.remote.segments import RemoteSegment
from partitions.tiering.deleted_topics import DeletedTopic
from partitions.tiering.leader import Surroundings, TierLeader
from partitions.tiering.turns import Job
from raftlog.errors import CorruptLog

REPLICAS_PER_PASS: Final = 100


class ClusterAccess(NamedTuple):
    """What the service uses of the metadata quorum."""

    cluster_id: str
    image: Callable[[], MetadataImage]
    is_controller: Callable[[], bool]
    forget: Callable[[bytes], None]
    """Tells the controller that a deleted topic has no objects any more."""


class PartitionTiers(NamedTuple):
    """Both tiers of a partition, as its leader sees them."""

    local_start: int
    local_bytes: int
    remote_end: int
    remote_bytes: int
    remote_segments: int
    lag_segments: int
    """Sealed, and waiting for their upload."""
    lag_bytes: int
    restoring: bool
    problem: str | None
    open_transaction: int | None
    """The first offset of one for whose end the next upload waits."""


class Tiering:
    """One per broker."""

    def __init__(
        self, around: Surroundings, manager: ReplicaManager, cluster: ClusterAccess
    ) -> None:
        self.turns = around.turns
        self.leaders: dict[int, TierLeader] = {}
        """By group. One may have been deposed since the last look."""
        self.deleted: dict[bytes, DeletedTopic] = {}
        """By topic id, on the controller."""
        self._around = around
        self._manager = manager
        self._cluster = cluster
        self._looks = 0
        """That are under way or wanted."""

    def look(self) -> None:
        """Begin the work that is due. Calls during a look share one more."""
        self._looks += 1
        if self._looks == 1:
            self._go_on(self._look_at_all())

    def _go_on(self, steps: Iterator[None]) -> None:
        if len([*islice(steps, REPLICAS_PER_PASS)]) == REPLICAS_PER_PASS:
            reactor = self._around.reactor
            reactor.call_at(reactor.now_us(), partial(self._go_on, steps))
            return
        is_wanted_again, self._looks = self._looks > 1, 0
        if is_wanted_again:
            self.look()

    def _look_at_all(self) -> Iterator[None]:
        for group, leader in list(self.leaders.items()):
            if not leader.leads:
                leader.look()
                replica = leader.replica
                if (
                    not self._manager.is_steady(replica)
                    or replica.group_handle.node.term > leader.term
                ):
                    del self.leaders[group]
        image = self._cluster.image()
        self._look_at_deleted(image)
        for topic_id in sorted(image.remote_topics.keys() & image.topics.keys()):
            yield from self._look_at_topic(image, image.topics[topic_id])
        self._with_damage()
        if not self._failing():
            self.turns.all_is_well()

    def _look_at_topic(self, image: MetadataImage, topic: Topic) -> Iterator[None]:
        count = len(topic.partitions)
        facts = TopicFacts(topic.name, topic.topic_id, count, image.topic_config(topic.name))
        for number in range(count):
            replica = self._manager.replica(topic.topic_id, number)
            if replica is not None and self._manager.is_steady(replica):
                try:
                    self._keep_local_part(replica)
                except CorruptLog as error:
                    replica.group_handle.take_offline(str(error))
                if replica.is_leader:
                    self._leader_of(replica, facts).look()
                yield

    def _leader_of(self, replica: PartitionReplica, facts: TopicFacts) -> TierLeader:
        leader = self.leaders.get(replica.group)
        if leader is None or not leader.leads:
            if leader is not None:
                leader.look()
            prefix = partition_prefix(self._cluster.cluster_id, replica.topic_id, replica.partition)
            leader = self.leaders[replica.group] = TierLeader(replica, prefix, facts, self._around)
        leader.facts = facts
        return leader

    def _keep_local_part(self, replica: PartitionReplica) -> None:
        """Apply local retention. A replica whose disk is full gets no entries, so it does that
        itself. The newest segment is closed when it is old, or an idle log would keep it."""
        manager, config, log = self._manager, replica.config, replica.log
        now_ms = self._around.reactor.wall_ms()
        if config.remote_storage_enable:
            if not (config.remote_log_copy_disable or manager.disk_nearly_full):
                age_ms = log.config.segment_ms
                log.roll_after(config.local_ms if 0 <= config.local_ms < age_ms else age_ms, now_ms)
            if replica.is_leader or manager.disk_nearly_full:
                target = log.local_retention_target(now_ms, config.local_ms, config.local_bytes)
                if target is not None:
                    replica.trim_local(target)
                    if manager.disk_nearly_full:
                        replica.trim_local_here(target)
        replica.release_snapshot()
        if log.has_garbage:
            manager.checkpoint(replica)

    def _look_at_deleted(self, image: MetadataImage) -> None:
        cluster, around = self._cluster, self._around
        gone = image.remote_topics.keys() - image.topics.keys() if cluster.is_controller() else ()
        for topic_id in [each for each in self.deleted if each not in gone]:
            self.turns.discard(self.deleted.pop(topic_id))
        all_heard = not any(broker.fenced for broker in image.brokers.values())
        for topic_id in sorted(gone):
            if topic_id not in self.deleted:
                place = image.remote_topics[topic_id], topic_prefix(cluster.cluster_id, topic_id)
                self.deleted[topic_id] = DeletedTopic(
                    *place,
                    around.store,
                    around.reactor,
                    self.turns,
                    partial(cluster.forget, topic_id),
                )
            self.deleted[topic_id].look(all_heard)

    # --- reports

    def _failing(self) -> list[Job]:
        jobs: list[Job] = [each for each in self.leaders.values() if each.leads]
        return [job for job in (*jobs, *self.deleted.values()) if job.problem]

    def _with_damage(self) -> list[PartitionReplica]:
        """The replicas in which a read has met a bad object. Forgets those that are not needed."""
        damage, found = self._manager.remote.damage, []
        for folder in sorted(damage):
            replica = self._manager.replica(*partition_of(folder))
            if replica is not None and self._damage_of(replica):
                found.append(replica)
            else:
                del damage[folder]
        return found

    def _damage_of(self, replica: PartitionReplica) -> str:
        folder = partition_prefix(self._cluster.cluster_id, replica.topic_id, replica.partition)
        found = self._manager.remote.damage.get(folder)
        if found is None or not replica.log.tier.segments.names(found.segment.data_key):
            return ""
        end = found.segment.end
        options = f"--partition {replica.partition} --before {end}"
        trim = hint("quorate topic trim", replica.topic, options=options)
        return (
            f"offsets {found.segment.base} to {end - 1} cannot be read: {found.text}. Put it back, "
            f"or give up all records before {end}: {trim}"
        )

    def problem(self) -> str:
        """A sentence about what fails on this broker; empty if nothing does."""
        failing = self._failing()
        if failing:
            more = f" and {len(failing) - 1} more" if len(failing) > 1 else ""
            work = f"{failing[0].name}{more}"
            return f"tiered storage fails for {work}, and local data is kept: {failing[0].problem}"
        if unread := self._manager.remote.last_error:
            return f"the last read from tiered storage has failed: {unread}"
        for first in (damaged := self._with_damage())[:1]:
            name = f"{first.topic}-{first.partition}"
            more = f" (and {len(damaged) - 1} more)" if len(damaged) > 1 else ""
            return f"tiered storage has a bad object of {name}{more}: {self._damage_of(first)}"
        return ""

    def tiers_of(self, replica: PartitionReplica) -> PartitionTiers:
        """The state of a replica that leads."""
        log, leader = replica.log, self.leaders.get(replica.group)
        config, remote = replica.config, log.tier.segments
        copies = config.remote_storage_enable and not config.remote_log_copy_disable
        lag, stable = log.upload_lag() if copies else (0, 0), replica.last_stable_offset
        is_held = lag[0] and stable < replica.high_watermark and log.next_sealed(stable) is None
        problem = leader.problem if leader is not None and leader.leads else ""
        return PartitionTiers(
            log.local_start_offset,
            log.size_bytes,
            log.tier.end,
            remote.size_bytes,
            len(remote),
            *lag,
            replica.is_restoring,
            problem or self._damage_of(replica) or None,
            stable if is_held else None,
        )

    def newest_segments(self) -> Iterator[RemoteSegment]:
        """The last remote segment of each partition that is led here."""
        for leader in self.leaders.values():
            if leader.leads and (segments := leader.replica.log.tier.segments):
                yield segments[-1]

    def led(self, topic_id: bytes) -> list[PartitionReplica]:
        """The replicas of a topic that lead here, if it is tiered or ever was."""
        image = self._cluster.image()
        topic = image.topics.get(topic_id) if topic_id in image.remote_topics else None
        numbers = range(0 if topic is None else len(topic.partitions))
        found = [self._manager.replica(topic_id, number) for number in numbers]
        return [each for each in found if each is not None and each.is_leader]
