"""Checks twice a minute which record waits for each group of this broker's coordinators.

Scrapes and health read the result of the last check, so they wait for no disk and no object store.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import chain
from typing import Final, NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.rpc import Rpc
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.idle_offsets import IDLE_MS
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStateCoordinators
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops import age_calls
from partitions.broker.ops.age_calls import CALL_QUESTIONS, LeaderBacklog, Question
from partitions.broker.ops.group_positions import offsets_of, raft_group, share_positions
from partitions.broker.ops.retention_risks import RetentionRisks
from partitions.broker.ops.share_summaries import ShareSummaries
from partitions.protocol.records.dead_letters import REPLAY_GROUP
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, sleep
from raftlog.time_slices import slices

INTERVAL_US: Final = 30_000_000
CURRENT_US: Final = 60_000_000
"""An answer that depends on the time of asking is used for this long."""
AGAIN_US: Final = 3_000_000
"""A leader that had to read the disk or the object store is asked again after this time."""
RECENT_MS: Final = 90 * 60_000
"""A group can stall for this long after it was last active, which ends a nightly job's alert."""
STALL_US_MIN: Final = 60_000_000
STALLS_MAX: Final = 2_000
GROUP_STALLS_MAX: Final = 20
POSITIONS_MAX: Final = 200_000
SLICE_POSITIONS: Final = 200
PAUSE_US: Final = 1_000
_END: Final = 2**63 - 1


class _Answer(NamedTuple):
    backlog: LeaderBacklog
    told_us: int
    waiting_us: int | None
    """The record has waited at least since then. None if there is no record."""
    is_exact: bool


@dataclass(slots=True)
class _Position:
    """One group in one partition."""

    group_id: str
    topic: str
    partition: int
    question: Question
    """Without a commit, the offset is 0."""
    progress: int | None
    """The committed offset, or for a share group the number of finished offsets."""
    epoch: int | None
    used_ms: int
    """When the group last had members that read the topic, or wrote its offsets."""
    still_us: int
    """The progress has not changed since then."""
    owed_from: int | None = None
    """Without a commit: the records from here on are newer than the group. None if unknown."""
    answer: _Answer | None = None
    commits: bool = True
    """False if the group has no commit in the whole topic. It may well have read the records."""

    @property
    def owed(self) -> Question:
        """The question for the first record that the group is expected to read."""
        if self.progress is not None:
            return self.question
        return self.question._replace(offset=_END if self.owed_from is None else self.owed_from)


class Stall(NamedTuple):
    """A recently active group that has stood still before a waiting record."""

    group_id: str
    topic: str
    partition: int
    since_us: int


@dataclass(slots=True)
class _Check:
    positions: dict[tuple[str, int], _Position] = field(default_factory=dict)
    """By group id and Raft group."""
    answers: dict[Question, _Answer] = field(default_factory=dict)
    stalls: list[Stall] = field(default_factory=list)
    risks: RetentionRisks = field(default_factory=RetentionRisks)


