"""Balances replicas, bytes, traffic and preferred leaders across the brokers.

The steps come in this order, and none worsens what an earlier one has achieved:

1. Replicas leave the brokers that are to be emptied. A partition's replicas spread over machines,
   and then over racks.
2. Replicas move from brokers with more to brokers with at least two fewer.
3. Brokers exchange replicas while the bytes or the traffic of one differ from the mean by more than
   TOLERANCE.
4. Preferred leaders change by reordering replicas, which copies nothing.

No broker gets more than its disk has space for.

Each step improves a measure, and stops when no further change would. So balancing a balanced layout
changes nothing.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import Enum
from itertools import product
from operator import itemgetter
from typing import NamedTuple
from zlib import crc32

from metadata.cluster.decisions.placement import rack_label

TOLERANCE = 0.1
"""A broker's bytes and traffic may differ from the mean by this fraction, since they fluctuate."""
COPYING_COST = 0.02
"""The price of copying data when two brokers swap replicas to even out their load. A swap that
copies as many bytes as the average broker holds must reduce the imbalance (`_excess`) by more than
this. Smaller swaps need proportionally less."""
GAIN_MIN = 1e-9
"""A swap of replicas between two brokers must reduce their imbalance (`_excess`) by more than this,
so that rounding errors cannot look like progress."""
CHOICES = 16
"""When a broker must give up a replica, the best of this many candidates is chosen."""
PARTNERS = 2
"""The limit of the search for a replica that a lightly loaded broker can swap for one of an
overloaded broker.

The ideal partner would make the two brokers' loads equal. Balancing tries the nearest replica that
is lighter than that ideal, and then this many of the nearest that are at least as heavy.
"""
FAILURES_MAX = 16
"""Balancing stops swapping replicas between a pair of brokers once more than this many replicas in
a row have found no useful counterpart to swap with."""

TopicAndPartition = tuple[str, int]
"""A partition is identified by its topic's name and its number."""
Nodes = tuple[int, ...]
_Weighed = tuple[int, TopicAndPartition]
"""A partition's bytes or traffic, and the partition; for sorting."""
_NONE: TopicAndPartition = ("", -1)
"""A placeholder without size or traffic. Swapping a replica with it is a one-way move."""


class BalancedQuantity(Enum):
    """Says how many replicas a broker should have after balancing: as many as the others (FAIR),
    those that it has now (PRESENT), or none (NOTHING)."""

    FAIR = "as much as the others"
    PRESENT = "what it has: it is fenced or drained"
    NOTHING = "its replicas move to others"


class BalancedBroker(NamedTuple):
    """A broker as balancing sees it: its location, its share of the replicas, and its free
    space."""

    node: int
    machine: str
    rack: str | None
    """If the rack is None, the broker's machine counts as a rack of its own."""
    share: BalancedQuantity = BalancedQuantity.FAIR
    available_bytes: int | None = None
    """The broker's disk can take this many more bytes; None if unknown. Replicas that move away
    free nothing, because they are deleted last."""


class Load(NamedTuple):
    """A partition's brokers, and the disk space and traffic that each of its replicas needs."""

    replicas: Nodes
    """Node ids, the preferred leader first."""
    size_bytes: int = 0
    bytes_per_s: int = 0
    is_fixed: bool = False
    """True if the partition must not move, for example because it lacks a majority of its
    replicas."""
    offline: Nodes = ()
    """The replicas that are damaged, or whose brokers are down. Only `resize` reads this."""
    behind: Nodes = ()
    """The replicas that are not in sync. Only `resize` reads this."""


def has_majority(replicas: Collection[object], live: Collection[object]) -> bool:
    """Return whether a majority of `replicas` is in `live`, as any change of a Raft group
    requires."""
    return 2 * sum(node in live for node in replicas) > len(replicas)


