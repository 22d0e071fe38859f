"""Deliberate bugs in the coordinators of consumer groups."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.coordinators.groups.assigned import group as assigned_group
from partitions.broker.coordinators.groups.classic import rebalance
from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.first_sizes import FirstSizes
from partitions.broker.coordinators.groups.idle_offsets import IdleOffsets
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.loading import Loader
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
    patch.setattr(GroupCoordinator, "first_size", lambda self, group_id, topic: None)


@mutant()
def take_every_partition_for_added(patch: Patch) -> None:
    """Plant a bug: a consumer group is sent to the start of every partition in which it has not
    committed, although it began at the end there."""
    of = FirstSizes.of
    patch.setattr(FirstSizes, "of", lambda self, group_id, name: of(self, group_id, name) and 0)


@mutant()
def expire_idle_offsets(patch: Patch) -> None:
    """Plant a bug: idle offsets are deleted although there is space for them."""
    patch.setattr(IdleOffsets, "to_free", lambda self, groups, size_bytes: iter(list(self.groups)))


@mutant()
def keep_idle_offsets_for_ever(patch: Patch) -> None:
    """Plant a bug: idle offsets are never deleted, so a coordinator grows without a limit."""
    patch.setattr(IdleOffsets, "to_free", lambda self, groups, size_bytes: iter(()))
