"""A hundred short tests that use everything of the fixture `kafka`, and the same names throughout.

Those named `test_times_out_*` fail. All others pass, in any order. The mark `small` selects a few.
"""

import asyncio
import json
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from contextlib import closing, nullcontext

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

PATIENCE_S = 60
QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 200}
small, bad_day = pytest.mark.small, pytest.mark.bad_day
secure = pytest.mark.kafka_broker(secure=True)
left_open = []


def times(count):
    """Repeat a test. Only the first is a part of the small session, if it has that mark."""
    return pytest.mark.parametrize("turn", range(count))


def until(holds):
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def send(kafka, value="42", topic="orders", user=None, **settings):
    """Return the name of the error, or None."""
    errors = []
    producer = Producer(kafka.client_settings(user=user) | QUIET | settings)
    producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE_S) == 0
    return errors[0] and errors[0].name()


def subscribed(kafka, user=None, topic="orders", group="billing", **callbacks):
    settings = {"group.id": group, "auto.offset.reset": "earliest", "heartbeat.interval.ms": 200}
    consumer = Consumer(kafka.client_settings(user=user) | QUIET | settings)
    consumer.subscribe([topic], **callbacks)
    return consumer


def first_record(consumer):
    record = consumer.poll(PATIENCE_S)
    assert record is not None, "an earlier test's consumer still has the partition"
    if record.error():
        raise KafkaException(record.error())
    return record.offset(), record.value()


def is_fresh(kafka):
    """Check that no earlier test has left records, offsets or members."""
    assert "orders" not in kafka.topics()
    assert send(kafka) is None
    with closing(subscribed(kafka)) as consumer:
        assert first_record(consumer) == (0, b"42")


def leaders(kafka):
    found = AdminClient(kafka.client_settings() | QUIET).list_topics(timeout=PATIENCE_S).topics
    return {
        (name, each.id): each.leader for name in found for each in found[name].partitions.values()
    }


def run_out_of_time(seconds):
    """As pytest-timeout does it."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("Timeout"))
    signal.setitimer(signal.ITIMER_REAL, seconds)


@pytest.fixture(scope="session")
def application(kafka_broker):
    """The records that a consumer, which runs for the whole session, gets from its topic."""
    assert send(kafka_broker, "first", "audit") is None
    consumer = subscribed(kafka_broker, topic="audit", group="auditor")
    records, is_over = queue.Queue(), threading.Event()

    def consume():
        while not is_over.is_set():
            if (record := consumer.poll(0.1)) and not record.error():
                records.put(record.value())
        consumer.close()

    thread = threading.Thread(target=consume)
    thread.start()
    yield records
    is_over.set()
    thread.join()


def is_audited(kafka, application):
    value = os.urandom(8)
    assert send(kafka, value, "audit") is None
    while application.get(timeout=PATIENCE_S) != value:
        pass


# --- ordinary tests


@small
@times(6)
def test_plain(kafka, turn):
    is_fresh(kafka)


@small
@times(10)
def test_application(kafka, application, turn):
    is_audited(kafka, application)


@small
@bad_day
@times(12)
def test_nothing_happens_without_a_fault(kafka, turn):
    before = leaders(kafka)
    is_fresh(kafka)
    assert before.items() <= leaders(kafka).items()
    assert kafka.story() == []


@small
@times(2)
def test_forks(kafka, turn):
    parent = os.getpid()
    if os.fork() == 0:
        os.closerange(0, 3)
        while os.getppid() == parent:
            time.sleep(0.05)
        os._exit(0)


# --- what outlives a test

WORKER = """
import json, sys
from confluent_kafka import Consumer

