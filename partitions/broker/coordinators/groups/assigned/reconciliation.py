"""Moves one member toward its target assignment, one step with each heartbeat (KIP-848).

A member gets a partition only after the previous owner has reported that it no longer reads it. For
example, A has partitions 0 and 1 in epoch 1. B joins, and the target of epoch 2 gives partition 1
to B:

    heartbeat          state afterwards       epoch  assigned  to revoke
    B joins            UnreleasedPartitions   2      -         -
    A owns 0 and 1     UnrevokedPartitions    1      0         1
    A owns 0           Stable                 2      0         -
    B owns nothing     Stable                 2      1         -
"""

from collections.abc import Callable, Mapping
from typing import Any

from partitions.broker.coordinators.groups.assigned.members import (
    Assignment,
    AssignmentPosition,
    MemberState,
)


def reconcile(
    now: AssignmentPosition,
    epoch: int,
    target: Assignment,
    owned: Assignment | None,
    taken: Callable[[Assignment], Assignment],
    stand_ins: Callable[[Assignment, Assignment], Mapping[Any, Any]],
) -> AssignmentPosition:
    """Compute a member's next state (its member epoch, the partitions that it owns, and those that
    it must revoke) from its state `now`. The goal is `target`, its target assignment in the group
    epoch `epoch`.

    `owned` has the partitions that the member reports to read, or None if its heartbeat omits them.
    `taken` returns those of the given partitions that other members still hold. For `stand_ins`,
    see `AssignedGroup.stand_ins`. If nothing changes, `now` itself is returned.
    """
    if now.state is MemberState.STABLE and now.epoch == epoch:
        return now
    if now.state is MemberState.UNREVOKED_PARTITIONS and _still_reads(owned, now.revoked):
        return now
    interim = stand_ins(now.assigned, target)
    kept = (now.assigned & target).union(interim.values())
    revoked = now.assigned - kept
    if revoked and _still_reads(owned, revoked):
        return AssignmentPosition(
            now.epoch, now.epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoked
        )
    unreleased = taken(target - kept)
    assigned = (target - unreleased).union([interim[each] for each in unreleased & interim.keys()])
    state = MemberState.UNRELEASED_PARTITIONS if unreleased else MemberState.STABLE
    if (epoch, state, assigned) == (now.epoch, now.state, now.assigned):
        return now
    return AssignmentPosition(epoch, now.epoch, state, assigned)


def _still_reads(owned: Assignment | None, revoked: Assignment) -> bool:
    return owned is None or not owned.isdisjoint(revoked)
