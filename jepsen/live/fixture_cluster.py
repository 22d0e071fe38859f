"""The brokers of the pytest fixture `kafka` in tests with faults."""

import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any, Final

from jepsen.clients.blocking import Work, ask
from jepsen.clients.client import Unsuitable
from jepsen.hosts.host import LocalProcess
from jepsen.links.kafka_relay import EncryptedRelay, KafkaRelay, RequestFaults
from jepsen.links.proxies import Proxies
from jepsen.links.relay import Relay
from jepsen.systems.brokers import ClientSecurity
from jepsen.systems.processes import READY_S
from jepsen.systems.quorate import Quorate
from metadata.cluster.acls import ANY
from metadata.cluster.records import FirstUser
from partitions.clients.kafka import Address, Client, CoordinatorDestination
from partitions.clients.tools.client_settings.security import parse
from partitions.clients.tools.provisioning import fixture_settings, security, small_disks
from partitions.clients.tools.provisioning.formatting import format_directory
from partitions.protocol import wire
from raftlog import system
from raftlog.disk.properties import Properties, Voter
from raftlog.fork_server import ForkServer

WAL_SEGMENT_BYTES: Final = 8 * 1024 * 1024
"""Small, because each broker preallocates two segments."""
SETTLE_S: Final = 15.0
POLL_S: Final = 0.02
ALL_USERS: Final = wire.describe_user_scram_credentials.DescribeUserScramCredentialsRequest(
    users=None
)
ALL_ACLS: Final = wire.describe_acls.DescribeAclsRequest(
    resource_type_filter=ANY,
    resource_name_filter=None,
    pattern_type_filter=ANY,
    principal_filter=None,
    host_filter=None,
    operation=ANY,
    permission_type=ANY,
)
ENCRYPTED: Final = (
    "this fault has to read the requests, which TLS hides in the secure mode. Kills, pauses and "
    "partitions work there"
)


