"""Handles DescribeShareGroupOffsets (90), AlterShareGroupOffsets (91) and DeleteShareGroupOffsets
(92), with which operators see and change the progress of share groups.

Each partition's state is kept by its share coordinator, which may be any broker. Offsets can be
changed only while the group has no members. To compute the lag, the partitions' leaders are asked
for their high watermarks.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial

from metadata.cluster.image import Topic
from partitions.broker.api.consumer_groups.log_starts import by_leader, log_starts
from partitions.broker.api.consumer_groups.membership import VisibleTopics, find_coordinator
from partitions.broker.api.consumer_groups.offset_checks import topic_fault
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.request_slices import ITEM_COST, RequestSlices
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.kinds import ShareGroupKind
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.share.leader import AGAIN_US, NOT_READY
from partitions.broker.coordinators.groups.share.state_coordinators import ShareProgress
from partitions.broker.coordinators.groups.share.state_records import NO_EPOCH, NO_OFFSET, ShareKey
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.replicas.watermark_calls import UNKNOWN, ask_watermarks
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_share_group_offsets as altering
from partitions.protocol.wire import delete_share_group_offsets as deleting
from partitions.protocol.wire import describe_share_group_offsets as describing
from raftlog.tasks import Call
from raftlog.time_slices import call_after_sockets

TIMEOUT_US = 10_000_000
PARTITIONS_MAX = 10_000
ASKED_AT_ONCE_MAX = 10
"""A DescribeShareGroupOffsets request queries at most this many share groups at a time, because
every share coordinator is asked about each of them."""
NO_TOPIC_ID = bytes(16)
_Group = describing.DescribeShareGroupOffsetsResponseGroup
_Topic = describing.DescribeShareGroupOffsetsResponseTopic
_Part = describing.DescribeShareGroupOffsetsResponsePartition
_Wanted = describing.DescribeShareGroupOffsetsRequestGroup
_Result = (
    altering.AlterShareGroupOffsetsResponsePartition | deleting.DeleteShareGroupOffsetsResponseTopic
)
States = dict[ShareKey, ShareProgress]
Ends = dict[int, int]
"""The high watermarks that the leaders have reported, by Raft group."""


# --- describe


def describe(
    services: ShareServices,
    context: RequestContext,
    request: describing.DescribeShareGroupOffsetsRequest,
) -> Answer[describing.DescribeShareGroupOffsetsResponse]:
    """Handle DescribeShareGroupOffsets. Report each share group's start offset and lag in the
    requested partitions or, if none are named, in all partitions that the group has read."""
    gather: Gather[describing.DescribeShareGroupOffsetsResponse] = Gather()
    groups, waiting = [], deque[tuple[_Wanted, _Group, Mapping[bytes, int]]]()

    async def describe_waiting() -> None:
        while waiting and not gather.done:
            await _describe_group(services, context, *waiting.popleft())
            if waiting:  # The answers may have come at once: let other work run.
                await Call[None](
                    lambda done: call_after_sockets(services.reactor, partial(done, None))
                )

    for wanted in request.groups:
        group = _Group(group_id=wanted.group_id, error_code=ErrorCode.REQUEST_TIMED_OUT.value)
        groups.append(group)
        try:
            services.access.require(context, Operation.DESCRIBE, group_resource(wanted.group_id))
            first_sizes = services.groups.find(wanted.group_id).first_sizes(wanted.group_id)
        except KafkaError as error:
            group.error_code, group.error_message = error.code.value, error.message
            continue
        waiting.append((wanted, group, first_sizes))
    for _ in range(min(ASKED_AT_ONCE_MAX, len(waiting))):
        run_part(context, gather, describe_waiting())
    body = describing.DescribeShareGroupOffsetsResponse(groups=groups)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


async def _describe_group(
    services: ShareServices,
    context: RequestContext,
    wanted: _Wanted,
    group: _Group,
    first_sizes: Mapping[bytes, int],
) -> None:
    ask = partial(services.share_groups.states.of_group, wanted.group_id)
    error, states = await Call[tuple[ErrorCode, States]](
        lambda done: ask(lambda error, states: done((error, states)))
    )
    states |= await _unread_added_partitions(services, wanted.group_id, first_sizes, states)
    rewinds = services.groups.rewinds
    positions = [
        (rewinds.group_of(key.topic_id, key.partition), max(each.leader_epoch, 0))
        for key, each in states.items()
    ]
    if not await Call[bool](partial(rewinds.learn, positions)):
        error = error or ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    leaders = by_leader(services, [key[1:] for key in states])
    ends = await Call[Ends](partial(ask_watermarks, services.rpc, leaders))
    group.error_code = error.value
    if error is ErrorCode.NONE:
        describe_topics = _all_topics if wanted.topics is None else _named_topics
        group.topics = describe_topics(services, context, wanted, states, ends)


async def _unread_added_partitions(
    services: ShareServices, group_id: str, first_sizes: Mapping[bytes, int], states: States
) -> States:
    """Return where the group will start in added partitions that no member has fetched yet.

    Their records count as lag, and a backup or a mirror must carry these offsets to its target.
    """
    topics, unread = services.image().topics, list[ShareKey]()
    for topic_id, first_size in first_sizes.items():
        if topic_id not in topics:
            continue
        for number in range(first_size, len(topics[topic_id].partitions)):
            key = ShareKey(group_id, topic_id, number)
            if key not in states or states[key].start == NO_OFFSET:
                unread.append(key)
    starts = await log_starts(services, [key[1:] for key in unread])
    return {key: ShareProgress(starts[key[1:]], 0, NO_EPOCH) for key in unread}


def _all_topics(
    services: ShareServices, context: RequestContext, wanted: _Wanted, states: States, ends: Ends
) -> list[_Topic]:
    image, numbers = services.image(), dict[bytes, list[int]]()
    for key in sorted(states):
        numbers.setdefault(key.topic_id, []).append(key.partition)
    topics = [image.topics[topic_id] for topic_id in numbers if topic_id in image.topics]
    return [
        _topic(services, wanted.group_id, topic, numbers[topic.topic_id], states, ends)
        for topic in topics
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(topic.name))
    ]


def _named_topics(
    services: ShareServices, context: RequestContext, wanted: _Wanted, states: States, ends: Ends
) -> list[_Topic]:
    found = []
    for each in wanted.topics or ():
        error = topic_fault(services, context, each.topic_name, Operation.DESCRIBE)
        topic = services.image().topic(each.topic_name)
        if topic is not None and error is ErrorCode.NONE:
            found.append(_topic(services, wanted.group_id, topic, each.partitions, states, ends))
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
    services: ShareServices,
    group_id: str,
    topic: Topic,
    numbers: Sequence[int],
    states: States,
    ends: Ends,
) -> _Topic:
    parts = []
    for number in numbers:
        unknown = ShareProgress(NO_OFFSET, 0, NO_EPOCH)
        start, done, epoch = states.get(ShareKey(group_id, topic.topic_id, number), unknown)
        replica = services.partitions.replica(topic.topic_id, number)
        end = replica.high_watermark if replica is not None and replica.is_leader else UNKNOWN
        if 0 <= number < len(topic.partitions):
            group = topic.partitions[number].group
            end = max(end, ends.get(group, UNKNOWN))
            # If the partition was rewound since the state was stored, the progress shrinks to what
            # has survived.
            reached = services.groups.rewinds.corrected(group, max(epoch, 0), start + done)
            start, done = min(start, reached), max(0, reached - start)
        lag = -1 if end == UNKNOWN or start == NO_OFFSET else max(0, end - start - done)
        parts.append(_Part(partition_index=number, start_offset=start, leader_epoch=epoch, lag=lag))
    return _Topic(topic_name=topic.name, topic_id=topic.topic_id, partitions=parts)


def refuse_describe(
    context: RequestContext, request: describing.DescribeShareGroupOffsetsRequest, error: KafkaError
) -> describing.DescribeShareGroupOffsetsResponse:
    """Build a response in which every requested group has this error."""
    return describing.DescribeShareGroupOffsetsResponse(
        groups=[
            _Group(
                group_id=group.group_id,
                error_code=error.code.value,
                error_message=error.message,
            )
            for group in request.groups
        ]
    )


# --- alter and delete


class _Change[R]:
    """One request that alters or deletes a share group's offsets.

    It starts only when `__share_group_state` exists and this broker's metadata is up to date,
    because a topic may have been created again under the same name, or have gained partitions.
    """

    def __init__(self, services: ShareServices, context: RequestContext, group_id: str) -> None:
        self._services = services
        self._context = context
        self._group_id = group_id
        self._gather = Gather[R]()
        self._gather.expect()
        self.slices = RequestSlices(services.groups.request_slices, context, self._gather)

    def prepare(
        self, update: Callable[[ShareGroup], None], begin: Done, error: ErrorCode = ErrorCode.NONE
    ) -> None:
        """Create `__share_group_state` if necessary, and bring the metadata up to date.

        Then let `update` change which topics the group knows, and commit that before any offset
        changes. In the other order, a crash after a deletion would make the group read its added
        partitions again. `begin` gets NONE, the error of a step, or at once `error` if that is set.
        """
        services = self._services

        def prepared(error: ErrorCode) -> None:
            if not self._gather.done:
                begin(error)
            self._gather.arrived()

        def update_group(done: Done) -> None:
            services.groups.find(self._group_id).change_share_group(self._group_id, update, done)

        def caught_up(sure: bool) -> None:
            if sure and not self._gather.done:
                self.write(update_group, prepared)
            else:
                prepared(ErrorCode.COORDINATOR_NOT_AVAILABLE)

        if error:
            prepared(error)
        else:
            go_on = guarded(self._context, caught_up)
            services.share_state_topic.ensure(lambda: services.catch_up(go_on))

    def run(self, work: Coroutine[object, None, None]) -> None:
        """Make the response wait for `work`."""
        run_part(self._context, self._gather, work)

    def answer(self, body: R) -> Answer[R]:
        """Return the possibly pending response to a request that alters or deletes share group
        offsets. `body` is sent once all its topics or partitions have their results, or at the
        timeout."""
        due_us = self._context.received_us + TIMEOUT_US
        return self._gather.start(body, self._services.timeouts, due_us)

    def expect(self, answer: _Result, place: str) -> Done:
        """Make the response wait for the change of one topic or partition, and return the callback
        that takes that change's error code.

        The callback writes the code into `answer`, and records the change in the audit log, even if
        the request has timed out. `place` names the topic or partition for the audit log.
        """
        subject = f"offset:{self._group_id} {place}"

        def told(error: ErrorCode) -> None:
            self._services.access.audit.changed(self._context, [(subject, error.name)])
            answer.error_code = error.value
            self._gather.arrived()

        self._gather.expect()
        return told

    def write(self, change: Callable[[Done], None], done: Done) -> None:
        """Run `change`, which writes a share group's offsets, if the group still has no members,
        and call `done` with the error code.

        Retry while the share coordinator is not ready, as happens when `__share_group_state` was
        just created.
        """
        reactor = self._services.reactor

        def written(error: ErrorCode) -> None:
            again_us = reactor.now_us() + AGAIN_US
            if error in NOT_READY and again_us + AGAIN_US < self._context.received_us + TIMEOUT_US:
                reactor.call_at(again_us, guarded(self._context, partial(self.write, change, done)))
            else:
                done(error)

        try:
            _check_empty(self._services.groups.find(self._group_id), self._group_id)
        except KafkaError as refused:
            done(refused.code)
        else:
            change(guarded(self._context, written))


def alter(
    services: ShareServices,
    context: RequestContext,
    request: altering.AlterShareGroupOffsetsRequest,
) -> Answer[altering.AlterShareGroupOffsetsResponse]:
    """Set the offsets at which the share group continues. The group is created if it does not
    exist."""
    group_id = request.group_id
    coordinator = find_coordinator(services, context, group_id, Operation.READ)
    _check_empty(coordinator, group_id)
    if sum(len(topic.partitions) for topic in request.topics) > PARTITIONS_MAX:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"one request may alter {PARTITIONS_MAX} partitions at most"
        )
    answers = [_not_altered(wanted) for wanted in request.topics]
    change = _Change[altering.AlterShareGroupOffsetsResponse](services, context, group_id)

    def begin(error: ErrorCode) -> None:
        services.queue_reports.check(group_id)
        for wanted, answer in zip(request.topics, answers, strict=True):
            topic, refused = _readable(services, context, wanted.topic_name)
            answer.topic_id = NO_TOPIC_ID if topic is None else topic.topic_id
            for each, part in zip(wanted.partitions, answer.partitions, strict=True):
                done = change.expect(part, f"{wanted.topic_name}-{each.partition_index}")
                if topic is None or error or (refused := _fault(topic, each)):
                    done(error or refused)
                    continue
                key = ShareKey(group_id, topic.topic_id, each.partition_index)
                begin_at = services.share_groups.states.begin_at
                write = partial(change.write, partial(begin_at, key, each.start_offset), done)
                change.slices.run(ITEM_COST, write)

    def remember(group: ShareGroup) -> None:
        group.remember_topics(_sizes(services, context, [each.topic_name for each in answers]))

    prepare = guarded(context, partial(change.prepare, remember, begin))
    coordinator.create(ShareGroupKind, group_id, VisibleTopics(services, context), prepare)
    return change.answer(altering.AlterShareGroupOffsetsResponse(responses=answers))


def _not_altered(
    wanted: altering.AlterShareGroupOffsetsRequestTopic,
) -> altering.AlterShareGroupOffsetsResponseTopic:
    parts = [
        altering.AlterShareGroupOffsetsResponsePartition(
            partition_index=each.partition_index, error_code=ErrorCode.REQUEST_TIMED_OUT.value
        )
        for each in wanted.partitions
    ]
    return altering.AlterShareGroupOffsetsResponseTopic(
        topic_name=wanted.topic_name, topic_id=NO_TOPIC_ID, partitions=parts
    )


def _fault(topic: Topic, wanted: altering.AlterShareGroupOffsetsRequestPartition) -> ErrorCode:
    if not 0 <= wanted.partition_index < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.INVALID_REQUEST if wanted.start_offset < 0 else ErrorCode.NONE


def _check_empty(coordinator: GroupCoordinator, group_id: str) -> None:
    group = coordinator.get(group_id, ShareGroupKind)
    if group is not None and group.machine.members:
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "the group has members: stop them first")


def _readable(
    services: ShareServices, context: RequestContext, name: str
) -> tuple[Topic | None, ErrorCode]:
    """Look up a topic that the client must be allowed to read.

    Return the topic, or None if it is missing or forbidden, together with the error code to report
    in the case of None.
    """
    if error := topic_fault(services, context, name):
        return None, error
    return services.image().topic(name), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _sizes(services: ShareServices, context: RequestContext, names: list[str]) -> dict[bytes, int]:
    """Return the partition counts, by topic id, of the named topics that the client may read."""
    topics = [_readable(services, context, name)[0] for name in names]
    return {topic.topic_id: len(topic.partitions) for topic in topics if topic is not None}


def delete(
    services: ShareServices,
    context: RequestContext,
    request: deleting.DeleteShareGroupOffsetsRequest,
) -> Answer[deleting.DeleteShareGroupOffsetsResponse]:
    """Delete the share group's state for the named topics. If it reads them again, it starts like a
    new group."""
    coordinator = find_coordinator(services, context, request.group_id, Operation.DELETE)
    queues = services.queue_reports
    has_group = coordinator.get(request.group_id, ShareGroupKind) is not None
    if not (has_group or queues.has_topics(request.group_id)):
        raise ShareGroupKind.missing(request.group_id)
    _check_empty(coordinator, request.group_id)
    answers = [
        deleting.DeleteShareGroupOffsetsResponseTopic(
            topic_name=name, topic_id=NO_TOPIC_ID, error_code=ErrorCode.REQUEST_TIMED_OUT.value
        )
        for name in dict.fromkeys([topic.topic_name for topic in request.topics])
    ]
    change = _Change[deleting.DeleteShareGroupOffsetsResponse](services, context, request.group_id)

    async def end_queue(topic_id: bytes, done: Done, error: ErrorCode) -> None:
        done(error or await queues.end(request.group_id, [topic_id]))

    def deleted(topic_id: bytes, done: Done, error: ErrorCode) -> None:
        change.run(end_queue(topic_id, done, error))

    def begin(error: ErrorCode) -> None:
        if error is ErrorCode.GROUP_ID_NOT_FOUND and not has_group:
            error = ErrorCode.NONE  # It is a queue that no worker has joined yet.
        for answer in answers:
            topic, refused = _readable(services, context, answer.topic_name)
            done = change.expect(answer, answer.topic_name)
            if topic is None or error:
                done(error or refused)
                continue
            answer.topic_id, numbers = topic.topic_id, range(len(topic.partitions))
            keys = [ShareKey(request.group_id, topic.topic_id, number) for number in numbers]
            delete_each = partial(services.share_groups.states.delete_each, keys)
            then = partial(deleted, topic.topic_id, done)
            change.slices.run(ITEM_COST * len(keys), partial(change.write, delete_each, then))

    def forget(group: ShareGroup) -> None:
        group.forget_topics(_sizes(services, context, [each.topic_name for each in answers]))

    change.prepare(forget, begin)
    return change.answer(deleting.DeleteShareGroupOffsetsResponse(responses=answers))
