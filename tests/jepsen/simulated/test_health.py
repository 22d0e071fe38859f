"""Every simulated run compares health with the truth."""

import pytest

from jepsen.simulated import SimulationPlan, simulate
from partitions.broker.replicas import redundancy

pytestmark = [pytest.mark.sim, pytest.mark.guard]


@pytest.mark.parametrize(
    ("judge", "scenario", "said"),
    [
        (lambda e, g, r: e.reachability.serves(r, g.id), "disk-full", "has long lacked entry"),
        (lambda e, g, r: r == e.me, "quiet", "never counts as in sync again"),
    ],
    ids=["counts every connected replica", "counts no follower"],
)
def test_a_mutant_of_the_judgement_is_caught(monkeypatch, judge, scenario, said):
    monkeypatch.setattr(redundancy, "is_in_sync", judge)
    runs = (simulate(SimulationPlan("queue", scenario, seed)) for seed in range(1, 31))
    assert any(said in str(each.verdict.anomalies) for each in runs)
