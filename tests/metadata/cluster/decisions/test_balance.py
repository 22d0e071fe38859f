"""Plans that even out replicas, bytes, traffic and preferred leaders."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.cluster.decisions.balance import (
    TOLERANCE,
    BalancedBroker,
    BalancedQuantity,
    Load,
    Nodes,
    TopicAndPartition,
    balance,
    evacuate,
    resize,
)
from metadata.cluster.decisions.placement import rack_label

Layout = dict[TopicAndPartition, Load]
racks = st.sampled_from([None, "a", "b", "c"])
never = st.just(False)
machines = st.sampled_from(["m1", "m2", "m3", "m4", "m5"])
shares = st.sampled_from(
    [
        BalancedQuantity.FAIR,
        BalancedQuantity.FAIR,
        BalancedQuantity.FAIR,
        BalancedQuantity.PRESENT,
        BalancedQuantity.NOTHING,
    ]
)


def brokers(
    number: int, rack: Callable[[int], str | None] = lambda node: None
) -> list[BalancedBroker]:
    return [BalancedBroker(node, f"m{node}", rack(node)) for node in range(1, number + 1)]


@st.composite
def layouts(
    draw: st.DrawFn, members: Sequence[BalancedBroker], fixed: st.SearchStrategy[bool] = never
) -> Layout:
    nodes = [member.node for member in members]
    factor = draw(st.integers(1, min(4, len(nodes))))
    weight = st.integers(0, 10) | st.integers(0, 1000)
    replicas = st.permutations(nodes).map(lambda order: tuple(order[:factor]))
    loads = draw(st.lists(st.builds(Load, replicas, weight, weight, is_fixed=fixed), max_size=40))
    return {(f"t{at % 3}", at // 3): load for at, load in enumerate(loads)}


def after(layout: Layout, plan: Mapping[TopicAndPartition, Nodes]) -> Layout:
    return {
        place: load._replace(replicas=plan.get(place, load.replicas))
        for place, load in layout.items()
    }


def replicas(layout: Layout) -> Counter[int]:
    return Counter(node for load in layout.values() for node in load.replicas)


def leaders(layout: Layout) -> Counter[int]:
    return Counter(load.replicas[0] for load in layout.values())


def spread(counts: Counter[int], members: Sequence[BalancedBroker]) -> int:
    numbers = [counts[member.node] for member in members]
    return max(numbers) - min(numbers)


@given(st.lists(st.tuples(machines, racks, shares), min_size=1, max_size=7), st.data())
def test_what_is_true_of_every_plan(
    kinds: list[tuple[str, str | None, BalancedQuantity]], data: st.DataObject
) -> None:
    members = [BalancedBroker(node, *kind) for node, kind in enumerate(kinds)]
    layout = data.draw(layouts(members, st.sampled_from([False, False, True])))
    plan = balance(members, layout)
    found = after(layout, plan)
    assert not any(layout[place].is_fixed for place in plan)
    fair = [member.node for member in members if member.share is BalancedQuantity.FAIR]
    for place, load in found.items():
        former = layout[place].replicas
        assert len(set(load.replicas)) == len(former)
        assert set(load.replicas) - set(former) <= set(fair)
        for member in members:
            if member.share is BalancedQuantity.PRESENT:
                assert (member.node in load.replicas) == (member.node in former)
            elif (
                member.node in load.replicas
                and not load.is_fixed
                and member.share is BalancedQuantity.NOTHING
            ):
                assert set(fair) <= set(load.replicas), "it could have moved"
        if not load.is_fixed:
            check_spread(load.replicas, members)
    assert balance(members, found) == {}, "it converges"
    assert balance(members[::-1], dict(reversed(layout.items()))) == plan


def test_racks_that_become_free_are_used() -> None:
    """A replica that moves to another rack, for the sake of numbers, makes space for one of a rack
    with two."""
    kinds = [("m1", None), ("m1", "b"), ("m2", "a"), ("m2", "b"), ("m3", "a")]
    members = [
        BalancedBroker(at, *kind) for at, kind in enumerate([*kinds, ("m1", None), ("m4", None)])
    ]
    layout = {(f"t{at}", 0): Load((0, 1, 2, 3), is_fixed=at == 2) for at in range(3)}
    for place, load in after(layout, balance(members, layout)).items():
        if not layout[place].is_fixed:
            check_spread(load.replicas, members)


def check_spread(nodes: Nodes, members: Sequence[BalancedBroker]) -> None:
    """No replica could move to a machine with fewer of the partition's, or else to such a rack."""
    places = {each.node: (each.machine, rack_label(each.machine, each.rack)) for each in members}
    fair = [member.node for member in members if member.share is BalancedQuantity.FAIR]
    for source in set(nodes).intersection(fair):
        others = [places[node] for node in nodes if node != source]
        crowds = {
            node: tuple(sum(each[at] == places[node][at] for each in others) for at in (0, 1))
            for node in fair
        }
        assert all(crowds[node] >= crowds[source] for node in fair if node not in nodes)


@given(st.integers(1, 7), st.data())
def test_numbers_are_even_without_racks(number: int, data: st.DataObject) -> None:
    members = brokers(number)
    layout = data.draw(layouts(members))
    found = after(layout, balance(members, layout))
    assert spread(replicas(found), members) <= 1
    assert spread(leaders(found), members) <= 1


