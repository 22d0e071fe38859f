"""One broker with terabytes in segments of 1 GB: its start, its memory, and look-ups.

The files are `sparse_segments`, so the scrub is off. Each look-up is the first in its segment since
a start without page cache.
"""

from pathlib import Path

from bench.frames import ask
from bench.large import brokers
from bench.large.brokers import Brokers, heap_mib
from bench.large.growth import cold_start
from bench.large.report import GB, Report, Sizes
from bench.large.sparse_segments import BATCH_BYTES, Probe, generate
from partitions.protocol import wire
from partitions.protocol.records import parse_header

TOPIC, PARTITIONS = "terabytes", 10
FETCH_VERSION, LIST_VERSION = 11, 5
FETCH_BYTES = 4 * BATCH_BYTES
READS = 'quorate_disk_reads_total{kind="asked"}'


def disk_bytes(sizes: Sizes) -> float:
    """What is not a hole."""
    return 0.1 * GB + sizes.tb * 1000 * 20_000


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """Times are looked up after a clean stop, and offsets after kill -9."""
    segments = max(PARTITIONS, round(sizes.tb * 1000))
    name = f"{segments / 1000:g} TB in {segments:,} segments"
    with brokers.running(directory, 1, {"log.scrub.bytes.per.second": 0}) as broker:
        broker.create_topic(TOPIC, PARTITIONS)
        broker.shut_down([1])
        probes = generate(broker.data(1), TOPIC, segments, GB)
        for stop, kind, find in (
            ("a clean stop", "time", _by_time),
            ("kill -9", "offset", _by_offset),
        ):
            start, reads = cold_start(broker, TOPIC), []
            with broker.pauses() as pauses:
                for probe in probes:
                    (before,), found = broker.metric(READS), find(broker, probe)
                    if found != probe.offset:
                        raise LookupError(f"{probe}: found offset {found}")
                    reads.append(broker.metric(READS)[0] - before)
            more = {"processor_s": start.processor_s, "read_mb": start.read_mb}
            report.at_most(f"{name}, after {stop}: serving", start.seconds, "s", 10, **more)
            heap = heap_mib(broker.pids[0])
            report.at_most("  heap after the look-ups", heap, "MiB", 200, before=start.heap_mib)
            report.at_most(f"  most reads to find one {kind}", max(reads), "", 4, of=len(reads))
            report.pause(f"with {sizes.tb:g} TB, after {stop}", pauses)
            broker.kill(1)


def _by_time(broker: Brokers, probe: Probe) -> int:
    part = wire.list_offsets.ListOffsetsPartition(
        partition_index=probe.partition, current_leader_epoch=-1, timestamp=probe.timestamp_ms
    )
    topic = wire.list_offsets.ListOffsetsTopic(name=TOPIC, partitions=[part])
    body = wire.list_offsets.ListOffsetsRequest(replica_id=-1, isolation_level=0, topics=[topic])
    (found,) = ask(broker.address(1), body, LIST_VERSION).topics[0].partitions
    return int(found.offset)


def _by_offset(broker: Brokers, probe: Probe) -> int:
    part = wire.fetch.FetchPartition(
        partition=probe.partition,
        current_leader_epoch=-1,
        fetch_offset=probe.offset,
        partition_max_bytes=FETCH_BYTES,
    )
    body = wire.fetch.FetchRequest(
        max_wait=10_000,
        min_bytes=1,
        max_bytes=FETCH_BYTES,
        isolation_level=0,
        topics=[wire.fetch.FetchTopic(topic=TOPIC, partitions=[part])],
    )
    (found,) = ask(broker.address(1), body, FETCH_VERSION).responses[0].partitions
    if not found.records:
        raise LookupError(f"{probe}: no records")
    return parse_header(found.records).base_offset
