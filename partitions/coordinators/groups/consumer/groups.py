"""The consumer groups of one partition: writes their records, and answers when these are committed.

A heartbeat that changes nothing is answered at once, unless the group has uncommitted records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from partitions.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES,
    LEAVES_FOR_NOW,
    Heartbeat,
    HeartbeatAnswer,
    Topics,
)
from partitions.coordinators.groups.classic.members import size_of as protocols_size
from partitions.coordinators.groups.classic.messages import (
    GroupSnapshot,
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    SyncRequest,
)
from partitions.coordinators.groups.clients import Requester
from partitions.coordinators.groups.consumer import classic_members
from partitions.coordinators.groups.consumer.classic_members import TopicName
from partitions.coordinators.groups.consumer.group import MEMBER_BYTES, ConsumerGroup
from partitions.coordinators.groups.consumer.records import ConsumerKey
from partitions.coordinators.groups.member_memory import HeldMemory
from partitions.coordinators.groups.settings import ConsumerGroupSettings
from partitions.coordinators.runtime.state import Change, Done
from partitions.errors import ErrorCode, KafkaError
from raftlog.deadlines import Deadlines
from raftlog.seams import Reactor

RETRY_US = 1_000_000
"""Records that were refused are written again after this time."""

Answered = Callable[[HeartbeatAnswer | ErrorCode], None]


class ConsumerGroups:
    """A group without records stays until its tombstones are committed."""

    def __init__(
        self,
        reactor: Reactor,
        held: HeldMemory,
        submit: Callable[[list[Change], Done], None],
        settings: Callable[[], ConsumerGroupSettings],
        name_of: TopicName,
        late_us: int,
        make: type[ConsumerGroup] = ConsumerGroup,
    ) -> None:
        """`submit` writes records; `late_us`: see `Deadlines`; `make`: the kind of groups."""
        self._make = make
        self.on_downgrade: Callable[[str, GroupSnapshot], None] = lambda group_id, generation: None
        """Called when a group has become a classic one, with its generation."""
        self._name_of = name_of
        self._reactor = reactor
        self._settings = settings
        self._held = held
        self._submit = submit
        self._groups: dict[str, ConsumerGroup] = {}
        self._timers = Deadlines(reactor, self._look, late_us)
        self._closed = False

    def __iter__(self) -> Iterator[str]:
        """The ids of all groups."""
        return iter([group_id for group_id, group in self._groups.items() if not group.is_erased])

    def get(self, group_id: str) -> ConsumerGroup | None:
        """The group, if there is one of this kind."""
        group = self._groups.get(group_id)
        return None if group is None or group.is_erased else group

    def restore(
        self, group_id: str, committed: Mapping[ConsumerKey, bytes], has_others: bool
    ) -> None:
        """Load a group from its records. `has_others`: are there records of another kind of groups
        as well? It has changed into this one, or from it."""
        group = self._make.restored(group_id, self._settings(), committed, self._reactor.now_us())
        if has_others and not group.members:
            group.erase()
        self._groups[group_id] = group

    def start(self) -> None:
        """All groups are loaded."""
        for group in list(self._groups.values()):
            self._after(group)

    def close(self) -> None:
        """The leadership is lost."""
        self._closed = True
        self._timers.clear()
        self._groups.clear()

    def heartbeat(
        self,
        group_id: str,
        request: Heartbeat,
        topics: Topics,
        answered: Answered,
        new: ConsumerGroup | None = None,
        before: Sequence[Change] = (),
    ) -> HeartbeatAnswer | None:
        """The answer, or None: then `answered` is called when the change is committed. `new`: the
        group, if it begins with this heartbeat, and records to write `before` its own. Raises
        KafkaError."""
        group = new or self._groups[group_id]
        now_us = self._reactor.now_us()
        if request.epoch in (LEAVES, LEAVES_FOR_NOW):
            answer = group.leave(now_us, request)
        else:
            self._check_memory(request.size + MEMBER_BYTES * (request.epoch == JOINS))
            answer = group.heartbeat(now_us, request, topics)
        self._groups[group_id] = group
        if group.has_changes or group.pending:
            self._write(group, lambda error: answered(error or answer), before)
            return None
        self._after(group)
        return answer

    def join(
        self, group: ConsumerGroup, requester: Requester, request: JoinRequest, topics: Topics
    ) -> None:
        """A JoinGroup of the classic protocol. Raises KafkaError."""
        self._check_memory(MEMBER_BYTES + protocols_size(request.protocols))
        now_us = self._reactor.now_us()
        answer = classic_members.join(group, now_us, requester, request, topics)

        def done(error: ErrorCode) -> None:
            refusal = JoinAnswer(requester, error, answer.member_id)
            requester.answered(refusal if error else answer)

        if group.has_changes:
            self._write(group, done)
        else:
            done(ErrorCode.NONE)

    def sync(self, group: ConsumerGroup, requester: Requester, request: SyncRequest) -> None:
        """A SyncGroup of the classic protocol."""
        now_us = self._reactor.now_us()
        requester.answered(classic_members.sync(group, now_us, requester, request, self._name_of))

    def classic_heartbeat(self, group: ConsumerGroup, request: HeartbeatRequest) -> ErrorCode:
        """A Heartbeat of the classic protocol."""
        error = classic_members.heartbeat(group, self._reactor.now_us(), request)
        self._after(group)
        return error

    def leave(self, group: ConsumerGroup, requests: Sequence[LeaveRequest]) -> list[ErrorCode]:
        """A LeaveGroup: one answer per member."""
        errors = [classic_members.leave(group, request) for request in requests]
        if group.has_changes:
            self._write(group, lambda error: None)
        return errors

    def _check_memory(self, size: int) -> None:
        if size and not self._held.has_room(size):
            text = "the members of all groups take too much memory"
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)

    def create(self, group_id: str, done: Done) -> None:
        """A group that has no members yet."""
        group = self._groups[group_id] = self._make(group_id, self._settings())
        group.begin()
        self._write(group, done)

    def erase(self, group: ConsumerGroup, done: Done = lambda error: None) -> None:
        """Delete a group without members."""
        group.erase()
        self._write(group, done)

    def _write(self, group: ConsumerGroup, done: Done, before: Sequence[Change] = ()) -> None:
        """Write the group's changes. If all members that are left use the classic protocol, it
        becomes a classic group."""
        generation = None
        if group.has_lost_members and self._settings().may_downgrade:
            generation = classic_members.downgrade(group, self._name_of)
        if generation is not None:
            group.erase()
        changes = group.changes()
        group.pending += 1

        def written(error: ErrorCode) -> None:
            group.pending -= 1
            if error is not ErrorCode.NONE:
                # a new group of the same name may have begun since
                now = self._groups.get(group.group_id, group)
                now.write_again(changes)
                self._after(now)
            done(error)
            self._after(group)

        self._submit([*before, *changes], written)
        if generation is not None:
            self.on_downgrade(group.group_id, generation)

    def _after(self, group: ConsumerGroup) -> None:
        if self._closed:
            return
        self._held.set(group, group.held_bytes)
        if group.is_erased and not (group.has_changes or group.pending):
            self._timers.forget(group)
            if self._groups.get(group.group_id) is group:
                del self._groups[group.group_id]
        elif group.has_changes:
            self._timers.set(group, self._reactor.now_us() + RETRY_US)
        else:
            self._timers.set(group, group.deadline)

    def _look(self, group: ConsumerGroup, passed_us: int) -> None:
        if group.deadline is not None and group.deadline <= passed_us:
            group.tick(self._reactor.now_us())
        if group.has_changes:
            self._write(group, lambda error: None)
        else:
            self._after(group)
