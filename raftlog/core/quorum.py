"""Quorum arithmetic: the outcome of an election, and the index that a majority has reached.

A joint configuration needs a majority of the incoming voters *and* of the outgoing ones
(Raft paper, section 6). Learners never count.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum

from raftlog.types import Configuration, ReplicaId


class ElectionOutcome(Enum):
    """The outcome of an election so far."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(voters: int) -> int:
    """The size of a majority of `voters`."""
    return voters // 2 + 1


def agreed(values: Collection[int]) -> int:
    """The largest value that a majority has reached, given one value per voter; 0 for no voters."""
    count = len(values)
    if count == 0:
        return 0
    return sorted(values)[(count - 1) // 2]


def outcome(configuration: Configuration, votes: Mapping[ReplicaId, bool]) -> ElectionOutcome:
    """The outcome of an election in `configuration`, given the voters' answers so far."""
    halves = [_half(configuration.voters, votes)]
    if configuration.outgoing:
        halves.append(_half(configuration.outgoing, votes))
    if ElectionOutcome.LOST in halves:
        return ElectionOutcome.LOST
    if ElectionOutcome.PENDING in halves:
        return ElectionOutcome.PENDING
    return ElectionOutcome.WON


def _half(voters: tuple[ReplicaId, ...], votes: Mapping[ReplicaId, bool]) -> ElectionOutcome:
    needed = majority(len(voters))
    granted = sum(1 for voter in voters if votes.get(voter) is True)
    refused = sum(1 for voter in voters if votes.get(voter) is False)
    if granted >= needed:
        return ElectionOutcome.WON
    if len(voters) - refused < needed:
        return ElectionOutcome.LOST
    return ElectionOutcome.PENDING
