"""Decides on the registration, heartbeats, fencing and removal of brokers (after KIP-631).

A fenced broker only gets new replicas that the live ones cannot take. Fencing takes no leadership
away; only Raft can do that. Each registration gets a new epoch, which fences the requests of the
node's earlier processes.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import NamedTuple

from metadata.cluster.codec import check_record
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.features import supports
from metadata.cluster.decisions.sessions import BrokerSessions
from metadata.cluster.errors import ErrorCode, MetadataError, RecordError
from metadata.cluster.feature_levels import STORE_MEMBERS
from metadata.cluster.feature_range import FeatureRange
from metadata.cluster.image import BrokerImage, Cluster, MetadataImage
from metadata.cluster.records import (
    AdvertisedListener,
    BrokerFenced,
    BrokerRegistered,
    BrokerRemoved,
    BrokerUnfenced,
    ClusterCreated,
    FirstUser,
    StoreFoundersSet,
)
from raftlog.addresses import InvalidAddress, join, split
from raftlog.types import ReplicaId

BROKERS_MAX = 255
"""A cluster has at most this many brokers, because every broker is a member of the metadata's Raft
group, and a Raft configuration cannot have more members."""
_WILDCARDS = ("", "0.0.0.0", "::")


class BrokerRegistration(NamedTuple):
    """A broker's request to register its process with the controller."""

    cluster_id: str
    node: int
    directory: bytes
    incarnation: bytes
    listeners: tuple[AdvertisedListener, ...]
    peer_host: str
    peer_port: int
    rack: str | None
    features: tuple[FeatureRange, ...]


class RegistrationResult(NamedTuple):
    """The response to a broker's registration, with its new broker epoch."""

    epoch: int


class BrokerHeartbeat(NamedTuple):
    """A broker's periodic request to renew its session with the controller."""

    node: int
    epoch: int
    caught_up: bool
    """True if the broker has applied its own registration with this epoch."""


class BrokerHeartbeatReply(NamedTuple):
    """Whether the broker is fenced once the heartbeat's records are committed."""

    fenced: bool


def create_cluster(
    image: MetadataImage,
    cluster_id: str,
    feature_level: int,
    users: tuple[FirstUser, ...] = (),
) -> Decision[Cluster]:
    """Create the cluster and its first users. Nothing changes if it already exists with this id."""
    if image.cluster is None:
        record = ClusterCreated(cluster_id, feature_level)
        no_store = [StoreFoundersSet(())] if feature_level >= STORE_MEMBERS else []
        return Decision((record, *no_store, *users), Cluster(cluster_id, feature_level))
    _require_cluster(image, cluster_id)
    return Decision((), image.cluster)


def register_broker(
    image: MetadataImage, request: BrokerRegistration, sessions: BrokerSessions, now_us: int
) -> Decision[RegistrationResult]:
    """Register a broker's process, which starts fenced. A repeated request gets the same epoch.

    While a node's session is live, a process with another data directory cannot take over its node
    id: DUPLICATE_BROKER_REGISTRATION. A process with the same directory can, at once: directories
    are locked, so the earlier process is dead. If it is not, because someone copied the directory,
    its next heartbeat gets STALE_BROKER_EPOCH.
    """
    _require_cluster(image, request.cluster_id)
    record = _record(image, request)
    _check_addresses(request)
    _check_features(image, request)
    _check_directory(image, request)
    known = image.brokers.get(request.node)
    if known is None and len(image.brokers) >= BROKERS_MAX:
        raise _invalid(f"there are {BROKERS_MAX} brokers, which is the limit: remove one first")
    if known is None:
        return Decision((record,), RegistrationResult(record.epoch))
    if known.registration.incarnation == request.incarnation:
        return _register_again(known, record)
    same = known.registration.directory == request.directory
    if not same and sessions.live(request.node, now_us):
        raise MetadataError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            f"node {request.node} is alive with another directory; if that process died, retry "
            f"in {sessions.timeout_us // 1000} ms; otherwise two brokers have the same node.id",
        )
    return Decision((record,), RegistrationResult(record.epoch))


def heartbeat(
    image: MetadataImage, request: BrokerHeartbeat, sessions: BrokerSessions, now_us: int
) -> Decision[BrokerHeartbeatReply]:
    """Renew the broker's session in `sessions`, and unfence the broker if it has caught up."""
    broker = _current(image, request.node, request.epoch)
    sessions.touch(request.node, now_us)
    if broker.fenced and request.caught_up:
        unfence = BrokerUnfenced(request.node, request.epoch)
        return Decision((unfence,), BrokerHeartbeatReply(fenced=False))
    return Decision((), BrokerHeartbeatReply(broker.fenced))


def fence_expired(
    image: MetadataImage, sessions: BrokerSessions, now_us: int
) -> Decision[tuple[int, ...]]:
    """Fence the brokers whose sessions have expired. The result has their node ids.

    Such a broker keeps an inactive session in `sessions`, so that fencing is retried one timeout
    later if these records are not proposed. The session is dropped once the image shows the broker
    as fenced.
    """
    records = []
    for node in sessions.expired(now_us):
        broker = image.brokers.get(node)
        if broker is None or broker.fenced:
            sessions.end(node)
        else:
            sessions.postpone(node, now_us)
            records.append(BrokerFenced(node, broker.epoch))
    return Decision(tuple(records), tuple([record.node for record in records]))


