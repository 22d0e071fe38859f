"""Reads the process's limits on memory and file size, and derives the broker's limits from them."""

import os
import resource
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from metadata.cluster.settings import BrokerSettings
from raftlog import system
from raftlog.errors import Misconfigured

MIB = 1024 * 1024
MEMORY_MIN = 64 * MIB
THREADS_ADDRESS_BYTES = 256 * MIB
"""The stacks and heaps of threads reserve about this much address space without using it."""
BUDGET_PARTS = 16
"""Buffered requests may use at most the process's memory limit divided by this, and so may unsent
responses. The fraction is small because their bytes get copied, and the budgets can be exceeded."""
UNSYNCED_PARTS = 32
UNSYNCED_BYTES_MIN = 16 * MIB
"""The least amount of written but unsynced data that the broker allows before it pauses producers.
Replication to followers pauses at twice that amount.

Above this bound, the allowance is the memory divided by UNSYNCED_PARTS. By default, Linux itself
blocks writers once 15% of the available memory is dirty.
"""
REPLICA_BYTES = 64 * 1024
"""To compute how many partition replicas fit into its memory limit, the broker assumes this many
bytes for each. An idle one takes a third of that."""


class MemoryLimit(NamedTuple):
    """Holds how many bytes of memory the broker may use, and the name of the limit that says so."""

    size: int = sys.maxsize
    name: str = ""

    @property
    def budget_bytes(self) -> int:
        """Return the most bytes that, under this memory limit, the broker may allow for all
        buffered requests. The same cap applies to all unsent responses, and to a single request."""
        return self.size // BUDGET_PARTS

    @property
    def replicas(self) -> int:
        """Return how many partition replicas fit into this much memory."""
        return self.size // REPLICA_BYTES


def memory_limit(root: Path = Path("/")) -> MemoryLimit:
    """Return the lowest of the cgroup's and ulimit's memory limits, or raise Misconfigured if too
    low."""
    limit = min([MemoryLimit(), *_of_cgroups(root), *_of_address_space(root)])
    if limit.size < MEMORY_MIN:
        raise Misconfigured(
            f"{limit.name} is too low for a broker: raise it by at least "
            f"{-((limit.size - MEMORY_MIN) // MIB)} MiB"
        )
    return limit


def unsynced_bytes_max(root: Path = Path("/")) -> int:
    """Return how much unsynced data the page cache may hold before producers are paused.

    `raftlog.engine.pacing.write_back` enforces this limit.
    """
    machine = os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    size = min([machine, *(limit.size for limit in _of_cgroups(root))])
    return max(UNSYNCED_BYTES_MIN, size // UNSYNCED_PARTS)


def checkpoint_threads(wanted: int) -> int:
    """Return how many threads may sync checkpoints: `wanted`, or 1 under `ulimit -v` or `-d`.

    Each thread reserves tens of megabytes of address space.
    """
    return 1 if any(_of_address_space(Path("/"))) else wanted


def _of_cgroups(root: Path) -> Iterator[MemoryLimit]:
    for size, name in system.cgroup_memory_limits(root):
        yield MemoryLimit(size, f"the cgroup's {name} of {size // MIB} MiB")


def _of_address_space(root: Path) -> Iterator[MemoryLimit]:
    used = system.memory_used(root) or system.Memory(0, 0, 0)
    for kind, name, taken in (
        (resource.RLIMIT_AS, "ulimit -v", used.virtual + THREADS_ADDRESS_BYTES),
        (resource.RLIMIT_DATA, "ulimit -d", used.data),
    ):
        size, _ = resource.getrlimit(kind)
        if size != resource.RLIM_INFINITY:
            yield MemoryLimit(size - taken, f"{name} of {size // MIB} MiB")


def segment_bytes_max(settings: BrokerSettings) -> int:
    """Return the cap on a segment's size: half of `ulimit -f`, so that one more batch fits.

    Raise Misconfigured if the write-ahead log's files or a request may not fit under that limit.
    """
    size, _ = resource.getrlimit(resource.RLIMIT_FSIZE)
    if size == resource.RLIM_INFINITY:
        return sys.maxsize
    needed = max(
        2 * settings.integer("wal.part.bytes"), settings.integer("queued.max.request.bytes")
    )
    if size < needed:
        raise Misconfigured(
            f"this process may write files of {size} bytes (ulimit -f), and needs {needed}, for "
            "twice wal.part.bytes and for queued.max.request.bytes: raise the limit (LimitFSIZE "
            "with systemd), or lower these settings"
        )
    return size // 2
