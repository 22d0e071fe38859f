"""A fault that tests lease reads by electing another leader as early as possible.

A leader's lease relies on its followers' pledges not to vote for a while, and both expire almost at
the same time. A lease that is too long shows only if a new leader is elected as soon as the pledges
allow, and the old leader then gets a read. Random faults are too late by most of an election
timeout. So one attack takes these steps:

1. The leader's clock runs as slow as the options allow, and all others as fast. Links are fast,
   except for answers to the leader, which arrive late.
2. The leader starts a round of reads, and is then isolated from the others. The late answers still
   arrive.
3. The others campaign repeatedly, until one of them leads.
4. The new leader accepts a write, and the old one gets reads while it relies on its lease.
"""

from collections.abc import Callable
from functools import partial
from random import Random

from raftlog.testing.simulation.group import SimGroup
from raftlog.testing.simulation.replica import SimReplica
from raftlog.testing.simulation.workload import SimOperation, command
from raftlog.types import Role

STEP_US = 500
"""At this interval the fault that tests leader leases checks whether it can take its next step, and
makes a follower campaign again."""
LINK_US = (50, 200)
"""The range of packets' delays during the attack. Those to the old leader may be delayed
further."""
ROUND_TRIP_US = 5_000
"""The time to request a vote, make it durable and answer, unless disks are slow."""

IN_TIME = "leader elected within a round trip after a lease"
"""The coverage counter for elections so soon after the old leader's lease that they would reveal a
lease that is slightly too long."""

After = Callable[[int, Callable[[], None]], None]


