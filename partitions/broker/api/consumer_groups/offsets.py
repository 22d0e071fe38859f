"""Handles OffsetFetch (9) and OffsetDelete (47), which read and delete the committed offsets of
consumer groups.

OffsetFetch responds only after a majority has confirmed that this broker still leads the group's
partition of `__consumer_offsets`, because a deposed coordinator would return stale offsets.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import NamedTuple

from partitions.broker.api.consumer_groups.log_starts import TopicIdPartition, log_starts
from partitions.broker.api.consumer_groups.membership import find_coordinator
from partitions.broker.api.consumer_groups.offset_checks import has_partition, meant, topic_fault
from partitions.broker.api.consumer_groups.offset_commit import (
    TIMEOUT_US,
    TOPIC_ID_VERSION,
    when_written,
)
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.request_slices import ITEM_COST, RequestSlices
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.offsets import TopicPartition
from partitions.broker.coordinators.groups.records import CommittedOffset
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import offset_delete
from partitions.protocol.wire import offset_fetch as fetching
from raftlog.tasks import Call

GROUPS_VERSION = 8
"""From this version, one OffsetFetch can name several groups."""
MEMBER_VERSION = 9
"""From this version, OffsetFetch has the member's id and epoch (KIP-848)."""
TOP_ERROR_VERSION = 2
"""From this version, an OffsetFetch response has an error code for the whole request."""
NO_OFFSET = -1
METADATA_WAIT_US = 1_000_000
"""OffsetFetch waits this long for the controller to confirm the broker's metadata. It then goes by
what the broker knows, so that groups also start while there is no controller."""


_Asked = fetching.OffsetFetchRequest | fetching.OffsetFetchRequestGroup
_AskedTopic = fetching.OffsetFetchRequestTopic | fetching.OffsetFetchRequestTopics
_Result = fetching.OffsetFetchResponse | fetching.OffsetFetchResponseGroup
"""Where one group's offsets go: an entry of `groups` from version 8, before that the response."""
_NOTHING = CommittedOffset(NO_OFFSET, -1, "", -1)


# --- fetch


class _Topic(NamedTuple):
    """The partitions of one topic whose committed offsets are requested."""

    name: str
    topic_id: bytes
    partitions: Iterable[int]
    error: ErrorCode = ErrorCode.NONE


