"""Memory and start of one broker with a tenth of its data and with all of it; then the deletion.

Batches have 4 KiB, as many small producers send them. To save time, most are appended to the logs
while the broker is stopped; the last ones go through it. Before each start, its files are dropped
from the page cache.
"""

import os
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from statistics import median
from struct import Struct
from typing import NamedTuple

from bench.cluster import cpu_of, delete_topics
from bench.frames import frame
from bench.large import brokers
from bench.large.brokers import PAUSE_WINDOW_S, Brokers, heap_mib, process_figure
from bench.large.replay_clients import NEW, NEW_PARTITIONS, OneInFlight
from bench.large.report import GB, Pause, Report, Sizes, progress
from bench.large.slow_disk import evict
from bench.large.sparse_segments import extend_logs
from partitions.broker.storage import PartitionLog
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from raftlog.storage import Checkpoint
from raftlog.types import Entry, EntryKind

TOPIC, PARTITIONS, RECORD_BYTES = "large", 8, 4096
PRODUCE_VERSION = 9
IN_FLIGHT, REQUESTS_A_TIMESTAMP = 16, 1_000
BEFORE_KILL = 0.005
"""The share of all data that is written just before each kill."""
THROUGH_BROKER = 0.01
"""The share that it writes before those, at each size."""
APPEND_BATCHES, SYNC_APPENDS = 256, 256
READ_MB_MAX = 400
"""Two files of the write-ahead log, twice, and the logs since their last checkpoints but one."""
STOPS = ("a clean stop", "kill -9")
_OFFSET = Struct(">q")
"""The beginning of a batch, which its checksum does not cover."""


class Start(NamedTuple):
    """Until all partitions have a leader, and then."""

    seconds: float
    processor_s: float
    heap_mib: float
    read_mb: float


def disk_bytes(sizes: Sizes) -> float:
    """With the batches' headers and the indexes."""
    return 1.05 * sizes.gb * GB


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """Medians of the starts."""
    size, found, pauses, written = sizes.gb * GB, [], [], 0.0
    with brokers.running(directory, 1) as broker:
        broker.create_topic(TOPIC, PARTITIONS)
        broker.create_topic(NEW, NEW_PARTITIONS)
        _produce(broker, 1)
        for target in (size / 10, size):
            bulk = target - written - (sizes.rounds * BEFORE_KILL + THROUGH_BROKER) * size
            begin = time.monotonic()
            broker.shut_down([1])
            extend_logs(broker.data(1), TOPIC, partial(_append, bulk))
            progress(f"{target / GB:g} GB", mb_per_second=bulk / (time.monotonic() - begin) / 1e6)
            cold_start(broker, TOPIC)
            time.sleep(PAUSE_WINDOW_S)  # the start's pauses are forgotten
            with broker.pauses() as meanwhile:
                _produce(broker, THROUGH_BROKER * size)
            pauses += meanwhile
            found.append(_restarts(broker, sizes.rounds, BEFORE_KILL * size))
            written = target
        for stop in STOPS:
            _tell(report, sizes, stop, found[0][stop], found[1][stop])
        report.pause("while batches of 4 KiB are written", pauses)
        report.pause(f"while {sizes.gb:g} GB are deleted", _delete(broker))


def _tell(report: Report, sizes: Sizes, stop: str, small: Start, large: Start) -> None:
    report.at_most(
        f"{sizes.gb:g} GB against {sizes.gb / 10:g} GB, after {stop}: more heap",
        large.heap_mib - small.heap_mib,
        "MiB",
        10,
        small=small.heap_mib,
        large=large.heap_mib,
    )
    report.at_most(
        "  start time",
        large.seconds / small.seconds,
        "x",
        1.3,
        small_s=small.seconds,
        large_s=large.seconds,
    )
    most = max(small.read_mb, large.read_mb)
    more = {"small": small.read_mb, "large": large.read_mb}
    report.at_most("  most that a start has read", most, "MB", READ_MB_MAX, **more)


