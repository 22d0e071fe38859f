"""Lists the broker's modules in which an unexpected exception is fatal, beside Raft's own
(`raftlog.boundary`).

An exception that passes through a protected module ends the process, unless all its functions there
are marked `only_reads`. So a function without the mark errs on the safe side.
"""

from __future__ import annotations

from partitions.errors import KafkaError
from raftlog.boundary import Boundary


def protect_state(boundary: Boundary) -> None:
    """Register the modules in which an unexpected exception ends the process, because it could
    leave their state half changed."""
    boundary.deliberate(KafkaError)
    # The logs of partitions.
    boundary.protect("partitions.storage.log")
    boundary.protect("partitions.storage.states.producers")
    boundary.protect("partitions.storage.compaction.adoption")
    boundary.protect("partitions.storage.tables.repair")
    # The apply of the metadata, with all that watches it, and the coordinators.
    boundary.protect("metadata.cluster.machine")
    boundary.protect("partitions.coordinators")
