"""Whole sessions on the fixture `kafka`: no test affects another one, and nothing is left."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.live.test_testbroker import PATIENCE_S, left, of_project, project, run
from tests.live.waiting import wait_for

pytestmark = pytest.mark.live
__all__ = ["project"]

SHOP = Path(__file__).with_name("fixture_session") / "shop.py"
SESSION_S = 1200


def run_shop(project, *arguments):
    """Return how many tests have passed, and how many have run out of time as they should."""
    shutil.copy(SHOP, project / "test_shop.py")
    (project / "pytest.ini").write_text("[pytest]\nmarkers = small")
    done = run(project, "test_shop.py", "-rA", "--durations=12", *arguments, limit_s=SESSION_S)
    said = done.stdout + done.stderr
    print(said)
    outcomes = re.findall(r"^(PASSED|FAILED|ERROR) test_shop.py::(\w+)", said, re.MULTILINE)
    for outcome, test in outcomes:
        assert outcome == ("FAILED" if test.startswith("test_times_out") else "PASSED"), test
    failed = sum(outcome == "FAILED" for outcome, _ in outcomes)
    assert len(re.findall(r"^E +Failed: Timeout$", said, re.MULTILINE)) == failed
    assert "while group 'billing' still read it" in said and "'auditor'" not in said
    assert list((project / "temporary").glob("quorate-*")) == []
    wait_for(lambda: not list(of_project(project)), PATIENCE_S, "the forked children's end")
    return len(outcomes) - failed, failed


def test_a_small_session(project):
    assert run_shop(project, "-m", "small", "-k", "[0]") == (8, 1)


@pytest.mark.soak
@pytest.mark.parametrize(("seed", "workers"), [(1, 0), (2, 0), (3, 0), (4, 2)])
def test_a_session_of_a_hundred_tests(project, seed, workers):
    assert run_shop(project, f"--randomly-seed={seed}", f"-n{workers}") == (97, 3)


OPTIONS = """
import os, signal
from pathlib import Path
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource

mark = pytest.mark.kafka_broker
seen = {}

def setting(kafka, name):
    admin = AdminClient(kafka.client_settings() | {"log_level": 0})
    (found,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    return found.result(60)[name].value

def create(kafka):
    producer = Producer(kafka.client_settings())
    producer.produce("orders", "1")
    assert producer.flush(60) == 0
    assert kafka.topics() == {"orders"}

@pytest.fixture(scope="session")
def alarm():
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("Timeout"))
    signal.setitimer(signal.ITIMER_REAL, 0.1)

def test_times_out_while_the_broker_starts(alarm, kafka): pass

def test_of_the_session(kafka, kafka_broker):
    assert kafka is kafka_broker and setting(kafka, "num.partitions") == "2"
    assert kafka.client_settings()["security.protocol"] == "SASL_SSL"
    seen[2] = kafka.bootstrap

@mark(secure=False)
@pytest.mark.parametrize("count", [
    pytest.param(int(count), marks=mark(settings={"num.partitions": count}))
    for count in (3, 4, "3", 5, 3)
])
def test_of_marks(kafka, count):
    assert setting(kafka, "num.partitions") == str(count)
    assert setting(kafka, "message.max.bytes") == "5000"
    assert seen.setdefault(count, kafka.bootstrap) == kafka.bootstrap
    assert len(list(Path(os.environ["TMPDIR"]).glob("quorate-*"))) <= 3

@mark(settings={"num.partitions": 2})
def test_equal_to_the_session(kafka):
    assert kafka.bootstrap == seen[2]

@pytest.fixture
def left_open():
    producers = []
    yield producers
    producers[0].produce("orders", "after the clean-up")
    assert producers[0].flush(60) == 0

def test_leaves_a_producer(left_open, kafka):
    create(kafka)
    left_open.append(Producer(kafka.client_settings()))

def test_its_topic_is_not_back(kafka):
    assert kafka.topics() == set()

@pytest.fixture(scope="module")
def orders(kafka_broker):
    create(kafka_broker)

def test_a_fixture_takes_the_name(orders, kafka): pass

def test_its_topic_remains(kafka):
    assert kafka.topics() == {"orders"}

@pytest.mark.bad_day(1, settings={"auto.leader.rebalance.enable": True})
def test_own_setting_wins(kafka):
    assert setting(kafka, "auto.leader.rebalance.enable") == "true"

@pytest.mark.bad_day(1)
def test_leaders_stay_and_no_client(kafka):
    admin = kafka._admin._client
    (found,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    assert found.result(60)["auto.leader.rebalance.enable"].value == "false"
    admin.list_topics("orders", 60)
    kafka.kill_coordinator("billing")

@mark(settings={"num.partition": 3})
def test_misspelled(kafka): pass

@pytest.mark.bad_day(settings={"listeners": "PLAINTEXT://:0"})
def test_owned(kafka): pass

@mark(settings={"num.partitions": 3})
def test_with_the_session(kafka_broker): pass
"""
INI = """
[pytest]
kafka_secure = true
kafka_settings =
    num.partitions = 2
    message.max.bytes=5000
"""


@pytest.mark.guard
def test_settings_of_the_session_and_of_marks(project, monkeypatch):
    monkeypatch.setenv("QUORATE_NUM_PARTITIONS", "9")
    (project / "test_options.py").write_text(OPTIONS)
    (project / "pytest.ini").write_text(INI)
    said = run(project, "test_options.py", "-p", "no:randomly", limit_s=SESSION_S).stdout
    assert "1 failed, 12 passed, 4 errors" in said, said
    for reason in (
        "Timeout",
        "no client of the test has sent a request",
        "the broker's settings cannot be used:\n- settings: ",
        "num.partitions?",
        "listeners cannot be changed, because the fixture chooses free ports",
        "but it uses `kafka_broker`, which runs for the whole session",
    ):
        assert reason in said, said
    assert left(project) == []