class LagWatch:
    """Knows the age of each lag that this broker exports, and which groups need attention."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        leader: Callable[[int], Leader | None],
        groups: GroupCoordinators,
        share_states: ShareStateCoordinators,
        summaries: ShareSummaries,
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._leader = leader
        self._groups = groups
        self._share_states = share_states
        self._summaries = summaries
        self._last = _Check()
        self.task: Task | None = None

    def start(self) -> None:
        self.task = Task(self._reactor, "lag", self._run)

    # --- results

    def age_s(self, group_id: str, group: int, offset: int, now_us: int) -> int | None:
        """Return the age of a group's lag in a Raft group's partition, or None if it is unknown.

        `offset` is the first that the group has not finished, or 0 without a commit.
        """
        position = self._last.positions.get((group_id, group))
        if position is None or position.answer is None or offset < position.question.offset:
            return None
        backlog, told_us, waiting_us, is_exact = position.answer
        if waiting_us is not None and offset <= backlog.record:
            return (now_us - waiting_us) // 1_000_000 if is_exact else None
        if now_us - told_us > CURRENT_US or backlog.age_ms is None:
            return None
        return backlog.age_ms // 1000

    @property
    def stalls(self) -> Sequence[Stall]:
        return self._last.stalls

    @property
    def risks(self) -> RetentionRisks:
        return self._last.risks

    # --- the check

    async def _run(self) -> None:
        while True:
            began_us = self._reactor.now_us()
            await self.check()
            left_us = began_us + INTERVAL_US - self._reactor.now_us()
            await sleep(self._reactor, max(AGAIN_US, left_us))

    async def check(self) -> None:
        """Examine all groups once, and then replace the results."""
        check = _Check()
        await Call[None](lambda done: self._summaries.ask(partial(done, None)))
        for some in slices(chain(self._of_consumers(), self._of_shares()), SLICE_POSITIONS):
            for position in filter(None, some):
                if len(check.positions) < POSITIONS_MAX:
                    check.positions[position.group_id, position.question.group] = position
            await sleep(self._reactor, PAUSE_US)
        questions: dict[Question, None] = {}
        for positions in slices(check.positions.values(), SLICE_POSITIONS):
            epochs = [(each.question.group, each.epoch) for each in positions]
            await Call[bool](partial(self._groups.rewinds.learn, epochs))
            for position in positions:
                self._continue(position)
                questions[position.question] = questions[position.owed] = None
            await sleep(self._reactor, PAUSE_US)
        if unanswered := await self._ask(list(questions), check):
            await sleep(self._reactor, AGAIN_US)
            await self._ask(unanswered, check)
        stalled: dict[str, int] = {}
        for positions in slices(check.positions.values(), SLICE_POSITIONS):
            for position in positions:
                self._judge(position, check, stalled)
            await sleep(self._reactor, PAUSE_US)
        self._last = check

    def _of_consumers(self) -> Iterator[_Position | None]:
        """Yield the positions of consumer groups, and None for each group, which also is work."""
        for coordinator in self._groups.by_state()[CoordinatorState.ACTIVE]:
            for group_id in list(coordinator.ids()):
                yield from self._of_consumer(coordinator, group_id)
                yield None

    def _of_consumer(self, coordinator: GroupCoordinator, group_id: str) -> Iterator[_Position]:
        image, committed = self._image(), dict(coordinator.offsets(group_id))
        used_ms = coordinator.last_uses_ms(group_id)
        with_commit = {topic for topic, _ in committed}
        from_start = cache(partial(coordinator.from_start, group_id))
        for (topic, partition), offset in offsets_of(image, coordinator, group_id).items():
            if (group := raft_group(image.topic(topic), partition)) is None:
                continue
            place = group_id, topic, partition, Question(group, offset or 0, False)
            if offset is None:
                owed_from = 0 if from_start(topic) >> partition & 1 else None
                times = used_ms.get(topic, -1), self._reactor.now_us()
                yield _Position(*place, None, None, *times, owed_from, commits=topic in with_commit)
            else:
                commit = committed[topic, partition]
                epoch = self._groups.rewinds.epoch_of(commit)
                yield _Position(*place, offset, epoch, used_ms[topic], self._us(commit.commit_ms))

    def _of_shares(self) -> Iterator[_Position | None]:
        image = self._image()
        for each in share_positions(image, self._share_states, self._summaries.all()):
            topic = None if each is None else image.topics.get(each.key.topic_id)
            group = None if each is None else raft_group(topic, each.key.partition)
            if each is None or topic is None or group is None:
                yield None
                continue
            now_ms, question = self._reactor.wall_ms(), Question(group, max(0, each.start), True)
            yield _Position(
                *(each.key.group_id, topic.name, each.key.partition, question),
                progress=each.offset,
                epoch=each.leader_epoch,
                used_ms=each.written_ms if each.is_empty else now_ms,
                still_us=self._us(each.written_ms if each.written_ms > 0 else now_ms),
            )

    def _us(self, wall_ms: int) -> int:
        """Convert a past time of the wall clock to the monotonic clock."""
        return self._reactor.now_us() - 1000 * max(0, self._reactor.wall_ms() - wall_ms)

    def _continue(self, position: _Position) -> None:
        """Correct a position for rewinds, and add what the last check knew of it."""
        group, stored, is_share = position.question
        offset = self._groups.rewinds.corrected(group, position.epoch, stored)
        if offset != stored:
            position.question = Question(group, offset, is_share)
        if (before := self._last.positions.get((position.group_id, group))) is None:
            return
        position.used_ms = max(position.used_ms, before.used_ms)
        if position.progress == before.progress:  # Some clients commit the same offset again.
            position.still_us = before.still_us
            if position.owed_from is None:
                position.owed_from = before.owed_from

    async def _ask(self, questions: Sequence[Question], check: _Check) -> list[Question]:
        """Add the leaders' answers to `check`. Return the questions that are worth repeating."""
        # A leader's work for a partition serves all neighbouring questions about it.
        by_node: dict[int, dict[int, list[Question]]] = {}
        for some in slices(questions, SLICE_POSITIONS):
            for question in some:
                if (leader := self._leader(question.group)) is not None:
                    by_group = by_node.setdefault(leader.node, {})
                    by_group.setdefault(question.group, []).append(question)
            await sleep(self._reactor, PAUSE_US)
        unanswered: list[Question] = []
        for node, by_group in by_node.items():
            for some in slices(chain.from_iterable(by_group.values()), CALL_QUESTIONS):
                ask = partial(age_calls.ask, self._rpc, node, some)
                if (backlogs := await Call[Sequence[LeaderBacklog | None] | None](ask)) is None:
                    break
                for question, backlog in zip(some, backlogs, strict=False):
                    if backlog is None:
                        unanswered.append(question)
                    else:
                        check.answers[question] = self._dated(question, backlog)
                await sleep(self._reactor, PAUSE_US)
        return unanswered

    def _dated(self, question: Question, backlog: LeaderBacklog) -> _Answer:
        now_us = self._reactor.now_us()
        if backlog.record >= backlog.end:
            return _Answer(backlog, now_us, None, True)
        if backlog.age_ms is not None:
            return _Answer(backlog, now_us, now_us - 1000 * backlog.age_ms, True)
        before = self._last.answers.get(question)
        if before and before.waiting_us is not None and before.backlog.record == backlog.record:
            return before._replace(backlog=backlog, told_us=now_us)
        return _Answer(backlog, now_us, now_us, False)

    def _answer(self, question: Question, check: _Check) -> _Answer | None:
        """Return the latest answer. An old one stays, so that an outage ends no alert."""
        if question not in check.answers and question in self._last.answers:
            check.answers[question] = self._last.answers[question]
        return check.answers.get(question)

    def _judge(self, position: _Position, check: _Check, stalled: dict[str, int]) -> None:
        """Note whether a group stalls or loses records. `stalled` counts each group's stalls."""
        position.answer = self._answer(position.question, check)
        if position.progress is None and position.owed_from is None:
            if (ending := check.answers.get(position.owed)) is not None:
                position.owed_from = ending.backlog.end
            return
        group_id, now_us = position.group_id, self._reactor.now_us()
        unused_ms = self._reactor.wall_ms() - position.used_ms
        owed = self._answer(position.owed, check)
        # The group of a replay only records which dead letters were sent back.
        if owed is None or unused_ms > IDLE_MS or group_id.startswith(REPLAY_GROUP):
            return
        backlog, place = owed.backlog, (group_id, position.topic, position.partition)
        waited_us = 0 if owed.waiting_us is None else now_us - owed.waiting_us
        is_waiting, missed = waited_us >= STALL_US_MIN, backlog.start - position.owed.offset
        # Consumers do not commit past a last marker, so a single missed offset may be no loss.
        has_missed = position.progress is not None and missed > (0 if is_waiting else 1)
        # A group may delete what it has just committed, as Kafka Streams does.
        if has_missed and now_us - position.still_us >= STALL_US_MIN:
            check.risks.add_overtaken(*place, is_share=position.question.is_share)
        elif is_waiting and backlog.is_endangered and position.commits:
            check.risks.add_endangered(*place)
        still_us = min(waited_us, now_us - position.still_us)
        is_readable = backlog.record < backlog.stable_end
        if is_readable and still_us >= STALL_US_MIN and unused_ms <= RECENT_MS:
            stalled[group_id] = stalled.get(group_id, 0) + 1
            if stalled[group_id] <= GROUP_STALLS_MAX and len(check.stalls) < STALLS_MAX:
                check.stalls.append(Stall(*place, now_us - still_us))
