"""What others get for their tests: the fixture `kafka`, in a project that is not ours."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from runpy import run_path
from unittest import mock

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient, NewTopic

from partitions.clients.fixture import unmocked
from partitions.clients.fixture.rebalance import JoiningConsumer
from partitions.testbroker import kafka_broker
from tests.kits.live.waiting import wait_for
from tests.kits.soak import first
from tests.live.user_project import PATIENCE_S, left, project, run

__all__ = ["project"]

pytestmark = pytest.mark.live


@pytest.mark.parametrize("workers", first(1, [2, 0]))
def test_each_test_finds_a_broker_without_the_topics_of_others(project: Path, workers: int) -> None:
    done = run(project, "test_fresh.py", "-n", str(workers))
    assert done.returncode == 0, done.stdout + done.stderr
    assert left(project) == []


def test_nothing_is_left_when_the_tests_are_killed(project: Path) -> None:
    done = run(project, "test_killed.py")
    assert done.returncode == -signal.SIGKILL, done.stdout + done.stderr
    wait_for(lambda: not left(project), PATIENCE_S, "the broker's end")


FORKED = """
import os, signal
from pathlib import Path

def test_forked(kafka):
    if "," in kafka.bootstrap:
        with kafka.outage():
            pass
    supervisor = kafka._supervisor._process.pid
    children = Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text().split()
    folders = [Path("/proc", pid) for pid in children]
    stacks = {}  # A forked process has its stack where its origin has it.
    for folder in folders:
        words = (folder / "cmdline").read_text().split("\\0")
        if "broker" in words or "quorate: fork server" in words:
            stacks[folder] = (folder / "stat").read_text().rpartition(")")[2].split()[25]
    print("processes", len(stacks), "stacks", len(set(stacks.values())), flush=True)
    if "," in kafka.bootstrap:
        from confluent_kafka.admin import AdminClient, NewTopic
        admin = AdminClient(kafka.client_settings() | {"log_level": 0})
        admin.create_topics([NewTopic("orders", 1, 3)])["orders"].result(30)
        kafka.pause("orders")
    os.kill(os.getpid(), signal.NAME)
