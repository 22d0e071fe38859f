"""The swarm's checks of `can-stop` and of automatic repair pass, and each can fail."""

from random import Random

import pytest

from jepsen.simulated.findings import CHECKED, Findings
from jepsen.simulated.swarm.stops import StopScript
from jepsen.simulated.swarm.tight_repair import TightRepair
from metadata.cluster.reconciling.repair_space import RepairSpace
from partitions.broker.replicas.draining import hand_over
from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.redundancy import Redundancy

pytestmark = pytest.mark.sim

MUTANTS = {
    ("disk-full",): (BrokerConditions, "announce_status", lambda *given, **named: None),
    ("disk-low", "disk-low"): (Redundancy, "_takes_writes", lambda *given: True),
    ("disk-low", "drained"): (hand_over, "WELL", None),
    ("moved", "moved"): (Redundancy, "_split", lambda *given: ()),
}


def verdict_of(check):
    findings = Findings()
    check.run(findings)
    return findings.verdict()


@pytest.mark.parametrize(
    "faults", [(), ("kill",), ("cut",), ("disk-hang",), ("moved",), *MUTANTS], ids="+".join
)
def test_writes_go_on_after_a_permitted_stop(faults):
    verdict = verdict_of(StopScript(1, Random(1), faults))
    assert verdict.valid, verdict.anomalies
    assert faults in [("kill",), ("cut",)] or verdict.figures[CHECKED]["permitted stops"]


@pytest.mark.guard
@pytest.mark.parametrize("faults", MUTANTS, ids="+".join)
def test_a_stop_that_should_not_be_permitted_is_caught(faults, monkeypatch):
    monkeypatch.setattr(*MUTANTS[faults])
    verdicts = (verdict_of(StopScript(seed, Random(seed), faults)) for seed in range(10))
    assert any("unsafe-stop" in each.anomalies for each in verdicts)


def test_a_repair_without_enough_space_leaves_the_cluster_writable():
    verdict = verdict_of(TightRepair(1, Random(1)))
    assert verdict.valid, verdict.anomalies


@pytest.mark.guard
def test_a_repair_that_takes_all_space_is_caught(monkeypatch):
    monkeypatch.setattr(RepairSpace, "available_bytes", lambda *given: None)
    verdicts = (verdict_of(TightRepair(seed, Random(seed))) for seed in range(10))
    assert any("harmful-repair" in each.anomalies for each in verdicts)
