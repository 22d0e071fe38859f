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
    """One advertised address of a broker, as that listener's clients get it in Metadata
    responses."""

    name: str
    host: str
    port: int
    security_protocol: str
    """PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."""


class FeatureRange(NamedTuple):
    """The range of a feature's levels that a broker supports, including both ends."""

    name: str
    low: int
    high: int


class ConfigResourceType(IntEnum):
    """The kind of a configuration's owner; the numbers are Kafka's (ConfigResource.Type)."""

    TOPIC = 2
    BROKER = 4
    GROUP = 32


class ConfigResource(NamedTuple):
    """Identifies whose settings are meant. The name is a topic's name, a group's id, a node id in
    decimal, or "" for all brokers."""

    type: ConfigResourceType
    name: str


@dataclass(frozen=True, slots=True)
class ClusterCreated:
    """The first record of every metadata log."""

    cluster_id: str
    feature_level: int


@dataclass(frozen=True, slots=True)
class FeatureLevelSet:
    """From this record on, brokers may use the formats of `feature_level`. The level never
    falls."""

    feature_level: int


@dataclass(frozen=True, slots=True)
class BrokerRegistered:
    """A broker's process has registered, and starts fenced. This replaces any earlier registration
    of the node."""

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
    """The broker epoch is unique in the cluster and only rises. It fences the requests of the
    node's earlier processes."""


@dataclass(frozen=True, slots=True)
class BrokerFenced:
    """The broker is considered down, usually because its heartbeats stopped. It only gets new
    replicas that the live brokers cannot take."""

    node: int
    epoch: int


@dataclass(frozen=True, slots=True)
class BrokerUnfenced:
    """The broker is live, and has applied the metadata log up to its own registration."""

    node: int
    epoch: int


@dataclass(frozen=True, slots=True)
class BrokerRemoved:
    """An operator took the broker out of the cluster; its node id may be used again."""

    node: int
    epoch: int


class StoppingBroker(NamedTuple):
    """Identifies a broker's process that holds the stop reservation, and so may shut down."""

    node: int
    incarnation: bytes


@dataclass(frozen=True, slots=True)
class StopReserved:
    """Only these brokers, the workers of one container, may stop now. Without holders, any broker
    may request the reservation."""

    number: int = 0
    """The number rises with each StopReserved record, so that stale requests can be detected."""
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
    """Names the initial voters of the embedded key-value store, which are set only once.

    A new cluster records an empty tuple, which proves that it has no store yet.
    """

    founders: tuple[ReplicaId, ...]


@dataclass(frozen=True, slots=True)
class TopicCreated:
    """A topic was created, still without partitions. Its PartitionAssigned records follow in the
    same entry."""

    topic_id: bytes
    """The id is 16 random bytes, and is never reused."""
    name: str


@dataclass(frozen=True, slots=True)
class TopicDeleted:
    """A topic was deleted, with its partitions and its settings."""

    topic_id: bytes


@dataclass(frozen=True, slots=True)
class RemoteTopicSet:
    """Records that a topic may have objects in the object store or, if not `exists`, has none left.

    In the log, setting `remote.storage.enable=true` marks a topic in this way. Snapshots use this
    record.
    """

    topic_id: bytes
    name: str
    exists: bool


@dataclass(frozen=True, slots=True)
class OwnerTokenSet:
    """Sets the token that shows that this cluster owns its folder in the object store.

    The token is written to the object store after this record is committed.
    `partitions.tiering.ownership` has the rules.
    """

    generation: int
    """The generation rises when the cluster takes the folder over from another cluster."""
    number: int
    token: bytes
    """16 random bytes."""
    previous: bytes | None
    """The object store still has this token until the new one is written."""
    url: str
    recovery: str
    """The controller's recovery id."""
    interval_ms: int
    """The next token is due after this time."""
    may_remove: bool
    """True once the cluster has waited long enough after its start to delete objects."""


@dataclass(frozen=True, slots=True)
class PartitionAssigned:
    """A new partition, or a new target assignment of one that exists.

    The assignment is a target: the Raft group's own configuration is the fact, and the
    group's leader moves it here.
    """

    topic_id: bytes
    partition: int
    group: int
    """This is the id of the partition's Raft group. Ids only rise, and are never reused."""
    replicas: tuple[ReplicaId, ...]
    """Preferred leader first; the rest in order of placement."""
    assignment_epoch: int
    """0 for a new partition, higher with every reassignment."""


@dataclass(frozen=True, slots=True)
class PartitionHistory:
    """Sets a partition's `former` and `settled_term`, which track its reassignments (see
    `Partition`)."""

    topic_id: bytes
    partition: int
    assignment_epoch: int
    """This must equal the epoch of the partition's current assignment."""
    former: tuple[ReplicaId, ...]
    settled_term: int


@dataclass(frozen=True, slots=True)
class PartitionRecreated:
    """The partition's only replica was lost, and its group is bootstrapped again in this term."""

    topic_id: bytes
    partition: int
    first_term: int


class OperationKind(IntEnum):
    """The kinds of pending operations, which are goals that the controller reaches in many
    steps."""

    DECOMMISSION = 1
    """The broker must give up all its replicas and its vote."""
    REPLACE = 2
    """The broker's replicas and vote move to a named successor, and then the broker is removed."""
    REFILL = 3
    """The broker's lost and damaged replicas are copied again (`broker re-replicate`). The member's
    name is released: clients get it as the kind of the operation."""
    REPLICAS = 4
    """The partition must end up on these brokers, for example after a damaged replica was deleted.
    The operation also marks a move as automatic."""


OperationKey = tuple[OperationKind, int]
"""The kind of a pending operation, and its subject."""


@dataclass(frozen=True, slots=True)
class WishSet:
    """A pending operation begins or changes, or ends if `nodes` is None. The class keeps its old
    name because `quorate log dump` prints it."""

    kind: OperationKind
    subject: int
    """The subject is a broker's node id or, for REPLICAS, the id of the partition's Raft group."""
    nodes: tuple[int, ...] | None
    """These are the partition's wanted brokers for REPLICAS, and the broker's successor for
    REPLACE."""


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
    """The keys with which a broker verifies a password. They do not reveal it (RFC 5802)."""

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
    """The user, client id or IP address to which a quota applies.

    A field that is None is not part of the entity. "" means the default for all without a quota of
    their own.
    """

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None


@dataclass(frozen=True, slots=True)
class QuotaSet:
    """A quota was set, or deleted when `value` is None."""

    entity: QuotaEntity
    key: str
    value: str | None
    """The value is a decimal number as text, because the log's encoding has no floats."""


@dataclass(frozen=True, slots=True)
class ProducerIdsAllotted:
    """`node` may hand out producer ids `first` to `first + count - 1`; nobody else ever may."""

    node: int
    first: int
    count: int


@dataclass(frozen=True, slots=True)
class CountersSet:
    """Sets the next Raft group id, producer id and broker epoch.

    A snapshot needs this because its other records do not show which ids were used, for example by
    deleted topics.
    """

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
