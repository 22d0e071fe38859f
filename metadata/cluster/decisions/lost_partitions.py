"""Begins a partition anew, empty, when its only replica was lost with a broker's directory.

Only an operator asks for this: the directory may still exist somewhere.
"""

from __future__ import annotations

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import PENDING_OPERATIONS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import PartitionAssigned, PartitionHistory, PartitionRecreated, Record
from raftlog.disk.forced_recovery import TERM_JUMP
from raftlog.types import MAX_TERM

RECREATED_MAX = 5_000
"""So many partitions fit in one entry."""
SKIPPED_TERMS = 4 * TERM_JUMP
"""Clients ignore a leader epoch below one that they have seen. The lost replica's term is not
known, and forced recoveries may have raised it. The jump also tells groups that their offsets are
of an earlier history (`partitions.storage.histories`)."""


def recreate_lost(image: MetadataImage, node: int) -> Decision[None]:
    """The broker's present directory bootstraps these partitions again. Those that are moving or
    were ever tiered are left out, because their records may be elsewhere. A move that was
    cancelled does not count: without a leader it would never end."""
    require_level(image, PENDING_OPERATIONS, "new beginnings of lost partitions")
    broker = image.brokers.get(node)
    if broker is None or broker.fenced:
        raise MetadataError(ErrorCode.POLICY_VIOLATION, f"broker {node} is not running")
    lost = [
        (topic.topic_id, number, each)
        for topic in image.topics.values()
        if topic.topic_id not in image.remote_topics
        for number, each in enumerate(topic.partitions)
        if [replica.node for replica in each.replicas] == [node]
        and broker.replica not in each.replicas
        and each.former in ((), each.replicas)
    ]
    records: list[Record] = []
    # Each restore of the cluster has raised the terms of all groups alike.
    restored = image.position.term // TERM_JUMP * TERM_JUMP
    for topic_id, number, each in lost[:RECREATED_MAX]:
        epoch = each.assignment_epoch + 1
        term = max(each.settled_term, each.first_term, restored) + SKIPPED_TERMS
        if term + TERM_JUMP <= MAX_TERM:
            records += [
                PartitionAssigned(topic_id, number, each.group, (broker.replica,), epoch),
                PartitionHistory(topic_id, number, epoch, (), 0),
                PartitionRecreated(topic_id, number, term),
            ]
    return Decision(tuple(records), None)
