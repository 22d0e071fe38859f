"""Checks in one pass that the records of a batch are well-formed, without an object for each.

The scanner is one inlined loop, because in plain Python a function call costs as much as a record.
It copies no whole keys or values. Most varints take one or two bytes, and their lowest bit is the
sign (zigzag). Compiled, an `i64` is a machine word that may overflow, so long varints are capped.
"""

from typing import TYPE_CHECKING, Final

from partitions.protocol.errors import KafkaError
from partitions.protocol.records.compression import decompress
from partitions.protocol.records.header import (
    APPEND_TIME,
    DELETE_HORIZON,
    HEADER_BYTES,
    NO_TIMESTAMP,
    BatchHeader,
)
from partitions.protocol.records.record import invalid, read_varint, write_varint
from raftlog.types import Buffer

if TYPE_CHECKING:
    from mypy_extensions import i64

SCANNED_BYTES_MAX = 8 * 1024 * 1024
"""A batch's records are only decompressed on the event loop if they have at most this many
bytes."""
TIMESTAMP_MAX = 2**63 - 1
START_BYTES: Final = 5
"""Schema-aware serializers begin a key or value with this many bytes: a zero, and the schema id."""
_NULL: Final = 1
"""The zigzag encoding of -1, the length of a null key or value."""
_SMALL: Final = 2**60
"""Varints are capped at this magnitude. A timestamp that reaches it is read again."""
_UNFILLED: Final = "the record's content does not fill its length"


class BatchScan:
    """One pass over the records of a batch, which can be made in steps.

    Its unit of work is a record or a header. Its results cover the records up to `number`.
    """

    def __init__(
        self,
        data: bytes,
        count: int,
        *,
        needs_keys: bool = False,
        deltas: range | None = None,
        keys: bool = False,
        values: bool = False,
    ) -> None:
        """Prepare to check that `data` consists of exactly `count` well-formed records.

        `needs_keys` fills `keyless`, and `deltas` fills `untimely`. `keys` and `values` collect
        their first bytes, for schema validation.
        """
        self.data = data
        self.number = 0
        """The index of the next record."""
        self.latest = -(2**63)
        """The largest timestamp, relative to the batch's base timestamp."""
        self.untimely: list[tuple[int, int]] = []
        """The index and relative timestamp of each record that is outside of `deltas`."""
        self.keyless: list[int] = []
        """The indexes of the records whose key is null."""
        self.misnumbered = -1
        """The index of the first record whose offset delta differs from it, or -1."""
        self.key_starts: set[bytes] = set()
        self.value_starts: set[bytes] = set()
        """The distinct prefixes of START_BYTES bytes of the batch's non-null values, which hold
        their schema ids. A shorter value gives empty bytes. `key_starts` is the same for keys."""
        self.is_done = False
        self._count = count
        self._end = 0
        self._needs_keys, self._keys, self._values = needs_keys, keys, values
        self._deltas = deltas
        self._low, self._high = 1 - _SMALL, _SMALL - 1
        """The timestamps that are in `deltas`, and not capped."""
        if deltas is not None:
            self._low = min(max(deltas.start, self._low), _SMALL)
            self._high = max(min(deltas.stop - 1, self._high), -_SMALL)
        self._headers_at = self._headers_left = 0
        """Where the record `number` goes on, if a step has ended among its headers."""

    def advance(self, work_max: int) -> int:
        """Scan on for at most `work_max` units of work, and return how many it took.

        Raises KafkaError(INVALID_RECORD), which names the first malformed record.
        """
        try:
            work = self._finish_headers(work_max) if self._headers_left else 0
            if not self._headers_left:
                work += self._scan(work_max - work)
        except IndexError:
            reason = f"the data ends, and the batch counts {self._count} records"
            raise _malformed(self.number, reason) from None
        except KafkaError as error:
            raise _malformed(self.number, error.message) from None
        self.is_done = self.number >= self._count
        if self.is_done and self._end != len(self.data):
            raise invalid(f"{len(self.data) - self._end} bytes follow the {self._count} records")
        return work

    def _finish_headers(self, work_max: int) -> int:
        count = min(self._headers_left, work_max)
        self._headers_at = _skip_headers(self.data, self._headers_at, count)
        self._headers_left -= count
        if not self._headers_left:
            if self._headers_at != self._end:
                raise invalid(_UNFILLED)
            self.number += 1
        return count

    def _scan(self, work_max: i64) -> i64:  # noqa: C901 - calls would double its time
        data, needs_keys, keys, values = self.data, self._needs_keys, self._keys, self._values
        number: i64 = self.number
        end: i64 = self._end
        count: i64 = self._count
        data_bytes: i64 = len(data)
        low: i64 = self._low
        high: i64 = self._high
        latest: i64 = -_SMALL
        work: i64 = 0
        at: i64
        first: i64
        second: i64
        size: i64
        delta: i64
        offset: i64
        length: i64
        headers: i64
        key_start: bytes | None = None
        value_start: bytes | None = None
        try:
            while number < count and work < work_max:
                size, at = data[end], end + 1
                if size > 0x7F:
                    second = data[at]
                    size, at = size & 0x7F | second << 7, at + 1
                    if size > 0x3FFF:
                        size, at = _long(data, end)
                end = at + (size >> 1)
                if size & 1 or end > data_bytes:
                    raise invalid(_UNFILLED)
                first = at + 1
                delta, at = data[first], at + 2
                if delta > 0x7F:
                    second = data[at]
                    delta, at = delta & 0x7F | second << 7, at + 1
                    if delta > 0x3FFF:
                        delta, at = _long(data, first)
                delta = ~(delta >> 1) if delta & 1 else delta >> 1
                if not low <= delta <= high:
                    self._note_timestamp(number, read_varint(data, first)[0])
                elif delta > latest:
                    latest = delta
                offset, at = data[at], at + 1
                if offset > 0x7F:
                    second = data[at]
                    offset, at = offset & 0x7F | second << 7, at + 1
                    if offset > 0x3FFF:
                        offset, at = _long(data, at - 2)
                if offset != number + number and self.misnumbered < 0:
                    self.misnumbered = number
                length, at = data[at], at + 1
                if length != _NULL:
                    first = at
                    at = at + (length >> 1) if not length & 0x81 else _skip(data, at - 1)
                    if keys:
                        while data[first - 1] > 0x7F:
                            first += 1
                        stop = first + START_BYTES
                        start = data[first:stop] if stop <= at else b""
                        if start != key_start:
                            self.key_starts.add(key_start := start)
                elif needs_keys:
                    self.keyless.append(number)
                length, first = data[at], at + 1
                if not length & 0x81:
                    at += 1 + (length >> 1)
                elif not length & 1 and (second := data[first]) < 0x80:
                    at += 2 + ((length & 0x7F | second << 7) >> 1)
                else:
                    at = _skip(data, at)
                if values and length != _NULL:
                    while data[first - 1] > 0x7F:
                        first += 1
                    stop = first + START_BYTES
                    start = data[first:stop] if stop <= at else b""
                    if start != value_start:
                        self.value_starts.add(value_start := start)
                work += 1
                first = at
                headers, at = data[at], at + 1
                if headers:
                    if headers > 0x7F:
                        headers, at = _long(data, first)
                    if headers & 1 or headers >> 1 > end - at:
                        raise invalid(f"it counts {read_varint(data, first)[0]} headers")
                    headers >>= 1
                    if work + headers > work_max:
                        self._headers_at, self._headers_left = at, headers
                        break
                    at = _skip_headers(data, at, headers)
                    work += headers
                if at != end:
                    raise invalid(_UNFILLED)
                number += 1
        finally:
            self._end, self.number = end, number
            if latest > -_SMALL:
                self.latest = max(self.latest, int(latest))
        return work

    def _note_timestamp(self, number: int, delta: int) -> None:
        self.latest = max(self.latest, delta)
        if self._deltas is not None and delta not in self._deltas:
            self.untimely.append((number, delta))


