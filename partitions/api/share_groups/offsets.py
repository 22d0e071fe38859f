"""DescribeShareGroupOffsets (90), AlterShareGroupOffsets (91) and DeleteShareGroupOffsets (92): how
far share groups are, for operators.

The states are with their coordinators, which may be any brokers. Offsets only change while the
group has no members. The lag is known if this broker has a replica of the partition.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from metadata.cluster.image import Topic
from partitions import wire
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.gather import Gather
from partitions.api.share_groups.services import ShareServices
from partitions.coordinators.groups.coordinator import Coordinator
from partitions.coordinators.groups.share.leader import AGAIN_US, NOT_READY
from partitions.coordinators.groups.share.state_coordinators import Progress
from partitions.coordinators.groups.share.state_records import NO_EPOCH, NO_OFFSET, ShareKey
from partitions.coordinators.runtime.state import Done
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, group_resource, topic_resource

TIMEOUT_US = 10_000_000
PARTITIONS_MAX = 10_000
ASKED_AT_ONCE_MAX = 10
"""Groups of one request. Every coordinator is asked about each of them."""
NO_TOPIC_ID = bytes(16)
_D = wire.messages(wire.ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS)
_A = wire.messages(wire.ApiKey.ALTER_SHARE_GROUP_OFFSETS)
_X = wire.messages(wire.ApiKey.DELETE_SHARE_GROUP_OFFSETS)
_Group = _D.DescribeShareGroupOffsetsResponseGroup
_Topic = _D.DescribeShareGroupOffsetsResponseTopic
_Part = _D.DescribeShareGroupOffsetsResponsePartition
States = dict[ShareKey, Progress]


# --- describe


def describe(services: ShareServices, context: RequestContext, request: Any) -> Answer:
    """The requested partitions of each group, or all that it has read."""
    gather, groups, waiting = Gather(), [], deque[Callable[[], None]]()
    for wanted in request.groups:
        group = _Group(
            group_id=wanted.group_id, topics=[], error_code=ErrorCode.REQUEST_TIMED_OUT.value
        )
        groups.append(group)
        try:
            services.access.require(context, Operation.DESCRIBE, group_resource(wanted.group_id))
            services.groups.find(wanted.group_id)
        except KafkaError as error:
            group.error_code, group.error_message = error.code.value, error.message
            continue
        gather.expect()
        waiting.append(partial(_look_up, services, context, wanted, group, gather, waiting))
    for _ in range(min(ASKED_AT_ONCE_MAX, len(waiting))):
        waiting.popleft()()
    body = _D.DescribeShareGroupOffsetsResponse(groups=groups)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def _look_up(
    services: ShareServices,
    context: RequestContext,
    wanted: Any,
    group: Any,
    gather: Gather,
    waiting: deque[Callable[[], None]],
) -> None:
    """Describe one group, then one of those that wait."""

    def found(error: ErrorCode, states: States) -> None:
        group.error_code = error.value
        if error is ErrorCode.NONE:
            describe_topics = _all_topics if wanted.topics is None else _named_topics
            group.topics = describe_topics(services, context, wanted, states)
        gather.arrived()
        if waiting and not gather.done:
            services.reactor.call_soon(waiting.popleft())

    services.share_groups.states.of_group(wanted.group_id, found)


def _all_topics(
    services: ShareServices, context: RequestContext, wanted: Any, states: States
) -> list[Any]:
    image, numbers = services.image(), dict[bytes, list[int]]()
    for key in sorted(states):
        numbers.setdefault(key.topic_id, []).append(key.partition)
    topics = [image.topics[topic_id] for topic_id in numbers if topic_id in image.topics]
    return [
        _topic(services, wanted.group_id, topic, numbers[topic.topic_id], states)
        for topic in topics
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(topic.name))
    ]


def _named_topics(
    services: ShareServices, context: RequestContext, wanted: Any, states: States
) -> list[Any]:
    found = []
    for each in wanted.topics:
        error = ErrorCode.NONE
        try:
            services.access.require(context, Operation.DESCRIBE, topic_resource(each.topic_name))
        except KafkaError as refused:
            error = refused.code
        topic = services.image().topic(each.topic_name)
        if topic is not None and error is ErrorCode.NONE:
            found.append(_topic(services, wanted.group_id, topic, each.partitions, states))
            continue
        parts = [
            _Part(
                partition_index=number,
                start_offset=NO_OFFSET,
                leader_epoch=NO_EPOCH,
                error_code=error.value,
            )
            for number in each.partitions
        ]
        found.append(_Topic(topic_name=each.topic_name, topic_id=NO_TOPIC_ID, partitions=parts))
    return found


def _topic(
    services: ShareServices, group_id: str, topic: Topic, numbers: list[int], states: States
) -> Any:
    parts = []
    for number in numbers:
        unknown = Progress(NO_OFFSET, 0, NO_EPOCH)
        start, done, epoch = states.get(ShareKey(group_id, topic.topic_id, number), unknown)
        replica = services.partitions.replica(topic.topic_id, number)
        lag = -1
        if replica is not None and start != NO_OFFSET:
            lag = max(0, replica.high_watermark - start - done)
        parts.append(_Part(partition_index=number, start_offset=start, leader_epoch=epoch, lag=lag))
    return _Topic(topic_name=topic.name, topic_id=topic.topic_id, partitions=parts)


def refuse_describe(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _D.DescribeShareGroupOffsetsResponse(
        groups=[
            _Group(
                group_id=group.group_id,
                topics=[],
                error_code=error.code.value,
                error_message=error.message,
            )
            for group in request.groups
        ]
    )


# --- alter and delete


class _Change:
    """A request that changes states. It begins when their topic exists, and when the image is
    current: a topic's name may stand for a new one, or for more partitions."""

    def __init__(self, services: ShareServices, context: RequestContext, group_id: str) -> None:
        self._services = services
        self._context = context
        self._group_id = group_id
        self._gather = Gather()
        self._gather.expect()

    def prepare(self, begin: Done, error: ErrorCode = ErrorCode.NONE) -> None:
        """Call `begin`; with an error if nothing can be changed."""
        services = self._services

        def caught_up(sure: bool) -> None:
            if not self._gather.done:
                begin(ErrorCode.NONE if sure else error or ErrorCode.COORDINATOR_NOT_AVAILABLE)
            self._gather.arrived()

        if error:
            caught_up(False)
        else:
            services.share_state_topic.ensure(lambda: services.catch_up(caught_up))

    def answer(self, body: Body) -> Answer:
        """`body`, when it has all its parts."""
        due_us = self._context.received_us + TIMEOUT_US
        return self._gather.start(body, self._services.timeouts, due_us)

    def expect(self, answer: Any) -> Done:
        """One more part of the response; the result sets its error."""

        def told(error: ErrorCode) -> None:
            answer.error_code = error.value
            self._gather.arrived()

        self._gather.expect()
        return told

    def write(self, change: Callable[[Done], None], done: Done) -> None:
        """Repeat `change` while its coordinator is not ready, as in a topic that is new."""
        reactor = self._services.reactor

        def written(error: ErrorCode) -> None:
            again_us = reactor.now_us() + AGAIN_US
            if error in NOT_READY and again_us + AGAIN_US < self._context.received_us + TIMEOUT_US:
                reactor.call_at(again_us, partial(self.write, change, done))
            else:
                done(error)

        try:
            _check_empty(self._services.groups.find(self._group_id), self._group_id)
        except KafkaError as refused:
            done(refused.code)
        else:
            change(written)


