"""Collects this process's metrics from the kernel and the interpreter. Some exist only on Linux."""

import gc
import os
import platform
import resource
from collections.abc import Iterator
from functools import cache, partial

from raftlog import __version__, log_writer, system
from raftlog.launcher import compiled
from raftlog.metrics.exposition import MetricRows, Row, one
from raftlog.metrics.metric import Metric, MetricKind, Section

_C, _G = MetricKind.COUNTER, MetricKind.GAUGE
PROCESS = Section(
    "Process",
    (
        Metric("process_cpu_seconds_total", _C, (), "CPU time of this process."),
        Metric("process_resident_memory_bytes", _G, (), "Resident memory."),
        Metric("process_virtual_memory_bytes", _G, (), "Virtual memory."),
        Metric("process_open_fds", _G, (), "Open file descriptors."),
        Metric("process_max_fds", _G, (), "Limit of open file descriptors."),
        Metric("process_start_time_seconds", _G, (), "Start time, in seconds since 1970."),
        Metric(
            "python_gc_collections_total", _C, ("generation",), "Runs of the garbage collector."
        ),
        Metric(
            "python_gc_objects_collected_total",
            _C,
            ("generation",),
            "Objects freed by the garbage collector.",
        ),
        Metric(
            "quorate_build_info",
            _G,
            ("version", "python", "cluster_id", "node_id"),
            "Always 1; the labels identify the broker or member.",
        ),
        Metric("quorate_compiled", _G, (), "1 if the hot path runs compiled, 0 in plain Python."),
        Metric(
            "quorate_log_lines_dropped_total",
            _C,
            (),
            "Lines of the process's own log that were dropped, because its reader had stalled or "
            "gone.",
        ),
    ),
)

_started = cache(system.start_time)


def rows(cluster_id: str, node: int) -> Iterator[MetricRows]:
    """Yield the current values of the metrics in `PROCESS`, such as CPU time and memory."""
    times = os.times()
    yield one("process_cpu_seconds_total", round(times.user + times.system, 2))
    yield from _memory()
    yield from _descriptors()
    yield one("process_start_time_seconds", _started())
    generations = gc.get_stats()
    for name, key in (
        ("python_gc_collections_total", "collections"),
        ("python_gc_objects_collected_total", "collected"),
    ):
        yield MetricRows(
            name,
            partial(_by_generation, generations, key),
        )
    yield MetricRows(
        "quorate_build_info",
        lambda: [((__version__, platform.python_version(), cluster_id, str(node)), 1)],
    )
    yield one("quorate_compiled", int(compiled.active()))
    yield one("quorate_log_lines_dropped_total", log_writer.dropped())


def _by_generation(generations: list[dict[str, int]], key: str) -> list[Row]:
    return [((str(n),), each[key]) for n, each in enumerate(generations)]


def _memory() -> Iterator[MetricRows]:
    if used := system.memory_used():
        yield one("process_virtual_memory_bytes", used.virtual)
        yield one("process_resident_memory_bytes", used.resident)


def _descriptors() -> Iterator[MetricRows]:
    if count := system.open_descriptors():
        yield one("process_open_fds", count)
    yield one("process_max_fds", resource.getrlimit(resource.RLIMIT_NOFILE)[0])
