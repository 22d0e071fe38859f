"""A delay topic of one partition on three brokers: `python -m bench.delays`.

The delay topic is filled with records of 100 bytes, in compressed batches, that are due at random
times of tomorrow. While those wait, it measures how late records arrive at 1,000 a second; how fast
100,000 of one moment arrive, and how long another producer waits meanwhile; and how soon deliveries
go on after the leader, and then all brokers, were killed. A consumer checks that each record
arrives once, and not early. Heap is a broker's anonymous memory at its peak, beyond that of the
empty delay topic.
"""

import re
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random
from threading import Event

import click

from bench.cluster import BenchCluster, becomes_idle, led_topic_on, running
from bench.frames import address, metadata
from bench.goals import builds
from bench.table import say
from jepsen.clients.client import Unsuitable
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT
from partitions.clients.kafka import Client, RetryPolicy, TopicPartition, delays, records
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.records import Codec, Record, build_batch, iter_records, split_batches

DELAY_TOPIC, TARGET, OTHER = (TopicPartition(name, 0) for name in ("later", "now", "other"))
VALUE_BYTES, BATCH_RECORDS = 100, 1000
DAY_MS = 86_400_000
PER_SECOND, BURST = 1000, 100_000
PATIENCE_S = 120.0
WRITE_MAX_S = 0.0003
"""For a record in a large batch. A fill with small batches takes longer."""


def _now_ms() -> float:
    return 1000 * time.time()


def _batch(name: str, values: Sequence[str], random: Random) -> bytes:
    made = [
        Record(value=random.randbytes(VALUE_BYTES), headers=((name, value.encode()),))
        for value in values
    ]
    return bytes(build_batch(made, base_timestamp=int(_now_ms()), codec=Codec.LZ4))


def _heap_mib(pid: int) -> float:
    found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) / 1024 if found else 0.0


def _percentile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(share * (len(values) - 1))]


