"""Adds partitions to topics, and starts, cancels and completes reassignments."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.delays import (
    check_delay_topic_partitions,
    delay_topics_of,
    target_of,
)
from metadata.cluster.decisions.placement import Replicas
from metadata.cluster.decisions.topics import (
    Capacity,
    assigned,
    check_amount,
    check_capacity,
    check_disks,
    explicit,
    placed,
    require_topic,
)
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import REASSIGNMENTS, require_level
from metadata.cluster.image import MetadataImage, Partition, Topic
from metadata.cluster.records import PartitionAssigned, PartitionHistory

_NO_ASSIGNMENTS: Mapping[int, tuple[int, ...]] = MappingProxyType({})


class NewPartitions(NamedTuple):
    """Raise the topic's number of partitions to `total`."""

    topic: str
    total: int
    assignments: Mapping[int, tuple[int, ...]] = _NO_ASSIGNMENTS
    """Node ids for each new partition; empty to let the controller choose."""


def create_partitions(
    image: MetadataImage,
    request: NewPartitions,
    *,
    validate_only: bool = False,
    capacity: Capacity | None = None,
    full: Collection[int] = (),
) -> Decision[int]:
    """Add partitions with the replication factor of partition 0. The result is the new total.

    The topic's delay topics grow too, because a key's hash must choose the same partition in both.
    A client that then asks for that growth of a delay topic succeeds.

    Raises UNKNOWN_TOPIC_OR_PARTITION, INVALID_PARTITIONS, INVALID_REPLICA_ASSIGNMENT,
    INVALID_REPLICATION_FACTOR or POLICY_VIOLATION.
    """
    topic = require_topic(image, request.topic)
    present = len(topic.partitions)
    added = request.total - present
    configs = image.topic_config(topic.name)
    target = target_of(image, configs)
    if target and request.total == present == len(target.partitions) and not request.assignments:
        return Decision((), request.total)
    if added < 1:
        raise MetadataError(
            ErrorCode.INVALID_PARTITIONS,
            f"topic {topic.name} has {present} partitions; {request.total} is not more, and "
            "partitions cannot be removed",
        )
    behind = [
        each for each in delay_topics_of(image, topic) if len(each.partitions) < request.total
    ]
    check_amount(image, added + sum(request.total - len(each.partitions) for each in behind))
    check_delay_topic_partitions(image, configs, request.total, ErrorCode.INVALID_PARTITIONS)
    factor = image.wanted_replicas(topic.partitions[0])
    if request.assignments:
        layout = explicit(image, request.assignments, present)
        if len(layout) != added or len(layout[0]) != factor:
            raise MetadataError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"assignments: {added} new partitions need {factor} replicas each, "
                f"but the request assigns {len(layout)} partitions with {len(layout[0])} each",
            )
    else:
        layout = placed(image, added, factor, full)
    check_disks(layout, full)
    records = assigned(image, topic.topic_id, present, layout)
    for each in behind:
        after = replace(image, next_group_id=image.next_group_id + len(records))
        own = _of_delay_topic(after, each, request.total, full)
        records += assigned(after, each.topic_id, len(each.partitions), own)
    check_capacity(image, [each.replicas for each in records], capacity)
    return Decision(() if validate_only else tuple(records), request.total)


def _of_delay_topic(
    image: MetadataImage, topic: Topic, total: int, full: Collection[int]
) -> list[Replicas]:
    factor = image.wanted_replicas(topic.partitions[0])
    try:
        layout = placed(image, total - len(topic.partitions), factor, full)
        check_disks(layout, full)
    except MetadataError as error:
        text = f"the delay topic {topic.name} has to grow too: {error.message}"
        raise MetadataError(error.code, text) from error
    return layout


def reassign(
    image: MetadataImage, topic: str | bytes, partition: int, nodes: tuple[int, ...] | None
) -> Decision[int]:
    """Reassign a partition to the brokers `nodes`, preferred leader first. None cancels the
    reassignment in progress. The result is the assignment's epoch.

    This only records the goal. The partition's leader then changes the Raft membership, and keeps
    the old replicas until the new ones have caught up. Each broker is assigned with its current
    data directory, so reassigning to the same brokers repairs one that has lost its disk. No record
    is written if nothing would change.
    """
    require_level(image, REASSIGNMENTS, "reassignments of partitions")
    found = require_topic(image, topic)
    present = require_partition(image, found, partition)
    replicas = _former(present) if nodes is None else _on(image, partition, nodes)
    if replicas == present.replicas:
        return Decision((), present.assignment_epoch)
    epoch = present.assignment_epoch + 1
    record = PartitionAssigned(found.topic_id, partition, present.group, replicas, epoch)
    return Decision((record,), epoch)


def require_partition(image: MetadataImage, topic: Topic, number: int) -> Partition:
    """Return the topic's partition with this number, or raise UNKNOWN_TOPIC_OR_PARTITION."""
    found = image.partition(topic.topic_id, number)
    if found is None:
        raise MetadataError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"topic {topic.name} has no partition {number}",
        )
    return found


def _former(partition: Partition) -> Replicas:
    if not partition.former:
        raise MetadataError(
            ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "the partition is not being reassigned"
        )
    return partition.former


def _on(image: MetadataImage, partition: int, nodes: tuple[int, ...]) -> Replicas:
    if not nodes:
        raise MetadataError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT, "assignments: at least one replica is needed"
        )
    (replicas,) = explicit(image, {partition: nodes}, partition)
    return replicas


def settle(
    image: MetadataImage, topic_id: bytes, partition: int, epoch: int, term: int
) -> Decision[None]:
    """Record that the partition's leader has completed the reassignment with this epoch in `term`.
    From then on, the replicas that were removed may be deleted."""
    present = image.partition(topic_id, partition)
    if present is None or present.assignment_epoch != epoch or not present.former:
        return Decision((), None)  # there is a newer one, or the leader repeats this
    return Decision((PartitionHistory(topic_id, partition, epoch, (), term),), None)
