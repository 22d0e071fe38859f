"""The interface of a partition's replica for request handlers.

Everything is synchronous and runs on the loop thread. Methods that wait for a commit take a
callback, which never runs inside the call itself. Immediate errors are raised as KafkaError; later
ones are the outcome's `error`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from metadata.settings import TopicConfig
from metadata.settings.kinds import PartitionWriter
from partitions.errors import ErrorCode
from partitions.records import BatchHeader
from partitions.storage import AbortedTransaction, TransactionEnd
from partitions.storage.histories import LogHistory
from partitions.storage.reading import TimeSearch
from raftlog.types import Buffer

NO_OFFSET = -1
NO_TIMESTAMP = -1
NO_EPOCH = -1
NO_SEQUENCE = -1


class AppendOutcome(NamedTuple):
    """The result of appending a batch."""

    error: ErrorCode
    """NONE, or the reason for an unknown result (NOT_LEADER_OR_FOLLOWER after a step-down,
    NOT_ENOUGH_REPLICAS_AFTER_APPEND)."""
    base_offset: int
    """Offset of the first record; NO_OFFSET unless `error` is NONE."""
    log_append_time: int
    """Wall-clock ms when the topic stamps append time, else NO_TIMESTAMP."""
    log_start_offset: int
    message: str | None = None
    """One sentence for the client if there is an error."""


class TrimOutcome(NamedTuple):
    """The result of DeleteRecords on one partition."""

    error: ErrorCode
    low_watermark: int
    """The log start offset now; NO_OFFSET when `error` is set."""


class TimestampedOffset(NamedTuple):
    """A record found by its timestamp (ms)."""

    timestamp: int
    offset: int


class EpochEnd(NamedTuple):
    """A leader epoch and the offset after its last record."""

    epoch: int
    end_offset: int


class ActiveProducer(NamedTuple):
    """An idempotent producer that a partition remembers."""

    producer_id: int
    epoch: int
    last_sequence: int
    """Sequence of its last batch; NO_SEQUENCE before the first one of this epoch."""
    last_timestamp: int
    """Timestamp of its last batch, ms."""
    coordinator_epoch: int = 0
    """Leader epoch of the coordinator that ended its last transaction; 0 if there is none."""
    transaction_start: int = NO_OFFSET
    """First offset of its open transaction; NO_OFFSET if there is none."""


class ReplicaOnDisk(NamedTuple):
    """Disk usage of one partition's replica on this broker."""

    topic: str
    partition: int
    size_bytes: int
    """Size of its segment files."""
    offset_lag: int
    """Offsets between its log end and the high watermark; NO_OFFSET if it is offline."""


class DiskUsage(NamedTuple):
    """Disk usage of this broker's data directory."""

    total_bytes: int
    """Size of its file system."""
    usable_bytes: int
    """Free bytes for this process."""
    replicas: tuple[ReplicaOnDisk, ...]


class DelayHooks(Protocol):
    """What the replica of a delay topic has in addition (`partitions.delays`)."""

    def rules(self) -> TopicConfig:
        """Return the settings by which producers' records are checked: also the target's."""

    def stamp(self, batch: memoryview, writer: PartitionWriter) -> int:
        """Write the leader's clock into a new batch, and return it. Raises KafkaError if the delay
        topic keeps too many refused records."""

    def kept_from(self) -> int:
        """Retention must not remove this offset or later ones. If kept records are the reason,
        they begin to move."""

    def close(self) -> None:
        """The replica is deleted or offline."""


