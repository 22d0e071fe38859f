"""The leader of a delay topic's partition delivers its records, one *step* at a time.

1. It takes the records that are due, and finds those that the target would refuse.
2. It commits a *plan* to the delay topic's log: these records are the batches number m to n.
3. It sends the batches until the target's leader has committed them. That leader only appends
   batches whose numbers are above its log's last sequence number.
4. The next control entry records that the step is done. Usually that entry is the next plan.

A new leader finds the last plan in the log, and sends the same records with the same numbers. So it
does not matter whose call arrives, or how often:

    the leader crashes      the next leader
    before 2 is committed   plans anew, as nothing was sent
    during 3                sends m to n, and the target appends those that it lacks
    between 3 and 4         sends m to n, and the target appends nothing

Cancellations are control entries of the same log: one before the plan removes its record, and one
after it is too late. If the target has certainly received nothing of a plan, the plan is withdrawn,
so that its records can be cancelled again.
"""

from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from metadata.cluster.settings.kinds import FILLING
from partitions.broker.delays import control_entries
from partitions.broker.delays.control_entries import DeliveryPlan, DeliveryRefusal, DeliveryStep
from partitions.broker.delays.index import Due, DueIndex, WaitingRecord
from partitions.broker.delays.moving import READ_RECORDS_MAX, read_kept
from partitions.broker.delays.packing import PackedBatch, fitting, pack, pack_apart, whole_batches
from partitions.broker.delays.starts import DeliveryStarts
from partitions.broker.delays.state import LeaderState
from partitions.broker.delays.targets import DeliveryTarget, NotAppended, Targets
from partitions.protocol.errors import KafkaError
from raftlog.backoff import Backoff
from raftlog.errors import ReadFailed
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, sleep, unblocked
from raftlog.thresholds import threshold

log = get_logger()

STEP_RECORDS_MAX = threshold(2000, tiny=(1, 3))
STEP_BYTES_MAX = threshold(512 * 1024, tiny=(500,))
STEP_BATCHES_MAX = threshold(200, tiny=(1, 2))
GAP_US: Final = 20_000
"""A delay topic's partition starts two deliveries to its target topic at least this far apart,
unless records are overdue."""
CONCLUDE_US: Final = 200_000
"""A finished delivery is normally recorded by the log entry that announces the next one. If none
follows within this time, a separate log entry records it."""
SLEEP_MAX_US: Final = 500_000
"""Delivery rereads the wall clock at least this often while records wait, because it may jump."""
AGAIN_US: Final = 20_000
"""The backoff after a first failed delivery. It doubles with each further failure."""
AGAIN_MAX_US: Final = 1_000_000
PATIENCE_US: Final = 5_000_000
"""Delivery failures are reported only after this long, because a change of leader takes less."""


@dataclass(slots=True)
class Totals:
    """Counts the delayed records that this broker has delivered since its start, and those that
    their target topics have refused."""

    delivered: int = 0
    refused: int = 0


@dataclass(slots=True)
class Retry:
    """Tracks a request to retry the delivery of a delayed record that the target topic has
    refused."""

    obstacle: str | None = None
    """The outcome of retrying a delayed record that the target topic had refused: None while the
    retry is pending, an empty string if the record was delivered, and otherwise the reason for the
    failure."""


