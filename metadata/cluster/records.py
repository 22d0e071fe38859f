"""The record types of the metadata log.

A record states a fact, not a request: it is written after the controller's decision, and applying
it cannot fail on a replica with a valid image. The records of one decision are one Raft entry, so
they apply together or not at all.

Frozen dataclasses and not NamedTuples, because two facts of different types with the same
fields (`BrokerFenced(1, 7)`, `BrokerUnfenced(1, 7)`) must not be equal.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from metadata.cluster.acls import Acl
from metadata.cluster.feature_range import FeatureRange
from raftlog.types import ReplicaId


class AdvertisedListener(NamedTuple):
    """One address of a broker, as that listener's clients get it in Metadata responses."""

    name: str
    host: str
    port: int
    security_protocol: str
    """PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."""


class ConfigResourceType(IntEnum):
    """The kind of a configuration's owner; the numbers are Kafka's (ConfigResource.Type)."""

    TOPIC = 2
    BROKER = 4
    GROUP = 32


class ConfigResource(NamedTuple):
    """Whose settings are meant.

    The name is a topic's name, a group's id, a node id in decimal, or "" for all brokers.
    `live_settings.BROKER_FILES` and the resources of `listed_users` have names of their own.
    """

    type: ConfigResourceType
    name: str


@dataclass(frozen=True, slots=True)
class ClusterCreated:
    """The first record of every metadata log."""

    cluster_id: str
    feature_level: int


@dataclass(frozen=True, slots=True)
class FeatureLevelSet:
    """From here on, brokers may use the formats of `feature_level`. The level never falls."""

    feature_level: int


@dataclass(frozen=True, slots=True)
class BrokerRegistered:
    """A broker's process has registered, and starts fenced.

    This replaces any earlier registration of the node.
    """

    node: int
    directory: bytes
    """The 16-byte id of the broker's data directory. Together with the node id, it identifies the
    broker's replicas in Raft (`ReplicaId`)."""
    incarnation: bytes
    """16 random bytes, new with every start of the process."""
    listeners: tuple[AdvertisedListener, ...]
    """Empty until the broker registers itself: after a restore or a forced recovery, and for a
    voter that was given replicas before its first start."""
    peer_host: str
    peer_port: int
    rack: str | None
    features: tuple[FeatureRange, ...]
    epoch: int
    """Unique in the cluster, and only rising. It fences the requests of the node's earlier
    processes."""


@dataclass(frozen=True, slots=True)
class BrokerFenced:
    """The broker is considered down, usually because its heartbeats stopped.

    It only gets new replicas that the live brokers cannot take.
    """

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
    """A broker's process that may shut down, because it holds the stop reservation."""

    node: int
    incarnation: bytes


@dataclass(frozen=True, slots=True)
class StopReserved:
    """Grants or releases the cluster-wide lock that lets one container shut down at a time.

    `holders` are the brokers that run in that container. If it is empty, the lock is free.
    """

    number: int = 0
    """The lock's version. It rises with every grant, renewal and release, so that a request that is
    based on an older state can be refused."""
    holders: tuple[StoppingBroker, ...] = ()


@dataclass(frozen=True, slots=True)
class VotersSet:
    """Records which brokers should be the voters of the metadata quorum.

    Like a partition's assignment, this is only a goal. The Raft configuration says who really
    votes, and the controller changes that step by step (`metadata.cluster.quorum.members`).
    """

    nodes: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class StoreFoundersSet:
    """The initial voters of the key-value store's group. Once there are some, they never change.

    A new cluster records an empty tuple. That distinguishes it from a cluster of an earlier
    release, which may have a store without any such record.
    """

    founders: tuple[ReplicaId, ...]


@dataclass(frozen=True, slots=True)
class TopicCreated:
    """A topic was created. Its PartitionAssigned records follow in the same entry."""

    topic_id: bytes
    """16 random bytes, never reused."""
    name: str


@dataclass(frozen=True, slots=True)
class TopicDated:
    """The controller's wall clock at a topic's creation. It follows TopicCreated from feature level
    13 on."""

    topic_id: bytes
    created_ms: int


@dataclass(frozen=True, slots=True)
class TopicDeleted:
    """A topic was deleted, with its partitions and its settings."""

    topic_id: bytes


@dataclass(frozen=True, slots=True)
class RemoteTopicSet:
    """A topic may have objects in the object store or, if not `exists`, has none left.

    Only snapshots have this record with `exists` true. In the log, the record that sets
    `remote.storage.enable=true` has the same effect.
    """

    topic_id: bytes
    name: str
    exists: bool


