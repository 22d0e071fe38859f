"""One partition's replica on this broker: the application of its Raft group.

The group decides what is committed; this class translates it to Kafka's terms. A leader serves
clients only after its own no-op is committed, so a batch's leader epoch equals its entry's term,
and the high watermark never goes back after a change of leader.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial

from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.kinds import (
    CLOSING,
    DELAY_TOPIC,
    OPEN,
    OPENING,
    RESTORING,
    PartitionWriter,
    Retention,
    TopicState,
)
from partitions.broker.replicas.admission import check_writer
from partitions.broker.replicas.arrival_clock import ArrivalClock
from partitions.broker.replicas.creation import Creation
from partitions.broker.replicas.full_disk import DiskGuard
from partitions.broker.replicas.gaps import GapReader
from partitions.broker.replicas.interface import (
    NO_EPOCH,
    NO_OFFSET,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    ActiveProducer,
    AppendOutcome,
    DelayHooks,
    EpochEnd,
    TimestampedOffset,
    TrimOutcome,
)
from partitions.broker.replicas.min_insync import InsyncGate, above_majority, has_one_voter
from partitions.broker.replicas.offline import offline_if_damaged, report_kept, storage_error
from partitions.broker.replicas.producer_connections import ProducerConnections
from partitions.broker.replicas.traffic import ReplicaTraffic
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.storage import AbortedTransaction, Duplicate, PartitionLog, TransactionEnd
from partitions.broker.storage.arrivals import ahead_ms, is_ahead, is_late
from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import CompactedSegment, CompactionJob
from partitions.broker.storage.empty_batches import is_one_empty_batch
from partitions.broker.storage.errors import OutOfOrderSequence
from partitions.broker.storage.histories import LogHistory, histories_of, last_rewind
from partitions.broker.storage.log.saved_states import StatesScan
from partitions.broker.storage.log.uploads import UploadPlanner
from partitions.broker.storage.offset_ages import OffsetAges
from partitions.broker.storage.reading import TimeSearch
from partitions.broker.storage.remote.objects import SegmentUpload
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.tier import DropRemote, LocalTrim, Uploaded
from partitions.broker.storage.states.controls import (
    StateControl,
    encode_arrival,
    encode_clock,
    encode_state_control,
    encode_tiering,
    encode_trim,
)
from partitions.broker.storage.states.deliveries import step_of
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    BatchHeader,
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    parse_header,
    set_append_time,
    stamp,
)
from raftlog.core import ProgressState
from raftlog.engine import Group, Outcome
from raftlog.engine.group import SnapshotSink
from raftlog.errors import Compacted, CorruptLog, GroupOffline, NotLeader, Overloaded, WouldBlock
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.types import Buffer, Entry, EntryKind, Role, SnapshotMeta

OnAppend = Callable[[AppendOutcome], None]
_PAUSED_AGAIN_US = 100_000
_PRODUCER_EPOCH_MAX = 2**15 - 1
_LEADER_MOVED = AppendOutcome(
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    NO_OFFSET,
    NO_TIMESTAMP,
    NO_OFFSET,
    "leadership moved before the batch was committed; it may still become visible",
)


def _tell_if_done(on_done: Callable[[bool], None], result: Outcome) -> None:
    on_done(result is Outcome.DONE)


class PartitionReplica:
    """An `interface.Replica` for handlers, and the `engine.Application` of its Raft group."""

    __slots__ = (
        "_acknowledges_early",
        "_admitted",
        "_ages",
        "_arrival_clock",
        "_arrival_ms",
        "_closed_until_us",
        "_failed",
        "_gaps",
        "_guard",
        "_insync",
        "_led",
        "_reactor",
        "_trim_check",
        "_watchers",
        "config",
        "connections",
        "creation",
        "delay_partition",
        "group_handle",
        "high_watermark",
        "is_leader",
        "leader_epoch",
        "log",
        "partition",
        "topic",
        "topic_id",
        "traffic",
        "uploads",
    )

    def __init__(
        self,
        creation: Creation,
        log: PartitionLog,
        config: TopicConfig,
        reactor: Reactor,
        insync: InsyncGate,
        guard: DiskGuard,
        arrival_clock: ArrivalClock,
        led: Callable[[PartitionReplica], None],
        failed: Callable[[PartitionReplica, str], None],
        *,
        acknowledges_early: bool,
    ) -> None:
        """`led` is called when `is_leader` changes, and `failed` when the replica goes offline."""
        self.creation = creation
        self.topic = creation.topic
        self.topic_id = creation.topic_id
        self.partition = creation.partition
        self.config = config
        self.log = log
        self.uploads = UploadPlanner(log)
        self.is_leader = False
        self.leader_epoch = -1
        self.high_watermark = max(log.log_start_offset, log.snapshot().position.offset)
        self.traffic = ReplicaTraffic()
        self.connections = ProducerConnections(0)
        self.delay_partition: DelayHooks | None = None
        self.group_handle: Group
        self._admitted: tuple[PartitionWriter, ...] = ()
        """The writers already found to be allowed; cleared when the topic's kind or state may have
        changed."""
        self._ages = OffsetAges()
        self._arrival_clock = arrival_clock
        self._arrival_ms = -1
        """While this replica leads, the time of the log's last `Arrival` entry."""
        self._closed_until_us = 0
        self._reactor = reactor
        self._trim_check: StatesScan | None = None
        """The log's last `trim_check` that was started."""
        self._gaps: GapReader | None = None
        """None until a read has found nothing but batches without records."""
        self._acknowledges_early = acknowledges_early
        self._insync = insync
        self._guard = guard
        self._led = led
        self._failed = failed
        self._watchers = ReplicaWatchers()

    # --- properties for handlers

    @property
    def group(self) -> int:
        """The id of the partition's Raft group."""
        return self.group_handle.id

    @property
    def followed_epoch(self) -> int | None:
        node = self.group_handle.node
        return None if node.leader is None or node.leader == node.me else node.term

    def followers_with(self, offset: int) -> list[int]:
        held = self._insync.held(self.group_handle)
        return [node for index, node in held if self._end_at(index) >= offset]

    def _end_at(self, index: int) -> int:
        """Return the log end offset of a follower whose last entry is `index`.

        Return NO_OFFSET if that entry is deleted here, or would have to be read from the disk.
        """
        try:
            with self.log.nowait():
                return self.log.end_offset(index)
        except Compacted, WouldBlock:
            return NO_OFFSET
        except CorruptLog as error:
            raise self._distrusted(error) from error

    @property
    def max_message_bytes(self) -> int:
        return self.config.max_message_bytes

    @property
    def last_stable_offset(self) -> int:
        """The first offset of the oldest open transaction, or the high watermark."""
        stable = self.log.transactions.stable_offset(self.high_watermark)
        return max(stable, self.log.log_start_offset)

    @property
    def log_start_offset(self) -> int:
        """The first offset that has not been deleted."""
        return self.log.log_start_offset

    @property
    def compacted_end_offset(self) -> int:
        """The offset below which the log has been compacted, or 0."""
        return self.log.compacted.end

    @property
    def end_offset(self) -> int:
        """The next offset to be assigned."""
        return self.group_handle.node.next_offset

    # --- the kind and the state

    def configure(self, config: TopicConfig) -> None:
        """Apply the topic's changed settings."""
        self.config, self._admitted = config, ()

    def close_for(self, duration_us: int) -> None:
        self._closed_until_us, self._admitted = self._reactor.now_us() + duration_us, ()

    @property
    def state(self) -> TopicState:
        """The topic's state, such as open or being restored, which decides who may append.

        It comes from the topic's settings, with two exceptions. It is CLOSING or OPENING while the
        topic is converted to a delay topic. And during a restore, it is OPEN once this replica has
        finished its part.
        """
        if self.delay_partition is None:
            if self.config.kind is DELAY_TOPIC:
                return OPENING
            if self._closed_until_us and self._reactor.now_us() < self._closed_until_us:
                return CLOSING
        state = self.config.state
        return OPEN if state is RESTORING and not self.log.is_restoring else state

    def kept_from(self) -> int:
        """Return the first offset that retention must keep.

        That is 0 if the topic allows no deletion at present, and in a delay topic it protects the
        undelivered records. Otherwise it is the log end offset.
        """
        rules = self.config.kind.retention, self.state.retention
        if Retention.NOTHING in rules:
            return 0
        if Retention.NO_WAITING_RECORD in rules and self.delay_partition is not None:
            return self.delay_partition.kept_from()
        return self.end_offset

    def note_ages(self) -> None:
        """Note which records this replica has by now, for `aged_end`. Call this periodically."""
        if not self.log.is_restoring:
            now_ms = self._reactor.now_us() // 1000
            self._ages.note(self.high_watermark, now_ms, leads=self.is_leader)

    def seen_age(self, offset: int) -> tuple[int | None, int]:
        """Return the most and the least age of a committed record, as this process has seen it."""
        return self._ages.age_of(offset, self._reactor.now_us() // 1000)

    def aged_end(self, age_ms: int) -> int:
        """Return an offset below which this process has had all records for more than `age_ms`."""
        return self._ages.end_at(self._reactor.now_us() // 1000 - age_ms - 1)

    def _admit(self, writer: PartitionWriter, acks: int = -1) -> int:
        """Check that `writer` may append now; return how many replicas an acknowledgement needs.

        Every client's batch passes here. Raises KafkaError if it is refused.
        """
        if not self.is_leader or writer not in self._admitted:
            self._check_leader()
            state = self.state
            check_writer(self.topic, self.config.kind, state, writer)
            if state is OPEN:
                self._admitted += (writer,)
        wanted = self.config.min_insync_replicas if acks == -1 else 1
        if wanted > 1:
            self._insync.check(self.group_handle, wanted)
        return wanted

    # --- writing

    def append(
        self,
        batch: memoryview,
        header: BatchHeader,
        *,
        acks: int,
        on_done: OnAppend,
        writer: PartitionWriter = PartitionWriter.PRODUCER,
    ) -> AppendOutcome | None:
        wanted = self._admit(writer, acks)
        waits = acks != 0
        if acks == 1 and self._acknowledges_early:
            # With only one replica, clients may read a record as soon as it is acknowledged.
            waits = has_one_voter(self.group_handle)
        # Duplicates are detected before the disk is checked, so that the retry of a stored batch
        # succeeds even on a nearly full disk.
        if header.producer_id >= 0:
            duplicate = self._check_sequence(header)
            if duplicate is not None:
                if header.transactional:
                    on_done = partial(self._answer_if_leading, on_done)
                return self._answer_duplicate(duplicate, wanted, on_done if waits else None)
        if writer is PartitionWriter.DELIVERY:  # Delay topics use `append_delivered`.
            self._guard.take_dead_letters(len(batch))
        else:
            self._guard.take(len(batch), writer is PartitionWriter.COORDINATOR)
        append_time = NO_TIMESTAMP
        if (
            self.delay_partition is not None
            or self.config.message_timestamp_type == "LogAppendTime"
        ):
            append_time = self._set_time(batch, writer)
            header = parse_header(batch)
        outcome = self._write(batch, header, append_time, wanted, on_done if waits else None)
        self.traffic.came(header.last_offset_delta + 1, len(batch))
        return None if waits else outcome

    def _set_time(self, batch: memoryview, writer: PartitionWriter) -> int:
        if self.delay_partition is not None:
            return self.delay_partition.stamp(batch, writer)
        now_ms = self._reactor.wall_ms()
        set_append_time(batch, now_ms)
        return now_ms

    def append_delivered(self, batches: Sequence[memoryview], on_done: OnAppend) -> int:
        wanted = self._admit(PartitionWriter.DELIVERY)
        headers = [parse_header(batch) for batch in batches]
        numbers = [step_of(each.producer_epoch, each.base_sequence) for each in headers]
        producer_id = headers[0].producer_id
        last_sequence = self.log.producers.delivered(producer_id)
        # The numbers ascend, so the batches that were delivered before form a prefix.
        new = batches[bisect_right(numbers, last_sequence) :]
        if offered := (batches if numbers == [0] else new):
            self._guard.take(sum(map(len, offered)))
            if (
                self.delay_partition is not None
                or self.config.message_timestamp_type == "LogAppendTime"
            ):
                for batch in offered:
                    self._set_time(batch, PartitionWriter.DELIVERY)
        for batch in new:
            header = parse_header(batch)
            self._write(batch, header, NO_TIMESTAMP, wanted, None)
            self.traffic.came(header.records_count, len(batch))
        outcome = AppendOutcome(ErrorCode.NONE, NO_OFFSET, NO_TIMESTAMP, NO_OFFSET)
        # Even if all were duplicates, wait: their first copies may not be committed yet.
        self._answer_when_committed(self.last_batch_of(producer_id) + 1, wanted, outcome, on_done)
        return max(last_sequence, numbers[-1])

    def write_state_control(
        self, kind: int, data: bytes, on_done: Callable[[bool], None] | None
    ) -> None:
        """Propose an entry with part of a delay topic's state, such as its progress.

        `on_done` runs once, later, with True if the entry is committed. Raises KafkaError if it
        cannot be proposed.
        """
        self._check_leader()
        if self._guard.low and not self._guard.has_space_to_roll():
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR, "the disk of the partition's leader is full"
            )
        done = None if on_done is None else partial(_tell_if_done, on_done)
        self._propose(EntryKind.CONTROL, 0, encode_state_control(StateControl(kind, data)), done)

    def append_imported(
        self,
        batches: Sequence[bytearray],
        on_done: OnAppend,
        writer: PartitionWriter = PartitionWriter.COPIER,
    ) -> None:
        wanted = self._admit(writer)
        for batch in batches:
            header = parse_header(batch)
            self._guard.take(len(batch))
            self._write(batch, header, NO_TIMESTAMP, wanted, None)
            self.traffic.came(header.records_count, len(batch))
        outcome = AppendOutcome(ErrorCode.NONE, NO_OFFSET, NO_TIMESTAMP, NO_OFFSET)
        self._answer_when_committed(self.end_offset, wanted, outcome, on_done)

    def _write(
        self,
        batch: memoryview | bytearray,
        header: BatchHeader,
        append_time: int,
        wanted: int,
        on_done: OnAppend | None,
        coordinator_epoch: int = 0,
    ) -> AppendOutcome:
        self._record_arrival(header.max_timestamp)
        group = self.group_handle
        base = group.node.next_offset
        stamp(batch, base, self.leader_epoch)
        outcome = AppendOutcome(ErrorCode.NONE, base, append_time, self.log.log_start_offset)
        done = None
        if on_done is not None:
            done = self._when_committed(group.node.last_index + 1, wanted, outcome, on_done)
        self._propose(EntryKind.DATA, header.last_offset_delta + 1, bytes(batch), done)
        # The producer's state advances now, not at the commit, so that its next batch finds the
        # right sequence. It advances only after the proposal, which may be refused.
        if header.producer_id >= 0:
            self.log.producers.append(header, base, coordinator_epoch)
        return outcome

    def _record_arrival(self, timestamp_ms: int) -> None:
        """Propose an `Arrival` entry if the next batch needs one. Raises KafkaError."""
        config = self.log.config
        # After a change to timestamps, files without any would still age from the last entry.
        if config.by_arrival or (timestamp_ms < 0 <= self._arrival_ms):
            now_ms = self._arrival_clock.now_ms()
            if now_ms > self._arrival_ms:
                needs_entry = is_late(timestamp_ms, now_ms, config.retention_ms)
            else:
                needs_entry = is_ahead(self._arrival_ms, now_ms)
            if needs_entry:
                arrived_ms = now_ms + ahead_ms(config.retention_ms)
                self._propose(EntryKind.CONTROL, 0, encode_arrival(arrived_ms), None)
                self._arrival_ms = arrived_ms

    def end_transaction(self, end: TransactionEnd, on_done: OnAppend) -> None:
        wanted = self._admit(PartitionWriter.MARKER)
        is_needed = self.config.state.writes_markers and self.log.producers.check_end(end)
        if end.epoch_is_new:
            self.connections.forget(end.producer_id)
        else:
            self.connections.ended(end.producer_id, self._reactor.now_us(), commits=end.commits)
        if not is_needed:
            # No new marker is needed. Still wait until the producer's last write is committed,
            # since that may be the marker of an earlier attempt.
            outcome = AppendOutcome(ErrorCode.NONE, NO_OFFSET, NO_TIMESTAMP, NO_OFFSET)
            self._answer_when_committed(
                self.last_batch_of(end.producer_id) + 1, wanted, outcome, on_done
            )
            return
        self._write_marker(end, wanted, on_done)

    def _write_marker(self, end: TransactionEnd, wanted: int, on_done: OnAppend | None) -> None:
        kind = ControlType.COMMIT if end.commits else ControlType.ABORT
        now_ms = self._reactor.wall_ms()
        marker = build_end_txn_marker(
            EndTxnMarker(kind, end.coordinator_epoch),
            producer_id=end.producer_id,
            producer_epoch=end.producer_epoch,
            timestamp=now_ms,
            number=end.number,
        )
        self._write(marker, parse_header(marker), now_ms, wanted, on_done, end.coordinator_epoch)

    def _check_leader(self) -> None:
        if not self.is_leader:
            text = f"this node does not lead {self.topic}-{self.partition}"
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text)

    def _propose(
        self,
        kind: EntryKind,
        span: int,
        payload: bytes,
        done: Callable[[Outcome], None] | None,
    ) -> None:
        try:
            self.group_handle.propose(kind, span, payload, done)
        except (NotLeader, GroupOffline) as error:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, str(error)) from error
        except Overloaded as error:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, str(error)) from error

    def knows_producer(self, producer_id: int) -> bool:
        return self.log.producers.state(producer_id) is not None

    def epoch_of(self, producer_id: int) -> int:
        state = self.log.producers.state(producer_id)
        return NO_EPOCH if state is None else state.epoch

    def last_batch_of(self, producer_id: int) -> int:
        state = self.log.producers.state(producer_id)
        return NO_OFFSET if state is None else state.offset

    def last_sequence_of(self, producer_id: int) -> int:
        state = self.log.producers.state(producer_id)
        return state.batches[-1].last_sequence if state and state.batches else NO_SEQUENCE

    def in_transaction(self, producer_id: int, epoch: int) -> bool:
        state = self.log.producers.state(producer_id)
        return state is not None and state.in_transaction and state.epoch == epoch

    def active_producers(self) -> list[ActiveProducer]:
        transactions = self.log.transactions.open
        return [
            ActiveProducer(
                producer_id,
                state.epoch,
                state.batches[-1].last_sequence if state.batches else NO_SEQUENCE,
                state.timestamp,
                state.coordinator_epoch,
                transactions.get(producer_id, NO_OFFSET),
            )
            for producer_id, state in self.log.producers.states()
        ]

    def _check_sequence(self, header: BatchHeader) -> Duplicate | None:
        try:
            verdict = self.log.producers.check(header)
        except OutOfOrderSequence:
            self._check_not_reused(header)
            raise
        if not isinstance(verdict, Duplicate):
            return None
        self._check_not_reused(header)
        return verdict

    def _check_not_reused(self, header: BatchHeader) -> None:
        """Raise KafkaError if an ended transaction has used the batch's first sequence number.

        A client that aborts while a batch is unanswered may use its numbers again. The error makes
        librdkafka abort once more, and take a new epoch.
        """
        begin = self.log.transactions.open.get(header.producer_id, self.log.end)
        if header.transactional and self.log.producers.was_used(header, below=begin):
            raise KafkaError(
                ErrorCode.UNKNOWN_PRODUCER_ID,
                f"producer {header.producer_id} has used sequence {header.base_sequence} in an "
                "earlier transaction: abort this one, and take a new epoch",
            )

    def _answer_if_leading(self, on_done: OnAppend, outcome: AppendOutcome) -> None:
        """Answer a duplicate only if no other leader can have ended its original's transaction."""
        if outcome.error is ErrorCode.NONE:
            self.confirm(lambda leads: on_done(outcome if leads else _LEADER_MOVED))
        else:
            on_done(outcome)

    def _answer_duplicate(
        self, duplicate: Duplicate, wanted: int, on_done: OnAppend | None
    ) -> AppendOutcome | None:
        """Answer a duplicate with the original's offset; `on_done` waits for its commit.

        As in Kafka, the append time is the stored batch's largest timestamp, of whichever type.
        """
        outcome = AppendOutcome(
            ErrorCode.NONE, duplicate.base_offset, duplicate.timestamp, self.log.log_start_offset
        )
        if on_done is None:
            return outcome
        self._answer_when_committed(duplicate.end_offset, wanted, outcome, on_done)
        return None

    def _answer_when_committed(
        self, end_offset: int, wanted: int, outcome: AppendOutcome, on_done: OnAppend
    ) -> None:
        """Answer a request whose batch was appended before, and ends at `end_offset`."""
        index = self.group_handle.node.last_index  # the batch is there or before
        done = self._when_committed(index, wanted, outcome, on_done)
        if end_offset <= self.high_watermark:
            self._reactor.call_soon(partial(done, Outcome.DONE))
        else:
            self.group_handle.waiters.append((index, done))

    def _when_committed(
        self, index: int, wanted: int, outcome: AppendOutcome, on_done: OnAppend
    ) -> Callable[[Outcome], None]:
        """Return the callback that answers once entry `index` is on `wanted` replicas."""
        if wanted > 1 and above_majority(self.group_handle, wanted):
            return partial(self._committed_not_insync, index, wanted, outcome, on_done)
        return partial(self._appended, outcome, on_done)

    def _committed_not_insync(
        self,
        index: int,
        wanted: int,
        outcome: AppendOutcome,
        on_done: OnAppend,
        result: Outcome,
    ) -> None:
        """After the commit, go on waiting until `wanted` replicas have the batch."""
        if result is not Outcome.DONE:
            self._appended(outcome, on_done, result)
            return
        settled = partial(self._settled, outcome, on_done)
        self._insync.wait(self.group_handle, index, wanted, settled)

    def _settled(self, outcome: AppendOutcome, on_done: OnAppend, error: ErrorCode) -> None:
        text = "the batch is committed, on fewer replicas than min.insync.replicas"
        failed = AppendOutcome(error, NO_OFFSET, NO_TIMESTAMP, NO_OFFSET, text)
        on_done(failed if error else outcome)

    def _appended(self, outcome: AppendOutcome, on_done: OnAppend, result: Outcome) -> None:
        on_done(outcome if result is Outcome.DONE else _LEADER_MOVED)

    def delete_records(self, offset: int, on_done: Callable[[TrimOutcome], None]) -> None:
        """Move the log start up to `offset`; -1 means the high watermark."""
        self._check_leader()
        if offset == -1:
            offset = self.high_watermark
        if not 0 <= offset <= self.high_watermark:
            text = f"offset {offset} is above the high watermark {self.high_watermark}"
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, text)
        if offset <= self.log.log_start_offset:
            outcome = TrimOutcome(ErrorCode.NONE, self.log.log_start_offset)
            self._reactor.call_soon(partial(on_done, outcome))
            return
        done = partial(self._trimmed, on_done)
        self._propose(EntryKind.CONTROL, 0, encode_trim(offset), done)

    def trim_to(self, offset: int) -> None:
        """Propose a new log start offset for retention, if this replica can propose now."""
        self._offer(encode_trim(offset))

    def expire_producers(self, now_ms: int) -> None:
        """If idle producers are due to expire, propose the leader's clock, if that is possible.

        With the time in the log, all replicas expire the same ones.
        """
        log = self.log
        if log.producers.may_expire():
            clock = log.states.expiry.wanted(now_ms, log.end, log.config.producer_expiration_ms)
            if clock is not None:
                self._offer(encode_clock(clock))

    def _offer(self, control: bytes) -> None:
        """Propose a CONTROL entry if this replica leads; its periodic task retries a failure.

        The entry is skipped if one of its kind is still uncommitted, except in a delay topic, which
        may request a new log start offset only once.
        """
        pending = self.log.states.controls
        if self.is_leader and (
            self.delay_partition is not None or not pending.has_kind_of(control)
        ):
            with suppress(NotLeader, Overloaded, GroupOffline):
                self.group_handle.propose(EntryKind.CONTROL, 0, control)

    def trim_here(self, offset: int) -> None:
        """Delete the records below `offset` on this replica alone. They must all be committed."""
        if self.group_handle.pause.is_running:
            before = self.log.snapshot()
            self.log.apply_trim(offset, self.group_handle.node.commit)
            self._note_snapshot(before)

    # --- the remote tier; its entries need feature level 7

    @property
    def local_start_offset(self) -> int:
        return self.log.local_start_offset

    @property
    def tiered_end_offset(self) -> int:
        return self.log.tier.end

    @property
    def is_restoring(self) -> bool:
        """Whether a restore from tiered storage has yet to add some segments to the log."""
        return self.log.is_restoring

    def next_upload(self) -> SegmentUpload | None:
        """Return the next segment to upload, if one is ready. May raise WouldBlock in `nowait`."""
        try:
            return self.uploads.next_upload(self.last_stable_offset)
        except CorruptLog as error:
            raise self._distrusted(error) from error

    def upload_again(self, segment: RemoteSegment) -> SegmentUpload | None:
        """Plan to upload a segment again; None unless all its records are still on this disk."""
        try:
            return self.uploads.upload_again(segment)
        except CorruptLog as error:
            raise self._distrusted(error) from error

    def name_uploaded(
        self, segments: Sequence[RemoteSegment], on_done: Callable[[bool], None]
    ) -> None:
        """Propose an entry that adds uploaded segments, whose objects must be durable.

        `on_done` runs once, later, with True if the entry is committed and the log now lists the
        segments. Raises KafkaError.
        """
        self._check_leader()
        last = segments[-1]

        def done(result: Outcome) -> None:
            on_done(result is Outcome.DONE and self.log.tier.segments.at(last.base) == last)

        control = Uploaded(self.log.log_start_offset, tuple(segments))
        self._propose(EntryKind.CONTROL, 0, encode_tiering(control), done)

    def commit_log_start(self, on_done: Callable[[bool], None]) -> None:
        """Replicate this leader's log start offset, which `trim_here` may have raised alone.

        `on_done` runs once, later, with True if the entry is committed. Raises KafkaError.
        """
        self._check_leader()
        payload = encode_trim(self.log.log_start_offset)
        self._propose(EntryKind.CONTROL, 0, payload, lambda result: on_done(result is Outcome.DONE))

    def trim_local(self, offset: int) -> None:
        """Propose, if possible, that replicas drop their copies of uploads below `offset`."""
        if self.is_leader and min(offset, self.log.tier.end) > self.log.tier.local_start:
            with suppress(NotLeader, Overloaded, GroupOffline):
                self.group_handle.propose(EntryKind.CONTROL, 0, encode_tiering(LocalTrim(offset)))

    def trim_local_here(self, offset: int) -> None:
        """Drop this replica's copies of the uploaded records below `offset`, without an entry."""
        if self.group_handle.pause.is_running:
            before = self.log.snapshot()
            self.log.apply_local_trim(offset, self.group_handle.node.commit)
            self._note_snapshot(before)

    def drop_remote(self, on_done: Callable[[bool], None]) -> None:
        """Propose that the log forget its remote segments, and start with its local records.

        `on_done` runs once, later, with True if the entry is committed. Raises KafkaError.
        """
        self._check_leader()
        payload = encode_tiering(DropRemote(self.log.local_start_offset))
        self._propose(EntryKind.CONTROL, 0, payload, lambda result: on_done(result is Outcome.DONE))

    # --- compaction

    def compactable(self, newest_ms: int) -> Compactable:
        """Return what a compaction would read now.

        That is the records below the last stable offset, in sealed segments with no timestamp after
        `newest_ms`.

        A leader leaves out the entries that reachable followers still need, so that they get those
        rather than a snapshot. It stops waiting for them when the uncompacted bytes pass a limit,
        or one slow follower would let the log grow without bound.
        """
        self.release_snapshot()
        node, stable = self.group_handle.node, self.last_stable_offset
        found = self.log.compactable(self.group_handle.commit, stable, newest_ms)
        if node.role is not Role.LEADER:
            return found
        patience = 2 * (found.clean_bytes + self.log.config.segment_bytes)
        if found.dirty_bytes > patience:
            return found
        return self.log.compactable(min(node.commit, node.slowest_live_match), stable, newest_ms)

    def adopt(self, job: CompactionJob, files: Sequence[CompactedSegment]) -> bool:
        """Replace the sources of `job` by its `files`; False if the log has changed too much.

        The log's next sync makes that durable, and removes the files that are no longer needed.
        """
        before = self.log.snapshot()
        adopted = self.log.adopt(job, files)
        self._note_snapshot(before)
        return adopted

    def release_snapshot(self) -> None:
        """Let the files kept for a snapshot be deleted, unless a follower still receives one."""
        states = [each.state for each in self.group_handle.node.progress.values()]
        if ProgressState.SNAPSHOT not in states:
            self.log.snapshot_sent()

    def retire(self) -> None:
        """Stop serving and wake all watchers, because the replica is being deleted."""
        self._close_delay_topic()
        self._resign()
        self._watchers.wake()

    def _close_delay_topic(self) -> None:
        if self.delay_partition is not None:
            self.delay_partition.close()

    def _resign(self) -> None:
        if self.is_leader:
            self.is_leader = False
            self.connections = ProducerConnections(self._reactor.now_us())
            self._led(self)

    def _trimmed(self, on_done: Callable[[TrimOutcome], None], result: Outcome) -> None:
        if result is Outcome.DONE:
            on_done(TrimOutcome(ErrorCode.NONE, self.log.log_start_offset))
        else:
            on_done(TrimOutcome(ErrorCode.NOT_LEADER_OR_FOLLOWER, NO_OFFSET))

    # --- reading

    def confirm(self, on_done: Callable[[bool], None]) -> None:
        try:
            self.group_handle.read(lambda outcome: on_done(outcome is Outcome.DONE))
        except GroupOffline:
            self._reactor.call_soon(partial(on_done, False))

    def nowait(self) -> AbstractContextManager[None]:
        return self.log.files.nowait()

    def read(
        self, offset: int, max_bytes: int, end_offset: int | None = None, *, at_least_one: bool
    ) -> Buffer:
        if not self.log.log_start_offset <= offset <= self.high_watermark:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is outside {self.log.log_start_offset}..{self.high_watermark}",
            )
        end = self.high_watermark if end_offset is None else end_offset
        try:
            if self._gaps is None:
                records = self.log.read_batches(
                    offset, max_bytes, end, at_least_one=at_least_one, condenses=True
                )
                if is_one_empty_batch(records):
                    self._gaps = GapReader(self.log)
            if self._gaps is not None:
                records = self._gaps.read(offset, max_bytes, end, at_least_one)
        except CorruptLog as error:
            raise self._distrusted(error) from error
        self.traffic.went(len(records))
        return records

    def _distrusted(self, error: CorruptLog) -> KafkaError:
        """Go offline after a corrupt read; return the error that sends the client elsewhere."""
        self.group_handle.take_offline(str(error))
        return storage_error(self.topic, self.partition)

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        return self._watchers.add(callback)

    def offset_for_timestamp(
        self, timestamp_ms: int, search: TimeSearch | None = None
    ) -> TimestampedOffset | None:
        try:
            found = self.log.offset_for_timestamp(timestamp_ms, search)
        except CorruptLog as error:
            raise self._distrusted(error) from error
        finally:
            if search is not None:  # later batches may be replaced
                search.passed = min(search.passed, self.high_watermark)
        if found is None or found[1] >= self.high_watermark:
            return None
        return TimestampedOffset(*found)

    def max_timestamp(self, search: TimeSearch | None = None) -> TimestampedOffset | None:
        try:
            found = self.log.max_timestamp(self.high_watermark, search)
        except CorruptLog as error:
            raise self._distrusted(error) from error
        return None if found is None else TimestampedOffset(*found)

    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        try:
            return self.log.aborted_transactions(offset, batches)
        except WouldBlock:
            self.traffic.take_back(len(batches))
            raise
        except CorruptLog as error:
            raise self._distrusted(error) from error

    def epoch_at(self, offset: int) -> int:
        epochs = self.log.epoch_cache
        at = bisect_right(epochs, offset, key=lambda epoch: epoch[1]) - 1
        return epochs[at][0] if at >= 0 else NO_EPOCH

    @property
    def histories(self) -> list[LogHistory]:
        return histories_of(self.log.epoch_cache)

    def end_of_epoch(self, epoch: int) -> EpochEnd | None:
        found = self.log.end_of_epoch(epoch)
        if found is None:
            return None
        return EpochEnd(found[0], min(found[1], self.high_watermark))

    # --- engine.Application

    def appended(self, entries: Sequence[Entry]) -> None:
        """Do nothing: the log updates its producers and transactions itself."""

    def truncated(self, first: int) -> None:
        """Do nothing: the log reverts its producers and transactions itself."""

    def committed(self, index: int, offset: int) -> None:
        """Advance the high watermark, and apply the CONTROL entries that are now committed."""
        self.high_watermark = max(offset, self.high_watermark)
        before = self.log.snapshot() if self.log.states.controls.first_index else None
        self.log.committed(index, offset)
        if before is not None:
            self._note_snapshot(before)
        self._watchers.wake()

    def _note_snapshot(self, before: SnapshotMeta) -> None:
        """Tell the Raft core if the log's snapshot is no longer `before`.

        A trim or a compaction changes it. If a trim has to read segments first, start that.
        """
        after, check = self.log.snapshot(), self.log.trim_check
        if after is not before:
            self.group_handle.node.snapshot_taken(after)
        if check is not None and check is not self._trim_check:
            self._trim_check = check
            self._reactor.offload(check.run, partial(self._finish_trim, check), background=True)

    def _finish_trim(self, check: StatesScan, error: BaseException | None) -> None:
        group = self.group_handle
        if error is not None and not isinstance(error, CorruptLog | OSError):
            raise error
        if group.closed or group.offline or check is not self.log.trim_check:
            return
        if not group.pause.is_running:
            again = partial(self._finish_trim, check, error)
            self._reactor.call_at(self._reactor.now_us() + _PAUSED_AGAIN_US, again)
            return
        if error is not None:
            report_kept(self.topic, self.partition, str(error))
        with offline_if_damaged(group):
            before = self.log.snapshot()
            self.log.trim_checked(check, group.node.commit)
            self._note_snapshot(before)

    def leadership(self, state: SoftState) -> None:
        """Start serving when the leadership is confirmed, stop when it ends."""
        leads = state.role is Role.LEADER and state.confirmed
        if leads and not (self.is_leader and self.leader_epoch == state.term):
            self.is_leader, self.leader_epoch = True, state.term
            self._arrival_ms = self.log.segments[-1].arrival_before(self.log.end + 1)
            self.connections = ProducerConnections(self._reactor.now_us())
            if self.high_watermark == self.log.end:
                self.note_ages()
            self._abort_rewound_transactions()
            self._led(self)
        elif not leads:
            self._resign()
        self._watchers.wake()

    def _abort_rewound_transactions(self) -> None:
        """Abort the transactions that were open when a recovery or a restore rewound the log.

        Such a transaction may have lost its marker, or some of its records. It would hold back
        `read_committed` for ever, or share the outcome of its producer's next one. So it is aborted
        before anything else is written, in an epoch that fences the producer.
        """
        transactions = self.log.transactions.open
        rewound_at = last_rewind(self.histories) if transactions else 0
        for producer_id in [each for each, first in transactions.items() if first < rewound_at]:
            state = self.log.producers.state(producer_id)
            epoch = min(state.epoch + 1, _PRODUCER_EPOCH_MAX) if state else 0
            end = TransactionEnd(producer_id, epoch, state.coordinator_epoch if state else 0, False)
            with suppress(KafkaError):
                self._write_marker(end, 1, None)

    def offline(self, reason: str) -> None:
        """Stop serving clients. Watchers are woken later in this pass of the event loop."""
        self._close_delay_topic()
        self._resign()
        self._failed(self, reason)
        self._reactor.call_soon(self._watchers.wake)

    def read_snapshot(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Read the next chunk of a follower's snapshot: the manifest, then compacted files."""
        return self.log.read_snapshot(cursor, max_bytes)

    def receive_snapshot(self, meta: SnapshotMeta) -> SnapshotSink:
        """Receive a leader's snapshot in place of this log."""
        return self.log.receive_snapshot(meta)
