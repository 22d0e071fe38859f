"""Manages the group coordinators of one broker, and answers the questions that partitions' leaders
have about share groups."""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.settings.kinds import FILLING, state_of
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.idle_offsets import IdleOffsets
from partitions.broker.coordinators.groups.kinds import ShareGroupKind
from partitions.broker.coordinators.groups.log_lengths import LogLengths
from partitions.broker.coordinators.groups.member_memory import MemberMemory
from partitions.broker.coordinators.groups.rewinds import Rewinds
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.runtime.coordinator_calls import CoordinatorCalls
from partitions.broker.coordinators.runtime.coordinators import (
    ID_BYTES_MAX,
    CatchUp,
    Coordinators,
    Leaders,
)
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from raftlog.cbor_schema import BOOL, Id, Int, OneOf, Text, tuple_of
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.time_slices import TimeSlices
from raftlog.types import ReplicaId

CATCH_UP_AGAIN_US = 5_000_000
"""If the metadata cannot catch up with the controller, a new coordinator retries after this time.
It is short, because until then it cannot answer for offsets of topics that it does not know."""
SHARE_GROUP_EXISTS = "share_group_exists"
SHARE_PARTITION_IS_ADDED = "share_partition_is_added"


class GroupCoordinators(Coordinators[GroupCoordinator]):
    """A group coordinator for each partition of `__consumer_offsets` that the broker leads."""

    invalid_id = ErrorCode.INVALID_GROUP_ID

    def __init__(
        self,
        reactor: Reactor,
        image: Callable[[], MetadataImage],
        catch_up: CatchUp,
        settings: Callable[[], CoordinatorSettings],
        expiry_interval_us: int,
        rewinds: Rewinds,
        lengths: LogLengths,
    ) -> None:
        """`expiry_interval_us` comes from `offsets.retention.check.interval.ms`."""
        super().__init__(CONSUMER_OFFSETS, reactor, image, expiry_interval_us)
        self._catch_up = catch_up
        self._settings = settings
        self.held = MemberMemory()
        self.rewinds = rewinds
        self._lengths = lengths
        self.request_slices = TimeSlices(reactor)
        """Shared by all requests about many groups."""

    @property
    def assignors(self) -> tuple[str, ...]:
        """Return the names of the assignors that `group.consumer.assignors` enables."""
        return self._settings().consumer_groups.assignors

    def _make(self, replica: Replica) -> GroupCoordinator:
        coordinator = GroupCoordinator(
            replica,
            self._reactor,
            self._settings,
            self.held,
            self._slices.later,
            self._name_of,
            self._id_of,
            self._image,
            self._lengths,
            self._is_being_filled,
            self._idle_offsets,
        )
        coordinator.on_loaded = partial(self._loaded, coordinator)
        return coordinator

    @only_reads
    def _name_of(self, topic_id: bytes) -> str | None:
        topic = self._image().topics.get(topic_id)
        return None if topic is None else topic.name

    @only_reads
    def _id_of(self, name: str) -> bytes | None:
        topic = self._image().topic(name)
        return None if topic is None else topic.topic_id

    @only_reads
    def _is_being_filled(self, topic: str) -> bool:
        return state_of(self._image().topic_config(topic)) is FILLING

    @only_reads
    def _idle_offsets(self) -> list[IdleOffsets]:
        return [each.idle for each in self._coordinators.values()]

    def _loaded(self, coordinator: GroupCoordinator) -> None:
        """Make a newly loaded coordinator delete the offsets of topics that were deleted while
        there was no coordinator.

        This broker's metadata must catch up first. Otherwise a new topic, which the previous
        coordinator already knew, would look deleted.
        """

        def caught_up(sure: bool) -> None:
            if sure:
                coordinator.guard.run(coordinator.know_topics)
            else:
                again_us = self._reactor.now_us() + CATCH_UP_AGAIN_US
                self._reactor.call_at(again_us, partial(self._loaded, coordinator))

        if coordinator.state is CoordinatorState.ACTIVE:
            self._catch_up(caught_up)

    def image_changed(self, delta: ImageDelta) -> None:
        """Delete all groups' offsets in the topics that the metadata change `delta` has deleted."""
        if delta.topics_deleted:
            for coordinator in self._coordinators.values():
                coordinator.guard.run(coordinator.topics_deleted)


class ShareGroupExistence:
    """Both ends of the call that asks a group's coordinator whether a share group exists.

        share_group_exists  [group]  ->  error

    A partition's leader asks before it reads for a new group. Otherwise any group id that a client
    makes up would leave share state behind.
    """

    def __init__(self, rpc: Rpc, leaders: Leaders, coordinators: GroupCoordinators) -> None:
        self._calls = CoordinatorCalls(rpc, leaders, coordinators)
        self._coordinators = coordinators
        rpc.serve(SHARE_GROUP_EXISTS, tuple_of(group_id=Text(ID_BYTES_MAX)), self._serve)

    def ask(self, group_id: str, done: Done) -> None:
        """Call `done` with NONE if there is such a share group, else with GROUP_ID_NOT_FOUND."""
        self._calls.call(group_id, SHARE_GROUP_EXISTS, [group_id], done, failed=done)

    @only_reads
    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        (group_id,) = arguments
        try:
            exists = self._coordinators.find(group_id).get(group_id, ShareGroupKind) is not None
            error = ErrorCode.NONE if exists else ErrorCode.GROUP_ID_NOT_FOUND
        except KafkaError as refused:
            error = refused.code
        on_answer(RpcAnswer(int(error)))


class AddedPartitions:
    """Asks and answers whether a partition was added after a share group first got its topic.

    share_partition_is_added  [group, topic id, partition]  ->  [error, is added]
    """

    def __init__(self, rpc: Rpc, leaders: Leaders, coordinators: GroupCoordinators) -> None:
        answer = tuple_of(error=OneOf(ErrorCode), is_added=BOOL)
        self._calls = CoordinatorCalls(rpc, leaders, coordinators, answer)
        self._coordinators = coordinators
        arguments = tuple_of(group_id=Text(ID_BYTES_MAX), topic_id=Id(16), partition=Int(0))
        rpc.serve(SHARE_PARTITION_IS_ADDED, arguments, self._serve)

    def ask(self, key: ShareKey, done: Callable[[ErrorCode, bool], None]) -> None:
        self._calls.call(
            key.group_id,
            SHARE_PARTITION_IS_ADDED,
            list(key),
            done=lambda answer: done(*answer),
            failed=lambda error: done(error, False),
        )

    @only_reads
    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        group_id, topic_id, partition = arguments
        try:
            coordinator = self._coordinators.find(group_id)
        except KafkaError as refused:
            on_answer(RpcAnswer([int(refused.code), False]))
            return
        is_added = partition >= coordinator.first_sizes(group_id).get(topic_id, inf)
        # A deposed coordinator may not know the topic.
        coordinator.confirm(lambda error: on_answer(RpcAnswer([int(error), is_added])))
