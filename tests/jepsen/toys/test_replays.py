"""A replay repeats the faults of a run, and the proposed ones alone show the bug."""

from dataclasses import asdict
from functools import cache

import pytest

from jepsen.faults import replays
from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.live.runner import LivePlan
from jepsen.reports import suspects
from tests.jepsen.toys.catalog import TOYS
from tests.jepsen.toys.virtual import replay_of, run, run_and_record

SEED = 1


@cache
def recorded(toy):
    faults = ["power", "partition"] if toy.fault == "power" else DEFAULT_FAULTS
    return run_and_record(toy, LivePlan(faults, None, SEED, rate=60, are_named=False))


def roles(fault):
    """Return the targets, with each node as its distance from the leader."""
    found = [each if isinstance(each, str) else (each - fault.leader) % 3 for each in fault.targets]
    return sorted(found) if fault.kind in ("kill", "pause") else found


def test_the_faults_come_at_their_times_and_hit_the_same_roles():
    twin = TOYS["an election ignores the logs"].twin()
    _, first = recorded(twin)
    (verdict, _), second = run_and_record(twin, replay_of(first, SEED + 1, rate=60))
    assert verdict.valid
    assert [each.leader for each in first.faults] != [each.leader for each in second.faults]
    for one, other in zip(first.faults, second.faults, strict=True):
        assert (one.number, one.fault, roles(one)) == (other.number, other.fault, roles(other))
        assert (other.at_s, other.heal_s) == pytest.approx((one.at_s, one.heal_s), abs=1)


@pytest.mark.parametrize(
    ("name", "faults"),
    [
        ("a deposed leader serves reads", ["partition:one"]),
        ("a deposed leader acknowledges writes", ["partition:one"]),
        ("an election ignores the logs", ["pause:minority", "kill:one"]),
        ("no node syncs", ["power:all"]),
    ],
)
def test_the_likeliest_faults_alone_show_the_bug(name, faults):
    toy = TOYS[name]
    (verdict, _), schedule = recorded(toy)
    results = {"ended": True, "verdict": asdict(verdict), "schedule": asdict(schedule)}
    *_, numbers = suspects.of(results).command.split()
    alone = replays.only(schedule, numbers.split(","))
    assert [each.fault for each in alone.faults] == faults
    assert toy.anomaly in run(toy, replay_of(alone, SEED, rate=60)).verdict.anomalies
