"""Defines `MetadataImage`, a broker's immutable copy of the metadata, and the values in it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType

from metadata.cluster.acls import Acl
from metadata.cluster.records import (
    BrokerRegistered,
    ConfigResource,
    ConfigResourceType,
    OperationKey,
    OperationKind,
    OwnerTokenSet,
    QueueTopics,
    QuotaEntity,
    ScramCredential,
    StopReserved,
)
from metadata.cluster.settings.internal_topics import COMPACTED_TOPICS
from raftlog.types import ZERO_POSITION, LogPosition, ReplicaId


@dataclass(frozen=True, slots=True)
class Cluster:
    """The cluster's id and its current feature level."""

    cluster_id: str
    feature_level: int


@dataclass(frozen=True, slots=True)
class BrokerImage:
    """A registered broker. `registration` is the record as it was written."""

    registration: BrokerRegistered
    fenced: bool

    @property
    def node(self) -> int:
        """Node id."""
        return self.registration.node

    @property
    def epoch(self) -> int:
        """Epoch of the registration; requests with another one are stale."""
        return self.registration.epoch

    @property
    def has_listeners(self) -> bool:
        """False until the broker has registered after a restore or a forced recovery."""
        return bool(self.registration.listeners)

    @property
    def replica(self) -> ReplicaId:
        """Return the replica id, (node, directory), of any replica that is placed on this
        broker."""
        return ReplicaId(self.registration.node, self.registration.directory)


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition's Raft group id, and the replicas that are assigned to it.

    After a reassignment, the partition's leader changes the Raft membership until it matches
    `replicas`. No broker deletes its replica before the leader has reported that as complete
    ("settled").
    """

    group: int
    replicas: tuple[ReplicaId, ...]
    """Preferred leader first."""
    assignment_epoch: int
    former: tuple[ReplicaId, ...] = ()
    """The last complete assignment while a reassignment is in progress; otherwise empty."""
    settled_term: int = 0
    """The term in which the last reassignment was completed; 0 if there was none."""
    first_term: int = 0
    """The initial voters begin with this Raft term. It is above 0 if the partition was
    recreated."""

    @property
    def initial_voters(self) -> tuple[ReplicaId, ...]:
        """Return the replicas that may bootstrap the partition's Raft group.

        There are none once a reassignment has completed: the group certainly exists then, and
        nobody may bootstrap a second one.
        """
        return () if self.settled_term else self.former or self.replicas

    @property
    def adding(self) -> tuple[ReplicaId, ...]:
        """Replicas that a reassignment adds."""
        return tuple([each for each in self.replicas if self.former and each not in self.former])

    @property
    def removing(self) -> tuple[ReplicaId, ...]:
        """Replicas that a reassignment removes."""
        return tuple([each for each in self.former if each not in self.replicas])


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic; `partitions[n]` is partition n."""

    topic_id: bytes
    name: str
    partitions: tuple[Partition, ...] = ()
    created_ms: int = -1
    """-1 if the topic was created below feature level 13."""


@dataclass(frozen=True, slots=True)
class PartitionRef:
    """The topic id and the partition number to which a Raft group belongs."""

    topic_id: bytes
    partition: int


NOTHING: Mapping[str, str] = MappingProxyType({})
"""The configuration of a resource that has none."""


