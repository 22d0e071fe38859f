"""Creates and removes this broker's replicas to match the metadata image.

A partition whose assignment contains this broker's (node, directory) gets a replica. Peers cannot
create or remove replicas.
"""

from collections.abc import Callable

from metadata.cluster.image import ImageDelta, MetadataImage, Partition, Topic
from metadata.cluster.records import ConfigResourceType
from metadata.cluster.settings.kinds import DELAY_TOPIC
from metadata.cluster.settings.tiering import restored_offsets
from partitions.broker.replicas.creation import (
    CREATIONS_PER_TURN,
    REMOVALS_PER_TURN,
    Creation,
    PostponedReplica,
    ReplicaTurns,
)
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.min_insync import with_reachable_minimum
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.settings import ReplicaSettings
from raftlog.engine import Engine
from raftlog.errors import OfflineCause, OfflineReason
from raftlog.types import NO_HARD_STATE, HardState

TERM_STEP = 100
STEPPED_TERMS = 2_000_000
"""Less than the jump of terms that `is_later_history` takes for a forced recovery."""


class AssignedReplicas:
    """Decides which replicas this broker has, and with which settings."""

    def __init__(
        self,
        *,
        engine: Engine,
        manager: ReplicaManager,
        image: Callable[[], MetadataImage],
        is_current: Callable[[], bool],
        first_term: int = 0,
        staggers_terms: bool = False,
    ) -> None:
        """`is_current()` tells whether the image includes everything that was committed before this
        process started.

        New Raft groups begin with `first_term`, or a later one. With `staggers_terms`, each begins
        above the earlier groups: librdkafka ignores a recreated topic with a lower leader epoch.
        """
        self._first_term = first_term
        self._term_step = TERM_STEP if staggers_terms else 0
        self._engine = engine
        self._me = engine.me
        self._manager = manager
        self._configs = manager.configs
        self._image = image
        self._is_current = is_current
        self._was_current = False
        self._turns = ReplicaTurns(engine, CREATIONS_PER_TURN, self._consider_again)
        self._removals = ReplicaTurns(engine, REMOVALS_PER_TURN, self._remove_deleted)
        self.on_delay_replica: Callable[[PartitionReplica], None] = lambda replica: None
        """Called for each running replica of a delay topic, possibly more than once."""
        manager.on_running = self._open_delay_topic
        manager.on_deleted = self._consider_again

    def image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        """Create, remove and reconfigure replicas after a change of the cluster's metadata."""
        # Nothing was created while the image was outdated, so compare everything once.
        if self._is_current() and not self._was_current:
            self._was_current = True
            self.reconcile(image)
            return
        for topic in delta.topics_deleted:
            for partition in topic.partitions:
                self._remove_deleted(partition.group)
        for change in delta.partitions_assigned:
            self._consider(image, change.topic, change.number, change.after)
        changed = {
            each.name for each in delta.configs_changed if each.type is ConfigResourceType.TOPIC
        }
        for name in sorted(changed | {change.topic.name for change in delta.partitions_assigned}):
            self._configure(image, name)

    def controller_found(self) -> None:
        """Remove and reconfigure replicas as far as an outdated image allows.

        Once the image has been current, `image_changed` sees every change, so a later change of
        the controller needs no pass over all replicas.
        """
        if not self._was_current:
            self.reconcile(self._image())

    def reconfigure(self, image: MetadataImage, settings: ReplicaSettings) -> None:
        """Apply changed broker settings, also to every topic, whose defaults they include."""
        self._manager.reconfigure(settings)
        for topic in image.topics.values():
            self._configure(image, topic.name)

    def reconcile(self, image: MetadataImage) -> None:
        """Bring all replicas in line with `image`, after a start or after missed changes."""
        held = [*self._manager.replicas, *self._manager.offline, *self._manager.postponed]
        # Group ids only grow. One below `next_group_id` that the image lacks was deleted. A higher
        # one is newer than this image, so its replica must be kept.
        for group in [g for g in held if g < image.next_group_id and not image.group(g)]:
            self._manager.remove(group)
        for topic in image.topics.values():
            for number, partition in enumerate(topic.partitions):
                self._consider(image, topic, number, partition)
            self._configure(image, topic.name)

    def _remove_deleted(self, group: int) -> None:
        """Remove the replica of a deleted topic, when it is its turn. After a crash before that,
        `reconcile` removes it."""
        if self._manager.holds(group) and self._removals.admits(group):
            self._manager.remove(group)

    def _consider(
        self, image: MetadataImage, topic: Topic, number: int, partition: Partition
    ) -> None:
        group = partition.group
        if self._manager.holds(group):
            self._check_topic(group, topic)
            self._reassigned(group, partition)
            return
        # A replica that a leader has added exists before the reassignment is complete, and is kept.
        # So one that a complete assignment has, and this disk lacks, has never promised anything.
        is_initial_voter = self._me in (partition.former or partition.replicas)
        if not self._was_current or not (is_initial_voter or self._me in partition.replicas):
            return  # an outdated image may have a replica that was deleted before the restart
        if self._manager.is_removing(group) or not self._turns.admits(group):
            return
        config = with_reachable_minimum(self._configs.of_topic(image, topic.name), partition)
        creation = Creation(topic.topic_id, topic.name, number, partition.initial_voters)
        for offsets in restored_offsets(config.remote_log_restore_offsets)[number : number + 1]:
            creation = creation._replace(restored=offsets)
        if not is_initial_voter:
            creation = creation._replace(voters=(), joined_after=partition.settled_term)
        # A replica that joins may replace a deleted one of this broker, whose votes are forgotten.
        # It starts in the term after the last completed reassignment, with that term's vote spent.
        first_vote = HardState(partition.settled_term + 1, self._me)
        first_term = max(partition.first_term, self._first_term)
        first_term += group * self._term_step % STEPPED_TERMS
        hard_state = HardState(first_term, None) if is_initial_voter else first_vote
        wanted = PostponedReplica(creation, config, hard_state)
        wal = self._engine.wal
        wal.stage_create(group, creation.encode())
        if hard_state != NO_HARD_STATE:
            wal.stage_hard_state(group, hard_state)
        if not wal.last_round:
            # The first entry of an observer's log: existing partition directories show whether the
            # log was lost or is new.
            wal.write_round()
            wal.sync_job()()
        if self._manager.postponed:  # they come first
            self._manager.postpone(group, wanted, "earlier replicas wait for the disk")
        else:
            self._manager.create(group, wanted)

    def _consider_again(self, group: int) -> None:
        image = self._image()
        found = image.group(group)
        if found is not None:
            self._consider(image, *found)

    def _check_topic(self, group: int, topic: Topic) -> None:
        """Stop the replica of `group` if it belongs to another topic than the metadata says.

        That only happens if the metadata was rolled back, as by restoring disks without the
        recovery command, and has reused the group's id. The replica of the forgotten topic keeps
        its files, but must not serve the new one.
        """
        replica = self._manager.replicas.get(group)
        postponed = self._manager.postponed.get(group)
        if postponed is not None and postponed.creation.topic_id != topic.topic_id:
            self._manager.remove(group)
        elif (
            replica is not None
            and replica.topic_id != topic.topic_id
            and self._manager.is_running(replica)
        ):
            text = (
                f"it belongs to a topic that the metadata has forgotten, and its group now to "
                f"{topic.name}. Were the brokers restored from snapshots without `quorate cluster "
                "recover --restored-as`?"
            )
            replica.group_handle.take_offline(OfflineReason(text, OfflineCause.DIVERGED))

    def _reassigned(self, group: int, partition: Partition) -> None:
        """React to a possible change in the assignment of a partition with a replica here."""
        replica = self._manager.replicas.get(group)
        # The replica is deleted only when the reassignment is complete (`former` is empty). Until
        # then, the Raft group may still need its log and its vote.
        if self._me not in partition.replicas and not partition.former:
            if self._was_current:  # or the replica may have been assigned again since
                self._manager.remove(group)
        elif replica is not None and replica.is_leader:
            self._manager.on_assignment(replica, partition)
        elif group in self._manager.offline and self._was_current and self._me in partition.adding:
            if self._engine.wal.term(group) <= partition.settled_term:
                self._manager.remove(group)  # it was removed while it was offline; make a new one

    def _configure(self, image: MetadataImage, topic: str) -> None:
        known = image.topic(topic)
        if known is None:
            return
        of_topic = self._configs.of_topic(image, topic)
        log_config = self._configs.of_log(of_topic)
        for partition in known.partitions:
            config = with_reachable_minimum(of_topic, partition)
            if partition.group in self._manager.postponed:
                self._manager.configure_postponed(partition.group, config)
            replica = self._manager.replicas.get(partition.group)
            if replica is None:
                continue
            replica.log.config = log_config
            if replica.config != config:
                replica.configure(config)
                if partition.group in self._engine.groups:
                    self._manager.catch_up.limit(replica.group_handle, replica.partition, config)
            if partition.group in self._engine.groups:
                self._open_delay_topic(replica)

    def _open_delay_topic(self, replica: PartitionReplica) -> None:
        """Start to index and deliver the replica's records, if it belongs to a delay topic.

        Nothing happens until this broker's metadata has caught up. Outdated metadata may name a
        former target topic, or a former delay topic of the same name.
        """
        if replica.config.kind is DELAY_TOPIC and self._was_current:
            self.on_delay_replica(replica)
