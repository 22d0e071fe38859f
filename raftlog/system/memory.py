"""Measures this process's memory, finds its cgroup limits, and tunes its allocator."""

import resource
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import NamedTuple

from raftlog.system import kernel


class Memory(NamedTuple):
    """The virtual size, resident size and data size (with the stack) of this process, in bytes."""

    virtual: int
    resident: int
    data: int


def memory_used(root: Path = Path("/")) -> Memory | None:
    """Return this process's memory use, or None on a system without /proc."""
    pages = kernel.read(root / "proc/self/statm").split()
    return Memory(*(int(pages[n]) * resource.getpagesize() for n in (0, 1, 5))) if pages else None


def trim_heap() -> None:
    """Return the free pages of glibc's heap to the system. Other allocators do that by
    themselves."""
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # few processes need it

        ctypes.CDLL(None).malloc_trim(0)


def keep_heap(block_bytes: int, spare_bytes: int) -> bool:
    """Make glibc reuse freed memory, instead of returning it to the system at once.

    Blocks up to `block_bytes` then come from the heap, which keeps up to `spare_bytes` of free
    memory. Return False for other allocators, which are left as they are.
    """
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # few processes need it

        mallopt, trim_threshold, mmap_threshold = ctypes.CDLL(None).mallopt, -1, -3
        return bool(mallopt(mmap_threshold, block_bytes) and mallopt(trim_threshold, spare_bytes))
    return False


def use_one_arena() -> None:
    """Make the threads that start from now on share glibc's main malloc arena.

    `trim_heap` does not reach the spare bytes of other arenas, of which there may be eight for each
    core.
    """
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # Few processes need it.

        arena_max = -8
        ctypes.CDLL(None).mallopt(arena_max, 1)


def cgroup_memory_limits(root: Path = Path("/")) -> Iterator[tuple[int, str]]:
    """Yield (bytes, file name) for each memory limit of this process's cgroup and its ancestors.

    Both cgroup v1 and v2 are read. `memory.high` counts as a limit, because above it the kernel
    throttles a process until it hardly runs.
    """
    names = "memory.limit_in_bytes", "memory.max", "memory.high"
    for group, name in product(kernel.cgroups("memory", root), names):
        size = kernel.read(group / name).strip()
        if size.isdecimal():  # else it is not mounted here, or "max"
            yield int(size), name


def die_first() -> None:
    """Ask Linux's OOM killer to kill this process before others. Elsewhere this does nothing."""
    with suppress(OSError), open("/proc/self/oom_score_adj", "w", encoding="ascii") as file:
        file.write("1000")
