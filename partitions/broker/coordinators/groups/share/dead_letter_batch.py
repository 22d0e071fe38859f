"""Encodes a share group's failed records as a batch of dead letters, in Kafka's format (KIP-1191).

A dead letter has headers that say which record failed, where and why. If the group enables
errors.deadletterqueue.copy.record.enable, it also has the record's key, value and headers. The
dead-letter topic's `max.message.bytes` only limits how many dead letters share a batch: the source
topic has accepted the record, and its dead letter may soon be the only copy.

A dead letter that its topic refuses would block the group. So a dead letter gets a key if the topic
requires one, and a header that the topic refuses is renamed. Both changes are undone when an
operator replays the dead letter, that is, sends its record to be processed again.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.share_partition import FailedRecords
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    HEADER_BYTES,
    BatchHeader,
    Record,
    decompress,
    encode_batch,
    split_batches,
)
from partitions.protocol.records.dead_letters import (
    ADDED_KEY,
    EXHAUSTED,
    NOT_COPIED,
    REJECTED,
    RENAMED,
)
from partitions.protocol.records.header import MAGIC
from partitions.protocol.records.imported import BATCH_BYTES_MAX
from partitions.protocol.records.record import decode_record, read_varint, write_bytes, write_varint
from raftlog.errors import WouldBlock
from raftlog.types import Buffer

BATCH_BYTES = 64 * 1024
"""A batch of dead letters has at most this size, which takes about 10 ms to build. Only a single
dead letter may be larger."""
DEAD_LETTER_BYTES_MAX = BATCH_BYTES_MAX + 128 * 1024
"""One dead letter may have this many bytes: enough for the largest possible record plus the headers
that describe its failure, and still small enough for brokers to replicate."""
RECORDS_MAX = 100_000
"""If the batch that contains a failed record has more records than this, it is not decoded. The
dead letters for its failed records then have no copy of the original key, value and headers."""
HEADERS_MAX = 5_000
"""At most this many record headers are copied into one batch of dead letters. If a single failed
record has more, its dead letter has no copy of its key, value or headers."""
_ANY_BYTES = "surrogateescape"
"""The error handler that copies header names unchanged even if they are not valid UTF-8."""
_REJECTED = f"{REJECTED}."
_EXHAUSTED = f"{EXHAUSTED}."
_TOO_LARGE = f" {NOT_COPIED}: it is too large for this topic."
_TOO_MANY_HEADERS = f" {NOT_COPIED}: it has too many headers."
_UNREADABLE = f" {NOT_COPIED}: it cannot be decoded."


class Demands(NamedTuple):
    """What a dead-letter topic requires of its batches."""

    bytes_max: int
    """A batch of several dead letters must not exceed this size. A single dead letter may."""
    needs_keys: bool = False
    refuses_header: Callable[[str, bytes | None], bool] | None = None
    dead_letter_bytes_max: int = DEAD_LETTER_BYTES_MAX


class DeadLetters(NamedTuple):
    """One encoded batch of dead letters."""

    batch: Buffer
    """Empty if the source partition's log no longer has any of the failed records."""
    records: int
    end: int
    """The batch covers the failed records before this offset of the source partition, except those
    that its log no longer has. Later ones need another batch."""


class _Source(NamedTuple):
    failed: FailedRecords
    record: Record
    fault: str = ""
    """Why the record's key, value and headers could not be copied; empty if they could."""


class _NotInMemory(NamedTuple):
    offset: int
    blocked: WouldBlock


def build_dead_letters(
    group_id: str,
    replica: Replica,
    failed: list[FailedRecords],
    *,
    copies: bool,
    demands: Demands,
    now_ms: int,
) -> DeadLetters:
    """Build one batch for the dead-letter topic, with a dead letter for as many of the `failed`
    records as fit, beginning with the first.

    The records are read from `replica`. Raise KafkaError if its log cannot be read, and WouldBlock
    if the first record must be read from the disk first.
    """
    encoder, bytes_max = _Encoder(group_id, replica, demands, copies=copies), demands.bytes_max
    data, count, end, headers = bytearray(), 0, failed[-1].last + 1, 0
    for source in _sources(replica, failed):
        if isinstance(source, _NotInMemory):
            if not count:
                raise source.blocked
            end = source.offset
            break
        dead_letter = encoder.encode(count, source)
        size = HEADER_BYTES + len(data) + len(dead_letter)
        headers += len(source.record.headers)
        if count and (size > min(bytes_max, BATCH_BYTES) or headers > HEADERS_MAX):
            end = source.record.offset
            break
        if size > demands.dead_letter_bytes_max:
            small = _Source(source.failed, Record(source.record.offset), _TOO_LARGE)
            dead_letter = encoder.encode(count, small)
        data += dead_letter
        count += 1
    return DeadLetters(_batch(data, count, now_ms) if count else b"", count, end)


def _batch(records: Buffer, count: int, now_ms: int) -> Buffer:
    times, producer = (now_ms, now_ms), (-1, -1, -1)
    return encode_batch(
        BatchHeader(0, 0, -1, MAGIC, 0, 0, count - 1, *times, *producer, count), records
    )


