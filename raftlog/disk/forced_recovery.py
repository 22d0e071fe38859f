"""The one write that Raft does not allow: a replica makes itself the only voter of its group.

This is for a group that has lost its majority for good. The local log gets one more entry, a
configuration with this replica alone, in a new term, with that term and a vote for itself in the
same group commit. At the next start the replica elects itself and commits its whole log. Entries
that only other replicas had are lost. Entries that only this one had become committed, acknowledged
or not.
"""

from raftlog.core.membership import encode_configuration
from raftlog.errors import Misconfigured
from raftlog.types import (
    MAX_TERM,
    TERM_JUMP,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    LogPosition,
    ReplicaId,
)
from raftlog.wal.wal import Wal

__all__ = [
    "TERM_JUMP",
    "forced_term",
    "lowest_term",
    "precedes_recovery",
    "recovery_number",
    "stage_sole_voter",
]


def forced_term(term: int, last_term: int) -> int:
    """Return the Raft term in which a forced recovery makes a replica the only voter: TERM_JUMP
    above both its current term and its last entry's. Raises Misconfigured if that is too close to
    the largest possible term."""
    forced = max(term, last_term) + TERM_JUMP
    if forced + TERM_JUMP > MAX_TERM:
        raise Misconfigured(
            f"term {max(term, last_term)} is too high for a forced recovery: {MAX_TERM} is the "
            "last one there is"
        )
    return forced


def precedes_recovery(hard_state: HardState, recovery: str) -> bool:
    """Return whether a replica's term is from before the forced recovery with the id `recovery`, so
    that the replica has missed that recovery.

    A replica that was created since has either no term yet, or a term of the recovered group.
    """
    return 0 < hard_state.term < lowest_term(recovery)


def recovery_number(recovery: str) -> int:
    """Return how many forced recoveries have led to this recovery id: 0 for an empty id."""
    return int(recovery.partition(".")[0] or 0)


def lowest_term(recovery: str) -> int:
    """Return the lowest Raft term that the metadata quorum can have after the forced recovery with
    the id `recovery`, which made one surviving replica its only voter.

    New Raft groups begin with that term, because a replica that the recovery has not seen may have
    used the earlier ones.
    """
    return recovery_number(recovery) * TERM_JUMP


def stage_sole_voter(
    wal: Wal, group: int, me: ReplicaId, hard_state: HardState, last: LogPosition
) -> HardState:
    """Stage the entry and the vote that make `me` the group's only voter, and return the hard
    state.

    The caller writes and syncs them. `last` is where the group's recovered log ends. Raises
    Misconfigured if too few terms are left, and ValueError if the write-ahead log ends elsewhere.
    """
    term = forced_term(hard_state.term, last.term)
    payload = encode_configuration(Configuration((me,)))
    entry = Entry(last.index + 1, term, EntryKind.CONFIG, last.offset, 0, payload)
    forced = HardState(term, me)
    wal.stage_entries(group, [entry])
    wal.stage_hard_state(group, forced)
    return forced