def alter(services: ShareServices, context: RequestContext, request: Any) -> Answer:
    """The group continues at these offsets. It is created if there is none."""
    group_id = request.group_id
    services.access.require(context, Operation.READ, group_resource(group_id))
    if not group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
    coordinator = services.groups.find(group_id)
    _check_empty(coordinator, group_id)
    if sum(len(topic.partitions) for topic in request.topics) > PARTITIONS_MAX:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"{PARTITIONS_MAX} partitions at most")
    answers = [_not_altered(wanted) for wanted in request.topics]
    change = _Change(services, context, group_id)

    def begin(error: ErrorCode) -> None:
        for wanted, answer in zip(request.topics, answers, strict=True):
            topic, refused = _readable(services, context, wanted.topic_name)
            answer.topic_id = NO_TOPIC_ID if topic is None else topic.topic_id
            for each, part in zip(wanted.partitions, answer.partitions, strict=True):
                done = change.expect(part)
                if topic is None or error or (refused := _fault(topic, each)):
                    done(error or refused)
                    continue
                key = ShareKey(group_id, topic.topic_id, each.partition_index)
                begin_at = services.share_groups.states.begin_at
                change.write(partial(begin_at, key, each.start_offset), done)

    coordinator.create_share_group(group_id, partial(change.prepare, begin))
    return change.answer(_A.AlterShareGroupOffsetsResponse(responses=answers))


