"""Computes the outcome of an election, and the index that a majority of voters has reached.

A joint configuration needs a majority of the incoming voters *and* of the outgoing ones (Raft
paper, section 6). Learners never count.
"""

from collections.abc import Collection, Mapping
from enum import Enum

from raftlog.types import Configuration, ReplicaId


class ElectionOutcome(Enum):
    """An election is pending until a majority has granted its votes, or can no longer do so."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(voters: int) -> int:
    """Return the smallest number that is more than half of `voters`."""
    return voters // 2 + 1


def agreed(values: Collection[int]) -> int:
    """Return the largest value that a majority has reached, given one value per voter, or 0 for no
    voters.

    For the match indexes 5, 7 and 9 that is 7. For 5, 7, 8 and 9 it is 7 too, because a majority of
    four is three.
    """
    count = len(values)
    if count == 0:
        return 0
    return sorted(values)[(count - 1) // 2]


def outcome(configuration: Configuration, votes: Mapping[ReplicaId, bool]) -> ElectionOutcome:
    """Return the outcome of an election in `configuration`, given the votes received so far."""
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
