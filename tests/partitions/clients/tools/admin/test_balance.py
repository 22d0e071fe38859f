"""What `quorate cluster balance` makes of the brokers' answers, and what it shows."""

from collections.abc import Collection
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from metadata.cluster.decisions.balance import BalancedBroker, BalancedQuantity, Load
from partitions.clients.tools.admin.reassignments import balance, moving
from partitions.clients.tools.admin.reassignments.balance import Plan, Seen, Situation, situation
from partitions.clients.tools.admin.reassignments.moving import ClusterLayout, PlacementBroker
from tests.kits.cli.runner import Runner

A, B = ("a", 0), ("b", 0)


def test_brokers_that_are_silent_fenced_or_drained_keep_what_they_have() -> None:
    nodes = {node: PlacementBroker("m", "r", node != 3) for node in range(1, 5)}
    seen = {node: Seen(node == 2, {}) for node in (1, 2, 3)}
    found = situation(ClusterLayout(nodes, {}), seen, {}, 0)
    assert {each.node: each.share for each in found.members} == {
        1: BalancedQuantity.FAIR,
        2: BalancedQuantity.PRESENT,
        3: BalancedQuantity.PRESENT,
        4: BalancedQuantity.PRESENT,
    }


@pytest.mark.parametrize(("factor", "staying"), [(3, {1, 2, 5}), (2, {1, 5})])
async def test_a_lower_factor_drops_damaged_silent_and_lagging_replicas(
    factor: int, staying: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = (5, 4, 3, 2, 1)
    there = ClusterLayout(dict.fromkeys(nodes, PlacementBroker("m", None, True)), {A: nodes})
    part = SimpleNamespace(partition_index=0, offline_replicas=[3], isr_nodes=[1, 4, 5])
    described = SimpleNamespace(topics=[SimpleNamespace(name="a", partitions=[part])])
    seen = dict.fromkeys((1, 2, 3, 5), Seen(False, {}))
    monkeypatch.setattr(balance, "metadata", AsyncMock(return_value=described))
    monkeypatch.setattr(balance, "ask_all", AsyncMock(return_value=seen))
    assert set((await balance.with_factor(AsyncMock(), [A], factor, there))[A]) == staying


def test_traffic_is_growth_between_two_samples() -> None:
    there = ClusterLayout(
        {1: PlacementBroker("m", None, True), 2: PlacementBroker("m", None, True)},
        {A: (1, 2), B: (2,)},
    )
    before = {1: Seen(False, {A: 1000}), 2: Seen(False, {A: 400, B: 900})}
    after = {1: Seen(False, {A: 1500}), 2: Seen(False, {A: 1400, B: 300})}
    found = situation(there, after, before, 2)
    assert found.partitions == {A: Load((1, 2), 1500, 250), B: Load((2,), 300, 0)}


def test_partitions_without_a_majority_are_not_moved() -> None:
    there = ClusterLayout(
        {1: PlacementBroker("m", None, True), 2: PlacementBroker("m", None, False)},
        {A: (1, 2), B: (1,)},
    )
    found = situation(there, {1: Seen(False, {})}, {}, 0)
    assert [load.is_fixed for load in found.partitions.values()] == [True, False]


def test_the_document_counts_only_what_is_copied() -> None:
    """Partition a moves to another broker, and b changes its preferred leader."""
    members = tuple(BalancedBroker(node, "m", None) for node in (1, 2, 3))
    partitions = {A: Load((1, 2), 10, 1), B: Load((1, 2), 5, 2)}
    document = Plan(Situation(members, partitions), {A: (1, 3), B: (2, 1)}).document()
    assert [document[key] for key in list(document)[:3]] == [2, 1, 10]
    assert document["brokers"][1:] == [
        {
            "id": 2,
            "before": {"replicas": 2, "bytes": 15, "leaders": 0, "traffic": 3},
            "after": {"replicas": 1, "bytes": 5, "leaders": 1, "traffic": 2},
        },
        {
            "id": 3,
            "before": {"replicas": 0, "bytes": 0, "leaders": 0, "traffic": 0},
            "after": {"replicas": 1, "bytes": 10, "leaders": 0, "traffic": 1},
        },
    ]


@pytest.mark.parametrize(
    ("late", "is_stuck", "begun", "left"),
    [(None, False, [2, 2, 1], 0), (3, False, [2, 2], 2), (3, True, [2, 2, 1], 1)],
)
@pytest.mark.usefixtures("simulated")
def test_batches_follow_each_other_and_only_wait_for_moves_that_can_end(
    quorate: Runner,
    monkeypatch: pytest.MonkeyPatch,
    late: int | None,
    is_stuck: bool,
    begun: list[int],
    left: int,
) -> None:
    """Five partitions, two at a time; perhaps one of them does not move."""
    places = [("t", number) for number in range(5)]
    found = Situation(
        (BalancedBroker(1, "m", None), BalancedBroker(2, "m", None)),
        {place: Load((1,)) for place in places},
    )
    asked: list[int] = []

    async def wait(
        client: Any, places: Collection[tuple[str, int]], wait_s: float, unless_stuck=False
    ) -> list[Any]:
        found = [place for place in places if place[1] == late]
        if found and not (is_stuck and unless_stuck):
            await client.network.sleep(wait_s + 0.01)
        return found

    plan = Plan(found, dict.fromkeys(places, (2,)))
    monkeypatch.setattr(balance, "plan", AsyncMock(return_value=plan))
    reassign = AsyncMock(side_effect=lambda client, some: asked.append(len(some)))
    monkeypatch.setattr(moving, "reassign", reassign)
    monkeypatch.setattr(moving, "wait", wait)
    monkeypatch.setattr(moving, "elect_preferred", AsyncMock())
    result = quorate("cluster", "balance", "--batch", "2", "--wait", "1")
    assert (result.code, asked) == (4 if left else 0, begun), result
    assert (f"{left} of 5 partitions have not moved" in result.err) == bool(left)