class _GroupFetch(NamedTuple):
    """One group's part of an OffsetFetch, in any version."""

    services: GroupServices
    context: RequestContext
    asked: _Asked
    result: _Result
    slices: RequestSlices
    stable: bool
    """The request's `require_stable`: an offset that was committed in a transaction that is still
    open gets UNSTABLE_OFFSET_COMMIT (KIP-447)."""

    def start(self, gather: Gather[fetching.OffsetFetchResponse]) -> None:
        """Start to fill in the group's part of the response, and make `gather` wait for it."""
        group_id = self.asked.group_id
        try:
            self.services.access.require(self.context, Operation.DESCRIBE, group_resource(group_id))
            coordinator = self.services.groups.find(group_id)
        except KafkaError as error:
            _fail(self.context, self.asked, self.result, error.code)
            return
        self.result.error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE.value
        run_part(self.context, gather, self._answer(coordinator, gather))

    async def _answer(
        self, coordinator: GroupCoordinator, gather: Gather[fetching.OffsetFetchResponse]
    ) -> None:
        """Read the committed offsets, after five waits:

        1. A majority of replicas confirms that this broker is still the group's coordinator.
        2. The broker's metadata catches up. The client may have heard from another broker that a
           topic was deleted and created again.
        3. For each partition whose log was truncated (by a forced recovery or a restore) after its
           offset was committed, its leader says where, so that the offset can be corrected.
        4. If the group begins to read a topic, the coordinator finds its empty partitions.
        5. The leaders of partitions that the group reads from their start say where that is.
        """
        error = await Call[ErrorCode](coordinator.confirm)
        starts: dict[TopicIdPartition, int] = {}
        if not error and not gather.done:
            read = coordinator.subscribed(self.asked.group_id, self._names())
            is_known = await Call[bool](partial(self._catch_up, coordinator, bool(read)))
            await self.slices.wait(len(coordinator.offsets(self.asked.group_id)))
            if is_known and not gather.done:
                # Read them here: an exception within `learn` would end the broker.
                positions = list(self._positions(coordinator))
                learn = partial(self.services.groups.rewinds.learn, positions)
                is_known = await Call[bool](partial(learn, own_epoch=coordinator.epoch))
            if read and is_known and not gather.done:
                # If its write is refused, the client's policy holds.
                await Call[ErrorCode](partial(self._begin, coordinator))
            if is_known and not gather.done:
                wanted = sorted(set(self._from_start(coordinator).values()))
                starts = await log_starts(self.services, wanted)
            error = self._readiness(coordinator, is_known=is_known)
        if gather.done:
            return
        if error := error or self._fault(coordinator):
            _fail(self.context, self.asked, self.result, error)
        else:
            self._fill(coordinator, starts)

    def _begin(self, coordinator: GroupCoordinator, done: Done) -> None:
        group_id = self.asked.group_id
        coordinator.begins_to_read(group_id, coordinator.subscribed(group_id, self._names()), done)

    def _catch_up(
        self, coordinator: GroupCoordinator, is_reading: bool, done: Callable[[bool], None]
    ) -> None:
        """Wait for up-to-date metadata, and call `done` with False if it is known to be behind."""
        group_id = self.asked.group_id
        if not (is_reading or coordinator.begun_topics(group_id) or coordinator.offsets(group_id)):
            done(True)
            return
        services, waiting = self.services, [done]

        def ended(is_current: bool = False) -> None:
            if waiting:
                timeout.cancel()
                waiting.pop()(is_current or not services.is_metadata_behind())

        timeout = services.timeouts.add(services.reactor.now_us() + METADATA_WAIT_US, ended)
        services.catch_up(ended)

    def _readiness(self, coordinator: GroupCoordinator, *, is_known: bool) -> ErrorCode:
        """Return the error that makes the client try again, or NONE.

        A new coordinator may not know yet if an offset is of a deleted topic, or of a new one.
        Either guess could make the consumer skip records.
        """
        if coordinator.state is not CoordinatorState.ACTIVE:
            return ErrorCode.NOT_COORDINATOR
        is_unsure = not coordinator.knows_topics and any(
            coordinator.is_of_deleted_topic(topic, offset)
            for (topic, _), offset in self._stored(coordinator)
        )
        return (
            ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if is_unsure or not is_known else ErrorCode.NONE
        )

    def _fault(self, coordinator: GroupCoordinator) -> ErrorCode:
        """Validate the member's id and epoch, if the request has them. Administration tools send
        none."""
        asked, group = self.asked, coordinator.groups.get(self.asked.group_id)
        if group is None or isinstance(asked, fetching.OffsetFetchRequest):
            return ErrorCode.NONE
        if self.context.api_version < MEMBER_VERSION or (
            not asked.member_id and asked.member_epoch < 0
        ):
            return ErrorCode.NONE
        return group.check_fetch(asked.member_id or "", asked.member_epoch)

    def _positions(self, coordinator: GroupCoordinator) -> Iterator[tuple[int, int | None]]:
        """For each requested partition in which the consumer group has a committed offset, yield
        the partition's Raft group id and the leader epoch that the broker stored with that offset.

        That epoch shows whether the log has been truncated since the commit, by a forced recovery
        (after the loss of a majority of replicas) or by a restore from backup.
        """
        rewinds = self.services.groups.rewinds
        for partition, offset in self._current(coordinator).items():
            yield rewinds.group_of(*partition), rewinds.epoch_of(offset)

    def _current(self, coordinator: GroupCoordinator) -> dict[TopicPartition, CommittedOffset]:
        """Return the requested offsets, without those of deleted topics."""
        return {
            partition: offset
            for partition, offset in self._stored(coordinator)
            if not coordinator.is_of_deleted_topic(partition[0], offset)
        }

    def _stored(
        self, coordinator: GroupCoordinator
    ) -> Iterator[tuple[TopicPartition, CommittedOffset]]:
        offsets = coordinator.offsets(self.asked.group_id)
        partitions: Iterable[TopicPartition] = offsets
        if self.asked.topics is not None:
            partitions = (
                (name, index)
                for topic in self.asked.topics
                for name in [meant(self.services, topic.name, self._id_of(topic))[0]]
                for index in topic.partition_indexes
            )
        for partition in partitions:
            if partition in offsets:
                yield partition, offsets[partition]

    def _names(self) -> list[str]:
        """Return the name of each topic in the request."""
        return [meant(self.services, x.name, self._id_of(x))[0] for x in self.asked.topics or ()]

    def _from_start(self, coordinator: GroupCoordinator) -> dict[TopicPartition, TopicIdPartition]:
        """Return those of the named partitions in which the group has no commit, and starts at the
        log start offset."""
        found, offsets = {}, coordinator.offsets(self.asked.group_id)
        for asked in self.asked.topics or ():
            name = meant(self.services, asked.name, self._id_of(asked))[0]
            topic = self.services.image().topic(name)
            mask = coordinator.from_start(self.asked.group_id, name)
            if topic is None or not mask:
                continue
            for index in asked.partition_indexes:
                if index >= 0 and mask >> index & 1:
                    stored = offsets.get((name, index), _NOTHING)
                    if stored.offset < 0 or coordinator.is_of_deleted_topic(name, stored):
                        found[name, index] = topic.topic_id, index
        return found

    def _id_of(self, topic: _AskedTopic) -> bytes | None:
        by_id = self.context.api_version >= TOPIC_ID_VERSION
        if by_id and isinstance(topic, fetching.OffsetFetchRequestTopics):
            return topic.topic_id
        return None

    def _corrected(self, partition: TopicPartition, stored: CommittedOffset) -> CommittedOffset:
        """Return the committed offset to report to the client: `stored`, or a corrected one if a
        forced recovery or a restore from backup has truncated the partition's log since the commit.

        A corrected offset has no leader epoch (-1). The stored epoch dates from before the
        truncation, and some clients would commit it again with all their later offsets.
        """
        rewinds = self.services.groups.rewinds
        group, epoch = rewinds.group_of(*partition), rewinds.epoch_of(stored)
        if not rewinds.is_outdated(group, epoch):
            return stored
        offset = rewinds.corrected(group, epoch, stored.offset)
        return stored._replace(offset=offset, leader_epoch=-1) if rewinds.knows(group) else stored

    def _fill(self, coordinator: GroupCoordinator, starts: dict[TopicIdPartition, int]) -> None:
        """Write the consumer group's committed offsets into its part of the OffsetFetch response:
        those of the requested partitions, or all of them if the request names no topics.

        Where the group reads a partition from its start, the offset is that of `starts`.
        """
        group_id, result = self.asked.group_id, self.result
        offsets, from_start = self._current(coordinator), self._from_start(coordinator)

        def parts[
            P: (fetching.OffsetFetchResponsePartition, fetching.OffsetFetchResponsePartitions)
        ](make: type[P], topic: _Topic) -> list[P]:
            found = []
            for index in topic.partitions:
                partition, error = (topic.name, index), topic.error
                if not error and self.stable and coordinator.is_unstable(group_id, partition):
                    error = ErrorCode.UNSTABLE_OFFSET_COMMIT
                offset = (
                    self._corrected(partition, offsets[partition])
                    if partition in offsets
                    else _NOTHING
                )
                if partition in from_start:
                    offset = _NOTHING._replace(offset=starts.get(from_start[partition], 0))
                found.append(_part(make, index, error, offset))
            return found

        topics = self._all(offsets) if self.asked.topics is None else self._wanted()
        result.error_code = 0
        if isinstance(result, fetching.OffsetFetchResponse):
            old = partial(parts, fetching.OffsetFetchResponsePartition)
            result.topics = [
                fetching.OffsetFetchResponseTopic(name=t.name, partitions=old(t)) for t in topics
            ]
        else:
            new = partial(parts, fetching.OffsetFetchResponsePartitions)
            result.topics = [
                fetching.OffsetFetchResponseTopics(
                    name=t.name, topic_id=t.topic_id, partitions=new(t)
                )
                for t in topics
            ]

    def _all(self, topic_partitions: Iterable[TopicPartition]) -> Iterator[_Topic]:
        """Group the partitions by topic, leaving out topics that the client may not describe, and
        deleted topics if the response needs topic ids."""
        services, context = self.services, self.context
        names: dict[str, list[int]] = {}
        for name, partition in topic_partitions:
            names.setdefault(name, []).append(partition)
        for name, partitions in sorted(names.items()):
            topic = services.image().topic(name)
            allowed = services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(name))
            if allowed and (topic is not None or context.api_version < TOPIC_ID_VERSION):
                yield _Topic(name, b"" if topic is None else topic.topic_id, sorted(partitions))

    def _wanted(self) -> Iterator[_Topic]:
        """Yield the topics that the OffsetFetch names, without duplicate partitions. Duplicates
        could make the response very large, since the metadata string of a committed offset may be
        long."""
        services, context = self.services, self.context
        by_id = context.api_version >= TOPIC_ID_VERSION
        once: dict[tuple[str, bytes], dict[int, None]] = {}
        for asked in self.asked.topics or ():
            key = (
                asked.name,
                asked.topic_id if isinstance(asked, fetching.OffsetFetchRequestTopics) else b"",
            )
            once.setdefault(key, {}).update(dict.fromkeys(asked.partition_indexes))
        for (said, topic_id), partitions in once.items():
            name, _, error = meant(services, said, topic_id if by_id else None)
            error = error or topic_fault(services, context, name, Operation.DESCRIBE)
            yield _Topic(name, topic_id, partitions, error)


