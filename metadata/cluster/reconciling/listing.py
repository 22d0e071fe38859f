"""The wishes, and the moves that cannot end, as operators see them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from metadata.cluster.decisions.balance import Nodes
from metadata.cluster.decisions.wishes import is_void
from metadata.cluster.image import MetadataImage
from metadata.cluster.reconciling.plan import Plan, Progress
from metadata.cluster.records import WishKind

MOVE, SPACE = "move", "space"
"""These kinds are no wishes. They are only listed while they have a problem."""
STOP = "stop"
"""A broker holds the reservation for stopping."""


class Listed(NamedTuple):
    """One item of the response to ListWishes, whose schema describes the fields."""

    kind: str
    broker_id: int = -1
    topic: str = ""
    partition: int = -1
    brokers: Nodes = ()
    partitions_left: int = -1
    partitions_stuck: int = 0
    problem: str = ""
    is_done: bool = False

    def blamed(self) -> tuple[str, str]:
        """Return the topic that the row names, if any, and the problem without that name. The
        problem of a broker with stuck partitions begins with the first: `orders-3: `."""
        if self.topic or not self.partitions_stuck:
            return self.topic, self.problem
        place, _, why = self.problem.partition(": ")
        return place.rpartition("-")[0], why

    def sentence(self) -> str:
        """Says what is stuck, and why."""
        if self.topic:
            return f"{self.topic}-{self.partition} cannot move: {self.problem}"
        return f"`broker {self.kind} {self.broker_id}` cannot end: {self.problem}"


def listed(image: MetadataImage, plan: Plan | None) -> Iterator[Listed]:
    """The brokers come first, and then the partitions. `plan` is the latest one."""
    problems = dict(plan.moves.problems) if plan else {}
    for node, problem in sorted(plan.moves.disk_problems.items()) if plan else ():
        yield Listed(SPACE, node, problem=problem)
    for (kind, subject), nodes in sorted(image.wishes.items()):
        if is_void(image, kind, subject):
            continue
        if kind is not WishKind.REPLICAS:
            progress = plan.progress.get((kind, subject), Progress()) if plan else Progress()
            if kind is WishKind.REPLACE:
                progress = progress._replace(is_done=subject not in image.brokers)
            yield Listed(kind.name.lower(), subject, "", -1, nodes, *progress)
        elif found := image.group(subject):
            place = found[0].name, found[1]
            yield Listed(kind.name.lower(), -1, *place, nodes, problem=problems.pop(place, ""))
    if plan is not None:
        for place, problem in problems.items():
            nodes = plan.moves.wanted(plan.moves.partitions[place])
            yield Listed(MOVE, -1, *place, nodes, problem=problem)


def too_few_replicas(image: MetadataImage) -> Iterator[tuple[str, str]]:
    """A sentence and the topic for each partition whose damaged replica has no successor yet."""
    for (kind, group), nodes in image.wishes.items():
        if kind is WishKind.REPLICAS and (found := image.group(group)):
            topic, number, partition = found
            if (count := len(partition.replicas)) < len(nodes):
                yield f"{topic.name}-{number} has {count} of {len(nodes)} replicas", topic.name
