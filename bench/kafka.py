"""The same client against quorate and against Apache Kafka, on this machine and in turn.

Both clusters run all the time; the one that is not measured idles. quorate syncs before it
acknowledges; Kafka leaves that to the operating system, as is its default.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from types import MappingProxyType
from typing import Any, NamedTuple

from bench.cluster import BenchCluster, client, delete_topics, pss_mib, topic_on
from bench.rounds import ROUNDS, in_turn, is_rate
from bench.start import first_ack, start
from bench.table import say
from jepsen.systems.kafka import Kafka

HEAP = "1g"
SECONDS = 5.0
PARTITIONS = 6
LARGE, SMALL = 1024, 100


class Serving(NamedTuple):
    """Where the brokers are."""

    bootstrap: str
    pids: tuple[int, ...]
    began: float
    """When the first of them was started, by `time.perf_counter`."""


@contextmanager
def running(
    directory: Path, settings: Mapping[str, str] = MappingProxyType({})
) -> Iterator[Serving]:
    """Three fresh brokers that serve, with these settings besides the usual ones."""
    kafka = Kafka(directory, heap=HEAP, settings=settings)
    try:
        kafka.start()
        yield Serving(kafka.bootstrap(), kafka.pids, kafka.began)
    finally:
        kafka.stop()


@contextmanager
def started(directory: Path) -> Iterator[Serving]:
    """One fresh broker, which may not serve yet."""
    kafka = Kafka(directory, nodes=(1,), heap=HEAP)
    try:
        kafka.begin()
        yield Serving(kafka.bootstrap(), kafka.pids, kafka.began)
    finally:
        kafka.stop()


def bench_kafka(cluster: BenchCluster) -> None:
    """Medians of three warm rounds, and how many times better quorate is."""
    _compare_starts()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-kafka-") as directory:
        with running(Path(directory), {"log.segment.delete.delay.ms": "0"}) as kafka:
            sides = {"quorate": cluster.bootstrap, "kafka": kafka.bootstrap}
            found = in_turn(sides, lambda side, number: _round(sides[side], f"versus-{number}"))
            memory = {
                "quorate": cluster.memory_mib(),
                "kafka": [pss_mib(pid) for pid in kafka.pids],
            }
    for figure, medians in found.items():
        _compare(figure, **medians)
    _compare("pss_mib, all brokers", *(sum(memory[side]) for side in sides))


def _compare_starts() -> None:
    """One broker in turn, from its command to the first acknowledged record.

    Kafka's directory is formatted before that; `quorate dev` does it meanwhile.
    """
    taken: dict[str, list[float]] = {"quorate": [], "kafka": []}
    for _ in range(ROUNDS):
        taken["quorate"].append(start(1)[1])
        with tempfile.TemporaryDirectory(prefix="quorate-bench-kafka-") as directory:
            with started(Path(directory)) as kafka:
                first_ack(kafka.bootstrap)
                taken["kafka"].append(time.perf_counter() - kafka.began)
    _compare("first_ack_s, one broker", *map(median, taken.values()))


def _compare(figure: str, quorate: float, kafka: float) -> None:
    ratio = quorate / kafka if is_rate(figure) else kafka / quorate
    say(figure, quorate=quorate, kafka=kafka, times_better=ratio)


def _round(bootstrap: str, topic: str) -> dict[str, float]:
    """One of each figure, on topics of its own. They are deleted, so that the kernel does not
    write Kafka's data to the disk while quorate is measured."""
    found: dict[str, float] = {}
    for size in (SMALL, LARGE):
        name = f"{topic}-{size}"
        made = client(mode="produce", size=size, seconds=SECONDS, **_made(bootstrap, name))
        found[f"per_second, produce {size} B"] = made["per_second"]
        if size == SMALL:
            read = client(
                mode="consume",
                messages=made["delivered"],
                bootstrap=bootstrap,
                topic=name,
                partitions=PARTITIONS,
            )
            found["per_second, consume"] = read["per_second"]
    late = client(mode="latency", size=SMALL, seconds=SECONDS, **_made(bootstrap, f"{topic}-one"))
    delete_topics(bootstrap, [f"{topic}-{suffix}" for suffix in (SMALL, LARGE, "one")])
    return found | {"p50_us, one in flight": late["p50_us"], "p99_us": late["p99_us"]}


def _made(bootstrap: str, topic: str) -> dict[str, Any]:
    """Create a topic of three replicas; the client's options for it."""
    topic_on(bootstrap, topic, PARTITIONS)
    return {"bootstrap": bootstrap, "topic": topic, "partitions": PARTITIONS}
