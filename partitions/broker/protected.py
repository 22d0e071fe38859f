"""Lists the broker's modules in which an unexpected exception ends the process.

Their state could be left half changed. `raftlog.boundary` enforces this, and lists the Raft modules
itself.

An exception that passes through a listed module is fatal, unless all the functions that it passes
there have the decorator `only_reads`. So forgetting that decorator errs on the safe side.

A coordinator that catches an exception at one of its entries is dropped instead, if the exception
has only passed through `OF_ONE_COORDINATOR`. A new module is fatal until it is listed there.
"""

from __future__ import annotations

from partitions.errors import KafkaError
from raftlog.boundary import Boundary

OF_ONE_COORDINATOR = (
    "partitions.coordinators.runtime.appending",
    "partitions.coordinators.runtime.coordinator",
    "partitions.coordinators.runtime.guard",
    "partitions.coordinators.runtime.loading",
    "partitions.coordinators.runtime.open_changes",
    "partitions.coordinators.runtime.record_codec",
    "partitions.coordinators.runtime.state",
    "partitions.coordinators.groups.assigned",
    "partitions.coordinators.groups.classic",
    "partitions.coordinators.groups.consumer",
    "partitions.coordinators.groups.coordinator",
    "partitions.coordinators.groups.epoch_times",
    "partitions.coordinators.groups.epochs",
    "partitions.coordinators.groups.first_sizes",
    "partitions.coordinators.groups.idle_offsets",
    "partitions.coordinators.groups.kinds",
    "partitions.coordinators.groups.offset_deletion",
    "partitions.coordinators.groups.offsets",
    "partitions.coordinators.groups.rebalances",
    "partitions.coordinators.groups.records",
    "partitions.coordinators.groups.settings",
    "partitions.coordinators.groups.share.group",
    "partitions.coordinators.groups.share.records",
    "partitions.coordinators.groups.share.share_partition",
    "partitions.coordinators.groups.share.state_coordinator",
    "partitions.coordinators.groups.share.state_records",
    "partitions.coordinators.groups.streams",
    "partitions.coordinators.transactions.connections",
    "partitions.coordinators.transactions.coordinator",
    "partitions.coordinators.transactions.records",
    "partitions.coordinators.transactions.request_queues",
    "partitions.coordinators.transactions.transaction",
)
"""The code whose state is only a view of one coordinator's log. The other modules of the package
have objects of the whole broker, such as `MarkerSender` and `ShareLeader`."""


def protect_state(boundary: Boundary) -> None:
    """Tell `boundary` the protected modules, and that a KafkaError is deliberate."""
    boundary.deliberate(KafkaError)
    # The logs of partitions.
    boundary.protect("partitions.storage.log")
    boundary.protect("partitions.storage.states.producers")
    boundary.protect("partitions.storage.compaction.adoption")
    boundary.protect("partitions.storage.tables.repair")
    # The apply of the metadata, with all that watches it, and the coordinators.
    boundary.protect("metadata.cluster.machine")
    boundary.protect("partitions.coordinators")
    boundary.discardable(*OF_ONE_COORDINATOR)
