"""Manages the share coordinators of one broker, and calls those of other brokers.

Brokers send share coordinators these internal RPCs, shown with their arguments:

    read_share_state    [group, topic id, partition, leader epoch]
    read_rewound_state  [group, topic id, partition, leader epoch, truncation points]
    show_share_state    [group, topic id, partition]
    write_share_state   [group, topic id, partition, state]
    update_share_state  [group, topic id, partition, changes of the state]
    begin_share_group   [group, topic id, partition, offset]
    delete_share_state  [group, topic id, partition]

All return [error, state], with the state encoded like the log's records. The first three always
fill it in. A write or an update does if the coordinator has restarted the snapshot epoch, so that
the leader can go on with the new epochs. `read_rewound_state` is the read for a partition whose log
a forced recovery or a restore from backup has truncated.

    list_share_states   [group]  ->  [error, [[topic id, partition, progress], ...]]

With this call, each broker lists the group's states that its own coordinators keep.

    write_missing_dead_letters  [group, topic id, partition]

A coordinator sends this reminder to the partition's leader if failed records still wait for the
dead-letter topic. It is needed because a new leader does not load a group that has no members.
"""

from base64 import urlsafe_b64encode
from collections.abc import Callable, Container, Sequence
from functools import partial
from typing import Any, NamedTuple

from metadata.cluster.feature_levels import SHARE_UPDATES
from metadata.cluster.image import MetadataImage
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.rewinds import HISTORIES, Rewinds
from partitions.broker.coordinators.groups.share.state_coordinator import (
    OnSnapshot,
    ShareStateCoordinator,
)
from partitions.broker.coordinators.groups.share.state_records import (
    ShareKey,
    ShareSnapshot,
    decode_value,
    encode_value,
)
from partitions.broker.coordinators.runtime.coordinator_calls import TIMEOUT_US, CoordinatorCalls
from partitions.broker.coordinators.runtime.coordinators import (
    ID_BYTES_MAX,
    CatchUp,
    Coordinators,
    Leaders,
)
from partitions.broker.coordinators.runtime.state import BadRecord, Done
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.histories import LogHistory, is_later_history
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from raftlog.cbor_schema import (
    Bytes,
    CborSchema,
    Id,
    Int,
    Items,
    Maybe,
    OneOf,
    SchemaError,
    Struct,
    Text,
    tuple_of,
)
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

EXPIRE_US = 600_000_000
"""Share coordinators look for the states of deleted topics at this interval."""
STATE_BYTES_MAX = 1024 * 1024
REMIND = "write_missing_dead_letters"
DELETED_AT_ONCE = 200
LISTED_MAX = 100_000
"""When a broker is asked for which topic partitions its share coordinators store a share group's
state, its response lists at most this many."""


class _State:
    """The CBOR schema of a share partition's state between brokers, encoded as in the log."""

    def pack(self, value: ShareSnapshot) -> object:
        return encode_value(value)

    def unpack(self, raw: object) -> ShareSnapshot:
        try:
            return decode_value(Bytes(STATE_BYTES_MAX).unpack(raw))
        except BadRecord as error:
            raise SchemaError(str(error)) from error


_KEY: dict[str, CborSchema] = {
    "group_id": Text(ID_BYTES_MAX),
    "topic_id": Id(16),
    "partition": Int(0, 2**31 - 1),
}
_ANSWER = tuple_of(error=OneOf(ErrorCode), state=Maybe(_State()))


class ShareProgress(NamedTuple):
    """How far a share group has got in one partition: all offsets before `start` are done."""

    start: int
    done: int
    """How many offsets after `start` need no further delivery."""
    leader_epoch: int


_LISTED = tuple_of(
    topic_id=Id(16),
    partition=Int(0, 2**31 - 1),
    progress=Struct(ShareProgress, (("start", Int()), ("done", Int(0)), ("leader_epoch", Int()))),
)
_LIST = tuple_of(error=OneOf(ErrorCode), states=Items(_LISTED, high=LISTED_MAX))
OnList = Callable[[ErrorCode, dict[ShareKey, ShareProgress]], None]


def name_of(key: ShareKey) -> str:
    """Return the string `group:topic id:partition` whose hash selects the share coordinator, as in
    Kafka."""
    topic_id = urlsafe_b64encode(key.topic_id).decode().rstrip("=")
    return f"{key.group_id}:{topic_id}:{key.partition}"