class LeaseAttack:
    """Tries to make a deposed leader serve a stale read from its lease. One attack runs at a time.

    `after(wait_us, callback)` calls back later, unless the fault phase has ended.
    """

    def __init__(self, group: SimGroup, random: Random, after: After) -> None:
        self._group = group
        self._random = random
        self._after = after
        self._leader: SimReplica | None = None
        self.undisturbed = False
        """True while the nemesis must start no other fault, because a restart or a repaired link
        would spoil the attack."""
        self._term = 0
        self._end_us = self._lease_us = self._late_us = 0
        self._elected: SimReplica | None = None
        self._write: SimOperation | None = None

    def begin(self) -> None:
        """Start an attempt to make the current leader serve a stale read from its lease, by skewing
        clocks and link delays. Do nothing if an attempt is under way, or there is no running
        leader."""
        leader = self._group.leader()
        if self._leader is not None or leader is None or leader.process.paused:
            return
        self._leader, self._term = leader, leader.node.term
        self._elected = self._write = None
        self._lease_us = 0
        self.undisturbed = self._random.random() < 0.5
        election_us = self._group.options.timing.election_min_us
        self._late_us = int(
            self._random.choice((0, 0.3, 0.8)) * self._random.random() * election_us
        )
        self._end_us = self._group.reactor.now_us() + 4 * election_us
        if self._random.random() < 0.8:
            self._set_clocks(leader)
        self._set_links(leader)
        self._await_the_end_of_the_lease(leader)

    def _set_clocks(self, leader: SimReplica) -> None:
        most = self._group.options.drift_ppm
        for replica in self._group.replicas.values():
            if replica.alive:
                replica.process.set_drift(-most if replica is leader else most)

    def _set_links(self, leader: SimReplica) -> None:
        network, nodes = self._group.cluster.network, self._group.cluster.by_node
        for one in nodes:
            for other in nodes:
                late = self._late_us if other == leader.id.node else 0
                low, high = (late + delay for delay in LINK_US)
                network.degrade(one, other, delay_min_us=low, delay_max_us=high, loss=0.0, slow=0.0)

    # ---------------------------------------------------------------------------------- step 2

    def _await_the_end_of_the_lease(self, leader: SimReplica) -> None:
        """Wait until the leader's old lease has expired, because until then it answers reads
        without asking its followers."""
        if self._failed(leader):
            return
        if self._trusts(leader):
            self._after(STEP_US, lambda: self._await_the_end_of_the_lease(leader))
            return
        self._read(leader)
        trip_us = self._group.options.pass_us + 2 * LINK_US[1]
        answered_us = 2 * trip_us + self._late_us
        self._after(trip_us + self._some(1_000), lambda: self._silence(leader))
        self._after(answered_us + self._some(2_000), lambda: self._isolate(leader))
        self._press(leader)

    def _silence(self, leader: SimReplica) -> None:
        for node in self._group.cluster.by_node:
            if node != leader.id.node:
                self._group.cluster.network.cut(leader.id.node, node)

    def _isolate(self, leader: SimReplica) -> None:
        """Cut the network between `leader` and all other nodes, so that it cannot learn that they
        elect a new leader."""
        if self._leader is leader:
            self._group.cluster.network.isolate(leader.id.node, self._group.cluster.by_node)

    # --------------------------------------------------------------------------- steps 3 and 4

    def _press(self, leader: SimReplica) -> None:
        if self._failed(leader):
            return
        self._lease_us = max(self._lease_us, leader.node.lease_until_us)
        successor = self._group.leader()
        if successor is None or successor.node.term <= self._term:
            self._campaign(leader)
        elif self._elected is None:
            self._note_election(leader, successor)
        elif not self._trusts(leader):
            self._over()
            return
        else:
            self._write_and_read(leader, successor)
        self._after(STEP_US, lambda: self._press(leader))

    def _campaign(self, leader: SimReplica) -> None:
        """Make the running voter with the most up-to-date log, other than `leader`, start an
        election unless it is a candidate or leader already."""
        voters = [self._group.replicas[voter] for voter in leader.node.configuration.voters]
        able = [r for r in voters if r is not leader and r.alive and not r.process.paused]
        usurper = max(able, key=lambda r: (r.node.last_term, r.node.last_index), default=None)
        if usurper is not None and usurper.node.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
            usurper.process.enter(usurper.campaign)

    def _note_election(self, leader: SimReplica, successor: SimReplica) -> None:
        self._elected = successor
        if self._lease_us and leader.process.now_us() - self._lease_us <= ROUND_TRIP_US:
            self._group.checker.probes[IN_TIME] += 1

    def _write_and_read(self, leader: SimReplica, successor: SimReplica) -> None:
        if self._write is None or self._write.outcome == "fail":
            if successor.node.confirmed and not successor.process.paused:
                self._write = self._append(successor)
        elif self._write.outcome == "ok":
            self._read(leader)

    # ------------------------------------------------------------------------------ operations

    def _append(self, replica: SimReplica) -> SimOperation:
        operation = self._group.client_history.invoke(1)
        payload = command(operation, self._group.options.payload_bytes)
        answer = partial(self._group.client_history.finish, operation)

        def write() -> None:
            if not replica.write(payload, 1, answer):
                answer("fail", 0)

        replica.process.enter(write)
        return operation

    def _read(self, replica: SimReplica) -> None:
        operation = self._group.client_history.invoke(0)
        answer = partial(self._group.client_history.finish, operation)

        def ask() -> None:
            if not replica.ask(answer):
                answer("fail", 0)

        replica.process.enter(ask)

    # ------------------------------------------------------------------------------------- end

    def _some(self, most_us: int) -> int:
        return int(self._random.random() * most_us)

    def _trusts(self, leader: SimReplica) -> bool:
        """Return whether the Raft lease of `leader` is still valid by its own clock, so that it
        answers reads without asking its followers."""
        return leader.process.now_us() < leader.node.lease_until_us

    def _failed(self, leader: SimReplica) -> bool:
        """Return whether the attempt to provoke a stale read has to be given up, and end it if so:
        the old leader no longer leads or is paused, or the time limit has passed."""
        leads = leader.leads and leader.node.term == self._term and not leader.process.paused
        if leads and self._group.reactor.now_us() < self._end_us:
            return False
        self._over()
        return True

    def _over(self) -> None:
        self._leader = None
        self.undisturbed = False
        self._group.cluster.network.heal()
