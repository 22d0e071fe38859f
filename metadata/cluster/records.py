"""The record types of the metadata log.

A record states a fact, not a request: it is written after the controller's decision, and applying
it cannot fail on a replica with a valid image. The records of one decision are one Raft entry, so
they apply together or not at all.

Frozen dataclasses and not NamedTuples, because two facts of different types with the same
fields (`BrokerFenced(1, 7)`, `BrokerUnfenced(1, 7)`) must not be equal.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from raftlog.types import ReplicaId


class AdvertisedListener(NamedTuple):
    """One advertised address of a broker, as clients of that listener are told."""

    name: str
    host: str
    port: int
    security_protocol: str
    """PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."""


class FeatureRange(NamedTuple):
    """The levels of a feature that a broker can work at, both ends included."""

    name: str
    low: int
    high: int


class ConfigResourceType(IntEnum):
    """The kind of a configuration's owner; the numbers are Kafka's (ConfigResource.Type)."""

    TOPIC = 2
    BROKER = 4
    GROUP = 32


class ConfigResource(NamedTuple):
    """The owner of a configuration: a topic's name, a node id in decimal, "" for all brokers, or a
    group's id."""

    type: ConfigResourceType
    name: str


@dataclass(frozen=True, slots=True)
class ClusterCreated:
    """The first record of every metadata log."""

    cluster_id: str
    feature_level: int


@dataclass(frozen=True, slots=True)
class FeatureLevelSet:
    """From this record on, brokers may use the formats of `feature_level`. Never lowered."""

    feature_level: int


@dataclass(frozen=True, slots=True)
class BrokerRegistered:
    """A broker's process joined, fenced; replaces any earlier registration of the node."""

    node: int
    directory: bytes
    """16 bytes: the data directory's id, half of the node's ReplicaId."""
    incarnation: bytes
    """16 random bytes, new with every start of the process."""
    listeners: tuple[AdvertisedListener, ...]
    peer_host: str
    peer_port: int
    rack: str | None
    features: tuple[FeatureRange, ...]
    epoch: int
    """Unique in the cluster and rising: fences requests of earlier incarnations."""


@dataclass(frozen=True, slots=True)
class BrokerFenced:
    """The broker stopped sending heartbeats (or asked): nothing new is placed on it."""

    node: int
    epoch: int


@dataclass(frozen=True, slots=True)
class BrokerUnfenced:
    """The broker is live and its image holds its own registration."""

    node: int
    epoch: int


@dataclass(frozen=True, slots=True)
class BrokerRemoved:
    """An operator took the broker out of the cluster; its node id may be used again."""

    node: int
    epoch: int


class StoppingBroker(NamedTuple):
    """The process of a broker that was told that it may stop."""

    node: int
    incarnation: bytes


@dataclass(frozen=True, slots=True)
class StopReserved:
    """Only these brokers, the workers of one container, may stop. Without holders, any may ask."""

    number: int = 0
    """It rises with each of these records."""
    holders: tuple[StoppingBroker, ...] = ()


@dataclass(frozen=True, slots=True)
class VotersSet:
    """The brokers that are to vote in the metadata quorum.

    Like a partition's assignment, this is a target: the group's own configuration is the fact, and
    its leader changes that (`metadata.quorum.members`).
    """

    nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class StoreFoundersSet:
    """The first voters of the brokers' store, which are set once. A new cluster records that there
    are none: then it is certain that it has no store yet."""

    founders: tuple[ReplicaId, ...]


@dataclass(frozen=True, slots=True)
class TopicCreated:
    """A topic without partitions; its PartitionAssigned records follow in the same entry."""

    topic_id: bytes
    """16 bytes, random, never reused."""
    name: str


@dataclass(frozen=True, slots=True)
class TopicDeleted:
    """The topic, its partitions and its configuration are gone."""

    topic_id: bytes


@dataclass(frozen=True, slots=True)
class RemoteTopicSet:
    """A topic may have objects in the object store, or has none any more if not `exists`.

    In the log, `remote.storage.enable=true` says the first; this record says it in snapshots.
    """

    topic_id: bytes
    name: str
    exists: bool


@dataclass(frozen=True, slots=True)
class OwnerTokenSet:
    """The cluster's next token, which is written to the object store after this is committed.
    `partitions.tiering.ownership` has the rules."""

    generation: int
    """It rises when the folder is taken from another cluster."""
    number: int
    token: bytes
    """16 random bytes."""
    previous: bytes | None
    """The token that the object store has until then."""
    url: str
    recovery: str
    """The controller's recovery id."""
    interval_ms: int
    """The next token is due after this time."""
    may_remove: bool
    """The cluster's wait after its start is over."""


