"""The key-value store behind the pytest fixture `metadata_store`, with faults on request."""

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Final, SupportsInt

from jepsen.clients.client import Unsuitable
from jepsen.faults.network import between
from jepsen.links.links import CLIENT
from jepsen.links.proxies import missing, open_proxies
from jepsen.systems.processes import POLL_S, READY_S
from jepsen.systems.store import StoreSystem
from metadata import blocking

NODES: Final = (1, 2, 3)


class StoreCluster:
    """A key-value store of three members, each in its own process and identified by its address.

    The methods block, and raise TimeoutError if the members do not elect a leader in time.
    """

    def __init__(self, system: StoreSystem, stack: ExitStack) -> None:
        """Connect to the members of the running key-value store `system`. The connections are
        closed when `stack` closes."""
        self.system = system
        self.addresses = [system.for_clients(node) for node in NODES]
        """The program under test connects to these addresses, which lead through links that can be
        cut."""
        direct = [system.links.listens_at(node, system.clients[node]) for node in NODES]
        self.client = stack.enter_context(blocking.connect(*direct, timeout=READY_S))
        """The test can inspect and change the key-value store through this client. It connects
        directly to the members, so injected network faults never cut it off."""
        self._members = {
            node: stack.enter_context(blocking.connect(address, timeout=READY_S))
            for node, address in zip(NODES, direct, strict=True)
        }
        self._cuts: dict[object, set[int]] = {}
        """For each network partition that is in force, this holds the members (or the clients) that
        it isolates."""

    def leader(self) -> str:
        """Wait until all members that are not cut off agree on a leader, and return its address."""
        nodes = set(NODES).difference(*self._cuts.values())
        if 2 * len(nodes) <= len(NODES):
            raise ValueError("there is no leader while a majority of the members is cut off")
        deadline = time.monotonic() + READY_S
        while time.monotonic() < deadline:
            found = {node: self._members[node].status() for node in nodes}
            for node, status in found.items():
                if all(each.leader == status.member for each in found.values()):
                    return self.system.for_clients(node)
            time.sleep(POLL_S)
        raise TimeoutError(f"the members elect no leader: see the logs in {self.system.directory}")

    def expire(self, what: str | SupportsInt) -> None:
        """Expire a lease now, which deletes its keys.

        `what` is a lease, the name of a lock or an election (for its holder's lease), or a key with
        a lease.
        """
        if isinstance(what, str):
            found = self.client.leader(what) or self.client.get(what)
            if found is None or not found.lease:
                raise ValueError(f"nobody holds {what!r}, and it is not a key with a lease")
            what = found.lease
        self.client.revoke(int(what))

    def cut_off(self, member: str) -> AbstractContextManager[object]:
        """Cut a member off from the others, until `heal` or the end of the `with` statement. Its
        clients still reach it."""
        if member not in self.addresses:
            raise ValueError(f"{member!r} is not one of the members {', '.join(self.addresses)}")
        return self._cut(NODES[self.addresses.index(member)])

    def cut_off_clients(self) -> AbstractContextManager[object]:
        """Cut the program under test off from all members, until `heal` or the end of the `with`
        statement.

        The members still reach each other.
        """
        return self._cut(CLIENT)

    def _cut(self, node: int) -> AbstractContextManager[object]:
        cut = ExitStack()
        self._cuts[cut] = {node}
        self.system.links.disturb("cut", between([node], NODES), cut)
        cut.callback(self._end, cut)
        return cut

    def _end(self, cut: object) -> None:
        self._cuts.pop(cut, None)
        self.system.links.disturb("cut", (), cut)

    def change_leader(self) -> str:
        """Cut the leader off until the others have elected a new one, and return the new one's
        address."""
        with self.cut_off(self.leader()):
            self.leader()
        return self.leader()

    def heal(self) -> None:
        """End all network partitions, and return when all members of the key-value store know their
        leader."""
        for cut in list(self._cuts):
            self._end(cut)
        self.leader()


@contextmanager
def store_cluster(directory: Path) -> Iterator[StoreCluster]:
    """Run a new, empty cluster of quorate's key-value store for the duration of a `with` block,
    with its data and logs in `directory`.

    Raise Unsuitable if this machine cannot run the TCP proxies through which network faults are
    injected.
    """
    if reason := missing():
        raise Unsuitable(reason)
    with open_proxies(len(NODES)) as links, ExitStack() as stack:
        system = StoreSystem(directory, links, NODES)
        stack.callback(system.stop)
        system.start()
        cluster = StoreCluster(system, stack)
        cluster.client.delete(prefix="")
        yield cluster
