"""The key-value store behind the pytest fixture `metadata_store`, with faults on request."""

import os
import time
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cached_property, partial
from pathlib import Path
from typing import Final, SupportsInt
from uuid import uuid4

from jepsen.clients.client import Unsuitable
from jepsen.faults.network import between
from jepsen.links.links import CLIENT
from jepsen.links.proxies import missing, open_proxies
from jepsen.live import fixture_member
from jepsen.systems.processes import POLL_S, READY_S
from jepsen.systems.store import StoreSystem
from metadata import blocking
from raftlog import launcher
from raftlog.addresses import split
from raftlog.disk.properties import DIRECTORY_ID_BYTES, Voter
from raftlog.host import format_directory
from raftlog.types import ReplicaId

NODES: Final = (1, 2, 3)


class StoreMembers(StoreSystem):
    """Three processes of `fixture_member`, in which each `start` creates a new store."""

    @cached_property
    def _control_ports(self) -> dict[int, int]:
        return {node: self.free_port() for node in self.nodes}

    def direct(self, node: int) -> str:
        """Return the address at which a member listens, which no cut affects."""
        return self.links.listens_at(node, self.clients[node])

    def command(self, node: int) -> list[str]:
        where = str(self.directory / str(node)), self.for_clients(node), self.direct(node)
        return launcher.command(fixture_member.__name__, *where, str(self._control_ports[node]))

    def tell(self, command: fixture_member.Command, nodes: Iterable[int]) -> None:
        """Have these nodes carry out a command together. Raises Unsuitable if one fails."""
        with ExitStack() as stack:
            try:
                sent = [
                    stack.enter_context(fixture_member.send(self._control_ports[node], command))
                    for node in nodes
                ]
                problem = "" if all(map(fixture_member.is_done, sent)) else "it has ended"
            except OSError as error:
                problem = str(error)
        if problem:
            raise Unsuitable(
                f"a member cannot {command} ({problem}): see the logs in {self.directory}"
            )

    def start(self) -> None:
        """Create an empty store, and begin its first election."""
        voters = [
            Voter(node, os.urandom(DIRECTORY_ID_BYTES), *split(self.for_clients(node)))
            for node in self.nodes
        ]
        for node in self.nodes:
            self.host_of(node).erase(self.directory / str(node))
        self.heal()
        self.wait_until(self._is_closed)
        cluster_id = str(uuid4())
        for voter in voters:
            me = ReplicaId(voter.node_id, voter.directory_id)
            format_directory(self.directory / str(me.node), cluster_id, me, voters)
        for node in reversed(self.nodes):  # Lower ids dial, and pause if nobody listens yet.
            self.tell("open", [node])
        self.tell("meet_others", self.nodes)
        self.tell("campaign", self.nodes[:1])

    def _is_closed(self, node: int) -> bool:
        try:
            self.tell("close", [node])
        except Unsuitable:
            return False
        return True

    def close(self) -> None:
        """End the store. Processes that fail to do so are killed, and `start` replaces them."""
        running = self.running()
        try:
            self.tell("close", running)
        except Unsuitable:
            running = []
        for node in self.nodes:
            if node not in running:
                self.kill(node)


class StoreCluster:
    """A key-value store of three members, each in its own process and identified by its address.

    The methods block, and raise TimeoutError if the members do not elect a leader in time.
    """

    def __init__(self, system: StoreMembers, stack: ExitStack) -> None:
        """Connect to the members of the running key-value store `system`. The connections are
        closed when `stack` closes."""
        self.system = system
        self.addresses = [system.for_clients(node) for node in NODES]
        """The program under test connects to these addresses, which lead through links that can be
        cut."""
        direct = map(system.direct, NODES)
        self.client = stack.enter_context(blocking.connect(*direct, timeout=READY_S))
        """The test can inspect and change the key-value store through this client. It connects
        directly to the members, so injected network faults never cut it off."""
        self._stack = stack
        self._cuts: dict[object, set[int]] = {}
        """For each network partition that is in force, this holds the members (or the clients) that
        it isolates."""
        self._outages: set[object] = set()
        """The calls of `unavailable` that are in force."""
        stack.callback(self._end_cuts)

    @cached_property
    def _members(self) -> dict[int, blocking.Store]:
        connect = partial(blocking.connect, timeout=READY_S)
        return {
            node: self._stack.enter_context(connect(self.system.direct(node))) for node in NODES
        }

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

    def unavailable(self) -> AbstractContextManager[object]:
        """Make calls fail at once with Unavailable, until `heal` or the end of the `with`
        statement. That includes those of `client`, but not `status` and `members`, which need no
        majority.

        Leases cannot be renewed meanwhile, and so expire after their time.
        """
        outage = ExitStack()
        self._outages.add(outage)
        self.system.tell("refuse", self.system.running())
        outage.callback(self._end_outage, outage)
        return outage

    def _end_outage(self, outage: object) -> None:
        if self._outages == {outage}:
            self.system.tell("serve", self.system.running())
        self._outages.discard(outage)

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
        """End all faults, and return when all members of the key-value store know their leader."""
        self._end_cuts()
        for outage in list(self._outages):
            self._end_outage(outage)
        self.leader()

    def _end_cuts(self) -> None:
        for cut in list(self._cuts):
            self._end(cut)


@contextmanager
def store_members(directory: Path) -> Iterator[StoreMembers]:
    """Provide processes for the members of one store after another, with their data and logs in
    `directory`.

    Raise Unsuitable if this machine cannot run the TCP proxies through which network faults are
    injected.
    """
    if reason := missing():
        raise Unsuitable(reason)
    with open_proxies(len(NODES)) as links, ExitStack() as stack:
        members = StoreMembers(directory, links, NODES)
        stack.callback(members.stop)
        yield members


@contextmanager
def new_store(members: StoreMembers) -> Iterator[StoreCluster]:
    """Run a new, empty store in these processes for the duration of a `with` block."""
    with ExitStack() as stack:
        stack.callback(members.close)
        members.start()
        cluster = StoreCluster(members, stack)
        cluster.client.count()  # This waits for the election.
        yield cluster


@contextmanager
def store_cluster(directory: Path) -> Iterator[StoreCluster]:
    """Run one store in processes of its own. See `store_members`."""
    with store_members(directory) as members, new_store(members) as cluster:
        yield cluster
