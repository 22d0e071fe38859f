"""Follows a system's leaders, to tell whether a partition or a pause has outlasted a failover.

A change of leaders alone does not show that: a kill, a transfer, or the election after the heal of
a total partition changes them too. So a failover counts only under a single partition or pause that
has hit the former leader. The new leader must be named while the fault lasts. If the other nodes
were a majority, it may also be named just after the heal: an adapter may have asked the wrong node.

A correct system may keep its leader across a partial cut, such as a bridge. If the user has chosen
only such faults, it is enough that one lasts for the adapter's `failover_s`.
"""

from collections.abc import Collection, Hashable, Mapping, Sequence
from contextlib import suppress
from math import inf
from threading import Lock
from typing import Final, cast

import trio

from jepsen.faults.schedule import FAILOVER_KINDS, FaultSet, failover_fault, forces_failover
from jepsen.faults.targets import leaders
from jepsen.live.leaders import ASK_S, GuardedSystem
from jepsen.live.user_errors import failover_of
from jepsen.systems.system import System

LOOK_S: Final = 1.0
LATE_LOOKS: Final = 4
"""After a fault that should have caused a failover, the adapter is asked this many more times."""


class LeaderChangeWatch:
    """Asks a system for its leaders, until one has changed and any needed failover was seen."""

    def __init__(self, system: System, faults: Sequence[str]) -> None:
        self.fault = failover_fault(faults) if len(system.nodes) > 1 else None
        """The fault that has to outlast a failover, if the selected `faults` have one."""
        self.has_changed = False
        self.failed_over = trio.Event()
        self.failover_s: float | None = None
        """How long the failover took, if it was seen while its fault lasted."""
        self.has_waited = False
        """Whether a fault that awaits a failover has hit a leader."""
        self.guarded = GuardedSystem(system, ASK_S)
        self.system = cast("System", self.guarded)
        self._first: dict[Hashable, int] = {}
        self._current: Mapping[Hashable, int] = {}
        self._hit: dict[Hashable, int] = {}
        """The leaders whose replacement would now count as a failover."""
        self._is_majority_spared = False
        self._outlasts_at = inf
        """When the partial cut that is in force will have lasted for `failover_s`."""
        self._asking = Lock()

    @property
    def knows_any(self) -> bool:
        """Whether the system has ever named a leader."""
        return bool(self._first)

    @property
    def needs_failover(self) -> bool:
        """Whether a fault still has to outlast a failover, if the system has a leader."""
        return self.fault is not None and not self.failed_over.is_set()

    @property
    def lacks_failover(self) -> bool:
        """Whether the system has a leader, and the run has yet to see it fail over."""
        return self.knows_any and self.needs_failover

    @property
    def expects_failover(self) -> bool:
        """Whether the failover that the run lacks can come from the latest fault."""
        return self.lacks_failover and bool(self._hit)

    def is_test(self, fault_set: FaultSet) -> bool:
        """Return whether these faults are meant to outlast a failover."""
        return fault_set.awaits_failover or list(fault_set.faults) == [self.fault]

    def leading_nodes(self) -> list[int]:
        """List the nodes that led anything, such as a partition, when they were last asked."""
        return [node for node in self.system.nodes if node in self._current.values()]

    async def look(self) -> None:
        """Ask the system for its leaders once, unless that can show nothing new."""
        if self.has_changed and not self.lacks_failover:
            return
        self._current = await trio.to_thread.run_sync(self._ask, abandon_on_cancel=True)
        if any(self._current.get(key, former) != former for key, former in self._hit.items()):
            self.failed_over.set()

    def fault_began(self, fault_set: FaultSet, isolated: Collection[int]) -> None:
        """Note new faults. `isolated` has the nodes that are paused, or reach no majority."""
        name, *others = fault_set.faults
        nodes = len(self.system.nodes)
        spares_none = len(isolated) == nodes > 2  # Of two nodes, each lacks a majority.
        self._hit = {}
        if name.partition(":")[0] in FAILOVER_KINDS and not others and not spares_none:
            # A partition's leader is a broker's id, which need not be the number of its node.
            self._hit = dict(self._current)
            if isolated and self._hit.get(None) not in isolated:
                self._hit.pop(None, None)
        self._is_majority_spared = 0 < 2 * len(isolated) < nodes
        self.has_waited |= fault_set.awaits_failover and bool(self._hit)
        if self.is_test(fault_set) and not forces_failover(name):
            self._outlasts_at = trio.current_time() + (failover_of(self.system) or inf)

    def heal_begins(self) -> None:
        if trio.current_time() >= self._outlasts_at:
            self.failed_over.set()
        self._outlasts_at = inf
        if not self._is_majority_spared:
            self._hit = {}

    async def keep_looking(self) -> None:
        """Keep asking the system for its leaders while a fault lasts. Asking only afterwards could
        miss a change, since the former leader may lead again by then.

        A call that waits for a paused node is abandoned, so that it does not prolong the fault.
        """
        began = trio.current_time()
        while self.lacks_failover or not self.has_changed:
            await trio.sleep(LOOK_S)
            was_seen = self.failed_over.is_set()
            await self.look()
            if self.failed_over.is_set() and not was_seen:
                self.failover_s = trio.current_time() - began

    async def look_after_heal(self, fault_set: FaultSet) -> None:
        """Give the node that the adapter asks a moment to learn of a failover that it missed."""
        if self.expects_failover:
            await self.look()
        for _ in range(LATE_LOOKS if self.is_test(fault_set) else 0):
            if self.expects_failover:
                await trio.sleep(LOOK_S)
                await self.look()
        self._hit = {}

    def _ask(self) -> dict[Hashable, int]:
        found: dict[Hashable, int] = {}
        with self._asking, suppress(Exception):  # The answer may have any shape.
            named = dict(leaders(self.system))
            if None not in named:
                named[None] = self.system.leader()
            found = {key: node for key, node in named.items() if isinstance(node, int)}
            for key, node in found.items():
                self.has_changed |= self._first.setdefault(key, node) != node
        return found