class ShareStateCoordinators(Coordinators[ShareStateCoordinator]):
    """A share coordinator for each partition of `__share_group_state` that the broker leads."""

    invalid_id = ErrorCode.INVALID_GROUP_ID

    def __init__(
        self,
        reactor: Reactor,
        image: Callable[[], MetadataImage],
        catch_up: CatchUp,
        rewinds: Rewinds,
    ) -> None:
        super().__init__(SHARE_GROUP_STATE, reactor, image, EXPIRE_US)
        self._catch_up = catch_up
        self._rewinds = rewinds
        self.remind: Callable[[ShareKey], None] = lambda key: None
        """Set to `ShareStates.remind`, which is built later."""

    def _make(self, replica: Replica) -> ShareStateCoordinator:
        return ShareStateCoordinator(
            replica,
            self._reactor,
            self._slices.later,
            self._when_topics_are_known,
            self.remind,
            self._present_epoch,
        )

    @only_reads
    def _present_epoch(self, key: ShareKey) -> int:
        return self._rewinds.present_epoch(self._rewinds.group_of(key.topic_id, key.partition))

    @property
    def takes_updates(self) -> bool:
        """Return whether the cluster's feature level allows incremental updates of share state, and
        not only snapshots."""
        return self._image().feature_level >= SHARE_UPDATES

    def leader_of(self, key: ShareKey, leaders: Leaders) -> int | None:
        """Return the broker that leads the key's topic partition, or None if that is unknown."""
        topic = self._image().topics.get(key.topic_id)
        if topic is None or key.partition >= len(topic.partitions):
            return None
        leader = leaders.leader(topic.partitions[key.partition].group)
        return None if leader is None else leader.node

    def _when_topics_are_known(self, then: Callable[[Container[bytes]], None]) -> None:
        def caught_up(sure: bool) -> None:
            if sure:
                then(self._image().topics)

        self._catch_up(caught_up)


def _read_rewound(
    coordinator: ShareStateCoordinator,
    key: ShareKey,
    leader_epoch: int,
    histories: Sequence[LogHistory],
    done: OnSnapshot,
) -> None:
    coordinator.read(key, leader_epoch, done, histories)


def _write(
    coordinator: ShareStateCoordinator,
    key: ShareKey,
    value: ShareSnapshot,
    done: OnSnapshot,
    *,
    is_update: bool = False,
) -> None:
    stored = value.restarted_if_due()

    def written(error: ErrorCode) -> None:
        done(error, None if error or stored is value else stored)

    coordinator.write(key, value, written, is_update=is_update)


