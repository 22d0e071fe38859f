"""The clients of the row `replay`. They are the same for both systems.

Each replaying consumer is a process with librdkafka's default settings and partitions of its own.
Before each pass it drops their files from the page cache, so every byte comes from the disk.
"""

import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from bench.client import percentiles
from bench.large.slow_disk import evict
from cli.bench.producing import Deliveries

OLD, NEW, GROUP = "old", "new", "replay"
CONSUMERS, PARTITIONS_EACH, NEW_PARTITIONS = 4, 48, 6
OLD_PARTITIONS = CONSUMERS * PARTITIONS_EACH
RECORD_BYTES, BATCH_RECORDS = 10_000, 10
FLUSH_S = 120.0
BETWEEN_S = 0.005
"""From one record's acknowledgement to the next record."""


def fill(bootstrap: str, batches: int) -> None:
    """Write so many batches to each partition of the old topic."""
    producer, done = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50}), Deliveries()
    value = os.urandom(RECORD_BYTES)
    for number in range(batches):
        for partition in range(OLD_PARTITIONS):
            for _ in range(BATCH_RECORDS):
                producer.produce(OLD, value, partition=partition, on_delivery=done)
        if (number % 2 or number == batches - 1) and (producer.flush(FLUSH_S) or done.bad):
            raise ConnectionError(f"the old topic could not be written: {done.last_error}")


class OneInFlight:
    """A producer of the new topic."""

    def __init__(self, bootstrap: str) -> None:
        settings = {"acks": "all", "linger.ms": 0, "socket.nagle.disable": True, "log_level": 0}
        self._producer = Producer({"bootstrap.servers": bootstrap, **settings})

    def measure(self, seconds: float, between_s: float = BETWEEN_S) -> dict[str, float]:
        """p50_us and p99_us."""
        took: list[float] = []
        done, end = Deliveries(), time.monotonic() + seconds
        while time.monotonic() < end:
            begin, partition = time.perf_counter(), len(took) % NEW_PARTITIONS
            self._producer.produce(NEW, bytes(100), partition=partition, on_delivery=done)
            if self._producer.flush(FLUSH_S) or done.bad:
                raise ConnectionError(f"a record was not acknowledged: {done.last_error}")
            took.append(time.perf_counter() - begin)
            time.sleep(between_s)
        return percentiles(took)


@contextmanager
def replaying(bootstrap: str, directory: Path, batches: int) -> Iterator[Callable[[], int]]:
    """All consumers have got their first records. The function tells their bytes so far."""
    with ExitStack() as stack:
        consumers = []
        for number in range(CONSUMERS):
            options = json.dumps([bootstrap, str(directory), number, batches])
            command = [sys.executable, "-m", __name__, options]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            consumers.append(stack.enter_context(process))
            stack.callback(process.kill)

        def consumed() -> int:
            for consumer in consumers:
                assert consumer.stdin is not None
                os.write(consumer.stdin.fileno(), b"?")
            return sum(map(_answer, consumers))

        for consumer in consumers:
            _answer(consumer)
        yield consumed


def _answer(consumer: subprocess.Popen[bytes]) -> int:
    assert consumer.stdout is not None
    if not select.select([consumer.stdout], [], [], FLUSH_S)[0]:
        raise TimeoutError("a replaying consumer gets no records")
    return int(consumer.stdout.readline())


def _replay(bootstrap: str, directory: str, number: int, batches: int) -> None:
    """Prints its bytes so far after the first records, and for each byte of stdin until it ends."""
    mine = range(number * PARTITIONS_EACH, (number + 1) * PARTITIONS_EACH)
    files = [
        file
        for pattern in (f"*/{OLD}-*", f"*/partitions/*-{OLD}-*")  # Kafka's, and quorate's
        for folder in Path(directory).glob(pattern)
        if int(folder.name.rpartition("-")[2]) in mine
        for file in folder.iterdir()
    ]
    settings = {"group.id": GROUP, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    records = end = 0
    while True:
        if records >= end:
            evict(files)
            consumer.assign([TopicPartition(OLD, partition, 0) for partition in mine])
            end += len(mine) * batches * BATCH_RECORDS
        before = records
        records += sum(message.error() is None for message in consumer.consume(500, 0.05))
        is_asked = bool(select.select([0], [], [], 0)[0])
        if is_asked and not os.read(0, 1):
            os._exit(0)
        if is_asked or (records and not before):
            print(records * RECORD_BYTES, flush=True)


if __name__ == "__main__":
    _replay(*json.loads(sys.argv[1]))
