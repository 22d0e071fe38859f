"""Finds the listeners whose brokers take the groups of users from different sources.

    group_sources  []  ->  {listener: {mechanism: the source in words}}

A broker that reads no groups, or others, ignores the ACLs that deny a group something. Each broker
that has a source asks all others for theirs, so a cluster without groups sends nothing.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Final

from metadata.rpc import TEXT, Rpc, RpcAnswer
from partitions.protocol.health_causes import HealthCause, HealthWarning
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import ANYTHING, Map
from raftlog.seams import Reactor

OPERATION: Final = "group_sources"
LOOK_US: Final = 10_000_000
ANSWER_US: Final = 5_000_000
Sources = Mapping[str, Mapping[str, str]]
"""By listener and SASL mechanism, where groups come from. The text is empty if there are none."""


class GroupSourceWatch:
    """Tells other brokers where this one finds the groups of users, and compares their sources."""

    def __init__(
        self, *, reactor: Reactor, rpc: Rpc, own: Sources, brokers: Callable[[], Collection[int]]
    ) -> None:
        self._rpc = rpc
        self._own = own
        self._brokers = brokers
        self._task = PeriodicTask(reactor, "group sources", self._look)
        self._sources: dict[int, Sources] = {}
        rpc.serve(OPERATION, ANYTHING, lambda _, __, answer: answer(RpcAnswer(own)))

    def start(self) -> None:
        """Schedule the next comparison, if this broker reads groups."""
        if any(any(mechanisms.values()) for mechanisms in self._own.values()):
            self._task.after(LOOK_US)

    def warnings(self) -> Iterator[HealthWarning]:
        """Warn about the sources that differed at the last comparison."""
        return of_sources(self._sources)

    def _look(self) -> None:
        self.start()
        nodes = self._brokers()
        self._sources = {node: each for node, each in self._sources.items() if node in nodes}
        for node in nodes:
            answered = self._task.later(partial(self._answered, node))
            self._rpc.call(node, OPERATION, [], answered, ANSWER_US, Map(Map(TEXT)))

    def _answered(self, node: int, answer: RpcAnswer) -> None:
        self._sources.pop(node, None)
        if answer.error is None:
            self._sources[node] = answer.value


def of_sources(sources: Mapping[int, Sources]) -> Iterator[HealthWarning]:
    """Warn about each mechanism of a listener for which the brokers that offer it have different
    sources."""
    offered = {
        (listener, mechanism)
        for own in sources.values()
        for listener, mechanisms in own.items()
        for mechanism, source in mechanisms.items()
        if source
    }
    for listener, mechanism in sorted(offered):
        nodes: dict[str, list[str]] = {}
        for node, own in sorted(sources.items()):
            source = own.get(listener, {}).get(mechanism)
            if source is not None:
                nodes.setdefault(source or "no groups", []).append(str(node))
        if len(nodes) > 1:
            parts = [
                f"{source} on broker{'s' * (len(some) > 1)} {', '.join(some)}"
                for source, some in nodes.items()
            ]
            yield HealthWarning(
                HealthCause.GROUP_SOURCES,
                f"brokers disagree on the groups of users with {mechanism} on {listener}, so an "
                f"ACL for a group may not apply on all of them: {'; '.join(parts)}",
            )