def fence_lost(image: MetadataImage, lost: Collection[ReplicaId]) -> Decision[tuple[int, ...]]:
    """Fence the brokers whose registered directories are lost for good. The result has their ids.

    Otherwise new partitions would be placed on them until their sessions expire.
    """
    gone = [broker for broker in image.unfenced() if broker.replica in lost]
    records = tuple([BrokerFenced(broker.node, broker.epoch) for broker in gone])
    return Decision(records, tuple([broker.node for broker in gone]))


def remove_broker(
    image: MetadataImage, node: int, voters: Collection[int], has_stopped: bool = False
) -> Decision[int]:
    """Unregister a broker. Raises POLICY_VIOLATION unless it is fenced or `has_stopped`, has no
    replicas, and is not one of the metadata quorum's `voters`."""
    broker = image.brokers.get(node)
    if broker is None:
        raise MetadataError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"there is no broker with node id {node}"
        )
    held = sum(
        replica.node == node
        for topic in image.topics.values()
        for partition in topic.partitions
        for replica in partition.replicas + partition.removing
    )
    decommission = f"`quorate broker decommission {node:d}`"
    if node in voters:
        step = f"take its vote with `quorate cluster voters remove {node:d}`"
        if held:
            step = f"take its vote, and move its replicas, with {decommission}"
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION, f"broker {node} votes in the metadata quorum: {step}"
        )
    if not broker.fenced and not has_stopped:
        # A broker that is stopped first may take the only copy of a partition with it.
        first = f"move its replicas with {decommission}, and then " if held else ""
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION, f"broker {node} is alive: {first}stop it before removing it"
        )
    if held:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"broker {node} still has {held} replicas assigned: move them with {decommission}",
        )
    return Decision((BrokerRemoved(node, broker.epoch),), node)


def require_broker(image: MetadataImage, node: int, epoch: int) -> BrokerImage:
    """Return the broker that is registered with this epoch, or raise BROKER_ID_NOT_REGISTERED or
    STALE_BROKER_EPOCH."""
    return _current(image, node, epoch)


def _current(image: MetadataImage, node: int, epoch: int) -> BrokerImage:
    broker = image.brokers.get(node)
    if broker is None:
        raise MetadataError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"node {node} is not registered: register first"
        )
    if broker.epoch != epoch:
        raise MetadataError(
            ErrorCode.STALE_BROKER_EPOCH,
            f"node {node} is registered with broker epoch {broker.epoch}, the request has {epoch}",
        )
    return broker


def _record(image: MetadataImage, request: BrokerRegistration) -> BrokerRegistered:
    """Build the registration's record. Raises INVALID_REGISTRATION if a field cannot be encoded."""
    record = BrokerRegistered(*request[1:], epoch=image.next_broker_epoch)
    try:
        check_record(record)
    except RecordError as error:
        raise _invalid(str(error)) from error
    return record


def _register_again(known: BrokerImage, record: BrokerRegistered) -> Decision[RegistrationResult]:
    if replace(record, epoch=known.epoch) == known.registration:
        return Decision((), RegistrationResult(known.epoch))
    if known.registration.directory != record.directory:
        raise MetadataError(
            ErrorCode.INVALID_REGISTRATION,
            f"node {record.node}: one incarnation cannot have two directory ids",
        )
    return Decision((record,), RegistrationResult(record.epoch))


def _require_cluster(image: MetadataImage, cluster_id: str) -> None:
    if image.cluster is None or image.cluster.cluster_id != cluster_id:
        present = "no cluster id yet" if image.cluster is None else image.cluster.cluster_id
        raise MetadataError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"cluster_id: this cluster has {present}, the request says {cluster_id}",
        )


def _check_addresses(request: BrokerRegistration) -> None:
    names = [listener.name for listener in request.listeners]
    if not names or len(set(names)) < len(names):
        raise _invalid(
            f"listeners: names {names} are invalid: a broker needs at least one listener, "
            "and each needs a different name"
        )
    for listener in request.listeners:
        if listener.host in _WILDCARDS or not 1 <= listener.port <= 65_535:
            raise _invalid(
                f"listeners: {listener.name} advertises {listener.host}:{listener.port}, which "
                "clients cannot connect to; set advertised.listeners"
            )
    if request.peer_host in _WILDCARDS or not 1 <= request.peer_port <= 65_535:
        raise _invalid(f"peer address {request.peer_host}:{request.peer_port} cannot be reached")
    try:
        split(join(request.peer_host, request.peer_port))  # as every broker does, to connect
    except InvalidAddress as error:
        raise _invalid(f"peer address: {error}") from error


def _check_features(image: MetadataImage, request: BrokerRegistration) -> None:
    level = image.feature_level
    if supports(request.features, level):
        return
    raise MetadataError(
        ErrorCode.UNSUPPORTED_VERSION,
        f"features: node {request.node} does not support the cluster's feature level {level}: "
        "run a release that does",
    )


def _check_directory(image: MetadataImage, request: BrokerRegistration) -> None:
    for broker in image.brokers.values():
        if broker.registration.directory == request.directory and broker.node != request.node:
            raise _invalid(
                f"directory {request.directory.hex()} belongs to node {broker.node}: a copied data "
                "directory must be formatted before another node uses it"
            )


def _invalid(message: str) -> MetadataError:
    return MetadataError(ErrorCode.INVALID_REGISTRATION, message)
