"""Finds this broker's replica of a partition for a client's request, and raises the right Kafka
error, such as NOT_LEADER_OR_FOLLOWER, if that replica may not serve it. Also looks up the leaders
and addresses that responses report."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from metadata.cluster.image import BrokerImage, MetadataImage, Partition, Topic
from metadata.cluster.leaders import Leader
from metadata.cluster.records import AdvertisedListener
from partitions.broker.api.framework.services import Partitions
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.offline import storage_error
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.types import ReplicaId

NO_EPOCH = -1
KAFKAS_FIRST_EPOCH = 0
"""Some clients send the leader epoch 0 whenever they know none, which works on Kafka until the
first election. Our epochs are Raft terms and begin at 1, so 0 is never compared with a partition's
epoch."""
UNCHECKED_EPOCHS = (NO_EPOCH, KAFKAS_FIRST_EPOCH)


class NodeEndpoint[E](Protocol):
    """The constructor of a broker's address (KIP-951); each response has its own class for it."""

    def __call__(self, *, node_id: int, host: str, port: int, rack: str | None) -> E: ...


def asked_topic(image: MetadataImage, name: str, topic_id: bytes | None) -> Topic | None:
    """Look up a requested topic by id or, if `topic_id` is None, by name. An unknown name returns
    None, and an unknown id raises UNKNOWN_TOPIC_ID."""
    if topic_id is None:
        return image.topic(name)
    topic = image.topics.get(topic_id)
    if topic is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, f"no topic has id {topic_id.hex()}")
    return topic


class PartitionState(NamedTuple):
    """A partition's state as Metadata and other descriptions report it to clients."""

    nodes: tuple[int, ...]
    """The brokers with a replica, the preferred leader first."""
    offline: frozenset[int]
    """The brokers whose replica is unavailable: the broker is down, or the replica is offline or
    was lost when the data directory was replaced."""
    leader: Leader | None
    """None if this broker knows no live leader."""
    in_sync: list[int]
    """Kafka's `isr`. A replica that a reassignment adds is listed once the reassignment is
    complete, or if it leads."""


def endpoint(broker: BrokerImage, listener: str) -> AdvertisedListener | None:
    """Return the broker's advertised address on the named listener, or None if it lacks that
    listener."""
    for candidate in broker.registration.listeners:
        if candidate.name == listener:
            return candidate
    return None


