"""The interface of a partition's replica for request handlers.

Everything is synchronous and runs on the loop thread. Methods that wait for a commit take a
callback, which never runs inside the call itself. Immediate errors are raised as KafkaError; later
ones are the outcome's `error`.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.replicas.producer_connections import ProducerConnections
from partitions.broker.storage import AbortedTransaction, TransactionEnd
from partitions.broker.storage.histories import LogHistory
from partitions.broker.storage.reading import TimeSearch
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import BatchHeader
from raftlog.types import Buffer

NO_OFFSET = -1
NO_TIMESTAMP = -1
NO_EPOCH = -1
NO_SEQUENCE = -1


class AppendOutcome(NamedTuple):
    """The result of appending a batch."""

    error: ErrorCode
    """NONE, NOT_LEADER_OR_FOLLOWER if the leader stepped down and the batch's fate is unknown, or
    NOT_ENOUGH_REPLICAS_AFTER_APPEND if it is committed on too few replicas."""
    base_offset: int
    """NO_OFFSET after an error."""
    log_append_time: int
    """In wall-clock ms if the broker has stamped the batch (LogAppendTime); otherwise
    NO_TIMESTAMP."""
    log_start_offset: int
    message: str | None = None
    """After an error, this sentence explains it to the client."""


class TrimOutcome(NamedTuple):
    """The result of DeleteRecords on one partition."""

    error: ErrorCode
    low_watermark: int
    """The log start offset after the deletion, or NO_OFFSET after an error."""


class TimestampedOffset(NamedTuple):
    """The offset and the timestamp (in ms) of a record that a search by time has found."""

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
    """NO_SEQUENCE if the producer has written no batch in this epoch."""
    last_timestamp: int
    """The timestamp of its last batch, in ms."""
    coordinator_epoch: int = 0
    """The epoch of the coordinator that ended its last transaction; 0 if none has."""
    transaction_start: int = NO_OFFSET
    """The first offset of its open transaction, or NO_OFFSET."""


class ReplicaOnDisk(NamedTuple):
    """Disk usage of one partition's replica on this broker."""

    topic: str
    partition: int
    size_bytes: int
    """The size of its segments."""
    offset_lag: int
    """The replica's log ends this many offsets below the high watermark. It is NO_OFFSET for an
    offline replica."""


class DiskUsage(NamedTuple):
    """Disk usage of this broker's data directory."""

    total_bytes: int
    """The size of the file system that holds the partitions."""
    usable_bytes: int
    """The free bytes there that the broker's process may use."""
    replicas: tuple[ReplicaOnDisk, ...]


class DelayHooks(Protocol):
    """The callbacks through which a replica gets the behaviour of a delay topic, which holds
    records until they are due and then delivers them to another topic. `partitions.broker.delays`
    implements them."""

    def rules(self) -> TopicConfig:
        """Return the topic settings against which records produced to a delay topic are validated.
        A delay topic delivers its records to another topic when they are due, so the result
        includes that topic's settings."""

    def stamp(self, batch: memoryview, writer: PartitionWriter) -> int:
        """Write the leader's wall-clock time into a batch that is being appended to a delay topic
        (which holds records until they are due), and return that time in ms.

        Raises KafkaError if the delay topic already holds too many records that their destination
        topic has rejected.
        """

    def kept_from(self) -> int:
        """Return the first offset that retention must keep in this partition of a delay topic,
        which holds records until it has delivered them to a target topic. If records that the
        target has rejected hold retention back, begin to copy them to the end of the log."""

    def close(self) -> None:
        """Stop delivering this partition's delayed records, because the replica was deleted or has
        gone offline."""