@dataclass(frozen=True, slots=True)
class OwnerTokenSet:
    """Sets the token that shows that this cluster owns its folder in the object store.

    The token is written to the object store after this record is committed.
    `partitions.broker.tiering.ownership` has the rules.
    """

    generation: int
    """The number of changes of ownership of the cluster's folder in the object store. It rises when
    this cluster takes the folder over from another, such as the one that it was copied from."""
    number: int
    token: bytes
    """16 random bytes that are also written to the object store, and renewed regularly. A cluster
    that knows the stored token owns the folder there, and a copy of the cluster soon does not."""
    previous: bytes | None
    """The token that this one replaces, if any. The object store still has it until the new token
    is written there."""
    url: str
    recovery: str
    """The recovery id from the controller's `meta.properties`, which a forced recovery or a restore
    changes. If it has changed since the last token, the cluster writes nothing to the object store
    until an operator takes over."""
    interval_ms: int
    """How often the controller renews the token."""
    may_remove: bool
    """True once the cluster may delete objects from the object store. After a start it waits some
    minutes, in case it is a copy of a cluster that still runs and owns them."""


@dataclass(frozen=True, slots=True)
class PartitionAssigned:
    """Creates a partition, or assigns new replicas to an existing one.

    The assignment is only a goal. The configuration of the partition's Raft group says which
    replicas really are members, and the group's leader changes it until it matches.
    """

    topic_id: bytes
    partition: int
    group: int
    """The id of the partition's Raft group. Ids only rise, and are never reused."""
    replicas: tuple[ReplicaId, ...]
    """Preferred leader first; the rest in order of placement."""
    assignment_epoch: int
    """0 for a new partition, higher with every reassignment."""


@dataclass(frozen=True, slots=True)
class PartitionHistory:
    """Records the state of a partition's reassignments.

    `former` has the last complete assignment while a reassignment is in progress, and is empty
    otherwise. `settled_term` is the Raft term in which the last reassignment was completed, or 0.
    """

    topic_id: bytes
    partition: int
    assignment_epoch: int
    """Must equal that of the partition's latest PartitionAssigned, which rises with every
    reassignment."""
    former: tuple[ReplicaId, ...]
    settled_term: int


@dataclass(frozen=True, slots=True)
class PartitionRecreated:
    """A partition starts again, empty, because its only replica was lost.

    Its new Raft group begins in the term `first_term`.
    """

    topic_id: bytes
    partition: int
    first_term: int


class OperationKind(IntEnum):
    """The kinds of pending operations: goals that the controller reaches in many steps."""

    DECOMMISSION = 1
    """The broker must give up all its replicas and its vote."""
    REPLACE = 2
    """The broker's replicas and vote move to a named successor, and then the broker is removed."""
    REFILL = 3
    """The broker's lost and damaged replicas are copied to it again
    (`quorate broker re-replicate`). Do not rename this member: clients get its name as the kind of
    the operation."""
    REPLICAS = 4
    """Moves one partition to a given list of brokers, for example to restore its replication factor
    after a damaged replica was deleted. Having one also shows that the controller, and not an
    operator, started the partition's move."""


OperationKey = tuple[OperationKind, int]
"""A pending operation's kind, and its broker's node id or, for REPLICAS, its Raft group id."""


@dataclass(frozen=True, slots=True)
class WishSet:
    """Starts or changes a pending operation, or ends it if `nodes` is None.

    The class keeps its released name because `quorate log dump` prints it.
    """

    kind: OperationKind
    subject: int
    """A broker's node id or, for REPLICAS, the id of the partition's Raft group."""
    nodes: tuple[int, ...] | None
    """The partition's wanted brokers for REPLICAS, and the broker's successor for REPLACE."""


@dataclass(frozen=True, slots=True)
class ConfigSet:
    """A dynamic configuration was set, or deleted when `value` is None."""

    resource_type: ConfigResourceType
    resource_name: str
    key: str
    value: str | None


class QueueTopics(NamedTuple):
    """The topics in which retention keeps what a share group has not finished."""

    ids: tuple[bytes, ...] = ()
    """Sorted. Some may be those of deleted topics."""
    epoch: int = 0
    """Rises whenever the group gives up topics, so that a delayed report cannot add them again."""
    is_assumed: bool = False
    """Whether nobody has named a topic yet. The queue then has the first topic of its name."""


@dataclass(frozen=True, slots=True)
class QueueSet:
    """The topics of a group with a dead-letter topic have changed. `topics` is None if it has no
    dead-letter topic any more."""

    group: str
    topics: QueueTopics | None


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


FirstUser = ScramCredentialSet | AclSet | ConfigSet
"""A password, a permission or the origin of a user who exists from the beginning of a cluster."""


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
    """A decimal number as text, because the log's encoding has no floats."""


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
    | TopicDated
    | TopicDeleted
    | RemoteTopicSet
    | OwnerTokenSet
    | PartitionAssigned
    | PartitionHistory
    | PartitionRecreated
    | WishSet
    | ConfigSet
    | QueueSet
    | AclSet
    | ScramCredentialSet
    | QuotaSet
    | ProducerIdsAllotted
    | CountersSet
)