"""


@pytest.mark.parametrize(
    "case",
    first(2, [(1, "SIGINT"), (3, "SIGKILL"), (1, "SIGKILL"), (3, "SIGINT")]),
)
def test_brokers_are_forked_and_end_with_pytest(project: Path, case: tuple[int, str]) -> None:
    brokers, ending = case
    header = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
    header += "import pytest; pytestmark = pytest.mark.bad_day\n" if brokers > 1 else ""
    (project / "test_forked.py").write_text(header + FORKED.replace("NAME", ending))
    done = run(project, "test_forked.py", "-s")
    assert f"processes {brokers + 1} stacks 1" in done.stdout, done.stdout + done.stderr
    assert done.returncode == (-signal.SIGKILL if ending == "SIGKILL" else 2)
    wait_for(lambda: not left(project), PATIENCE_S, "the brokers' end")


def test_projects_that_do_not_use_it_import_nothing_of_it(project: Path) -> None:
    done = run(project, "test_without.py")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.soak
def test_each_test_has_an_empty_schema_registry(project: Path) -> None:
    done = run(project, "test_schemas.py", "-p", "no:randomly")
    assert "3 passed" in done.stdout, done.stdout + done.stderr


@contextmanager
def sole_member(kafka, partitions, settings, **callbacks) -> Iterator[Consumer]:
    """A consumer of the group `billing` that has all partitions of the new topic `orders`.

    It is closed only when it has them all again. If librdkafka is closed during a rebalance, it can
    wait for ever in `rd_kafka_assign`, and holds the GIL meanwhile.
    """

    def is_settled() -> bool:
        group = kafka._admin.describe("billing")
        consumer.poll(0.1)
        is_alone = group.state.name == "STABLE" and len(group.members) == 1
        return is_alone and len(consumer.assignment()) == partitions

    admin = AdminClient(kafka.client_settings() | {"log_level": 0})
    admin.create_topics([NewTopic("orders", partitions)])["orders"].result(PATIENCE_S)
    with Consumer(kafka.client_settings() | {"group.id": "billing"} | settings) as consumer:
        consumer.subscribe(["orders"], **callbacks)
        wait_for(lambda: consumer.poll(0.1) or consumer.assignment(), PATIENCE_S, "an assignment")
        yield consumer
        wait_for(is_settled, PATIENCE_S, "the end of the last rebalance")


def poll_during(consumer, call) -> None:
    with ThreadPoolExecutor(1) as thread:
        rebalance = thread.submit(call)
        wait_for(lambda: consumer.poll(0.1) or rebalance.done(), PATIENCE_S, "the rebalance")
        rebalance.result()


@pytest.mark.parametrize("count", first(1, [2, 1]))
def test_a_group_of_the_consumer_protocol_is_rebalanced(count: int) -> None:
    settings, revoked = {"group.protocol": "consumer"}, []
    with (
        kafka_broker() as kafka,
        sole_member(kafka, count, settings, on_revoke=lambda _, x: revoked.extend(x)) as consumer,
    ):
        poll_during(consumer, lambda: kafka.rebalance("billing"))
        assert len(revoked) == count // 2


@contextmanager
def mocked_subprocess() -> Iterator[None]:
    """Replace all that the module offers, and the methods of its class."""
    methods = dict.fromkeys(["communicate", "wait", "poll", "terminate", "kill"], mock.DEFAULT)
    with (
        mock.patch.multiple(subprocess.Popen, **methods),
        mock.patch.multiple(subprocess, **dict.fromkeys(subprocess.__all__, mock.DEFAULT)),
    ):
        yield


def test_a_mock_that_is_in_force_at_the_import_is_not_kept() -> None:
    with mocked_subprocess(), mock.patch.dict(sys.modules, subprocess=mock.Mock()):
        own = run_path(unmocked.__file__)["subprocess"]
    assert own.run(["echo", "real"], capture_output=True).stdout == b"real\n"


def test_a_project_may_have_a_module_named_subprocess(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "subprocess.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    assert run_path(unmocked.__file__)["subprocess"].run(["true"]).returncode == 0


def test_processes_start_after_gevent_has_patched_the_program() -> None:
    program = (
        f"import runpy; own = runpy.run_path({unmocked.__file__!r})['subprocess']\n"
        "import gevent.monkey; gevent.monkey.patch_all()\n"
        "raise SystemExit(own.run(['sh', '-c', 'exit 7']).returncode)"
    )
    assert subprocess.run([sys.executable, "-c", program], timeout=60, check=False).returncode == 7


def test_a_test_may_mock_subprocess(tmp_path: Path) -> None:
    (tmp_path / "topics.toml").write_text("[topics.declared]\npartitions = 1\n")
    settings = {"heartbeat.interval.ms": 100}
    with mocked_subprocess(), kafka_broker() as kafka:
        kafka.apply(tmp_path / "topics.toml")
        assert kafka.topics() == {"declared"}
        with sole_member(kafka, 2, settings) as consumer:
            poll_during(consumer, lambda: kafka.rebalance("billing"))


@pytest.mark.guard
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_rebalance_outlasts_its_wait_and_leaves_no_member(monkeypatch, protocol) -> None:
    settings = {"group.protocol": protocol}
    with kafka_broker(secure=True) as kafka, sole_member(kafka, 2, settings) as consumer:
        with monkeypatch.context() as patch:
            patch.setattr("partitions.clients.fixture.rebalance.ADMIN_S", 0.1)
            kafka.rebalance("billing")  # This thread holds the consumer.
        members = kafka._admin.members
        wait_for(lambda: len(members()) == 2, PATIENCE_S, "the second member")
        kafka._end_rebalances()
        assert [member.id for member in members()] == [consumer.memberid()]


@pytest.mark.guard
def test_a_cooperative_rebalance_leaves_no_member() -> None:
    settings = {"partition.assignment.strategy": "cooperative-sticky"}
    with kafka_broker() as kafka, sole_member(kafka, 1, settings) as consumer:
        poll_during(consumer, lambda: kafka.rebalance("billing"))
        assert [member.id for member in kafka._admin.members()] == [consumer.memberid()]


FREEZING = """
import ctypes, confluent_kafka

class Frozen(confluent_kafka.Consumer):
    def close(self):
        ctypes.PyDLL(None).sleep(600)  # This keeps the GIL, as librdkafka does.

confluent_kafka.Consumer = Frozen
from partitions.clients.fixture import join_group
join_group.CLOSE_S = 1
join_group.main()
"""


@pytest.mark.guard
def test_a_rebalance_survives_a_consumer_that_freezes() -> None:
    settings = {"heartbeat.interval.ms": 100}
    with kafka_broker() as kafka, sole_member(kafka, 2, settings) as consumer:
        joining = JoiningConsumer(kafka._admin, "billing", [sys.executable, "-c", FREEZING])
        poll_during(consumer, joining.wait)
        assert joining._process.returncode == -signal.SIGALRM
        assert [member.id for member in kafka._admin.members()] == [consumer.memberid()]


WITH_A_FILE = """
import pytest

def test_registry(kafka, kafka_broker):
    assert kafka.topics() == {"_schemas"}

@pytest.mark.bad_day(brokers=1)
def test_without_a_client(kafka, kafka_broker):
    kafka.slow("Produce")
"""


@pytest.mark.guard
def test_the_registry_of_a_file_is_that_of_the_brokers_and_no_client(project: Path) -> None:
    (project / "a.avsc").write_text('"int"')
    (project / "topics.toml").write_text('schemas.a.file = "a.avsc"')
    (project / "test_file.py").write_text(WITH_A_FILE)
    said = run(project, "test_file.py", "-o", "kafka_apply=topics.toml").stdout
    assert "1 failed, 1 passed" in said and "no client of the test" in said, said
