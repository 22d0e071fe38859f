"""Lists the broker's modules in which an unexpected exception ends the process.

Their state could be left half changed. `raftlog.boundary` enforces this, and lists the Raft modules
itself.

An exception that passes through a listed module is fatal, unless all the functions that it passes
there have the decorator `only_reads`. So forgetting that decorator errs on the safe side.
"""

from __future__ import annotations

from partitions.errors import KafkaError
from raftlog.boundary import Boundary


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