class ShareStates:
    """Calls the share coordinators of the whole cluster, and serves such calls on this broker."""

    def __init__(self, rpc: Rpc, leaders: Leaders, coordinators: ShareStateCoordinators) -> None:
        self._rpc = rpc
        self._leaders = leaders
        self._calls = CoordinatorCalls(rpc, leaders, coordinators, _ANSWER)
        self._coordinators = coordinators
        self._serve("read_share_state", ShareStateCoordinator.read, leader_epoch=Int(0))
        self._serve("read_rewound_state", _read_rewound, leader_epoch=Int(0), histories=HISTORIES)
        self._serve("show_share_state", ShareStateCoordinator.look)
        self._serve("write_share_state", _write, state=_State())
        self._serve("update_share_state", partial(_write, is_update=True), state=_State())
        self._serve("begin_share_group", ShareStateCoordinator.begin_at, offset=Int(0))
        self._serve("delete_share_state", ShareStateCoordinator.delete)
        rpc.serve("list_share_states", tuple_of(group_id=Text(ID_BYTES_MAX)), self._serve_list)

    def read(
        self, key: ShareKey, leader_epoch: int, histories: Sequence[LogHistory], done: OnSnapshot
    ) -> None:
        """Read a share partition's state from its share coordinator, and thereby fence earlier
        leaders of the partition (see `ShareStateCoordinator.read`).

        `histories` says where a forced recovery or a restore from backup has truncated the
        partition's log, so that the coordinator drops the lost offsets.
        """
        if is_later_history(leader_epoch, than=0):
            arguments = [leader_epoch, [list(each) for each in histories]]
            self._ask("read_rewound_state", key, arguments, done)
        else:
            self._ask("read_share_state", key, [leader_epoch], done)

    def partition_of(self, key: ShareKey) -> int | None:
        """Return the partition of `__share_group_state` for a state, if that topic exists."""
        return self._coordinators.partition_of(name_of(key))

    def look(self, key: ShareKey, done: OnSnapshot) -> None:
        self._ask("show_share_state", key, [], done)

    def write(self, key: ShareKey, value: ShareSnapshot, done: OnSnapshot) -> None:
        """Store a share partition's state. `done` gets a snapshot only if the epochs have changed,
        and later writes must continue from those."""
        self._ask("write_share_state", key, [encode_value(value)], done)

    @property
    def takes_updates(self) -> bool:
        """Return whether the cluster's feature level allows sending a share coordinator only the
        changes of a share partition's state (with `update`), instead of a full snapshot."""
        return self._coordinators.takes_updates

    def update(self, key: ShareKey, value: ShareSnapshot, done: OnSnapshot) -> None:
        self._ask("update_share_state", key, [encode_value(value)], done)

    def begin_at(self, key: ShareKey, start: int, done: Done) -> None:
        self._ask("begin_share_group", key, [start], lambda error, _: done(error))

    def delete(self, key: ShareKey, done: Done) -> None:
        self._ask("delete_share_state", key, [], lambda error, _: done(error))

    def of_group(self, group_id: str, done: OnList) -> None:
        """Ask every broker with a share coordinator for the share group's stored delivery states,
        and call `done` with how far the group has got in each topic partition."""
        nodes = self._coordinators.nodes(self._leaders)
        if nodes is None:
            done(ErrorCode.COORDINATOR_NOT_AVAILABLE, {})
            return
        found: dict[ShareKey, ShareProgress] = {}
        errors = []

        def answered(answer: RpcAnswer) -> None:
            unreachable = ErrorCode.COORDINATOR_NOT_AVAILABLE, ()
            error, states = answer.value if answer.error is None else unreachable
            errors.append(error)
            found.update({ShareKey(group_id, *each[:2]): each[2] for each in states})
            if len(errors) == len(nodes):
                done(max(errors), found)

        if not nodes:
            done(ErrorCode.NONE, found)
        for node in nodes:
            self._rpc.call(
                node, "list_share_states", [group_id], answered, TIMEOUT_US, answer=_LIST
            )

    @only_reads
    def _serve_list(self, sender: ReplicaId, values: Any, on_answer: OnAnswer) -> None:
        (group_id,) = values
        try:
            coordinators = self._coordinators.all()
        except KafkaError as error:
            on_answer(RpcAnswer([int(error.code), []]))
            return
        found = [
            [key.topic_id, key.partition, [value.state.start, value.done, value.leader_epoch]]
            for coordinator in coordinators
            for key, value in coordinator.of_group(group_id).items()
        ]
        missing = [coordinator.confirm for coordinator in coordinators]

        def confirmed(error: ErrorCode = ErrorCode.NONE) -> None:
            if error is ErrorCode.NONE and missing:
                missing.pop()(confirmed)
            else:
                on_answer(RpcAnswer([int(error), [] if error else found[:LISTED_MAX]]))

        confirmed()

    def delete_all(self, group_id: str, done: Done, is_wanted: Callable[[], bool]) -> None:
        """Delete the share group's stored delivery state for all topic partitions, at all share
        coordinators, as `delete_each` does."""

        def listed(error: ErrorCode, states: dict[ShareKey, ShareProgress]) -> None:
            if error is not ErrorCode.NONE:
                done(error)
            else:
                self.delete_each(list(states), done, is_wanted)

        self.of_group(group_id, listed)

    def delete_each(
        self, keys: Sequence[ShareKey], done: Done, is_wanted: Callable[[], bool] = lambda: True
    ) -> None:
        """Delete the states of these share partitions, DELETED_AT_ONCE at a time. If a deletion
        fails, `done` gets its error, and later ones are not begun. Nor are they once `is_wanted()`
        is false, which gives REQUEST_TIMED_OUT."""
        if not is_wanted():
            done(ErrorCode.REQUEST_TIMED_OUT)
            return
        some = keys[:DELETED_AT_ONCE]
        errors = []

        def deleted(error: ErrorCode) -> None:
            errors.append(error)
            if len(errors) < len(some):
                return
            if any(errors):
                done(max(filter(None, errors)))
            else:
                self.delete_each(keys[len(some) :], done, is_wanted)

        if not keys:
            done(ErrorCode.NONE)
        for key in some:
            self.delete(key, deleted)

    def remind(self, key: ShareKey) -> None:
        """Tell the partition's leader that it has dead letters to write."""
        node = self._coordinators.leader_of(key, self._leaders)
        if node is not None:
            self._rpc.call(node, REMIND, list(key), lambda answer: None, TIMEOUT_US)

    def serve_reminders(self, resume: Callable[[ShareKey], None]) -> None:
        """Call `resume` whenever a share coordinator reminds this broker that a partition has dead
        letters to write."""

        def serve(sender: ReplicaId, values: Any, on_answer: OnAnswer) -> None:
            resume(ShareKey(*values))
            on_answer(RpcAnswer())

        self._rpc.serve(REMIND, tuple_of(**_KEY), serve)

    def _ask(
        self,
        operation: str,
        key: ShareKey,
        arguments: Sequence[object],
        done: OnSnapshot,
    ) -> None:
        self._calls.call(
            name_of(key),
            operation,
            [*key, *arguments],
            done=lambda answer: done(*answer),
            failed=lambda error: done(error, None),
        )

    def _serve(self, operation: str, act: Callable[..., None], **arguments: CborSchema) -> None:
        def serve(sender: ReplicaId, values: Any, on_answer: OnAnswer) -> None:
            def done(error: ErrorCode, value: ShareSnapshot | None = None) -> None:
                on_answer(RpcAnswer([int(error), encode_value(value)]))

            key = ShareKey(*values[:3])
            try:
                coordinator = self._coordinators.find(name_of(key))
            except KafkaError as error:
                done(error.code)
            else:
                act(coordinator, key, *values[3:], done)

        self._rpc.serve(operation, tuple_of(**_KEY, **arguments), serve)
