"""OffsetFetch (9) and OffsetDelete (47): positions of consumer groups.

OffsetFetch is answered when a majority has
confirmed that this broker still leads: a deposed coordinator must not return old offsets.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

from partitions import wire
from partitions.api.consumer_groups.offset_commit import (
    TIMEOUT_US,
    TOPIC_ID_VERSION,
    has_partition,
    meant,
    topic_fault,
)
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.gather import Gather
from partitions.coordinators.groups.coordinator import Coordinator
from partitions.coordinators.groups.offsets import TopicPartition
from partitions.coordinators.groups.records import CommittedOffset
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, group_resource, topic_resource

GROUPS_VERSION = 8
"""First version of OffsetFetch for several groups."""
MEMBER_VERSION = 9
"""First version of OffsetFetch with the member's id and epoch (KIP-848)."""
TOP_ERROR_VERSION = 2
"""First version of OffsetFetch with an error for the whole request."""
NO_OFFSET = -1

_F = wire.messages(wire.ApiKey.OFFSET_FETCH)
_D = wire.messages(wire.ApiKey.OFFSET_DELETE)


# --- fetch


class _TopicPartitions(NamedTuple):
    """Partitions of one topic whose offsets are requested."""

    name: str
    topic_id: bytes | None
    partitions: list[int]
    error: ErrorCode


class _GroupAnswer:
    """One group's part of an OffsetFetch, in any version."""

    def __init__(self, context: RequestContext, asked: Any) -> None:
        self._context = context
        self.asked = asked
        self._by_id = context.api_version >= TOPIC_ID_VERSION
        many = context.api_version >= GROUPS_VERSION
        self._topic = _F.OffsetFetchResponseTopics if many else _F.OffsetFetchResponseTopic
        self._part = _F.OffsetFetchResponsePartitions if many else _F.OffsetFetchResponsePartition
        self.error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        self.topics: list[Any] = []

    def fail(self, error: ErrorCode) -> None:
        """Only the error; in versions with errors per partition only, on each partition."""
        self.error = error
        if self._context.api_version < TOP_ERROR_VERSION:
            for topic in self.asked.topics or ():
                parts = [self._nothing(index, error) for index in topic.partition_indexes]
                self.topics.append(self._topic(name=topic.name, partitions=parts))

    def fill(
        self,
        services: GroupServices,
        offsets: Mapping[TopicPartition, CommittedOffset],
        is_unstable: Callable[[TopicPartition], bool],
    ) -> None:
        """The requested offsets, or all; each partition once, since its metadata may be long.
        `is_unstable`: has an open transaction changed the offset, and does the client mind?"""
        self.error = ErrorCode.NONE
        everything = self.asked.topics is None
        found = self._all(services, offsets) if everything else self._wanted(services)
        for name, topic_id, indexes, error in found:
            parts = [
                self._nothing(i, ErrorCode.UNSTABLE_OFFSET_COMMIT)
                if not error and is_unstable((name, i))
                else self._found(offsets.get((name, i)), i, error)
                for i in indexes
            ]
            named = {"topic_id": topic_id} if self._by_id else {"name": name}
            self.topics.append(self._topic(**named, partitions=parts))

    def _all(
        self, services: GroupServices, offsets: Mapping[TopicPartition, CommittedOffset]
    ) -> Iterator[_TopicPartitions]:
        """All offsets, except of topics that the client may not describe or that have no id."""
        names: dict[str, list[int]] = {}
        for name, partition in offsets:
            names.setdefault(name, []).append(partition)
        for name, partitions in sorted(names.items()):
            topic = services.image().topic(name)
            resource = topic_resource(name)
            allowed = services.access.is_allowed(self._context, Operation.DESCRIBE, resource)
            if allowed and not (self._by_id and topic is None):
                topic_id = None if topic is None else topic.topic_id
                yield _TopicPartitions(name, topic_id, sorted(partitions), ErrorCode.NONE)

    def _wanted(self, services: GroupServices) -> Iterator[_TopicPartitions]:
        once: dict[tuple[str, bytes | None], dict[int, None]] = {}
        for asked in self.asked.topics:
            key = (asked.name, asked.topic_id if self._by_id else None)
            once.setdefault(key, {}).update(dict.fromkeys(asked.partition_indexes))
        for (said, topic_id), partitions in once.items():
            name, _, error = meant(services, said, topic_id)
            resource = topic_resource(name)
            if error is ErrorCode.NONE and not services.access.may_access(
                self._context, Operation.DESCRIBE, resource
            ):
                error = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            yield _TopicPartitions(name, topic_id, list(partitions), error)

    def _found(self, offset: CommittedOffset | None, index: int, error: ErrorCode) -> Any:
        if offset is None or error is not ErrorCode.NONE:
            return self._nothing(index, error)
        return self._part(
            partition_index=index,
            committed_offset=offset.offset,
            committed_leader_epoch=offset.leader_epoch,
            metadata=offset.metadata,
            error_code=0,
        )

    def _nothing(self, index: int, error: ErrorCode) -> Any:
        return self._part(
            partition_index=index,
            committed_offset=NO_OFFSET,
            committed_leader_epoch=-1,
            metadata="",
            error_code=error.value,
        )


