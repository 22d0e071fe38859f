"""Appends a coordinator's changes to its log. When they are committed, it applies them to the state
in memory and answers their requests.

The changes of one iteration of the event loop are appended together, in the order of the requests.
Batches are applied in log order, so a request is answered only when everything before it is
applied. A transaction's changes are written in batches with its producer id, and take effect with
its commit marker.
"""

from collections import deque
from collections.abc import Callable, Iterator
from functools import partial

from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.coordinators.runtime.guard import CoordinatorGuard
from partitions.broker.coordinators.runtime.open_changes import NO_PRODUCER, OpenChanges, Producer
from partitions.broker.coordinators.runtime.state import (
    Done,
    Key,
    RecordCodec,
    StateChange,
    to_client,
)
from partitions.broker.replicas.interface import AppendOutcome, Replica
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import HEADER_BYTES, Record, build_batch, parse_header

WAITING_BYTES_MAX = 16 * 1024 * 1024
"""A coordinator may have this many bytes of uncommitted changes. Further requests get
COORDINATOR_LOAD_IN_PROGRESS, and are retried."""


class _Submission:
    """The records that one request appends, possibly in several batches."""

    __slots__ = ("batches", "changes", "done", "end", "error", "producer", "size")

    def __init__(
        self,
        changes: list[StateChange],
        size: int,
        done: Done,
        producer: Producer = NO_PRODUCER,
        end: TransactionEnd | None = None,
    ) -> None:
        self.changes = changes
        self.producer = producer
        self.end = end
        self.size = size
        self.done = done
        self.batches = 0
        """How many of its batches are neither committed nor refused. At 0 the request is
        answered."""
        self.error = ErrorCode.NONE


class _Batch:
    __slots__ = (
        "changes",
        "end",
        "outcome",
        "producer",
        "size",
        "submissions",
    )

    def __init__(self, producer: Producer = NO_PRODUCER, end: TransactionEnd | None = None) -> None:
        self.producer = producer
        self.end = end
        self.changes: list[StateChange] = []
        self.submissions: list[_Submission] = []
        self.size = HEADER_BYTES
        self.outcome: ErrorCode | None = None

    def add(self, submission: _Submission, changes: list[StateChange], size: int) -> None:
        """Add some or all of a submission's changes, which take at most `size` bytes."""
        if not self.submissions or self.submissions[-1] is not submission:
            self.submissions.append(submission)
            submission.batches += 1
        self.changes += changes
        self.size += size


