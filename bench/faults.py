"""What librdkafka's clients see while one of three brokers is starved, frozen or killed.

A producer writes 120 records a second to six partitions with acks=all, and a consumer reads them.
Both have their default settings, except where a row names others. A record's wait lasts from its
`produce` until the consumer has it. quorate and Apache Kafka run one after the other.
"""

import os
import signal
import struct
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import click
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from bench.cluster import becomes_idle, client, delete_topics, led_topic_on
from bench.goals import brokers
from bench.goals.builds import COMPILED
from bench.goals.systems import System

RATE, RECORD_BYTES, LATE_S = 120, 200, 0.25
LEAD_IN_S, DRAIN_S, SETTLE_S = 4.0, 90.0, 180.0
STOPPED_S, RUNNING_S = 0.8, 0.2
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1]]
VICTIM = 2
IMPATIENT: tuple[Mapping[str, int], ...] = (
    {"socket.timeout.ms": 5000},
    {"socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 3000},
)
"""Further clients with these settings run beside the default ones while the broker is frozen."""
SECONDS = {"well": 10.0, "starved": 60.0, "frozen": 75.0, "killed": 30.0}
"""The freeze outlasts librdkafka's timeout of 60 s. It follows the starvation, which its long
pause would otherwise help to detect. The killed broker stays down, so that comes last."""
_HEAD = struct.Struct("Id")


class Wait(NamedTuple):
    """When a record was produced, counted from the start of the fault, and how long it took."""

    at_s: float
    took_s: float


def inject(fault: str, pid: int, end: float) -> None:
    """Keep up the fault until `end` on the monotonic clock."""
    if fault == "killed":
        os.kill(pid, signal.SIGKILL)
    while fault in ("frozen", "starved") and (left_s := end - time.monotonic()) > 0:
        try:
            os.kill(pid, signal.SIGSTOP)
            time.sleep(left_s if fault == "frozen" else STOPPED_S)
        finally:
            os.kill(pid, signal.SIGCONT)
        time.sleep(RUNNING_S)


def create(bootstrap: str, topic: str) -> None:
    """Create a topic, and wait until each broker leads a third of it, with all replicas in sync."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    end = time.monotonic() + SETTLE_S
    while len(admin.list_topics(timeout=30).brokers) < 3 and time.monotonic() < end:
        time.sleep(0.5)
    new = NewTopic(topic, len(ASSIGNMENT), replica_assignment=ASSIGNMENT)
    admin.create_topics([new])[topic].result(60)
    while time.monotonic() < end:
        found = admin.list_topics(timeout=30).topics.get(topic)
        partitions = found.partitions.values() if found else ()
        if partitions and all(p.leader == p.replicas[0] and len(p.isrs) == 3 for p in partitions):
            return
        time.sleep(0.5)
    raise SystemExit(f"the preferred replicas do not lead {topic} after {SETTLE_S:g} s")


def waits(
    settings: Mapping[str, str | int], topic: str, start: float, end: float, stop: threading.Event
) -> list[Wait]:
    """Write and read until `end`, and return the waits of the records from `start` on."""
    producer, found = Producer(dict(settings)), dict[int, Wait]()
    reading = {**settings, "group.id": topic, "enable.auto.commit": False}
    with closing(Consumer(reading)) as consumer:
        consumer.assign([TopicPartition(topic, number, 0) for number in range(len(ASSIGNMENT))])
        begin, sent = time.monotonic(), 0
        while (now := time.monotonic()) < end or len(found) < sent:
            if now > end + DRAIN_S or stop.is_set():
                raise SystemExit(f"{sent - len(found)} records of {topic} have not arrived")
            while now < end and sent < (now - begin) * RATE:
                value = _HEAD.pack(sent, now).ljust(RECORD_BYTES)
                producer.produce(topic, value, partition=sent % len(ASSIGNMENT))
                sent += 1
            producer.poll(0)
            if (record := consumer.poll(0.004)) and not record.error():
                number, at = _HEAD.unpack_from(record.value() or b"")
                found.setdefault(number, Wait(at - start, time.monotonic() - at))
    return [wait for wait in found.values() if wait.at_s >= 0]


def trial(system: System, fault: str, seconds: float) -> Iterator[tuple[str, list[Wait]]]:
    """Run one fault, and yield its rows of the table."""
    variants = [{}, *IMPATIENT] if fault == "frozen" else [{}]
    topics = {f"{fault}-{number}": settings for number, settings in enumerate(variants)}
    for topic in topics:
        create(system.address, topic)
    usual: dict[str, str | int] = {"bootstrap.servers": system.address, "log_level": 0}
    start, stop = time.monotonic() + LEAD_IN_S, threading.Event()
    with ThreadPoolExecutor(len(topics)) as pool:
        runs = [
            pool.submit(waits, {**usual, **settings}, topic, start, start + seconds, stop)
            for topic, settings in topics.items()
        ]
        try:
            time.sleep(LEAD_IN_S)
            inject(fault, system.pids[VICTIM - 1], start + seconds)
            results = [run.result() for run in runs]
        finally:
            stop.set()
    yield f"{fault} for {seconds:g} s", results[0]
    for settings, found in zip(variants[1:], results[1:], strict=True):
        named = " and ".join([f"`{name}={value}`" for name, value in settings.items()])
        yield f"{fault}, clients with {named}", found
    if fault == "starved":
        half_s = seconds / 2
        yield f"{fault}, after the first {half_s:g} s", [w for w in results[0] if w.at_s >= half_s]


def _warm_up(system: System, seconds: float) -> None:
    led_topic_on(system.address, "warm", len(ASSIGNMENT))
    where = {"bootstrap": system.address, "topic": "warm", "partitions": len(ASSIGNMENT)}
    client(**brokers.REQUESTS, **where, seconds=seconds)
    delete_topics(system.address, ["warm"])
    list(trial(system, "warming", seconds / 2))
    becomes_idle(system.pids, seconds / 4)


def _cells(found: list[Wait]) -> tuple[str, str]:
    late = sum(wait.took_s > LATE_S for wait in found) / len(found)
    return f"{max(wait.took_s for wait in found):.2f} s", f"{late:.1%}"


def bench_faults() -> None:
    """Print the performance page's table. BUILD names our build, and SCALE scales the times."""
    scale, ours = float(os.environ.get("SCALE", "1")), os.environ.get("BUILD", COMPILED)
    rows: dict[str, list[tuple[str, str]]] = {}
    for side in (ours, brokers.KAFKA):
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
            (directory := Path(folder, "cluster")).mkdir()
            with brokers.start(side, directory) as system:
                _warm_up(system, scale * (60 if side == brokers.KAFKA else 5))
                for fault, seconds in SECONDS.items():
                    for name, found in trial(system, fault, scale * seconds):
                        rows.setdefault(name, []).append(_cells(found))
                        click.echo(f"{side}, {name}: {', '.join(rows[name][-1])} late", err=True)
    click.echo("| One broker of three is | Longest wait: quorate | Kafka | Late: quorate | Kafka |")
    click.echo("|---|---|---|---|---|")
    for name, (own, theirs) in rows.items():
        click.echo(f"| {name} | {own[0]} | {theirs[0]} | {own[1]} | {theirs[1]} |")
