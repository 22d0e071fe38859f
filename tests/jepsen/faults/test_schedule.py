from collections.abc import Sequence
from itertools import islice
from random import Random

import pytest

from jepsen.faults import FAULTS
from jepsen.faults.schedule import (
    RECOVERY_S,
    FaultSet,
    aimed_faults,
    at_pace,
    fault_sets,
    fitting,
    in_turn,
)

NAMES = ("kill", "pause")


def drawn(seed: int, names: Sequence[str] = NAMES) -> list[FaultSet]:
    return list(islice(fault_sets(names, Random(seed)), 50))


@pytest.mark.parametrize(
    ("names", "failover_s", "limit_s", "aimed"),
    [
        ("kill pause partition", 2, 30, "partition:unheard partition:bridge pause:one kill:all"),
        ("kill pause partition", None, 30, "partition:unheard partition:bridge pause:one kill:all"),
        ("kill pause partition", 12, 30, "kill:all"),
        ("kill pause partition", 2, 1, ""),
        ("kill partition:ring slow", 2, 30, "partition:ring kill:all"),
    ],
)
def test_aimed_faults_leave_time_for_random_ones(names, failover_s, limit_s, aimed):
    found = fitting(aimed_faults(names.split(), 3, failover_s, 1), limit_s)
    assert [name for fault_set in found for name in fault_set.faults] == aimed.split()
    assert sum(fault_set.after_s + fault_set.lasts_s for fault_set in found) <= 0.6 * limit_s


def test_the_seed_decides_what_happens_when() -> None:
    assert drawn(1) == drawn(1) != drawn(2)


def test_every_subset_happens_and_none_too() -> None:
    assert {tuple(fault_set.faults) for fault_set in drawn(1)} == {(), ("kill",), ("pause",), NAMES}
    assert not any(fault_set.faults for fault_set in drawn(1, []))


def test_few_happen_at_a_time_though_many_are_asked_for() -> None:
    counts = [len(fault_set.faults) for fault_set in drawn(1, list(FAULTS))]
    assert 2 <= sum(counts) / len(counts) <= 3


def test_troubles_come_as_often_as_they_are_asked_to() -> None:
    usual, quick = drawn(1), list(at_pace(drawn(1), 4))
    assert [fault_set.faults for fault_set in quick] == [fault_set.faults for fault_set in usual]
    assert sum(map(_takes, quick)) == pytest.approx(sum(map(_takes, usual)) / 4)


def _takes(fault_set: FaultSet) -> float:
    return fault_set.after_s + fault_set.lasts_s


def test_in_turn_each_happens_alone() -> None:
    first, second = in_turn(NAMES, 15)
    assert (first.faults, second.faults, first.lasts_s) == (["kill"], ["pause"], 15)
    assert first.after_s < second.after_s == RECOVERY_S
