"""The table of producers' connections is bounded, and trusts nobody for having forgotten them."""

import pytest

from partitions.broker.replicas import producer_connections
from partitions.broker.replicas.producer_connections import (
    IDLE_US,
    REFUSALS_MAX,
    ProducerConnections,
    RequestConnection,
)
from tests.kits.mutants import caught

OLD = RequestConnection(1, opened_us=5)


def test_a_full_table_forgets_the_least_recent_producer(monkeypatch):
    monkeypatch.setattr(producer_connections, "PRODUCERS_MAX", 2)
    connections = ProducerConnections(0)
    connections.used("busy", OLD, 9)
    connections.distrust("silent", 10)
    assert connections.admits("busy", OLD, 0, 11)
    connections.distrust("new", 12)
    assert len(connections) == 2 and "busy" in connections
    assert not connections.admits("silent", OLD, 0, 13)
    assert connections.admits("silent", OLD, 0, 14)


def test_a_producer_that_has_long_been_silent_makes_way():
    connections = ProducerConnections(0)
    connections.distrust("silent", 10)
    connections.distrust("new", 11 + IDLE_US)
    assert "silent" not in connections
    assert not connections.is_current("silent", OLD)


@pytest.mark.parametrize("later", [REFUSALS_MAX - 1, REFUSALS_MAX])
def test_only_the_last_refusals_are_remembered(later):
    connections = ProducerConnections(10)
    assert not any(connections.admits("x", OLD, write, 11) for write in range(1 + later))
    assert connections.admits("x", OLD, 0, 12) == (later < REFUSALS_MAX)


def test_mutant_that_trusts_whom_it_has_forgotten():
    with caught(ProducerConnections._put, "self.distrust_unknown(oldest.since_us)", "pass"):
        test_a_producer_that_has_long_been_silent_makes_way()