def balance(
    members: Iterable[BalancedBroker],
    partitions: Mapping[TopicAndPartition, Load],
    *,
    by_load: bool = True,
) -> dict[TopicAndPartition, Nodes]:
    """Return the new assignment of each partition that must change to balance the brokers. Bytes
    and traffic are only balanced if `by_load` is true."""
    layout = ReplicaLayout(members, partitions)
    layout.empty()
    layout.spread()
    while layout.even_replicas() or (by_load and layout.even_loads()):
        layout.spread()  # they may have made space in a rack
    layout.even_leaders()
    return layout.changes()


def evacuate(
    members: Iterable[BalancedBroker], partitions: Mapping[TopicAndPartition, Load]
) -> dict[TopicAndPartition, Nodes]:
    """Return only the reassignments that empty the brokers whose share is NOTHING. A replica that
    no other broker can take stays where it is."""
    layout = ReplicaLayout(members, partitions)
    layout.empty()
    return layout.changes()


def resize(
    members: Collection[BalancedBroker],
    partitions: Mapping[TopicAndPartition, Load],
    chosen: Iterable[TopicAndPartition],
    factor: int,
) -> dict[TopicAndPartition, Nodes]:
    """Return the reassignments that give the `chosen` partitions `factor` replicas, or as many as
    the brokers can take. No replica moves, but the preferred leaders are evened out."""
    layout = ReplicaLayout(members, partitions)
    for partition in chosen:
        layout.resize(partition, factor)
    changes = layout.changes()
    changed = ReplicaLayout(members, {each: Load(nodes) for each, nodes in changes.items()})
    changed.even_leaders()
    return changes | changed.changes()


