"""The fault that replaces a member of the cluster by a new, empty one."""

from collections.abc import Mapping
from typing import Any

from jepsen.clients.client import Failed, Unknown
from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import shuffled
from jepsen.systems.system import System


class Replace(Fault):
    """A node is lost with its disk, and a new one takes its place."""

    @classmethod
    def prepare(cls, system: System) -> str:
        if len(system.nodes) == 1:
            return "there must be other nodes with the data"
        return system.no_replacements

    def begin(self, system: System) -> Any:
        """Replace one node by a new, empty one, and return `[node]`. If the request fails, return
        `[node, reason]`; the replacement is then retried when the faults are healed."""
        return self.repeat(system, shuffled(system, self.random, leader_first=False))

    def moved(self, targets: Any, successors: Mapping[int, int]) -> Any:
        return [successors[targets[0]]]

    def repeat(self, system: System, targets: Any) -> Any:
        node = system.disks.rotten  # the others must keep their data
        if node is None:
            node = targets[0]
        self._node, self._erased, self._evidence = node, system.disks.erased[node], UNCHECKED
        try:
            system.replace(node)
        except (Failed, Unknown) as error:  # other nodes may be partitioned or down
            self._evidence = Evidence(False, f"the request failed: {error}")
            return [node, str(error)]
        return [node]

    def evidence(self, system: System) -> Evidence:
        if system.disks.erased[self._node] > self._erased:
            return Evidence(True, f"node {self._node} was started again without its files")
        return self._evidence
