"""The sizes of a run, and a cluster with an S3 server."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from bench.large import brokers
from bench.large.brokers import Brokers
from cli.bench.producing import Deliveries
from partitions.clients.kafka import Client
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin.tiering.states import rows_with_tiers
from partitions.clients.tools.admin.topics import TierState
from tests.kits import s3_server
from tests.kits.s3_server import S3Server

TIERED = {"remote.storage.enable": "true", "retention.ms": "-1"}
RECORD_BYTES = 10_000


class Sizes(NamedTuple):
    """The defaults are those for which figures are wanted."""

    gb: float = 4.0
    replay_gb: float = 1.0
    segments: int = 100_000
    round_s: float = 4.0
    rounds: int = 3


@contextmanager
def running(
    directory: Path, count: int, *, tls: bool = False
) -> Iterator[tuple[Brokers, S3Server]]:
    """Brokers with default settings, but for the store and how soon they look for work."""
    with s3_server.serving(directory / "store.pem" if tls else None) as server:
        settings = server.settings() | {
            "remote.log.storage.url": f"s3://{s3_server.BUCKET}",
            "remote.log.manager.task.interval.ms": "250",
        }
        with brokers.running(directory, count, settings) as cluster:
            yield cluster, server


@contextmanager
def connected(cluster: Brokers) -> Iterator[Client]:
    """The project's own client."""
    client = Client(Sockets("bench"), [cluster.address(node) for node in cluster.running()])
    try:
        yield client
    finally:
        client.close()


def tiers(cluster: Brokers, topic: str) -> list[TierState]:
    """What `topic describe` says of each partition's tiers, once all leaders tell it."""
    found: list[TierState] = []

    def ask() -> bool:
        with connected(cluster) as client:
            rows = run(rows_with_tiers(client, [topic]))
        found[:] = [state for row in rows if (state := row.get("tiers"))]
        return len(found) == len(rows)

    cluster.wait_for(f"the tiers of {topic}", ask, 0.1)
    return found


def fill(cluster: Brokers, topic: str, partitions: int, size: float, record_bytes: int) -> int:
    """Write `size` bytes of records; returns their number."""
    settings = {"queue.buffering.max.kbytes": 65_536, "linger.ms": 20}
    producer, done = Producer({"bootstrap.servers": cluster.bootstrap(), **settings}), Deliveries()
    value, count, number = os.urandom(record_bytes), round(size / record_bytes), 0
    while number < count and not done.bad:
        try:
            producer.produce(topic, value, partition=number % partitions, on_delivery=done)
            number += 1
        except BufferError:
            producer.poll(0.01)
    if producer.flush(brokers.PATIENCE_S) or done.bad:
        raise ConnectionError(f"{topic} could not be written: {done.last_error}")
    return count