def _part[P: (fetching.OffsetFetchResponsePartition, fetching.OffsetFetchResponsePartitions)](
    make: type[P], index: int, error: ErrorCode, offset: CommittedOffset = _NOTHING
) -> P:
    offset = _NOTHING if error else offset
    return make(
        partition_index=index,
        committed_offset=offset.offset,
        committed_leader_epoch=offset.leader_epoch,
        metadata=offset.metadata,
        error_code=error.value,
    )


def _fail(context: RequestContext, asked: _Asked, result: _Result, error: ErrorCode) -> None:
    """Write an error into a group's result. Versions without a top-level error code get it on every
    partition."""
    result.error_code = error.value
    if context.api_version < TOP_ERROR_VERSION and isinstance(result, fetching.OffsetFetchResponse):
        part = partial(_part, fetching.OffsetFetchResponsePartition, error=error)
        result.topics = [
            fetching.OffsetFetchResponseTopic(
                name=topic.name, partitions=[part(index) for index in topic.partition_indexes]
            )
            for topic in asked.topics or ()
        ]


def fetch(
    services: GroupServices, context: RequestContext, request: fetching.OffsetFetchRequest
) -> Answer[fetching.OffsetFetchResponse]:
    """Handle OffsetFetch, which returns the committed offsets of groups. A group that is named
    twice gets one result."""
    gather: Gather[fetching.OffsetFetchResponse] = Gather()
    slices = RequestSlices(services.groups.request_slices, context, gather)
    response = fetching.OffsetFetchResponse()
    if context.api_version < GROUPS_VERSION:
        _GroupFetch(services, context, request, response, slices, request.require_stable).start(
            gather
        )
    groups = {group.group_id: group for group in request.groups}
    response.groups = [
        fetching.OffsetFetchResponseGroup(
            group_id=name, error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE.value
        )
        for name in groups
    ]
    for asked, result in zip(groups.values(), response.groups, strict=True):
        one = _GroupFetch(services, context, asked, result, slices, request.require_stable)
        slices.run(ITEM_COST, partial(one.start, gather))
    return gather.start(response, services.timeouts, context.received_us + TIMEOUT_US)


