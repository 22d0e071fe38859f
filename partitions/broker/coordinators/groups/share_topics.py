"""Asks a share group's coordinator which topics the group reads.

share_group_topics  [group]  ->  [error, [topic id, ...], [subscribed name, ...]]
"""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.rpc import ITEMS_MAX, TEXT, OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.kinds import ShareGroupKind
from partitions.broker.coordinators.groups.share.group import TOPICS_MAX
from partitions.broker.coordinators.runtime.coordinator_calls import CoordinatorCalls
from partitions.broker.coordinators.runtime.coordinators import ID_BYTES_MAX, Leaders
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from raftlog.cbor_schema import Id, Items, OneOf, Text, tuple_of
from raftlog.only_reads import only_reads
from raftlog.types import ReplicaId

OPERATION: Final = "share_group_topics"
_ANSWER: Final = tuple_of(
    error=OneOf(ErrorCode), ids=Items(Id(16), TOPICS_MAX), subscribed=Items(TEXT, ITEMS_MAX)
)


class TopicsOfGroup(NamedTuple):
    error: ErrorCode
    """GROUP_ID_NOT_FOUND if there is no such share group."""
    ids: Sequence[bytes] = ()
    """The topics that the group has read."""
    subscribed: Sequence[str] = ()
    """The topics that its members subscribe to, which need not exist."""

    @property
    def is_known(self) -> bool:
        return self.error in (ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND)


class ShareGroupTopics:
    """Both ends of the call."""

    def __init__(
        self,
        rpc: Rpc,
        leaders: Leaders,
        coordinators: GroupCoordinators,
        image: Callable[[], MetadataImage],
    ) -> None:
        self._calls = CoordinatorCalls(rpc, leaders, coordinators, _ANSWER)
        self._coordinators = coordinators
        self._image = image
        rpc.serve(OPERATION, tuple_of(group_id=Text(ID_BYTES_MAX)), self._serve)

    def ask(self, group_id: str, done: Callable[[TopicsOfGroup], None]) -> None:
        if self._image().topic(CONSUMER_OFFSETS) is None:  # There are no groups yet.
            done(TopicsOfGroup(ErrorCode.GROUP_ID_NOT_FOUND))
            return
        self._calls.call(
            group_id,
            OPERATION,
            [group_id],
            done=lambda answer: done(TopicsOfGroup(*answer)),
            failed=lambda error: done(TopicsOfGroup(error)),
        )

    @only_reads
    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        (group_id,) = arguments
        try:
            coordinator = self._coordinators.find(group_id)
        except KafkaError as refused:
            on_answer(RpcAnswer([int(refused.code), [], []]))
            return
        group = coordinator.get(group_id, ShareGroupKind)
        found = ErrorCode.GROUP_ID_NOT_FOUND if group is None else ErrorCode.NONE
        subscriptions = () if group is None else group.machine.subscriptions()
        names = sorted({name for each in subscriptions for name in each.topics})
        ids = list(coordinator.first_sizes(group_id))
        # A deposed coordinator may not know the group.
        coordinator.confirm(lambda error: on_answer(RpcAnswer([int(error or found), ids, names])))
