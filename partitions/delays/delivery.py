"""The leader of a room's partition delivers its records, one step at a time.

1. It takes the records that are due, and finds those that the target would refuse.
2. It commits a *plan* to the room's log: step n consists of these records.
3. It sends them as one batch with the number n, until the target's leader has committed it. That
   leader appends no batch whose number is not above its log's mark.
4. The next note says that they are done. Usually that is the plan of the next step.

A new leader finds the last plan in the log, and sends the same records with the same number. So
it does not matter whose call arrives, or how often. Cancellations are notes of the same log: one
before the plan takes its record out, and one after it is too late.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple, Protocol

from partitions.delays import notes
from partitions.delays.index import Due, DueIndex, Waiting
from partitions.delays.notes import DeliveryPlan, DeliveryStep, Refusal
from partitions.delays.progress import DeliveryProgress
from partitions.errors import ErrorCode, KafkaError
from partitions.records import HEADER_BYTES
from partitions.replicas.replica import PartitionReplica
from raftlog.backoff import Backoff
from raftlog.errors import ReadFailed
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, sleep, unblocked
from raftlog.thresholds import threshold

log = get_logger()

STEP_RECORDS_MAX = threshold(2000, tiny=(1, 3))
STEP_BYTES_MAX = threshold(512 * 1024, tiny=(500,))
CANCELLED_MAX: Final = 10_000
"""Cancelled records of a partition whose time has not come."""
CANCELLED_KEPT: Final = 1000
"""Others are remembered while there are fewer in all, so that a repeated request is answered
alike."""
GAP_US: Final = 20_000
"""The least time between the starts of two steps, unless records are left over."""
CONCLUDE_US: Final = 200_000
"""If no step follows within this time, a note says that the last one is done."""
SLEEP_MAX_US: Final = 500_000
"""The wall clock may jump while records wait."""
AGAIN_US: Final = 20_000
"""The first pause after a failure; it doubles with each."""
AGAIN_MAX_US: Final = 1_000_000
PATIENCE_US: Final = 5_000_000
"""Failures are reported when they last longer: a new leader is found sooner."""
_RECORD_BYTES: Final = 9
"""The most that a batch needs for a record besides its body."""


class Target(NamedTuple):
    """A partition to which records can be sent."""

    group: int
    bytes_max: int
    """Its largest batch."""


class Targets(Protocol):
    """The targets' partitions, on whichever brokers they are. Every wait is bounded."""

    def find(self, room: PartitionReplica) -> Target:
        """Raises KafkaError with a reason that tells an operator what to do."""

    def is_deleted(self, group: int) -> bool:
        """False if this broker's metadata may only be too old to have it."""

    async def screen(self, group: int, records: list[Waiting]) -> dict[int, str]:
        """Find the records that the target refuses: reasons by offset. Raises KafkaError."""

    def send(
        self,
        group: int,
        room_id: bytes,
        number: int,
        bodies: list[bytes],
        time_ms: int,
        done: Callable[[int | KafkaError], None],
    ) -> None:
        """Append the batch of a step, unless the target has it. `done` gets the committed mark."""


@dataclass(slots=True)
class Totals:
    """Records since the broker's start."""

    delivered: int = 0
    refused: int = 0


