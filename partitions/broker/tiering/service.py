"""Checks a broker's tiered replicas and deleted topics periodically, and starts their jobs."""

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Final

from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.settings import TopicConfig
from metadata.input.text import hint
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.tier_state import PartitionTiers
from partitions.broker.storage.remote.folders import partition_of, partition_prefix, topic_prefix
from partitions.broker.storage.remote.manifest import TopicFacts
from partitions.broker.storage.remote.segments import RemoteList
from partitions.broker.tiering.claim import UploadStop
from partitions.broker.tiering.deleted_topics import DeletedTopic
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.leader import TierLeader
from partitions.broker.tiering.local_copies import LocalCopies
from partitions.broker.tiering.ownership import ClusterAccess
from partitions.broker.tiering.scheduler import Job
from partitions.protocol.rolling import idle_roll_ms
from raftlog.boundary import boundary_of
from raftlog.volumes import usable_bytes

REPLICAS_PER_PASS: Final = 100
ROLL_BYTES: Final = 8 * 1024 * 1024
_PLACE: Final = "duty tiering"


class Tiering:
    """Runs tiered storage on one broker: schedules the jobs of its replicas, and reports their
    state."""

    def __init__(
        self, context: JobContext, manager: ReplicaManager, cluster: ClusterAccess
    ) -> None:
        self.queues = context.queues
        self.ownership = context.ownership
        self.leaders: dict[int, TierLeader] = {}
        """By Raft group. Some may have lost their leadership since the last `look`."""
        self.deleted: dict[bytes, DeletedTopic] = {}
        """On the controller, this maps the id of each deleted tiered topic to the job that deletes
        its objects."""
        self._local: dict[int, LocalCopies] = {}
        """The job that applies each tiered replica's local retention, by Raft group."""
        self._context = context
        self._manager = manager
        self._cluster = cluster
        self._is_looking = False
        self._wanted: set[str] | None = set()
        """The topics that the next check covers; None for all."""

    def look(self, topics: Iterable[str] | None = None) -> None:
        """Check the tiered replicas of these topics, or all, and schedule the jobs that are due.
        Any number of calls during a running check cause one more check."""
        if topics is None:
            self._wanted = None
        elif self._wanted is not None:
            self._wanted.update(topics)
        if not self._is_looking:
            self._begin()

    def _begin(self) -> None:
        wanted, self._wanted = self._wanted, set()
        self._is_looking = wanted != set()
        if self._is_looking:
            self._go_on(self._look_at_all() if wanted is None else self._look_at_some(wanted))

    def _go_on(self, steps: Iterator[None]) -> None:
        reactor = self._context.reactor
        try:
            count = len([*islice(steps, REPLICAS_PER_PASS)])
        except Exception as error:
            self._is_looking = False
            boundary_of(reactor).contain(_PLACE, error)
            return
        if count == REPLICAS_PER_PASS:
            reactor.call_at(reactor.now_us(), partial(self._go_on, steps))
        else:
            self._begin()

    def _look_at_all(self) -> Iterator[None]:
        yield from self._end_former_jobs()
        image = self._context.image()
        self._look_at_deleted(image)
        for topic_id in sorted(image.remote_topics.keys() & image.topics.keys()):
            yield from self._look_at_topic(image, image.topics[topic_id])
        self._with_damage()
        if not self._failing():
            self.queues.all_is_well()

    def _look_at_some(self, names: set[str]) -> Iterator[None]:
        image = self._context.image()
        topics = [image.topic(name) for name in sorted(names)]
        if None in topics:
            self._look_at_deleted(image)
            yield from self._end_former_jobs()
        for topic in topics:
            if topic is not None and topic.topic_id in image.remote_topics:
                yield from self._look_at_topic(image, topic)

    def _end_former_jobs(self) -> Iterator[None]:
        """Cancel the jobs of leaderships that have ended, and of replicas that do not run."""
        for group, leader in list(self.leaders.items()):
            if not leader.leads:
                leader.look()
                replica = leader.replica
                if (
                    not self._manager.is_steady(replica)
                    or replica.group_handle.node.term > leader.term
                ):
                    del self.leaders[group]
            yield
        for group, local in list(self._local.items()):
            if not self._manager.is_steady(local.replica):
                self._local.pop(group).job.cancel()
            yield

    def _look_at_topic(self, image: MetadataImage, topic: Topic) -> Iterator[None]:
        count = len(topic.partitions)
        facts: TopicFacts | None = None
        for number in range(count):
            replica = self._manager.replica(topic.topic_id, number)
            if replica is not None and self._manager.is_steady(replica):
                if facts is None:
                    settings = _retention(replica.config) | dict(image.topic_config(topic.name))
                    facts = TopicFacts(topic.name, topic.topic_id, count, settings)
                boundary_of(self._context.reactor).run(_PLACE, self._look_at, replica, facts)
                yield

    def _look_at(self, replica: PartitionReplica, facts: TopicFacts) -> None:
        local = self._local.get(replica.group)
        if local is None or local.replica is not replica:
            local = self._local[replica.group] = LocalCopies(replica, self._manager, self._context)
        local.leader = self._leader_of(replica, facts) if replica.is_leader else None
        with offline_if_damaged(replica.group_handle):
            self._close_segment(replica)
            local.look()
            if local.leader is not None:
                local.leader.look()
            replica.release_snapshot()
            if replica.log.has_garbage:
                self._manager.checkpoint(replica)

    def _leader_of(self, replica: PartitionReplica, facts: TopicFacts) -> TierLeader:
        leader = self.leaders.get(replica.group)
        if leader is None or not leader.leads:
            if leader is not None:
                leader.look()
            prefix = partition_prefix(self._cluster.cluster_id, replica.topic_id, replica.partition)
            leader = self.leaders[replica.group] = TierLeader(replica, prefix, facts, self._context)
        leader.facts = facts
        return leader

    def _close_segment(self, replica: PartitionReplica) -> None:
        """Roll the active segment when it is old, or an idle log would never upload it. On a nearly
        full disk it is rolled at once, so that it can be uploaded and deleted."""
        config, log, now_ms = replica.config, replica.log, self._context.reactor.wall_ms()
        if not config.remote_storage_enable or config.remote_log_copy_disable:
            return
        if (open_ms := replica.uploads.open_for_ms(now_ms)) < 0:
            return
        if self._manager.disk_nearly_full:
            if (
                replica.is_leader or replica.uploads.open_start < log.tier.end
            ) and self._has_space():
                log.roll()
            return
        age_ms = idle_roll_ms(config)
        if open_ms > age_ms or 0 <= self.queues.limits().age_ms <= open_ms:
            log.roll()
        else:
            log.roll_after(age_ms, now_ms)

    def _has_space(self) -> bool:
        """Return whether a new segment's files fit on the disk. A failed write would end the
        process."""
        try:
            return usable_bytes(self._context.fs, PARTITIONS_DIRECTORY) >= ROLL_BYTES
        except OSError:
            return False

    def _look_at_deleted(self, image: MetadataImage) -> None:
        cluster, context = self._cluster, self._context
        gone = image.remote_topics.keys() - image.topics.keys() if cluster.is_controller() else ()
        for topic_id in [each for each in self.deleted if each not in gone]:
            self.deleted.pop(topic_id).job.cancel()
        all_heard = not any(broker.fenced for broker in image.brokers.values())
        for topic_id in sorted(gone):
            if topic_id not in self.deleted:
                topic = image.remote_topics[topic_id]
                prefix = topic_prefix(cluster.cluster_id, topic_id)
                forget = partial(cluster.forget, topic_id)
                self.deleted[topic_id] = DeletedTopic(topic, prefix, context, forget)
            self.deleted[topic_id].look(all_heard)

    def resume(self, topic_id: bytes, partition: int, stop_id: str) -> bool:
        """Resume a partition's stopped uploads, at an operator's request. Return False unless this
        broker leads the partition, and `stop_id` is the id of the `UploadStop` that reports why
        they are stopped."""
        replica = self._manager.replica(topic_id, partition)
        leader = None if replica is None else self._leading(replica)
        return leader is not None and not self.ownership.refusal and leader.resume(stop_id)

    def _leading(self, replica: PartitionReplica) -> TierLeader | None:
        leader = self.leaders.get(replica.group)
        return leader if leader is not None and leader.leads else None

    # --- reports

    def _failing(self) -> list[Job]:
        """Return one failing job for each partition or deleted topic that has any."""
        leaders = self.leaders.values()
        jobs = [job for each in leaders for job in each.jobs if job.problem and each.leads]
        jobs += [each.job for each in self._local.values() if each.job.problem]
        jobs += [each.job for each in self.deleted.values() if each.job.problem]
        found: dict[str, Job] = {}
        for job in jobs:
            found.setdefault(job.name, job)
        return [*found.values()]

    def _with_damage(self) -> list[PartitionReplica]:
        """Return the replicas that have a missing or damaged object in tiered storage. Also forget
        the damage that reads have found in segments which have left their log since."""
        damage = self._manager.remote.damage
        found = {each.replica: None for each in self.leaders.values() if each.bad and each.leads}
        for folder in sorted(damage):
            replica = self._manager.replica(*partition_of(folder))
            if replica is not None and replica.log.tier.segments.names(
                damage[folder].segment.data_key
            ):
                found[replica] = None
            else:
                del damage[folder]
        return [replica for replica in found if self._damage_of(replica)]

    def _damage_of(self, replica: PartitionReplica) -> str:
        folder = partition_prefix(self._cluster.cluster_id, replica.topic_id, replica.partition)
        leader, read = self._leading(replica), self._manager.remote.damage.get(folder)
        bad = {} if leader is None else dict(leader.bad)
        if read is not None:
            bad[read.segment] = read.text
        named = sorted([each for each in bad if replica.log.tier.segments.names(each.data_key)])
        lost = [each for each in named if leader is None or not leader.can_repair(each)]
        if not named:
            return ""
        first, *later = lost or named
        end = first.end
        for each in later:
            end = each.end if each.base == end else end
        offsets = f"offsets {first.base} to {end - 1}"
        more = f" ({len(named) - 1} more segments are bad)" if len(named) > 1 else ""
        if not lost:
            return (
                f"{offsets} are kept on the disks until they are uploaded again: {bad[first]}{more}"
            )
        options = f"--partition {replica.partition} --before {end}"
        trim = hint("quorate topic trim", replica.topic, options=options)
        is_local = replica.local_start_offset <= max(first.base, replica.log_start_offset)
        state = "stay on the disks, and cannot be uploaded again" if is_local else "cannot be read"
        return (
            f"{offsets} {state}: {bad[first]}{more}. Put the objects back, as from the bucket's "
            f"noncurrent versions, or give up all records before {end}: {trim}"
        )

    def _damage(self) -> str:
        """Describe one partition with a missing or damaged object; "" if there is none."""
        if not (damaged := self._with_damage()):
            return ""
        name = f"{damaged[0].topic}-{damaged[0].partition}"
        more = f" (and {len(damaged) - 1} more)" if len(damaged) > 1 else ""
        return f"tiered storage has a bad object of {name}{more}: {self._damage_of(damaged[0])}"

    def problem(self) -> str:
        """Describe what is wrong with tiered storage on this broker; "" if nothing is.

        Bad objects are named beside any other failure: after a restore, uploads are stopped too.
        """
        return _both(self._failure(), self._damage())

    def _failure(self) -> str:
        if refusal := self.ownership.problem():
            return refusal
        stopped = [each for each in self.leaders.values() if each.claim.stop and each.leads]
        if stopped:
            more = f" and {len(stopped) - 1} more" if len(stopped) > 1 else ""
            return f"tiered storage of {stopped[0].name}{more} {_stop_of(stopped[0])}"
        failing = self._failing()
        if failing:
            more = f" and {len(failing) - 1} more" if len(failing) > 1 else ""
            work = f"{failing[0].name}{more}"
            return f"tiered storage fails for {work}, and local data is kept: {failing[0].problem}"
        if failure := self.ownership.failure:
            return f"tiered storage fails to check or renew its owner token: {failure}"
        if unread := self._manager.remote.last_error:
            return f"the last read from tiered storage has failed: {unread}"
        return ""

    def tiers_of(self, replica: PartitionReplica) -> PartitionTiers:
        """Report a leading replica's local and remote sizes, its upload lag, and its problems."""
        log, leader = replica.log, self._leading(replica)
        config, remote = replica.config, log.tier.segments
        copies = config.remote_storage_enable and not config.remote_log_copy_disable
        lag_segments, lag_bytes = replica.uploads.upload_lag() if copies else (0, 0)
        stable = replica.last_stable_offset
        is_open = stable < replica.high_watermark
        is_held = lag_segments and is_open and replica.uploads.next_sealed(stable) is None
        local, stop = self._local.get(replica.group), leader.claim.stop if leader else None
        jobs = [*(leader.jobs if leader else ()), *([local.job] if local else ())]
        problem = next((job.problem for job in jobs if job.problem), "")
        if refusal := self.ownership.problem():
            folder = topic_prefix(self._cluster.cluster_id, replica.topic_id)
            problem, stop = refusal, UploadStop(refusal, 0, 0, "", folder)
        elif leader is not None and stop is not None:
            problem = f"it {_stop_of(leader)}"
        pending_bytes, pending_ms = (
            replica.uploads.pending(self._context.reactor.wall_ms()) if copies else (0, 0)
        )
        return PartitionTiers(
            local_start=log.local_start_offset,
            local_bytes=log.size_bytes,
            remote_end=log.tier.end,
            remote_bytes=remote.size_bytes,
            remote_segments=len(remote),
            lag_segments=lag_segments,
            lag_bytes=lag_bytes,
            restoring=replica.is_restoring,
            problem=_both(problem, self._damage_of(replica)) or None,
            open_transaction=stable if is_held else None,
            stop=None if stop is None else stop._asdict(),
            pending_bytes=pending_bytes,
            pending_seconds=pending_ms // 1000,
            bad_segments=len(leader.bad) if leader else 0,
        )

    def remote_lists(self) -> list[RemoteList]:
        """Return the list of remote segments of each replica that runs on this broker. Followers
        are included, because a partition may have no leader."""
        return [replica.log.tier.segments for replica in self._manager.running()]

    def led(self, topic_id: bytes) -> list[PartitionReplica]:
        """Return the topic's replicas that lead on this broker; none unless it is or ever was
        tiered."""
        image = self._context.image()
        topic = image.topics.get(topic_id) if topic_id in image.remote_topics else None
        numbers = range(0 if topic is None else len(topic.partitions))
        found = [self._manager.replica(topic_id, number) for number in numbers]
        return [each for each in found if each is not None and each.is_leader]


def _both(failure: str, damage: str) -> str:
    return f"{failure}. Also, {damage}" if failure and damage else failure or damage


def _stop_of(leader: TierLeader) -> str:
    assert leader.claim.stop is not None
    preview = hint("quorate topic resume", leader.replica.topic, options="--dry-run")
    return (
        f"is stopped, and neither uploads nor removes objects: {leader.claim.stop.reason}. That "
        "happens after a forced recovery, on a stale copy of the brokers' directories, and in a "
        f"clone. In a clone, leave it so: the objects are the original's. Otherwise see {preview}"
    )


def _retention(config: TopicConfig) -> dict[str, str]:
    """Return a topic's effective retention settings for its manifests. The cluster's defaults are
    included, so that a restore into another cluster does not delete records earlier."""
    limits = {"retention.ms": config.retention_ms, "retention.bytes": config.retention_bytes}
    return {name: str(limit if config.deletes else -1) for name, limit in limits.items()}
