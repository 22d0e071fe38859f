"""`quorate broker loggers`."""

import json

import pytest

from partitions.broker.loggers import NAMES, REQUESTS, Loggers


@pytest.fixture
def own_loggers(simulated, monkeypatch):
    """Simulated brokers would share the levels of their one process."""
    found = {node: Loggers() for node in simulated.brokers}
    for node, each in simulated.brokers.items():
        monkeypatch.setattr(each.broker.services.for_admin.configs, "loggers", found[node])
    return found


def test_levels_are_listed_set_and_reset(quorate, simulated, own_loggers):
    def logging():
        return [node for node, each in own_loggers.items() if each.logs_requests]

    assert len(json.loads(quorate("broker", "loggers", "-o", "json").out)) == 3 * len(NAMES)
    result = quorate("broker", "loggers", f"{REQUESTS}=debug", "--broker", "2", "-o", "json")
    assert json.loads(result.out) == [{"broker": 2, "logger": REQUESTS, "level": "DEBUG"}]
    assert logging() == [2]
    assert "WARN" in quorate("broker", "loggers", f"{REQUESTS}=warning").out
    assert quorate("broker", "loggers", "--reset", REQUESTS).code == 0
    assert logging() == []
    assert f"Did you mean {REQUESTS}?" in quorate("broker", "loggers", "request.logger=DEBUG").err
    assert "there is no broker 9" in quorate("broker", "loggers", "--broker", "9").err

    simulated.brokers[3].kill()
    result = quorate("broker", "loggers", f"{REQUESTS}=DEBUG", "--broker=1", "--broker=3")
    assert result.code != 0 and "broker 3" in result.err
    assert logging() == [1]
