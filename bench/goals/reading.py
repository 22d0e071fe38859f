"""Consuming a topic from the page cache, with real clients and with one that is not the limit.

The latter is the reader of `quorate bench`. It looks only at the headers of batches, and has one
fetch in flight to each broker, like Java's consumer.

Every side gets the same batches. A fetch asks for a whole number of them: Kafka fills a response up
with a part of the next batch, which would be sent in vain, while quorate does not.
"""

import os
import time
from contextlib import closing
from functools import cache
from pathlib import Path

from bench import reference
from bench.cluster import client, led_topic_on
from bench.frames import TIMEOUT_S, address
from bench.goals.brokers import LARGE, PARTITIONS
from bench.goals.systems import System, Turn
from bench.goals.tools import run_java
from bench.rounds import Figures
from cli.bench.reading import Batches, BenchReader
from partitions.clients.kafka import Client, TopicPartition, records
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol.records import Record, build_batch

TOPIC = "read"
BATCH_RECORDS, FETCH_BATCHES = 64, 16
"""So a fetch has about 1 MiB of each partition, which is the default of consumers."""
PARTITION_MIB = 32
ENDS = dict.fromkeys(range(PARTITIONS), PARTITION_MIB * reference.MIB // LARGE)
JAVA_CONSUMER = Path(__file__).with_name("Reread.java")
JAVA_WARM_UP_S = 4.0


class _Rereader(BenchReader):
    def rewind(self) -> None:
        self._offsets = dict.fromkeys(self._offsets, 0)


def _client(system: System) -> Client:
    network = Sockets("bench")
    network.reuses_buffers = True
    return Client(network, [address(system.address)], timeout_s=TIMEOUT_S)


@cache
def _fill(system: System) -> int:
    """Write the topic, once for each system. Returns the size of a batch."""
    led_topic_on(system.address, TOPIC, PARTITIONS)
    values = [Record(value=os.urandom(LARGE)) for _ in range(BATCH_RECORDS)]

    async def write(number: int) -> None:
        with closing(_client(system)) as own:
            for _ in range(ENDS[number] // BATCH_RECORDS):
                await records.produce(own, TopicPartition(TOPIC, number), batch)

    network = Sockets("bench")
    batch = bytes(build_batch(values, base_timestamp=network.wall_ms()))
    run(network.gather([write(number) for number in ENDS]))
    return len(batch)


def consume(turn: Turn) -> Figures:
    """Read the whole topic again and again, from the page cache."""
    fetch_bytes, counts = FETCH_BATCHES * _fill(turn.system), list[int]()

    def take(batches: Batches) -> None:
        counts.append(sum(header.records_count for header, _ in batches))

    with (
        closing(_client(turn.system)) as own,
        closing(_Rereader(own, TOPIC, dict.fromkeys(ENDS, 0), fetch_bytes)) as reader,
    ):
        run(reader.read(ENDS, take))  # it connects, and its buffers grow
        counts.clear()
        with turn.timed():
            begin, cpu_begin = time.perf_counter(), time.process_time()
            while not counts or time.perf_counter() < begin + turn.seconds:
                reader.rewind()
                run(reader.read(ENDS, take))
            took, used = time.perf_counter() - begin, time.process_time() - cpu_begin
    found = {"per_second": sum(counts) / took, "client_cores": used / took}
    return found | turn.cpu_per_mib(sum(counts) * LARGE)


def with_librdkafka(turn: Turn, *, tls: bool = False) -> Figures:
    """Read it with confluent-kafka, which makes an object of each record."""
    fetch_bytes, options = FETCH_BATCHES * _fill(turn.system), turn.system.connection(tls=tls)
    options.setdefault("librdkafka", {})["max.partition.fetch.bytes"] = fetch_bytes
    options |= {"topic": TOPIC, "partitions": PARTITIONS, "records": sum(ENDS.values())}
    with turn.timed():
        found = client(mode="consume", seconds=turn.seconds, **options)
    return found | turn.cpu_per_mib(found["all_records"] * LARGE)


def with_java(turn: Turn) -> Figures:
    """Read it with Java's consumer. Its JVM is new, so it first reads without counting."""
    fetch_bytes = FETCH_BATCHES * _fill(turn.system)
    topic = TOPIC, PARTITIONS, sum(ENDS.values()), fetch_bytes
    with turn.timed():
        done = run_java([JAVA_CONSUMER, turn.system.address, *topic, JAVA_WARM_UP_S, turn.seconds])
    if done.returncode:
        raise SystemExit(f"Java's consumer has failed: {done.stderr[-2000:]}")
    per_second, all_records = map(float, done.stdout.split()[-2:])
    return {"per_second": per_second} | turn.cpu_per_mib(all_records * LARGE)


def consume_floor(turn: Turn) -> Figures:
    """The same bytes, in responses of the same size, from processes that only call `sendfile`."""
    total_mib, response_mib = PARTITIONS * PARTITION_MIB, PARTITIONS // reference.REPLICAS
    with turn.timed():
        rate = reference.transfer(turn.system.directory, total_mib, response_mib, turn.seconds)
    return {"per_second": rate / LARGE}
