"""Each simulated fault is seen to have an effect on running brokers, and none on dead ones."""

import pytest

from jepsen.simulated import SCENARIOS, run_seed, system
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.scenarios import Scenario
from jepsen.simulated.schedule import ScheduledFault
from tests.kits.soak import first


def effects(monkeypatch, steps):
    monkeypatch.setitem(SCENARIOS, "steps", Scenario(lambda random: steps))
    verdict = run_seed("queue", "steps", 1).verdict
    assert verdict.valid
    return {row["fault"]: row["had_effect"] for row in verdict.figures["effects"]}


@pytest.mark.parametrize("name", first(1, ["partition", *sorted(FAULTS.keys() - {"partition"})]))
def test_a_fault_has_an_effect(name, monkeypatch):
    fault = f"{name}:one" if "one" in FAULTS[name].variants else name
    lasts_s = 0.3 if name == "partition" else 2
    assert effects(monkeypatch, [ScheduledFault(0.3, fault, lasts_s)]) == {name: True}


def test_no_fault_has_an_effect_on_dead_brokers(monkeypatch):
    monkeypatch.setattr(system, "try_start", lambda broker: None)  # only the last heal starts them
    names = sorted(FAULTS.keys() - {"kill", "rot"})
    steps = [
        ScheduledFault(1.5, name + ":one" * ("one" in FAULTS[name].variants), 0.01)
        for name in names
    ]
    found = effects(monkeypatch, [ScheduledFault(0.1, "kill:all", 2), *steps])
    assert found == {"kill": True, **dict.fromkeys(names, False)}
