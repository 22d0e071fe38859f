"""Run one repetition of `quorate bench` against one cluster, with real clients and a real clock.

A repetition is called a *trial* in the output, and a *round* in the code.
"""

import os
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any, Final

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from cli.bench import producing
from cli.bench.pacing import Pacer
from cli.bench.plan import BenchPlan, MeasurementLength
from cli.bench.producing import LOOK_S, PATIENCE_S, Look, Produced
from cli.bench.reading import Batches, BenchReader
from cli.bench.topics import BenchTopic, offsets, topic_for
from cli.terminal.output import note
from partitions.clients.kafka import Client
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.sockets import Sockets
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.connecting import complete
from partitions.clients.tools.errors import Failed, TimedOut
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.notices import SILENT_S, ProgressReporter
from partitions.clients.tools.target import Target
from partitions.clients.tools.threads import run_in_background, started
from partitions.protocol import errors
from partitions.protocol.records import iter_records

PACED_SETTINGS: Final = {**producing.SETTINGS, "max.in.flight.requests.per.connection": 5}
"""At a fixed rate, the producer has at most five requests in flight, as Java's has.

Without this limit, librdkafka's batches do not grow when a broker falls behind, and Kafka, which
handles a connection's requests one by one, never catches up.
"""
SWITCH_S: Final = 0.0005
"""Python's thread switch interval while latency is measured at a fixed rate. The default of 5 ms
would inflate the measured latencies."""
_NUMBER: Final = struct.Struct(">q")
_MARKER_BYTES: Final = 4
"""In the latency benchmark, each record's key is a random prefix of this many bytes, followed by
the record's sequence number. The prefix tells the benchmark's records from other producers'."""


@dataclass(slots=True)
class Consumed:
    """The measurements of consuming at full speed."""

    records: int = 0
    batch_bytes: int = 0
    seconds: float = 0.0
    client_cores: float = 0.0


@dataclass(slots=True)
class Round:
    """The results of one trial. A measurement that the plan leaves out is None."""

    topic: BenchTopic
    produced: Produced | None = None
    consumed: Consumed | None = None
    paced: Pacer | None = None
    paced_cores: float = 0.0


def run_round(target: Target, plan: BenchPlan, title: str, check: Callable[[], object]) -> Round:
    """Run one trial against the target. `check` is called often, and may abort the trial by
    raising."""
    with connecting.connected(target) as client, topic_for(client, plan) as topic:
        if isinstance(client.network, Sockets):
            client.network.reuses_buffers = True
        note(f"quorate: {title}, topic {topic.name}")
        try:
            return _Measuring(target, plan, client, topic, check).all()
        except KafkaException as error:
            raise _refused(error.args[0]) from error
        except BufferError as error:
            raise Failed("the producer's queue has no space for a record") from error
        except errors.KafkaError as error:
            raise Failed(f"a batch of {topic.name} cannot be read: {error}") from error


def _refused(error: KafkaError) -> Failed:
    text = f"the producer refuses a record: {clients.told(error, writes=True)}"
    if error.code() == KafkaError.MSG_SIZE_TOO_LARGE:
        text += "; raise -X message.max.bytes, and the topic's --config max.message.bytes"
    return Failed(text)


