"""Somebody else's project, whose tests use our fixture."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kits.isolation import python_path
from tests.kits.live.cluster import ROOT

PATIENCE_S = 60.0
PROJECT = {
    "cli.py": "NAME = 'a module of the program that is tested'",
    "test_fresh.py": """
import os
import pytest
import cli
from confluent_kafka import Consumer, Producer

@pytest.mark.parametrize("number", ["1", "2"])
def test_fresh(kafka, number):
    assert cli.NAME
    producer = Producer({"bootstrap.servers": kafka.bootstrap})
    producer.produce("orders", number)
    assert producer.flush(30) == 0
    consumer = Consumer({
        "bootstrap.servers": kafka.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest"
    })
    consumer.subscribe(["orders"])
    (message,) = consumer.consume(1, 30)
    consumer.commit(message, asynchronous=False)
    consumer.close()
    assert (message.offset(), message.value()) == (0, number.encode())
""",
    "test_schemas.py": """
import json
from urllib.request import Request, urlopen
import pytest

def register(url, schema):
    body = json.dumps({"schema": json.dumps(schema)}).encode()
    request = Request(f"{url}/subjects/s/versions", body, {"Content-Type": "application/json"})
    with urlopen(request) as response:
        return json.load(response)["id"]

@pytest.fixture(scope="session")
def shared(kafka_broker):
    assert register(kafka_broker.schema_registry, "boolean") == 1
    return kafka_broker.schema_registry

@pytest.mark.parametrize("schema", ["int", "string"])
def test_empty(kafka, schema):
    assert not kafka.topics()
    assert register(kafka.schema_registry, schema) == 1

def test_beside_that_of_the_session(shared, kafka):
    assert register(kafka.schema_registry, "int") == register(shared, "boolean") == 1
""",
    "test_killed.py": """
import os, signal

def test_killed(kafka):
    os.kill(os.getpid(), signal.SIGKILL)
""",
    "test_without.py": """
import sys

def test_nothing_of_quorate_runs():
    ours = {name for name in sys.modules if name.split(".")[0] in
            ("raftlog", "metadata", "partitions", "jepsen", "confluent_kafka", "trio")}
    assert ours <= {"partitions", "partitions.pytest_plugin"}
""",
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Tests of somebody else."""
    for name, text in PROJECT.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    (tmp_path / "temporary").mkdir()
    return tmp_path


def run(
    project: Path, *arguments: str, limit_s: float = PATIENCE_S
) -> subprocess.CompletedProcess[str]:
    """pytest in that project, where this tree is installed."""
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "no:cacheprovider",
        "-p",
        "no:trio",
        "-p",
        "no:anyio",
    ]
    return subprocess.run(
        [*command, "-q", *arguments],
        cwd=project,
        env={**os.environ, "PYTHONPATH": python_path(ROOT), "TMPDIR": str(project / "temporary")},
        capture_output=True,
        text=True,
        timeout=limit_s,
        check=False,
    )


def of_project(project: Path) -> Iterator[int]:
    """The processes that were started with the project's temporary directory."""
    wanted = f"TMPDIR={project / 'temporary'}".encode()
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if wanted in (process / "environ").read_bytes().split(b"\0"):
                yield int(process.name)
        except OSError:
            continue  # it has ended


def left(project: Path) -> list[object]:
    """What is still there: processes and directories."""
    return [*of_project(project), *(project / "temporary").glob("quorate-*")]
