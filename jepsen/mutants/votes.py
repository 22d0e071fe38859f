"""Deliberate bugs in Raft's terms, votes and elections."""

from __future__ import annotations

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
    """Messages of a new term, including votes, are sent before (term, vote) is on disk."""
    patch.setattr(RaftReplica, "send", lambda self, to, message: self.outbox.append((to, message)))


@mutant(fault=3)
def forget_vote(patch: Patch) -> None:
    """A replica persists its term but not its vote, so it can vote twice in a term after a
    restart."""
    right = Node._note_write

    def note_write(self: Node, ready: Any) -> None:
        right(self, ready)
        if ready.hard_state is not None:
            ready.hard_state = HardState(ready.hard_state.term, None)

    patch.setattr(Node, "_note_write", note_write)


@mutant(fault=3)
def forget_term_and_vote(patch: Patch) -> None:
    """Neither the term nor the vote is ever written."""
    patch.setattr(Wal, "stage_hard_state", lambda self, group, state: None)


@mutant(fault=5)
def vote_for_shorter_logs(patch: Patch) -> None:
    """The vote ignores whether the candidate's log is up to date (Raft paper, section 5.4.1)."""
    patch.setattr(election, "_up_to_date", lambda replica, request: True)


@mutant()
def believe_any_accuser(patch: Patch) -> None:
    """A node believes that its own directory is stale when even a peer that it would refuse says
    so."""
    right = Identities.check

    def check(self: Identities, mine: Any, theirs: Any, address: str) -> None:
        if not self._given_up:
            self._check_own(mine, theirs, judge(mine, theirs))
        right(self, mine, theirs, address)

    patch.setattr(Identities, "check", check)


@mutant()
def count_on_silent_voters(patch: Patch) -> None:
    """Campaigns that need a frozen broker's vote use up the limited slots, and delay winnable
    ones."""

    def reaches_majority(self: PeerReachability, group: Any) -> bool:
        voters = group.node.configuration.voters
        return 2 * sum(map(self.is_up, voters)) > len(voters)

    patch.setattr(PeerReachability, "reaches_majority", reaches_majority)
