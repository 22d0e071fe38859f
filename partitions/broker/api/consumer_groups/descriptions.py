"""Describes groups for operators, with one handler for consumer, share and streams groups."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any

from metadata.cluster.image import MetadataImage
from partitions.broker.api.consumer_groups.offset_commit import TIMEOUT_US
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.authorization import refusal
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.request_slices import ITEM_COST, RequestSlices
from partitions.broker.coordinators.groups.assigned.members import Assignment, by_topic
from partitions.broker.coordinators.groups.kinds import Assigned
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError

DESCRIBED_BYTES_MAX = 16 * 1024 * 1024
"""A response that describes groups holds about this many bytes of members' metadata and assignments
at most. The last group that is described may exceed the limit."""

_Request = (
    wire.consumer_group_describe.ConsumerGroupDescribeRequest
    | wire.share_group_describe.ShareGroupDescribeRequest
    | wire.streams_group_describe.StreamsGroupDescribeRequest
)
_Group = (
    wire.consumer_group_describe.DescribedGroup
    | wire.share_group_describe.DescribedGroup
    | wire.streams_group_describe.DescribedGroup
)


def describe_each[E: _Group | wire.describe_groups.DescribedGroup, R](
    services: GroupServices,
    context: RequestContext,
    group_ids: Iterable[str],
    describe: Callable[[str], tuple[E, int]],
    not_described: Callable[[str, KafkaError], E],
    respond: Callable[[list[E]], R],
    *,
    operations: bool,
    may_be_unnamed: bool = False,
) -> Answer[R]:
    """Respond with a description or an error for each distinct group id.

    `describe` returns a group's description and the approximate size of its members in bytes. With
    `operations`, each description also lists what the client may do with the group.
    `may_be_unnamed` allows the empty group id, with which old clients commit offsets.
    """
    gather = Gather[R]()
    slices = RequestSlices(services.groups.request_slices, context, gather)
    late = KafkaError(
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        "the request has timed out: ask again for this group",
    )
    groups = [not_described(group_id, late) for group_id in dict.fromkeys(group_ids)]
    size = 0

    def fill_in(position: int) -> None:
        nonlocal size
        if gather.done:
            return
        group_id = groups[position].group_id
        try:
            services.access.require(context, Operation.DESCRIBE, group_resource(group_id))
            if not group_id and not may_be_unnamed:
                raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
            if size > DESCRIBED_BYTES_MAX:
                text = "the response has too many members already: ask again for this group"
                raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, text)
            group, members_size = describe(group_id)
        except KafkaError as error:
            groups[position] = not_described(group_id, error)
            return
        slices.spent += ITEM_COST * len(group.members)
        size += members_size
        if operations:
            group.authorized_operations = services.access.operations_on_group(context, group_id)
        groups[position] = group

    for position in range(len(groups)):
        slices.run(ITEM_COST, partial(fill_in, position))
    return gather.start(respond(groups), services.timeouts, context.received_us + TIMEOUT_US)


@dataclass(frozen=True, slots=True)
class Descriptions[G: Assigned[Any, Any], D: _Group, R]:
    """Handles the describe request for one kind of group: consumer, share or streams."""

    kind: type[G]
    empty: Callable[[], D]
    own_fields: Callable[[MetadataImage, G], D]
    """Builds a description with the members and the other fields specific to the kind of group."""
    response: Callable[[list[D]], R]

    def handle(
        self, services: GroupServices, context: RequestContext, request: _Request
    ) -> Answer[R]:
        """Describe the groups. Each also needs DESCRIBE on all topics that it refers to by name."""

        def describe(group_id: str) -> tuple[D, int]:
            group = services.groups.find(group_id).get(group_id, self.kind)
            if group is None:
                raise self.kind.missing(group_id)
            machine = group.machine
            for topic in map(topic_resource, sorted(machine.named_topics)):
                if not services.access.is_allowed(context, Operation.DESCRIBE, topic):
                    raise refusal(Operation.DESCRIBE, topic)
            found = self.own_fields(services.image(), group)
            found.group_id, found.group_state = group_id, machine.state
            found.group_epoch, found.assignment_epoch = machine.epoch, machine.target_epoch
            return found, machine.held_bytes

        ids, operations = request.group_ids, request.include_authorized_operations
        return describe_each(
            services, context, ids, describe, self._failed, self.response, operations=operations
        )

    def refuse(self, context: RequestContext, request: _Request, error: KafkaError) -> R:
        """Build a response in which every requested group has this error."""
        return self.response([self._failed(one, error) for one in dict.fromkeys(request.group_ids)])

    def _failed(self, group_id: str, error: KafkaError) -> D:
        group = self.empty()
        group.group_id = group_id
        group.error_code, group.error_message = error.code.value, error.message
        return group


def with_names(image: MetadataImage, assignment: Assignment) -> list[tuple[bytes, str, list[int]]]:
    """Return the id, the name and the partitions of each assigned topic that still exists."""
    topics, found = image.topics, by_topic(assignment).items()
    return [(one, topics[one].name, partitions) for one, partitions in found if one in topics]
