from random import Random
from types import SimpleNamespace

import pytest

from jepsen.faults import FAULTS, new_fault, processes
from jepsen.faults.network import between
from jepsen.links.links import Link
from tests.jepsen.faults.links import LinkedSystem
from tests.kits.memory_system import LEADER, MemorySystem

NAMES = ("kill", "pause", "pause-kill")
NEED_MORE = (
    "clock",
    "disk-full",
    "disk-slow",
    "disk-error",
    "power",
    "rot",
    "truncated",
    "command",
)
"""Faults that a system in memory does not support."""


def system(nodes: int = 3) -> MemorySystem:
    made = MemorySystem()
    made.nodes = range(1, nodes + 1)
    return made


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(("nodes", "counts"), [(1, {1}), (3, {1, 2, 3}), (5, {1, 2, 3, 5})])
def test_few_nodes_are_met_or_many(name: str, nodes: int, counts: set[int]) -> None:
    found = set()
    for seed in range(50):
        met = system(nodes)
        assert set(new_fault(name, Random(seed)).begin(met)) == met.down
        found.add(len(met.down))
    assert found == counts


def test_a_variant_that_was_asked_for_begins_with_the_leader() -> None:
    for seed in range(5):
        assert new_fault("kill:one", Random(seed)).begin(system()) == [LEADER]
        assert len(new_fault("kill:majority", Random(seed)).begin(system(5))) == 3


@pytest.mark.parametrize("name", ["rain", "kill:two", "partition:alone", ""])
def test_there_is_no_such_fault(name: str) -> None:
    with pytest.raises(ValueError, match="is not one of"):
        new_fault(name, Random(1))


@pytest.mark.parametrize("name", [name for name in FAULTS if name not in NEED_MORE])
def test_a_fault_that_has_not_begun_can_end(name: str) -> None:
    """The last heal ends all faults."""
    met = LinkedSystem()
    new_fault(name, Random(1)).end(met)
    assert not met.down


def test_nodes_are_restarted_in_turn() -> None:
    fault = new_fault("restart", Random(1))
    assert [fault.begin(system()) for _ in range(4)] == [1, 2, 3, 1]


def test_whoever_leads_has_to_hand_over_until_the_end() -> None:
    asked = system()
    fault = new_fault("transfer", Random(1))
    assert fault.begin(asked) == [LEADER]
    fault.change(asked)
    fault.end(asked)
    assert asked.relieved == [LEADER, LEADER, None]


def test_a_transfer_that_nobody_hears_of_is_told() -> None:
    asked = system()
    asked.kill(1)
    assert new_fault("transfer", Random(1)).begin(asked) == [LEADER, "no answer"]


def test_who_was_frozen_goes_on_before_others_reach_it(monkeypatch: pytest.MonkeyPatch) -> None:
    met, fault = LinkedSystem(), new_fault("freeze:one", Random(1))
    assert fault.begin(met) == [LEADER]
    cut = met.noted.affected("cut")
    assert cut == set(between([LEADER], [1, 3]))
    alone: list[frozenset[Link]] = []

    def sleep(seconds: float) -> None:
        assert not met.down
        alone.append(met.noted.affected("cut"))

    monkeypatch.setattr(processes, "time", SimpleNamespace(sleep=sleep))
    fault.end(met)
    fault.end(met)
    assert (alone, met.noted.affected("cut")) == ([cut], frozenset())


def test_isolated_nodes_are_killed_before_they_reach_the_others() -> None:
    met, fault = LinkedSystem(), new_fault("partition-kill:one", Random(1))
    assert fault.begin(met) == [LEADER]
    assert met.noted.affected("cut") == set(between([LEADER], [1, 3]))
    assert not met.down
    fault.end(met)
    assert (met.noted.affected("cut"), met.down) == (frozenset(), {LEADER})


def test_partitions_move_until_the_heal() -> None:
    moved, fault = system(), new_fault("reassign", Random(1))
    assert fault.begin(moved) == []
    fault.change(moved)
    assert moved.reassigned == 2
    moved.kill(1)
    assert fault.begin(moved) == ["no answer"]
    assert fault.prepare(system(1)) == "there must be other nodes for the partitions"


def test_a_node_is_replaced_while_the_others_can_agree_on_it() -> None:
    met, fault = system(), new_fault("replace", Random(1))
    assert fault.begin(met) == met.replaced
    met.kill(1)
    assert fault.begin(met)[1:] == ["other members are down"]
    assert fault.prepare(system(1)) == "there must be other nodes with the data"