class Scene:
    """The delay topic, its producer, and the consumer of its target."""

    def __init__(self, cluster: BenchCluster) -> None:
        self._cluster = cluster
        self._client = _client(cluster)
        self._random = Random(0)
        self._offset = 0
        self._write_ms = 0.0
        """How long it takes on this machine to make a record, write it, and index it."""
        self._empty_mib = [_heap_mib(pid) for pid in cluster.pids]
        self._peak_mib = list(self._empty_mib)

    def close(self) -> None:
        """Close the connections."""
        self._client.close()

    def _look_at_heap(self) -> None:
        now = map(_heap_mib, self._cluster.pids)
        self._peak_mib = list(map(max, self._peak_mib, now, strict=False))

    def say_heap(self, name: str) -> None:
        """The largest figures of any broker so far."""
        self._look_at_heap()
        grown = [peak - empty for peak, empty in zip(self._peak_mib, self._empty_mib, strict=True)]
        say(name, heap_mib=max(grown), with_the_empty_broker_mib=max(self._peak_mib))

    def fill(self, count: int, batch_records: int) -> None:
        """The brokers' time includes that for their indexes, which lag behind the log."""
        sizes = [batch_records] * (count // batch_records) + [count % batch_records]
        times = [f"{DAY_MS + self._random.randrange(DAY_MS)}ms" for _ in range(20 * batch_records)]
        began = time.monotonic()
        batches = [_batch(DELIVER_AFTER, times[at::20], self._random) for at in range(20)]
        making_s = (time.monotonic() - began) / len(times)
        began, cpu = time.monotonic(), sum(self._cluster.cpu_seconds())
        for number, size in enumerate(filter(None, sizes)):
            is_whole = size == batch_records
            batch = (
                batches[number % 20]
                if is_whole
                else _batch(DELIVER_AFTER, times[:size], self._random)
            )
            run(records.produce(self._client, DELAY_TOPIC, batch))
            if number % 20 == 0:
                self._look_at_heap()
        end = time.monotonic() + 5 * PATIENCE_S
        while not becomes_idle(self._cluster.pids, 0.1, 0.5) and time.monotonic() < end:
            self._look_at_heap()
        waiting = run(delays.describe(self._client, *DELAY_TOPIC)).waiting
        if waiting != count:
            raise SystemExit(f"{waiting} records wait, and {count} were written")
        cpu_us = 1e6 * (sum(self._cluster.cpu_seconds()) - cpu) / count
        seconds = time.monotonic() - began
        self._write_ms = 1000 * min(making_s + seconds / count, WRITE_MAX_S)
        say("fill", records=count, seconds=seconds, brokers_us_per_record=cpu_us)

    def _schedule(self, after_ms: Sequence[int]) -> int:
        """Write records in random order that are due so long after the returned time."""
        start = int(_now_ms() + 1000 + 2 * len(after_ms) * self._write_ms)
        times = [str(start + each) for each in self._random.sample(after_ms, len(after_ms))]
        for at in range(0, len(times), BATCH_RECORDS):
            batch = _batch(DELIVER_AT, times[at : at + BATCH_RECORDS], self._random)
            run(records.produce(self._client, DELAY_TOPIC, batch))
        if _now_ms() > start:
            raise SystemExit("the machine is too busy: records were due before all were written")
        return start

    def _receive(self, count: int) -> list[tuple[float, int]]:
        """(arrival, due time) of the next records. They are decoded when all are there."""
        fetched, wanted = [], self._offset + count
        end = time.monotonic() + PATIENCE_S
        while self._offset < wanted:
            if time.monotonic() > end:
                raise SystemExit(f"{wanted - self._offset} records have not arrived")
            part = run(records.fetch(self._client, TARGET, self._offset, wait_ms=500))
            for header, batch in split_batches(part.records or b""):
                fetched.append((_now_ms(), bytes(batch)))
                self._offset = header.next_offset
        found = [(ms, record) for ms, batch in fetched for record in iter_records(batch)]
        times = [(ms, int(record.headers[0][1] or b"")) for ms, record in found]
        if not len(found) == len({record.value for _, record in found}) == count:
            raise SystemExit("a record has arrived twice")
        if any(arrival < due for arrival, due in times):
            raise SystemExit("a record has arrived early")
        return times

    def steady(self, seconds: int) -> None:
        """Lateness at a fixed rate, as the consumer sees it."""
        count = seconds * PER_SECOND
        self._schedule([1000 * at // PER_SECOND for at in range(count)])
        late = [arrival - due for arrival, due in self._receive(count)]
        figures = {f"p{each}_ms": _percentile(late, each / 100) for each in (50, 99)}
        say(f"late at {PER_SECOND:,}/s", **figures, max_ms=max(late))

    def burst(self, count: int) -> None:
        """From their common time to the arrival of the last."""
        start = self._schedule([0] * count)
        time.sleep(max(0, start - 200 - _now_ms()) / 1000)
        with _other_producer(self._cluster) as waits:
            last = self._receive(count)[-1][0]
        during = [ms for began, ms in waits if start - ms <= began <= last]
        say(
            f"{count:,} at once",
            per_second=1000 * count / (last - start),
            other_producer_p50_ms=_percentile(during, 0.5),
            other_producer_max_ms=max(during),
        )

    def kill_leader(self) -> None:
        """From the kill to the arrival of a record that was due just after it."""
        (topic,) = metadata(address(self._cluster.bootstrap), [DELAY_TOPIC.topic]).topics
        killed = self._kill([topic.partitions[0].leader_id])
        say("the leader is killed", delivers_after_s=(self._receive(1)[0][0] - killed) / 1000)

    def kill_all(self) -> None:
        """The same, and counted from the moment at which an ordinary topic can be read again."""
        killed = self._kill(list(self._cluster.addresses))
        run(records.fetch(self._client, OTHER, 0, max_bytes=1))
        serving, arrival = _now_ms(), self._receive(1)[0][0]
        say(
            "all brokers are killed",
            delivers_after_s=(arrival - killed) / 1000,
            after_other_topics_s=(arrival - serving) / 1000,
        )

    def _kill(self, nodes: Sequence[int]) -> float:
        # A write on a connection to a broker that was killed before would not be repeated.
        self.close()
        self._client = _client(self._cluster)
        due = self._schedule([0])
        time.sleep(max(0, due - 100 - _now_ms()) / 1000)
        for node in nodes:
            self._cluster.kill(node)
        return _now_ms()


def _client(cluster: BenchCluster) -> Client:
    retry = RetryPolicy(PATIENCE_S, backoff_s=0.02, wait_for_cluster=True)
    return Client(Sockets("bench"), list(cluster.addresses.values()), retry=retry)


@contextmanager
def _other_producer(cluster: BenchCluster) -> Iterator[list[tuple[float, float]]]:
    """It writes one record after the other to another topic: (when, milliseconds) of each."""
    waits: list[tuple[float, float]] = []
    stop = Event()

    def write() -> None:
        batch = bytes(build_batch([Record(value=b"x")], base_timestamp=int(_now_ms())))
        with closing(_client(cluster)) as client:
            while not waits or not stop.wait(0.01):
                began = _now_ms()
                run(records.produce(client, OTHER, batch))
                waits.append((began, _now_ms() - began))

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield waits
        finally:
            stop.set()
        writing.result()


def _await_all_brokers(cluster: BenchCluster) -> None:
    """`quorate dev` starts a killed broker again, and it has to be back before it is killed."""
    end = time.monotonic() + PATIENCE_S
    for node in cluster.addresses:
        while True:
            try:
                cluster.metrics(node)
                break
            except OSError:
                if time.monotonic() > end:
                    raise
                time.sleep(0.1)
    time.sleep(1)


@click.command(help=__doc__, epilog="Example: make bench PARTS=delays RECORDS=200000")
@click.option(
    "--records",
    "count",
    type=click.IntRange(1),
    default=10_000_000,
    envvar="RECORDS",
    show_default=True,
    show_envvar=True,
    help="How many records wait. No more than these are due at once.",
)
@click.option(
    "--batch-records",
    type=click.IntRange(1, 5000),
    default=BATCH_RECORDS,
    show_default=True,
    help="How many of them are in one batch.",
)
@click.option(
    "--build",
    type=click.Choice([builds.COMPILED, builds.PLAIN]),
    default=builds.COMPILED,
    show_default=True,
    help="The build that the brokers run.",
)
def main(count: int, batch_records: int, build: str) -> None:
    """Measure on a new cluster."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        try:
            environment = builds.build(build, Path(folder)).environment
        except Unsuitable as error:
            raise SystemExit(f"{error}; or choose --build {builds.PLAIN}") from error
        with running(Path(folder), environment=environment) as cluster:
            cluster.create_topic(TARGET.topic, 1)
            cluster.create_topic(OTHER.topic, 1)
            led_topic_on(
                cluster.bootstrap, DELAY_TOPIC.topic, 1, config={DELAY_TARGET: TARGET.topic}
            )
            with closing(Scene(cluster)) as scene:
                scene.fill(count, batch_records)
                scene.say_heap(f"{count:,} wait")
                scene.steady(10)
                scene.burst(min(BURST, count))
                scene.say_heap("  after these deliveries")
                scene.kill_leader()
                _await_all_brokers(cluster)
                scene.kill_all()


def bench_delays() -> None:
    """As a part of `bench.run`: the environment has the size."""
    main.main([], "python -m bench.delays", standalone_mode=False)


if __name__ == "__main__":
    main()
