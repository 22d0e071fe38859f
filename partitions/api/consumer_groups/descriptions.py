"""What the descriptions of groups have in common, for operators."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.authorization import refusal
from partitions.api.framework.context import RequestContext
from partitions.coordinators.groups.assigned.members import Assignment, by_topic
from partitions.coordinators.groups.assigned.requests import MemberDescription
from partitions.coordinators.groups.consumer.group import ConsumerGroup
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, group_resource, topic_resource

DESCRIBED_BYTES_MAX = 16 * 1024 * 1024
"""Metadata and assignments in one response; exceeded by at most one group."""

Described = tuple[Any, int]
"""A group, and the approximate size of its members."""


def describe_each(
    services: GroupServices,
    context: RequestContext,
    group_ids: Iterable[str],
    describe: Callable[[str], Described],
    not_described: Callable[[str, KafkaError], Any],
    *,
    operations: bool,
    may_be_unnamed: bool = False,
) -> list[Any]:
    """Each group once, or its error. `operations`: say what the client may do with it.
    `may_be_unnamed`: old clients commit offsets with an empty group id."""
    groups, size = [], 0
    for group_id in dict.fromkeys(group_ids):
        try:
            services.access.require(context, Operation.DESCRIBE, group_resource(group_id))
            if not group_id and not may_be_unnamed:
                raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
            if size > DESCRIBED_BYTES_MAX:
                text = "the response has too many members already: ask again for this group"
                raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)
            group, members_size = describe(group_id)
        except KafkaError as error:
            groups.append(not_described(group_id, error))
            continue
        size += members_size
        if operations:
            allowed = services.access.operations_on_group(context, group_id)
            group.authorized_operations = allowed
        groups.append(group)
    return groups


def require_topics(services: GroupServices, context: RequestContext, topics: Iterable[str]) -> None:
    """KafkaError unless the client may describe all topics of a group."""
    for topic in sorted(topics):
        if not services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(topic)):
            raise refusal(Operation.DESCRIBE, topic_resource(topic))


def with_members(
    messages: Any,
    group: ConsumerGroup,
    describe: Callable[[MemberDescription], Any],
    **own: Any,
) -> Any:
    """A group of one of the new protocols. `own`: the fields that only this protocol has."""
    found = group.describe()
    return messages.DescribedGroup(
        error_code=0,
        group_id=group.group_id,
        group_state=found.state,
        group_epoch=found.epoch,
        assignment_epoch=found.target_epoch if found.members else found.epoch,
        members=[describe(member) for member in found.members],
        **own,
    )


def assigned(messages: Any, services: GroupServices, assignment: Assignment) -> Any:
    """The partitions of a member, without those of deleted topics."""
    topics = services.image().topics
    return messages.Assignment(
        topic_partitions=[
            messages.TopicPartitions(
                topic_id=topic_id, topic_name=topics[topic_id].name, partitions=partitions
            )
            for topic_id, partitions in by_topic(assignment).items()
            if topic_id in topics
        ]
    )


def without_members(messages: Any, group_id: str, error: KafkaError, **empty: Any) -> Any:
    """A group of one of the new protocols that cannot be described."""
    return messages.DescribedGroup(
        error_code=error.code.value,
        error_message=error.message,
        group_id=group_id,
        group_state="",
        group_epoch=0,
        assignment_epoch=0,
        members=[],
        **empty,
    )
