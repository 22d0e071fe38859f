"""What clients are told: mistakes with answers and reads."""

from typing import Any

from pytest import MonkeyPatch

from raftlog.core import reads, transfer
from raftlog.core.replica import RaftReplica
from raftlog.core.timing import Timing
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation import replica as host
from tests.raftlog.sim.mutants.table import FAST_AND_SLOW, LEASES, mutant


@mutant({"no acknowledged write is lost", "linearizable"}, fault=2)
def answers_clients_before_commit(patch: MonkeyPatch) -> None:
    """The host acknowledges a write when it is proposed."""
    right = host.SimReplica.write

    def write(self: Any, payload: bytes, span: int, answer: Any) -> bool:
        base = self.node.next_offset
        accepted = right(self, payload, span, lambda outcome, base: None)
        if accepted:
            answer("ok", base)
        return accepted

    patch.setattr(host.SimReplica, "write", write)


@mutant({"only what is committed is applied"}, fault=8)
def shows_what_is_not_committed(patch: MonkeyPatch) -> None:
    """The host applies and serves what is in its log (a high watermark before the commit)."""
    right = host.SimReplica.committed

    def committed(self: Any, index: int, offset: int) -> None:
        right(self, self.directory.visible.last_index, offset)

    patch.setattr(host.SimReplica, "committed", committed)


@mutant({"linearizable"}, circumstances=LEASES)
def pledges_nothing(patch: MonkeyPatch) -> None:
    """A follower that has answered a read round may vote for others at once."""
    patch.setattr(RaftReplica, "pledge", lambda self: None)


@mutant({"linearizable"}, circumstances=LEASES)
def counts_its_lease_from_the_answer(patch: MonkeyPatch) -> None:
    """The lease starts with the responses of a quorum, not with the start of the round."""
    right = reads._answer

    def answer(replica: Any, leader: Any) -> None:
        before = leader.lease_until_us
        right(replica, leader)
        if leader.lease_until_us != before:
            leader.lease_until_us = replica.now_us + replica.timing.lease_us

    patch.setattr(reads, "_answer", answer)


@mutant({"linearizable"}, circumstances=FAST_AND_SLOW)
def takes_all_clocks_for_equal(patch: MonkeyPatch) -> None:
    """The lease is as long as the promises, as if all clocks ran at the same speed."""
    patch.setattr(Timing, "lease_us", property(lambda timing: timing.election_min_us))


@mutant(
    {"linearizable"},
    circumstances={
        **LEASES,
        "groups": 1,
        "faults": ("transfer",),
        "sync_max_us": 400,
        "quality": LinkQuality(slow=0.2, slow_factor=200),
    },
)
def keeps_its_lease_while_it_hands_over(patch: MonkeyPatch) -> None:
    """The target's campaign overrides the promises behind the lease (etcd#12704, tikv#964)."""
    right = transfer.advance

    def advance(replica: Any, leader: Any, progress: Any) -> None:
        until = leader.lease_until_us
        right(replica, leader, progress)
        leader.lease_until_us, leader.lease_void = until, False

    patch.setattr(transfer, "advance", advance)
