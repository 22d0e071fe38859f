"""Drive librdkafka's producer at full speed, for `quorate bench` and the project's benchmarks."""

import time
from collections.abc import Callable, Sequence
from itertools import cycle
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cli.bench.plan import MeasurementLength
from cli.bench.statistics import Timeline
from partitions.clients.tools.librdkafka.clients import told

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
"""Records handed to the producer between two checks of the clock."""
GREETING_S: Final = 20.0
PATIENCE_S: Final = 60.0
"""A benchmark waits at most this long for a cluster that makes no progress."""
LOOK_S: Final = 0.1

Look = Callable[[int], object]
"""A progress callback, which gets the number of finished records and may abort by raising."""


def unwatched(done: int) -> None:
    """Ignore progress. This is the default `Look` callback."""


class Deliveries:
    """A delivery callback that counts the records that succeeded and failed."""

    def __init__(self) -> None:
        self.good = 0
        self.bad = 0
        self.last_error = ""

    def __call__(self, error: KafkaError | None, message: Message) -> None:
        """Count one delivery report. librdkafka calls this as `on_delivery`."""
        if error is None:
            self.good += 1
        else:
            self.bad += 1
            self.last_error = told(error, writes=True)


class Produced(NamedTuple):
    """The measurements of producing at full speed, as `saturate` returns them."""

    sent: int
    deliveries: Deliveries
    seconds: float
    client_cores: float
    """The mean number of CPU cores that the whole client process used."""
    sender_cores: float
    """The share of a core that the thread calling `produce` used."""
    queue_was_full: bool
    timeline: Timeline
    """The records acknowledged in each interval."""


def flush(producer: Producer, limit_s: float, look: Callable[[], object]) -> None:
    """Wait up to `limit_s` for all delivery reports, and call `look` regularly meanwhile."""
    end = time.perf_counter() + limit_s
    while producer.flush(LOOK_S) and time.perf_counter() < end:
        look()


def greet(
    producer: Producer, topic: str, partitions: int, value: bytes, look: Look = unwatched
) -> str:
    """Make the producer connect to all leaders before a measurement, by writing one record to each
    partition.

    Return an error message, or an empty string if all records were acknowledged.
    """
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
    """Produce as fast as the producer accepts records, round-robin across the partitions.

    The measured time ends with the last delivery report, or `drain_s` after the last record was
    sent.
    """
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