class Appender:
    """Writes a coordinator's records to its partition, for one leader epoch."""

    def __init__(
        self,
        replica: Replica,
        guard: CoordinatorGuard,
        schema: RecordCodec,
        state: OpenChanges,
        lost: Callable[[], None],
    ) -> None:
        """`state` is the coordinator's in-memory state, to which every committed change is applied.
        `lost` is called if it is unknown whether an appended batch will be committed; the
        coordinator must then close, because its state may differ from the log."""
        self._replica = replica
        self._guard = guard
        self._schema = schema
        self._state = state
        self._lost = lost
        self._waiting: list[_Submission] = []
        self._open: deque[_Batch] = deque()
        self._closed = False
        self._pending: dict[str, dict[Key, int]] = {}
        """The number of uncommitted changes of each key, by its group id or transactional id."""
        self.waiting_bytes = 0

    def submit(
        self, changes: list[StateChange], done: Done, producer: Producer = NO_PRODUCER
    ) -> None:
        """Append `changes` to the log, as part of the transaction of `producer` if there is one.

        `done` is called once, after this call has returned. It gets an error, or NONE when these
        changes are committed and all earlier ones are committed or refused. It waits for the
        earlier ones even if `changes` is empty.
        """
        size = sum(map(self._schema.size_of, changes))
        if self._closed or self.waiting_bytes + size > WAITING_BYTES_MAX:
            busy = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
            error = ErrorCode.NOT_COORDINATOR if self._closed else busy
            self._guard.call_soon(lambda: done(error))
            return
        self.waiting_bytes += size
        for change in changes:
            key = change.key
            counts = self._pending.setdefault(key[0], {})
            counts[key] = counts.get(key, 0) + 1
        self._add_submission(_Submission(changes, size, done, producer))

    def end_transaction(self, end: TransactionEnd, done: Done) -> None:
        """Append a transaction's commit or abort marker to the coordinator's log. Then apply the
        records that the transaction has written there to the state in memory, or discard them if it
        aborts."""
        if self._closed:
            self._guard.call_soon(lambda: done(ErrorCode.NOT_COORDINATOR))
        else:
            # At once: a write that finds the transaction still open must not follow the marker.
            self._waiting.append(_Submission([], 0, done, end=end))
            self._flush()

    def _add_submission(self, submission: _Submission) -> None:
        self._waiting.append(submission)
        if len(self._waiting) == 1:
            self._guard.call_soon(self._flush)

    def keys_of(self, owner: str) -> set[Key]:
        """Return the record keys of the group or transactional id `owner` for which a write is
        queued or appended, but not committed yet."""
        return set(self._pending.get(owner, ()))

    def is_pending(self, key: Key) -> bool:
        """Return whether a record with this key is queued for the coordinator's log or appended to
        it, but not committed yet."""
        return key in self._pending.get(key[0], ())

    def unsettled(self) -> Iterator[StateChange]:
        """Yield the records that are queued for the coordinator's log or appended to it, but not
        committed yet. Only the latest one for each key is included."""
        batches = [change for batch in self._open for change in batch.changes]
        waiting = [change for submission in self._waiting for change in submission.changes]
        for key, value in dict(batches + waiting).items():
            yield StateChange(key, value)

    def close(self) -> None:
        """Fail all pending requests with NOT_COORDINATOR, because the leader epoch is over. Their
        appended records may still be committed."""
        if self._closed:
            return
        self._closed = True
        waiting, self._waiting = self._waiting, []
        batches, self._open = self._open, deque()
        self._pending.clear()
        submissions = dict.fromkeys([one for batch in batches for one in batch.submissions])
        for one in [*submissions, *waiting]:
            one.done(ErrorCode.NOT_COORDINATOR)

    # --- appending

    def _flush(self) -> None:
        waiting, self._waiting = self._waiting, []
        for batch in self._batches(waiting):
            self._append(batch)
        self._settle()

    def _batches(self, waiting: list[_Submission]) -> Iterator[_Batch]:
        limit = self._replica.max_message_bytes
        batch = _Batch()
        for submission in waiting:
            # A batch belongs to one producer, and a marker is a batch of its own.
            if submission.end is not None or submission.producer != batch.producer or batch.end:
                if batch.submissions:
                    yield batch
                batch = _Batch(submission.producer, submission.end)
            if not submission.changes or batch.size + submission.size <= limit:
                batch.add(submission, submission.changes, submission.size)
                continue
            for change in submission.changes:
                size = self._schema.size_of(change)
                if batch.changes and batch.size + size > limit:
                    yield batch
                    batch = _Batch(submission.producer)
                batch.add(submission, [change], size)
        if batch.submissions:
            yield batch

    def _append(self, batch: _Batch) -> None:
        """Append the batch with acks=-1, and record its outcome when it is committed or refused."""
        self._open.append(batch)
        done = partial(self._guard.run, self._appended, batch)
        try:
            if batch.end is not None:
                self._replica.end_transaction(batch.end, done)
            elif batch.changes:
                self._append_records(batch, done)
            else:
                batch.outcome = ErrorCode.NONE
        except KafkaError as error:
            batch.changes, batch.end = [], None  # nothing of it is in the log
            batch.outcome = to_client(error.code)

    def _appended(self, batch: _Batch, outcome: AppendOutcome) -> None:
        batch.outcome = outcome.error
        self._settle()

    def _append_records(self, batch: _Batch, done: Callable[[AppendOutcome], None]) -> None:
        encode_key = self._schema.encode_key
        encode_value = self._schema.encode_value
        data = build_batch(
            [Record(-1, -1, encode_key(key), encode_value(value)) for key, value in batch.changes],
            base_timestamp=self._guard.wall_ms(),
            producer_id=batch.producer.id,
            producer_epoch=batch.producer.epoch,
            transactional=batch.producer != NO_PRODUCER,
        )
        self._replica.append(
            memoryview(data),
            parse_header(data),
            acks=-1,
            on_done=done,
            writer=PartitionWriter.COORDINATOR,
        )

    def _settle(self) -> None:
        """Process the oldest appended batches that are now committed or refused, in log order:
        apply the committed changes to the state in memory, and answer the waiting requests."""
        batches = self._open
        while batches and batches[0].outcome is not None and not self._closed:
            batch = batches[0]
            assert batch.outcome is not None
            # The batch was appended, but may or may not be committed. Neither applying nor dropping
            # it is safe, so the coordinator closes, and the next one loads the log.
            if (batch.changes or batch.end) and batch.outcome not in _COMMITTED:
                self._lost()
                return
            batches.popleft()
            self._apply(batch)
            for submission in batch.submissions:
                self._answer(submission, to_client(batch.outcome))

    def _apply(self, batch: _Batch) -> None:
        state = self._state
        if batch.end is not None:
            state.end(batch.end.producer_id, batch.end.commits)
        if batch.producer == NO_PRODUCER:
            for change in batch.changes:
                state.apply(change)
        else:
            for change in batch.changes:
                state.add(batch.producer.id, change)

    def _answer(self, submission: _Submission, error: ErrorCode) -> None:
        submission.error = submission.error or error
        submission.batches -= 1
        if not submission.batches:
            self.waiting_bytes -= submission.size
            self._arrived(submission.changes)
            submission.done(submission.error)

    def _arrived(self, changes: list[StateChange]) -> None:
        for key, _ in changes:
            counts = self._pending[key[0]]
            left = counts.pop(key) - 1
            if left:
                counts[key] = left
            elif not counts:
                del self._pending[key[0]]


_COMMITTED = (ErrorCode.NONE, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
"""An append that ends with either of these codes is committed. NOT_ENOUGH_REPLICAS_AFTER_APPEND
only adds that fewer replicas than min.insync.replicas have the batch."""
