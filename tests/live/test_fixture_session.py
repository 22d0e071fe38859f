"""Whole sessions on the fixture `kafka`: no test affects another one, and nothing is left."""

import re
import shutil
import socket
from pathlib import Path

import pytest

from raftlog import free_ports, system
from tests.kits.live.waiting import wait_for
from tests.live.user_project import PATIENCE_S, left, of_project, project, run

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
    assert run_shop(project, "-m", "small", "-k", "[0]") == (9, 1)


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


LEFT_BEHIND = """
import time
import pytest
from confluent_kafka import Consumer, Producer

left_open, epochs = [], []

def join(kafka, group, *topics, **settings):
    producer = Producer(kafka.client_settings())
    producer.produce(topics[0], "1")
    assert producer.flush(60) == 0
    settings |= {"group.id": group, "auto.offset.reset": "earliest", "log_level": 0}
    left_open.append(Consumer(kafka.client_settings() | settings))
    left_open[-1].subscribe(list(topics))
    return left_open[-1]

def members(kafka):
    return {each.id for each in kafka._admin.members()}

@pytest.fixture(scope="session")
def application(kafka_broker):
    consumer = join(kafka_broker, "application", "audit")
    assert consumer.poll(60)
    return {consumer.memberid()}

@pytest.fixture(autouse=True)
def only_the_application_is_left(kafka_broker, application):
    assert members(kafka_broker) == application

@pytest.mark.parametrize("protocol", ["consumer", "classic"])
def test_open_consumer(kafka, protocol):
    record = join(kafka, "billing", "orders", **{"group.protocol": protocol}).poll(60)
    assert all(record.leader_epoch() > epoch for epoch in epochs)
    epochs.append(record.leader_epoch())

def test_unfinished_rebalance(kafka):
    assert join(kafka, "billing", "orders").poll(60)
    join(kafka, "billing", "orders")
    while len(members(kafka)) < 3:
        time.sleep(0.05)

def test_closed_static_member(kafka_broker):
    consumer = join(kafka_broker, "billing", "audit", **{"group.instance.id": "one"})
    assert consumer.poll(60)
    consumer.close()

@pytest.mark.xfail(raises=ZeroDivisionError, strict=True)
def test_fails_without_kafka(kafka_broker):
    assert join(kafka_broker, "failing", "audit").poll(60)
    1 / 0

def test_consumer_with_a_topic_that_stays(kafka, application):
    consumer = join(kafka, "both", "orders", "audit")
    assert consumer.poll(60)
    application.add(consumer.memberid())

@pytest.fixture(scope="session")
def transactional(kafka_broker):
    producer = Producer(kafka_broker.client_settings() | {"transactional.id": "shop"})
    producer.init_transactions(60)
    return producer

@pytest.mark.parametrize("seconds", [60, 0.5])
def test_transaction(kafka, transactional, seconds):
    transactional.begin_transaction()
    transactional.produce("payments", "1")
    transactional.commit_transaction(seconds)
"""


@pytest.mark.guard
def test_members_that_tests_leave_are_removed_and_the_application_stays(project):
    (project / "test_left.py").write_text(LEFT_BEHIND)
    said = run(project, "test_left.py", "-p", "no:randomly", limit_s=SESSION_S).stdout
    assert "1 failed, 6 passed, 1 xfailed in" in said, said
    assert "while group 'billing' still read it" in said
    assert "test_transaction[0.5] did not pass, after topics were deleted" in said
    assert left(project) == []


NAMES = """
import pytest
import quorate
from confluent_kafka import Producer
from partitions.pytest_plugin import kafka, kafka_broker

def test_imported(kafka, kafka_broker):
    assert kafka is kafka_broker

class UsesKafka:
    def test_kafka(self, kafka):
        assert kafka.topics() == set()

class TestBuiltOnKafka(UsesKafka):
    @pytest.fixture
    def kafka_broker(self, kafka):
        return kafka.bootstrap

    @pytest.mark.kafka_broker(settings={"default.replication.factor": 3})
    def test_settings(self, kafka, kafka_broker):
        errors, producer = [], Producer({"bootstrap.servers": kafka_broker})
        producer.produce("orders", "1", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None]

class TestWrapped(UsesKafka):
    @pytest.fixture
    def kafka_broker(self, kafka_broker):
        return kafka_broker.bootstrap

class TestUnavailable(UsesKafka):
    @pytest.fixture
    def kafka_broker(self):
        pytest.skip("no Docker")

class TestAsynchronous(UsesKafka):
    @pytest.fixture
    async def kafka_broker(self): pass

class TestParametrized(UsesKafka):
    @pytest.fixture(params=[1, 2])
    def kafka_broker(self): pass

class TestOverridden(UsesKafka):
    @pytest.fixture
    def kafka_broker(self):
        with quorate.kafka_broker(settings={"delete.topic.enable": False}) as broker:
            yield broker
"""