consumer = Consumer(json.loads(sys.argv[1]))
consumer.subscribe(["audit"], on_assign=lambda *_: print("assigned", flush=True))
consumer.consume(1_000_000, 60)
"""


@pytest.fixture(scope="session")
def shared_producer(kafka_broker):
    # From the start, it reacts to an unknown topic as it otherwise does after 30 s.
    settings = {"topic.metadata.propagation.max.ms": 1, "enable.idempotence": True}
    return Producer(kafka_broker.client_settings() | QUIET | settings)


@bad_day
@times(6)
def test_shared_producer(kafka, shared_producer, turn):
    errors = []

    def pay():
        shared_producer.produce("payments", "1", on_delivery=lambda error, _: errors.append(error))
        assert shared_producer.flush(PATIENCE_S) == 0

    pay()
    with kafka.kill_leader("payments") if turn % 2 else nullcontext():
        pay()
    assert errors == [None, None]


@times(4)
def test_terminated_worker(kafka, application, turn):
    settings = kafka.client_settings() | QUIET
    admin = AdminClient(settings)
    assert admin.describe_consumer_groups(["workers"])["workers"].result(PATIENCE_S).members == []
    settings |= {"group.id": "workers", "group.protocol": "consumer" if turn % 2 else "classic"}
    command = [sys.executable, "-c", WORKER, json.dumps(settings)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as worker:
        assert worker.stdout.readline() == b"assigned\n"
        worker.terminate()


@small
@bad_day
@times(2)
def test_subtests(kafka, subtests, turn):
    kafka.fail_next("Produce", "INVALID_RECORD", times=2)
    errors = []
    for number in range(2):
        with subtests.test(number=number):
            errors.append(send(kafka))
    assert errors == ["INVALID_RECORD"] * 2


# --- rebalances


@small
@times(3)
def test_rebalance_in_the_background(kafka, turn):
    assert send(kafka) is None
    revoked = []
    with closing(subscribed(kafka, on_revoke=lambda *_: revoked.append(1))) as consumer:
        first_record(consumer)
        kafka.rebalance("billing", wait=False)
        until(lambda: consumer.poll(0.05) or revoked)


@times(2)
def test_rebalance_that_never_finishes(kafka, turn):
    assert send(kafka) is None
    with closing(subscribed(kafka)) as consumer:
        first_record(consumer)
        kafka.rebalance("billing", wait=False)


# --- timeouts


@small
@bad_day
@times(2)
def test_times_out_while_a_broker_restarts(kafka, turn):
    assert send(kafka) is None
    left_open.append(subscribed(kafka))
    first_record(left_open[-1])
    with kafka.kill_leader("orders"):
        run_out_of_time(0.05)
    signal.pause()


@times(1)
def test_times_out_in_a_rebalance(kafka, turn):
    assert send(kafka) is None
    left_open.append(subscribed(kafka))
    first_record(left_open[-1])
    run_out_of_time(1)
    kafka.rebalance("billing")
    signal.pause()


# --- faults

FAULTS = {
    "kill_leader": lambda kafka: kafka.kill_leader("orders"),
    "kill_coordinator": lambda kafka: kafka.kill_coordinator("billing"),
    "pause": lambda kafka: kafka.pause("orders"),
    "partition": lambda kafka: kafka.partition("orders"),
    "partition-clients": lambda kafka: kafka.partition("orders", "clients"),
    "partition-one": lambda kafka: kafka.partition("orders", "one"),
}
IMPATIENT = {"socket.timeout.ms": 1000, "request.timeout.ms": 1000}


@bad_day
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("mode", ["plain", pytest.param("secure", marks=secure)])
def test_fault_with_an_end(kafka, fault, mode):
    is_fresh(kafka)
    with FAULTS[fault](kafka):
        if fault.startswith("kill"):
            assert send(kafka, "7", **IMPATIENT) is None
    assert send(kafka, "8") is None


@bad_day
@pytest.mark.parametrize("fault", FAULTS)
def test_fault_that_is_left(kafka, application, fault):
    is_audited(kafka, application)
    is_fresh(kafka)
    FAULTS[fault](kafka)
    time.sleep(1.5)  # Longer than an election timeout.


@small
@bad_day
@times(2)
def test_delayed_request_that_is_left(kafka, turn):
    assert send(kafka) is None
    kafka.slow("Produce", seconds=600)
    producer = Producer(kafka.client_settings() | QUIET)
    producer.produce("orders", "late")
    assert producer.flush(0.5) == 1
    kafka.heal()
    assert producer.flush(PATIENCE_S / 3) == 0


@bad_day
@times(2)
def test_refused_and_lost(kafka, turn):
    kafka.fail_next("Produce", "NOT_ENOUGH_REPLICAS")
    assert send(kafka, retries=0) == "NOT_ENOUGH_REPLICAS"
    kafka.lose_next("Produce")
    assert send(kafka, **{"enable.idempotence": True}) is None
    with pytest.raises(ValueError, match="lose_next: AttributeError"):
        kafka.lose_next(7)


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param(faults, marks=pytest.mark.nemesis(faults=faults, secure=is_secure))
        for faults, is_secure in [
            ("kill,pause,partition,slow", False),
            ("pause-kill,partition-kill,freeze", False),
            ("restart,reorder", False),
            ("flapping,swizzle", False),
            ("transfer", True),
        ]
    ],
)
def test_random_faults(kafka, faults):
    assert send(kafka, **IMPATIENT) is None
    until(lambda: any("healed" in line for line in kafka.story()))


# --- settings


@pytest.mark.parametrize(
    "count",
    [
        pytest.param(count, marks=pytest.mark.kafka_broker(settings={"num.partitions": count}))
        for count in (2, 3, 4)
    ],
)
@times(3)
def test_settings(kafka, count, turn):
    is_fresh(kafka)
    assert sum(topic == "orders" for topic, _ in leaders(kafka)) == count


@bad_day(1, settings={"auto.create.topics.enable": False})
@times(2)
def test_settings_with_faults(kafka, turn):
    settings = {"topic.metadata.propagation.max.ms": 100}
    assert send(kafka, **settings) in ("UNKNOWN_TOPIC_OR_PART", "_UNKNOWN_TOPIC")


# --- the secure mode


@small
@secure
@times(4)
def test_permissions(kafka, turn):
    kafka.create_user("alice", produce="ord*")
    kafka.create_user("billing", consume=["orders"], groups=["billing"])
    assert send(kafka, user="alice") is None
    assert send(kafka, user="alice", topic="alice-orders") == "TOPIC_AUTHORIZATION_FAILED"
    assert send(kafka, user="billing") == "TOPIC_AUTHORIZATION_FAILED"
    with closing(subscribed(kafka, "billing")) as consumer:
        assert first_record(consumer) == (0, b"42")


@small
@secure
@times(2)
def test_other_libraries(kafka, turn):
    from aiokafka import AIOKafkaProducer
    from kafka import KafkaProducer

    async def order():
        async with AIOKafkaProducer(**kafka.client_settings("aiokafka")) as producer:
            return await producer.send_and_wait("orders", b"1")

    assert asyncio.run(order()).offset == 0
    kafka.create_user("billing", produce="orders")
    with closing(
        KafkaProducer(**kafka.client_settings("kafka-python", user="billing"))
    ) as producer:
        assert producer.send("orders", b"2").get(PATIENCE_S).offset == 1


@pytest.mark.parametrize("turn", [0, pytest.param(1, marks=bad_day)])
@secure
def test_secure_registry_and_apply(kafka, tmp_path, turn):
    from confluent_kafka.schema_registry import SchemaRegistryClient

    (tmp_path / "a.avsc").write_text('"int"')
    (tmp_path / "a.toml").write_text('topics.orders = {}\nschemas.orders-value.file = "a.avsc"')
    kafka.apply(tmp_path / "a.toml")
    assert kafka.topics() == {"orders", "_schemas"}
    with SchemaRegistryClient(kafka.client_settings("schema-registry")) as registry:
        assert registry.get_subjects() == ["orders-value"]


@bad_day(secure=True)
@times(4)
def test_secure_cluster(kafka, turn):
    kafka.create_user("billing", produce="orders")
    assert kafka.traffic()[0] == 0, "the fixture's own requests do not count"
    assert send(kafka, user="billing") is None
    assert kafka.traffic()[0] > 0
    for fault in (
        lambda: kafka.slow("Fetch"),
        lambda: kafka.fail_next("Produce", "NOT_ENOUGH_REPLICAS"),
        lambda: kafka.lose_next("Produce"),
        lambda: kafka.nemesis(["reorder"], 1),
    ):
        with pytest.raises(ValueError, match="which TLS hides"):
            fault()
