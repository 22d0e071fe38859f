"""The table of log shapes and their positions. Each cell is a topic with one partition."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from itertools import count
from typing import ClassVar

from confluent_kafka.admin import OffsetSpec

from partitions.clients.kafka import Client, TopicPartition, imports, results, sockets
from partitions.clients.tools.addresses import parse_addresses
from partitions.protocol.records import Record, build_batch, parse_header
from partitions.protocol.records.imported import SPAN_MAX
from tests.interop.old_clients.cluster import Cluster, now_ms, send
from tests.interop.old_clients.processes import PATIENCE_S, Message
from tests.kits.live.waiting import wait_for

LARGE_BYTES = 1_100_000
"""More than any client fetches of a partition by default."""
PREFIX = "key-"
"""Every key and value begins with this."""
SEGMENT_MS = 600_000
SETTINGS = {"max.message.bytes": 2 * LARGE_BYTES, "segment.ms": SEGMENT_MS}
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": 0, "min.cleanable.dirty.ratio": 1}
IMPORTED = {imports.SOURCE: "a test"}
START, FILE_END, BEFORE_LARGE, LOG_END = POSITIONS = "start", "file-end", "before-large", "log-end"


class Log:
    """A topic that producers write, and what consumers must get from it."""

    settings: ClassVar[dict[str, object]] = {}

    def __init__(self, table: Table, shape: str, position: str) -> None:
        self.topic = f"{shape}.{position}"
        self.position = position
        self.messages: list[Message] = []
        """Also those of aborted transactions."""
        self.aborted: list[Message] = []
        self.has_markers = False
        self._table = table
        self._cluster = table.cluster
        self._keys = count()
        self._cluster.create(self.topic, SETTINGS | self.settings, 1)

    def new(self, size: int = 10, later_ms: int = 0) -> Message:
        key = f"{PREFIX}{next(self._keys)}".encode()
        return Message(self.topic, 0, -1, now_ms() + later_ms, key, key.ljust(size, b"."))

    def write(self, *batch: Message) -> list[Message]:
        written = send(self._table.producer, batch)
        self.messages += written
        return written

    def write_in_transaction(self, *batch: Message, commits: bool) -> None:
        producer = self._table.transactional
        producer.begin_transaction()
        written = send(producer, batch)
        (producer.commit_transaction if commits else producer.abort_transaction)(PATIENCE_S)
        self.messages += written
        self.aborted += [] if commits else written
        self.has_markers = True
        wait_for(self._ends_with_marker, PATIENCE_S, f"the marker in {self.topic}")

    def _ends_with_marker(self) -> bool:
        """A marker without a producer is not stored: it stands for a gap."""
        last = parse_header(self._cluster.batches(self.topic, 0)[-1])
        return last.control and last.producer_id >= 0

    def forget(self, removed: Sequence[Message]) -> None:
        self.messages = [each for each in self.messages if each not in removed]

    def trim(self, offset: int) -> None:
        self._cluster.trim(self.topic, 0, offset)
        self.forget([each for each in self.messages if each.offset < offset])

    def resume_offset(self) -> int:
        """The offset after the last record, or the log's start if it has none."""
        if self.messages:
            return self.messages[-1].offset + 1
        return self._cluster.offset(self.topic, 0, OffsetSpec.earliest())

    def compact(self) -> None:
        """Request compactions until only `messages` are left, and no marker at the log's end."""

        def is_done() -> bool:
            if not self._ends_with_marker() and self._cluster.stored(self.topic) == self.messages:
                return True
            self._cluster.alter(self.topic, {"compaction.requested.ms": now_ms()})
            return False

        wait_for(is_done, PATIENCE_S, f"the compaction of {self.topic}", poll_s=0.2)
        self.has_markers = False


class CompactedLog(Log):
    settings = COMPACTED


