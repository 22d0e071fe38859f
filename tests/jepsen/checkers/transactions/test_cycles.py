"""Cycles of dependencies that do not come from lists."""

from random import Random

from jepsen.checkers.transactions.cycles import components, find
from jepsen.checkers.transactions.dependencies import (
    RW,
    WR,
    WW,
    Edge,
    Edges,
    HistoryTransactions,
    of_versions,
)
from tests.jepsen.checkers.transactions.store import written


def test_a_log_with_offsets_has_cycles_as_well() -> None:
    """Each transaction sends one record and polls the other's. The sender of c is unknown."""
    txns = HistoryTransactions(written("ax1 | ax2"))
    list(txns.read())

    def edges() -> Edges:
        yield from of_versions("p0", ["a", "c"], [0, None], [(), (1,), ()])
        yield from of_versions("p1", ["b"], [1], [(), (0,)])

    (cycle,) = find(txns, edges)
    assert cycle.name == "G1c"
    assert sorted(cycle.edges) == [
        Edge(0, 1, WR, "p0", "a"),
        Edge(1, 0, WR, "p1", "b"),
    ]


def test_versions_in_order() -> None:
    edges = of_versions("x", [1, 2, 3, 4], [10, None, 12, 13], [(20,), (21, 10), (22,), (), None])
    assert [each[:3] for each in edges] == [
        (20, 10, RW),
        (10, 21, WR),
        (10, 12, WW),
        (21, 12, RW),
        (10, 12, RW),
        (12, 13, WW),
    ]


def test_tangles_are_those_who_reach_one_another() -> None:
    random = Random(1)
    sizes = set()
    for _ in range(200):
        after = {node: random.sample(range(8), random.randint(0, 3)) for node in range(8)}
        reached = {node: _reached(after, node) for node in after}
        expected = {
            frozenset(other for other in reached[node] if node in reached[other]) | {node}
            for node in after
        }
        found = {frozenset(component) for component in components(after)}
        assert found == {each for each in expected if len(each) > 1}
        sizes |= {len(each) for each in found}
    assert sizes == set(range(2, 9))


def _reached(after: dict[int, list[int]], start: int) -> set[int]:
    found: set[int] = set()
    todo = [start]
    while todo:
        new = set(after[todo.pop()]) - found
        found |= new
        todo += new
    return found
