"""Recreates a partition, empty, when its only replica was lost with a broker's directory.

This only happens at an operator's request, because the directory may still exist somewhere.
"""

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import PENDING_OPERATIONS, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import PartitionAssigned, PartitionHistory, PartitionRecreated, Record
from raftlog.disk.forced_recovery import TERM_JUMP
from raftlog.types import MAX_TERM

RECREATED_MAX = 5_000
"""At most this many partitions are recreated at once, so that their records fit in one entry."""
SKIPPED_TERMS = 4 * TERM_JUMP
"""A partition that is recreated after its only replica was lost starts this many Raft terms later,
because clients ignore a leader epoch below one that they have seen.

The jump is large because the lost replica's term is unknown, and forced recoveries may have raised
it. It also shows consumer groups that their committed offsets refer to the lost log
(`partitions.broker.storage.histories`).
"""


def recreate_lost(image: MetadataImage, node: int) -> Decision[None]:
    """Recreate, empty, the partitions whose only replica was in a data directory that broker `node`
    has lost.

    Partitions that are being reassigned or were ever tiered are skipped, because their records may
    exist elsewhere. A partition whose reassignment was cancelled is recreated, since the
    cancellation could never complete without a leader.

    Terms never start again, so a partition can be recreated about 127 times. If only partitions
    without terms are left, this raises POLICY_VIOLATION.
    """
    require_level(image, PENDING_OPERATIONS, "requests to recreate lost partitions")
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
                # The three records assign the new directory, declare the partition not moving and
                # never reassigned, so that the broker may bootstrap it, and set its first term.
                PartitionAssigned(topic_id, number, each.group, (broker.replica,), epoch),
                PartitionHistory(topic_id, number, epoch, (), 0),
                PartitionRecreated(topic_id, number, term),
            ]
    if lost and not records:
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"{len(lost)} of the lost partitions cannot be recreated, because earlier recreations "
            "and recoveries have used up their leader epochs. Delete their topics, and create them "
            "again. Other partitions are re-replicated without --recreate-lost",
        )
    return Decision(tuple(records), None)
