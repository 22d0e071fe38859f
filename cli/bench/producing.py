"""librdkafka's producer at full speed, for `quorate bench` and the project's benchmarks."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from itertools import cycle
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cli.bench.plan import MeasurementLength
from cli.bench.statistics import Timeline

if TYPE_CHECKING:
    from confluent_kafka import KafkaError, Message, Producer

SETTINGS: Final[dict[str, Any]] = {
    "acks": "all",
    "linger.ms": 5,
    "enable.idempotence": False,
    "socket.nagle.disable": True,
    "queue.buffering.max.messages": 200_000,
    "queue.buffering.max.kbytes": 65_536,
    "batch.num.messages": 10_000,
}
BURST: Final = 500
"""So many records are handed over between two looks at the clock."""
GREETING_S: Final = 20.0
PATIENCE_S: Final = 60.0
"""The longest wait for a cluster that makes no progress."""
LOOK_S: Final = 0.1

Look = Callable[[int], object]
"""Is called often, with the number of records that are done. It may end the work by raising."""


def unwatched(done: int) -> None:
    """A `Look` that does nothing."""


class Deliveries:
    """Counts delivery reports."""

    def __init__(self) -> None:
        self.good = 0
        self.bad = 0
        self.last_error = ""

    def __call__(self, error: KafkaError | None, message: Message) -> None:
        """librdkafka's on_delivery."""
        if error is None:
            self.good += 1
        else:
            self.bad += 1
            self.last_error = f"{error.str()} [{error.name()}]"


class Produced(NamedTuple):
    """The result of `saturate`."""

    sent: int
    deliveries: Deliveries
    seconds: float
    client_cores: float
    """Of the whole process."""
    sender_cores: float
    """Of the one thread that hands records over."""
    queue_was_full: bool
    timeline: Timeline
    """Of acknowledgements."""


def flush(producer: Producer, limit_s: float, look: Callable[[], object]) -> None:
    """Wait for all delivery reports, at most so long."""
    end = time.perf_counter() + limit_s
    while producer.flush(LOOK_S) and time.perf_counter() < end:
        look()


def greet(
    producer: Producer, topic: str, partitions: int, value: bytes, look: Look = unwatched
) -> str:
    """Write a record to each partition, which opens the connections. Returns what went wrong."""
    done = Deliveries()
    for partition in range(partitions):
        try:
            producer.produce(topic, value, partition=partition, on_delivery=done)
        except BufferError:
            flush(producer, GREETING_S, lambda: look(done.good))
            producer.produce(topic, value, partition=partition, on_delivery=done)
    flush(producer, GREETING_S, lambda: look(done.good))
    if done.good == partitions:
        return ""
    return done.last_error or f"no acknowledgement within {GREETING_S:g} s"


def saturate(
    producer: Producer,
    topic: str,
    partitions: int,
    values: Sequence[bytes],
    span: MeasurementLength,
    look: Look = unwatched,
    drain_s: float = PATIENCE_S,
) -> Produced:
    """Hand over as many records as the producer takes, to the partitions in turn. The time ends
    with the last delivery report, or `drain_s` after the last record."""
    done, timeline, value = Deliveries(), Timeline(), cycle(values).__next__
    begin, cpu_begin, own_begin = time.perf_counter(), time.process_time(), time.thread_time()
    end, send, poll = begin + span.seconds, producer.produce, producer.poll
    sent, noted, was_full = 0, 0, False

    def watch() -> None:
        nonlocal noted
        timeline.add(time.perf_counter() - begin, done.good - noted)
        noted = done.good
        look(noted)

    while time.perf_counter() < end and sent < span.records:
        for _ in range(min(BURST, span.records - sent)):
            try:
                send(topic, value(), partition=sent % partitions, on_delivery=done)
            except BufferError:
                was_full = True
                poll(0.01)
                watch()
                continue
            sent += 1
        poll(0)
        watch()
    flush(producer, drain_s, watch)
    took = time.perf_counter() - begin
    cores, own = (time.process_time() - cpu_begin) / took, (time.thread_time() - own_begin) / took
    watch()
    return Produced(sent, done, took, cores, own, was_full, timeline)
