"""Finds the client requests that a broker would reject now, and describes them as warnings.

The findings come from the broker's state alone; no test record is written.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from metadata.cluster.image import MetadataImage
from metadata.input.partition_names import some_of
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.runtime.coordinators import Coordinators
from partitions.broker.replicas.min_insync import Isr, above_majority
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.health_causes import HealthCause, HealthWarning, of_partitions
from partitions.protocol.internal_topics import (
    CONSUMER_OFFSETS,
    INTERNAL_TOPICS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)
from raftlog.addresses import is_loopback, join

_COORDINATORS = (
    (CONSUMER_OFFSETS, "offsets.topic", "consumer groups", HealthCause.NO_GROUPS),
    (TRANSACTION_STATE, "transaction.state.log", "transactions", HealthCause.NO_COORDINATOR),
    (
        SHARE_GROUP_STATE,
        "share.coordinator.state.topic",
        "share groups",
        HealthCause.NO_COORDINATOR,
    ),
)


def of_storage(
    node: int, replicas: Iterable[PartitionReplica], *, shortage: str, is_blocked: bool
) -> Iterator[HealthWarning]:
    """Yield warnings if the disk is nearly full (`DiskGuard.shortage`) or its writes are stuck.

    Such a broker gives up its leaderships, so clients only notice the partitions that no other
    broker can take over.
    """
    if shortage:
        text = f"broker {node}: its disk is nearly full ({shortage})"
        yield HealthWarning(HealthCause.DISK_FULL, text)
    led = [each for each in replicas if each.is_leader] if shortage or is_blocked else []
    if internal := [each for each in led if each.topic in INTERNAL_TOPICS]:
        text = f"groups and transactions have stopped on broker {node} because of its disk"
        yield of_partitions(HealthCause.WRITES_REFUSED, text, _topic_partitions(internal))
    if others := [each for each in led if each.topic not in INTERNAL_TOPICS]:
        text = f"broker {node} refuses writes because of its disk"
        yield of_partitions(HealthCause.WRITES_REFUSED, text, _topic_partitions(others))


def of_blocked(
    node: int, groups: Iterable[int], replicas: Mapping[int, PartitionReplica]
) -> Iterator[HealthWarning]:
    """Warn about the Raft `groups` that broker `node` leads, although its appends do not arrive."""
    text = f"writes fail because the appends of broker {node} do not arrive"
    blocked = sorted(groups)
    if partitions := [replicas[group] for group in blocked if group in replicas]:
        yield of_partitions(HealthCause.WRITES_REFUSED, text, _topic_partitions(partitions))
    if len(partitions) < len(blocked):
        yield HealthWarning(HealthCause.WRITES_REFUSED, f"{text}: the metadata quorum or the store")


def of_minimums(replicas: Iterable[PartitionReplica], isr: Isr) -> Iterator[HealthWarning]:
    """Warn about the partitions led by this broker that have too few replicas for acks=all."""
    short = []
    for replica in replicas:
        wanted = replica.config.min_insync_replicas
        if replica.is_leader and above_majority(replica.group_handle, wanted):
            if len(isr.members(replica.group_handle)) < wanted:
                short.append(replica)
    if short:
        text = "writes with acks=all fail below min.insync.replicas"
        yield of_partitions(HealthCause.WRITES_REFUSED, text, _topic_partitions(short))


def of_coordinators(image: MetadataImage, setting: Callable[[str], int]) -> Iterator[HealthWarning]:
    """Warn about each missing internal topic that cannot be created for lack of brokers.

    The first consumer group, transaction or share group would try to create the topic, and fail.
    """
    brokers, live = len(image.brokers), len(image.unfenced())
    for topic, prefix, users, cause in _COORDINATORS:
        factor = setting(name := f"{prefix}.replication.factor")
        if image.topic(topic) is None and (factor > brokers or 2 * live <= factor):
            yield HealthWarning(
                cause,
                f"{users} do not work: {topic} cannot be created with {factor} replicas while "
                f"{live} of {brokers} brokers are live; start more, or lower {name}",
            )


def of_failed_coordinators(
    node: int, kinds: Iterable[Coordinators[Any]]
) -> Iterator[HealthWarning]:
    """Warn about the coordinators that have failed on broker `node`, by topic and reason.

    Everybody may see the names of Kafka's internal topics.
    """
    users = {topic: name for topic, _, name, _ in _COORDINATORS}
    for kind in kinds:
        by_reason: dict[str, list[str]] = {}
        for each in kind.by_state()[CoordinatorState.FAILED]:
            by_reason.setdefault(each.failure, []).append(f"{kind.topic}-{each.partition}")
        for reason, names in by_reason.items():
            yield HealthWarning(
                HealthCause.COORDINATOR_FAILED,
                f"broker {node}: the {users[kind.topic]} of {some_of(names)} do not work, because "
                f"their coordinator has failed ({reason}); see the broker's log",
            )


def of_listeners(image: MetadataImage) -> Iterator[HealthWarning]:
    """Warn about live brokers that advertise the same host and port, since clients can reach only
    one of them.

    Loopback addresses are exempt, because brokers on different machines can each use the same one.
    """
    nodes: dict[tuple[str, int], set[int]] = {}
    for broker in image.unfenced():
        for each in broker.registration.listeners:
            nodes.setdefault((each.host.lower(), each.port), set()).add(broker.node)
    for (host, port), sharing in nodes.items():
        if len(sharing) > 1 and not is_loopback(host):
            yield HealthWarning(
                HealthCause.SHARED_ADDRESS,
                f"brokers {', '.join(map(str, sorted(sharing)))} advertise {join(host, port)}, "
                "where clients reach only one; correct advertised.listeners",
            )


def _topic_partitions(replicas: list[PartitionReplica]) -> list[tuple[str, int]]:
    return [(each.topic, each.partition) for each in replicas]
