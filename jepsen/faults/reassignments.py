"""The fault that reassigns partitions to other nodes."""

from collections.abc import Hashable
from contextlib import suppress
from typing import Any

from jepsen.clients.client import Failed, Unknown
from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.faults.schedule import Fault
from jepsen.systems.system import System


class Reassign(Fault):
    """Partitions move to two or three random nodes, again and again."""

    changes_s = 1.0

    @classmethod
    def prepare(cls, system: System) -> str:
        if len(system.nodes) == 1:
            return "there must be other nodes for the partitions"
        return system.no_reassignments

    def begin(self, system: System) -> Any:
        """Start the fault by asking the system to move some partitions to random nodes. Return a
        list with the reason if the request failed, and else an empty one."""
        self._evidence = UNCHECKED
        self._before: dict[Hashable, set[int]] = {}
        return self._move(system)

    def change(self, system: System) -> None:
        self.observe(system)
        self._move(system)

    def _move(self, system: System) -> list[str]:
        self._before = self._before or _replicas(system)
        try:
            system.reassign(self.random)
        except (Failed, Unknown) as error:  # other nodes may be partitioned or down
            if self._evidence.had_effect is None:
                self._evidence = Evidence(False, f"the request failed: {error}")
            return [str(error)]
        if self._before and not self._evidence.had_effect:
            self._evidence = Evidence(False, "no partition was seen on other nodes")
        return []

    def observe(self, system: System) -> None:
        if self._before and not self._evidence.had_effect:
            now = _replicas(system)
            if moved := sum(now.get(key, nodes) != nodes for key, nodes in self._before.items()):
                self._evidence = Evidence(True, f"partitions that moved: at least {moved}")


def _replicas(system: System) -> dict[Hashable, set[int]]:
    with suppress(Failed, Unknown):
        if hasattr(system, "current_replicas"):
            return {key: set(nodes) for key, nodes in system.current_replicas().items()}
    return {}
