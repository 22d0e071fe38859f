"""raftlog's public test kit: virtual time, network and disk, and an invariant checker.

A simulation is one heap of callbacks, without threads. Everything that could differ between two
runs (time, randomness, packet order, the effects of a power loss) comes from the seed, so that one
command reproduces a failure:

    python -m raftlog.testing --seeds 300
    python -m raftlog.testing --seed 4711 --trace

A failure is shrunk to a readable schedule of a few dozen inputs, which a test can replay
(`tests/raftlog/sim/schedules`):

    python -m raftlog.testing --seed 4711 --save FILE
    python -m raftlog.testing --replay FILE

Rules:

- Nothing here reads a clock, draws from global randomness or depends on PYTHONHASHSEED.
- The reactor, the network, the streams and the disk are independent of Raft, and are also used to
  simulate whole brokers.
- Simulations run the production code (`simulation`); the checker observes it from outside
  (`invariants`).
- Faults are drawn per seed (`simulation.options`): a few kinds per run, all kinds over many runs.
- Rare code paths are counted (`SeedResult.probes`): a sweep of seeds that never truncated a log
  proves nothing about truncation.

Modules and folders, in the order of reading:

- `reactor` has virtual time and processes.
- `disk` simulates a file system that can lose power; `disk_nodes` has its files and directories.
  `throttled_disk` limits its throughput.
- `network` carries packets, and `streams` carries TCP-like connections over the same links.
- `simulation` runs Raft clusters from seeds, `invariants` checks them, and `shrinking` minimizes a
  failure. `__main__` is their command line.
- `service` runs a replicated service of several nodes in one thread. Applications that embed
  raftlog start there.
- `memory` is a Raft log in memory.
- `thresholds` gives the limits in the code tiny values, so that short tests reach them.
"""

from raftlog.testing.disk import PowerCut, VirtualDisk
from raftlog.testing.memory import MemoryLog
from raftlog.testing.network import LinkQuality, NetworkStatistics, VirtualNetwork
from raftlog.testing.reactor import VirtualProcess, VirtualReactor, VirtualTimer
from raftlog.testing.service import Asked, VirtualNode, VirtualService
from raftlog.testing.streams import Stream, StreamNetwork, StreamReset

__all__ = [
    "Asked",
    "LinkQuality",
    "MemoryLog",
    "NetworkStatistics",
    "PowerCut",
    "Stream",
    "StreamNetwork",
    "StreamReset",
    "VirtualDisk",
    "VirtualNetwork",
    "VirtualNode",
    "VirtualProcess",
    "VirtualReactor",
    "VirtualService",
    "VirtualTimer",
]
