"""The loads that librdkafka puts on three brokers, and their floors.

The client's ceiling is its rate against librdkafka's mock brokers, which run in its own process.
"""

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from bench import reference
from bench.cluster import START_S, client, delete_topics, led_topic_on, pss_mib, running
from bench.goals.builds import COMPILED, RELEASE, build
from bench.goals.systems import System, Turn
from bench.rounds import Figures
from bench.security.listener import Secured, SecuredKafka

KAFKA = "Kafka"
SYNCING_KAFKA = "Kafka, flush.messages=1"
"""The same brokers, with topics that are as durable as ours."""
PARTITIONS, MOCK_PARTITIONS = 6, 4
SMALL, LARGE = 100, 1024
PRODUCERS = 4
APPLICATIONS = 16
REQUESTS: dict[str, Any] = {
    "mode": "requests",
    "size": SMALL,
    "clients": PRODUCERS,
    "in_flight": 40,
}
REQUESTS_PARTITIONS = 60
TRANSACTIONS: dict[str, Any] = {"mode": "transactions", "size": SMALL, "messages": 100}
TRANSACTIONS_PARTITIONS = 3
WRITES_OF_A_TRANSACTION = 3
"""A producer waits for these in turn: its partitions are added, its records, its commit."""
_numbers = count()


@contextmanager
def start(side: str, directory: Path, *flags: str) -> Iterator[System]:
    """Three brokers. `flags` are those of `quorate dev`."""
    if side == KAFKA:
        theirs = SecuredKafka(directory, {"log.segment.delete.delay.ms": "0"})
        yield from _serving(theirs, directory)
        return
    environment = build(side, directory.parent).environment
    with running(directory, "--no-restart", *flags, environment=environment) as ours:
        if bool(float(ours.metrics(1).get("quorate_compiled", 0))) != (side in (COMPILED, RELEASE)):
            raise SystemExit(f"the brokers do not run the {side} build")
        yield System(directory, ours.pids, ours.bootstrap)


def start_without_syncs(side: str, directory: Path) -> AbstractContextManager[System]:
    """Start three brokers of quorate that are no more durable than Kafka is by default."""
    return start(side, directory, "--unsafe-no-fsync")


@contextmanager
def start_with_tls(side: str, directory: Path) -> Iterator[System]:
    """Start three brokers of quorate that have a listener for TLS too, as Kafka always has here."""
    ours, environment = Secured(directory), build(side, directory.parent).environment
    variables = [f"{name}={value}" for name, value in environment.items() - os.environ.items()]
    ours.program = ("env", *variables, sys.executable, "-m", "cli.main")
    yield from _serving(ours, directory)


def _serving(brokers: Secured | SecuredKafka, directory: Path) -> Iterator[System]:
    try:
        brokers.start()
        yield System(directory, brokers.pids, brokers.bootstrap(), secure=brokers.secure)
    finally:
        brokers.stop()


def on_new_topic(
    turn: Turn,
    partitions: int,
    load: Callable[[str], Figures],
    config: dict[str, str] | None = None,
    replicas: int = 3,
) -> Figures:
    """`load` gets the topic's name. Its files are gone afterwards, so that the kernel never writes
    them while another side is measured."""
    system, topic = turn.system, f"round-{next(_numbers)}-only"
    syncs = {"flush.messages": "1"} if turn.side == SYNCING_KAFKA else {}
    led_topic_on(system.address, topic, partitions, replicas, syncs | (config or {}))
    try:
        with turn.timed():
            found = load(topic)
        return found | {"pss_mib": sum(map(pss_mib, system.pids))}
    finally:
        delete_topics(system.address, [topic])
        _wait_until_gone(system.directory, topic)


def _load(turn: Turn, partitions: int, *, tls: bool = False, **options: Any) -> Figures:
    options |= turn.system.connection(tls=tls)
    return on_new_topic(turn, partitions, partial(run_client, turn.seconds, partitions, **options))


def _wait_until_gone(directory: Path, topic: str) -> None:
    end = time.monotonic() + START_S
    while any(topic in name for _, folders, _ in os.walk(directory) for name in folders):
        if time.monotonic() > end:
            raise SystemExit(f"the files of a deleted topic are still there after {START_S:g} s")
        time.sleep(0.05)


