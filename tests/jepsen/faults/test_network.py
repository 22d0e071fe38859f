"""The affected links of each fault, without real links."""

from random import Random

import pytest

from jepsen.faults import FAULTS, new_fault
from jepsen.faults.network import SHAPES, PartitionFault
from jepsen.links.links import CLIENT, Effect
from tests.jepsen.faults.links import LinkedSystem, NotedLinks
from tests.kits.memory_system import LEADER

FIVE = (1, 2, 3, 4, 5)


def heard(shape: str) -> list[str]:
    """The nodes, from 1 to 5, and clients (C) from which each node receives messages."""
    cut = set(SHAPES[shape](FIVE))
    others = [*FIVE, CLIENT]
    return [
        "".join("C" if one == CLIENT else str(one) for one in others if (one, to) not in cut)
        for to in others
    ]


@pytest.mark.parametrize(
    ("shape", "nodes"),
    [
        ("one", "1C 2345C 2345C 2345C 2345C"),
        ("minority", "12C 12C 345C 345C 345C"),
        ("majority", "1C 2C 3C 45C 45C"),
        ("ring", "125C 123C 234C 345C 145C"),
        ("bridge", "12345C 123C 123C 145C 145C"),
        ("link", "1345C 2345C 12345C 12345C 12345C"),
        ("unheard", "12345C 2345C 2345C 2345C 2345C"),
        ("deaf", "1C 12345C 12345C 12345C 12345C"),
        ("clients", "12345 12345C 12345C 12345C 12345C"),
        ("unplugged", "1 2345C 2345C 2345C 2345C"),
        ("all", "1C 2C 3C 4C 5C"),
    ],
)
def test_whom_each_node_hears(shape: str, nodes: str) -> None:
    assert heard(shape)[:5] == nodes.split()


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("nodes", [1, 2, 3])
def test_each_shape_has_a_meaning_for_few_nodes(shape: str, nodes: int) -> None:
    assert SHAPES[shape](range(1, nodes + 1)) or nodes < 3


@pytest.mark.parametrize(
    ("name", "effect"),
    [(name, kind.effect) for name, kind in FAULTS.items() if issubclass(kind, PartitionFault)],
)
def test_a_fault_lasts_until_its_end_whatever_else_ends(name: str, effect: Effect) -> None:
    system = LinkedSystem()
    one, other = (new_fault(f"{name}:{shape}", Random(1)) for shape in ("one", "all"))
    assert one.begin(system)[:2] == ["one", LEADER]
    alone = system.noted.affected(effect)
    other.begin(system)
    assert system.noted.affected(effect) > alone or name == "swizzle"
    other.end(system)
    assert system.noted.affected(effect) == alone
    one.end(system)
    assert not system.noted.affected(effect)


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("nodes", [3, 4, 5])
def test_a_named_shape_cuts_a_link_of_the_leader(shape, nodes):
    for seed in range(5):
        system = LinkedSystem()
        system.nodes = FIVE[:nodes]
        new_fault(f"partition:{shape}", Random(seed)).begin(system)
        assert any(LEADER in link for link in system.noted.affected("cut"))


@pytest.mark.parametrize(
    ("shape", "cut_off"),
    [("one", {1}), ("minority", {1, 2}), ("unheard", {1}), ("deaf", {1}), ("all", set(FIVE))]
    + [(shape, set()) for shape in ("bridge", "ring", "link", "clients")],
)
def test_a_node_is_cut_off_if_it_reaches_no_majority(shape, cut_off):
    links = NotedLinks()
    links.disturb("cut", SHAPES[shape](FIVE))
    assert links.cut_off(FIVE) == cut_off


def steps(name: str, count: int) -> list[int]:
    """The number of cut links after each change."""
    system = LinkedSystem()
    fault = new_fault(name, Random(1))
    fault.begin(system)
    for _ in range(count):
        fault.change(system)
    return [len(cut) for cut in system.noted.seen]


def test_flapping_links_are_cut_and_whole_by_turns() -> None:
    assert steps("flapping:all", 3) == [6, 0, 6, 0]


def test_swizzled_links_are_cut_one_by_one_and_healed_so() -> None:
    assert steps("swizzle:all", 12) == [1, 2, 3, 4, 5, 6, 5, 4, 3, 2, 1, 0, 1]


def test_the_seed_decides_who_is_met() -> None:
    assert (
        len({str(new_fault("partition", Random(1)).begin(LinkedSystem())) for _ in range(3)}) == 1
    )
    assert len({str(new_fault("partition", Random(n)).begin(LinkedSystem())) for n in range(9)}) > 5