@dataclass(frozen=True, slots=True)
class MetadataImage:
    """An immutable copy of the cluster's metadata (brokers, topics, settings, ACLs and so on), as
    of the metadata log's entry at `position`."""

    position: LogPosition = ZERO_POSITION
    cluster: Cluster | None = None
    """None only before the log's first record."""
    brokers: Mapping[int, BrokerImage] = field(default_factory=dict)
    topics: Mapping[bytes, Topic] = field(default_factory=dict)
    """By topic id."""
    topic_ids: Mapping[str, bytes] = field(default_factory=dict)
    """Topic id by name."""
    collision_names: Mapping[str, str] = field(default_factory=dict)
    """Each topic's name by its `collision_name`, to reject names that differ only in '.' and
    '_'."""
    groups: Mapping[int, PartitionRef] = field(default_factory=dict)
    """Partitions by Raft group id."""
    configs: Mapping[ConfigResource, Mapping[str, str]] = field(default_factory=dict)
    """Dynamic configurations; a resource without any is absent."""
    next_group_id: int = 1
    next_producer_id: int = 0
    next_broker_epoch: int = 0
    configured_groups: int = 0
    """The number of consumer, share and streams groups with settings in `configs`, which is
    limited."""
    acls: Mapping[Acl, bool] = field(default_factory=dict)
    """The keys are the cluster's ACLs. The value is always True."""
    credentials: Mapping[tuple[str, int], ScramCredential] = field(default_factory=dict)
    """By user and number of the SCRAM mechanism."""
    quotas: Mapping[tuple[QuotaEntity, str], str] = field(default_factory=dict)
    """Values as text, by entity and name of the quota."""
    voters: tuple[int, ...] = ()
    """The brokers that are to vote in the metadata quorum; empty if that was never recorded."""
    store_founders: tuple[ReplicaId, ...] | None = None
    """The initial voters of the key-value store's Raft group: empty until the store is first
    needed, and None if the release that created the cluster did not record them."""
    remote_topics: Mapping[bytes, str] = field(default_factory=dict)
    """The name of each topic that has ever used tiered storage, by id. A deleted topic stays here
    until the controller has removed its objects from the object store."""
    users_bytes: int = 0
    """The size of the text and keys in `configs`, `acls`, `credentials`, `quotas` and `queues`,
    which is limited."""
    wishes: Mapping[OperationKey, tuple[int, ...]] = field(default_factory=dict)
    """The pending operations, such as decommissions, under their released name. A value is a
    partition's wanted brokers, a replaced broker's successor, or empty."""
    stop_reservation: StopReserved = field(default_factory=StopReserved)
    owner_token: OwnerTokenSet | None = None
    queues: Mapping[str, QueueTopics] = field(default_factory=dict)
    """By the id of a group with a dead-letter topic. One that got it before feature level 13 is
    missing until its coordinator has named its topics."""

    @property
    def feature_level(self) -> int:
        """Return the cluster's feature level, which says which formats brokers may write (like
        Kafka's `metadata.version`), or 0 before the cluster has been created."""
        return 0 if self.cluster is None else self.cluster.feature_level

    def topic(self, name: str) -> Topic | None:
        """The topic called `name`."""
        topic_id = self.topic_ids.get(name)
        return None if topic_id is None else self.topics[topic_id]

    def partition(self, topic_id: bytes, number: int) -> Partition | None:
        """Partition `number` of the topic, None when either does not exist."""
        topic = self.topics.get(topic_id)
        if topic is None or not 0 <= number < len(topic.partitions):
            return None
        return topic.partitions[number]

    def group(self, group: int) -> tuple[Topic, int, Partition] | None:
        """The topic, partition number and partition that Raft group `group` carries."""
        ref = self.groups.get(group)
        if ref is None:
            return None
        topic = self.topics[ref.topic_id]
        return topic, ref.partition, topic.partitions[ref.partition]

    def wanted_replicas(self, partition: Partition) -> int:
        """Return the partition's intended number of replicas. It has fewer while a damaged replica
        is being replaced."""
        return len(self.wishes.get((OperationKind.REPLICAS, partition.group), partition.replicas))

    def config(self, resource: ConfigResource) -> Mapping[str, str]:
        """The resource's dynamic configuration, possibly empty."""
        return self.configs.get(resource, NOTHING)

    def topic_config(self, name: str) -> Mapping[str, str]:
        """The dynamic configuration of the topic called `name`."""
        stored = self.config(ConfigResource(ConfigResourceType.TOPIC, name))
        return {**stored, "cleanup.policy": "compact"} if name in COMPACTED_TOPICS else stored

    def unfenced(self) -> tuple[BrokerImage, ...]:
        """Return the brokers that are not fenced, sorted by node id."""
        return tuple([b for _, b in sorted(self.brokers.items()) if not b.fenced])


EMPTY_IMAGE = MetadataImage()