@dataclass(frozen=True, slots=True)
class PartitionLeadership:
    """Looks up leaders and replicas, to serve clients or direct them to the right broker."""

    _node_id: int
    _image: Callable[[], MetadataImage]
    _partitions: Partitions

    def leading_replica(
        self, topic: Topic | None, number: int, known_epoch: int = NO_EPOCH
    ) -> Replica:
        """Return this broker's replica of partition `number`, if it is the leader.

        `known_epoch` is the leader epoch known to the client (KIP-320), or one of
        `UNCHECKED_EPOCHS`. Raise KafkaError with UNKNOWN_TOPIC_OR_PARTITION,
        NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR (this broker's replica is offline),
        FENCED_LEADER_EPOCH (the client is behind) or UNKNOWN_LEADER_EPOCH (this broker is behind).
        """
        if topic is None or not 0 <= number < len(topic.partitions):
            raise _unknown(topic, number)
        replica = self._partitions.replica(topic.topic_id, number)
        if replica is None or not replica.is_leader:
            if self._partitions.is_offline(topic.partitions[number].group):
                raise storage_error(topic.name, number)
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"node {self._node_id} does not lead {topic.name}-{number}; refresh the metadata",
            )
        if known_epoch not in UNCHECKED_EPOCHS and known_epoch != replica.leader_epoch:
            raise _wrong_epoch(topic, number, known_epoch, replica.leader_epoch)
        return replica

    def readable_replica(
        self, topic: Topic | None, number: int, known_epoch: int = NO_EPOCH
    ) -> Replica:
        """Return this broker's replica of partition `number`, if it leads or follows a known leader
        (KIP-392). Raise the same errors as `leading_replica`."""
        replica = None if topic is None else self._partitions.replica(topic.topic_id, number)
        epoch = None if replica is None or replica.is_leader else replica.followed_epoch
        if topic is None or replica is None or epoch is None:
            return self.leading_replica(topic, number, known_epoch)
        if known_epoch not in UNCHECKED_EPOCHS and known_epoch != epoch:
            raise _wrong_epoch(topic, number, known_epoch, epoch)
        return replica

    def replica_in_rack(
        self, listener: str, rack: str, replica: Replica, offset: int
    ) -> int | None:
        """Return the broker from which a consumer in `rack` should read from `offset` on, or None
        for this broker, whose `replica` leads.

        Like Kafka's RackAwareReplicaSelector, choose the leader if it is in the rack, and otherwise
        the most up-to-date replica there, if any.
        """
        if not replica.log_start_offset <= offset <= replica.high_watermark:
            return None  # only the leader decides
        brokers = self._image().brokers
        here = brokers.get(self._node_id)
        if here is not None and here.registration.rack == rack:
            return None
        for node in replica.followers_with(offset):
            broker = brokers.get(node)
            if broker is None or broker.fenced or broker.registration.rack != rack:
                continue
            if endpoint(broker, listener) is not None:
                return node
        return None

    def current_leader(self, topic: Topic | None, number: int) -> Leader | None:
        """Return the partition's leader: this broker if its own replica leads, and otherwise the
        newest leader that it has heard of. Return None if the leader is unknown."""
        if topic is None or not 0 <= number < len(topic.partitions):
            return None
        replica = self._partitions.replica(topic.topic_id, number)
        if replica is not None and replica.is_leader:
            return Leader(replica.leader_epoch, self._node_id)
        return self._partitions.leader(topic.partitions[number].group)

    def is_live(self, broker: BrokerImage) -> bool:
        """Return whether the broker is connected to the controller or to this broker. Followers and
        clients may reach a broker that the controller cannot."""
        if not broker.fenced:
            return not self._partitions.has_stopped(broker.node)
        return broker.has_listeners and self._partitions.is_connected(broker.replica)

    def live_replicas(self) -> dict[int, ReplicaId]:
        """Map the id of each live broker to its `ReplicaId`, which identifies the broker together
        with its current data directory."""
        brokers = self._image().brokers.values()
        return {broker.node: broker.replica for broker in brokers if self.is_live(broker)}

    def partition_state(
        self, live: Mapping[int, ReplicaId], partition: Partition
    ) -> PartitionState:
        """Return the state of a partition as this broker knows it. `live` is the result of
        `live_replicas`."""
        is_offline, group = self._partitions.is_offline, partition.group
        replicas = partition.replicas + partition.removing
        offline = frozenset(
            [
                replica.node
                for replica in replicas
                if live.get(replica.node) != replica or is_offline(group, replica)
            ]
        )
        leader = self._partitions.leader(group)
        if leader is not None and (leader.node not in live or leader.node in offline):
            leader = None
        nodes = tuple([r.node for r in replicas])
        behind = self._partitions.out_of_sync(group)
        if partition.former:
            added = [r.node for r in partition.adding if leader is None or r.node != leader.node]
            behind += tuple(added)
        in_sync = [node for node in nodes if node not in offline and node not in behind]
        return PartitionState(nodes, offline, leader, in_sync)

    def reachable(
        self, node: int, listener: str
    ) -> tuple[BrokerImage, AdvertisedListener] | tuple[None, None]:
        """Return the broker `node` and its address on `listener`, or two Nones if it is not live or
        lacks the listener."""
        broker = self._image().brokers.get(node)
        if broker is None or not self.is_live(broker):
            return None, None
        address = endpoint(broker, listener)
        return (None, None) if address is None else (broker, address)

    def node_endpoints[E](
        self, make: NodeEndpoint[E], listener: str, nodes: Iterable[int]
    ) -> list[E]:
        """Return the addresses of those `nodes` that clients can reach, for a response that names
        new leaders (KIP-951)."""
        found = []
        for node in nodes:
            broker, address = self.reachable(node, listener)
            if broker is not None and address is not None:
                rack = broker.registration.rack
                found.append(make(node_id=node, host=address.host, port=address.port, rack=rack))
        return found


def _unknown(topic: Topic | None, number: int) -> KafkaError:
    if topic is None:
        return KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "the topic does not exist")
    return KafkaError(
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        f"{topic.name} has partitions 0 to {len(topic.partitions) - 1}, not {number}",
    )


def _wrong_epoch(topic: Topic, number: int, known: int, actual: int) -> KafkaError:
    if known < actual:
        return KafkaError(
            ErrorCode.FENCED_LEADER_EPOCH,
            f"leader epoch {known} of {topic.name}-{number} is over; it is {actual} now",
        )
    return KafkaError(
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        f"leader epoch {known} of {topic.name}-{number} is not known here yet; it is {actual}",
    )
