"""Who may lead: mistakes with votes and terms."""

from typing import Any

from pytest import MonkeyPatch

from raftlog.core import election
from raftlog.core.quorum import ElectionOutcome
from tests.raftlog.sim.mutants.table import LATE_VOTES, mutant


@mutant({"one vote per term", "one leader per term"})
def votes_twice(patch: MonkeyPatch) -> None:
    """Every candidate gets a vote, even if the replica has already voted in this term."""

    def vote(replica: Any, sender: Any, request: Any) -> bool:
        if request.term < replica.term or replica.role.name != "FOLLOWER":
            return False
        if not election._up_to_date(replica, request):
            return False
        replica.vote = None
        replica.promise(replica.term, sender)
        return True

    patch.setattr(election, "_vote", vote)


@mutant({"one leader per term", "a leader has the votes of a quorum"}, circumstances=LATE_VOTES)
def counts_votes_of_other_terms(patch: MonkeyPatch) -> None:
    """A candidate counts a vote that was given to it in an earlier term."""
    patch.setattr(election, "_answers", lambda term, reply: True)


@mutant({"a leader has the votes of a quorum"})
def two_leaders_fit_in_a_term(patch: MonkeyPatch) -> None:
    """A candidate that hears no for an answer leads all the same."""
    patch.setattr(
        election,
        "outcome",
        lambda configuration, votes: (
            ElectionOutcome.WON if len(votes) > 1 else ElectionOutcome.PENDING
        ),
    )
