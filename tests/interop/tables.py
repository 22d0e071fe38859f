"""`quorate.read_table` reads a broker of Apache Kafka, as it reads ours in CI."""

import traceback
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from jepsen.systems.kafka import KafkaSystem
from tests.interop.results import FAILED, PASSED, Result
from tests.kits.clients.table_reading import CHECKS, Topic

NAME = "tables: read_table reads Apache Kafka"


def run() -> Iterator[tuple[str, list[Result]]]:
    """The row, and its result."""
    with TemporaryDirectory(prefix="quorate-interop-") as directory:
        kafka, result = KafkaSystem(Path(directory), nodes=(1,)), Result(PASSED, "")
        try:
            kafka.start()
            for check in CHECKS:
                check(Topic(kafka.bootstrap()))
        except Exception, pytest.fail.Exception:
            result = Result(FAILED, traceback.format_exc())
        finally:
            kafka.stop()
    yield NAME, [result]
