"""Finds cycles of transactions, each of which would have to come before itself.

The names are Elle's, after Adya. They depend on the edges of the cycle:

    G0              only write-write edges
    G1c             also write-read edges
    G-single        exactly one read-write edge
    G-nonadjacent   several read-write edges, never two in a row; snapshot isolation forbids it too
    G2-item         any edges

The name has a suffix if the cycle needs the order within processes, or real time.
"""

from __future__ import annotations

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
"""These kinds of edges are merged with their neighbours, so they add nothing to the length."""
_SUFFIXES: Final = {"": (), "-process": (PROCESS,), "-realtime": _TIMES}
"""This maps a suffix of a cycle's name to the kinds of time edges that such a cycle may use."""

STEPS_MAX: Final = 100_000
"""The search for a shorter cycle follows about this many edges in one component."""
THOROUGH_MAX: Final = 100
"""This many searches get STEPS_MAX. Later cycles are only counted, and get a hundredth."""


class Cycle(NamedTuple):
    """This is a named dependency cycle. Each edge starts where the one before it ends."""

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
"""The classes of cycles are ordered worst first. Each includes the cycles of those before it."""

_Moves = Mapping[int, Mapping[int, Edge]]
"""This maps each node of the search graph to its edges, keyed by the node they lead to.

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
    """Find a short cycle in each component of the graph, named after its worst class.

    A component has a second cycle only if that one is worse, but needs process order or real time,
    or if it is disjoint from the first. `data` generates the edges. It is called again if there are
    cycles, because there may be too many edges to store. `junctions` counts the extra nodes that
    are not transactions (see `ONWARD`); they are numbered after the transactions.
    """
    after: list[list[int]] = [[] for _ in range(len(txns) + junctions)]
    for edge in chain(data(), txns.of_processes() if process and not realtime else ()):
        after[edge[0]].append(edge[1])
    left = _unsorted(after, txns.first if realtime else ())
    if not left:
        return
    followers = txns.followers() if realtime else []
    for number in left if realtime else ():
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
    """Return the edges within each of the components."""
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
    """Return the transactions that a topological sort leaves over: those in or after a cycle.

    Usually there are none, and this is fast to determine. Real time needs no edges here:
    transaction n waits until none is left whose `first` follower is n or earlier.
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
    """Pop the trail down to and including the node, and return what was popped."""
    taken = [trail.pop()]
    while taken[-1] != node:
        taken.append(trail.pop())
    return taken


def _worst(edges: Sequence[Edge], steps: Iterator[int]) -> Iterator[Cycle]:
    known: dict[int, int] = {}
    """This maps the first transaction of each cycle found to the rank of the cycle's suffix."""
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
    """Restrict the graph to one component, so that a search costs no more than its size."""
    inside = set(positions)
    return {
        position: {later: edge for later, edge in moves[position].items() if later in inside}
        for position in positions
    }


def _short(moves: _Moves, steps_max: int) -> list[Edge]:
    """Return a cycle with as few `rw` edges as can be found, and then with few others.

    Edges that lead far back in time are tried first, as they are probably part of the anomaly.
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
    """Merge consecutive edges of process order and real time, and those at a junction."""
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