def run_client(seconds: float, partitions: int, topic: str, **options: Any) -> Figures:
    """Return the figures of `bench.client`. Ends the trial if a record was not acknowledged."""
    found = client(seconds=seconds, partitions=partitions, topic=topic, **options)
    reason = found.pop("error", "")
    if failed := found.pop("errors", 0) + found.pop("undelivered", 0):
        raise SystemExit(f"{failed} records were not acknowledged. {reason}")
    return found


def _mocked(turn: Turn, partitions: int = MOCK_PARTITIONS, **options: Any) -> Figures:
    return run_client(turn.seconds, partitions, "mock", mock_brokers=3, **options)


def produce(size: int, turn: Turn, *, tls: bool = False) -> Figures:
    """One producer at full speed."""
    found = _load(turn, PARTITIONS, tls=tls, mode="produce", size=size)
    return found | turn.cpu_per_mib(found["delivered"] * size)


def produce_floor(size: int, turn: Turn) -> Figures:
    """The client's ceiling or the disk's, whichever is lower."""
    with turn.timed():
        ceilings = {
            "client_per_second": _mocked(turn, mode="produce", size=size)["per_second"],
            "disk_per_second": reference.plain_writers(turn.system.directory, turn.seconds) / size,
        }
    return ceilings | {"per_second": min(ceilings.values())}


def latency(turn: Turn) -> Figures:
    """One record in flight."""
    return _load(turn, PARTITIONS, mode="latency", size=SMALL)


def latency_floor(turn: Turn) -> Figures:
    """The client's request, a round trip to the followers, and their syncs. For the 99th
    percentile, only the sync is a slow one."""
    with turn.timed():
        own_us = _mocked(turn, mode="latency", size=SMALL)["p50_us"]
        parts = replication(turn)
    before_us = own_us + parts["round_trip_us"]
    return {
        "p50_us": before_us + parts["sync_us"],
        "p99_us": before_us + parts["sync_p99_us"],
        "client_us": own_us,
        **parts,
    }


def replication(turn: Turn) -> Figures:
    """The least that a write to a majority needs."""
    trip, sync = reference.round_trip(), reference.concurrent_fdatasync(turn.system.directory)
    return {
        "round_trip_us": trip["p50_us"],
        "sync_us": sync["p50_us"],
        "sync_p99_us": sync["p99_us"],
    }


def requests(turn: Turn) -> Figures:
    """A request for each record. The brokers' time includes the producers' first record to each
    partition, so these count too."""
    found = _load(turn, REQUESTS_PARTITIONS, **REQUESTS)
    all_requests = found["count"] + REQUESTS_PARTITIONS * PRODUCERS
    return found | {"cpu_us": 1e6 * turn.figures["cpu_s"] / all_requests}


def requests_floor(turn: Turn) -> Figures:
    """A process that only receives, appends and answers."""
    with turn.timed():
        return {"cpu_us": reference.request_cost_us(turn.system.directory)}


def transactions(producers: int, turn: Turn) -> Figures:
    """Of 100 records over three partitions."""
    return _load(turn, TRANSACTIONS_PARTITIONS, clients=producers, **TRANSACTIONS)


def offset_commits(turn: Turn) -> Figures:
    """Groups that each commit six offsets, and wait for the response."""
    return _load(turn, PARTITIONS, mode="commits", clients=APPLICATIONS, pids=turn.system.pids)


def exactly_once(turn: Turn) -> Figures:
    """Transactions of 30 records over three partitions, and one offset."""
    load: dict[str, Any] = {**TRANSACTIONS, "messages": 30, "with_offsets": True}
    return _load(turn, TRANSACTIONS_PARTITIONS, clients=APPLICATIONS, pids=turn.system.pids, **load)


def transactions_floor(producers: int, turn: Turn) -> Figures:
    """The client's ceiling, or the waits for replicated writes, whichever allows less."""
    with turn.timed():
        mocked = _mocked(turn, TRANSACTIONS_PARTITIONS, clients=producers, **TRANSACTIONS)
        parts = replication(turn)
    each_us = WRITES_OF_A_TRANSACTION * (2 * parts["round_trip_us"] + parts["sync_us"])
    ceilings = {
        "client_per_second": mocked["per_second"],
        "waiting_per_second": producers * 1e6 / each_us,
    }
    return ceilings | {"per_second": min(ceilings.values())}
