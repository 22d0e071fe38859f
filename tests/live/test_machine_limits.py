"""A broker with low limits of the operating system serves what it can, and never ends."""

import os
import resource
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cli.exits import ExitCode
from tests.kits.live.waiting import wait_for
from tests.live.limited_broker import LimitedBroker

pytestmark = [pytest.mark.live, pytest.mark.soak]

TOPIC = "wide"
WAIT_S = 120
MIB = 1024 * 1024
NO_COMMIT = {"enable.auto.commit": False}


def create(broker: LimitedBroker, partitions: int) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic(TOPIC, partitions, 1)], operation_timeout=60)[TOPIC].result(
        WAIT_S
    )


def producer_of(broker: LimitedBroker) -> Producer:
    return Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})


def write(producer: Producer, partitions: int, value: bytes) -> None:
    errors = []
    for number in range(partitions):
        producer.produce(TOPIC, value, partition=number, on_delivery=lambda e, _: errors.append(e))
    assert producer.flush(WAIT_S) == 0
    assert errors == [None] * partitions


def check_read(broker: LimitedBroker, partitions: int, values: list[bytes]) -> None:
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "unused"} | NO_COMMIT)
    consumer.assign([TopicPartition(TOPIC, number, 0) for number in range(partitions)])
    found = []

    def has_all() -> bool:
        found.extend((m.partition(), m.offset(), m.value()) for m in consumer.consume(5000, 0.1))
        return len(found) >= partitions * len(values)

    try:
        wait_for(has_all, WAIT_S, "all records")
    finally:
        consumer.close()
    assert sorted(found) == [(n, *each) for n in range(partitions) for each in enumerate(values)]


@pytest.mark.soak
def test_5000_partitions_with_1024_descriptors_and_a_crowd_of_clients(tmp_path: Path) -> None:
    partitions, values = 5000, [b"a" * 100, b"b" * 4000, b"c" * 100]
    limits = {"nofile": 1024}
    with LimitedBroker(tmp_path, limits, f"wal.part.bytes={16 * MIB}") as broker:
        broker.start()
        create(broker, partitions)
        producer = producer_of(broker)
        write(producer, partitions, values[0])
        with ExitStack() as crowd:
            for _ in range(600):
                crowd.enter_context(socket.create_connection(broker.address))
            wait_for(lambda: "(ulimit -n)" in broker.log, WAIT_S, "a refusal")
            write(producer, partitions, values[1])
        assert "no file descriptors are left" not in broker.log
        broker.kill()
        broker.start()
        write(producer, partitions, values[2])
        check_read(broker, partitions, values)
        assert broker.stop() == 0
        assert "no file descriptors are left" not in broker.log
        broker.start()
        check_read(broker, partitions, values)


def test_a_broker_whose_descriptors_run_out_goes_on(tmp_path: Path) -> None:
    partitions, values = 150, [b"before", bytes(10_000)]
    limits = {"nofile": 256}
    with LimitedBroker(tmp_path, limits, f"wal.part.bytes={MIB}") as broker:
        broker.start()
        create(broker, partitions)
        producer, pid = producer_of(broker), broker.process.pid
        write(producer, partitions, values[0])
        assert "no file descriptors are left" not in broker.log
        used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (min(set(range(256)) - used, default=0), 256))
        write(producer, partitions, values[1])
        assert "no file descriptors are left" in broker.log
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (256, 256))
        check_read(broker, partitions, values)
        assert broker.stop() == 0


@pytest.mark.parametrize(
    ("kind", "value", "name"), [("nofile", 64, "ulimit -n"), ("fsize", 10 * MIB, "ulimit -f")]
)
@pytest.mark.guard
def test_a_limit_too_low_to_run_is_refused(
    tmp_path: Path, kind: str, value: int, name: str
) -> None:
    with LimitedBroker(tmp_path, {kind: value}) as broker:
        assert broker.launch().wait(WAIT_S) == ExitCode.PRECONDITION
        (line,) = broker.log.splitlines()
    assert name in line


def test_segments_stay_below_the_limit_of_a_file(tmp_path: Path) -> None:
    small = f"wal.part.bytes={MIB}", f"socket.request.max.bytes={2 * MIB}"
    queued = f"queued.max.request.bytes={16 * MIB}"
    values = [bytes(900_000)] * 25
    with LimitedBroker(tmp_path, {"fsize": 16 * MIB}, *small, queued) as broker:
        broker.start()
        create(broker, 1)
        producer = producer_of(broker)
        for value in values:
            write(producer, 1, value)
        check_read(broker, 1, values)


@pytest.mark.soak
def test_a_broker_with_little_memory_serves_more_than_fits_in_it(tmp_path: Path) -> None:
    partitions, value = 600, bytes(900_000)
    with LimitedBroker(tmp_path, {"as": 512 * MIB}) as broker:
        broker.start()
        with pytest.raises(KafkaException, match="ulimit -v of 512 MiB"):
            create(broker, 10_000)
        create(broker, partitions)
        producers = [producer_of(broker) for _ in range(10)]
        errors = []
        for number in range(partitions):
            producers[number % 10].produce(
                TOPIC, value, partition=number, on_delivery=lambda e, _: errors.append(e)
            )
        assert [producer.flush(WAIT_S) for producer in producers] == [0] * 10, broker.log
        assert errors == [None] * partitions
        broker.kill()
        broker.start()
        check_read(broker, partitions, [value])
        assert broker.stop() == 0