class Delivery:
    """One leadership of one partition. Its notes count from their proposal on, because whatever
    depends on one is committed after it."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        replica: PartitionReplica,
        index: DueIndex,
        targets: Targets,
        totals: Totals,
    ) -> None:
        """All of the replica's log must be committed and applied, as far as it has notes."""
        self.epoch = replica.leader_epoch
        self._reactor = reactor
        self._replica = replica
        self._index = index
        self._targets = targets
        self._totals = totals
        found = replica.log.states.notes
        self._step = notes.decode_step(found.get(notes.STEP))
        self.cancelled = notes.decode_cancelled(found.get(notes.CANCELLED))
        self.refusals = notes.decode_refusals(found.get(notes.REFUSED))
        self._unsent = self._step.plan
        """The plan, until the target has its batch."""
        self._bodies: list[bytes] | None = None
        self._is_closed = False
        self._began_us = self._not_before_us = self._failed_us = 0
        self._failure = ""
        """The reason of failures that have lasted for PATIENCE_US."""
        self._backoff = Backoff(AGAIN_US, AGAIN_MAX_US)
        self._news = Wakeup(reactor)
        index.advance(self._step.done)
        self._task = Task(
            reactor, "delivery of delayed records", self._run, as_long_as=lambda: self.is_current
        )

    @property
    def is_current(self) -> bool:
        """Does the leadership last?"""
        replica = self._replica
        return not self._is_closed and replica.is_leader and replica.leader_epoch == self.epoch

    @property
    def problem(self) -> str:
        """Why records are not delivered; empty if there is no lasting reason."""
        try:
            self._targets.find(self._replica)
        except KafkaError as error:
            return error.message
        return self._failure or self._index.problem

    def wake(self) -> None:
        """There may be something new to do."""
        self._news.set()

    def close(self) -> None:
        """The leadership has ended."""
        self._is_closed = True
        self._task.cancel()

    async def _run(self) -> None:
        while True:
            try:
                await unblocked(self._deliver_step)
                pause_us = max(0, self._not_before_us - self._reactor.now_us())
            except KafkaError as error:
                pause_us = self._failed(error.message)
            except ReadFailed as failure:
                pause_us = self._failed(f"its records cannot be read: {failure}")
            await sleep(self._reactor, pause_us)

    async def _deliver_step(self) -> None:
        """After a failure or a change of leader, this goes on with the plan that the log has."""
        while self._unsent is None:
            group, due, now_ms = await self._take_due()
            wanted = [each for each in due.records if each.offset not in self.cancelled]
            reasons = await self._targets.screen(group, wanted)
            await self._commit(self._plan(group, due, now_ms, reasons))
        plan, number = self._unsent, self._step.number
        if self._targets.is_deleted(plan.group):
            await self._abandon(number)
            return
        bodies, mark = await self._bodies_of(plan), number
        if bodies:
            room_id, time_ms = self._replica.topic_id, max(plan.time_ms, self._reactor.wall_ms())
            send = partial(self._targets.send, plan.group, room_id, number, bodies, time_ms)
            mark = await Call[int](send)
        if mark > number:
            # Either another leader has gone on, and no note of this one is committed any more, or
            # a forced recovery has taken entries from the room's log.
            await self._abandon(mark)
        else:
            self._sent(plan, len(bodies))

    # --- failures

    def _failed(self, reason: str) -> int:
        """Return the pause before the next attempt."""
        now_us = self._reactor.now_us()
        if not self._backoff.failures:
            self._failed_us = now_us
        if now_us - self._failed_us >= PATIENCE_US:
            if not self._failure:
                text = "delayed records cannot be delivered, and wait"
                log.error(text, **self._place, reason=reason)
            self._failure = reason
        return self._backoff.next()

    def _solved(self) -> None:
        if self._failure:
            log.info("delayed records are delivered again", **self._place)
        self._failure = ""
        self._backoff.reset()

    @property
    def _place(self) -> dict[str, object]:
        return {"topic": self._replica.topic, "partition": self._replica.partition}

    # --- planning a step

    async def _until_due(self) -> int:
        """Return the time as soon as a record is due. If the next step takes a while, a note says
        meanwhile that the last one is done."""
        while True:
            now_ms, next_ms, plan = (
                self._reactor.wall_ms(),
                self._index.next_due_ms(),
                self._step.plan,
            )
            is_due = next_ms is not None and next_ms <= now_ms
            is_old = self._reactor.now_us() - self._began_us >= CONCLUDE_US
            if plan is not None and is_old and (self._backoff.failures or not is_due):
                await self._commit(DeliveryStep(self._step.number, plan.after))
            elif is_due:
                return now_ms
            else:
                self._solved()
                limits_us = [] if plan is None else [CONCLUDE_US]
                if next_ms is not None:
                    limits_us += [1000 * (next_ms - now_ms), SLEEP_MAX_US]
                await self._news.wait(min(limits_us, default=None))

    async def _take_due(self) -> tuple[int, Due, int]:
        """Return the target's group, the records of the next step, and the time."""
        while True:
            now_ms = await self._until_due()
            now_us, target = self._reactor.now_us(), self._targets.find(self._replica)
            bytes_max = min(target.bytes_max, STEP_BYTES_MAX)
            due = self._index.due(now_ms, STEP_RECORDS_MAX, bytes_max)
            if due is not None and due.records:
                break
            await self._news.wait(GAP_US)
        due = due._replace(records=_fitting(due.records, bytes_max))
        is_behind = due.records[-1].due_ms < now_ms - GAP_US // 1000
        self._began_us = now_us
        self._not_before_us = 0 if is_behind else now_us + GAP_US
        return target.group, due, now_ms

    def _plan(self, group: int, due: Due, now_ms: int, reasons: dict[int, str]) -> DeliveryStep:
        wanted = [each for each in due.records if each.offset not in self.cancelled]
        refused = [
            Refusal(each.offset, each.due_ms, reasons[each.offset][: notes.REASON_CHARACTERS_MAX])
            for each in wanted
            if each.offset in reasons
        ]
        if refused:
            self._refuse(refused)
        self._bodies = [each.body for each in wanted if each.offset not in reasons]
        # The log may have lost all notes to retention, but its indices never begin anew.
        number = max(self._step.number, self._replica.log.last().index) + 1
        offsets = tuple([each.offset for each in refused])
        plan = DeliveryPlan(group, now_ms, due.progress(), offsets)
        return DeliveryStep(number, due.before, plan)

    def _refuse(self, refused: list[Refusal]) -> None:
        refusals = self.refusals.with_more(refused)
        self._replica.write_note(notes.REFUSED, notes.encode_refusals(refusals), None)
        self.refusals = refusals
        self._totals.refused += len(refused)
        log.warning(
            "the target refuses delayed records",
            **self._place,
            offsets=" ".join([str(each.offset) for each in refused]),
            reason=refused[0].reason,
        )

    async def _commit(self, step: DeliveryStep) -> None:
        """Write a step to the room's log. If it is not committed, this leadership is over."""

        def propose(done: Callable[[None], None]) -> None:
            note = notes.encode_step(step)
            self._replica.write_note(
                notes.STEP, note, lambda ok: done(None) if ok else self.close()
            )
            self._step, self._unsent = step, step.plan

        await Call[None](propose)

    # --- carrying it out

    async def _bodies_of(self, plan: DeliveryPlan) -> list[bytes]:
        if self._bodies is None:  # An earlier leader has made the plan.
            while (records := self._index.covered(plan.after)) is None:
                await self._news.wait(SLEEP_MAX_US)
            left_out = {*plan.refused, *self.cancelled}
            self._bodies = [each.body for each in records if each.offset not in left_out]
        return self._bodies

    def _sent(self, plan: DeliveryPlan, count: int) -> None:
        self._solved()
        self._totals.delivered += count
        self._index.advance(plan.after)
        self._unsent = self._bodies = None

    async def _abandon(self, number: int) -> None:
        """No call can deliver the plan any more: its records wait as before."""
        await self._commit(DeliveryStep(number, self._step.done))
        self._bodies = None

    # --- cancelling

    def still_cancelled(self) -> list[int]:
        """The due times of the cancelled records that the index still has."""
        stable = self._replica.last_stable_offset
        return [due for offset, due in self._not_in(self._index.progress) if offset < stable]

    def _not_in(self, done: DeliveryProgress) -> list[tuple[int, int]]:
        start = self._replica.log_start_offset
        return [
            (offset, due)
            for offset, due in self.cancelled.items()
            if offset >= start and not done.is_done(due, offset)
        ]

    def cancel(self, found: Mapping[int, int], on_done: Callable[[bool], None]) -> None:
        """Cancel those of these records, due times by offset, that no plan has. `on_done` tells
        whether `cancelled`, as it is after this call, is committed. Raises KafkaError."""
        step = self._step
        taken = step.done if step.plan is None else step.plan.after
        new = {at: due for at, due in found.items() if not taken.is_done(due, at)}
        needed = dict(self._not_in(step.done)) | new
        if len(needed) > CANCELLED_MAX:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                f"a partition can have {CANCELLED_MAX} cancelled records whose time has not come, "
                f"and this would make {len(needed)}",
            )
        others = [each for each in self.cancelled.items() if each[0] not in needed]
        spare = max(0, CANCELLED_KEPT - len(needed))
        cancelled = dict(others[max(0, len(others) - spare) :]) | needed
        self._replica.write_note(notes.CANCELLED, notes.encode_cancelled(cancelled), on_done)
        self.cancelled = cancelled


def _fitting(records: list[Waiting], bytes_max: int) -> list[Waiting]:
    """As many as a batch of this size has room for, and at least one."""
    size = HEADER_BYTES
    for count, record in enumerate(records):
        size += len(record.body) + _RECORD_BYTES
        if size > bytes_max:
            return records[: max(1, count)]
    return records
