"""Defines the destinations of requests, and the client's cache of the brokers that they stand
for."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Final, NamedTuple

from partitions.clients.kafka.errors import ClientError
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

ROUTES_MAX: Final = 1_000_000
"""A client caches which broker is each partition's leader and each group's coordinator. It clears
that cache when it has more items than this."""


class TopicPartition(NamedTuple):
    """Identifies a partition by its topic's name and its number."""

    topic: str
    partition: int


def by_topic(partitions: Iterable[tuple[str, int]]) -> dict[str, list[int]]:
    """Group partition numbers by topic, as Kafka's requests list them."""
    topics: dict[str, list[int]] = {}
    for topic, partition in partitions:
        topics.setdefault(topic, []).append(partition)
    return topics


class KeyType(IntEnum):
    """Lists the key types of FindCoordinator: a group id or a transactional id."""

    GROUP = 0
    TRANSACTION = 1


@dataclass(frozen=True, slots=True)
class NodeDestination:
    """Routes a request to the broker with this id."""

    id: int


@dataclass(frozen=True, slots=True)
class LeaderDestination:
    """Routes a request to the leader of a partition."""

    topic: str
    partition: int


@dataclass(frozen=True, slots=True)
class CoordinatorDestination:
    """Routes a request to the coordinator of a group or of a transactional id."""

    key: str
    type: KeyType = KeyType.GROUP


class Role(Enum):
    """Says where to send a request that is not about a particular broker, partition or group: to
    any broker, or to the controller."""

    ANY = "the first broker that responds"
    CONTROLLER = "the controller, or a broker that forwards requests to it"


ANY: Final = Role.ANY
CONTROLLER: Final = Role.CONTROLLER
Destination = Address | NodeDestination | LeaderDestination | CoordinatorDestination | Role


class RoutedBroker(NamedTuple):
    """The id and address of the broker to send a request to, such as a partition's current leader.
    `node` is -1 if any broker can serve the request."""

    node: int
    address: Address


class RoutingTable:
    """Caches the brokers, leaders and coordinators that responses have named so far."""

    def __init__(self, bootstrap: Sequence[Address]) -> None:
        self.bootstrap = bootstrap
        self.brokers: dict[int, Address] = {}
        """From the latest Metadata response, by id."""
        self.topic_ids: dict[str, bytes] = {}
        self.known: dict[Destination, RoutedBroker] = {}
        self._epochs: dict[tuple[bytes, str, int], int] = {}
        self._turn = 0

    def in_turn(self) -> list[Address]:
        """Return all known broker addresses, in the order to try them for a request that any broker
        can serve. The same address stays first until `rotate` is called."""
        addresses = list(dict.fromkeys([*self.bootstrap, *self.brokers.values()]))
        first = self._turn % len(addresses)
        return addresses[first:] + addresses[:first]

    def rotate(self) -> None:
        """Change which broker is tried first for requests that any broker can serve. Call this when
        the broker that was first so far is down, or may be cut off from the cluster."""
        self._turn += 1

    def rotate_past(self, address: Address) -> None:
        """Rotate if this broker is still the first, so that the requests which fail together do not
        rotate all the way back to it."""
        if self.in_turn()[0] == address:
            self.rotate()

    def leader_epoch(self, partition: TopicPartition) -> int:
        """Return the epoch of the partition's last known leader, or -1."""
        return self._epochs.get((self.topic_ids.get(partition.topic, b""), *partition), -1)

    def learn(self, metadata: wire.metadata.MetadataResponse) -> None:
        """Remember brokers and leaders, but no leader that is older than a known one (KIP-320)."""
        if len(self.known) + len(self._epochs) > ROUTES_MAX:
            self.known, self._epochs, self.topic_ids = {}, {}, {}
        brokers = {
            b.node_id: RoutedBroker(b.node_id, Address(b.host, b.port)) for b in metadata.brokers
        }
        self.brokers = dict(brokers.values())
        self.known.update({NodeDestination(node): broker for node, broker in brokers.items()})
        if metadata.controller_id in brokers:
            self.known[CONTROLLER] = brokers[metadata.controller_id]
        for topic in metadata.topics:
            if topic.error_code or topic.name is None:
                continue
            self.topic_ids[topic.name] = topic.topic_id
            for part in topic.partitions:
                key = (topic.topic_id, topic.name, part.partition_index)
                is_stale = 0 <= part.leader_epoch < self._epochs.get(key, -1)  # -1: a guess
                if part.leader_id in brokers and not is_stale:
                    self._epochs[key] = part.leader_epoch
                    self.known[LeaderDestination(topic.name, part.partition_index)] = brokers[
                        part.leader_id
                    ]


def why_no_leader(
    metadata: wire.metadata.MetadataResponse, leader: LeaderDestination
) -> ClientError:
    """Build the error that explains why this Metadata response gave no leader for a partition."""
    name, partition = leader.topic, leader.partition
    topic = next((each for each in metadata.topics if each.name == name), None)
    if topic is None or topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return ClientError.of(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no such topic: {name}")
    if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return ClientError.of(topic.error_code, f"DESCRIBE on the topic {name} is not allowed")
    if topic.error_code:
        return ClientError.of(topic.error_code, f"topic {name} cannot be looked up")
    if not 0 <= partition < len(topic.partitions):
        missing = f"{name} has no partition {partition}"
        return ClientError.of(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, missing)
    return ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, f"{name}-{partition} has no leader")