class ImportedLog(Log):
    """A topic that is written as a mirror or a restore does it."""

    settings = IMPORTED
    end = 0

    def write(self, *batch: Message) -> list[Message]:
        written = [each._replace(offset=self.end + n) for n, each in enumerate(batch)]
        records = [Record(*each[2:]) for each in written]
        data = build_batch(records, base_timestamp=batch[0].timestamp, base_offset=self.end)
        self._append(bytes(data), len(batch))
        self.messages += written
        return written

    def skip(self, offsets: int) -> None:
        self._append(b"", offsets)

    def trim(self, offset: int) -> None:
        self._append(b"", 0, log_start=offset)
        self.forget([each for each in self.messages if each.offset < offset])

    def _append(self, batches: bytes, offsets: int, log_start: int = 0) -> None:
        piece = imports.ImportPiece(self.end, batches, self.end + offsets, log_start)
        pieces = {TopicPartition(self.topic, 0): piece}
        results(sockets.run(imports.append(self._table.client, pieces)))
        self.end += offsets


def gap_of_a_marker(log: ImportedLog) -> None:
    log.skip(1)


def gaps_in_a_row(log: ImportedLog) -> None:
    """As a mirror writes the aborted transactions that it sees in separate fetches."""
    for offsets in 7, 1, 3:
        log.skip(offsets)


def gap_of_many_files(log: ImportedLog) -> None:
    log.skip(13 * SPAN_MAX)


def trim_inside_a_gap(log: ImportedLog) -> None:
    log.skip(10)
    log.trim(log.end - 5)


def removed_tombstone(log: Log) -> None:
    deleted = log.new()
    log.forget([*log.write(deleted), *log.write(deleted._replace(value=None))])
    log.compact()


def removed_everything(log: Log) -> None:
    """All keys are deleted. At the log's end, that leaves offsets without any record."""
    log.write(log.new())
    log.write(*[each._replace(value=None) for each in log.messages])
    log.forget(log.messages)
    log.compact()


def removed_last_records(log: Log) -> None:
    tombstones = [log.new()._replace(value=None) for _ in range(3)]
    log.forget(log.write(log.new(), *tombstones)[1:])
    log.compact()


def removed_transaction(log: Log) -> None:
    """What remains is a marker without its record."""
    log.write_in_transaction(log.new(), commits=False)
    log.forget(log.aborted)
    log.compact()


def committed_transaction(log: Log) -> None:
    log.write_in_transaction(log.new(), commits=True)


def aborted_transaction(log: Log) -> None:
    log.write_in_transaction(log.new(), log.new(), commits=False)


def trim_inside_a_batch(log: Log) -> None:
    log.trim(log.write(log.new(), log.new(), log.new())[-1].offset)


def trim_of_everything(log: Log) -> None:
    log.trim(log.write(log.new())[-1].offset + 1)


SHAPES: dict[Callable, type[Log]] = {
    gap_of_a_marker: ImportedLog,
    gaps_in_a_row: ImportedLog,
    gap_of_many_files: ImportedLog,
    trim_inside_a_gap: ImportedLog,
    removed_tombstone: CompactedLog,
    removed_everything: CompactedLog,
    removed_last_records: CompactedLog,
    removed_transaction: CompactedLog,
    committed_transaction: Log,
    aborted_transaction: Log,
    trim_inside_a_batch: Log,
    trim_of_everything: Log,
}
"""Each function appends its shape to a log of this class. Kafka can write those of `Log` too."""


class Table:
    """Writes each shape at each position."""

    def __init__(self, cluster: Cluster, shapes: Iterable[Callable] = SHAPES) -> None:
        self.cluster = cluster
        large = {"message.max.bytes": 2 * LARGE_BYTES}
        self.producer = cluster.producer("none", large)
        self.transactional = cluster.producer("none", {"transactional.id": "shapes"})
        self.transactional.init_transactions(PATIENCE_S)
        addresses = parse_addresses(cluster.access.brokers, 9092)
        with closing(Client(sockets.Sockets("shapes"), addresses)) as self.client:
            self.logs = [self._write(shape, each) for shape in shapes for each in POSITIONS]

    def _write(self, shape: Callable, position: str) -> Log:
        log = SHAPES[shape](self, shape.__name__, position)
        if position != START:
            log.write(log.new(), log.new())
        shape(log)
        if position == BEFORE_LARGE:
            log.write(log.new(LARGE_BYTES))
        if position != LOG_END:
            # A batch that is later than `segment.ms` begins a new file.
            log.write(log.new(later_ms=2 * SEGMENT_MS if position == FILE_END else 0))
        return log
