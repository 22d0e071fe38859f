"""The history of a group: its leaders, log entries and committed prefix.

These records are append-only and hold for the whole run, across crashes. A replica that contradicts
one of them breaks Raft's safety properties (paper, figure 3).
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple
from zlib import crc32

from raftlog.types import Entry, ReplicaId

_new_tuple = tuple.__new__


class Violation(AssertionError):
    """The checker raises this when an invariant is broken. The message starts with the invariant's
    name."""

    def __init__(self, invariant: str, detail: str) -> None:
        super().__init__(f"{invariant}: {detail}")
        self.invariant = invariant


def verdict(error: Exception) -> str:
    """Return a name for the failure that ended a run: the broken invariant, or the exception's
    type."""
    return error.invariant if isinstance(error, Violation) else type(error).__name__


class Fact(NamedTuple):
    """What the checker remembers of the Raft entry with a given index and term. By log matching, it
    must be the same in all logs."""

    previous_term: int
    kind: int
    base: int
    span: int
    checksum: int


class Committed(NamedTuple):
    """What was committed at one index of the Raft log."""

    term: int
    checksum: int
    end: int
    """Offset after the entry, which is the high watermark if it is the last one committed."""


class RunHistory:
    """The leaders, written entries and committed entries of one Raft group over a whole simulated
    run."""

    def __init__(self) -> None:
        self.leaders: dict[int, tuple[ReplicaId, int]] = {}
        """Each term's leader, as (replica, incarnation)."""
        self.facts: dict[tuple[int, int], Fact] = {}
        self.committed: list[Committed] = [Committed(0, 0, 0)]
        """By index. Index 0 stands for the creation of the group."""
        self._commit_terms = [0]
        """By index, the term of the leader that committed the entry."""
        self.digests: dict[int, tuple[int, int]] = {0: (0, 0)}
        """By applied index, the (state digest, next offset) of the first replica that reached
        it."""

    def elected(self, term: int, replica: ReplicaId, incarnation: int) -> bool:
        """Record the leader of a term, and return True. Raise Violation if the term has had another
        leader (Raft: election safety)."""
        known = self.leaders.setdefault(term, (replica, incarnation))
        if known != (replica, incarnation):
            raise Violation(
                "one leader per term",
                f"n{replica.node} (incarnation {incarnation}) leads term {term},"
                f" which n{known[0].node} (incarnation {known[1]}) led",
            )
        return True

    def written(self, node: int, previous_term: int, entries: Sequence[Entry]) -> None:
        """Record entries when they are written to any log (Raft: log matching).

        The same (index, term) always has the same content and the same predecessor; by
        induction two logs that share a position share everything before it.
        """
        facts = self.facts
        for entry in entries:
            index, term, kind, base, span, payload = entry
            fact = _new_tuple(Fact, (previous_term, kind, base, span, crc32(payload)))
            known = facts.setdefault((index, term), fact)
            if known != fact:
                raise Violation(
                    "log matching", f"n{node} writes {index}/{term} as {fact}, it was {known}"
                )
            if term < previous_term:
                raise Violation("log matching", f"n{node} writes term {term} after {previous_term}")
            previous_term = term

    @property
    def commit(self) -> int:
        """The highest commit index of any replica."""
        return len(self.committed) - 1

    def commit_before(self, term: int) -> int:
        """The last index that a leader of a lower term than `term` committed."""
        return bisect_left(self._commit_terms, term) - 1

    def commits(self, leader_term: int, entries: Sequence[Entry]) -> None:
        """Record newly committed entries. Raise Violation if a leader of a higher term has
        committed before."""
        if leader_term < self._commit_terms[-1]:
            raise Violation(
                "leader completeness",
                f"the leader of term {leader_term} commits entries after the leader of the later "
                f"term {self._commit_terms[-1]} has done so",
            )
        for entry in entries:
            if entry.index != len(self.committed):
                raise AssertionError(f"commit of {entry.index} after {self.commit}")
            self.committed.append(Committed(entry.term, crc32(entry.payload), entry.end))
            self._commit_terms.append(leader_term)

    def check_committed(self, node: int, entries: Sequence[Entry]) -> None:
        """Raise Violation unless the `entries` that `node` takes for committed equal those first
        committed at their indexes (Raft: state machine safety)."""
        committed = self.committed
        if entries and entries[-1].index >= len(committed):
            raise Violation(
                "only what is committed is applied",
                f"n{node} treats entry {entries[-1].index} as committed, but the last committed "
                f"entry is {self.commit}",
            )
        for entry in entries:
            known = committed[entry.index]
            if known.term != entry.term or known.checksum != crc32(entry.payload):
                raise Violation(
                    "committed entries never change",
                    f"entry {entry.index} of n{node}, of term {entry.term}, differs from the "
                    f"entry that was committed at that index, {known}",
                )

    def applied(self, node: int, index: int, digest: int, next_offset: int) -> None:
        """Raise Violation unless the state machine of `node` equals that of every other replica
        that has reached `index`, whether by applying entries or by restoring a snapshot."""
        known = self.digests.setdefault(index, (digest, next_offset))
        if known != (digest, next_offset):
            raise Violation(
                "equal state at equal index",
                f"after applying entry {index}, n{node} has state digest {digest:08x} and next "
                f"offset {next_offset}, but another replica had digest {known[0]:08x} and next "
                f"offset {known[1]}",
            )