class Replica(Protocol):
    """One partition's replica on this broker. Offsets are Kafka's, in records."""

    @property
    def topic(self) -> str:
        """The topic's name."""

    @property
    def topic_id(self) -> bytes:
        """The topic's id, 16 bytes."""

    @property
    def partition(self) -> int:
        """Number of the partition in its topic."""

    @property
    def group(self) -> int:
        """The partition's Raft group."""

    @property
    def is_leader(self) -> bool:
        """Is this the confirmed leader? Then its no-op is committed, and it may serve clients."""

    @property
    def leader_epoch(self) -> int:
        """The confirmed term; meaningful while `is_leader`."""

    @property
    def followed_epoch(self) -> int | None:
        """The term of the leader that this replica follows; None if it leads or knows no leader."""

    def followers_with(self, offset: int) -> list[int]:
        """Leader only: nodes of the other online replicas that have the log up to `offset`, the
        most up-to-date first."""

    @property
    def config(self) -> TopicConfig:
        """The topic's settings in force."""

    @property
    def max_message_bytes(self) -> int:
        """Largest batch accepted: the topic's effective `max.message.bytes`."""

    @property
    def high_watermark(self) -> int:
        """End offset of the committed prefix, which clients may read."""

    @property
    def last_stable_offset(self) -> int:
        """First offset of the oldest open transaction, at most the high watermark."""

    @property
    def log_start_offset(self) -> int:
        """First offset that has not been deleted."""

    @property
    def local_start_offset(self) -> int:
        """First offset that is on this broker's disk. Those before it are in object storage."""

    @property
    def tiered_end_offset(self) -> int:
        """The offset after the last record that was uploaded; 0 if there is none."""

    @property
    def end_offset(self) -> int:
        """The next offset to be assigned, including uncommitted records."""

    def append(
        self,
        batch: memoryview,
        header: BatchHeader,
        *,
        acks: int,
        on_done: Callable[[AppendOutcome], None],
        writer: PartitionWriter = PartitionWriter.PRODUCER,
    ) -> AppendOutcome | None:
        """Stamp and append one validated batch.

        `batch` is writable, is stamped in place and is valid only during this call. acks=-1, and
        acks=1 of the only replica: returns None, and `on_done` runs once, later, when the batch is
        committed or its result is unknown. Otherwise returns the outcome, and `on_done` never runs.
        Raises KafkaError if nothing was appended: NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS,
        OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, KAFKA_STORAGE_ERROR, ...
        """

    def end_transaction(
        self, end: TransactionEnd, on_done: Callable[[AppendOutcome], None]
    ) -> None:
        """Write the marker that ends a producer's transaction here.

        `on_done` runs once, later, when it is committed or its result is unknown; also if it was
        written before. Raises KafkaError if it cannot be written, or comes too late:
        NOT_LEADER_OR_FOLLOWER, INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED, ...
        """

    def in_transaction(self, producer_id: int, epoch: int) -> bool:
        """Has this producer an open transaction here?"""

    def last_batch_of(self, producer_id: int) -> int:
        """Offset of the producer's last batch or marker, NO_OFFSET if it is unknown. It changes
        whenever a transaction ends here."""

    def last_sequence_of(self, producer_id: int) -> int:
        """Sequence of the producer's last record in its present epoch; -1 if there is none."""

    def confirm(self, on_done: Callable[[bool], None]) -> None:
        """Ask a majority whether this replica still leads (ReadIndex); `on_done` runs once, later.

        True: no other leader had committed anything at the time of the call, so everything
        acknowledged before is below the high watermark. False: unknown.
        """

    def knows_producer(self, producer_id: int) -> bool:
        """Does the replica remember a batch of this idempotent producer?"""

    def active_producers(self) -> list[ActiveProducer]:
        """The idempotent producers that the replica remembers, unordered."""

    def nowait(self) -> AbstractContextManager[None]:
        """In this block, reads and look-ups raise `raftlog.errors.WouldBlock` instead of waiting
        for the disk. The event loop reads only there."""

    def read(
        self, offset: int, max_bytes: int, end_offset: int | None = None, *, at_least_one: bool
    ) -> Buffer:
        """Committed batches from the one that contains `offset` on, to `end_offset` if given; empty
        if there are none.

        At most `max_bytes`, but with `at_least_one` the first batch whatever its size. Raises
        KafkaError OFFSET_OUT_OF_RANGE outside log_start_offset..high_watermark.
        """

    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        """The aborted transactions with records in `batches`, which were read from `offset` on."""

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Run `callback` once when the high watermark moves or leadership changes.

        Returns a function that cancels the callback; no effect after it ran.
        """

    def offset_for_timestamp(
        self, timestamp_ms: int, search: TimeSearch | None = None
    ) -> TimestampedOffset | None:
        """The first visible record at or after `timestamp_ms`. Under `nowait`, every attempt needs
        the same `search`."""

    def max_timestamp(self, search: TimeSearch | None = None) -> TimestampedOffset | None:
        """The visible record with the largest timestamp (KIP-734)."""

    def end_of_epoch(self, epoch: int) -> EpochEnd | None:
        """The largest epoch <= `epoch` and where it ends (KIP-101); None before the first.

        The end of the current epoch is the high watermark, so that no client gets an offset that
        may still be truncated.
        """

    def epoch_at(self, offset: int) -> int:
        """The leader epoch of the record at `offset`; the latest epoch for the log's end, and
        NO_EPOCH if it is unknown."""

    @property
    def histories(self) -> list[LogHistory]:
        """Where the log begins, and where it went on after each rewind."""

    delay_partition: DelayHooks | None

    def close_for(self, duration_us: int) -> None:
        """Refuse batches for this time, or until the topic is a delay topic."""

    def append_delivered(
        self, batches: Sequence[memoryview], on_done: Callable[[AppendOutcome], None]
    ) -> int:
        """Append those of a delay topic's batches whose numbers are above its last sequence.
        Returns the new last sequence; `on_done` runs later, when that is committed. Raises
        KafkaError. A batch with the number 0 can be refused like a new one, but is never
        appended."""

    def append_imported(
        self, batches: Sequence[bytearray], on_done: Callable[[AppendOutcome], None]
    ) -> None:
        """Append batches without producers, which continue the log (`partitions.records.imported`).
        `on_done` runs once, later, when the whole log up to them is committed. Raises KafkaError,
        maybe after it has appended some."""

    def delete_records(self, offset: int, on_done: Callable[[TrimOutcome], None]) -> None:
        """Move the log start up to `offset`; `on_done` runs once, later, at the trim's commit.

        Raises KafkaError OFFSET_OUT_OF_RANGE above the high watermark, NOT_LEADER_OR_FOLLOWER.
        """
