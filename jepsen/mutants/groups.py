"""Deliberate bugs in the coordinators of consumer groups."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from metadata.cluster.image import Topic
from partitions.broker.api.consumer_groups import log_starts
from partitions.broker.coordinators.groups.assigned import group as assigned_group
from partitions.broker.coordinators.groups.classic import rebalance
from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.idle_offsets import IdleOffsets
from partitions.broker.coordinators.groups.log_lengths import LogLengths
from partitions.broker.coordinators.groups.memberships import NOTICE_MS, Memberships
from partitions.broker.coordinators.groups.starts import GroupStarts
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.loading import Loader
from partitions.broker.replicas import watermark_calls
from partitions.protocol.errors import ErrorCode


@mutant(fault=15)
def answer_groups_before_commit(patch: Patch) -> None:
    """Plant a bug: a group coordinator applies and acknowledges changes, such as offset commits,
    before their records are committed in its log."""
    append = Appender._append

    def hasty(self: Appender, batch: Any) -> None:
        append(self, batch)
        batch.outcome = batch.outcome or ErrorCode.NONE

    patch.setattr(Appender, "_append", hasty)


@mutant(fault=15)
def serve_groups_before_they_are_loaded(patch: Patch) -> None:
    """Plant a bug: a new coordinator serves its groups before it has loaded them."""
    patch.setattr(Loader, "start", lambda self: self._later(self._done))


@mutant(fault=15)
def take_commits_of_zombies(patch: Patch) -> None:
    """Plant a bug: the group coordinator accepts offset commits from consumers that are no longer
    members of the group."""
    patch.setattr(ClassicGroup, "check_commit", lambda self, *member, **how: ErrorCode.NONE)


@mutant()
def fence_members_that_join_again(patch: Patch) -> None:
    """Plant a bug: a known member that rejoins with epoch 0 is fenced, as if its epoch were
    outdated."""
    sender = ConsumerGroup._sender

    def strict(self: ConsumerGroup, request: Any) -> Any:
        member = sender(self, request)
        if member is not None:
            self._check_epoch(member.position, request)
        return member

    patch.setattr(ConsumerGroup, "_sender", strict)


@mutant()
def overlook_pending_offsets(patch: Patch) -> None:
    """Plant a bug: the deletion of a topic, a group or an offset leaves the offsets that open
    transactions have written. Their commit brings them back."""

    def committed(self: GroupCoordinator, key: Any) -> list[Any]:
        offset = self.offsets(key.group).get((key.topic, key.partition))
        return [] if offset is None else [offset]

    patch.setattr(GroupCoordinator, "_values_of", committed)


@mutant()
def know_topics_by_name_alone(patch: Patch) -> None:
    """Plant a bug: until its tombstone is written, a deleted topic's offset is returned for a new
    topic of the same name."""
    patch.setattr(GroupCoordinator, "is_of_deleted_topic", lambda self, topic, offset: False)


@mutant()
def use_up_the_group_epoch(patch: Patch) -> None:
    """Plant a bug: a group's epoch or generation never starts again, so it outgrows its 32 bits."""
    for module in assigned_group, rebalance:
        patch.setattr(module, "must_restart", lambda epoch, is_empty: False)


@mutant()
def start_added_partitions_at_their_end(patch: Patch) -> None:
    """Plant a bug: a consumer group gets no offset in a partition that was added to its topic, so
    it skips what was written before its members noticed the partition."""
    first = GroupStarts._first_by_policy

    def with_later_ones(self: GroupStarts, group_id: str, topic: Topic) -> int:
        return (1 << 64) - 1 if first(self, group_id, topic) else 0

    patch.setattr(GroupStarts, "_first_by_policy", with_later_ones)


@mutant()
def take_every_partition_for_added(patch: Patch) -> None:
    """Plant a bug: a consumer group is sent to the start of every partition in which it has not
    committed, although it began at the end there."""
    patch.setattr(GroupStarts, "_first_by_policy", lambda self, group_id, topic: 0)


@mutant()
def overlook_empty_partitions(patch: Patch) -> None:
    """Plant a bug: a consumer group gets no offset in a partition that was empty when it began, so
    it skips what is written there during a restart."""
    patch.setattr(LogLengths, "ask", lambda self, groups, done: done(dict.fromkeys(groups, 1)))


@mutant()
def overlook_new_topics(patch: Patch) -> None:
    """Plant a bug: a running group skips what a new topic gets before the group notices it."""
    patch.setattr(Memberships, "is_new", lambda self, group_id, topic, now_ms: False)


@mutant()
def take_old_topics_for_new(patch: Patch) -> None:
    """Plant a bug: a group that subscribes to a topic gets its whole backlog, if only the topic was
    created while the group had members."""
    is_new = Memberships.is_new

    def at_its_creation(self: Memberships, group_id: str, topic: Topic, now_ms: int) -> bool:
        return is_new(self, group_id, topic, topic.created_ms)

    patch.setattr(Memberships, "is_new", at_its_creation)


@mutant()
def take_every_young_topic_for_new(patch: Patch) -> None:
    """Plant a bug: a group gets the records that a young topic had before the group existed."""

    def is_young(self: Memberships, group_id: str, topic: Topic, now_ms: int) -> bool:
        return now_ms - topic.created_ms <= NOTICE_MS

    patch.setattr(Memberships, "is_new", is_young)


@mutant()
def send_groups_to_the_end(patch: Patch) -> None:
    """Plant a bug: in a partition without a commit, a group is sent to the end, so that a consumer
    with `earliest` skips its records."""
    patch.setattr(GroupStarts, "_first_by_policy", lambda self, group_id, topic: 0)
    patch.setattr(log_starts, "LOG_STARTS", watermark_calls.OPERATION)


@mutant()
def keep_the_starts_of_deleted_offsets(patch: Patch) -> None:
    """Plant a bug: a group whose offset was deleted or has expired gets the partition again."""
    patch.setattr(GroupStarts, "before_deleting", lambda self, group_id, keys: [])


@mutant()
def keep_the_starts_of_deleted_groups(patch: Patch) -> None:
    """Plant a bug: a new group gets the records that a deleted one of its name has read."""
    patch.setattr(GroupStarts, "before_deleting_group", lambda self, group_id: [])


@mutant()
def send_groups_back_for_ever(patch: Patch) -> None:
    """Plant a bug: a group that never commits reads a partition again after every restart."""
    patch.setattr(GroupStarts, "_has_passed", lambda self, since_ms: False)


@mutant()
def expire_idle_offsets(patch: Patch) -> None:
    """Plant a bug: idle offsets are deleted although there is space for them."""
    patch.setattr(IdleOffsets, "to_free", lambda self, groups, size_bytes: iter(list(self.groups)))


@mutant()
def keep_idle_offsets_for_ever(patch: Patch) -> None:
    """Plant a bug: idle offsets are never deleted, so a coordinator grows without a limit."""
    patch.setattr(IdleOffsets, "to_free", lambda self, groups, size_bytes: iter(()))
