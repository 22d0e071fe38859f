"""The public test kit that simulates whole brokers.

Three brokers, their peers' connections, their clients and their disks run in one thread on virtual
time (`raftlog.testing`). The brokers are real ones (`partitions.broker.assembly.broker` with its
sessions), and clients send real frames. All randomness comes from the seed.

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

Modules, in the order of reading:

- `cluster` is the entry point. `world` has its clock, network and trace, `tasks` runs coroutines,
  and `logs` silences logging.
- `broker` starts, crashes and stops one broker. `mesh` replaces its connections to peers, `serving`
  those to clients, and `object_store` its object store.
- `client` is a Kafka client, on `network`. `consumer`, `reading`, `transactions` and `timestamps`
  build on it, and `command` is a client process that can be killed.
- `clones` runs a second cluster on snapshots of the first one's disks.
- `copies` (of a partition: its replicas), `leader_visibility` and `tiering` check invariants.

`jepsen.simulated` adds workloads, faults and verdicts.
"""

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
