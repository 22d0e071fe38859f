"""What the machine allows while a row runs, whatever the brokers do."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench.client import percentiles

PAGE = bytes(4096)
BETWEEN_S = 0.005
_IDLE, _IOWAIT, _STEAL = 3, 4, 7
"""Columns of /proc/stat."""


def bare_syncs(directory: Path, seconds: float) -> dict[str, float]:
    """A program that only overwrites a page and syncs it: the least that an acknowledgement costs.

    Also the longest of its sleeps in between, beyond what it asked for: a wait for a core.
    """
    took, late, end = [], 0.0, time.monotonic() + seconds
    with (directory / "bare").open("wb", buffering=0) as file:
        file.write(PAGE)
        os.fsync(file)
        while time.monotonic() < end:
            begin = time.perf_counter()
            os.pwrite(file.fileno(), PAGE, 0)
            os.fdatasync(file)
            synced = time.perf_counter()
            time.sleep(BETWEEN_S)
            took.append(synced - begin)
            late = max(late, time.perf_counter() - synced - BETWEEN_S)
    found = percentiles(took)
    return {
        "bare_sync_median_ms": found["p50_us"] / 1000,
        "bare_sync_p99_ms": found["p99_us"] / 1000,
        "bare_sleep_late_ms": 1000 * late,
    }


@contextmanager
def core_shares(pids: Sequence[int]) -> Iterator[dict[str, float]]:
    """Filled at the end of the block: the shares of its time in which the cores were busy or taken
    by the hypervisor, and in which the first thread of these processes, on average, ran and waited
    for a core."""
    found: dict[str, float] = {}
    begin_ns, ticks, threads = time.monotonic_ns(), core_ticks(), _scheduled_ns(pids)
    yield found
    idle, stolen = idle_and_stolen(ticks, core_ticks())
    found["cores_busy"], found["cores_stolen"] = 1 - idle, stolen
    all_ns = (time.monotonic_ns() - begin_ns) * len(pids)
    names = "loop_runs", "loop_waits_for_core"
    for name, before, after in zip(names, threads, _scheduled_ns(pids), strict=True):
        found[name] = (after - before) / all_ns


def idle_and_stolen(before: Sequence[int], after: Sequence[int]) -> tuple[float, float]:
    """Return both as shares of all cores' time between two results of `core_ticks`."""
    ticks = [last - first for first, last in zip(before, after, strict=True)]
    total = max(1, sum(ticks))
    return (ticks[_IDLE] + ticks[_IOWAIT]) / total, ticks[_STEAL] / total


def core_ticks() -> list[int]:
    """Read how the cores have spent their time since the machine started."""
    return [int(word) for word in Path("/proc/stat").read_text().split()[1 : _STEAL + 2]]


def _scheduled_ns(pids: Sequence[int]) -> list[int]:
    rows = [Path(f"/proc/{pid}/schedstat").read_text().split() for pid in pids]
    return [sum(int(row[column]) for row in rows) for column in (0, 1)]
