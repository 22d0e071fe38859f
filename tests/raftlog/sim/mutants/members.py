"""Who is counted: mistakes with configurations."""

from collections.abc import Mapping
from typing import Any

from pytest import MonkeyPatch

from raftlog.core import changes, election, replication
from raftlog.core.membership import RaftMembership, voters_of
from raftlog.core.quorum import ElectionOutcome, majority, outcome
from raftlog.types import Configuration, Entry, ReplicaId
from tests.raftlog.sim.mutants.table import CHURN, mutant


@mutant({"voters change jointly"}, fault=17, circumstances=CHURN)
def changes_voters_at_once(patch: MonkeyPatch) -> None:
    """New voters take effect without a joint configuration."""
    right = changes._append

    def append(replica: Any, leader: Any, configuration: Configuration) -> Entry:
        return right(replica, leader, configuration._replace(outgoing=()))

    patch.setattr(changes, "_append", append)


@mutant({"a commit is durable on a quorum"}, circumstances=CHURN)
def commits_by_the_new_voters_alone(patch: MonkeyPatch) -> None:
    """In a joint configuration, commits only need the new voters."""
    right = replication.advance_commit

    def advance(replica: Any, leader: Any) -> None:
        outgoing, leader.outgoing = leader.outgoing, ()
        right(replica, leader)
        leader.outgoing = leader.outgoing or (outgoing if joint(replica) else ())

    def joint(replica: Any) -> bool:
        return bool(replica.membership.active.outgoing)

    patch.setattr(replication, "advance_commit", advance)


@mutant({"a leader has the votes of a quorum"}, circumstances=CHURN)
def elected_by_the_new_voters_alone(patch: MonkeyPatch) -> None:
    """In a joint configuration, elections only need the new voters."""
    right = outcome
    patch.setattr(
        election,
        "outcome",
        lambda configuration, votes: right(configuration._replace(outgoing=()), votes),
    )


@mutant({"a commit is durable on a quorum"}, circumstances=CHURN)
def counts_learners_as_voters(patch: MonkeyPatch) -> None:
    """An entry is committed that only learners have, besides the leader."""
    right = replication.advance_commit

    def advance(replica: Any, leader: Any) -> None:
        voters, learners = leader.voters, replica.membership.active.learners
        leader.voters = counted = (*voters, *[leader.peers[each] for each in learners])
        right(replica, leader)
        if leader.voters is counted:  # the commit has not changed the configuration
            leader.voters = voters

    patch.setattr(replication, "advance_commit", advance)


@mutant({"a leader has the votes of a quorum"}, circumstances=CHURN)
def counts_votes_of_removed_replicas(patch: MonkeyPatch) -> None:
    """Candidates also ask replicas that were members once."""
    former: dict[ReplicaId, None] = {}

    def everybody(configuration: Configuration) -> tuple[ReplicaId, ...]:
        former.update(dict.fromkeys(voters_of(configuration)))
        return tuple(former)

    def count(configuration: Configuration, votes: Mapping[ReplicaId, bool]) -> ElectionOutcome:
        enough = sum(votes.values()) >= majority(len(configuration.voters))
        return ElectionOutcome.WON if enough else outcome(configuration, votes)

    patch.setattr(election, "voters_of", everybody)
    patch.setattr(election, "outcome", count)


@mutant({"the newest configuration is in force"}, circumstances=CHURN)
def keeps_configurations_that_were_cut(patch: MonkeyPatch) -> None:
    """A truncated configuration remains in effect (camunda#57393, canonical/raft#250)."""
    patch.setattr(RaftMembership, "truncate", lambda self, first: None)


@mutant({"one uncommitted configuration at a time"}, circumstances=CHURN)
def leaves_the_joint_configuration_too_early(patch: MonkeyPatch) -> None:
    """A new leader ends it before an entry of its own term is committed (camunda#60086)."""
    right = replication.lead

    def lead(replica: Any) -> None:
        right(replica)
        active = replica.membership.active
        if active.outgoing:
            changes._append(replica, replica.state, active._replace(outgoing=()))

    patch.setattr(replication, "lead", lead)


@mutant({"one uncommitted configuration at a time"}, circumstances=CHURN)
def changes_before_its_no_op_is_committed(patch: MonkeyPatch) -> None:
    """The single-server-change bug: two changes of different terms can both commit (copycat#23)."""
    right = changes.propose

    def propose(replica: Any, voters: Any, learners: Any) -> Entry:
        confirmed, replica.confirmed = replica.confirmed, True
        try:
            return right(replica, voters, learners)
        finally:
            replica.confirmed = confirmed

    patch.setattr(changes, "propose", propose)
    patch.setattr(changes, "_check_open", lambda replica, leader: None)
