"""Finds cycles of transactions, each of which would have to come before itself.

The names are Elle's, after Adya. They depend on the edges of the cycle:

    G0              only write-write edges
    G1c             also write-read edges
    G-single        exactly one read-write edge
    G-nonadjacent   several read-write edges, never two in a row; snapshot isolation forbids it too
    G2-item         any edges

The name has a suffix if the cycle needs the order within processes, or real time.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from itertools import chain, compress, repeat
from math import inf
from typing import Any, Final, NamedTuple

from jepsen.checkers.transactions.dependencies import (
    ONWARD,
    PROCESS,
    REALTIME,
    RW,
    WR,
    WW,
    Edge,
    Edges,
    Fields,
    HistoryTransactions,
)

_TIMES: Final = (PROCESS, REALTIME)
_FREE: Final = (*_TIMES, ONWARD)
"""Edges that do not count toward a cycle's length, because the report merges them with adjacent
ones: process order, real time, and the second half of a split `rw` edge."""
_SUFFIXES: Final = {"": (), "-process": (PROCESS,), "-realtime": _TIMES}
"""For each suffix of Elle's anomaly names, as in `G1c-realtime`, the ordering edges that such a
cycle may use besides data dependencies."""

STEPS_MAX: Final = 100_000
"""The search for a short dependency cycle follows at most about this many edges in one strongly
connected component."""
THOROUGH_MAX: Final = 100
"""Only this many searches for a short dependency cycle may follow STEPS_MAX edges each. Later
searches get a hundredth of that, because their cycles are only counted, and not shown."""


class Cycle(NamedTuple):
    """A named dependency cycle. Each edge starts where the one before it ends."""

    name: str
    edges: list[Edge]


class _Class(NamedTuple):
    name: str
    kinds: tuple[str, ...]
    apart: bool = False
    """If this is true, the cycle may not have two consecutive `rw` edges."""


_CLASSES: Final = (
    _Class("G0", (WW,)),
    _Class("G1c", (WW, WR)),
    _Class("G-nonadjacent", (WW, WR, RW), apart=True),
    _Class("G2-item", (WW, WR, RW)),
)
"""The kinds of cycles with the edges that each may contain, the most severe first. Each kind
includes the cycles of those before it."""

_Moves = Mapping[int, Mapping[int, Edge]]
"""The search graph: each node's edges, by the node that they lead to.

Transaction n has two nodes: 2n + 1 if it was reached by an `rw` edge, and 2n otherwise. So a search
can forbid two `rw` edges in a row.
"""


def find(
    txns: HistoryTransactions,
    data: Callable[[], Edges],
    *,
    realtime: bool = True,
    process: bool = True,
    junctions: int = 0,
) -> Iterator[Cycle]:
    """Yield a short cycle from each strongly connected component of the transactions' dependency
    graph, named after the most severe anomaly that it shows (G0, G1c and so on).

    A component yields a further cycle only if that one is disjoint from the first, or if it is more
    severe but needs edges of process order or real time.

    `data` generates the `ww`, `wr` and `rw` edges. It is called again if there are cycles, because
    there may be too many edges to store. `junctions` is the number of auxiliary nodes, through
    which many readers are linked to many writers with few edges. They are numbered after the
    transactions.
    """
    after: list[list[int]] = [[] for _ in range(len(txns) + junctions)]
    for edge in chain(data(), txns.of_processes() if process and not realtime else ()):
        after[edge[0]].append(edge[1])
    left = _unsorted(after, txns.first if realtime else ())
    if not left:
        return
    followers = txns.followers() if realtime else []
    if realtime:
        for number in left:
            after[number] += followers[number] if number < len(txns) else ()
    found = components({number: after[number] for number in left})
    in_time = (
        (number, later, REALTIME, None, None, None)
        for number in (chain.from_iterable(found) if realtime else ())
        if number < len(txns)
        for later in followers[number]
    )
    steps = chain(repeat(STEPS_MAX, THOROUGH_MAX), repeat(STEPS_MAX // 100))
    # Of several edges between two transactions the first counts, and those of time can be merged.
    for inside in _inside(found, chain(txns.of_processes() if process else (), in_time, data())):
        yield from _worst(inside, steps)


def _inside(found: Sequence[Iterable[int]], edges: Iterable[Fields]) -> list[list[Edge]]:
    """Return, for each strongly connected component in `found`, the dependency edges that have both
    ends in it."""
    component_of = {
        number: position for position, component in enumerate(found) for number in component
    }
    inside: list[list[Edge]] = [[] for _ in found]
    for edge in edges:
        position = component_of.get(edge[0])
        if position is not None and position == component_of.get(edge[1]):
            inside[position].append(Edge(*edge))
    return inside


def _unsorted(after: Sequence[Sequence[int]], first: Sequence[int]) -> list[int]:
    """Topologically sort the dependency graph, and return the transactions that are left over:
    those in a cycle or reachable from one. Usually there are none, and this is fast to determine.

    `after[n]` lists the successors of transaction n, and `first[n]` is the first transaction
    invoked after n completed. Real-time order needs no edges here: n is held back until every
    transaction m with `first[m] <= n` has been sorted.
    """
    waits = [1] * len(first) + [0] * (len(after) - len(first))
    for number in chain.from_iterable(after):
        waits[number] += 1
    holding = [0] * (len(first) + 2)
    for number in first:
        holding[number] += 1  # those with NONE are counted at the end
    ready = [number for number in range(len(first), len(after)) if not waits[number]]
    free, count = 0, len(first)
    while True:
        while free < count and not holding[free]:
            waits[free] -= 1
            if not waits[free]:
                ready.append(free)
            free += 1
        if not ready:
            return list(compress(range(len(waits)), waits))
        done = ready.pop()
        if done < count:
            holding[first[done]] -= 1
        for number in after[done]:
            waits[number] -= 1
            if not waits[number]:
                ready.append(number)


def components(after: Mapping[int, Iterable[int]]) -> list[list[int]]:
    """Return the strongly connected components with more than one node, by Gabow's algorithm."""
    found = []
    order: dict[int, float] = {}
    trail: list[int] = []
    heads: list[int] = []
    for root in after:
        walk = [(root, iter((root,)))]
        while walk:
            node, successors = walk[-1]
            for successor in successors:
                if successor not in order:
                    order[successor] = len(order)
                    trail.append(successor)
                    heads.append(successor)
                    walk.append((successor, iter(after.get(successor, ()))))
                    break
                while heads and order[heads[-1]] > order[successor]:
                    heads.pop()
            else:
                walk.pop()
                if walk and heads[-1] == node:
                    heads.pop()
                    component = _cut(trail, node)
                    order.update(dict.fromkeys(component, inf))
                    if len(component) > 1:
                        found.append(component)
    return found


