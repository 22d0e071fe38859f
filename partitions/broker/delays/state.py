"""The leader's state of a delay topic's partition: delivery steps, cancellations, refused records.

A control entry takes effect here as soon as it is proposed. That is safe because whatever depends
on it comes later in the log, and so cannot be committed without it.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from metadata.cluster.feature_levels import DELAY_TOPIC_STATE
from metadata.cluster.settings.kinds import FILLING
from partitions.broker.delays import control_entries
from partitions.broker.delays.cancellations import (
    CANCELLED_MAX,
    FORMER_CANCELLED_MAX,
    CancellationWriter,
)
from partitions.broker.delays.control_entries import DeliveryRefusal, DeliveryStep
from partitions.broker.delays.kept import ROWS_MAX, KeptRecords
from partitions.broker.delays.progress import STORED_STEPS_MAX, DeliveryProgress
from partitions.broker.delays.waiting import WaitingRecords
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.tasks import Call


class LeaderState:
    """Holds and changes the delivery state of one partition, for one leadership.

    Methods that write control entries may raise KafkaError.
    """

    def __init__(
        self, *, replica: PartitionReplica, waiting: WaitingRecords, level: Callable[[], int]
    ) -> None:
        """Load a new leader's delivery state from the control entries in the delay topic's log,
        which must all be committed and applied. `level()` returns the cluster's feature level."""
        committed = replica.log.states.state_controls
        self.replica = replica
        self.step = control_entries.decode_step(committed.get(control_entries.STEP))
        self._epoch = replica.leader_epoch
        self._waiting = waiting
        self._level = level
        self._is_closed = False
        self._kept = KeptRecords(committed, self._write)
        self._cancelling: dict[int, int] = {}
        """Due times, by offset, of cancellations that are proposed but may not be committed yet."""
        self._cancellation_writer = CancellationWriter(committed, self.is_cancelled)
        self._uncommitted = 0
        self._after_last: list[Callable[[bool], None]] = []
        """Callbacks that learn whether the last proposed control entry was committed."""

    @property
    def is_current(self) -> bool:
        """Return whether the replica still leads in the epoch for which this state was created."""
        replica = self.replica
        return not self._is_closed and replica.is_leader and replica.leader_epoch == self._epoch

    @property
    def has_new_formats(self) -> bool:
        """Return whether the cluster's feature level is 9 or later. Only then may a delay topic
        write the newer formats of its log entries, which brokers of release 857b1237 cannot
        read."""
        return self._level() >= DELAY_TOPIC_STATE

    @property
    def kept(self) -> KeptRecords:
        """Return the list of records that the target topic has refused, brought up to date with the
        delivery progress and the log start offset."""
        self._kept.follow(self.step.done, self.replica.log_start_offset)
        return self._kept

    @property
    def may_keep(self) -> bool:
        """Return False if `kept` is certainly empty, without bringing it up to date."""
        return bool(self._kept.rows or self._kept.undecided)

    def check_current(self) -> None:
        """Raise NOT_LEADER_OR_FOLLOWER if the leadership has ended."""
        if not self.is_current:
            raise _deposed()

    def close(self) -> None:
        """Mark this leadership as ended, so that `is_current` is False from now on."""
        self._is_closed = True

    # --- writing

    def _write(self, kind: int, entry: bytes) -> None:
        callbacks: list[Callable[[bool], None]] = []
        self.replica.write_state_control(kind, entry, partial(self._written, callbacks))
        self._uncommitted += 1
        self._after_last = callbacks

    def _written(self, callbacks: list[Callable[[bool], None]], is_committed: bool) -> None:
        self._uncommitted -= 1
        if not is_committed:
            self.close()
        for callback in callbacks:
            callback(is_committed)

    def _when_committed(self, on_done: Callable[[bool], None]) -> None:
        """Call `on_done` with whether all entries written so far were committed while this node
        led."""
        if self._uncommitted:
            self._after_last.append(on_done)
        else:
            self.replica.confirm(lambda leads: on_done(leads and self.is_current))

    async def committed(self) -> None:
        """Wait until all changes of the delivery state that this leader has proposed so far are
        committed.

        Raise KafkaError(NOT_LEADER_OR_FOLLOWER) if the leadership ends first.
        """
        if not await Call[bool](self._when_committed):
            raise _deposed()

    def write_step(self, step: DeliveryStep) -> None:
        """Propose a Raft entry that records which of the partition's delayed records are delivered,
        and which are being delivered now."""
        self._write(control_entries.STEP, control_entries.encode_step(step))
        self.step = step

    # --- cancelling

    @property
    def has_cancellations(self) -> bool:
        """Return whether any record is cancelled that delivery has not gone past yet."""
        return bool(self._waiting.cancellations.due_by_offset or self._cancelling)

    def is_cancelled(self, offset: int) -> bool:
        """Return whether the delayed record at `offset` is cancelled and must not be delivered. A
        cancellation counts even if it is not committed yet."""
        return offset in self._waiting.cancellations.due_by_offset or offset in self._cancelling

    def was_cancelled(self, offset: int) -> bool:
        """Return whether the delayed record at `offset` is cancelled. Unlike `is_cancelled`, this
        stays True for a while after the record's due time, when delivery has skipped it."""
        return self.is_cancelled(offset) or offset in self._waiting.cancellations.passed

    def cancel(self, found: Mapping[int, int]) -> None:
        """Cancel the delayed records in `found`, which maps offsets to due times, except those that
        are already delivered or being delivered. This may raise WouldBlock, before it has changed
        anything."""
        self._waiting.catch_up()
        known, done, step = self._waiting.cancellations, self._waiting.done, self.step
        self._cancelling = {
            offset: due_ms
            for offset, due_ms in self._cancelling.items()
            if offset not in known.due_by_offset and not done.is_done(due_ms, offset)
        }
        # The records of a plan count as taken, because the target may already have them.
        taken = done.union(step.done if step.plan is None else step.plan.after)
        new = {
            offset: due_ms
            for offset, due_ms in found.items()
            if not taken.is_done(due_ms, offset) and not self.is_cancelled(offset)
        }
        if not new:
            return
        total = len(known.due_by_offset) + len(self._cancelling) + len(new)
        limit = CANCELLED_MAX if self.has_new_formats else FORMER_CANCELLED_MAX
        if self.replica.state is FILLING:
            limit *= 2  # New cancellations are imported before the progress that ends old ones.
        if total > limit:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                f"at this feature level, a partition can have {limit} cancelled records whose time "
                f"has not come, and this would make {total}",
            )
        self._kept.change(removed=new.keys() & self.kept.undecided.keys())
        if self.has_new_formats:
            self._cancellation_writer.add(new, self._write)
        else:
            rows = known.passed | known.due_by_offset | self._cancelling | new
            self._write(
                control_entries.CANCELLED,
                control_entries.encode_cancelled(control_entries.CANCELLED, rows),
            )
        self._cancelling |= new

    # --- refused records

    def keep(self, refused: Sequence[DeliveryRefusal], accepted: Iterable[int] = ()) -> None:
        """Add `refused` to the list of records that the target topic has refused, and remove the
        offsets in `accepted` from that list."""
        kept = self.kept
        if len(kept.rows) >= ROWS_MAX and any(row.offset not in kept.rows for row in refused):
            text = (
                f"the partition keeps {len(kept.rows)} refused records already: retry or drop them"
            )
            raise KafkaError(ErrorCode.POLICY_VIOLATION, text)
        kept.change(refused, accepted)

    # --- the state of another delay topic, of which this one is a copy

    def merge_kept(
        self, theirs: Sequence[DeliveryRefusal], offsets: range, done: DeliveryProgress
    ) -> None:
        """While this delay topic is filled as a copy of another, import the original's list of
        records that its target topic has refused.

        `theirs` is that list for the range `offsets`, as of the original's delivery progress
        `done`. Importing a state older than one already seen brings back no record that was retried
        or dropped.
        """
        kept = self.kept
        ours = kept.rows | kept.undecided
        in_log = range(self.replica.log_start_offset, self.replica.end_offset)
        stored = []
        for row in theirs:
            own = ours.get(row.offset)
            # A record that is done here and has no row was delivered or dropped, and stays so.
            is_settled = row.offset in in_log and self.step.done.is_done(row.due_ms, row.offset)
            places = [row.offset, row.stored_at, *([own.stored_at] if own else [])]
            places = [each for each in places if each in in_log]
            if places and (own or not is_settled) and done.is_done(row.due_ms, row.offset):
                stored.append(row._replace(stored_at=max(places)))
        named = {row.offset for row in theirs}
        # A row that the original lacks, although it has passed the record, was resolved there.
        gone = [
            row.offset
            for row in ours.values()
            if row.offset in offsets
            and row.offset not in named
            and done.is_done(row.due_ms, row.offset)
        ]
        self.keep(stored, gone)

    def merge_progress(self, done: DeliveryProgress) -> None:
        """While this delay topic is filled as a copy of another, mark as delivered what the
        original's progress `done` covers, as far as those records have been copied."""
        merged = self.step.done
        for horizon, cursor in done.steps:
            merged = merged.with_step(min(horizon, self.replica.end_offset), cursor)
        if len(merged.steps) > STORED_STEPS_MAX:
            text = "this progress does not continue the one that the delay topic has"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)
        if merged != self.step.done:
            self.write_step(DeliveryStep(self.step.number, merged))


def _deposed() -> KafkaError:
    text = "the delay topic's leadership has moved; what was asked for may still take effect"
    return KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text)
