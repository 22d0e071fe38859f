"""What the operating system counts of the processes and their files."""

import os
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from pathlib import Path
from statistics import mean

from bench import frames
from bench.cluster import cpu_of
from bench.endurance import drift, growth
from bench.endurance.cluster import CHECKED, LASTING, MIB, Cluster
from bench.endurance.growth import Points, Series
from bench.endurance.plan import STATES
from bench.large.machine import core_ticks, idle_and_stolen
from jepsen.clients.delays import DELAY_TOPIC, TARGET
from jepsen.workloads import delay
from partitions.clients.kafka import ANY, ClientError
from partitions.clients.kafka.sockets import run
from partitions.protocol import wire
from raftlog.wal.recovery import SUFFIX as WAL_SUFFIX

BACKUP = "backup"
_VERSION_WITH_IDS = 12
_PLAIN = "topics with retention"
_FOLDERS = {"wal": "write-ahead log", "metadata": "metadata", "store": "store"}
_REPLICA = re.compile(r"\d+-(.+)-(\d+)")
_SEGMENT_SUFFIXES = (".log", ".raft", ".producers")
_FILE_OF_REPLICA = re.compile(r"/partitions/\d+-[^/]+/[^/]+$")


def _kind_of_partition(topic: str, partition: str) -> str:
    if topic == DELAY_TOPIC:
        is_held = partition == str(delay.KEYS[-1])
        return "delay topic with records for the next hour" if is_held else "delay topic"
    if topic.startswith("__"):
        return "internal topics"
    if topic.startswith("dlq."):
        return "dead letters"
    if topic == STATES or topic.endswith("-table"):
        return "compacted topics"
    return "checked topics" if topic.startswith((CHECKED, TARGET)) else _PLAIN


def kind_of(path: tuple[str, ...], topics: Mapping[str, str]) -> str:
    """Return the kind of a run's file. `topics` has the names by hexadecimal id.

    Segments come and go in large numbers. The other files in their folders count apart, because a
    small leak among them would not show beside the segments.
    """
    folder, file = path[:-1], path[-1]
    match folder:
        case ("backup", "records", topic, part, *_):
            return f"backup, {_kind_of_partition(topics.get(topic, ''), part.partition('_')[0])}"
        case ("backup", *_):
            return "backup, recovery points"
        case ("bucket", _, topic, part, *_):
            return f"object store, {_kind_of_partition(topics.get(topic, ''), part)}"
        case ("bucket", *_):
            return "object store, other"
        case (_, "wal") if not file.endswith(WAL_SUFFIX):
            return "brokers, other"
        case (_, "partitions", _) if not file.endswith(_SEGMENT_SUFFIXES):
            return "brokers, other files of replicas"
        case (_, "partitions", name, *_) if replica := _REPLICA.fullmatch(name):
            return f"brokers, {_kind_of_partition(replica[1], replica[2])}"
        case (_, name, *_) if name in _FOLDERS:
            return f"brokers, {_FOLDERS[name]}"
    return "brokers, other"


def _walk(path: str, folder: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], int]]:
    """Yield each file and folder with its allocated bytes. Any of them may go meanwhile."""
    with suppress(FileNotFoundError), os.scandir(path) as entries:
        for entry in entries:
            if entry.is_dir():
                yield (*folder, entry.name), 0
                yield from _walk(entry.path, (*folder, entry.name))
            else:
                with suppress(FileNotFoundError):
                    yield (*folder, entry.name), 512 * entry.stat().st_blocks


def descriptors_of(pid: int) -> dict[str, int]:
    """Count the open files of replicas apart, because their swings would hide any other leak.

    One of them that leaks counts among the others as soon as retention has deleted it.
    """
    counts = {growth.DESCRIPTORS: 0, growth.CACHED_FILES: 0}
    for number in os.listdir(f"/proc/{pid}/fd"):
        with suppress(FileNotFoundError):
            target = os.readlink(f"/proc/{pid}/fd/{number}")
            is_cached = _FILE_OF_REPLICA.search(target) and not target.endswith(" (deleted)")
            counts[growth.CACHED_FILES if is_cached else growth.DESCRIPTORS] += 1
    return counts


class Sampler:
    """Adds points to the series of the processes, or to those of the files."""

    def __init__(self, cluster: Cluster, series: dict[Series, Points]) -> None:
        self._cluster, self._series = cluster, series
        self._topics: dict[str, str] = {}
        self._kinds: set[str] = set()
        self._times_s: list[float] = []
        self._cpu: dict[int, tuple[float, float]] = {}
        self._ticks: list[int] = []
        self._computations_ms: list[float] = []

    def sample_processes(self, at_s: float, processes: Mapping[str, int]) -> None:
        """Sample the machine, and the processes whose pids are given by name."""
        before, self._ticks = self._ticks, core_ticks()
        if before:
            shares = idle_and_stolen(before, self._ticks)
            for series, share in zip((drift.IDLE, drift.STOLEN), shares, strict=True):
                self._series.setdefault(series, []).append((at_s, 100 * share))
        for name, pid in processes.items():
            with suppress(OSError, KeyError):  # The process has ended.
                for measure, value in self._of_process(at_s, pid):
                    self._series.setdefault(Series(measure, name), []).append((at_s, value))
        took_ms, self._computations_ms = self._computations_ms, []
        if took_ms:
            self._series.setdefault(drift.COMPUTATION, []).append((at_s, mean(took_ms)))

    def time_computation(self) -> None:
        """Measure the processor time of a fixed computation, which follows the machine's speed.

        Call this often between two samples, which get the mean. A virtual core switches between two
        speeds, depending on whether another program uses its sibling, so a single time says little.
        """
        began = time.thread_time()
        sorted({str(number): number for number in range(5_000)})
        self._computations_ms.append(1000 * (time.thread_time() - began))

    def sample_files(self, at_s: float) -> int:
        """Returns the bytes of all files."""
        files, sizes = self._of_files()
        self._kinds.update(files)
        for kind in self._kinds:
            for measure, value in (growth.FILES, files[kind]), (growth.BYTES, sizes[kind] / MIB):
                before = [(at, 0.0) for at in self._times_s]
                self._series.setdefault(Series(measure, kind), before).append((at_s, value))
        self._times_s.append(at_s)
        return sizes.total()

    def _of_process(self, at_s: float, pid: int) -> Iterator[tuple[str, float]]:
        status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
        yield growth.HEAP, (int(status["RssAnon"]) + int(status["VmSwap"])) / 1024
        yield growth.THREADS, int(status["Threads"])
        yield from descriptors_of(pid).items()
        used_s = cpu_of(pid)
        if pid in self._cpu:
            then_s, before_s = self._cpu[pid]
            yield growth.CORES, (used_s - before_s) / (at_s - then_s)
        self._cpu[pid] = at_s, used_s

    def _of_files(self) -> tuple[Counter[str], Counter[str]]:
        client = frames.client_of(self._cluster.address(LASTING))
        with closing(client), suppress(ClientError):  # The next sample asks again.
            request = wire.metadata.MetadataRequest(topics=None)
            topics = run(client.send(ANY, request, version=_VERSION_WITH_IDS)).topics
            self._topics |= {each.topic_id.hex(): each.name or "" for each in topics}
        files, sizes = Counter[str](), Counter[str]()
        for path, size in _walk(str(self._cluster.directory), ()):
            if len(path) > 1:  # The run's own logs and histories are at the top.
                kind = kind_of(path, self._topics)
                files[kind] += 1
                sizes[kind] += size
        return files, sizes