class PartitionDelivery:
    """Delivers the due records of one partition to the target topic, for one leadership."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        state: LeaderState,
        index: DueIndex,
        targets: Targets,
        totals: Totals,
        starts: DeliveryStarts,
    ) -> None:
        self.state = state
        self._reactor = reactor
        self._replica = state.replica
        self._index = index
        self._targets = targets
        self._totals = totals
        self._starts = starts
        self._unsent = state.step.plan
        """The plan in flight, until the target has committed its batches."""
        self._batches: dict[int, PackedBatch] | None = None
        """The plan's batches by sequence number; None until they are built."""
        self._may_have_arrived = True
        """Whether the target topic may have received, or may still receive, any batch of the
        delivery in flight. It starts True, because an earlier leader may have sent these
        batches."""
        self._last_sequences: dict[int, int] = {}
        """The last sequence number that each target partition has from here, by its Raft group. Any
        failed delivery clears this cache."""
        self._retries: dict[int, Retry] = {}
        self._was_retry = False
        self._began_us = self._not_before_us = self._failed_us = 0
        self._failure = ""
        """The latest error, once delivery has been failing for PATIENCE_US; otherwise empty."""
        self._backoff = Backoff(AGAIN_US, AGAIN_MAX_US)
        self._news = Wakeup(reactor)
        self._task = Task(
            reactor, "delivery of delayed records", self._run, as_long_as=lambda: state.is_current
        )

    @property
    def problem(self) -> str:
        """Return why records are not being delivered, or "" if there is no lasting problem."""
        if self._replica.state is FILLING:
            return ""
        try:
            self._targets.find(self._replica)
        except KafkaError as error:
            return error.message
        return self.own_problem

    @property
    def own_problem(self) -> str:
        """Return the part of `problem` that may differ between the partitions of a delay topic."""
        return self._failure or self._index.problem

    def wake(self) -> None:
        """Make the delivery task check for new work."""
        self._news.set()

    def close(self) -> None:
        """Stop delivering, because the leadership has ended."""
        self.state.close()
        self._task.cancel()

    def retry(self, offset: int) -> Retry:
        """Schedule another delivery of the refused record at `offset`. The result tracks the
        outcome."""
        self.wake()
        return self._retries.setdefault(offset, Retry())

    def being_retried(self) -> set[int]:
        """Return the offsets of the refused records whose retry is queued or in flight."""
        plan = self._unsent
        return {*self._retries, *(_offsets_in(plan) if plan and plan.is_retry else ())}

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
        """Deliver the next set of due records to the target topic. If the log records an unfinished
        delivery, after a failure or a change of leader, finish that one instead."""
        while self._unsent is None:
            await self._plan_step()
        plan, number = self._unsent, self.state.step.number
        if self._targets.is_deleted(plan.group):
            await self._abandon(number)
            return
        if self._batches is None:
            self._batches = await self._batches_of(plan, number)
        last_sequence = await self._send(plan, self._batches) if self._batches else number
        if last_sequence > number:
            # The target is ahead of this plan. Either a newer leader has gone on, and no control
            # entry of this one can be committed any more, or a forced recovery has removed entries
            # from the delay topic's log. In that case, new numbers continue from the target's.
            await self._abandon(last_sequence)
            return
        # Remove the rows of retried records before any entry records that the step is done. In the
        # other order, a crash could leave a delivered record open to a second retry.
        retried = _offsets_in(plan) if plan.is_retry else []
        if retried:
            self.state.keep([], retried)
        self._sent(plan, sum([len(batch.offsets) for batch in self._batches.values()]))
        self._end_retries(dict.fromkeys(retried, ""))
        if plan.refused:  # Their rows count from this control entry on.
            await self._commit(DeliveryStep(number, plan.after))

    # --- failures

    def _failed(self, reason: str) -> int:
        """Record a failed delivery attempt, and return the backoff in microseconds before the
        next."""
        self._last_sequences.clear()
        if self._unsent is None:
            self._end_retries(dict.fromkeys(self._retries, reason))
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

    async def _until_work(self) -> bool:
        """Wait until a delayed record is due or a retry is requested, and return whether a record
        is due.

        If that takes a while, commit a log entry meanwhile that marks the last delivery as
        finished.
        """
        while True:
            step, now_ms = self.state.step, self._reactor.wall_ms()
            next_ms = None if self._replica.state is FILLING else self._index.next_due_ms()
            is_due = next_ms is not None and next_ms <= now_ms
            is_old = self._reactor.now_us() - self._began_us >= CONCLUDE_US
            if step.plan is not None and is_old and (self._backoff.failures or not is_due):
                await self._commit(DeliveryStep(step.number, step.plan.after))
            elif is_due or self._retries:
                return is_due
            else:
                self._solved()
                limits_us = [] if step.plan is None else [CONCLUDE_US]
                if next_ms is not None:
                    limits_us += [1000 * (next_ms - now_ms), SLEEP_MAX_US]
                await self._news.wait(min(limits_us, default=None))

    async def _plan_step(self) -> None:
        """Wait until records are due or a retry is requested, and commit a log entry that says
        which records are delivered next. Retries of refused records alternate with the records that
        are due."""
        is_due = await self._until_work()
        await self._starts.wait()
        target = self._targets.find(self._replica)
        await self._learn_last_sequence(target.group)
        self._was_retry = bool(self._retries) and not (is_due and self._was_retry)
        if self._was_retry:
            await self._plan_retries(target)
            return
        now_ms = self._reactor.wall_ms()
        if (due := self._take_due(target, now_ms)) is None:
            await self._news.wait(GAP_US)
            return
        reasons = await self._targets.screen(target.group, self._not_cancelled(due.records))
        await self._commit(self._plan(target, due, now_ms, reasons))

    async def _learn_last_sequence(self, group: int) -> None:
        """Ask the target partition (Raft group `group`) for the sequence number of the last batch
        that it has received from this delay topic, unless that is cached.

        After a forced recovery, the target may have numbers that the delay topic's log has lost. It
        would drop a new batch with such a number as a duplicate.
        """
        if group not in self._last_sequences:
            ask = partial(self._targets.send, group, self._replica.topic_id, {}, 0)
            self._last_sequences = {group: await Call[int](ask)}

    def _take_due(self, target: DeliveryTarget, now_ms: int) -> Due | None:
        # One further record shows whether the last batch is whole.
        due = self._index.due(now_ms, STEP_RECORDS_MAX + 1, STEP_BYTES_MAX)
        if due is None or not due.records:
            return None
        if self.state.has_new_formats:
            records = whole_batches(due.records, STEP_BATCHES_MAX, has_more=due.has_more)
        else:
            records = fitting(due.records, target.bytes_max)
        del records[STEP_RECORDS_MAX:]
        is_behind = records[-1].due_ms < now_ms - GAP_US // 1000
        self._began_us = self._reactor.now_us()
        self._not_before_us = 0 if is_behind else self._began_us + GAP_US
        return due._replace(records=records)

    def _not_cancelled(self, records: list[WaitingRecord]) -> list[WaitingRecord]:
        if not self.state.has_cancellations:
            return records
        return [each for each in records if not self.state.is_cancelled(each.offset)]

    def _plan(
        self, target: DeliveryTarget, due: Due, now_ms: int, reasons: dict[int, str]
    ) -> DeliveryStep:
        # Filter again: records may have been cancelled or trimmed while they were screened.
        start = self._replica.log_start_offset
        wanted = [each for each in self._not_cancelled(due.records) if each.offset >= start]
        batches, reasons = self._pack(target, wanted, reasons)
        refused = [
            DeliveryRefusal(each.offset, each.due_ms, reasons[each.offset], each.offset)
            for each in wanted
            if each.offset in reasons
        ]
        # The rows of refused records are written before the plan that skips them, so that no crash
        # loses track of one. A row left by an earlier attempt goes if its record passes now.
        if refused or self.state.kept.undecided:
            self._refuse(
                refused, [each.offset for each in due.records if each.offset not in reasons]
            )
        offsets = tuple([each.offset for each in refused])
        plan = DeliveryPlan(target.group, now_ms, due.progress(), offsets)
        return self._numbered(DeliveryStep(0, due.before, plan), batches)

    def _pack(
        self, target: DeliveryTarget, records: list[WaitingRecord], reasons: dict[int, str]
    ) -> tuple[list[PackedBatch], dict[int, str]]:
        """Pack due records into batches for the target topic, except those for which `reasons` has
        a refusal. Return the batches, and the reason for each refusal by offset, including new ones
        for records that are too large."""
        accepted, limit = [each for each in records if each.offset not in reasons], target.bytes_max
        is_apart = self.state.has_new_formats or not accepted
        batches = pack_apart(accepted, limit) if is_apart else [pack(accepted, limit)]
        reasons = {
            at: text[: control_entries.REASON_CHARACTERS_MAX] for at, text in reasons.items()
        }
        for offsets, data in batches:
            if len(data) > limit:
                text = f"the record needs {len(data)} bytes, and the target takes {limit}"
                reasons |= dict.fromkeys(offsets, f"{text} (max.message.bytes)")
        return [batch for batch in batches if len(batch.data) <= limit], reasons

    def _numbered(self, step: DeliveryStep, batches: list[PackedBatch]) -> DeliveryStep:
        """Assign sequence numbers to the batches that a delay topic is about to deliver to its
        target topic, and queue them for sending. Return `step`, the log entry that announces this
        delivery, completed with the last sequence number and the offsets in each batch."""
        # Numbers must never repeat. Retention may have deleted all control entries, but Raft
        # indexes never restart, so the last index is a further lower bound.
        last = max(
            self.state.step.number, self._replica.log.last().index, *self._last_sequences.values()
        )
        self._batches, self._may_have_arrived = dict(enumerate(batches, last + 1)), False
        plan = step.plan
        if plan is not None and self.state.has_new_formats:
            plan = plan._replace(
                layout=control_entries.encode_layout([each.offsets for each in batches])
            )
        return DeliveryStep(last + max(1, len(batches)), step.done, plan)

    def _refuse(self, refused: list[DeliveryRefusal], accepted: list[int]) -> None:
        known = self.state.kept.undecided
        new = [each for each in refused if each.offset not in known]
        self.state.keep(refused, accepted)
        self._totals.refused += len(new)
        if new:
            log.warning(
                "the target refuses delayed records, which are kept",
                **self._place,
                records=len(new),
                first_offset=new[0].offset,
                reason=new[0].reason,
            )

    async def _commit(self, step: DeliveryStep) -> None:
        """Write `step`, which records the delivery progress and the delivery in flight, to the
        delay topic's log, and wait for its commit.

        If it is not committed, this broker has lost the leadership, and KafkaError is raised.
        """
        self.state.write_step(step)
        self._unsent = step.plan
        await self.state.committed()

    # --- retrying kept records

    async def _plan_retries(self, target: DeliveryTarget) -> None:
        offsets = list(islice(self._retries, READ_RECORDS_MAX))
        found = await self._read_kept(offsets)
        records = [each for each in found.values() if each is not None]
        reasons = await self._targets.screen(target.group, records)
        batches, reasons = self._pack(target, records, reasons)
        rows = self.state.kept.rows
        self.state.keep([rows[at]._replace(reason=reasons[at]) for at in reasons if at in rows])
        lost = [offset for offset, record in found.items() if record is None]
        self._end_retries(
            reasons | dict.fromkeys(lost, "the delay topic's log does not have the record")
        )
        if batches:
            done, self._began_us = self._index.progress, self._reactor.now_us()
            plan = DeliveryPlan(target.group, self._reactor.wall_ms(), done, (), is_retry=True)
            await self._commit(self._numbered(DeliveryStep(0, done, plan), batches))

    async def _read_kept(self, offsets: list[int]) -> dict[int, WaitingRecord | None]:
        rows = self.state.kept.rows
        gone = dict.fromkeys([offset for offset in offsets if offset not in rows])
        wanted = [rows[offset] for offset in offsets if offset in rows]
        return gone | await read_kept(self._reactor, self.state, self._index, wanted)

    def _end_retries(self, obstacles: dict[int, str]) -> None:
        for offset, obstacle in obstacles.items():
            if offset in self._retries:
                self._retries.pop(offset).obstacle = obstacle

    # --- carrying a plan out

    async def _batches_of(self, plan: DeliveryPlan, last: int) -> dict[int, PackedBatch]:
        """Rebuild the batches of a delivery that an earlier leader has recorded in the log, and
        return them by sequence number. `last` is the number of the last batch.

        Records may have been deleted from the delay topic since then, but the remaining batches
        keep their numbers.
        """
        if plan.is_retry:
            found = await self._read_kept(_offsets_in(plan))
            records = {offset: record for offset, record in found.items() if record is not None}
        else:
            while (covered := self._index.covered(plan.after)) is None:
                await self._news.wait(SLEEP_MAX_US)
            records = {each.offset: each for each in self._not_cancelled(covered)}
        refused = set(plan.refused)
        layout = [[offset for offset in records if offset not in refused]]
        if plan.layout is not None:
            layout = control_entries.decode_layout(plan.layout)
        bytes_max = self._targets.bytes_max(plan.group)
        return {
            number: pack(left, bytes_max)
            for number, offsets in enumerate(layout, last + 1 - len(layout))
            if (left := [records[offset] for offset in offsets if offset in records])
        }

    async def _send(self, plan: DeliveryPlan, batches: dict[int, PackedBatch]) -> int:
        """Send the batches of one delivery, keyed by sequence number, to the target partition.
        Return the last sequence number that it has then committed."""
        delay_topic_id, time_ms = self._replica.topic_id, max(plan.time_ms, self._reactor.wall_ms())
        data = {number: batch.data for number, batch in batches.items()}
        is_first, self._may_have_arrived = not self._may_have_arrived, True
        try:
            return await Call[int](
                partial(self._targets.send, plan.group, delay_topic_id, data, time_ms)
            )
        except NotAppended:
            # Only a plan's first call proves that nothing has arrived. An earlier call with an
            # unknown outcome may still append the batches, so then the plan has to stand.
            if is_first:
                await self._abandon(self.state.step.number)
            raise

    def _sent(self, plan: DeliveryPlan, count: int) -> None:
        self._solved()
        self._totals.delivered += count
        self._index.advance(plan.after)
        self._unsent = self._batches = None

    async def _abandon(self, number: int) -> None:
        """Withdraw the delivery in flight with a log entry, so that its records count as
        undelivered again.

        The caller must be sure that no earlier request can still append them to the target topic.
        """
        await self._commit(DeliveryStep(number, self.state.step.done))
        self._batches = None


def _offsets_in(plan: DeliveryPlan) -> list[int]:
    batches = [] if plan.layout is None else control_entries.decode_layout(plan.layout)
    return [offset for batch in batches for offset in batch]
