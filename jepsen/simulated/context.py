"""The state that the clients of a simulated run share: the brokers, the clock and the history."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from jepsen.clients.client import AsyncClient
from jepsen.histories.operation import HEAL, INFO, NEMESIS, RUN, Op
from jepsen.simulated.system import SimSystem
from jepsen.workers import RunContext
from jepsen.workloads import share
from jepsen.workloads.workload import Workload
from partitions.testing.network import US


class ClientPool(NamedTuple):
    """The clients of a run."""

    size: int
    rate: float = 200.0
    """Operations per second of all clients together, if they completed immediately."""
    calm_s: float = 0.0
    """Additional time after the last fault, so that there is enough to check."""
    settings: Mapping[str, str] = MappingProxyType({})
    """Settings of the brokers."""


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
"""By kind of client."""
LOOK_S: Final = 0.05


class SimulatedContext(RunContext):
    """The state of one run."""

    def __init__(self, system: SimSystem, workload: Workload, pool: ClientPool) -> None:
        self.history: list[Op] = []
        self.pool = pool
        super().__init__(workload, pool.rate / pool.size, self.history.append)
        self.cluster = system.cluster
        self.resting = False
        """Clients are paused, so that idle groups hibernate."""
        self.in_force: dict[int, str] = {}
        """The current faults by their number in the schedule."""
        self.planned: frozenset[str] = frozenset()
        """The faults of the whole schedule, with their variants."""
        self.figures: dict[str, Any] = {}
        """What a background task adds to the verdict."""
        self.changed_us = 0
        """The time at which the last fault began or ended."""
        self._system = system
        self._began_us = 0

    def begin(self) -> None:
        """Start the history."""
        self._began_us = self.changed_us = self.now_us()
        self.record(INFO, NEMESIS, (RUN, None))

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

    def begin_fault(self, number: int, name: str, whom: Any) -> None:
        """Record the beginning of a fault."""
        self.record(INFO, NEMESIS, (name, None))
        self.record(INFO, NEMESIS, (name, whom))
        self.cluster.world.note(-1, "fault", name, whom)
        self.in_force[number] = name
        self.changed_us = self.now_us()

    def end_fault(self, number: int) -> None:
        """Record the end of a fault, and the heal after the last one."""
        self.cluster.world.note(-1, "end", self.in_force.pop(number))
        self.changed_us = self.now_us()
        if not self.in_force:
            self.record(INFO, NEMESIS, (HEAL, None))
            self.record(INFO, NEMESIS, (HEAL, "done"))