class _Fetches(Gather):
    """The groups of one request."""

    __slots__ = ("_answers", "_asked", "_context", "_stable")

    def __init__(self, context: RequestContext, asked: list[Any], stable: bool) -> None:
        """`stable`: the client waits for open transactions (KIP-447)."""
        super().__init__()
        self._stable = stable
        self._context = context
        self._asked = asked
        self._answers: list[_GroupAnswer] = []

    def ask(self, services: GroupServices, asked: Any) -> None:
        """Request the offsets of one group."""
        answer = _GroupAnswer(self._context, asked)
        self._answers.append(answer)
        try:
            services.access.require(
                self._context, Operation.DESCRIBE, group_resource(asked.group_id)
            )
            coordinator = services.groups.find(asked.group_id)
        except KafkaError as error:
            answer.fail(error.code)
            return
        self.expect()
        coordinator.confirm(partial(self._confirmed, services, answer, coordinator, asked.group_id))

    def _confirmed(
        self,
        services: GroupServices,
        answer: _GroupAnswer,
        coordinator: Coordinator,
        group_id: str,
        error: ErrorCode,
    ) -> None:
        if self.done:
            return
        error = error or self._fault(coordinator, answer.asked)
        if error is ErrorCode.NONE:
            offsets = coordinator.offsets(group_id)
            answer.fill(
                services,
                offsets,
                lambda place: self._stable and coordinator.is_unstable(group_id, place),
            )
        else:
            answer.fail(error)
        self.arrived()

    def _fault(self, coordinator: Coordinator, asked: Any) -> ErrorCode:
        """Members of consumer groups may say who they are; operators do not."""
        if self._context.api_version < MEMBER_VERSION or (
            not asked.member_id and asked.member_epoch < 0
        ):
            return ErrorCode.NONE
        return coordinator.check_fetch(asked.group_id, asked.member_id or "", asked.member_epoch)

    def finish(self, body: Body) -> Body:
        """Builds the body at the end, since its form depends on the errors."""
        if self._context.api_version >= GROUPS_VERSION:
            return _F.OffsetFetchResponse(
                groups=[
                    _F.OffsetFetchResponseGroup(
                        group_id=asked.group_id, topics=answer.topics, error_code=answer.error.value
                    )
                    for asked, answer in zip(self._asked, self._answers, strict=True)
                ]
            )
        (answer,) = self._answers
        return _F.OffsetFetchResponse(topics=answer.topics, error_code=answer.error.value)


def fetch(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """The committed offsets of groups."""
    asked = [request]
    if context.api_version >= GROUPS_VERSION:  # a duplicated group is answered once
        asked = list({group.group_id: group for group in request.groups}.values())
    fetches = _Fetches(context, asked, request.require_stable)
    for one in asked:
        fetches.ask(services, one)
    return fetches.start(None, services.timeouts, context.received_us + TIMEOUT_US)


def refuse_fetch(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    if context.api_version >= GROUPS_VERSION:
        return _F.OffsetFetchResponse(
            groups=[
                _F.OffsetFetchResponseGroup(
                    group_id=group.group_id, topics=[], error_code=error.code.value
                )
                for group in request.groups
            ]
        )
    answer = _GroupAnswer(context, request)
    answer.fail(error.code)
    return _F.OffsetFetchResponse(topics=answer.topics, error_code=error.code.value)


# --- delete


def delete(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Delete offsets, except of topics that the group's members subscribe to."""
    group_id = request.group_id
    services.access.require(context, Operation.DELETE, group_resource(group_id))
    if not group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
    coordinator = services.groups.find(group_id)
    if not coordinator.exists(group_id):
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no group {group_id}")
    if coordinator.share_groups.get(group_id) is not None:
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"{group_id} is a share group")
    in_use = coordinator.topics_in_use(group_id)
    if in_use is None:
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, f"group {group_id} has members")
    topics, places, answers = [], dict[TopicPartition, None](), list[Any]()
    for asked in request.topics:
        fault = topic_fault(services, context, asked.name)
        refusal = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if asked.name in in_use else ErrorCode.NONE
        topic = services.image().topic(asked.name)
        parts = []
        for part in asked.partitions:
            index = part.partition_index
            known = has_partition(topic, index)
            error = fault or (refusal if known else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            answer = _D.OffsetDeleteResponsePartition(partition_index=index, error_code=error.value)
            parts.append(answer)
            if error is ErrorCode.NONE:
                answers.append(answer)
                if (asked.name, index) in coordinator.offsets(group_id):
                    places[asked.name, index] = None
        topics.append(_D.OffsetDeleteResponseTopic(name=asked.name, partitions=parts))
    return _delete(services, context, coordinator, group_id, list(places), answers, topics)


def _delete(
    services: GroupServices,
    context: RequestContext,
    coordinator: Coordinator,
    group_id: str,
    places: list[TopicPartition],
    answers: list[Any],
    topics: list[Any],
) -> Answer:
    gather = Gather()

    def settled(error: ErrorCode) -> None:
        deleted = [f"offset:{group_id} {topic}-{partition}" for topic, partition in places]
        services.access.audit.changed(context, [(each, error.name) for each in deleted])
        for answer in answers:
            answer.error_code = error.value
        gather.arrived()

    if answers:
        for answer in answers:
            answer.error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE.value
        gather.expect()
        if places:
            coordinator.delete_offsets(group_id, places, settled)
        else:  # only a confirmed leader knows that there is nothing to delete
            coordinator.confirm(settled)
    body = _D.OffsetDeleteResponse(error_code=0, topics=topics)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def refuse_delete(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _D.OffsetDeleteResponse(error_code=error.code.value, topics=[])