@given(st.integers(1, 3), st.integers(1, 3), st.data())
def test_numbers_are_even_with_equal_racks(count: int, size: int, data: st.DataObject) -> None:
    members = brokers(count * size, lambda node: f"r{node % count}")
    layout = data.draw(layouts(members))
    found = after(layout, balance(members, layout))
    assert spread(replicas(found), members) <= 1
    assert spread(leaders(found), members) <= 1


def test_a_new_broker_gets_its_share_of_everything_for_the_least_copying() -> None:
    """40 partitions of different loads on brokers 1 to 3; broker 4 is new."""
    members = brokers(4)
    layout = {
        ("t", at): Load((at % 3 + 1, (at + 1) % 3 + 1), 10 + at * 7 % 50, 10 + at * 11 % 50)
        for at in range(40)
    }
    plan = balance(members, layout)
    found = after(layout, plan)
    added = [node for place in plan for node in {*plan[place]} - {*layout[place].replicas}]
    assert Counter(added)[4] == 20 == replicas(found)[4]
    assert len(added) <= 22, "hardly any other broker gets more"
    for at in ("size_bytes", "bytes_per_s"):
        held = Counter[int]()
        for load in found.values():
            held.update(dict.fromkeys(load.replicas, getattr(load, at)))
        mean = held.total() / len(members)
        assert all(abs(load / mean - 1) <= TOLERANCE for load in held.values())


def test_leaders_are_balanced_without_copying() -> None:
    layout = {("t", at): Load((1, 2, 3), 5) for at in range(9)}
    plan = balance(brokers(3), layout)
    assert leaders(after(layout, plan)) == {1: 3, 2: 3, 3: 3}
    assert len(plan) == 6
    assert all(sorted(nodes) == [1, 2, 3] for nodes in plan.values())


def test_leaders_move_by_way_of_others() -> None:
    """Brokers 1 and 3 share no partition."""
    layout = {
        ("t", 0): Load((1, 2)),
        ("t", 1): Load((1, 2)),
        ("t", 2): Load((2, 3)),
        ("u", 0): Load((4, 3)),
    }
    found = after(layout, balance(brokers(4), layout))
    assert leaders(found) == {1: 1, 2: 1, 3: 1, 4: 1}


def test_small_differences_of_bytes_are_left_alone() -> None:
    layout = {("t", at): Load((at % 2 + 1,), 100 + 9 * (at % 2)) for at in range(10)}
    assert balance(brokers(2), layout) == {}


def test_partitions_of_a_topic_are_spread() -> None:
    """Not only those of one topic move to a new broker."""
    layout = {(f"t{at % 5}", at // 5): Load((at % 3 + 1,)) for at in range(60)}
    plan = balance(brokers(4), layout)
    assert Counter(topic for topic, _ in plan) == {f"t{at}": 3 for at in range(5)}


@pytest.mark.parametrize("rack", [None, "a"])
def test_brokers_on_one_machine_share_no_partition(rack: str | None) -> None:
    """Two machines with two brokers each."""
    members = [BalancedBroker(node, f"m{node % 2}", rack) for node in range(1, 5)]
    layout = {("t", at): Load((1, 3) if at % 2 else (2, 4)) for at in range(8)}
    found = after(layout, balance(members, layout))
    assert all({node % 2 for node in load.replicas} == {0, 1} for load in found.values())
    assert replicas(found) == leaders(found) + leaders(found) == dict.fromkeys(range(1, 5), 4)


def test_evacuation_only_moves_what_it_must() -> None:
    members = [*brokers(4)[:3], BalancedBroker(4, "m4", None, BalancedQuantity.NOTHING)]
    layout = {
        ("t", 0): Load((4, 1)),
        ("t", 1): Load((1, 4)),
        ("t", 2): Load((1, 2)),
        ("t", 3): Load((1, 2, 3, 4)),
    }
    assert evacuate(members, layout) == {("t", 0): (3, 1), ("t", 1): (1, 2)}


def test_a_new_replication_factor_spreads_replicas_over_racks_and_brokers():
    members = [BalancedBroker(node, f"host-{node}", f"rack-{node % 3}") for node in range(6)]
    single = {("t", number): Load((number % 6,)) for number in range(12)}
    grown = resize(members, single, single, 3)
    for partition, nodes in grown.items():
        assert sorted(node % 3 for node in nodes) == [0, 1, 2]
        assert single[partition].replicas[0] in nodes
    assert [sum(node in nodes for nodes in grown.values()) for node in range(6)] == [6] * 6

    triple = {partition: Load(nodes) for partition, nodes in grown.items()}
    assert resize(members, triple, triple, 3) == {}
    members[0] = members[0]._replace(share=BalancedQuantity.PRESENT)
    shrunk = resize(members, triple, triple, 1)
    assert all(shrunk[each] in [(node,) for node in grown[each] if node] for each in grown)


@pytest.mark.parametrize("nodes", list(permutations(range(4))))
def test_a_lower_replication_factor_removes_the_worst_replicas(nodes):
    offline, behind, drained, good = nodes
    members = [BalancedBroker(node, f"host-{node}", None) for node in range(4)]
    members[drained] = members[drained]._replace(share=BalancedQuantity.PRESENT)
    layout = {("t", 0): Load((0, 1, 2, 3), offline=(offline,), behind=(offline, behind))}
    for staying in ({behind, drained, good}, {drained, good}, {good}):
        assert set(resize(members, layout, layout, len(staying))["t", 0]) == staying
