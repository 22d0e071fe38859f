"""Compacted topics on real brokers, with processes of their own for the work."""

import json

import pytest

from cli.exits import ExitCode
from tests.live.conftest import Command

pytestmark = pytest.mark.live

TOPIC = "latest"
LINES = [f"{number % 7}:{number}" for number in range(2000)]


def test_a_topic_is_compacted_on_request(common_quorate: Command) -> None:
    common_quorate.succeeds("topic", "create", TOPIC, "-p", "1", "-r", "3")
    refused = common_quorate("topic", "compact", TOPIC, "--now")
    assert refused.code == ExitCode.FAILED
    assert f"quorate topic alter {TOPIC} --config cleanup.policy=compact" in refused.err
    common_quorate.succeeds("topic", "alter", TOPIC, "-c", "cleanup.policy=compact")
    lines = "\n".join([*LINES, "gone:"]).encode()
    common_quorate.succeeds("produce", TOPIC, "-K", ":", "--null", "", stdin=lines)
    rows = json.loads(common_quorate.succeeds("topic", "compact", TOPIC, "--now", "-o", "json"))
    assert sorted(row["broker"] for row in rows) == [1, 2, 3]
    assert {(row["dirty_ratio"], row["error"]) for row in rows} == {(0.0, None)}
    shown = common_quorate.succeeds("consume", TOPIC, "--until-end", "-f", "%o %k %s\\n")
    assert shown.splitlines() == [f"{n} {n % 7} {n}" for n in range(1993, 2000)] + ["2000 gone "]
