"""The state machine of one streams group, whose members divide an application's tasks among them.

Besides changes of the members, a new group epoch begins when the application's topics have all been
created or change their partition counts, and when a setting of the assignor changes.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Set
from dataclasses import replace
from itertools import groupby

from partitions.broker.coordinators.groups.assigned.assignors import Assignments
from partitions.broker.coordinators.groups.assigned.group import (
    WAITING_MS,
    AssignedGroup,
    TopicIdOf,
)
from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    AssignedMember,
    Assignment,
    AssignmentPosition,
    MemberState,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.records import KeyKind
from partitions.broker.coordinators.groups.assigned.requests import JOINS, Topics
from partitions.broker.coordinators.groups.epochs import FIRST_EPOCH
from partitions.broker.coordinators.groups.rebalances import RebalanceCause
from partitions.broker.coordinators.groups.settings import Sharing, StreamsGroupSettings
from partitions.broker.coordinators.groups.streams import records
from partitions.broker.coordinators.groups.streams.assignor import StreamsWorker, assign_sticky
from partitions.broker.coordinators.groups.streams.internal_topics import (
    InternalTopicsPlan,
    check,
    plan,
)
from partitions.broker.coordinators.groups.streams.records import Assessed
from partitions.broker.coordinators.groups.streams.requests import (
    NO_OFFSETS,
    Endpoint,
    Instance,
    Located,
    StatusCode,
    StreamsAnswer,
    StreamsHeartbeat,
    StreamsStatus,
    TaskOffsets,
)
from partitions.broker.coordinators.groups.streams.tasks import (
    SubtopologyRole,
    Task,
    TaskRole,
    claims,
    in_role,
)
from partitions.broker.coordinators.groups.streams.topology import Topology
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.only_reads import only_reads

ENDPOINTS_EPOCH_MAX = 2**31 - 1


class StreamsGroup(AssignedGroup[Instance, StreamsHeartbeat, StreamsAnswer]):
    """A streams group (KIP-1071): its members, its topology, and the assignment of its tasks."""

    layout = records.LAYOUT
    blank = Instance()
    outer_records = (KeyKind.STREAMS_TOPOLOGY,)
    settings: StreamsGroupSettings

    def __init__(self, group_id: str, settings: StreamsGroupSettings) -> None:
        super().__init__(group_id, settings)
        self.topology = Topology()
        self._plan = InternalTopicsPlan()
        self._planned: tuple[Topology, int] | None = None
        """The topology and the topics' hash from which `_plan` was computed; it is stale if either
        changes."""
        self._assessed = Assessed()
        self.offsets: dict[str, TaskOffsets] = {}
        """The last report of each member that this coordinator has heard. It is not stored."""
        self._delay_end_us: int | None = None
        """Tasks are not assigned before this time, so that more members can join. None means that
        no initial delay is running."""
        self._stopped_by = ""
        """The id of the member that has asked the whole application to shut down, or empty."""
        self._endpoints = Endpoints()

    # --- heartbeats

    def heartbeat(self, now_us: int, request: StreamsHeartbeat, topics: Topics) -> StreamsAnswer:
        reported = request.owned
        request = self._with_promotions(request)
        member = self._sender(request)
        self._check_said(member, request)
        subscription = request.instance_after(self.blank if member is None else member.subscription)
        moves = member is not None and member.subscription.process_id != subscription.process_id
        if moves and request.epoch != JOINS:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                "the member's process_id has changed: it may change only on joining",
            )
        self._take_topology(member, request.topology)
        if moves and member is not None:  # its state is elsewhere
            self.remove(member, RebalanceCause.RESTARTED)
            member = None
        self._delay(now_us)
        before = NOTHING if member is None else member.position.assigned
        is_first = request.member_id not in self.offsets
        self._note_offsets(request.member_id, request.offsets)
        member = self.admit(now_us, request.member_id, member, subscription, request.owned, topics)
        if is_first and request.endpoints_epoch == self._endpoints.epoch > 0:
            self._endpoints.changed()  # the previous coordinator gave that epoch to another table
        member.note_report(reported)
        if request.shuts_down:
            self._stopped_by = self._stopped_by or member.member_id
        return self._answer(now_us, member, request, before)

    def _with_promotions(self, request: StreamsHeartbeat) -> StreamsHeartbeat:
        """Count a reported standby as active if it was promoted since. The member may have missed
        that response, and holds the task's state directory either way."""
        member = self.members.get(request.member_id)
        if member is None or not request.owned:
            return request
        held = member.position.held
        promoted = {task for task in request.owned - held if in_role(task, TaskRole.ACTIVE) in held}
        active = {in_role(task, TaskRole.ACTIVE) for task in promoted}
        return replace(request, owned=(request.owned - promoted) | active)

    def _note_offsets(self, member_id: str, reported: TaskOffsets) -> None:
        known = self.offsets.setdefault(member_id, NO_OFFSETS)
        if reported != NO_OFFSETS:
            self.offsets[member_id] = reported.applied_to(known)
            self.held_bytes += self.offsets[member_id].size - known.size

    def _check_said(
        self, member: AssignedMember[Instance] | None, request: StreamsHeartbeat
    ) -> None:
        """Raise FENCED_MEMBER_EPOCH for a member that was told to revoke tasks, but will never
        confirm that.

        Clients report their tasks only when these change. So a member that is told to revoke a task
        that it never started reports nothing, and the task's next owner would wait until that
        member times out. Fencing makes the member rejoin, and it then reports that it has no tasks.
        The same is done if the member's last report went to a previous coordinator, and so is
        unknown here.
        """
        if request.owned is not None or member is None:
            return
        said, position = member.reported or NOTHING, member.position
        is_told = position.state is MemberState.UNREVOKED_PARTITIONS
        if is_told and said.isdisjoint(position.revoked):
            text = "the member has not reported that it revoked its tasks: it must rejoin"
            raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, text)

    def _answer(
        self,
        now_us: int,
        member: AssignedMember[Instance],
        request: StreamsHeartbeat,
        before: Assignment,
    ) -> StreamsAnswer:
        """Build the response to a heartbeat. It includes the member's tasks if they differ from
        `before`, or if the member may have missed a response: it reports its tasks now, or has not
        reported the current ones yet."""
        position, endpoints = member.position, self._endpoints
        may_have_missed = request.owned is not None or not member.has_reported_assignment
        tells = may_have_missed or position.assigned != before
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

    def _take_topology(self, member: AssignedMember[Instance] | None, new: Topology | None) -> None:
        """Adopt the topology that a member sends, if the group has no other members.

        Otherwise raise KafkaError for a different topology, unless its epoch is older than the
        group's.
        """
        if new is None or new == self.topology:
            return
        if len(self.members) == (member is not None):
            check(new)
            self._set_topology(new)
            self._resubscribed = True
            self._change(KeyKind.STREAMS_TOPOLOGY)
        elif new.epoch >= self.topology.epoch:
            text = "topology: the group's other members have another one, and have to stop first"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)

    def _set_topology(self, new: Topology) -> None:
        self.held_bytes += new.size - self.topology.size
        self.topology = new

    def _delay(self, now_us: int) -> None:
        """Start the initial rebalance delay when an empty group gets a member, and clear it once it
        has passed."""
        if not self.members:
            self._delay_end_us = now_us + 1000 * self._sharing.initial_rebalance_delay_ms
        if self._delay_end_us is not None and now_us >= self._delay_end_us:
            self._delay_end_us = None
        if not self._target_epoch:  # members that wait for the first assignment need an epoch
            self._target_epoch = FIRST_EPOCH
            self._change(self.layout.target_epoch)

    def _interval_ms(self, now_us: int, position: AssignmentPosition) -> int:
        """Return the heartbeat interval for a member, which is shortened while it waits for tasks.

        It is not shortened while source topics are missing, because clients give up on those after
        two intervals.
        """
        waits_ms = []
        if self._plan.missing or position.state is MemberState.UNRELEASED_PARTITIONS:
            waits_ms.append(WAITING_MS)
        elif self._delay_end_us is not None and self._plan.problem is None:
            waits_ms.append(-(-(self._delay_end_us - now_us) // 1000))
        if self._plan.problem is None and (wait_ms := self.assignment_wait_ms(now_us)):
            waits_ms.append(wait_ms)
        return self.heartbeat_interval_ms(waits_ms)

    def _statuses(self, member: AssignedMember[Instance]) -> Iterator[StreamsStatus]:
        instance = member.subscription
        if instance.topology_epoch < self.topology.epoch:
            text = f"the group's topology has epoch {self.topology.epoch}"
            yield StreamsStatus(StatusCode.STALE_TOPOLOGY, f"{text}, not {instance.topology_epoch}")
        if self._delay_end_us is not None:
            text = "more members may join before tasks are assigned"
            yield StreamsStatus(StatusCode.ASSIGNMENT_DELAYED, text)
        if self._plan.problem is not None:
            yield self._plan.problem
        if self._stopped_by:
            text = f"member {self._stopped_by} has failed, and asks all others to stop"
            yield StreamsStatus(StatusCode.SHUTDOWN_APPLICATION, text)

    def leave(self, now_us: int, request: StreamsHeartbeat) -> StreamsAnswer:
        member_id = self._leave(now_us, request)
        if request.shuts_down and self.members:
            self._stopped_by = self._stopped_by or member_id
        return StreamsAnswer(member_id, request.epoch)

    # --- epochs and targets

    @property
    def _sharing(self) -> Sharing:
        return self.settings.sharing(self.group_id)

    @only_reads
    def subscriptions(self) -> Iterable[Subscription]:
        return [Subscription(topics=tuple(self.topology.topics))]

    def update_epoch(self, topics: Topics) -> None:
        configs = (("num.standby.replicas", str(self._sharing.standby_replicas)),)
        changed = self._resubscribed or configs != self._assessed.configs
        if self._resubscribed:
            self._topics.subscribe(self.subscriptions())
            self._resubscribed = False
        elif self._topics.is_current(topics) and not changed:
            return
        topics_hash = self._topics.look_up(topics)
        if self._planned != (self.topology, topics_hash):
            self._plan = plan(self.topology, self._topics.sizes_by_name)
            self._planned = self.topology, topics_hash
            self._last_run = None  # the targets may have tasks that no longer exist
            if any(member.subscription.endpoint for member in self.members.values()):
                self._endpoints.changed()
        assessed = Assessed(-1 if self._plan.problem else self.topology.epoch, configs)
        if changed or (topics_hash, assessed) != (self._epoch.topics_hash, self._assessed):
            cause = (
                RebalanceCause.TOPICS
                if configs == self._assessed.configs
                else RebalanceCause.SETTINGS
            )
            self._assessed = assessed
            self._begin_epoch(topics_hash, cause)

    def assign(self) -> Assignments | None:
        if self._delay_end_us is not None:
            return None
        workers = [
            StreamsWorker(
                member_id,
                member.subscription.process_id,
                self.target(member),
                self.offsets.get(member_id, NO_OFFSETS).positions or {},
            )
            for member_id, member in self.members.items()
        ]
        stateful = {part.name for part in self.topology.subtopologies if part.changelogs}
        copies = self._sharing.standby_replicas
        return assign_sticky(workers, self._plan.tasks, stateful, copies)

    # --- who has what

    def claims(self, member: AssignedMember[Instance], partitions: Assignment) -> Set[object]:
        return claims(member.subscription.process_id, partitions)

    def stand_ins(self, assigned: Assignment, target: Assignment) -> dict[Task, Task]:
        """Let a member hold a standby while one of its tasks changes its role. If the task were
        missing from even one response, the client would close it, and lose its in-memory stores."""
        return {
            task: in_role(task, TaskRole.STANDBY)
            for task in target - assigned
            if any(in_role(task, role) in assigned for role in TaskRole)
        }

    def on_position(self, member: AssignedMember[Instance], new: AssignmentPosition) -> None:
        if member.subscription.endpoint and new.assigned != member.position.assigned:
            self._endpoints.changed()

    def on_subscription(self, member: AssignedMember[Instance], new: Instance) -> None:
        if new.endpoint != member.subscription.endpoint:
            self._endpoints.changed()

    def on_removed(self, member: AssignedMember[Instance]) -> None:
        self.held_bytes -= self.offsets.pop(member.member_id, NO_OFFSETS).size
        if member.subscription.endpoint:
            self._endpoints.changed()
        if not self.members:
            self._stopped_by = ""

    def assigned_as(
        self, partitions: Iterable[tuple[str, int]], id_of: TopicIdOf
    ) -> Iterable[Task]:
        part_of = {name: part.name for part in self.topology.subtopologies for name in part.sources}
        return [
            (SubtopologyRole(TaskRole.ACTIVE, part_of.get(name, "")), number)
            for name, number in partitions
        ]

    # --- the group

    @property
    @only_reads
    def state(self) -> str:
        if self.members and self._assessed.topology_epoch != self.topology.epoch:
            return "NotReady"
        return super().state

    @property
    @only_reads
    def topics(self) -> frozenset[str]:
        return self.topology.sources if self.members else frozenset()

    @property
    @only_reads
    def named_topics(self) -> frozenset[str]:
        return self.topology.topics

    def encode_record(self, kind: KeyKind) -> bytes:
        if kind is KeyKind.STREAMS_TOPOLOGY:
            return records.encode_topology(self.topology)
        return records.encode_group(self._epoch, self._assessed)

    def on_record(self, kind: KeyKind, value: bytes) -> None:
        if kind is KeyKind.STREAMS_TOPOLOGY:
            self._set_topology(records.decode_topology(value))
        elif kind is KeyKind.STREAMS_GROUP:
            self._assessed = records.decode_group(value)[1]

    def on_erased(self) -> None:
        self._set_topology(Topology())


class Endpoints:
    """The table of which instance serves interactive queries for which partitions.

    Its epoch rises with each change, and a member that reports another epoch is sent the table
    again. It orders nothing, so it may wrap.
    """

    def __init__(self) -> None:
        self.epoch = 0
        self._located: tuple[Located, ...] | None = None

    def changed(self) -> None:
        """Invalidate the table: the instances, their tasks or the source topics have changed."""
        self.epoch = self.epoch % ENDPOINTS_EPOCH_MAX + 1
        self._located = None

    def located(
        self, members: Iterable[AssignedMember[Instance]], topology: Topology, sizes: dict[str, int]
    ) -> tuple[Located, ...]:
        """Return, for each endpoint (the host and port at which an application instance serves
        interactive queries), the partitions of its active and standby tasks. Members with the same
        endpoint are merged. `sizes` has each topic's number of partitions."""
        if self._located is None:
            found: dict[Endpoint, Located] = {}
            sources = {
                part.name: sorted(
                    [(sizes.get(topic, 0), topic) for topic in set(part.sources)], reverse=True
                )
                for part in topology.subtopologies
            }
            for member in members:
                endpoint = member.subscription.endpoint
                if endpoint is None:
                    continue
                one = found.setdefault(endpoint, Located(endpoint, {}, {}))
                assigned = groupby(sorted(member.position.assigned), lambda task: task[0])
                for (role, subtopology), tasks in assigned:
                    partitions = one.active if role is TaskRole.ACTIVE else one.standby
                    numbers = [number for _, number in tasks]
                    for size, topic in sources.get(subtopology, ()):
                        known = numbers[: bisect_left(numbers, size)]
                        if not known:
                            break  # the others are smaller
                        partitions.setdefault(topic, []).extend(known)
            self._located = tuple(found.values())
        return self._located
