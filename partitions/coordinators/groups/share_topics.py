"""Asks a share group's coordinator which topics the group reads.

share_group_topics  [group]  ->  [error, names]
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from metadata.cluster.image import MetadataImage
from metadata.rpc import ITEMS_MAX, TEXT, OnAnswer, Rpc, RpcAnswer
from partitions.coordinators.groups.coordinators import GroupCoordinators
from partitions.coordinators.groups.kinds import ShareGroupKind
from partitions.coordinators.runtime.coordinator_calls import CoordinatorCalls
from partitions.coordinators.runtime.coordinators import ID_BYTES_MAX, Leaders
from partitions.errors import ErrorCode, KafkaError
from partitions.internal_topics import CONSUMER_OFFSETS
from raftlog.cbor_schema import Items, OneOf, Text, tuple_of
from raftlog.only_reads import only_reads
from raftlog.types import ReplicaId

OPERATION: Final = "share_group_topics"


class ShareGroupTopics:
    """Both ends of the call."""

    def __init__(
        self,
        rpc: Rpc,
        leaders: Leaders,
        coordinators: GroupCoordinators,
        image: Callable[[], MetadataImage],
    ) -> None:
        answer = tuple_of(error=OneOf(ErrorCode), names=Items(TEXT, ITEMS_MAX))
        self._calls = CoordinatorCalls(rpc, leaders, coordinators, answer)
        self._coordinators = coordinators
        self._image = image
        rpc.serve(OPERATION, tuple_of(group_id=Text(ID_BYTES_MAX)), self._serve)

    def ask(self, group_id: str, done: Callable[[ErrorCode, Sequence[str]], None]) -> None:
        """Call `done` with the topics that the group has read, or that its members subscribe to."""
        if self._image().topic(CONSUMER_OFFSETS) is None:  # There are no groups yet.
            done(ErrorCode.NONE, ())
            return
        self._calls.call(
            group_id,
            OPERATION,
            [group_id],
            done=lambda answer: done(*answer),
            failed=lambda error: done(error, ()),
        )

    @only_reads
    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        (group_id,) = arguments
        try:
            coordinator = self._coordinators.find(group_id)
        except KafkaError as refused:
            on_answer(RpcAnswer([int(refused.code), []]))
            return
        group, topics = coordinator.get(group_id, ShareGroupKind), self._image().topics
        names = {topics[each].name for each in coordinator.first_sizes(group_id) if each in topics}
        if group is not None:
            names.update(*[each.topics for each in group.machine.subscriptions()])
        coordinator.confirm(lambda error: on_answer(RpcAnswer([int(error), sorted(names)])))