def _cut(trail: list[int], node: int) -> list[int]:
    """Pop the depth-first search's stack `trail` down to and including `node`, and return the
    popped nodes. They form one strongly connected component."""
    taken = [trail.pop()]
    while taken[-1] != node:
        taken.append(trail.pop())
    return taken


def _worst(edges: Sequence[Edge], steps: Iterator[int]) -> Iterator[Cycle]:
    known: dict[int, int] = {}
    """For the first transaction of each cycle found so far, the ordering edges that the cycle was
    allowed: 0 for none, 1 for process order, and 2 for real time too."""
    kinds, tried = {edge.kind for edge in edges}, set[Any]()
    for class_ in _CLASSES:
        for level, (suffix, orders) in enumerate(_SUFFIXES.items()):
            used = frozenset(kinds.intersection((*class_.kinds, *orders)))
            if (graph := (used, class_.apart and RW in used)) in tried:
                continue
            tried.add(graph)
            moves = _moves(edges, class_, orders)
            for positions in components(moves):
                if any(known.get(position // 2, inf) <= level for position in positions):
                    continue
                cycle = _short(_within(moves, positions), next(steps))
                known[cycle[0].before] = level
                single = [edge.kind for edge in cycle].count(RW) == 1
                yield Cycle(("G-single" if single else class_.name) + suffix, cycle)


def _moves(edges: Iterable[Edge], class_: _Class, orders: Sequence[str]) -> _Moves:
    moves: defaultdict[int, dict[int, Edge]] = defaultdict(dict)
    for edge in edges:
        if edge.kind == ONWARD:
            moves[2 * edge.before + 1][2 * edge.after + 1] = edge
        elif edge.kind in class_.kinds or edge.kind in orders:
            by_rw = edge.kind == RW
            moves[2 * edge.before].setdefault(2 * edge.after + by_rw, edge)
            if not (by_rw and class_.apart):
                moves[2 * edge.before + 1].setdefault(2 * edge.after + by_rw, edge)
    return moves


def _within(moves: _Moves, positions: Sequence[int]) -> _Moves:
    """Restrict a dependency graph to the nodes of one strongly connected component (`positions`),
    so that searching it for a cycle costs no more than its size."""
    inside = set(positions)
    return {
        position: {later: edge for later, edge in moves[position].items() if later in inside}
        for position in positions
    }


def _short(moves: _Moves, steps_max: int) -> list[Edge]:
    """Return a short cycle of this strongly connected graph: with as few read-write (`rw`) edges as
    about `steps_max` steps can find, and then with few other edges.

    The search starts at the transactions whose edges lead farthest back in time, as those edges are
    probably part of the anomaly.
    """
    starts = sorted(moves, key=lambda position: min(later - position for later in moves[position]))
    steps = sum(map(len, moves.values()))
    some = starts[: 1 + steps_max // steps]
    return min((_joined(_shortest(moves, start)) for start in some), key=_cost)


def _cost(cycle: Sequence[Edge]) -> tuple[int, int]:
    return [edge.kind for edge in cycle].count(RW), len(cycle)


def _shortest(moves: _Moves, start: int) -> list[Edge]:
    """Return the shortest cycle through a node, not counting process and real-time edges."""
    came: dict[int, int] = {}
    heap = [(0, 0, start, start)]
    while True:
        rws, others, position, previous = heappop(heap)
        if position == start and came:
            break
        if position in came:
            continue
        came[position] = previous
        for later, edge in moves.get(position, {}).items():
            if later == start or later not in came:
                by_rw, by_time = edge.kind == RW, edge.kind in _FREE
                heappush(heap, (rws + by_rw, others + (not by_time), later, position))
    cycle = [moves[previous][start]]
    while previous != start:
        cycle.append(moves[came[previous]][previous])
        previous = came[previous]
    return cycle[::-1]


def _joined(cycle: Sequence[Edge]) -> list[Edge]:
    """Shorten a dependency cycle for the report. Consecutive edges of process order and real
    time become one edge, and so do the two halves of an `rw` edge that passes through an
    auxiliary node."""
    first = next(position for position, edge in enumerate(cycle) if edge.kind not in _FREE)
    joined: list[Edge] = []
    for edge in (*cycle[first:], *cycle[:first]):
        if edge.kind == ONWARD:
            edge = edge._replace(before=joined.pop().before, kind=RW)
        elif joined and edge.kind in _TIMES and joined[-1].kind in _TIMES:
            before, _, kind, *_ = joined.pop()
            edge = Edge(before, edge.after, PROCESS if kind == edge.kind == PROCESS else REALTIME)
        joined.append(edge)
    return joined
