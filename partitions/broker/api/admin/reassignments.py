"""Handles AlterPartitionReassignments (45) and ListPartitionReassignments (46).

The controller records the new assignment, and the leader of the partition carries it out
(`partitions.broker.replicas.reassignment`).
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from metadata.cluster.image import Partition, Topic
from metadata.cluster.quorum.controller_operations import ITEMS_MAX, REASSIGN
from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_partition_reassignments as altering
from partitions.protocol.wire import list_partition_reassignments as listing


def alter(
    services: AdminServices,
    context: RequestContext,
    request: altering.AlterPartitionReassignmentsRequest,
) -> Answer[altering.AlterPartitionReassignmentsResponse]:
    """Give partitions new replicas, or cancel their reassignments."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    times = Counter(
        (topic.name, part.partition_index) for topic in request.topics for part in topic.partitions
    )
    if times.total() > ITEMS_MAX:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"the request is too large: reassign at most {ITEMS_MAX} partitions at once",
        )
    items, topics = RequestItems[altering.ReassignablePartitionResponse](), []
    for topic in request.topics:
        answers = []
        for part in topic.partitions:
            answer = _answer(part, ErrorCode.NONE, None)
            answers.append(answer)
            try:
                _check(services, request, topic.name, part, times)
                item = _item(topic.name, part)
                subject = f"topic:{topic.name}-{part.partition_index} nodes={item['nodes']}"
                items.ask(answer, item, subject)
            except KafkaError as error:
                items.refuse(answer, error.code, error.message)
        topics.append(altering.ReassignableTopicResponse(name=topic.name, partitions=answers))
    body = altering.AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=request.allow_replication_factor_change, responses=topics
    )
    return services.calls.forward(context, REASSIGN, {}, items, body, request.timeout)


def _check(
    services: AdminServices,
    request: altering.AlterPartitionReassignmentsRequest,
    name: str,
    part: altering.ReassignablePartition,
    times: Counter[tuple[str, int]],
) -> None:
    if times[name, part.partition_index] > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the partition is duplicated")
    topic = services.image().topic(name)
    if request.allow_replication_factor_change or part.replicas is None or topic is None:
        return
    number = part.partition_index
    if 0 <= number < len(topic.partitions):
        present = len(topic.partitions[number].replicas)
        if len(part.replicas) != present:
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"the partition has {present} replicas, and allow_replication_factor_change is "
                "false",
            )


def _item(topic: str, part: altering.ReassignablePartition) -> dict[str, Any]:
    nodes = None if part.replicas is None else list(part.replicas)
    return {"name": topic, "partition": part.partition_index, "nodes": nodes}


def _answer(
    part: altering.ReassignablePartition, code: ErrorCode, message: str | None
) -> altering.ReassignablePartitionResponse:
    return altering.ReassignablePartitionResponse(
        partition_index=part.partition_index, error_code=code.value, error_message=message
    )


def show(
    services: AdminServices,
    context: RequestContext,
    request: listing.ListPartitionReassignmentsRequest,
) -> Answer[listing.ListPartitionReassignmentsResponse]:
    """List the ongoing reassignments of the named partitions, or of all partitions if the list is
    null. A topic that the user may not describe is "(hidden)" in the list of all, and is otherwise
    omitted."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    shown = TopicFilter(services, context)
    found: dict[str, list[listing.OngoingPartitionReassignment]] = {}
    for topic, numbers in _wanted(services, request, shown):
        for number in sorted(numbers):
            if number < len(topic.partitions) and topic.partitions[number].former:
                name, shown_number = shown.place(topic.name, number)
                found.setdefault(name, []).append(_moving(shown_number, topic.partitions[number]))
    topics = [
        listing.OngoingTopicReassignment(name=name, partitions=x) for name, x in found.items()
    ]
    return listing.ListPartitionReassignmentsResponse(topics=topics)


def _wanted(
    services: AdminServices, request: listing.ListPartitionReassignmentsRequest, shown: TopicFilter
) -> Iterator[tuple[Topic, set[int]]]:
    image = services.image()
    if request.topics is None:
        for topic in image.topics.values():
            yield topic, set(range(len(topic.partitions)))
        return
    wanted: dict[str, set[int]] = {}
    for each in request.topics:
        wanted.setdefault(each.name, set()).update(n for n in each.partition_indexes if n >= 0)
    for name, numbers in wanted.items():
        found = image.topic(name)
        if found is not None and shown.allows(name):
            yield found, numbers


def _moving(number: int, partition: Partition) -> listing.OngoingPartitionReassignment:
    return listing.OngoingPartitionReassignment(
        partition_index=number,
        replicas=[each.node for each in partition.replicas + partition.removing],
        adding_replicas=[each.node for each in partition.adding],
        removing_replicas=[each.node for each in partition.removing],
    )
