"""The fault that transfers leadership between healthy nodes."""

from collections.abc import Hashable
from typing import Any

from jepsen.clients.client import Failed, Unknown
from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import leaders, shuffled
from jepsen.systems.system import System


class TransferFault(Fault):
    """The current leader transfers its leaderships to other nodes, again and again."""

    changes_s = 2.0

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.no_transfers

    def begin(self, system: System) -> Any:
        """Ask the leading node to transfer its leaderships to other nodes. Return `[node]`, or
        `[node, reason]` if the request failed."""
        self._evidence = UNCHECKED
        self._asked: dict[Hashable, int] = {}
        """Maps each partition whose leadership should have moved to its former leader."""
        return self._transfer(system)

    def change(self, system: System) -> None:
        self.observe(system)
        self._transfer(system)

    def _transfer(self, system: System) -> list[Any]:
        node = shuffled(system, self.random, leader_first=True)[0]
        before = {} if self._evidence.had_effect else leaders(system)
        refused = self._ask(system, node)
        if refused and self._evidence.had_effect is None:
            self._evidence = Evidence(False, f"the request failed: {refused[0]}")
        elif not refused and any(before.values()):
            self._evidence = Evidence(False, "no leadership was seen to move")
            self._asked |= {key: node for key, leader in before.items() if leader == node}
        return [node, *refused]

    def observe(self, system: System) -> None:
        if self._asked and not self._evidence.had_effect:
            now = leaders(system)
            if moved := sum(now.get(key) not in (None, node) for key, node in self._asked.items()):
                self._evidence = Evidence(True, f"leaderships that moved: at least {moved}")

    def end(self, system: System) -> None:
        self._ask(system, None)

    def _ask(self, system: System, node: int | None) -> list[str]:
        try:
            system.hand_over(node)
        except (Failed, Unknown) as error:  # other nodes may be partitioned or down
            return [str(error)]
        return []