@pytest.mark.soak
@pytest.mark.parametrize("plugin", [(), ("-p", "no:quorate")], ids=["plugin", "only-fixtures"])
def test_kafka_works_beside_fixtures_named_kafka_broker(project, plugin):
    (project / "test_names.py").write_text(NAMES)
    said = run(project, "test_names.py", "-Wignore", *plugin, limit_s=SESSION_S).stdout
    assert "7 passed, 1 error" in said and "ERROR test_names.py::TestOverridden" in said, said
    assert "which delete.topic.enable=false forbids" in said
    assert left(project) == []


FIXED = """
import pytest
from confluent_kafka import Producer

def send():
    errors, producer = [], Producer({"bootstrap.servers": "localhost:PORT", "log_level": 0})
    producer.produce("orders", "1", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    return errors[0] and errors[0].name()

def test_without_a_fixture():
    assert send() is None

def test_without_losing_what_the_import_made():
    from conftest import acknowledged, member

    assert acknowledged
    assert [each.value() for each in member.consume(len(acknowledged), 60)] == acknowledged
    assert not any(each.error for each in member.commit(asynchronous=False))
    member.close()

@pytest.mark.kafka_broker(settings={"num.partitions": 2})
def test_other_cluster(kafka):
    assert ":PORT" not in kafka.bootstrap

@pytest.mark.bad_day
def test_faults(kafka):
    kafka.fail_next("Produce", "INVALID_RECORD")
    assert send() == "INVALID_RECORD"
    groups = map(str, range(1000))
    at_first = next(each for each in groups if kafka._admin.describe(each).coordinator.id == 1)
    with kafka.kill_coordinator(at_first):
        assert send() is None
"""


CONNECTS_ON_IMPORT = """
import os, socket, sys, threading
from confluent_kafka import Consumer, Producer, admin

CLUSTER = {"bootstrap.servers": "127.0.0.1:PORT", "log_level": 0}
is_controller = "-n1" in sys.argv and "PYTEST_XDIST_WORKER" not in os.environ
with socket.socket() as probe:
    assert bool(probe.connect_ex(("127.0.0.1", PORT))) == is_controller
if not is_controller:
    client = admin.AdminClient(CLUSTER)
    client.create_topics([admin.NewTopic("early", 1, 3)])["early"].result(60)
    producer = Producer(CLUSTER | {"enable.idempotence": True})
    producer.produce("early", "first")
    group = {"group.id": "reader", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    member = Consumer(CLUSTER | group | {"enable.auto.commit": False})
    member.subscribe(["early"])
    assert member.poll(60).value() == b"first"
    acknowledged, stop = [], threading.Event()

    def delivered(error, record):
        acknowledged.append(error or record.value())

    def write():
        while not (acknowledged and stop.wait(0.05)):
            producer.produce("early", str(len(acknowledged)), on_delivery=delivered)
            producer.flush(60)

    writer = threading.Thread(target=write, daemon=True)
    writer.start()

    def pytest_runtest_setup():  # Otherwise the writer could meet a test's injected error.
        stop.set()
        writer.join()
"""
SHOWS_THE_PORT = """
import atexit, socket

def is_up():
    with socket.socket() as probe:
        return not probe.connect_ex(("127.0.0.1", PORT))

atexit.register(print, "up at the import:", is_up())
"""
OWN_SETTING = """
def pytest_addoption(parser):
    parser.addini("kafka_port", "The port of our container.")

def pytest_configure(config):
    assert config.getini("kafka_port") == "PORT"
    atexit.register(print, "up later:", is_up())
"""


def run_at_port(project, port, *arguments, conftest="", tests=FIXED):
    (project / "conftest.py").write_text(conftest.replace("PORT", str(port)))
    (project / "test_fixed.py").write_text(tests.replace("PORT", str(port)))
    (project / "pytest.ini").write_text(f"[pytest]\nkafka_port = {port}")
    return run(project, "test_fixed.py", *arguments, limit_s=SESSION_S)


@pytest.mark.guard
@pytest.mark.parametrize(("arguments", "count"), [((), 4), (("-n1", "-k", "without"), 2)])
def test_a_fixed_port_leads_to_the_cluster_of_the_session(project, arguments, count, monkeypatch):
    monkeypatch.delenv("PYTEST_XDIST_WORKER", raising=False)
    done = run_at_port(project, free_ports.pick(1)[0], *arguments, conftest=CONNECTS_ON_IMPORT)
    assert done.returncode == 0 and f"{count} passed" in done.stdout, done.stdout + done.stderr
    assert "restart empty" not in done.stdout
    assert left(project) == []