def refuse_fetch(
    context: RequestContext, request: fetching.OffsetFetchRequest, error: KafkaError
) -> fetching.OffsetFetchResponse:
    """Build a response in which every requested group has this error."""
    response = fetching.OffsetFetchResponse(
        groups=[
            fetching.OffsetFetchResponseGroup(group_id=group.group_id, error_code=error.code.value)
            for group in request.groups
        ]
    )
    if context.api_version < GROUPS_VERSION:
        _fail(context, request, response, error.code)
    return response


# --- delete


def delete(
    services: GroupServices, context: RequestContext, request: offset_delete.OffsetDeleteRequest
) -> Answer[offset_delete.OffsetDeleteResponse]:
    """Handle OffsetDelete, which deletes a consumer group's committed and pending offsets, except
    in topics that its members subscribe to."""
    group_id = request.group_id
    coordinator = find_coordinator(services, context, group_id, Operation.DELETE)
    in_use = _topics_in_use(coordinator, group_id)
    topics, partitions, answers = [], dict[TopicPartition, None](), []
    for asked in request.topics:
        fault = topic_fault(services, context, asked.name)
        refusal = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if asked.name in in_use else ErrorCode.NONE
        topic = services.image().topic(asked.name)
        parts, from_start = [], coordinator.from_start(group_id, asked.name)
        for part in asked.partitions:
            index = part.partition_index
            known = has_partition(topic, index)
            error = fault or (refusal if known else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            answer = offset_delete.OffsetDeleteResponsePartition(
                partition_index=index, error_code=error.value
            )
            parts.append(answer)
            if error is ErrorCode.NONE:
                answers.append(answer)
                key = asked.name, index
                if (
                    key in coordinator.offsets(group_id)
                    or coordinator.is_unstable(group_id, key)
                    or from_start >> index & 1
                ):
                    partitions[key] = None
        topics.append(offset_delete.OffsetDeleteResponseTopic(name=asked.name, partitions=parts))

    def begin(done: Done) -> None:
        def settled(error: ErrorCode) -> None:
            deleted = [f"offset:{group_id} {topic}-{partition}" for topic, partition in partitions]
            services.access.audit.changed(context, [(each, error.name) for each in deleted])
            done(error)

        if partitions:
            coordinator.delete_offsets(group_id, list(partitions), guarded(context, settled))
        else:  # only a confirmed leader knows that there is nothing to delete
            coordinator.confirm(guarded(context, settled))

    response = offset_delete.OffsetDeleteResponse(topics=topics)
    return when_written(services, context, begin, answers, response)


def _topics_in_use(coordinator: GroupCoordinator, group_id: str) -> frozenset[str]:
    """Return the topics that the group's members subscribe to. Raise KafkaError if none of the
    group's offsets may be deleted."""
    group = coordinator.find(group_id)
    if group is None:
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no group {group_id}")
    if not group.has_offsets:
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"{group_id} is a {group.name} group")
    in_use = group.machine.topics
    if in_use is None:
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, f"group {group_id} has members")
    return in_use
