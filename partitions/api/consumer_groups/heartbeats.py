"""What heartbeats of members have in common, in all groups whose partitions the broker assigns."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from metadata.cluster.feature_levels import CONSUMER_GROUPS
from partitions.api.consumer_groups.membership import CLIENT_ID_CHARACTERS_MAX
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.consumer_groups.visible_topics import VisibleTopics
from partitions.api.framework.context import Answer, Body, CancellablePending, RequestContext
from partitions.coordinators.groups.assigned.members import by_topic
from partitions.coordinators.groups.assigned.requests import Heartbeat, HeartbeatAnswer, Topics
from partitions.coordinators.groups.consumer.groups import Answered
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, group_resource, topic_resource


def require_access(
    services: GroupServices,
    context: RequestContext,
    group_id: str,
    topics: Iterable[str],
    level: int = CONSUMER_GROUPS,
) -> None:
    """KafkaError unless the client may read with this group, and knows these topics. Such groups
    need this feature `level`."""
    services.access.require(context, Operation.READ, group_resource(group_id))
    if services.image().feature_level < level:
        text = "some brokers may not know these groups yet: run `quorate cluster upgrade`"
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, text)
    for name in dict.fromkeys(topics):
        services.access.require(context, Operation.DESCRIBE, topic_resource(name))


def refuse_faults(faults: dict[str, bool]) -> None:
    """KafkaError with the first fault that is there."""
    for fault, is_so in faults.items():
        if is_so:
            raise KafkaError(ErrorCode.INVALID_REQUEST, fault)


def client_of(context: RequestContext) -> dict[str, Any]:
    """Fields of `Heartbeat`."""
    return {
        "client_id": (context.client_id or "")[:CLIENT_ID_CHARACTERS_MAX],
        "client_host": "/" + context.peer.rpartition(":")[0],
    }


class _Waiting(CancellablePending):
    """A heartbeat whose changes are not committed yet."""

    __slots__ = ("_body",)

    def __init__(self, body: Callable[[Any], Body]) -> None:
        super().__init__()
        self._body = body

    def answered(self, answer: HeartbeatAnswer | ErrorCode) -> None:
        """The changes are committed, or refused."""
        if not self.done:
            self.resolve_with(lambda: self._body(answer))

    def cancel(self) -> None:
        """The client has left: its member stays until its session ends."""
        self.done = True


def answer_heartbeat(
    services: GroupServices,
    context: RequestContext,
    heartbeat: Callable[[str, Heartbeat, Topics, Answered], HeartbeatAnswer | None],
    group_id: str,
    request: Heartbeat,
    body: Callable[[Any], Body],
) -> Answer:
    """The answer of a coordinator's `heartbeat`: at once if nothing has changed. `body` makes the
    response of the answer or an error code."""
    waiting = _Waiting(body)
    topics = VisibleTopics(services, context)
    answer = heartbeat(group_id, request, topics, waiting.answered)
    return waiting if answer is None else body(answer)


def heartbeat_response(messages: Any, response: Any, answer: HeartbeatAnswer | ErrorCode) -> Body:
    """The `response` to a member that gets partitions, of classes in `messages`."""
    if isinstance(answer, ErrorCode):
        return response(error_code=answer.value, assignment=None)
    assignment = None
    if answer.assigned is not None:
        assignment = messages.Assignment(
            topic_partitions=[
                messages.TopicPartitions(topic_id=topic_id, partitions=partitions)
                for topic_id, partitions in by_topic(answer.assigned).items()
            ]
        )
    return response(
        error_code=0,
        member_id=answer.member_id,
        member_epoch=answer.epoch,
        heartbeat_interval=answer.next_ms,
        assignment=assignment,
    )
