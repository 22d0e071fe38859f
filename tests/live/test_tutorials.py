"""Runs the examples of docs/jepsen."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from shutil import which

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from jepsen.links.kinds import KINDS
from partitions.testbroker import Kafka
from tests.kits.isolation import python_path
from tests.kits.live.cluster import ROOT
from tests.kits.pages.blocks import Command, blocks, files
from tests.live.user_project import project, run

pytestmark = [pytest.mark.live, pytest.mark.soak]
__all__ = ["project"]

PAGES = ROOT / "docs/jepsen"
RUN_S = 120.0
KILLED_S = 30.0
"""Less than the session of a killed consumer."""


def jepsen(directory: Path, page: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `quorate jepsen run` with the files of a page."""
    for name, text in files(PAGES / page).items():
        (directory / name).write_text(text, encoding="utf-8")
    return subprocess.run(
        [sys.executable, "-P", "-m", "cli.main", "jepsen", "run", "--seed=1", *arguments],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": python_path(ROOT)},
        capture_output=True,
        text=True,
        timeout=RUN_S,
        check=False,
    )


def test_lost_orders(project: Path) -> None:
    page = PAGES / "lost-orders.md"
    for name, text in files(page).items():
        (project / name).write_text(text, encoding="utf-8")
    found = run(project, "test_billing.py")
    assert "assert {'pears'} == {'apples', 'pears'}" in found.stdout, found.stdout + found.stderr

    service = project / "billing.py"
    wrong = re.compile(r"( +self\.consumer\.commit.*\n)( +self\.write.*\n)")
    repaired, count = wrong.subn(r"\2\1", service.read_text(encoding="utf-8"))
    assert count == 1
    service.write_text(repaired, encoding="utf-8")
    done = run(project, "test_billing.py")
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_copier_that_is_killed_continues_at_once(kafka: Kafka, tmp_path: Path) -> None:
    (text,) = files(ROOT / "docs/use/transactions.md").values()
    program = tmp_path / "copier.py"
    program.write_text(text.replace("127.0.0.1:9092", kafka.bootstrap), encoding="utf-8")
    settings = {"bootstrap.servers": kafka.bootstrap}
    admin = AdminClient({**settings})
    for created in admin.create_topics([NewTopic("orders"), NewTopic("copies")]).values():
        created.result(RUN_S)
    producer = Producer(settings)
    consumer = Consumer({**settings, "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe(["copies"])
    copies: list[int] = []
    for start in range(0, 600, 200):
        for number in range(start, start + 200):
            producer.produce("orders", str(number))
        copier = subprocess.Popen([sys.executable, program, "copier-1"])
        try:
            copies += [int(each.value() or b"") for each in consumer.consume(200, KILLED_S)]
            producer.flush()
        finally:
            copier.kill()
            copier.wait()
    assert sorted(copies) == list(range(600))


def test_a_service_of_ones_own(tmp_path: Path) -> None:
    names = ("--system=shop:Service", "--workload=shop:Unique")
    faults = ("--nodes=1", "--nemesis=kill", "--time-limit=60", "--fail-fast")
    done = jepsen(tmp_path, "own-service.md", *names, *faults)
    assert done.returncode == 1, done.stdout + done.stderr
    assert " s got invoice " in done.stderr


@pytest.mark.skipif(which("nats-server") is None, reason="there is no nats-server")
def test_an_adapter(tmp_path: Path) -> None:
    """The verdict depends on the installed version of NATS, so any verdict is accepted."""
    names = ("--system=nats:Nats", "--workload=register")
    done = jepsen(tmp_path, "nats.md", *names, "--nemesis=kill", "--time-limit=5")
    assert done.returncode in (0, 1), done.stdout + done.stderr
    assert "operations:" in done.stdout


def paste(directory: Path, command: str) -> subprocess.CompletedProcess[str]:
    """Run a command of a page, or one that a run has printed."""
    for name, text in files(PAGES / "one-port.md").items():
        (directory / name).write_text(text, encoding="utf-8")
    return subprocess.run(
        [sys.executable, "-P", "-m", "cli.main", *shlex.split(command)[1:]],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": python_path(ROOT)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=2 * RUN_S,
        check=False,
    )


def first_command(page: str) -> Command:
    return blocks(PAGES / page)[0].commands()[0]


@pytest.mark.parametrize("links", KINDS)
def test_a_system_with_one_port(tmp_path: Path, links: str) -> None:
    if why := KINDS[links].missing():
        pytest.skip(why)
    done = paste(tmp_path, f"{first_command('one-port.md').text} --links {links} -o json")
    assert done.returncode == 1, done.stdout
    results = json.loads((tmp_path / "store/latest/results.json").read_bytes())
    assert results["verdict"]["figures"]["effects"][0]["had_effect"]


def test_the_fault_that_matters(tmp_path: Path) -> None:
    command = first_command("replay.md")
    done = paste(tmp_path, command.text)
    assert (done.returncode, command.missing(done.stdout)) == (1, []), done.stdout
    printed = done.stdout.splitlines()[-1]
    alone = paste(tmp_path, printed)
    assert (alone.returncode, "The run had no other fault" in alone.stdout) == (1, True)
    (tmp_path / "store/latest/bug-report").rename(tmp_path / "bug-report")
    readme = (tmp_path / "bug-report/README.txt").read_text("utf-8")
    again = "quorate jepsen run --replay bug-report --system sets:Sets"
    assert "the adapter's file sets.py" in readme
    assert f"  {again}\n" in readme
    assert paste(tmp_path, again).returncode == 1


def test_the_nightly_job(tmp_path: Path) -> None:
    done = paste(tmp_path, f"{first_command('seeds.md').text} --seeds 2")
    assert (done.returncode, "2 of 2 runs were valid" in done.stdout) == (0, True), done.stdout
    assert (tmp_path / "results.xml").read_text("utf-8").count("<testsuite ") == 2
    assert list(tmp_path.glob("store/*/*")) == []
