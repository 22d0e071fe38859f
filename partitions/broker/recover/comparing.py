"""Compares the surviving replicas of a Raft group, and finds the most up-to-date one."""

from collections.abc import Sequence
from typing import NamedTuple

from metadata.cluster.quorum.groups import STORE_GROUP
from partitions.broker.recover.copies import LocalReplica
from partitions.broker.recover.report import RecoveryReport
from raftlog.core.membership import voters_of
from raftlog.core.quorum import ElectionOutcome, majority, outcome
from raftlog.errors import Misconfigured
from raftlog.types import METADATA_GROUP, Configuration, ReplicaId


class ReplicaComparison(NamedTuple):
    """How this directory's replica of one Raft group compares with the other survivors'."""

    copy: LocalReplica
    """The replica in the directory on which the command runs."""
    best: tuple[int, ...]
    """The brokers with the most up-to-date replica; this one first, if it is among them."""
    best_rank: tuple[int, int]
    """The (term, index) of that replica's last entry."""
    present: tuple[ReplicaId, ...]
    """The voters whose intact replicas were compared."""
    configuration: Configuration
    """The newest one in the most up-to-date replica."""
    preferred: int | None = None
    """If set, this other broker has an equally up-to-date replica, and the operator has to force
    that one instead."""

    @property
    def needed(self) -> int:
        """The number of voters that make a majority. During a change of voters, it counts the new
        ones."""
        return majority(len(self.configuration.voters))

    @property
    def worse(self) -> bool:
        """Whether another surviving broker has a more up-to-date replica of the Raft group than
        this broker."""
        return self.best_rank > self.copy.rank

    @property
    def majority(self) -> bool:
        """Whether the surviving brokers' replicas form a majority of the Raft group's voters. If
        so, the group continues when these brokers are started, and nothing is lost.

        During a change of voters, this requires a majority of the old ones as well.
        """
        votes = dict.fromkeys(self.present, True)
        return outcome(self.configuration, votes) is ElectionOutcome.WON


def compare(
    mine: RecoveryReport, others: Sequence[tuple[str, RecoveryReport]], groups: Sequence[int]
) -> list[ReplicaComparison]:
    """Compare this data directory's replica of each of the Raft groups `groups` with those of the
    other surviving brokers.

    `others` are pairs of a file name and a broker's report on its replicas. Raises Misconfigured if
    a report is of this directory or of another cluster, has another recovery id, or shows that its
    broker has had a forced recovery already.
    """
    for name, other in others:
        _check(mine, name, other)
    reports = [mine, *(other for _, other in others)]
    found = []
    for group in groups:
        copies = [(each.properties.replica, _intact(each, group)) for each in reports]
        held = [(replica, copy) for replica, copy in copies if copy is not None]
        own = next(copy for copy in mine.copies if copy.group == group)
        found.append(_compare(own, held)._replace(preferred=_preferred(own, reports)))
    return found


def _compare(
    own: LocalReplica, held: Sequence[tuple[ReplicaId, LocalReplica]]
) -> ReplicaComparison:
    best = max([copy for _, copy in held], key=lambda copy: copy.rank, default=own)
    voters = voters_of(best.configuration)
    return ReplicaComparison(
        own,
        tuple([replica.node for replica, copy in held if copy.rank == best.rank]),
        best.rank,
        tuple([replica for replica, _ in held if replica in voters]),
        best.configuration,
    )


def _preferred(own: LocalReplica, reports: Sequence[RecoveryReport]) -> int | None:
    """Return the node id of another surviving broker whose replica is as up to date as `own`, and
    should be made the Raft group's only voter instead. Return None if there is none.

    Every survivor must make the same choice: a voter's replica, and then the one on the lowest node
    id. The metadata log and the key-value store are recovered on the same broker, so a tie in one
    is decided by the other.
    """

    def merit(report: RecoveryReport) -> tuple[bool, list[tuple[int, int]], int]:
        together = (METADATA_GROUP, STORE_GROUP) if own.topic is None else ()
        copies, me = [_intact(report, group) for group in together], report.properties.replica
        return own.votes(me), [each.rank if each else (0, 0) for each in copies], -me.node

    copies = [(each, _intact(each, own.group)) for each in reports]
    equal = [each for each, copy in copies if copy and copy.rank == own.rank and not own.offline]
    first = max(equal, key=merit, default=reports[0])
    return None if first is reports[0] else first.properties.node_id


def _intact(report: RecoveryReport, group: int) -> LocalReplica | None:
    return next((c for c in report.copies if c.group == group and not c.offline), None)


def _check(mine: RecoveryReport, name: str, other: RecoveryReport) -> None:
    if other.properties.cluster_id != mine.properties.cluster_id:
        raise Misconfigured(
            f"{name} belongs to cluster {other.properties.cluster_id!r}, not to this one"
        )
    if other.properties.replica == mine.properties.replica:
        raise Misconfigured(
            f"{name} is this directory's own report: use only those of the other brokers"
        )
    if other.properties.recovery != mine.properties.recovery:
        raise Misconfigured(
            f"{name} belongs to another side of a forced recovery: its recovery id differs from "
            "this directory's"
        )
    if other.forced:
        raise Misconfigured(
            f"{name}'s broker has had a forced recovery already: run this command with --follow "
            "and that report, or the two brokers will continue as separate clusters"
        )
