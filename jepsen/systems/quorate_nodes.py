"""The base class of systems whose nodes run `quorate`, as released or with deliberate bugs."""

from collections.abc import Sequence
from typing import Final

from jepsen.systems.processes import Processes
from raftlog import launcher

QUORATE: Final = tuple(launcher.quorate())


class QuorateNodes(Processes):
    """The base of systems whose nodes run quorate, and so can have failing disks and mutants."""

    no_disk_faults = ""
    mutants: Sequence[str] = ()
    """Names of deliberate bugs to start the nodes with."""
    program: Sequence[str] = QUORATE
    """The command line that runs `quorate` without deliberate bugs."""

    def quorate(self, node: int, *arguments: str) -> list[str]:
        """Return the command line that runs `quorate` with these arguments on a node. If the test
        uses deliberate bugs or disk faults, the command goes through the wrapper `jepsen.mutants`,
        which installs them."""
        broken = [*self.disks.arguments(node), *self.mutants]
        if not broken:
            return [*self.program, *arguments]
        return launcher.command("jepsen.mutants", *broken, "--", *arguments)
