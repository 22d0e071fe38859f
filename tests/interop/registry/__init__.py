"""Unchanged clients of Confluent's registry, in Python, Go and JavaScript, against ours.

Each is a program that gets the addresses of the brokers and the registry, and fails with a message.
"""

import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from jepsen.systems.kafka_jars import MissingTool
from partitions.testbroker import kafka_broker
from tests.interop.results import FAILED, PASSED, Result, result_of

HERE = Path(__file__).parent
BUILD = HERE.parents[2] / "build" / "registry-clients"
PREFIX = "registry"
LIMIT_S = 900


class Row(NamedTuple):
    """One client."""

    name: str
    command: Sequence[object]
    install: Callable[[], None] = lambda: None


def _build(directory: Path, *command: str) -> None:
    if shutil.which(command[0]) is None:
        raise MissingTool(f"there is no {command[0]} on this machine")
    done = subprocess.run(
        command, cwd=directory, capture_output=True, text=True, timeout=LIMIT_S, check=False
    )
    if done.returncode:
        raise MissingTool(f"{command[0]} has failed: {done.stderr.strip()[-500:]}")


def _install_node() -> None:
    BUILD.mkdir(parents=True, exist_ok=True)
    for name in "package.json", "kafkajs.js":
        shutil.copy(HERE / name, BUILD)
    _build(BUILD, "npm", "install", "--ignore-scripts", "--no-audit", "--no-fund")


_PYTHON = (sys.executable, "-P", HERE / "serializers.py")
ROWS = (
    *(
        Row(f"{PREFIX}: confluent-kafka, {name}", [*_PYTHON, name])
        for name in ("Avro", "Protobuf", "JSON", "administration")
    ),
    Row(
        f"{PREFIX}: franz-go's sr",
        [BUILD / "franz"],
        partial(_build, HERE / "franz", "go", "build", "-buildvcs=false", "-o", f"{BUILD}/franz"),
    ),
    Row(f"{PREFIX}: KafkaJS's client", ["node", BUILD / "kafkajs.js"], _install_node),
)


def run(rows: Sequence[Row]) -> Iterator[tuple[str, list[Result]]]:
    """Each on an empty registry."""
    if not rows:
        return
    with kafka_broker() as kafka:
        for row in rows:
            yield row.name, [result_of(_attempt, row, kafka)]


def _attempt(row: Row, kafka) -> Result:
    with kafka.own_schema_registry():
        command = [*map(str, row.command), kafka.bootstrap, kafka.schema_registry]
        done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    return Result(FAILED if done.returncode else PASSED, done.stderr)