@dataclass(frozen=True, slots=True)
class _Measuring:
    target: Target
    plan: BenchPlan
    client: Client
    topic: BenchTopic
    check: Callable[[], object]

    def all(self) -> Round:
        plan, found = self.plan, Round(self.topic)
        if not plan.writes:
            with self._reader(self._offsets(EARLIEST)) as reader:
                found.consumed = self._consume(reader, self._offsets(), plan.counted, "consuming")
            if not found.consumed.records:
                raise Failed(f"topic {self.topic.name} has no records to read")
            return found
        if plan.at_full_speed:
            first = self._offsets()
            with self._producer(producing.SETTINGS) as producer:
                self._produce(producer, plan.warmup, "warming up")
                warm = self._offsets()
                found.produced = self._produce(producer, plan.counted, "producing")
            with self._reader(first) as reader:
                self._consume(reader, warm, MeasurementLength(), "warming up the consumer")
                found.consumed = self._consume(
                    reader, self._offsets(), MeasurementLength(), "consuming"
                )
        if plan.per_second is not None:
            with self._producer(PACED_SETTINGS) as producer:
                begin, cpu_begin = time.perf_counter(), time.process_time()
                found.paced = self._pace(producer, plan.per_second)
                found.paced_cores = _cores(begin, cpu_begin)
        return found

    def _offsets(self, at: int = LATEST) -> dict[int, int]:
        return complete(offsets(self.client, self.topic, at))

    def _watch(self, doing: str, gap_s: float = 0.0) -> Look:
        """Return a callback that reports progress, and raises TimedOut if there is none for too
        long.

        `gap_s` is the planned time between two records, which does not count as a stall.
        """
        progress = ProgressReporter("records", self.plan.reporting_s)
        last, since_s, is_said = 0, time.monotonic(), False

        def look(done: int) -> None:
            nonlocal last, since_s, is_said
            self.check()
            progress.look(done, f" ({doing})")
            if done != last:
                last, since_s, is_said = done, time.monotonic(), False
            stalled_s = time.monotonic() - since_s - gap_s
            if stalled_s > PATIENCE_S:
                text = f"{doing}: no progress for {PATIENCE_S:g} s ({self.target.servers})"
                raise TimedOut(text)
            if stalled_s > SILENT_S and not is_said:
                is_said = True
                note(f"quorate: {doing}: waiting for the cluster")

        return look

    @contextmanager
    def _producer(self, settings: dict[str, Any]) -> Iterator[Producer]:
        """Yield a producer that has written to each partition. Its queue is purged after the
        block."""
        producer = clients.producer(self.target, **settings)
        try:
            name, partitions, _ = self.topic
            look = self._watch("connecting")
            if problem := producing.greet(producer, name, partitions, self.plan.values[0], look):
                raise Failed(f"cannot write to {name} ({self.target.servers}): {problem}")
            yield producer
        finally:
            producer.purge()
            producer.flush(1)

    @contextmanager
    def _reader(self, first: dict[int, int]) -> Iterator[BenchReader]:
        with closing(
            BenchReader(self.client, self.topic.name, first, self.plan.fetch_bytes)
        ) as reader:
            complete(reader.connect())
            yield reader

    def _produce(self, producer: Producer, span: MeasurementLength, doing: str) -> Produced:
        name, partitions, _ = self.topic
        values, look = self.plan.values, self._watch(doing)  # it bounds the wait
        return producing.saturate(producer, name, partitions, values, span, look, drain_s=inf)

    def _consume(
        self, reader: BenchReader, ends: dict[int, int], span: MeasurementLength, doing: str
    ) -> Consumed:
        found, look, turn = Consumed(), self._watch(doing), threading.Lock()
        begin, cpu_begin = time.perf_counter(), time.process_time()

        def take(batches: Batches) -> None:
            with turn:
                found.records += sum(header.records_count for header, _ in batches)
                found.batch_bytes += sum(len(batch) for _, batch in batches)
                found.seconds = time.perf_counter() - begin
                reader.stopped |= found.seconds >= span.seconds or found.records >= span.records

        run_in_background(lambda: complete(reader.read(ends, take)), lambda: look(found.records))
        found.client_cores = _cores(begin, cpu_begin)
        return found

    def _pace(self, producer: Producer, per_second: float) -> Pacer:
        plan, (name, partitions, _), marker = self.plan, self.topic, os.urandom(_MARKER_BYTES)
        watch = self._watch(f"at {per_second:,g} a second", 1 / per_second)
        counts = plan.warmup.at(per_second), max(plan.counted.at(per_second), 1)

        def report(number: int, error: KafkaError | None, message: Message) -> None:
            pacer.acknowledged(number, "" if error is None else clients.told(error, writes=True))

        def send(number: int) -> bool:
            value, key = plan.values[number % len(plan.values)], marker + _NUMBER.pack(number)
            try:
                producer.produce(
                    name, value, key, number % partitions, on_delivery=partial(report, number)
                )
            except BufferError:
                return False
            return True

        def look() -> None:
            watch(pacer.reports)
            if reading.done():
                reading.result()

        with self._reader(self._offsets()) as reader, _switching_often():
            pacer = Pacer(per_second, *counts, time.perf_counter)
            ends = dict.fromkeys(range(partitions), sys.maxsize)
            take = partial(_receive, pacer, marker, threading.Lock())
            reading = started(lambda: complete(reader.read(ends, take)))
            with _polled(producer):
                pacer.run(send, time.sleep, look, self.target.timeout_s)
            while producer.flush(LOOK_S):
                look()
            self._catch_up(pacer, reading)
            reader.stopped = True
            while not wait([reading], LOOK_S).done:
                self.check()
        pacer.finish()
        return pacer

    def _catch_up(self, pacer: Pacer, reading: Future[None]) -> None:
        """Wait until the consumer has all acknowledged records, or gets no more."""
        arrivals, since_s = pacer.arrivals, time.monotonic()
        while pacer.end_to_end.histogram.count < pacer.good:
            self.check()
            if wait([reading], LOOK_S).done:
                reading.result()
            if pacer.arrivals != arrivals:
                arrivals, since_s = pacer.arrivals, time.monotonic()
            elif time.monotonic() - since_s > PATIENCE_S:
                return


def _receive(pacer: Pacer, marker: bytes, turn: threading.Lock, batches: Batches) -> None:
    """Report the fetched records' arrival time to `pacer`, which measures end-to-end latency.

    Records whose key does not begin with `marker` come from other producers, and are ignored. The
    lock `turn` serializes the fetcher threads.
    """
    at_s, size = time.perf_counter(), len(marker) + _NUMBER.size
    records = (each for _, batch in batches for each in iter_records(batch, errors="replace"))
    keys = (record.key or b"" for record in records)
    ours = (key for key in keys if len(key) == size and key[: len(marker)] == marker)
    with turn:
        pacer.received((_NUMBER.unpack_from(key, len(marker))[0] for key in ours), at_s)


def _cores(begin: float, cpu_begin: float) -> float:
    return (time.process_time() - cpu_begin) / (time.perf_counter() - begin)


@contextmanager
def _polled(producer: Producer) -> Iterator[None]:
    """Poll for delivery reports in another thread while the block runs.

    `poll` only waits for whole milliseconds, which is too coarse for the sender's schedule.
    """
    over = threading.Event()

    def poll() -> None:
        while not over.is_set():
            producer.poll(LOOK_S)

    polling = started(poll)
    try:
        yield
    finally:
        over.set()
        polling.result()


@contextmanager
def _switching_often() -> Iterator[None]:
    before = sys.getswitchinterval()
    sys.setswitchinterval(SWITCH_S)
    try:
        yield
    finally:
        sys.setswitchinterval(before)
