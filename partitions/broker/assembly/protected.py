"""Lists the broker's modules in which an unexpected exception ends the process.

Their state could be left half changed. `raftlog.boundary` enforces this, and lists the Raft modules
itself.

An exception that passes through a listed module is fatal, unless all the functions that it passes
there have the decorator `only_reads`. So forgetting that decorator errs on the safe side.

A coordinator that catches an exception at one of its entries is dropped instead, if the exception
has only passed through `OF_ONE_COORDINATOR`. A new module is fatal until it is listed there.
"""

from partitions.protocol.errors import KafkaError
from raftlog.boundary import Boundary

OF_ONE_COORDINATOR = (
    "partitions.broker.coordinators.runtime.appending",
    "partitions.broker.coordinators.runtime.coordinator",
    "partitions.broker.coordinators.runtime.guard",
    "partitions.broker.coordinators.runtime.loading",
    "partitions.broker.coordinators.runtime.open_changes",
    "partitions.broker.coordinators.runtime.record_codec",
    "partitions.broker.coordinators.runtime.state",
    "partitions.broker.coordinators.groups.assigned",
    "partitions.broker.coordinators.groups.classic",
    "partitions.broker.coordinators.groups.consumer",
    "partitions.broker.coordinators.groups.coordinator",
    "partitions.broker.coordinators.groups.epoch_times",
    "partitions.broker.coordinators.groups.epochs",
    "partitions.broker.coordinators.groups.idle_offsets",
    "partitions.broker.coordinators.groups.kinds",
    "partitions.broker.coordinators.groups.memberships",
    "partitions.broker.coordinators.groups.offset_deletion",
    "partitions.broker.coordinators.groups.offsets",
    "partitions.broker.coordinators.groups.rebalances",
    "partitions.broker.coordinators.groups.records",
    "partitions.broker.coordinators.groups.settings",
    "partitions.broker.coordinators.groups.start_records",
    "partitions.broker.coordinators.groups.starts",
    "partitions.broker.coordinators.groups.share.group",
    "partitions.broker.coordinators.groups.share.records",
    "partitions.broker.coordinators.groups.share.share_partition",
    "partitions.broker.coordinators.groups.share.state_coordinator",
    "partitions.broker.coordinators.groups.share.state_records",
    "partitions.broker.coordinators.groups.streams",
    "partitions.broker.coordinators.transactions.connections",
    "partitions.broker.coordinators.transactions.coordinator",
    "partitions.broker.coordinators.transactions.records",
    "partitions.broker.coordinators.transactions.request_queues",
    "partitions.broker.coordinators.transactions.transaction",
)
"""The code whose state is only a view of one coordinator's log. The other modules of the package
have objects of the whole broker, such as `MarkerSender` and `ShareLeader`."""


def protect_state(boundary: Boundary) -> None:
    """Tell `boundary` the protected modules, and that a KafkaError is deliberate."""
    boundary.deliberate(KafkaError)
    # The logs of partitions.
    boundary.protect("partitions.broker.storage.log")
    boundary.protect("partitions.broker.storage.states.producers")
    boundary.protect("partitions.broker.storage.compaction.adoption")
    boundary.protect("partitions.broker.storage.tables.repair")
    # The apply of the metadata, with all that watches it, and the coordinators.
    boundary.protect("metadata.cluster.machine")
    boundary.protect("partitions.broker.coordinators")
    boundary.discardable(*OF_ONE_COORDINATOR)
