"""The workload `semaphore` finds deliberate mistakes in the store's semaphore."""

import pytest

import metadata
from jepsen.workloads import WORKLOADS
from metadata.store.locks import blockers
from tests.jepsen.damage import store_runs

SEEDS = range(1, 6)
MUTANTS = {
    "a waiter does not count the nearest key": (
        "metadata.store.host.queues.blockers",
        lambda older, limit: blockers(older[1:], limit),
    ),
    "a former holder is still the owner": (
        "metadata.store.host.locks.Held.is_owner",
        metadata.version("any") == 0,
    ),
}


@pytest.mark.sim
@pytest.mark.parametrize(("place", "mistake"), MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_is_caught(place, mistake, monkeypatch):
    monkeypatch.setattr(place, mistake)
    histories = (store_runs.history_of("semaphore", seed) for seed in SEEDS)
    verdicts = map(WORKLOADS["semaphore"]().judge, histories)
    assert any("too-many-holders" in verdict.anomalies for verdict in verdicts)
