"""One streams group as a state machine: a consumer group whose members share tasks.

A new epoch also begins when the topics of the application are there at last, or have another number
of partitions, and when a setting of the assignor has changed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Set
from typing import ClassVar, Self

from partitions.coordinators.groups.assigned.members import (
    NOTHING,
    Assignment,
    Member,
    MemberState,
    Position,
    Subscription,
)
from partitions.coordinators.groups.assigned.requests import (
    JOINS,
    Heartbeat,
    HeartbeatAnswer,
    Topics,
)
from partitions.coordinators.groups.consumer.group import WAITING_MS, ConsumerGroup
from partitions.coordinators.groups.consumer.records import ConsumerKey, Kind
from partitions.coordinators.groups.settings import (
    ConsumerGroupSettings,
    Sharing,
    StreamsGroupSettings,
)
from partitions.coordinators.groups.streams import records
from partitions.coordinators.groups.streams.assignor import Worker, assign_sticky
from partitions.coordinators.groups.streams.endpoints import Endpoints, endpoint_of
from partitions.coordinators.groups.streams.internal_topics import Plan, check, plan
from partitions.coordinators.groups.streams.records import Assessed
from partitions.coordinators.groups.streams.requests import (
    Instance,
    Status,
    StatusCode,
    StreamsAnswer,
    StreamsHeartbeat,
)
from partitions.coordinators.groups.streams.tasks import Role, Task, Work, claims
from partitions.coordinators.groups.streams.topology import Topology
from partitions.errors import ErrorCode, KafkaError

FIRST_EPOCH = 1
"""The epoch of members that wait for the first assignment: 0 would mean that they join."""


class StreamsGroup(ConsumerGroup):
    """One group. See `ConsumerGroup`."""

    layout: ClassVar = records.LAYOUT

    def __init__(self, group_id: str, settings: ConsumerGroupSettings) -> None:
        super().__init__(group_id, settings)
        self.topology = Topology()
        self._plan = Plan()
        self._planned: tuple[Topology, int] | None = None
        """The topology and the topics that the plan is for."""
        self._assessed = Assessed()
        self._said: dict[str, Assignment] = {}
        """What each member last said that it has, of what it may have."""
        self._delay_end_us: int | None = None
        """More members may join until then, before tasks are assigned."""
        self._stopped_by = ""
        """The member that has asked all others to stop."""
        self._endpoints = Endpoints()

    @classmethod
    def restored(
        cls,
        group_id: str,
        settings: ConsumerGroupSettings,
        committed: Mapping[ConsumerKey, bytes],
        now_us: int,
    ) -> Self:
        group = super().restored(group_id, settings, committed, now_us)
        for (_, kind, _), value in committed.items():
            if kind is Kind.STREAMS_TOPOLOGY:
                group._set_topology(records.decode_topology(value))
            elif kind is Kind.STREAMS_GROUP:
                group._assessed = records.decode_group(value)[1]
        group._topics.subscribe(group._subscriptions())
        return group

    # --- heartbeats

    def heartbeat(self, now_us: int, request: Heartbeat, topics: Topics) -> HeartbeatAnswer:
        """See `ConsumerGroup.heartbeat`."""
        assert isinstance(request, StreamsHeartbeat)
        member = self._sender(request)
        self._check_said(member, request)
        subscription = request.applied_to(Subscription() if member is None else member.subscription)
        moves = member is not None and _process_of(member) != subscription.process_id
        if moves and request.epoch != JOINS:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "process_id: only changes when it joins")
        self._take_topology(member, request.topology)
        if moves and member is not None:  # its state is elsewhere
            self.remove(member)
            member = None
        self._delay(now_us)
        before = NOTHING if member is None else member.position.assigned
        member = self.admit(now_us, request.member_id, member, subscription, request.owned, topics)
        if request.owned is not None:
            self._said[member.member_id] = request.owned & member.position.held
        if request.shuts_down:
            self._stopped_by = self._stopped_by or member.member_id
        return self._answer(now_us, member, request, before)

    def _check_said(self, member: Member | None, request: StreamsHeartbeat) -> None:
        """Clients only say what has changed. One that was told to give up a task before it had it
        says nothing, and others would have to wait until it is removed. So it has to join again:
        then it says that it has no tasks. The same goes for what only a former coordinator knew."""
        if request.owned is not None or member is None:
            return
        said, position = self._said.get(member.member_id, NOTHING), member.position
        is_told = position.state is MemberState.UNREVOKED_PARTITIONS
        if is_told and said.isdisjoint(position.revoked):
            text = "it does not say that it has given up its tasks: it has to join again"
            raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, text)

    def _answer(
        self, now_us: int, member: Member, request: StreamsHeartbeat, before: Assignment
    ) -> StreamsAnswer:
        """It has the member's tasks if they were others `before`, or if the member says what it
        has: it may not have got the last answer."""
        position, endpoints = member.position, self._endpoints
        tells = request.owned is not None or position.assigned != before
        located = None
        if endpoints.epoch != request.endpoints_epoch:
            sizes = self._topics.sizes_by_name
            located = endpoints.located(self.members.values(), self.topology, sizes)
        return StreamsAnswer(
            member.member_id,
            position.epoch,
            position.assigned if tells else None,
            self._interval_ms(now_us, position),
            statuses=tuple(self._statuses(member)),
            endpoints_epoch=endpoints.epoch,
            endpoints=located,
            missing=self._plan.missing,
        )

    def _take_topology(self, member: Member | None, new: Topology | None) -> None:
        """The first member says what the application is. KafkaError if this one knows another."""
        if new is None or new == self.topology:
            return
        if len(self.members) == (member is not None):
            check(new)
            self._set_topology(new)
            self._resubscribed = True
            self._change(Kind.STREAMS_TOPOLOGY)
        elif new.epoch >= self.topology.epoch:
            text = "topology: the group's other members have another one, and have to stop first"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)

    def _set_topology(self, new: Topology) -> None:
        self.held_bytes += new.size - self.topology.size
        self.topology = new

    def _delay(self, now_us: int) -> None:
        """An empty group waits for more members."""
        if not self.members:
            self._delay_end_us = now_us + 1000 * self._sharing.initial_rebalance_delay_ms
        if self._delay_end_us is not None and now_us >= self._delay_end_us:
            self._delay_end_us = None
        if not self._target_epoch:
            self._target_epoch = FIRST_EPOCH
            self._change(self.layout.target_epoch)

    def _interval_ms(self, now_us: int, position: Position) -> int:
        """Members come back soon if they wait for tasks. Clients wait for missing source topics for
        two intervals, so this one stays as it is."""
        interval_ms = self.settings.times(self.group_id).heartbeat_interval_ms
        if self._plan.missing or position.state is MemberState.UNRELEASED_PARTITIONS:
            interval_ms = min(interval_ms, WAITING_MS)
        elif self._delay_end_us is not None and self._plan.problem is None:
            interval_ms = min(interval_ms, -(-(self._delay_end_us - now_us) // 1000))
        return interval_ms

    def _statuses(self, member: Member) -> Iterator[Status]:
        instance = member.subscription
        assert isinstance(instance, Instance)
        if instance.topology_epoch < self.topology.epoch:
            text = f"the group's topology has epoch {self.topology.epoch}"
            yield Status(StatusCode.STALE_TOPOLOGY, f"{text}, not {instance.topology_epoch}")
        if self._delay_end_us is not None:
            text = "more members may join before tasks are assigned"
            yield Status(StatusCode.ASSIGNMENT_DELAYED, text)
        if self._plan.problem is not None:
            yield self._plan.problem
        if self._stopped_by:
            text = f"member {self._stopped_by} has failed, and asks all others to stop"
            yield Status(StatusCode.SHUTDOWN_APPLICATION, text)

    def leave(self, now_us: int, request: Heartbeat) -> HeartbeatAnswer:
        """See `ConsumerGroup.leave`."""
        assert isinstance(request, StreamsHeartbeat)
        answer = super().leave(now_us, request)
        if request.shuts_down and self.members:
            self._stopped_by = self._stopped_by or answer.member_id
        return StreamsAnswer(answer.member_id, answer.epoch)

    # --- epochs and targets

    @property
    def _sharing(self) -> Sharing:
        assert isinstance(self.settings, StreamsGroupSettings)
        return self.settings.sharing(self.group_id)

    def _subscriptions(self) -> Iterable[Subscription]:
        return [Subscription(topics=tuple(self.topology.topics))]

    def _update_epoch(self, topics: Topics) -> None:
        configs = (("num.standby.replicas", str(self._sharing.standby_replicas)),)
        changed = self._resubscribed or configs != self._assessed.configs
        if self._resubscribed:
            self._topics.subscribe(self._subscriptions())
            self._resubscribed = False
        elif self._topics.is_current(topics) and not changed:
            return
        topics_hash = self._topics.look_up(topics)
        if self._planned != (self.topology, topics_hash):
            self._plan = plan(self.topology, self._topics.sizes_by_name)
            self._planned = self.topology, topics_hash
        assessed = Assessed(-1 if self._plan.problem else self.topology.epoch, configs)
        if changed or (topics_hash, assessed) != (self._epoch.topics_hash, self._assessed):
            self._assessed = assessed
            self._begin_epoch(topics_hash)

    def _update_targets(self) -> None:
        if self._delay_end_us is not None or self._target_epoch == self._epoch.epoch:
            return
        workers = [
            Worker(member_id, _process_of(member), self._targets.get(member_id, NOTHING))
            for member_id, member in self.members.items()
        ]
        stateful = {part.name for part in self.topology.subtopologies if part.changelogs}
        copies = self._sharing.standby_replicas
        self._set_targets(assign_sticky(workers, self._plan.tasks, stateful, copies))

    # --- who has what

    def _claims(self, member: Member, places: Assignment) -> Set[object]:
        return claims(_process_of(member), places)

    def _taken(self, member: Member, places: Assignment) -> Assignment:
        owners, me = self._owners, member.member_id
        return frozenset(
            [
                task
                for task in places
                if any(owners.get(claim, me) != me for claim in claims(_process_of(member), [task]))
            ]
        )

    def _set_position(self, now_us: int, member: Member, new: Position) -> None:
        if new.assigned != member.position.assigned:
            self._endpoints.changed(member.subscription)
        super()._set_position(now_us, member, new)

    def _set_subscription(self, member: Member, new: Subscription) -> None:
        if endpoint_of(new) != endpoint_of(member.subscription):
            self._endpoints.changed(member.subscription, new)
        super()._set_subscription(member, new)

    def _drop(self, member: Member) -> None:
        super()._drop(member)
        self._said.pop(member.member_id, None)
        self._endpoints.changed(member.subscription)
        if not self.members:
            self._stopped_by = ""

    def _places_of(self, partitions: Iterable[tuple[str, int]]) -> Iterable[Task]:
        part_of = {name: part.name for part in self.topology.subtopologies for name in part.sources}
        return [(Work(Role.ACTIVE, part_of.get(name, "")), number) for name, number in partitions]

    # --- the group

    @property
    def state(self) -> str:
        """Kafka's name of the state."""
        if self.members and self._assessed.topology_epoch != self.topology.epoch:
            return "NotReady"
        return super().state

    @property
    def topics(self) -> frozenset[str]:
        """Names of the topics that members read."""
        return self.topology.sources if self.members else frozenset()

    def erase(self) -> None:
        """See `ConsumerGroup.erase`."""
        super().erase()
        self._set_topology(Topology())
        self._change(Kind.STREAMS_TOPOLOGY)

    def _place(self, key: ConsumerKey) -> int:
        """The topology is there before the group, and deleted after it."""
        if key.kind is Kind.STREAMS_TOPOLOGY:
            return 4 if self.is_erased else -1
        return super()._place(key)

    def _value(self, key: ConsumerKey) -> bytes | None:
        if key.kind is Kind.STREAMS_TOPOLOGY:
            return None if self.is_erased else records.encode_topology(self.topology)
        if key.kind is Kind.STREAMS_GROUP and not self.is_erased:
            return records.encode_group(self._epoch, self._assessed)
        return super()._value(key)


def _process_of(member: Member) -> str:
    instance = member.subscription
    return instance.process_id if isinstance(instance, Instance) else ""