def _restarts(broker: Brokers, rounds: int, before_kill: float) -> dict[str, Start]:
    clean, killed = [], []
    for _ in range(rounds):
        _produce(broker, before_kill)
        broker.kill(1)
        killed.append(cold_start(broker, TOPIC))
        broker.shut_down([1])
        clean.append(cold_start(broker, TOPIC))
    return dict(zip(STOPS, map(_summary, (clean, killed)), strict=True))


def _summary(starts: list[Start]) -> Start:
    medians = Start(*map(median, zip(*starts, strict=True)))
    return medians._replace(read_mb=max(start.read_mb for start in starts))


def cold_start(broker: Brokers, topic: str) -> Start:
    """Start the only broker, with none of its files in the page cache."""
    os.sync()
    evict(broker.data(1).rglob("*"))
    begin = time.monotonic()
    broker.heal()
    broker.wait_until_led(topic)
    seconds, (pid,) = time.monotonic() - begin, broker.pids
    return Start(seconds, cpu_of(pid), heap_mib(pid), process_figure(pid, "io", "rchar") / 1e6)


def _append(size: float, log: PartitionLog, partitions: int) -> Checkpoint:
    """A log's share of `size`."""
    log.files.tables.has_catalogs = lambda: True  # as in a broker of a new cluster
    term, now_ms = log.last().term, time.time_ns() // 1_000_000
    records = [Record(value=os.urandom(RECORD_BYTES))]
    rest = bytes(build_batch(records, base_timestamp=now_ms, leader_epoch=term))[_OFFSET.size :]
    for number in range(max(1, round(size / partitions / RECORD_BYTES / APPEND_BATCHES))):
        index, _, offset = log.last()
        log.append(
            [
                Entry(index + n, term, EntryKind.DATA, base, 1, _OFFSET.pack(base) + rest)
                for n, base in enumerate(range(offset, offset + APPEND_BATCHES), 1)
            ]
        )
        if not (number + 1) % SYNC_APPENDS:
            log.sync_job()()
    checkpoint = log.checkpoint()
    log.sync_job()()
    return checkpoint


def _produce(broker: Brokers, size: float) -> None:
    """Each request has one batch for every partition. A library would be the slower part."""
    wanted, sent, answered, request = size / PARTITIONS / RECORD_BYTES, 0, 0, b""
    with broker.connect(1) as connection:
        while answered < wanted:
            while sent < min(wanted, answered + IN_FLIGHT):
                request = request if sent % REQUESTS_A_TIMESTAMP else _request()
                connection.send(request)
                sent += 1
            for response in connection.receive():
                _, body = wire.decode_response(
                    wire.produce.ProduceResponse, PRODUCE_VERSION, response
                )
                for part in body.responses[0].partition_responses:
                    if part.error_code:
                        raise ConnectionError(f"a batch was refused: {part}")
                answered += 1


def _request() -> bytes:
    now_ms = time.time_ns() // 1_000_000
    batch = bytes(build_batch([Record(value=os.urandom(RECORD_BYTES))], base_timestamp=now_ms))
    parts = [wire.produce.PartitionProduceData(index=n, records=batch) for n in range(PARTITIONS)]
    topic = wire.produce.TopicProduceData(name=TOPIC, partition_data=parts)
    body = wire.produce.ProduceRequest(
        transactional_id=None, acks=-1, timeout=30_000, topic_data=[topic]
    )
    return frame(body, PRODUCE_VERSION)


def _delete(broker: Brokers) -> list[Pause]:
    """The longest pauses until the files are gone, while another topic is written to."""
    producer, before = OneInFlight(broker.bootstrap()), _stored_bytes(broker.data(1) / "partitions")
    rest = _stored_bytes(broker.data(1)) - before
    producer.measure(PAUSE_WINDOW_S)

    def is_gone() -> bool:
        producer.measure(0.2)
        return _stored_bytes(broker.data(1)) < rest + before / 10

    with broker.pauses() as pauses:
        begin = time.monotonic()
        delete_topics(broker.bootstrap(), [TOPIC])
        broker.wait_for("the deletion", is_gone)
        progress("nine tenths are deleted", seconds=time.monotonic() - begin)
        producer.measure(max(1.0, (time.monotonic() - begin) / 2))
    return pauses


def _stored_bytes(directory: Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total