def scan_records(data: bytes, count: int, *, keys: bool = False, values: bool = False) -> BatchScan:
    """Make a whole `BatchScan` at once."""
    scan = BatchScan(data, count, keys=keys, values=values)
    scan.advance(len(data) + 1)
    return scan


def _malformed(number: int, reason: str) -> KafkaError:
    return invalid(f"record {number} of the batch is malformed: {reason}")


def _long(data: bytes, at: i64) -> tuple[i64, i64]:
    """Read a varint of any length, and return it capped and still zigzag-encoded, with the position
    after it."""
    value, after = read_varint(data, at)
    if not -_SMALL < value < _SMALL:
        value = _SMALL if value > 0 else -_SMALL
    return value << 1 if value >= 0 else ~(value << 1), after


def _skip(data: bytes, at: i64, least: int = -1) -> i64:
    """Return the position after the length-prefixed byte string at `at`. The length -1 means
    null."""
    length, after = read_varint(data, at)
    if length < least:
        raise invalid(f"a key, value or header of the record has the invalid length {length}")
    return after + min(max(length, 0), len(data))


def _skip_headers(data: bytes, at: i64, count: i64) -> i64:
    for _ in range(count):
        length: i64 = data[at]
        at = _skip(data, at, 0) if length & 0x81 else at + 1 + (length >> 1)
        length = data[at]
        at = _skip(data, at) if length & 0x81 else at + 1 + (length >> 1)
    return at


def renumbered(data: bytes, count: int) -> bytearray:
    """Return well-formed records re-encoded with the consecutive offset deltas 0 to `count` - 1."""
    out = bytearray()
    end = 0
    for number in range(count):
        size, start = read_varint(data, end)
        end = start + size
        at = read_varint(data, start + 1)[1]
        record = bytearray(data[start:at])
        write_varint(record, number)
        record += data[read_varint(data, at)[1] : end]
        write_varint(out, len(record))
        out += record
    return out


def hides_time(header: BatchHeader) -> bool:
    """Return whether a record's timestamp may exceed the header's `max_timestamp`. Sarama before
    1.45.1 leaves that field unset."""
    if header.attributes & APPEND_TIME or not header.records_count:
        return False
    if header.max_timestamp == NO_TIMESTAMP:
        return header.base_timestamp != NO_TIMESTAMP or header.last_offset_delta > 0
    return header.max_timestamp < header.base_timestamp and not header.attributes & DELETE_HORIZON


def latest_timestamp(batch: Buffer, header: BatchHeader) -> int:
    """Return the largest record timestamp in a stored batch, by reading its records. This is for
    batches whose producer may have left the header's `max_timestamp` unset (see `hides_time`).

    If the records cannot be read, the result comes from the header alone.
    """
    latest = header.base_timestamp
    try:
        body = memoryview(batch)[HEADER_BYTES : header.size]
        data = bytes(decompress(header.codec, body, SCANNED_BYTES_MAX))
        latest += scan_records(data, header.records_count).latest
    except KafkaError:
        if header.attributes & DELETE_HORIZON:
            return header.max_timestamp
    return min(max(latest, header.max_timestamp), TIMESTAMP_MAX)
