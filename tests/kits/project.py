"""A user's project whose modules have the names of ours, and of libraries that we import."""

from pathlib import Path

OURS = ("cli", "jepsen", "metadata", "partitions", "raftlog")
LIBRARIES = ("cbor2", "click", "msgspec", "regex", "rich", "structlog", "trio")
STANDARD = ("json", "logging", "queue", "random", "selectors", "signal", "socket", "typing")
"""pytest itself does not run beside these."""

TESTS = f"""
import sys

import pytest

assert not set({OURS + LIBRARIES}) & set(sys.modules), "the plugin has imported too much"

import {", ".join(OURS + LIBRARIES)}
from confluent_kafka import Producer


def send(kafka):
    producer = Producer({{"bootstrap.servers": kafka.bootstrap}})
    producer.produce("orders", "42 apples")
    assert producer.flush(60) == 0
    assert kafka.topics() == {{"orders"}}
    assert all(sys.modules[name].OWN for name in {OURS})


def test_broker(kafka):
    send(kafka)


@pytest.mark.bad_day(brokers=1)
def test_faults(kafka):
    kafka.fail_next("Produce", "NOT_ENOUGH_REPLICAS")
    send(kafka)
"""


def write(folder: Path, names: tuple[str, ...] = OURS + LIBRARIES) -> Path:
    """Modules and packages in turn, each with `OWN`, and tests that use the fixture."""
    folder.mkdir(exist_ok=True)
    for number, name in enumerate(names):
        file = folder / (f"{name}.py" if number % 2 else f"{name}/__init__.py")
        file.parent.mkdir(exist_ok=True)
        file.write_text("OWN = True\n")
    (folder / "test_orders.py").write_text(TESTS)
    return folder