class Brokers(Quorate):
    """Brokers for tests: topics have replicas on all of them, and nothing is synced to disk.

    The test's clients connect through proxies. Each broker has a second listener without a proxy,
    at `address`, so that the fixture's own requests meet no faults and do not count as the test's.
    """

    separate_clients = frozenset[str]()
    _poll_s = POLL_S
    no_clock_faults = no_disk_faults = "the brokers were started before the test"
    no_replacements = no_reassignments = "a test decides on the replicas of its topics"

    def __init__(
        self,
        directory: Path,
        links: Proxies,
        nodes: Sequence[int],
        of_test: Mapping[str, str] | None = None,
        *,
        secure: bool = False,
        relay: Callable[[], Relay] | None = None,
        forks: ForkServer | None = None,
    ) -> None:
        """`of_test` has the broker settings that the test has given. A `relay` replaces the one
        that injects `request_faults`. `forks` starts the brokers, if it can."""
        super().__init__(directory, links, nodes)
        self.disks.volumes = None
        self.request_faults = RequestFaults()
        self.relay = relay or partial(EncryptedRelay if secure else KafkaRelay, self.request_faults)
        self.chosen: int | None = None
        """The broker that the next fault should target. Faults aim at the node that the method
        `leader` names, so that method returns this broker, whether it leads or not."""
        self.release = links.release
        self.is_draining = False
        """Whether the fault `transfer` may have left a broker that does not want to lead."""
        self._proxies = links
        self._forks = forks or ForkServer()
        self._fixed_address = ""
        self._of_test = of_test or {}
        self._disk = small_disks.fit(directory, len(nodes), WAL_SEGMENT_BYTES, self._of_test)
        self._keys = self.directory / security.FOLDER if secure else None
        self._own_ports = {node: self.free_port() for node in nodes}
        links.only_for_clients.update(self.clients.values())

    def address(self, node: int) -> Address:
        return Address("127.0.0.1", self._own_ports[node])

    def document(self) -> dict[str, Any]:
        """Return what clients need to connect, under the names of `quorate dev --output json`."""
        keys = self._keys
        admin = {security.ADMIN: str(security.client_config(keys, security.ADMIN))} if keys else {}
        first, *others = map(self.for_clients, self.nodes)
        return {
            "bootstrap": ",".join([self._fixed_address or first, *others]),
            "own_bootstrap": self.bootstrap(),
            "client_configs": admin,
        }

    def settings(self, node: int) -> dict[str, str | int]:
        protocol = "SASL_SSL" if self._keys else "PLAINTEXT"
        listens = self.links.listens_at(node, self.clients[node])
        own = f"FIXTURE://{self.address(node)}"
        return {
            **super().settings(node),
            "listeners": f"{protocol}://{listens},{own}",
            "advertised.listeners": f"{protocol}://{self.for_clients(node)},{own}",
            "listener.security.protocol.map": f"{protocol}:{protocol},FIXTURE:{protocol}",
            "log.dirs": str(self._data(node)),
            "default.replication.factor": min(3, len(self.nodes)),
            "unsafe.no.fsync": True,
            "wal.part.bytes": WAL_SEGMENT_BYTES,
            # Leaderships that return to a restarted broker would be a failover in a later test.
            "auto.leader.rebalance.enable": False,
            # One test's faults would keep a broker from leading in the next ones.
            "broker.drain.automatic.enable": False,
            **(security.broker_settings(self._keys, node) if self._keys else {}),
            **self._disk.settings,
            **self._of_test,
        }

    def _data(self, node: int) -> Path:
        return self.directory / f"broker-{node}" / "data"  # as in `quorate dev`

    def start(self) -> None:
        """Start the brokers, and wait until they serve. Raises SettingsRefused, PreconditionFailed
        and Unsuitable."""
        for node in self.nodes:
            self._configure(node)
        fixture_settings.check(self._of_test, self._config(self.nodes[0]))
        if self._disk.shortage:
            raise self._disk.shortage
        hosts = {node: self.links.address(node) for node in self.nodes}
        users: tuple[FirstUser, ...] = ()
        if self._keys:
            users = security.prepare(self._keys, self._cluster, hosts, self.document()["bootstrap"])
            settings = security.client_settings(self._keys, security.ADMIN)
            self.client_security = ClientSecurity(settings, parse(settings, READY_S))
        voters = tuple(
            Voter(node, secrets.token_bytes(16), host, self.peers[node])
            for node, host in hosts.items()
        )
        for voter in voters:
            identity = Properties(self._cluster, voter.node_id, voter.directory_id, voters)
            format_directory(
                self._data(voter.node_id), identity, ignore_formatted=False, users=users
            )
        self.heal()
        self.wait_until(self.knows_all)

    def _start(self, node: int) -> None:
        if node in self._running:  # its first process has ended, but children may be left
            self._running[node].kill()
        # The pipe ends the broker even if this process is killed before the reaper knows of it.
        command = [*self.command(node), "--stop-with-stdin"]
        forked = self._forks.start(command, self.directory / f"{node}.log", self.directory)
        if forked is None:
            super()._start(node)
            return
        self._reaper.include(forked.pid)
        self._running[node] = LocalProcess(self._reaper, forked)
        self.links.started(node, forked.pid)

    def serve_at(self, port: int) -> None:
        """Let clients bootstrap from this port of 127.0.0.1, whichever broker a fault hits."""
        self._proxies.publish_any(("127.0.0.1", port), self.clients, self.running)
        self._fixed_address = f"127.0.0.1:{port}"
        if not _eventually(partial(system.is_listening, ("127.0.0.1", port))):
            raise Unsuitable(f"cannot listen on {self._fixed_address}")

    def stop(self) -> None:
        """Kill the brokers: their data is deleted anyway, and a fault could delay a shutdown."""
        for node in self.nodes:
            self.kill(node)
        super().stop()

    def shut_down(self, node: int) -> None:
        """Stop a running broker in order. Unlike `terminate`, this resumes no paused broker."""
        self._signal(node, self.stop_signal)
        self._running[node].wait(READY_S)
        self.kill(node)

    def prepare_frames(self) -> str:
        return ENCRYPTED if self._keys else ""

    def hand_over(self, node: int | None) -> None:
        self.is_draining |= node is not None
        super().hand_over(node)
        self.is_draining = node is not None

    def leader(self) -> int | None:
        return self.chosen

    def settle(self) -> bool:
        """Wait until all brokers serve, and until the elections and the catching up after a fault
        are over. Return False if the latter takes too long, as with a throttled reassignment."""
        self.wait_until(self.knows_all)
        return _eventually(self._is_settled)

    def _is_settled(self) -> bool:
        views = []
        for answer in map(self._metadata, self.nodes):
            if answer is None or len(answer.brokers) < len(self.nodes):
                return False
            parts = [(each.name, part) for each in answer.topics for part in each.partitions]
            if any(p.leader_id < 0 or len(p.isr_nodes) < len(p.replica_nodes) for _, p in parts):
                return False
            views.append({(name, part.partition_index): part.leader_id for name, part in parts})
        return all(view == views[0] for view in views)

    def wait_for_metadata(self) -> None:
        """Wait until the running brokers list the same topics, users and ACLs. They apply a change
        a moment after it is acknowledged. One that is cut off never does, so the wait has a limit.
        """

        def agree() -> bool:
            views = [self._ask(node, partial(self._view, node=node)) for node in self.running()]
            return all(view is not None and view == views[0] for view in views)

        _eventually(agree)

    async def _view(self, client: Client, node: int) -> set[object]:
        at = self.address(node)
        topics = await client.send(at, wire.metadata.MetadataRequest(topics=None))
        view: set[object] = {(each.name, each.topic_id) for each in topics.topics}
        if self._keys:
            users, acls = await client.send(at, ALL_USERS), await client.send(at, ALL_ACLS)
            view |= {each.user for each in users.results}
            view |= {(on.resource_name, repr(acl)) for on in acls.resources for acl in on.acls}
        return view

    def knows_all(self, node: int) -> bool:
        """Return whether the node answers Metadata requests, and lists all brokers in them."""
        answer = self._metadata(node)
        return answer is not None and len(answer.brokers) == len(self.nodes)

    def leader_of(self, topic: str, partition: int) -> int:
        """Wait for the partition to have a running leader, and return its node.

        Raise ValueError if the partition does not exist, and Unsuitable if no leader appears in
        time.
        """
        running, deadline = self.running(), monotonic() + READY_S
        while running and monotonic() < deadline:
            for answer in filter(None, map(self._metadata, running)):
                leader = _leader(answer, topic, partition)
                if leader in running:
                    return leader
            time.sleep(POLL_S)
        raise Unsuitable(f"partition {partition} of {topic} has no leader to inject a fault into")

    def coordinator_of(self, group: str) -> int:
        """Wait for the consumer group to have a running coordinator, and return its node."""
        running, deadline = self.running(), monotonic() + READY_S
        while running and monotonic() < deadline:
            for node in running:
                found = self._ask(
                    node, lambda client: client.coordinator(CoordinatorDestination(group))
                )
                if found is not None and found in running:
                    return found
            time.sleep(POLL_S)
        raise Unsuitable(f"group {group!r} has no coordinator to inject a fault into")

    def _metadata(self, node: int) -> wire.metadata.MetadataResponse | None:
        """Request the metadata of all topics from a node. Return None if it does not respond."""
        return self._ask(node, Client.metadata)

    def _ask[T](self, node: int, look: Work[T]) -> T | None:
        return ask(self.address(node), look, self.client_security.security)


def _leader(answer: Any, topic: str, partition: int) -> int:
    topics = {each.name: each.partitions for each in answer.topics if not each.is_internal}
    if topic not in topics:
        known = f"only {', '.join(sorted(topics))}" if topics else "and no other topic either"
        raise ValueError(f"there is no topic {topic!r}, {known}")
    leaders = {each.partition_index: each.leader_id for each in topics[topic]}
    if partition not in leaders:
        raise ValueError(
            f"there is no partition {partition}: {topic} has {len(leaders)} partitions, "
            "the first is 0"
        )
    return int(leaders[partition])


def _eventually(holds: Callable[[], bool]) -> bool:
    deadline = monotonic() + SETTLE_S
    while not holds():
        if monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True
