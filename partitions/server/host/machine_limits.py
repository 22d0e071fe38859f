"""The limits of this process for memory and for the size of a file, and what follows from them."""

from __future__ import annotations

import os
import resource
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from metadata.settings import BrokerSettings
from raftlog import system
from raftlog.errors import Misconfigured

MIB = 1024 * 1024
MEMORY_MIN = 64 * MIB
THREADS_ADDRESS_BYTES = 256 * MIB
"""Address space that the stacks and heaps of threads take without using it."""
BUDGET_PARTS = 16
"""Each budget of requests or responses gets at most this part of the memory: their bytes are
copied, and may be overdrawn."""
UNSYNCED_PARTS = 32
UNSYNCED_BYTES_MIN = 16 * MIB
"""Producers wait when this part of the memory is not synced, and followers at twice that. By
default, Linux makes writers sleep from 15% of the available memory on."""
REPLICA_BYTES = 64 * 1024
"""Memory to allow for a replica. An idle one takes a third of that."""


class MemoryLimit(NamedTuple):
    """The memory that the broker may use."""

    size: int = sys.maxsize
    name: str = ""

    @property
    def budget_bytes(self) -> int:
        """The most for one budget, and for one request."""
        return self.size // BUDGET_PARTS

    @property
    def replicas(self) -> int:
        """The most replicas of partitions."""
        return self.size // REPLICA_BYTES


def memory_limit(root: Path = Path("/")) -> MemoryLimit:
    """The lowest limit of this process. Raises Misconfigured if it is too low to run."""
    limit = min([MemoryLimit(), *_of_cgroups(root), *_of_address_space(root)])
    if limit.size < MEMORY_MIN:
        raise Misconfigured(
            f"{limit.name} is too low for a broker: raise it by at least "
            f"{-((limit.size - MEMORY_MIN) // MIB)} MiB"
        )
    return limit


def unsynced_bytes_max(root: Path = Path("/")) -> int:
    """The limit of `raftlog.engine.pacing.write_back`, by the memory for the page cache."""
    machine = os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    size = min([machine, *(limit.size for limit in _of_cgroups(root))])
    return max(UNSYNCED_BYTES_MIN, size // UNSYNCED_PARTS)


def checkpoint_threads(wanted: int) -> int:
    """The threads that help with checkpoints. Each reserves tens of megabytes of address space."""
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
    """The largest segment that `ulimit -f` allows, with space for one more batch. Raises
    Misconfigured if the write-ahead log may not fit."""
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