def _not_altered(wanted: Any) -> Any:
    parts = [
        _A.AlterShareGroupOffsetsResponsePartition(
            partition_index=each.partition_index, error_code=ErrorCode.REQUEST_TIMED_OUT.value
        )
        for each in wanted.partitions
    ]
    return _A.AlterShareGroupOffsetsResponseTopic(
        topic_name=wanted.topic_name, topic_id=NO_TOPIC_ID, partitions=parts
    )


def _fault(topic: Topic, wanted: Any) -> ErrorCode:
    if not 0 <= wanted.partition_index < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.INVALID_REQUEST if wanted.start_offset < 0 else ErrorCode.NONE


def _check_empty(coordinator: Coordinator, group_id: str) -> None:
    group = coordinator.share_groups.get(group_id)
    if group is not None and group.members:
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "the group has members: stop them first")


def _readable(
    services: ShareServices, context: RequestContext, name: str
) -> tuple[Topic | None, ErrorCode]:
    """The topic, or the error."""
    try:
        services.access.require(context, Operation.READ, topic_resource(name))
    except KafkaError as refused:
        return None, refused.code
    return services.image().topic(name), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def refuse_alter(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """One error for everything."""
    return _A.AlterShareGroupOffsetsResponse(
        error_code=error.code.value, error_message=error.message
    )


def delete(services: ShareServices, context: RequestContext, request: Any) -> Answer:
    """The group forgets these topics: if it reads them again, it begins as a new one."""
    services.access.require(context, Operation.DELETE, group_resource(request.group_id))
    if not request.group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
    coordinator = services.groups.find(request.group_id)
    if coordinator.share_groups.get(request.group_id) is None:
        text = f"there is no share group {request.group_id}"
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
    _check_empty(coordinator, request.group_id)
    answers = [
        _X.DeleteShareGroupOffsetsResponseTopic(
            topic_name=name, topic_id=NO_TOPIC_ID, error_code=ErrorCode.REQUEST_TIMED_OUT.value
        )
        for name in dict.fromkeys([topic.topic_name for topic in request.topics])
    ]
    change = _Change(services, context, request.group_id)

    def begin(error: ErrorCode) -> None:
        for answer in answers:
            topic, refused = _readable(services, context, answer.topic_name)
            done = change.expect(answer)
            if topic is None or error:
                done(error or refused)
                continue
            answer.topic_id, numbers = topic.topic_id, range(len(topic.partitions))
            keys = [ShareKey(request.group_id, topic.topic_id, number) for number in numbers]
            change.write(partial(services.share_groups.states.delete_each, keys), done)

    change.prepare(begin)
    return change.answer(_X.DeleteShareGroupOffsetsResponse(responses=answers))


def refuse_delete(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """One error for everything."""
    return _X.DeleteShareGroupOffsetsResponse(
        error_code=error.code.value, error_message=error.message
    )
