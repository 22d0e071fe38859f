"""Deliberate bugs in Raft's terms, votes and elections."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from raftlog.core import election
from raftlog.core.node import Node
from raftlog.core.replica import RaftReplica
from raftlog.engine.network.identities import Identities
from raftlog.engine.network.refusals import judge
from raftlog.engine.reachability import PeerReachability
from raftlog.types import HardState
from raftlog.wal.wal import Wal


@mutant(fault=3)
def speak_before_vote_is_durable(patch: Patch) -> None:
    """Plant a bug: messages of a new term, including votes, are sent before (term, vote) is on
    disk."""
    patch.setattr(RaftReplica, "send", lambda self, to, message: self.outbox.append((to, message)))


@mutant(fault=3)
def forget_vote(patch: Patch) -> None:
    """Plant a bug: a replica persists its term but not its vote, so it can vote twice in a term
    after a restart."""
    right = Node._note_write

    def note_write(self: Node, ready: Any) -> None:
        right(self, ready)
        if ready.hard_state is not None:
            ready.hard_state = HardState(ready.hard_state.term, None)

    patch.setattr(Node, "_note_write", note_write)


@mutant(fault=3)
def forget_term_and_vote(patch: Patch) -> None:
    """Plant a bug: a Raft replica never writes its term or its vote to disk."""
    patch.setattr(Wal, "stage_hard_state", lambda self, group, state: None)


@mutant(fault=5)
def vote_for_shorter_logs(patch: Patch) -> None:
    """Plant a bug: a voter does not check whether the candidate's log is up to date (Raft paper,
    section 5.4.1)."""
    patch.setattr(election, "_up_to_date", lambda replica, request: True)


@mutant()
def believe_any_accuser(patch: Patch) -> None:
    """Plant a bug: a node believes any peer that says, in a handshake, that the node runs on a
    stale copy of its data directory. It does so even if that peer fails the node's own checks, and
    should be refused."""
    right = Identities.check

    def check(self: Identities, mine: Any, theirs: Any, address: str) -> None:
        if not self._given_up:
            self._check_own(mine, theirs, judge(mine, theirs))
        right(self, mine, theirs, address)

    patch.setattr(Identities, "check", check)


@mutant()
def count_on_silent_voters(patch: Patch) -> None:
    """Plant a bug: a broker starts elections that it cannot win without the vote of a connected but
    unresponsive peer. Only a limited number of a broker's Raft groups may campaign at once, so
    these elections delay the winnable ones."""

    def reaches_majority(self: PeerReachability, group: Any) -> bool:
        voters = group.node.configuration.voters
        return 2 * sum(map(self.is_up, voters)) > len(voters)

    patch.setattr(PeerReachability, "reaches_majority", reaches_majority)
