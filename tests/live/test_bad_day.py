"""The fixture `kafka` with injected faults, in a project of its own."""

import re
import signal
from pathlib import Path

import pytest

from tests.kits.live.waiting import wait_for
from tests.kits.pages.blocks import DOCS, files
from tests.live.user_project import PATIENCE_S, left, project, run

pytestmark = pytest.mark.live
__all__ = ["project"]

BY_HAND = """
import threading

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

def send(kafka, value, **settings):
    errors = []
    producer = Producer({"bootstrap.servers": kafka.bootstrap, **settings})
    producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    return errors[0] and errors[0].name()

pytestmark = pytest.mark.bad_day

def test_a_refusal(kafka):
    assert kafka.topics() == set()
    kafka.fail_next("Produce", "NOT_ENOUGH_REPLICAS")
    assert send(kafka, "1", retries=0) == "NOT_ENOUGH_REPLICAS"
    assert send(kafka, "2") is None

def test_an_answer_that_is_lost(kafka):
    kafka.lose_next("Produce")
    assert send(kafka, "1", **{"enable.idempotence": True}) is None
    consumer = Consumer({
        "bootstrap.servers": kafka.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest"
    })
    assigned = []
    consumer.subscribe(["orders"], on_assign=lambda *_: assigned.append("assigned"))
    (message,) = consumer.consume(2, 3)
    assert message.value() == b"1"
    rebalance = threading.Thread(target=kafka.rebalance, args=["billing"])
    rebalance.start()
    while rebalance.is_alive():
        consumer.poll(0.1)
    consumer.close()
    assert len(assigned) > 1

def test_what_was_not_ended(kafka):
    assert send(kafka, "1") is None
    kafka.pause("orders")

def test_a_topic_that_is_not_there(kafka):
    with pytest.raises(ValueError, match="there is no topic 'order', and no other topic either"):
        kafka.kill_leader("order")
    with pytest.raises(ValueError, match="Kafka has no 'Produze'. Similar names: PRODUCE"):
        kafka.lose_next("Produze")
"""
BY_SEED = """
import time
import pytest

@pytest.mark.nemesis(seed=7, faults=["kill"])
def test_a_seed(kafka):
    while not any("kill" in line for line in kafka.story()):
        time.sleep(0.1)
    assert False, "as it happens"

@pytest.mark.nemesis(seed=7)
def test_too_short(kafka):
    pass

def test_a_good_day(kafka):
    kafka.pause("orders")
"""
KILLED = """
import os, signal
import pytest
from confluent_kafka import Producer

@pytest.mark.bad_day(brokers=1)
def test_killed(kafka):
    producer = Producer({"bootstrap.servers": kafka.bootstrap})
    producer.produce("orders", "1")
    assert producer.flush(30) == 0
    kafka.pause("orders")
    os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.soak
def test_bad_days_by_hand_and_by_a_seed(project: Path) -> None:
    tests = {
        "test_election.py": files(DOCS / "start/testing-faults.md")["test_election.py"],
        "test_by_hand.py": BY_HAND,
        "test_by_seed.py": BY_SEED,
    }
    for name, text in tests.items():
        (project / name).write_text(text, encoding="utf-8")
    done = run(project, *tests, limit_s=len(tests) * PATIENCE_S)
    assert "2 failed, 6 passed, 1 warning" in done.stdout, done.stdout + done.stderr
    assert "test_too_short" in done.stdout.partition("warnings summary")[2]
    assert re.search(r"\d s  kill: nodes? \d.* killed\n +\d.* s  healed\n", done.stdout), (
        done.stdout
    )
    assert "again: pytest test_by_seed.py::test_a_seed --nemesis-seed=7" in done.stdout
    assert "Mark the test with @pytest.mark.bad_day" in done.stdout
    assert left(project) == []


def test_nothing_is_left_of_a_bad_day(project: Path) -> None:
    (project / "test_killed.py").write_text(KILLED, encoding="utf-8")
    done = run(project, "test_killed.py")
    assert done.returncode == -signal.SIGKILL, done.stdout + done.stderr
    wait_for(lambda: not left(project), PATIENCE_S, "the broker's end")


SHARED = """
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

@pytest.fixture(scope="session")
def send(kafka_broker):
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap})
    def send():
        errors = []
        producer.produce("orders", "1", on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
        return errors[0] and errors[0].name()
    return send

def test_unmarked(send):
    assert send() is None

@pytest.mark.bad_day(3)
def test_refused(kafka, send):
    kafka.fail_next("Produce", "INVALID_RECORD")
    kafka.lose_next("DeleteGroups")
    assert send() == "INVALID_RECORD"

@pytest.mark.bad_day
def test_coordinator(kafka_broker, send):
    send()
    consumer = Consumer({"bootstrap.servers": kafka_broker.bootstrap, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
    before = kafka_broker._admin.describe("billing").coordinator.id
    with kafka_broker.kill_coordinator("billing"):
        assert kafka_broker.story()[0].endswith(f"kill: node {before} killed")
    consumer.close()

@pytest.mark.bad_day(1)
def test_other_size(send): pass

@pytest.mark.bad_day(broker=1)
def test_misspelled(kafka): pass

@pytest.mark.nemesis
def test_no_fixture(): pass

@pytest.mark.bad_day(1)
def test_no_client(kafka):
    assert "," not in kafka.bootstrap
    kafka.fail_next("Produce", "INVALID_RECORD")
"""


@pytest.mark.guard
def test_faults_reach_the_test_or_it_fails(project: Path) -> None:
    (project / "test_shared.py").write_text(SHARED, encoding="utf-8")
    said = run(project, "test_shared.py").stdout
    assert "2 failed, 3 passed, 1 warning, 2 errors" in said, said
    for reason in (
        "asks for brokers=1, but uses `kafka_broker`, which has 3",
        "the mark `bad_day` takes only brokers, settings=, secure=",
        "there are no brokers to inject them into",
        "no client of the test has sent a request",
        "the fault that waited for DELETE_GROUPS",
    ):
        assert reason in said