class ReplicaLayout:
    """A mutable placement of all replicas, on which moves are planned."""

    def __init__(
        self, members: Iterable[BalancedBroker], partitions: Mapping[TopicAndPartition, Load]
    ) -> None:
        ordered = sorted(members)
        self._domains = {
            each.node: (f"host {each.machine}", rack_label(each.machine, each.rack))
            for each in ordered
        }
        """Each broker has two failure domains: its machine and its rack."""
        self._leaving = [each.node for each in ordered if each.share is BalancedQuantity.NOTHING]
        self._fair = [each.node for each in ordered if each.share is BalancedQuantity.FAIR]
        self._partitions = partitions
        self._available_bytes = {
            x.node: x.available_bytes for x in ordered if x.available_bytes is not None
        }
        self._weights = {
            partition: (x.size_bytes, x.bytes_per_s) for partition, x in partitions.items()
        }
        self._weights[_NONE] = (0, 0)
        self._replicas = {partition: list(load.replicas) for partition, load in partitions.items()}
        self._fixed = {partition for partition, load in partitions.items() if load.is_fixed}
        self._held: dict[int, dict[TopicAndPartition, None]] = {node: {} for node in self._domains}
        """Each broker's partitions, in a pseudo-random order that mixes the topics."""
        self._crowds: dict[TopicAndPartition, dict[str, int]] = {
            partition: {} for partition in partitions
        }
        """Each partition's number of replicas on each machine and in each rack."""
        self._topics = Counter[tuple[str, int]]()
        """The number of replicas, by topic and broker."""
        self._loads = {node: [0, 0] for node in self._domains}
        """Each broker's stored bytes, and the bytes per second written to it."""
        self._left = defaultdict[tuple[int, int], list[TopicAndPartition]](list)
        """The partitions still to be examined for a move, by (source, target) broker, so that
        repeated searches do not start over."""
        for partition in sorted(partitions, key=_mixed):
            for node in partitions[partition].replicas:
                if node in self._domains:
                    self._hold(partition, node)

    def changes(self) -> dict[TopicAndPartition, Nodes]:
        """Return the new assignment of each partition that differs from the initial layout."""
        return {
            partition: tuple(nodes)
            for partition, nodes in sorted(self._replicas.items())
            if tuple(nodes) != self._partitions[partition].replicas
        }

    # --- moving a replica

    def _hold(self, partition: TopicAndPartition, node: int, times: int = 1) -> None:
        if times > 0:
            self._held[node][partition] = None
        else:
            del self._held[node][partition]
        self._topics[partition[0], node] += times
        crowds = self._crowds[partition]
        for domain in self._domains[node]:
            crowds[domain] = crowds.get(domain, 0) + times
        for at, weight in enumerate(self._weights[partition]):
            self._loads[node][at] += times * weight

    def move(self, partition: TopicAndPartition, source: int, target: int) -> None:
        """Move the partition's replica from broker `source` to broker `target` in this layout."""
        nodes = self._replicas[partition]
        nodes[nodes.index(source)] = target
        load = self._partitions[partition]
        for node, change in ((source, load.size_bytes), (target, -load.size_bytes)):
            if node in self._available_bytes and node not in load.replicas:
                self._available_bytes[node] += change
        self._hold(partition, source, -1)
        self._hold(partition, target)

    def _fits(self, partition: TopicAndPartition, node: int) -> bool:
        load = self._partitions[partition]
        return (
            node not in self._available_bytes
            or node in load.replicas
            or load.size_bytes <= self._available_bytes[node]
        )

    def may_move(self, partition: TopicAndPartition, source: int, target: int) -> bool:
        """Return whether the replica can move to `target` without spreading the partition less
        evenly over machines and racks. The partition must also be movable, and fit the target's
        disk."""
        if (
            partition in self._held[target]
            or partition in self._fixed
            or not self._fits(partition, target)
        ):
            return False
        crowds = self._crowds[partition]
        for here, there in zip(self._domains[source], self._domains[target], strict=True):
            fewer = crowds.get(here, 0) - crowds.get(there, 0)
            if here != there and fewer != 1:
                return fewer > 1
        return True

    def others(self, partition: TopicAndPartition, source: int, node: int) -> tuple[int, int]:
        """Count the partition's replicas on the machine of `node`, and in its rack. The replica on
        `source` is left out."""
        crowds = self._crowds[partition]
        own, rack = self._domains[node]
        source_own, source_rack = self._domains[source]
        return crowds.get(own, 0) - (own == source_own), crowds.get(rack, 0) - (rack == source_rack)

    def _takers(
        self, partition: TopicAndPartition, source: int
    ) -> list[tuple[tuple[int, int], int, int]]:
        """Rank the brokers that could take the partition's replica from broker `source`, best
        first.

        Each item is ((the partition's other replicas on the broker's machine, and in its rack), all
        replicas on the broker, node id).
        """
        return sorted(
            (self.others(partition, source, node), len(self._held[node]), node)
            for node in self._fair
            if partition not in self._held[node] and self._fits(partition, node)
        )

    def takers(self, partition: TopicAndPartition, source: int) -> list[int]:
        """Return the brokers that could take the partition's replica from `source`, best first."""
        return [node for _, _, node in self._takers(partition, source)]

    def resize(self, partition: TopicAndPartition, factor: int) -> None:
        """Add or remove replicas until the partition has `factor`, or no broker can take one.

        Machines and racks decide first, then the brokers' replicas of this topic, then all their
        replicas. Before all that, offline replicas go, then those that are behind, and then those
        on drained brokers.
        """
        nodes, load = self._replicas[partition], self._partitions[partition]

        def burden(node: int) -> tuple[int, ...]:
            crowds = [self._crowds[partition].get(domain, 0) for domain in self._domains[node]]
            of_topic = self._topics[partition[0], node]
            faults = node in load.offline, node in load.behind, node not in self._fair
            return (*faults, *crowds, of_topic, len(self._held[node]))

        while len(nodes) > factor:
            unregistered = [node for node in nodes if node not in self._domains]
            node = unregistered[0] if unregistered else max(nodes, key=burden)
            nodes.remove(node)
            if not unregistered:
                self._hold(partition, node, -1)
        while len(nodes) < factor:
            free = [x for x in self._fair if x not in nodes and self._fits(partition, x)]
            if not free:
                return
            node = min(free, key=burden)
            nodes.append(node)
            self._hold(partition, node)
            if node in self._available_bytes:
                self._available_bytes[node] -= load.size_bytes

    # --- 1. brokers that are to be emptied, and racks

    def empty(self) -> None:
        """Move all movable replicas off the brokers that are to be emptied
        (`BalancedQuantity.NOTHING`), as far as other brokers can take them."""
        for source in self._leaving:
            for partition in sorted(self._held[source].keys() - self._fixed):
                if takers := self._takers(partition, source):
                    self.move(partition, source, takers[0][-1])

    def spread(self) -> None:
        """Put each partition on as many machines, and into as many racks, as possible."""
        for partition in sorted(self._replicas.keys() - self._fixed):
            if max(self._crowds[partition].values(), default=0) > 1:
                while self._leave_crowd(partition):
                    pass

    def _leave_crowd(self, partition: TopicAndPartition) -> bool:
        movable = [
            (self.others(partition, node, node), len(self._held[node]), node)
            for node in self._replicas[partition]
            if node in self._fair
        ]
        for crowd, _, source in sorted(movable, reverse=True):
            takers = self._takers(partition, source)
            if takers and takers[0][0] < crowd:
                self.move(partition, source, takers[0][-1])
                return True
        return False

    # --- 2. the number of replicas

    def even_replicas(self) -> bool:
        """Move replicas to brokers that have at least two fewer, and return whether any moved."""

        def may_give(source: int, target: int) -> bool:
            return bool(self._movable(source, target, 1))

        return _even_out(self._fair, lambda node: len(self._held[node]), may_give, self._give)

    def _movable(self, source: int, target: int, limit: int) -> list[TopicAndPartition]:
        """Return up to `limit` partitions whose replica may move from broker `source` to broker
        `target`.

        To save time, a partition that could not move is not examined again until all other
        candidates for this pair of brokers are used up.
        """
        left, found = self._left[source, target], list[TopicAndPartition]()
        for _ in range(2):
            while left and len(found) < limit:
                partition = left.pop()
                if partition in self._held[source] and self.may_move(partition, source, target):
                    found.append(partition)
            if found:
                break
            left.extend(self._held[source])
        left.extend(reversed(found))
        return found

    def _give(self, source: int, target: int) -> bool:
        choices = self._movable(source, target, CHOICES)
        if choices:
            self.move(min(choices, key=self._fitness(source, target)), source, target)
        return bool(choices)

    def _fitness(
        self, source: int, target: int
    ) -> Callable[[TopicAndPartition], tuple[float, float]]:
        """Return a sort key that chooses which partition's replica moves from broker `source` to
        broker `target`; lower is better.

        The key prefers topics of which the target has few replicas compared to the source, and then
        partitions whose size and traffic bring the target closest to the brokers' mean.
        """
        number = sum(len(self._held[node]) for node in self._fair) / len(self._fair)
        missing = max(1.0, number - len(self._held[target]))
        means = self._means()
        loads = self._loads[target]
        wanted = [(mean - load) / missing for mean, load in zip(means, loads, strict=True)]

        def fitness(partition: TopicAndPartition) -> tuple[float, float]:
            topics = self._topics[partition[0], target] - self._topics[partition[0], source]
            own = self._weights[partition]
            misfits = [
                abs(load - want) / mean
                for load, want, mean in zip(own, wanted, means, strict=True)
                if mean
            ]
            return topics, sum(misfits)

        return fitness

    def _means(self) -> list[float]:
        """Return [mean stored bytes, mean bytes written per second] of the brokers that take part
        in balancing. Brokers that are fenced, drained or being emptied do not count."""
        number = max(1, len(self._fair))
        return [sum(self._loads[n][at] for n in self._fair) / number for at in (0, 1)]

    # --- 3. bytes and traffic

    def even_loads(self) -> bool:
        """Exchange replicas while that evens out bytes or traffic, and return whether any moved."""
        means = self._means()
        has_changed, goes_on = False, True
        while goes_on:
            goes_on = False
            for at in [at for at, mean in enumerate(means) if mean]:
                by_load = sorted(self._fair, key=lambda node: (self._loads[node][at], node))
                for full, light in product(reversed(by_load), by_load):
                    if self._exchange(full, light, at, means):
                        has_changed = goes_on = True
        return has_changed

    def _exchange(self, full: int, light: int, at: int, means: list[float]) -> bool:
        """Swap heavy replicas of broker `full` for lighter ones of broker `light` to even out their
        load, and return whether any moved. `at` selects the load: 0 for stored bytes, 1 for
        traffic."""
        if not self._is_worthwhile(full, light, at, means[at]):
            return False
        given, taken = self._only_on(full, light, at), self._only_on(light, full, at)
        if len(self._held[full]) > len(self._held[light]):
            taken.insert(0, (0, _NONE))
        has_changed, failures = False, 0
        for load, partition in _best_first(given, self._gap(full, light, at) / 2, taken):
            first = bisect_left(taken, load - self._gap(full, light, at) / 2, key=itemgetter(0))
            for partner in range(max(0, first - 1), min(first + PARTNERS, len(taken))):
                if self._swap(partition, full, taken[partner][1], light, means):
                    del taken[partner]
                    has_changed, failures = True, 0
                    break
            else:
                failures += 1
            if failures > FAILURES_MAX or not self._is_worthwhile(full, light, at, means[at]):
                break
        return has_changed

    def _gap(self, full: int, light: int, at: int) -> int:
        return self._loads[full][at] - self._loads[light][at]

    def _is_worthwhile(self, full: int, light: int, at: int, mean: float) -> bool:
        """Return whether broker `full` is above the tolerated load, or broker `light` below it.
        `at` is 0 for bytes and 1 for traffic."""
        most, least = self._loads[full][at] / mean, self._loads[light][at] / mean
        return most > least and (most > 1 + TOLERANCE or least < 1 - TOLERANCE)

    def _only_on(self, node: int, other: int, at: int) -> list[_Weighed]:
        """Return (load, partition) for each movable partition that has a replica on broker `node`
        and none on broker `other`, lightest first. `at` selects the load: 0 for stored bytes, 1 for
        traffic."""
        found = self._held[node].keys() - self._held[other].keys() - self._fixed
        return sorted([(self._weights[partition][at], partition) for partition in found])

    def _swap(
        self,
        given: TopicAndPartition,
        full: int,
        taken: TopicAndPartition,
        light: int,
        means: list[float],
    ) -> bool:
        """Move the replica of `given` from broker `full` to broker `light`, and that of `taken` the
        other way. Return whether that was done.

        Nothing moves if it would worsen the spread over machines and racks, overfill a disk, or
        improve the balance too little for the bytes copied.
        """
        if not self.may_move(given, full, light):
            return False
        if taken != _NONE and not self.may_move(taken, light, full):
            return False
        there, back, gain = self._weights[given], self._weights[taken], 0.0
        for at, mean in enumerate(means):
            most, least, change = (
                self._loads[full][at],
                self._loads[light][at],
                there[at] - back[at],
            )
            gain += _excess(most, mean) + _excess(least, mean)
            gain -= _excess(most - change, mean) + _excess(least + change, mean)
        copied = (there[0] + back[0]) / (means[0] or 1)
        if gain <= max(COPYING_COST * copied, GAIN_MIN):
            return False
        self.move(given, full, light)
        if taken != _NONE:
            self.move(taken, light, full)
        return True

    # --- 4. preferred leaders

    def even_leaders(self) -> None:
        """Reorder replicas so that, where possible, the brokers' numbers of preferred leaderships
        differ by at most one."""
        leads = dict.fromkeys(self._domains, 0)
        followers: dict[tuple[int, int], dict[TopicAndPartition, None]] = defaultdict(dict)
        """By (preferred leader, follower): the partitions whose preferred leadership could pass
        from the first to the second."""

        def count(partition: TopicAndPartition, times: int) -> None:
            leader, *others = self._replicas[partition]
            leads[leader] = leads.get(leader, 0) + times
            if partition not in self._fixed:
                for other in others:
                    if times > 0:
                        followers[leader, other][partition] = None
                    else:
                        del followers[leader, other][partition]

        def give(leader: int, follower: int) -> bool:
            partition = next(iter(followers[leader, follower]))
            count(partition, -1)
            nodes = self._replicas[partition]
            at = nodes.index(follower)
            nodes[0], nodes[at] = follower, leader
            count(partition, 1)
            return True

        for partition in sorted(self._replicas, key=_mixed):
            count(partition, 1)
        _even_out(
            self._fair, leads.__getitem__, lambda one, other: bool(followers[one, other]), give
        )


