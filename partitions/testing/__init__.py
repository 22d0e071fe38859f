"""Simulation of whole brokers: the public test kit.

Three brokers, their peers' connections, their clients and their disks run in one thread on virtual
time (`raftlog.testing`). The brokers are real ones (`partitions.broker.broker` with its sessions),
and clients send real frames. All randomness comes from the seed.

    cluster = SimCluster(seed=7)
    cluster.start()
    cluster.run(cluster.client().create_topic("words", 6, 3))
    cluster.brokers[1].crash()

Rules:

- A scenario is a coroutine on virtual time: `cluster.run` it, or `cluster.spawn` it in the
  background.
- The trace has every received frame, by length and checksum: two runs with the same seed are
  identical, under any PYTHONHASHSEED.
- An exception in a broker ends the simulation.

Start reading at `cluster`, then `broker` (the life cycle of a process), `mesh` and `serving` (which
replace the host), and `client` with its `network`. `copies` and `leader_visibility` check
invariants after the last fault.
`jepsen.simulated` has workloads, faults and verdicts for it.
"""

from __future__ import annotations

from partitions.testing.broker import SimBroker
from partitions.testing.client import FetchedPartition, ProducerIdentity, SimClient
from partitions.testing.cluster import SimCluster, Stuck
from partitions.testing.consumer import SimConsumer, WatermarkWentBack
from partitions.testing.copies import Violation
from partitions.testing.tasks import Promise, sleep, spawn
from partitions.testing.world import SimWorld

__all__ = [
    "FetchedPartition",
    "ProducerIdentity",
    "Promise",
    "SimBroker",
    "SimClient",
    "SimCluster",
    "SimConsumer",
    "SimWorld",
    "Stuck",
    "Violation",
    "WatermarkWentBack",
    "sleep",
    "spawn",
]
