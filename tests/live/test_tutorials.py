"""Runs the examples of docs/jepsen."""

import os
import re
import subprocess
import sys
from pathlib import Path
from shutil import which

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from partitions.testbroker import Kafka
from tests.kits.isolation import python_path
from tests.kits.live.cluster import ROOT
from tests.kits.pages.blocks import files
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
