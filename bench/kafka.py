"""Apache Kafka on this machine, to measure beside quorate.

quorate syncs before it acknowledges; Kafka leaves that to the operating system, as is its default.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from jepsen.systems.kafka import KafkaSystem

HEAP = "1g"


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
    kafka = KafkaSystem(directory, heap=HEAP, settings=settings)
    try:
        kafka.start()
        yield Serving(kafka.bootstrap(), kafka.pids, kafka.began)
    finally:
        kafka.stop()


@contextmanager
def started(directory: Path) -> Iterator[Serving]:
    """One fresh broker, which may not serve yet."""
    kafka = KafkaSystem(directory, nodes=(1,), heap=HEAP)
    try:
        kafka.begin()
        yield Serving(kafka.bootstrap(), kafka.pids, kafka.began)
    finally:
        kafka.stop()
