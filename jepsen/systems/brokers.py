"""The base class of brokers that speak Kafka's protocol: quorate's and Apache Kafka's."""

import socket
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from functools import cached_property, partial
from random import Random
from types import MappingProxyType
from typing import ClassVar, NamedTuple

from jepsen.clients import reassignments
from jepsen.clients.blocking import ask, ask_any
from jepsen.clients.client import Client
from jepsen.clients.groups import static_name
from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.links.kafka_relay import KafkaRelay, RequestFaults
from jepsen.links.relay import PassThrough, Relay
from jepsen.systems.kafka_clients import KafkaClients, group_name
from jepsen.systems.processes import Processes
from partitions.clients.kafka import Address, CoordinatorDestination, TopicPartition
from partitions.clients.kafka.security import Security
from partitions.protocol import wire


class ClientSecurity(NamedTuple):
    """TLS and credentials of the clients, from `--client-config`."""

    settings: Mapping[str, str] = MappingProxyType({})
    """The TLS and SASL settings in librdkafka's form."""
    security: Security = Security()
    """The TLS and SASL settings in the form of our own Kafka client."""


class BrokerSystem(Processes):
    kinds: ClassVar[frozenset[str]] = frozenset(
        ["queue", "group", "txn", "offsets", "admin", "share"]
    )

    separate_clients: ClassVar[frozenset[str]] = frozenset(["txn"])
    relay: Callable[[], Relay] = PassThrough
    """Creates the filter through which a proxy passes each client connection's data, for example to
    inject errors. The default forwards everything unchanged."""
    no_reassignments = ""
    failover_s = 12
    """Kafka fences a silent broker after 9 s, and may have to elect a controller first."""
    client_security = ClientSecurity()
    left_behind: Sequence[str] = ()
    """After `stop`: whatever the run could not remove from the cluster."""
    _scattered = False
    """Whether a reassignment has left partitions with few replicas, which `heal` has to undo."""
    _has_offset_clients = False

    @cached_property
    def clients(self) -> dict[int, int]:
        return self._ports(self.relay)

    def prepare_frames(self) -> str:
        self.relay = partial(KafkaRelay, RequestFaults())
        return ""

    def begin(self) -> None:
        """Start new brokers, without waiting until they serve. Raises Unsuitable."""
        raise NotImplementedError

    def start(self) -> None:
        self.begin()
        self.wait_until(self.listens)
        self.kafka_clients().create_topics(self.addresses(1), self.start_timeout_s)

    def topic_configs(self) -> Mapping[str, str]:
        """Return the topic settings for the workloads' ordinary topics."""
        return {}

    def listens(self, node: int) -> bool:
        """Return whether the node accepts TCP connections from clients."""
        try:
            socket.create_connection(self.address(node), 1).close()
        except OSError:
            return False
        return True

    def bootstrap(self, first: int = 1) -> str:
        """Return `bootstrap.servers` with all brokers, beginning with the node `first`."""
        return ",".join(f"{host}:{port}" for host, port in self.addresses(first))

    def addresses(self, first: int) -> list[Address]:
        return [self.address(node) for node in sorted(self.nodes, key=lambda node: node != first)]

    def address(self, node: int) -> Address:
        """Return the address at which clients reach the node."""
        return Address(self.links.address(node), self.clients[node])

    def leader(self) -> int | None:
        """Return the node that aimed faults hit: the controller, or in the workload `offsets` the
        group's coordinator, since only that one serves its clients."""
        return self._coordinator() if self._has_offset_clients else self.controller()

    def controller(self) -> int | None:
        """Return the node of the controller, or None if that is unknown."""
        return None

    def _coordinator(self) -> int | None:
        group = CoordinatorDestination(group_name(self._workload_clients.name, "offsets"))
        nodes, security = {self.address(n): n for n in self.nodes}, self.client_security.security
        for broker in map(self.address, self.running()):
            if found := ask(broker, lambda client: client.look_up(group), security):
                return nodes.get(found.address)
        return None

    def current_leaders(self) -> Mapping[Hashable, int | None]:
        parts = self._partitions().items()
        return {partition: part.leader_id for partition, part in parts if part.leader_id >= 0}

    def current_replicas(self) -> Mapping[Hashable, Collection[int]]:
        return {partition: part.replica_nodes for partition, part in self._partitions().items()}

    def _partitions(self) -> dict[TopicPartition, wire.metadata.MetadataResponsePartition]:
        cut_off = self.links.cut_off(self.nodes)  # They do not learn of new leaders.
        running = map(self.address, sorted(self.running(), key=cut_off.__contains__))
        return ask_any(running, reassignments.all_partitions, self.client_security.security)

    def reassign(self, random: Random) -> None:
        self._scattered = True
        scatter = partial(reassignments.scatter, nodes=self.nodes, random=random)
        ask_any(self.addresses(random.choice(self.nodes)), scatter)

    def heal(self, but: Collection[int] = ()) -> None:
        super().heal(but)
        if self._scattered and not but:
            self.repeat(self.spread)

    def spread(self) -> None:
        """Give all partitions replicas on all nodes again. Raises Failed and Unknown."""
        ask_any(self.addresses(1), partial(reassignments.spread, nodes=self.nodes))
        self._scattered = False

    def kafka_clients(self) -> KafkaClients:
        """Return an object that creates the workloads' Kafka clients and topics, with this
        cluster's replication factor and security settings."""
        return KafkaClients(
            replicas=len(self.nodes),
            topic_settings=self.topic_configs(),
            client_settings=self.client_security.settings,
            security=self.client_security.security,
        )

    @cached_property
    def _workload_clients(self) -> KafkaClients:
        return self.kafka_clients()

    def client(self, kind: str, node: int) -> Client:
        self._has_offset_clients |= kind == "offsets"
        instance = static_name(node, self.nodes)
        client = self._workload_clients.client(kind, self.addresses(node), instance)
        if isinstance(client, SubprocessClient):
            self.client_processes.append(client)
        return client
