"""Fetches what only the coordinators of share groups know, for the brokers that export their lag.

summarize_share_groups  []  ->  [[live group, ...], [[group, topic id, first size], ...]]
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.kinds import ShareGroupKind
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.replicas.watermark_calls import ASK_US
from raftlog.cbor_schema import Id, Int, Items, Text, tuple_of
from raftlog.types import ReplicaId

OPERATION = "summarize_share_groups"
LISTED_MAX = 2000
ID_BYTES_MAX = 255
"""A summary leaves out groups with longer ids, so that it fits into one message."""
_GROWN = tuple_of(group_id=Text(ID_BYTES_MAX), topic_id=Id(16), first_size=Int(0))
_SUMMARY = tuple_of(live=Items(Text(ID_BYTES_MAX), LISTED_MAX), grown=Items(_GROWN, LISTED_MAX))


class ShareSummary(NamedTuple):
    """The share groups that one broker coordinates."""

    live: Sequence[str]
    """The ids of the groups with members."""
    grown: Sequence[tuple[str, bytes, int]]
    """The entries of `ShareGroup.first_sizes` whose topics have more partitions by now, each after
    its group's id."""


def summarize(groups: GroupCoordinators, image: MetadataImage) -> ShareSummary:
    """Summarize the share groups of this broker's coordinators."""
    found = [
        group.machine
        for coordinator in groups.by_state()[CoordinatorState.ACTIVE]
        for group_id, group in coordinator.groups.items()
        if type(group) is ShareGroupKind and len(group_id.encode()) <= ID_BYTES_MAX
    ]
    live = [group.group_id for group in found if group.size]
    grown = [
        (group.group_id, topic_id, size)
        for group in found
        for topic_id, size in group.first_sizes.items()
        if topic_id in image.topics and len(image.topics[topic_id].partitions) > size
    ]
    return ShareSummary(live[:LISTED_MAX], grown[:LISTED_MAX])


class ShareSummaries:
    """A broker's cache of the other brokers' summaries. It also answers their queries."""

    def __init__(
        self,
        *,
        rpc: Rpc,
        groups: GroupCoordinators,
        share_states: ShareStateCoordinators,
        image: Callable[[], MetadataImage],
        peers: Callable[[], set[int]],
    ) -> None:
        self._rpc = rpc
        self._groups = groups
        self._share_states = share_states
        self._image = image
        self._peers = peers
        self.told: dict[int, ShareSummary] = {}
        """The last answer of each broker that was asked last time."""
        rpc.serve(OPERATION, tuple_of(), self._serve)

    def _are_needed(self) -> bool:
        return bool(self._share_states.by_state()[CoordinatorState.ACTIVE])

    def all(self) -> list[ShareSummary]:
        """Return this broker's summary and the cached ones; none unless it stores share state."""
        if not self._are_needed():
            return []
        return [summarize(self._groups, self._image()), *self.told.values()]

    def ask(self, on_done: Callable[[], None]) -> None:
        """Refresh the cache from the connected brokers, and call `on_done` at once or within
        ASK_US."""
        nodes = self._peers() if self._are_needed() else set()
        self.told = {node: each for node, each in self.told.items() if node in nodes}
        unanswered = set(nodes)

        def answered(node: int, answer: RpcAnswer) -> None:
            if answer.error is None:
                self.told[node] = ShareSummary(*answer.value)
            unanswered.remove(node)
            if not unanswered:
                on_done()

        if not nodes:
            on_done()
        for node in nodes:
            self._rpc.call(node, OPERATION, [], partial(answered, node), ASK_US, _SUMMARY)

    def _serve(self, sender: ReplicaId, arguments: object, on_answer: OnAnswer) -> None:
        live, grown = summarize(self._groups, self._image())
        on_answer(RpcAnswer([live, [list(each) for each in grown]]))