class Replica(Protocol):
    """One partition's replica on this broker. Offsets are Kafka's, in records."""

    @property
    def topic(self) -> str:
        """The topic's name."""

    @property
    def topic_id(self) -> bytes:
        """The 16-byte id of the replica's topic."""

    @property
    def partition(self) -> int:
        """The number of the partition within its topic."""

    @property
    def group(self) -> int:
        """The id of the partition's Raft group."""

    @property
    def is_leader(self) -> bool:
        """Whether this replica is the confirmed leader: its term's first entry is committed, so it
        may serve clients."""

    @property
    def leader_epoch(self) -> int:
        """Kafka's leader epoch, which is the Raft term of this leadership. It is meaningful only
        while `is_leader`."""

    @property
    def followed_epoch(self) -> int | None:
        """The term of the leader that this replica follows; None if it leads or knows no leader."""

    def followers_with(self, offset: int) -> list[int]:
        """Return the broker ids of the in-sync followers that have the log up to `offset`, the most
        up-to-date first. Call this only on the leader."""

    @property
    def config(self) -> TopicConfig:
        """The topic's effective settings, with the broker's defaults filled in."""

    @property
    def max_message_bytes(self) -> int:
        """The size of the largest batch that the topic accepts: its effective
        `max.message.bytes`."""

    @property
    def high_watermark(self) -> int:
        """The offset after the last committed record. Clients may read everything below it."""

    @property
    def last_stable_offset(self) -> int:
        """The first offset of the oldest open transaction, or the high watermark if that is
        lower."""

    @property
    def log_start_offset(self) -> int:
        """The first offset that has not been deleted."""

    @property
    def local_start_offset(self) -> int:
        """The first offset on this broker's disk. Earlier records are only in the object store."""

    @property
    def tiered_end_offset(self) -> int:
        """The offset after the last record that was uploaded to the object store, or 0 if none
        was."""

    @property
    def compacted_end_offset(self) -> int:
        """The offset below which the log has been compacted, or 0."""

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
        """Assign offsets to one validated batch, and append it.

        `batch` must be writable: it is stamped in place, and is used only during this call.

        With acks=-1 or 1, return None. `on_done` then runs once, later, when the batch is committed
        or its result is unknown. Only acks=-1 obeys `min.insync.replicas`. With acks=0, return the
        outcome, and never call `on_done`. With `unsafe.kafka.defaults`, that also goes for acks=1
        if the partition has several replicas.

        Raises KafkaError if nothing was appended, for example NOT_LEADER_OR_FOLLOWER,
        NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH or
        KAFKA_STORAGE_ERROR.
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
        """Return whether the producer has an open transaction in this partition, in this epoch."""

    @property
    def connections(self) -> ProducerConnections:
        """The connections of the producers without KIP-890, by producer id, in this leadership."""

    def epoch_of(self, producer_id: int) -> int:
        """Return the epoch of the producer's last batch or marker, or NO_EPOCH if it is unknown."""

    def last_batch_of(self, producer_id: int) -> int:
        """Return the offset of the producer's last batch or marker, or NO_OFFSET if the producer is
        unknown. The offset changes whenever one of its transactions ends in this partition."""

    def last_sequence_of(self, producer_id: int) -> int:
        """Return the sequence number of the producer's last record in its present epoch, or -1 if
        there is none."""

    def confirm(self, on_done: Callable[[bool], None]) -> None:
        """Ask a majority whether this replica still leads (ReadIndex), and call `on_done` once,
        later.

        True means that no other leader had committed anything at the time of the call, so
        everything acknowledged before is below the high watermark. False means that this is
        unknown.
        """

    def knows_producer(self, producer_id: int) -> bool:
        """Does the replica remember a batch of this idempotent producer?"""

    def active_producers(self) -> list[ActiveProducer]:
        """Return the idempotent producers that the replica remembers, in no particular order."""

    def nowait(self) -> AbstractContextManager[None]:
        """Return a context in which reads and look-ups raise `raftlog.errors.WouldBlock` instead of
        waiting for the disk. Code on the event loop must read only inside it."""

    def read(
        self, offset: int, max_bytes: int, end_offset: int | None = None, *, at_least_one: bool
    ) -> Buffer:
        """Return committed batches, from the one that contains `offset` up to `end_offset` if
        given.

        The result is empty if there are none. It has at most `max_bytes`, except that
        `at_least_one` returns the first batch whatever its size. Raises KafkaError
        OFFSET_OUT_OF_RANGE if `offset` is outside log_start_offset..high_watermark.

        Batches without records are left out, except as the last one. Such a batch comes alone only
        if no record follows it below the end, and then has the size of a header.
        """

    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        """Return the aborted transactions that have records in `batches`, which `read` has returned
        for `offset`."""

    def watch(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Run `callback` once when the high watermark moves or leadership changes.

        Returns a function that cancels the callback; no effect after it ran.
        """

    def offset_for_timestamp(
        self, timestamp_ms: int, search: TimeSearch | None = None
    ) -> TimestampedOffset | None:
        """Find the first committed record with a timestamp at or after `timestamp_ms`, or return
        None.

        Inside `nowait()`, this raises WouldBlock instead of waiting for the disk. Pass the same
        `search` to every retry then, since it records how far the search has come.
        """

    def max_timestamp(self, search: TimeSearch | None = None) -> TimestampedOffset | None:
        """Find the committed record with the largest timestamp (KIP-734), or return None."""

    def end_of_epoch(self, epoch: int) -> EpochEnd | None:
        """Return the largest leader epoch up to `epoch`, and the offset where it ends (KIP-101).

        The result is None if the log has no such epoch. The current epoch ends at the high
        watermark, so that no client gets an offset that may still be truncated.
        """

    def epoch_at(self, offset: int) -> int:
        """The leader epoch of the record at `offset`; the latest epoch for the log's end, and
        NO_EPOCH if it is unknown."""

    @property
    def histories(self) -> list[LogHistory]:
        """Return a (leader epoch, offset) pair for the beginning of the log, and one for each place
        where the log continued after it may have lost committed records: after a forced recovery
        from the loss of a majority, or after a restore."""

    delay_partition: DelayHooks | None

    def close_for(self, duration_us: int) -> None:
        """Refuse appends for `duration_us`, or until the topic has been converted to a delay topic
        (one that holds records until they are due). Only an empty topic can be converted, and this
        keeps the partition empty meanwhile."""

    def append_delivered(
        self, batches: Sequence[memoryview], on_done: Callable[[AppendOutcome], None]
    ) -> int:
        """Append batches that a delay topic (which holds records until they are due) delivers to
        this partition, skipping duplicates.

        A batch is new if its sequence number is above the last one that this partition has from the
        same sender. Return the new last sequence number; `on_done` runs later, when that batch is
        committed. Raises KafkaError. A batch with the sequence number 0 only tests whether delivery
        is possible: it can be refused like a new one, but is never appended.
        """

    def append_imported(
        self, batches: Sequence[bytearray], on_done: Callable[[AppendOutcome], None]
    ) -> None:
        """Append batches that a restore or a mirror has copied from elsewhere
        (`partitions.protocol.records.imported`). They have no producer id, and their offsets must
        continue those of the log.

        `on_done` runs once, later, when the whole log up to the last of them is committed. Raises
        KafkaError, possibly after some have been appended.
        """

    def delete_records(self, offset: int, on_done: Callable[[TrimOutcome], None]) -> None:
        """Move the log start offset up to `offset`. `on_done` runs once, later, when that change is
        committed.

        Raises KafkaError OFFSET_OUT_OF_RANGE above the high watermark, or NOT_LEADER_OR_FOLLOWER.
        """
