"""How much of a disk's throughput Java's producer gets with its defaults. Needs root."""

import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from confluent_kafka import OFFSET_END, Consumer, KafkaError, KafkaException, TopicPartition

from bench.cluster import running
from bench.goals.brokers import LARGE
from bench.goals.tools import java_records_per_second
from bench.large.slow_disk import limited
from bench.table import say
from jepsen.clients.client import Unsuitable

BYTES_PER_SECOND = 20_000_000
RECORDS = 180_000
"""A trial counts so many records, after as many that it does not count."""
SIDES = {"default": {}, "fixed_threshold": {"QUORATE_WAL_REFERENCE_MIN_BYTES": "131072"}}


def bench_throttled_disk() -> None:
    """Print the share of the disks' rate, as brokers choose and with a fixed threshold."""
    try:
        for partitions in (6, 48):
            shares = {side: _share(partitions, settings) for side, settings in SIDES.items()}
            say(f"share of {BYTES_PER_SECOND / 1e6:g} MB/s", partitions=partitions, **shares)
    except Unsuitable as error:
        say("throttled-disk", not_measured=error)


def _share(partitions: int, settings: dict[str, str]) -> float:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        cluster = stack.enter_context(running(directory, environment=os.environ | settings))
        cluster.create_topic("throttled", partitions)
        try:
            stack.enter_context(limited(directory, cluster.pids, "write", BYTES_PER_SECOND))
        except OSError as error:
            raise Unsuitable(f"cannot throttle the disk with cgroups: {error}") from error
        return _records_per_second(cluster.bootstrap, partitions) * LARGE / BYTES_PER_SECOND


def _records_per_second(bootstrap: str, partitions: int) -> float:
    """Return how fast the end offsets grow after the warm-up.

    The producer's own figure is too low: its clock starts while 32 MiB of warm-up are buffered.
    """
    samples = []
    ends = [TopicPartition("throttled", number, OFFSET_END) for number in range(partitions)]
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": "bench"})
    with closing(reader), ThreadPoolExecutor(1) as pool:
        producer = pool.submit(java_records_per_second, bootstrap, "throttled", RECORDS)
        while not producer.done():
            time.sleep(0.5)
            try:
                stored = sum(each.offset for each in reader.offsets_for_times(ends, 30))
            except KafkaException as error:
                if error.args[0].code() != KafkaError.NOT_LEADER_FOR_PARTITION:
                    raise
                continue  # A leadership is moving. The next sample will do.
            if RECORDS <= stored < 2 * RECORDS:
                samples.append((time.monotonic(), stored))
        producer.result()
    (began, first), (ended, last) = samples[0], samples[-1]
    return float(last - first) / (ended - began)