COMPUTED = """
import pytest
from confluent_kafka import admin

client = admin.AdminClient({"bootstrap.servers": "127.0.0.1:PORT", "log_level": 0})
client.create_topics([admin.NewTopic("early", 1)])["early"].result(60)
assert len(client.list_topics(timeout=60).brokers) == 1

@getattr(pytest.mark, "bad_day")
def test_faults(kafka):
    assert ":PORT" in kafka.bootstrap and kafka.bootstrap.count(",") == 2
    assert not kafka.topics()
"""


@pytest.mark.soak
def test_a_computed_mark_restarts_the_brokers_at_a_fixed_port(project):
    done = run_at_port(project, free_ports.pick(1)[0], "-W", "error", tests=COMPUTED)
    said = done.stdout + done.stderr
    assert done.returncode == 0 and "restart empty" in said, said
    assert "set `kafka_cluster_size = 3`" in said
    assert left(project) == []


SIZES = """
import pytest

@pytest.mark.bad_day(brokers=NAMED)
def test_named(kafka): pass

@pytest.mark.bad_day
def test_plain(kafka):
    print("size:", kafka.bootstrap.count(",") + 1)
"""


@pytest.mark.parametrize(
    ("named", "arguments", "size", "note"),
    [
        pytest.param(
            1,
            "-n1",
            1,
            "test_plain ran with brokers=1 instead of 3, because test_fixed.py::test_na",
            marks=pytest.mark.guard,
        ),
        pytest.param(5, "-k plain -o kafka_cluster_size=1", 1, "", marks=pytest.mark.soak),
        pytest.param(1, "-k plain", 3, "restart empty", marks=pytest.mark.soak),
        pytest.param(99, "-k plain", 3, "restart empty", marks=pytest.mark.soak),
    ],
)
def test_the_size_of_a_plain_mark(project, monkeypatch, named, arguments, size, note):
    monkeypatch.delenv("PYTEST_XDIST_WORKER", raising=False)
    tests = SIZES.replace("NAMED", str(named))
    done = run_at_port(project, free_ports.pick(1)[0], "-rP", *arguments.split(), tests=tests)
    said = done.stdout + done.stderr
    assert done.returncode == 0 and f"size: {size}" in said, said
    assert note in said and ("The shared Kafka cluster" in said) == bool(note)


@pytest.mark.guard
def test_a_wrong_size_is_refused_by_name(project):
    done = run(project, "test_without.py", "-o", "kafka_cluster_size=many")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR and "kafka_cluster_size: " in done.stderr


@pytest.mark.guard
def test_a_project_keeps_its_own_mark_nemesis(project):
    (project / "test_own.py").write_text("import pytest\n@pytest.mark.nemesis\ndef test(): pass")
    assert "1 passed" in run(project, "test_own.py", "-o", "markers=nemesis: the boss").stdout


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_a_fixed_port_that_is_taken_ends_the_session(project, host):
    if not system.is_own_address(host):
        pytest.skip(f"this machine lacks {host}")
    (port,) = free_ports.pick(1)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, port), family=family):
        done = run_at_port(project, port)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert f"kafka_port: port {port} is in use on {host}" in done.stderr


@pytest.mark.guard
@pytest.mark.parametrize(("option", "is_up"), [("--help", False), ("-VV", False), ("--co", True)])
def test_a_fixed_port_is_served_only_if_tests_are_imported(project, option, is_up):
    done = run_at_port(project, free_ports.pick(1)[0], option, conftest=SHOWS_THE_PORT)
    assert done.returncode == 0 and f"up at the import: {is_up}" in done.stdout
    assert left(project) == []


@pytest.mark.guard
@pytest.mark.parametrize("is_taken", [False, True])
def test_a_project_keeps_its_own_kafka_port(project, is_taken):
    (port,) = free_ports.pick(1)
    with socket.create_server(("127.0.0.1", port if is_taken else 0)):
        done = run_at_port(project, port, "--setup-plan", conftest=SHOWS_THE_PORT + OWN_SETTING)
    assert done.returncode == 0 and f"up later: {is_taken}" in done.stdout, done.stderr
    assert left(project) == []


def test_a_fixed_port_that_is_no_number_is_refused_by_name(project):
    done = run_at_port(project, "abc")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert "kafka_port: " in done.stderr and "abc" in done.stderr


def test_a_fixed_port_is_refused_for_several_workers(project):
    done = run_at_port(project, free_ports.pick(1)[0], "-n2")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert "2 workers of xdist cannot share port" in done.stderr