class _Encoder:
    """Encodes the dead letters of one partition.

    Consecutive ones usually differ only in the offset header, so the other headers are cached.
    """

    def __init__(self, group_id: str, replica: Replica, demands: Demands, *, copies: bool) -> None:
        self._demands = demands
        self._key_prefix = f"{group_id}:{replica.topic}:{replica.partition}:".encode()
        self._group_id = group_id
        self._copies = copies
        self._place = _headers(topic=replica.topic, partition=replica.partition)
        self._place += _name("offset")
        self._last: tuple[object, ...] = ()
        self._reason = b""

    def encode(self, number: int, source: _Source) -> bytes:
        """Encode the dead letter of one failed record, as record `number` of its batch."""
        failed, record, fault = source
        if self._last != (*failed[2:], fault):
            self._last = *failed[2:], fault
            self._reason = self._why(failed, fault if self._copies else "")
        if not self._copies:
            record = Record(record.offset)
        others = [each for each in record.headers if each[0] not in _NAMES]
        if (refuses := self._demands.refuses_header) is not None:
            others = [(RENAMED + n if refuses(n, value) else n, value) for n, value in others]
        if record.key is None and self._demands.needs_keys:
            record = record._replace(key=self._key_prefix + b"%d" % record.offset)
            others.append((ADDED_KEY, b"true"))
        body = bytearray(2)  # neither attributes nor a timestamp of its own
        write_varint(body, number)
        write_bytes(body, record.key)
        write_bytes(body, record.value)
        write_varint(body, len(others) + len(_NAMES))
        for name, value in others:
            write_bytes(body, name.encode(errors=_ANY_BYTES))
            write_bytes(body, value)
        body += self._place
        write_bytes(body, b"%d" % record.offset)
        body += self._reason
        size = bytearray()
        write_varint(size, len(body))
        return bytes(size + body)

    def _why(self, failed: FailedRecords, fault: str) -> bytes:
        why = _REJECTED if failed.rejected else _EXHAUSTED
        about = {"delivery.count": failed.deliveries, "message": why + fault}
        return _headers(group=self._group_id, **about)


def _headers(**values: object) -> bytes:
    out = bytearray()
    for name, value in values.items():
        out += _name(name)
        write_bytes(out, str(value).encode())
    return bytes(out)


def _name(name: str) -> bytes:
    out = bytearray()
    write_bytes(out, f"__dlq.errors.{name}".encode())
    return bytes(out)


_NAMES = frozenset(
    [
        f"__dlq.errors.{name}"
        for name in ("topic", "partition", "offset", "group", "delivery.count", "message")
    ]
)


# --- the records that failed


def _sources(replica: Replica, failed: Iterable[FailedRecords]) -> Iterator[_Source | _NotInMemory]:
    """Read the failed records from the log in order, each batch once. Records that were deleted are
    skipped."""
    left, at = deque(failed), replica.log_start_offset
    while left:
        at = max(at, left[0].first)
        if at > left[0].last:
            left.popleft()
            continue
        try:
            batches = split_batches(replica.read(at, 1, at_least_one=True))
        except WouldBlock as blocked:
            yield _NotInMemory(at, blocked)
            return
        if not batches:  # compaction has removed the rest
            return
        header, batch = batches[0]
        yield from _of_batch(header, batch, _up_to(header.last_offset, left))
        at = header.next_offset


def _up_to(offset: int, failed: Iterable[FailedRecords]) -> list[FailedRecords]:
    return list(takewhile(lambda each: each.first <= offset, failed))


def _of_batch(header: BatchHeader, batch: Buffer, failed: list[FailedRecords]) -> Iterator[_Source]:
    after = header.base_offset
    try:
        for source in _decoded(header, batch, failed):
            yield source
            after = source.record.offset + 1
    except KafkaError, IndexError:  # brokers do not check the records of a batch
        for each in failed:
            first, last = max(after, each.first), min(header.last_offset, each.last)
            for offset in range(first, last + 1):
                yield _Source(each, Record(offset), _UNREADABLE)


def _decoded(header: BatchHeader, batch: Buffer, failed: list[FailedRecords]) -> Iterator[_Source]:
    """Yield the failed records of one batch, without decoding the others. Raise KafkaError or
    IndexError if the batch is malformed or too large."""
    if header.records_count > RECORDS_MAX:
        raise KafkaError(ErrorCode.MESSAGE_TOO_LARGE, f"{header.records_count} records")
    data = bytes(decompress(header.codec, memoryview(batch)[HEADER_BYTES : header.size]))
    left, at, offset = deque(failed), 0, header.base_offset - 1
    for _ in range(header.records_count):
        before = offset
        size, start = read_varint(data, at)
        _, position = read_varint(data, start + 1)
        delta, content = read_varint(data, position)
        offset = header.base_offset + delta
        if size < 0 or offset <= before:
            raise KafkaError(
                ErrorCode.INVALID_RECORD, "the batch has a record whose length or offset is invalid"
            )
        while left and left[0].last < offset:
            left.popleft()
        if not left:
            return
        if left[0].first <= offset:
            if _headers_count(data, content) > HEADERS_MAX:
                yield _Source(left[0], Record(offset), _TOO_MANY_HEADERS)
            else:
                record, _ = decode_record(
                    data, at, header.base_offset, header.base_timestamp, _ANY_BYTES
                )
                yield _Source(left[0], record)
        at = start + size


def _headers_count(data: bytes, at: int) -> int:
    """Return the number of headers of the record whose key begins at position `at`."""
    for _ in ("key", "value"):
        size, at = read_varint(data, at)
        at += max(0, size)
    return read_varint(data, at)[0]