@dataclass(frozen=True, slots=True)
class PartitionAssigned:
    """A new partition, or a new target assignment of one that exists.

    The assignment is a target: the Raft group's own configuration is the fact, and the
    group's leader moves it here.
    """

    topic_id: bytes
    partition: int
    group: int
    """The partition's Raft group: allotted once, rising, never reused."""
    replicas: tuple[ReplicaId, ...]
    """Preferred leader first; the rest in order of placement."""
    assignment_epoch: int
    """0 for a new partition, higher with every reassignment."""


@dataclass(frozen=True, slots=True)
class PartitionHistory:
    """What has to be remembered of a partition's earlier assignments: see `Partition`."""

    topic_id: bytes
    partition: int
    assignment_epoch: int
    """Of the present assignment."""
    former: tuple[ReplicaId, ...]
    settled_term: int


@dataclass(frozen=True, slots=True)
class PartitionRecreated:
    """The partition's only replica was lost, and its group is bootstrapped again in this term."""

    topic_id: bytes
    partition: int
    first_term: int


class OperationKind(IntEnum):
    """What is wanted of a broker or a partition."""

    DECOMMISSION = 1
    """The broker is to have no replicas and no vote."""
    REPLACE = 2
    """The broker's successor is to have them, and then the broker is removed."""
    REFILL = 3
    """This is `broker re-replicate`. Clients get the name as the kind of the operation."""
    """The broker's lost and damaged replicas are to be made anew."""
    REPLICAS = 4
    """The partition is to have these brokers again, when a damaged replica has been deleted."""


OperationKey = tuple[OperationKind, int]
"""The kind of a pending operation, and its subject."""


@dataclass(frozen=True, slots=True)
class WishSet:
    """An operation begins, or ends if `nodes` is None. `log dump` prints the class's name."""

    kind: OperationKind
    subject: int
    """A node id, or for REPLICAS the partition's group."""
    nodes: tuple[int, ...] | None
    """The broker's successor if it has one, or the partition's brokers."""


@dataclass(frozen=True, slots=True)
class ConfigSet:
    """A dynamic configuration was set, or deleted when `value` is None."""

    resource_type: ConfigResourceType
    resource_name: str
    key: str
    value: str | None


class Acl(NamedTuple):
    """An ACL. The numbers are Kafka's (ResourceType, PatternType, AclOperation,
    AclPermissionType)."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    """For example `User:alice`, or `User:*` for everybody."""
    host: str
    """An IP address, or `*`."""
    operation: int
    permission: int


@dataclass(frozen=True, slots=True)
class AclSet:
    """An ACL was added, or removed if not `exists`."""

    acl: Acl
    exists: bool


class ScramCredential(NamedTuple):
    """What a broker needs to check a password, and cannot compute it from (RFC 5802)."""

    salt: bytes
    iterations: int
    stored_key: bytes
    server_key: bytes


@dataclass(frozen=True, slots=True)
class ScramCredentialSet:
    """A user's credential for a mechanism was set, or deleted when it is None."""

    user: str
    mechanism: int
    """Kafka's number: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512."""
    credential: ScramCredential | None


FirstUser = ScramCredentialSet | AclSet
"""A password or a permission of a user who exists from the beginning of a cluster."""


class QuotaEntity(NamedTuple):
    """Whose quota it is. None: not restricted to one; "": the default for all without their own."""

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None


@dataclass(frozen=True, slots=True)
class QuotaSet:
    """A quota was set, or deleted when `value` is None."""

    entity: QuotaEntity
    key: str
    value: str | None
    """A decimal number: the log has no floats."""


@dataclass(frozen=True, slots=True)
class ProducerIdsAllotted:
    """`node` may hand out producer ids `first` to `first + count - 1`; nobody else ever may."""

    node: int
    first: int
    count: int


@dataclass(frozen=True, slots=True)
class CountersSet:
    """The counters of a snapshot, which cannot be derived from its other records (deleted
    topics)."""

    next_group_id: int
    next_producer_id: int
    next_broker_epoch: int


Record = (
    ClusterCreated
    | FeatureLevelSet
    | BrokerRegistered
    | BrokerFenced
    | BrokerUnfenced
    | BrokerRemoved
    | StopReserved
    | VotersSet
    | StoreFoundersSet
    | TopicCreated
    | TopicDeleted
    | RemoteTopicSet
    | OwnerTokenSet
    | PartitionAssigned
    | PartitionHistory
    | PartitionRecreated
    | WishSet
    | ConfigSet
    | AclSet
    | ScramCredentialSet
    | QuotaSet
    | ProducerIdsAllotted
    | CountersSet
)
