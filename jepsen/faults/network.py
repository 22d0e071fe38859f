"""Faults that cut links, or make them lossy or slow. `SHAPES` selects the affected links."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import cycle
from random import Random
from typing import Any, ClassVar, Final

from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import shuffled
from jepsen.histories.fault_words import GROUPS
from jepsen.links.links import CLIENT, Effect, Link
from jepsen.systems.system import System


def one_way(sources: Iterable[int], targets: Iterable[int]) -> list[Link]:
    """List the directed links from each source to each target."""
    targets = list(targets)
    return [(one, other) for one in sources for other in targets if one != other]


def between(some: Iterable[int], others: Iterable[int]) -> list[Link]:
    """List the links between two sets of nodes, in both directions."""
    some, others = list(some), list(others)
    return sorted({*one_way(some, others), *one_way(others, some)})


def _minority(nodes: Sequence[int]) -> list[Link]:
    """A minority is separated from the other nodes."""
    count = GROUPS["minority"](len(nodes))
    return between(nodes[:count], nodes[count:])


def _ring(nodes: Sequence[int]) -> list[Link]:
    """Each node reaches only two neighbours; with three nodes, one link is cut.

    With five nodes, each one reaches a majority, and no two reach the same one.
    """
    pairs = zip(nodes, [*nodes[1:], nodes[0]], strict=True)
    following = {frozenset(pair) for pair in (list(pairs) if len(nodes) > 3 else list(pairs)[1:])}
    return [link for link in between(nodes, nodes) if frozenset(link) not in following]


def _bridge(nodes: Sequence[int]) -> list[Link]:
    """Two halves are separated, except for one node that reaches both."""
    half = len(nodes) // 2 + 1
    return between(nodes[1:half], nodes[half:])


SHAPES: Final[dict[str, Callable[[Sequence[int]], list[Link]]]] = {
    "one": lambda nodes: between(nodes[:1], nodes[1:]),
    "minority": _minority,
    "majority": lambda nodes: between(nodes[: GROUPS["majority"](len(nodes))], nodes),
    "ring": _ring,
    "bridge": _bridge,
    "link": lambda nodes: between(nodes[:1], nodes[1:2]),
    "unheard": lambda nodes: one_way(nodes[:1], nodes[1:]),
    "deaf": lambda nodes: one_way(nodes[1:], nodes[:1]),
    "clients": lambda nodes: between(nodes[:1], [CLIENT]),
    "unplugged": lambda nodes: between(nodes[:1], [*nodes[1:], CLIENT]),
    "all": lambda nodes: between(nodes, nodes),
}
"""Maps the name of each network partition's shape to a function that lists the links to disturb.

The function gets the nodes in random order. Shapes that single out one node, for example to isolate
it, take the first.
"""


OF_CLIENTS: Final = ("clients", "unplugged")
"""The `SHAPES` that also disturb the links between a node and the clients."""
HITS: Final[dict[Effect, str]] = {
    "cut": "stopped",
    "slow": "delayed",
    "loss": "dropped",
    "reorder": "overtaken",
}


class TrafficEffect:
    """Measures whether a network fault has touched any traffic: it counts the packets that are
    stopped, delayed, dropped or reordered on the given links after this object is created."""

    def __init__(self, system: System, effect: Effect, links: Sequence[Link]) -> None:
        self._hits = partial(system.links.hits, effect, links)
        self._word = HITS[effect]
        self._before = self._hits()

    def evidence(self) -> Evidence:
        now = self._hits()
        if now is None or self._before is None:
            return UNCHECKED
        if now == self._before:
            return Evidence(False, f"no packet was {self._word} on these links")
        return Evidence(True, f"packets {self._word}: {now - self._before}")


class PartitionFault(Fault):
    """A fault that partitions the network in one of several patterns, such as one isolated node, an
    isolated minority, a ring or a bridge."""

    variants = SHAPES
    effect: ClassVar[Effect] = "cut"

    @classmethod
    def prepare(cls, system: System) -> str:
        if len(system.nodes) == 1:
            return "a single node has no links to other nodes"
        return system.links.lacks().get(cls.effect, "")

    def begin(self, system: System) -> Any:
        shape = self.variant or self.random.choice(list(SHAPES))
        nodes = shuffled(system, self.random, leader_first=bool(self.variant))
        if self.variant == "bridge":
            # The first node is the bridge, and loses no link. The last is in the smaller half.
            nodes = [*nodes[1:], nodes[0]]
        return self.repeat(system, [shape, *nodes])

    def moved(self, targets: Any, successors: Mapping[int, int]) -> Any:
        shape, *nodes = targets
        if shape not in SHAPES or sorted(nodes) != sorted(successors):
            raise ValueError(f"{targets} is no partition")
        return [shape, *(successors[node] for node in nodes)]

    def repeat(self, system: System, targets: Any) -> Any:
        shape, *nodes = targets
        links = SHAPES[shape](nodes)
        self._traffic = TrafficEffect(system, self.effect, links)
        self._steps = cycle(self.steps(links, self.random))
        self.change(system)
        return [shape, *nodes]

    def steps(self, links: list[Link], random: Random) -> list[list[Link]]:
        """Return the sets of network links that this fault disturbs one after the other, in a
        cycle, until it ends. A plain partition has a single set: all of `links`."""
        return [links]

    def change(self, system: System) -> None:
        system.links.disturb(self.effect, next(self._steps), cause=self)

    def end(self, system: System) -> None:
        system.links.disturb(self.effect, (), cause=self)

    def evidence(self, system: System) -> Evidence:
        return self._traffic.evidence()


class Flapping(PartitionFault):
    """Links are cut every other second."""

    changes_s = 1.0

    def steps(self, links: list[Link], random: Random) -> list[list[Link]]:
        return [links, []]


class Swizzle(PartitionFault):
    """Links are cut one by one, and healed one by one in another order."""

    changes_s = 0.25

    def steps(self, links: list[Link], random: Random) -> list[list[Link]]:
        first, last = (random.sample(links, len(links)) for _ in range(2))
        cutting = [first[:count] for count in range(1, len(links))]
        return [*cutting, *(last[count:] for count in range(len(links) + 1))]


class Slow(PartitionFault):
    """Links have a random additional latency."""

    effect = "slow"


class Loss(PartitionFault):
    """Links lose three packets out of ten."""

    effect = "loss"


class Reorder(Fault):
    """Requests of clients overtake earlier ones of the same connection."""

    effect = "reorder"

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.links.lacks().get("reorder", "") or system.prepare_frames()

    def begin(self, system: System) -> list[int]:
        links = one_way([CLIENT], system.nodes)
        self._traffic = TrafficEffect(system, "reorder", links)
        system.links.disturb("reorder", links, cause=self)
        return list(system.nodes)

    def end(self, system: System) -> None:
        system.links.disturb("reorder", (), cause=self)

    def evidence(self, system: System) -> Evidence:
        return self._traffic.evidence()
