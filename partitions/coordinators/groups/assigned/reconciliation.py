"""Leads one member to its target assignment, a step with each heartbeat.

    Stable ---> UnrevokedPartitions   partitions have to go; the member keeps its epoch meanwhile
       ^  \\             |
       |   v            v
       '--- UnreleasedPartitions      the new epoch; others still have some of its partitions

A partition is given to a member only when its last owner has said that it no longer reads it.
"""

from __future__ import annotations

from collections.abc import Callable

from partitions.coordinators.groups.assigned.members import (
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
) -> AssignmentPosition:
    """The member's next position on the way to `target` of `epoch`.

    `owned`: what the member says that it reads; None if it says nothing. `taken`: returns those of
    some partitions that others still have.
    """
    if now.state is MemberState.STABLE and now.epoch == epoch:
        return now
    own_epoch = now.epoch
    if now.state is MemberState.UNREVOKED_PARTITIONS:
        if _still_reads(owned, now.revoked):
            return now
        own_epoch += 1
    kept = now.assigned & target
    revoked = now.assigned - kept
    if revoked and _still_reads(owned, revoked):
        return AssignmentPosition(
            own_epoch, now.epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoked
        )
    missing = target - kept
    assigned = kept | (missing - taken(missing))
    waits = len(assigned) < len(target)
    state = MemberState.UNRELEASED_PARTITIONS if waits else MemberState.STABLE
    if (epoch, state, assigned) == (now.epoch, now.state, now.assigned):
        return now
    return AssignmentPosition(epoch, now.epoch, state, assigned)


def _still_reads(owned: Assignment | None, revoked: Assignment) -> bool:
    return owned is None or not owned.isdisjoint(revoked)