def _mixed(partition: TopicAndPartition) -> tuple[int, TopicAndPartition]:
    return crc32(f"{partition[1]} {partition[0]}".encode()), partition


def _excess(load: int, mean: float) -> float:
    """Measure how unbalanced a broker's load is: return 0 within TOLERANCE of the brokers' mean,
    and otherwise the square of the fraction of the mean by which it lies outside that range."""
    return max(0.0, abs(load / mean - 1) - TOLERANCE) ** 2 if mean else 0.0


def _best_first(
    given: list[_Weighed], wanted: float, taken: list[_Weighed]
) -> Iterator[tuple[int, TopicAndPartition]]:
    """Order an overloaded broker's replicas, `given`, as candidates for a swap with another
    broker's replicas, `taken`. Both lists are sorted by load.

    First come those that would shift at most the `wanted` load if swapped for the lightest of
    `taken`, heaviest first, because such swaps copy the least. The heavier ones follow.
    """
    smallest = taken[0][0] if taken else 0
    middle = bisect_right(given, wanted + smallest, key=itemgetter(0))
    yield from reversed(given[:middle])
    yield from given[middle:]


def _even_out(
    nodes: list[int],
    count: Callable[[int], int],
    may_give: Callable[[int, int], bool],
    give: Callable[[int, int], bool],
) -> bool:
    """Equalize a number across brokers, such as their replicas or preferred leaderships, and return
    whether anything changed.

    `count(node)` returns a broker's number, `give(a, b)` passes one unit from broker a to b, and
    `may_give(a, b)` says whether that is possible. A broker gives to one that has at least two
    fewer, directly or along a chain of brokers.
    """
    has_changed, goes_on = False, True
    while goes_on:
        goes_on = False
        stuck: set[int] = set()
        while len(stuck) < len(nodes):
            _, source = max((count(node), node) for node in nodes if node not in stuck)
            steps = _way_out(source, nodes, count, may_give, stuck)
            if steps and all(give(*step) for step in steps):
                goes_on = has_changed = True
            else:
                stuck.add(source)
    return has_changed


def _way_out(
    source: int,
    nodes: list[int],
    count: Callable[[int], int],
    may_give: Callable[[int, int], bool],
    stuck: set[int],
) -> list[tuple[int, int]]:
    """Search breadth first for a chain from `source` to a broker whose count is at least two lower.

    Return its (giver, taker) steps, the last one first. If there is no chain, add every broker that
    was reached to `stuck`, since none of them has a chain either.
    """
    givers = {source: source}
    queue = [source] if min(map(count, nodes)) + 2 <= count(source) else []
    for giver in queue:
        for taker in sorted(nodes, key=lambda node: (count(node), node)):
            if taker in givers or not may_give(giver, taker):
                continue
            givers[taker] = giver
            queue.append(taker)
            if count(taker) + 2 <= count(source):
                steps = [(giver, taker)]
                while steps[-1][0] != source:
                    steps.append((givers[steps[-1][0]], steps[-1][0]))
                return steps
    stuck.update(givers)
    return []
