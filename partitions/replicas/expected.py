"""Defines which replicas of a Raft group have to be in sync for the cluster to be healthy."""

from __future__ import annotations

from collections.abc import Collection

from metadata.cluster.image import MetadataImage
from metadata.cluster.records import OperationKind
from raftlog.types import ReplicaId


def expected_replicas(
    image: MetadataImage, group: int, voters: Collection[ReplicaId]
) -> Collection[ReplicaId]:
    """Return the replicas of a Raft group that have to be in sync for the cluster to be healthy.

    A partition that is being reassigned is as safe as before while its present voters are in sync,
    so the replicas that are being copied do not count. They do count if they make up for a replica
    that was lost or deleted.
    """
    assigned = image.group(group)
    if assigned is None:
        return voters
    partition = assigned[2]
    if not partition.former:
        return partition.replicas
    wanted = image.wishes.get((OperationKind.REPLICAS, group))
    needed = len(wanted) if wanted else min(len(partition.former), len(partition.replicas))
    return voters if len(voters) >= needed else sorted({*voters, *partition.replicas})
