"""Extract the records that match a search from one Fetch response.

The module does no I/O, so that it can run in a thread.
"""

from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from cli.records.documents import CannotJudge
from cli.records.filters import Selector
from partitions.clients.kafka.ranges import ANY_TIME, TimeRange
from partitions.clients.kafka.records import batches_in
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, Record, parse_end_txn_marker
from partitions.protocol.records.record import invalid
from partitions.protocol.records.unpacking import unpacked

VALUE_BYTES: Final = 64 * 1024
KEY_BYTES: Final = 4 * 1024
HEADER_FIELD_BYTES: Final = 256
HEADERS_MAX: Final = 32
"""When the console lists records, it keeps at most this many headers of each. The three constants
above limit the bytes of a value, a key, and a header's name or value."""
DECODED_BYTES: Final = 8 * 1024 * 1024
"""A record search decompresses about this many bytes of one Fetch response. It finishes the batch
that exceeds the limit, and leaves the remaining batches for a later fetch."""
_CHECK_EVERY: Final = 256

ABORTED: Final = "aborted"
UNDECIDED: Final = "undecided"


class RecordField(NamedTuple):
    """A record's key or value. `data` may be truncated, and `size` is the full length."""

    data: bytes
    size: int

    @property
    def is_whole(self) -> bool:
        """Return whether `data` is complete and not truncated."""
        return len(self.data) == self.size


class FoundRecord(NamedTuple):
    """A record that a search has found. A key or a value of None is Kafka's null."""

    partition: int
    offset: int
    timestamp_ms: int
    key: RecordField | None
    value: RecordField | None
    headers: list[tuple[RecordField, RecordField | None]]
    header_count: int
    state: str | None
    """Why read_committed consumers do not get the record, or None if they do."""
    batch: BatchHeader


class SearchCriteria(NamedTuple):
    """Which records a search returns, and in which direction."""

    filter: Selector
    hidden: bool = False
    """If true, transaction markers and the records of aborted and open transactions are
    included."""
    whole: bool = False
    """If true, keys, values and headers are not truncated."""
    backward: bool = False
    times: TimeRange = ANY_TIME

    @property
    def is_filtered(self) -> bool:
        """Return whether a search may have to read many records for each one that it finds."""
        return not self.filter.is_empty or self.times.until_ms is not None


class ScannedBatch(NamedTuple):
    """One record batch from a Fetch response.

    `state` is None if read_committed consumers get its records. Otherwise it says why they do not,
    for example because the transaction was aborted.
    """

    header: BatchHeader
    data: memoryview
    state: str | None


class ScannedChunk(NamedTuple):
    """The result of searching the batches of one Fetch response."""

    found: list[FoundRecord]
    """In the direction of the search."""
    reached: int
    """The search of the partition continues from this offset. It is the first unread offset in a
    forward search, and the lowest offset that was read in a backward search."""
    timestamp_ms: int | None
    """The maximum timestamp of the last batch that was read completely, if known."""
    problem: str | None
    too_large: tuple[int, ...] = ()
    """The offsets of the records that the filter could not judge."""


def batches_of(part: wire.fetch.PartitionData, *, decided: bool) -> list[ScannedBatch]:
    """Split a partition's Fetch response into batches. Raises KafkaError for malformed data.

    `decided` means that the fetch used read_committed, so that no batch is in an open transaction.
    """
    batches = batches_in(part)
    if part.records and not batches:
        raise invalid("the broker has sent only a part of a batch")
    found = []
    for header, batch, is_shown in batches:
        state = None if is_shown else ABORTED
        if header.control:
            marker = parse_end_txn_marker(batch)
            state = "marker" if marker is None else f"{marker.type.name.lower()} marker"
        elif header.transactional and not decided:
            state = UNDECIDED
        found.append(ScannedBatch(header, batch, state))
    return found


def read(
    partition: int,
    batches: list[ScannedBatch],
    offsets: range,
    wanted: SearchCriteria,
    limit: int,
    check: Callable[[], object],
) -> ScannedChunk:
    """Return up to `limit` matching records in `offsets`, a range that `batches` must cover.

    `check` is called often, and may raise to cancel the work. An unreadable batch is skipped, and
    reported in the result's `problem`.
    """
    found: list[FoundRecord] = []
    too_large: list[int] = []
    timestamp_ms, problem, decoded = None, None, 0
    for batch in reversed(batches) if wanted.backward else batches:
        header = batch.header
        if header.base_offset >= offsets.stop or header.next_offset <= offsets.start:
            continue
        if decoded > DECODED_BYTES:
            edge = header.next_offset if wanted.backward else header.base_offset
            return ScannedChunk(found, edge, timestamp_ms, problem, tuple(too_large))
        check()
        try:
            sizes: list[int] = []
            records = _wanted_in(batch, offsets, wanted, check, sizes.append, too_large.append)
            cut = (_found(partition, record, batch, wanted.whole) for record in records)
            remaining = limit - len(found)
            # A batch can only be parsed forward, so a backward search keeps its last matches.
            found += (
                reversed(deque(cut, remaining)) if wanted.backward else list(islice(cut, remaining))
            )
            decoded += sum(sizes)
        except KafkaError as error:
            problem = error.message
            decoded += DECODED_BYTES
        if len(found) == limit:
            reached = found[-1].offset + (not wanted.backward)
            return ScannedChunk(found, reached, None, problem, tuple(too_large))
        timestamp_ms = header.max_timestamp
    reached = offsets.start if wanted.backward else offsets.stop
    return ScannedChunk(found, reached, timestamp_ms, problem, tuple(too_large))


def _wanted_in(
    batch: ScannedBatch,
    offsets: range,
    wanted: SearchCriteria,
    check: Callable[[], object],
    on_bytes: Callable[[int], object],
    on_too_large: Callable[[int], object],
) -> Iterator[Record]:
    """Yield the matching records of a batch, and tell `on_bytes` how much is decoded for that."""
    if batch.state and not wanted.hidden:
        return
    for step in unpacked("", 0, [(batch.header, batch.data, True)]):
        on_bytes(step.size)
        check()
        records = step.within(offsets, wanted.times.timestamps)
        for count, row in enumerate(wanted.filter.candidates(records), 1):
            if count % _CHECK_EVERY == 0:
                check()
            try:
                if wanted.filter.wants(record := records.record(row)):
                    yield record
            except CannotJudge:
                on_too_large(records.offsets[row])


def _found(partition: int, record: Record, batch: ScannedBatch, whole: bool) -> FoundRecord:
    def field(data: bytes, most: int) -> RecordField:
        return RecordField(data if whole else data[:most], len(data))

    headers = [
        (
            field(name.encode(errors="surrogateescape"), HEADER_FIELD_BYTES),
            None if value is None else field(value, HEADER_FIELD_BYTES),
        )
        for name, value in record.headers[: None if whole else HEADERS_MAX]
    ]
    return FoundRecord(
        partition,
        record.offset,
        record.timestamp,
        None if record.key is None else field(record.key, KEY_BYTES),
        None if record.value is None else field(record.value, VALUE_BYTES),
        headers,
        len(record.headers),
        batch.state,
        batch.header,
    )
