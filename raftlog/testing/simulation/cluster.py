"""A simulated cluster: nodes, network, disks, clients and a nemesis, from one seed.

A run has three phases: faults, healing, and a check that the healed cluster serves requests. It
returns a `SeedResult` or raises: `Violation` for a broken invariant, any other exception for a
defect that an assertion found first.
"""

import gc
from collections import Counter
from dataclasses import dataclass
from random import Random

from raftlog.testing.invariants.history import Violation
from raftlog.testing.livelock import requiring_progress
from raftlog.testing.network import VirtualNetwork
from raftlog.testing.reactor import VirtualReactor
from raftlog.testing.simulation.connections import SimConnections
from raftlog.testing.simulation.environment import Packet
from raftlog.testing.simulation.group import SimGroup, totals
from raftlog.testing.simulation.nemesis import SimNemesis
from raftlog.testing.simulation.node import RaftWorld, SimNode
from raftlog.testing.simulation.options import SECOND_US, SimOptions
from raftlog.testing.simulation.trace import Trace

CONVERGE_WITHIN_US = 10 * SECOND_US
"""Once all faults are repaired, the simulated cluster must elect leaders, commit and agree within
this time."""


@dataclass(frozen=True, slots=True)
class SeedResult:
    """The counts from one simulated run in which every invariant held."""

    seed: int
    events: int
    """The simulation's event loop ran this many callbacks."""
    simulated_us: int
    commit: int
    """The number of committed entries, summed over all groups."""
    terms: int
    """The number of terms that had a leader, summed over all groups."""
    operations: Counter[str]
    probes: Counter[str]


class RaftSimulation(RaftWorld):
    """Simulates a Raft cluster under client load and faults, with every random choice determined by
    one seed."""

    def __init__(self, options: SimOptions, *, whole_trace: bool = False) -> None:
        reactor = VirtualReactor(options.seed)
        random = Random(f"network/{options.seed}")
        network: VirtualNetwork[Packet] = VirtualNetwork(reactor, random, options.quality)
        super().__init__(options, reactor, network, Trace(whole=whole_trace))
        self._clocks = Random(f"clocks/{options.seed}")
        self.connections = SimConnections(self)
        self.nemesis = SimNemesis(self, self.restart, Random(f"nemesis/{options.seed}"))
        for node in self.nodes.values():
            self.restart(node)
        for group in self.groups.values():
            group.open_to_clients()

    def found(self, error: Exception) -> None:
        """Fail the simulation with `error` once the current callback has returned."""

        def end() -> None:
            raise error

        self.reactor.call_soon(end)

    def crashed(self, node: SimNode) -> None:
        """Restart a node whose process ended by itself, like a service manager."""
        self.nemesis.restart_later(node)

    def connection(self, one: int, other: int) -> int:
        return self.connections.epoch(one, other)

    def disconnect(self, one: int, other: int) -> None:
        self.connections.close(one, other)

    def restart(self, node: SimNode) -> None:
        """Start a stopped node with a new clock."""
        most = self.options.drift_ppm
        node.start(self.nemesis.latency(node.id.node), self._clocks.randint(-most, most))
        self.connections.update()

    # ------------------------------------------------------------------------------------- run

    def run(self) -> SeedResult:
        """Run the simulation: inject faults, repair them all, and check that the cluster recovers.
        Raise Violation if an invariant breaks.

        Garbage collection is disabled meanwhile, because it took a sixth of the time.
        """
        resting = gc.isenabled()
        gc.disable()
        try:
            return self._run()
        finally:
            if resting:
                gc.enable()

    def _run(self) -> SeedResult:
        groups = list(self.groups.values())
        with requiring_progress(self.reactor, self.options.seed):
            self.reactor.run_until(self.options.fault_phase_us)
            self.nemesis.finish()
            self.note(-1, "healed")
            self._converge(groups)
        for group in groups:
            group.judge()
        for node in self.nodes.values():
            if node.alive:
                node.note_log()
        return SeedResult(
            self.options.seed,
            self.reactor.events,
            self.reactor.now_us(),
            sum(group.checker.history.commit for group in groups),
            sum(len(group.checker.history.leaders) for group in groups),
            totals(groups),
            self.probes,
        )

    def _converge(self, groups: list[SimGroup]) -> None:
        """Check that all replicas of the healed cluster agree, before and after a new write.

        The first check is needed because the write would repair a follower that its leader has
        failed to update, and hide that bug.
        """
        within_us = CONVERGE_WITHIN_US + sum(group.transfer_us() for group in groups)
        unequal = self._agree(groups, self.reactor.now_us() + within_us)
        limit = self.reactor.now_us() + within_us
        for group in groups:
            group.serves()
        if not self.reactor.run_until(lambda: all(g.served for g in groups), limit_us=limit):
            raise Violation("a healed cluster serves writes", self._state())
        if unequal := unequal or self._agree(groups, limit):
            raise Violation("a healed cluster converges", unequal)

    def _agree(self, groups: list[SimGroup], limit_us: int) -> str:
        """Stop the clients, and wait until the replicas agree. Return "" if they do, and otherwise
        their state as text."""
        for group in groups:
            group.stop_clients()
        if self.reactor.run_until(lambda: all(g.agreed() for g in groups), limit_us=limit_us):
            return ""
        return self._state()

    def _state(self) -> str:
        return "; ".join(group.state() for group in self.groups.values())
