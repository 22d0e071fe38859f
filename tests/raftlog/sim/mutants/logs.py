"""What is replicated and committed: mistakes with acks, truncation and snapshots."""

from typing import Any

from pytest import MonkeyPatch

from raftlog.core import following, heartbeats, replication
from raftlog.core.node import Node
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import RaftLeader
from raftlog.messages import Heartbeat
from tests.raftlog.sim.mutants.table import LATE_PACKETS, mutant


@mutant({"a matching suffix is never cut"})
def cuts_matching_suffixes(patch: MonkeyPatch) -> None:
    """Every append replaces everything after its previous entry, even if it is delayed."""

    def store(replica: Any, state: Any, entries: Any) -> None:
        log = replica.log
        if entries[0].index <= log.commit:
            return
        if entries[0].index <= log.last_index:
            replica.truncate(entries[0].index)
        for entry in entries:
            log.append(entry)

    patch.setattr(following, "_store", store)


@mutant({"committed entries never change"})
def commits_an_unverified_tail(patch: MonkeyPatch) -> None:
    """Heartbeats have the leader's commit index, even if the follower's log may differ."""

    def beat(replica: Any, leader: RaftLeader, progress: Any) -> None:
        context = leader.reads.last_round if leader.reads.rounds else 0
        replica.send(progress.replica, Heartbeat(replica.term, replica.log.commit, context))

    patch.setattr(heartbeats, "beat", beat)


@mutant({"match rests on acknowledgements of the leader's own term"}, circumstances=LATE_PACKETS)
def believes_old_acks(patch: MonkeyPatch) -> None:
    """Replies of earlier terms count."""
    right = Node._receive_reply

    def receive(self: Node, sender: Any, message: Any) -> None:
        right(self, sender, message._replace(term=max(message.term, self.term)))

    patch.setattr(Node, "_receive_reply", receive)


@mutant({"a healed cluster converges", "a healed cluster serves writes"})
def never_asks_again(patch: MonkeyPatch) -> None:
    """A lost append stays lost."""
    patch.setattr(replication, "on_heartbeat_reply", lambda replica, leader, progress, reply: None)


@mutant(
    {
        "a commit is durable on a quorum",
        "match never passes the matching prefix",
        "nothing is acknowledged before it is durable",
        "snapshot <= applied <= committed <= last",
    }
)
def believes_completions_of_what_was_cut(patch: MonkeyPatch) -> None:
    """A sync of a truncated entry counts for the entry that replaced it (ABA)."""

    def truncate(self: Any, first: int) -> None:
        self.log.truncate(first)
        self.membership.truncate(first)

    patch.setattr(RaftReplica, "truncate", truncate)
