"""The state that the clients of a simulated run share: the brokers, the clock and the history."""

import errno
import os
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from jepsen.clients.client import AsyncClient
from jepsen.histories.operation import HEAL, INFO, NEMESIS, RUN, Op
from jepsen.simulated.system import SimSystem
from jepsen.workloads import share
from jepsen.workloads.workers import RunContext
from jepsen.workloads.workload import Invocation, Workload
from partitions.testing.copies import Violation
from partitions.testing.network import US


class ClientPool(NamedTuple):
    """How many clients a workload has in a simulation, how fast they work, and which broker
    settings they need."""

    size: int
    rate: float = 200.0
    """Operations per second of all clients together, if they completed immediately."""
    calm_s: float = 0.0
    """The clients keep working for this long after the last fault, so that there is enough to
    check."""
    settings: Mapping[str, str] = MappingProxyType({})
    """Broker settings that these clients need."""


CLIENT_POOLS: Final = {
    "queue": ClientPool(9),
    "group": ClientPool(5),
    "txn": ClientPool(5, calm_s=5),
    "offsets": ClientPool(5, calm_s=3),
    "admin": ClientPool(5, 40.0),
    "share": ClientPool(9, calm_s=2, settings=share.SETTINGS),
    "delay": ClientPool(9, 150.0, calm_s=1),
    "table": ClientPool(5, calm_s=1, settings={"log.cleaner.backoff.ms": "300"}),
}
"""How many clients of each kind run, and at what rate."""
LOOK_S: Final = 0.05
FATAL: Final = {"disk-error": errno.EIO, "disk-full": errno.ENOSPC, "file-modes": errno.EACCES}
"""Faults that may make a broker exit. The exit is no anomaly if its error message names the errno
given here for a fault of the run."""


class SimulatedContext(RunContext):
    """The cluster, the history and the active faults of one workload in a simulated run."""

    def __init__(self, system: SimSystem, workload: Workload, pool: ClientPool) -> None:
        self.history: list[Op] = []
        self.pool = pool
        super().__init__(workload, pool.rate / pool.size, self.history.append)
        self.cluster = system.cluster
        self.resting = False
        """While this is True the clients pause, so that idle Raft groups hibernate."""
        self.in_force: dict[int, str] = {}
        """The names of the active faults, by their number in the schedule."""
        self.planned: frozenset[str] = frozenset()
        """All faults in the schedule, with their variants, as in `partition:one`."""
        self.beside: list[SimulatedContext] = []
        """The contexts of the other workloads in the same run. Faults are recorded in their
        histories too."""
        self.replicas_min = 1
        """Simulated cluster administrators keep at least this many replicas of each partition, and
        voters of the metadata quorum. It is 3 in runs that destroy or corrupt a broker's data, so
        that a majority survives."""
        self.usable = list(self.cluster.brokers)
        """Simulated cluster administrators may place replicas, and voters of the metadata quorum,
        only on the brokers with these node ids."""
        self.figures: dict[str, Any] = {}
        """Background tasks put their counts here, and the run's verdict reports them."""
        self.changed_us = 0
        """The time at which the last fault began or ended."""
        self._system = system
        self._began_us = 0

    def begin(self) -> None:
        """Record the start of the run in the history, whose times count from now."""
        for each in (self, *self.beside):
            each._began_us = each.changed_us = self.now_us()
        self.record(INFO, NEMESIS, (RUN, None))

    def record(self, kind: str, process: int | str, wanted: Invocation, error: Any = None) -> None:
        super().record(kind, process, wanted, error)
        if process == NEMESIS:
            for each in self.beside:
                each.record(kind, process, wanted, error)

    def now_us(self) -> int:
        """Microseconds since the start of the simulation."""
        return self.cluster.reactor.now_us()

    def now_ns(self) -> int:
        return (self.now_us() - self._began_us) * 1000

    async def pause(self, seconds: float) -> None:
        await self.cluster.sleep(int(seconds * US))

    async def rest(self, seconds: float) -> None:
        await self.pause(seconds)
        while self.resting and not self.healed:
            await self.pause(LOOK_S)

    def new_client(self, number: int) -> AsyncClient:
        return self._system.client(self.workload.client, number)

    # --- faults

    def has_planned(self, *kinds: str) -> bool:
        """Return whether this simulation is scheduled to inject one of these kinds of fault.
        Variants count too: `partition` matches `partition:one`."""
        return any(name.partition(":")[0] in kinds for name in self.planned)

    def check_processes(self) -> None:
        """Raise Violation if a Raft group has refused a peer's message, or if a broker has exited
        and no planned fault explains it."""
        for address, fault in self.cluster.world.bad_messages[:1]:
            raise Violation("PeerFault", f"at address {address}: {fault}")
        excuses = [os.strerror(code) for kind, code in FATAL.items() if self.has_planned(kind)]
        for address, reason in self.cluster.world.endings:
            if not any(excuse in reason for excuse in excuses):
                raise Violation("ended", f"the broker at address {address} has exited: {reason}")

    def begin_fault(self, number: int, name: str, whom: Any) -> None:
        """Record the beginning of a fault."""
        self.record(INFO, NEMESIS, (name, None))
        self.record(INFO, NEMESIS, (name, whom))
        self.cluster.world.note(-1, "fault", name, whom)
        self.in_force[number] = name
        self.changed_us = self.now_us()

    def end_fault(self, number: int) -> None:
        """Record that the fault with this number has ended. If no other fault is active, also
        record a `heal` in the history."""
        self.cluster.world.note(-1, "end", self.in_force.pop(number))
        self.changed_us = self.now_us()
        if not self.in_force:
            self.record(INFO, NEMESIS, (HEAL, None))
            self.record(INFO, NEMESIS, (HEAL, "done"))
