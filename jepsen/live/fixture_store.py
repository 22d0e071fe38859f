"""The members of the fixture `metadata_store`, with faults on request."""

from __future__ import annotations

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
    """Three members in processes of their own, which are named by their addresses. Methods block,
    and raise TimeoutError if the members do not get there."""

    def __init__(self, system: StoreSystem, stack: ExitStack) -> None:
        """`stack` closes the connections."""
        self.system = system
        self.addresses = [system.for_clients(node) for node in NODES]
        """For the program that is tested."""
        direct = [system.links.listens_at(node, system.clients[node]) for node in NODES]
        self.client = stack.enter_context(blocking.connect(*direct, timeout=READY_S))
        """For the test itself: it is never cut off from a member."""
        self._members = {
            node: stack.enter_context(blocking.connect(address, timeout=READY_S))
            for node, address in zip(NODES, direct, strict=True)
        }
        self._cuts: dict[object, set[int]] = {}
        """The members that each cut separates from the others."""

    def leader(self) -> str:
        """The member that leads, once all that are not cut off agree on it."""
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
        """End a lease now, with its keys: this one, or that of the holder of a lock or an election,
        or that of a key."""
        if isinstance(what, str):
            found = self.client.leader(what) or self.client.get(what)
            if found is None or not found.lease:
                raise ValueError(f"nobody holds {what!r}, and it is no key with a lease")
            what = found.lease
        self.client.revoke(int(what))

    def cut_off(self, member: str) -> AbstractContextManager[object]:
        """Cut a member off from the others, until `heal` or the end of the `with` statement. Its
        clients still reach it."""
        if member not in self.addresses:
            raise ValueError(f"{member!r} is none of the members {', '.join(self.addresses)}")
        return self._cut(NODES[self.addresses.index(member)])

    def cut_off_clients(self) -> AbstractContextManager[object]:
        """The same for the program that is tested: it reaches no member, and they go on."""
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
        """Cut the leader off until the others have elected a new one, which is returned."""
        with self.cut_off(self.leader()):
            self.leader()
        return self.leader()

    def heal(self) -> None:
        """End all cuts, and return when all members know their leader."""
        for cut in list(self._cuts):
            self._end(cut)
        self.leader()


@contextmanager
def store_cluster(directory: Path) -> Iterator[StoreCluster]:
    """A new, empty store, with its data and logs in `directory`. Raises Unsuitable."""
    if reason := missing():
        raise Unsuitable(reason)
    with open_proxies(len(NODES)) as links, ExitStack() as stack:
        system = StoreSystem(directory, links, NODES)
        stack.callback(system.stop)
        system.start()
        cluster = StoreCluster(system, stack)
        cluster.client.delete(prefix="")
        yield cluster
