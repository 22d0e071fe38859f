"""Runs the checks of a produced batch that need its records: their format, keys and timestamps.

Usually the header is trusted, and no record is decoded. Records are decoded if the topic is
compacted, validates schemas or is a delay topic, with `log.record.validation=records`, and if the
header's timestamps are unset or out of the topic's range. The header then gets the true maximum
timestamp, as in Kafka, and a refusal names the records (KIP-467).
"""

from __future__ import annotations

from metadata.settings import TopicConfig
from metadata.settings.kinds import DELAY_TOPIC
from partitions.api.data.recompression import EXPANDED_BYTES_MAX
from partitions.delays.batches import check_times
from partitions.errors import ErrorCode, KafkaError
from partitions.records import BatchHeader, encode_batch, parse_header, set_create_time
from partitions.records.compression import decompress, has_linked_blocks
from partitions.records.header import APPEND_TIME, HEADER_BYTES, NO_TIMESTAMP
from partitions.records.record import invalid
from partitions.records.scan import (
    SCANNED_BYTES_MAX,
    TIMESTAMP_MAX,
    Scanned,
    hides_time,
    renumbered,
    scan_records,
)

RECORDS_MAX = 100_000
"""At most this many records of one request are decoded, which blocks the event loop for 0.1 s."""
NAMED_MAX = 10_000
"""About how many invalid records one response lists individually (KIP-467)."""
_EXPANDED_RECORD_BYTES = 80
"""Towards `RECORDS_MAX`, a batch counts as at least one record for each this many bytes by which
decompression makes it grow."""
_TIMESTAMP_MIN = -(2**62)
"""A record with a timestamp below this is refused. Compaction stores each timestamp as a 64-bit
difference from another one, which could otherwise overflow."""
NO_KEY = "has no key, and the topic is compacted (cleanup.policy)"
_NO_KEY_FOR_TARGET = "has no key, and the target of this delay topic is compacted (cleanup.policy)"


class RecordsRefused(KafkaError):
    """The refusal of a batch because of some of its records, which it lists (KIP-467)."""

    def __init__(
        self,
        code: ErrorCode,
        message: str,
        records: list[tuple[int, str]],
        reasons: list[tuple[int, str]],
    ) -> None:
        super().__init__(code, message)
        self.records = records
        """Each refused record's index in the batch, and its error message."""
        self.reasons = reasons
        """Like `records`, but without the opening words "record 3 of the batch"."""


class Starts:
    """The first bytes of each key and value in a batch, where serializers put the schema id."""

    __slots__ = ("keys", "may_have_headers", "values")

    def __init__(self, data: bytes, found: Scanned) -> None:
        self.keys = found.key_starts
        self.values = found.value_starts
        self.may_have_headers = b"_schema_id" in data
        """Whether a record may have a header that names a schema."""


class _TooMuchWork(KafkaError):
    """Decoding the batch's records would block the event loop for too long."""


class RecordChecks:
    """Validates the records of one Produce request, and limits how many it decodes.

    The limit is needed because a few hundred bytes may decompress to a million records.
    """

    __slots__ = ("_always", "_left", "_names_left", "starts")

    def __init__(self, always: bool = False) -> None:
        """With `always`, decode every batch, even if its topic's settings do not require that."""
        self._always = always
        self._left = RECORDS_MAX
        self._names_left = NAMED_MAX
        self.starts: Starts | None = None
        """Those of the batch that was checked last; None unless its topic validates schemas."""

    def check(
        self, batch: memoryview, header: BatchHeader, config: TopicConfig, now_ms: int
    ) -> tuple[memoryview, BatchHeader]:
        """Validate the records where necessary, and return the batch to store, with its header.

        The batch may be changed in place. Raise KafkaError with INVALID_RECORD, INVALID_TIMESTAMP,
        CORRUPT_MESSAGE or MESSAGE_TOO_LARGE. If the request's earlier batches have used up
        `RECORDS_MAX`, the code is NOT_ENOUGH_REPLICAS, which makes producers retry.
        """
        self.starts = None
        has_schemas = (
            config.confluent_value_schema_validation or config.confluent_key_schema_validation
        )
        is_delay_topic = config.kind is DELAY_TOPIC
        needed = is_required = self._always or config.compacts or has_schemas or is_delay_topic
        accepted = None
        if config.message_timestamp_type == "CreateTime" and not is_delay_topic:
            accepted = range(
                max(now_ms - config.message_timestamp_before_max_ms, _TIMESTAMP_MIN),
                min(now_ms + config.message_timestamp_after_max_ms, TIMESTAMP_MAX) + 1,
            )
            needed = needed or not _is_plausible(header, accepted)
        elif header.attributes & APPEND_TIME:
            text = "is marked LogAppendTime, which only brokers do"
            numbers = range(min(header.records_count, self._names_left))
            raise self.refused(ErrorCode.INVALID_TIMESTAMP, [(each, text) for each in numbers])
        if not needed:
            return batch, header
        try:
            data, found = self._decode(batch, header, config)
        except _TooMuchWork:
            if is_required or accepted is None:
                raise
            return _by_header(batch, header, accepted, now_ms)
        self._check_records(header, found, config, accepted)
        if is_delay_topic:
            check_times(data, header.records_count, now_ms, config.delay_max_ms)
        if has_schemas:
            self.starts = Starts(data, found)
        if found.misnumbered:
            batch, header = _with_offsets_in_order(header, data, found)
        if accepted is None:
            return batch, header
        return _with_latest(batch, header, header.base_timestamp + max(found.deltas))

    def _decode(
        self, batch: memoryview, header: BatchHeader, config: TopicConfig
    ) -> tuple[bytes, Scanned]:
        count, body = header.records_count, batch[HEADER_BYTES:]
        if count > RECORDS_MAX:
            text = f"the batch has {count} records; where they are checked, {RECORDS_MAX} at most"
            raise _TooMuchWork(ErrorCode.MESSAGE_TOO_LARGE, text)
        if count > self._left:
            text = "the request has too many records to check; send the batch again"
            raise _TooMuchWork(ErrorCode.NOT_ENOUGH_REPLICAS, text)
        if has_linked_blocks(header.codec, body):
            raise invalid("the batch's LZ4 blocks are linked, which Java's consumer cannot read")
        limit = max(SCANNED_BYTES_MAX, config.max_message_bytes)
        try:
            data = bytes(decompress(header.codec, body, limit))
        except KafkaError as error:
            self._left = 0  # it may have taken as long as all others
            if error.code is ErrorCode.MESSAGE_TOO_LARGE:
                raise _TooMuchWork(error.code, error.message) from None
            raise
        self._left -= max(count, (len(data) - len(body)) // _EXPANDED_RECORD_BYTES)
        return data, scan_records(
            data,
            count,
            keys=config.confluent_key_schema_validation,
            values=config.confluent_value_schema_validation,
        )

    def _check_records(
        self, header: BatchHeader, found: Scanned, config: TopicConfig, accepted: range | None
    ) -> None:
        reasons: dict[int, str] = {}
        base, deltas = header.base_timestamp, found.deltas
        if accepted is not None and not (
            base + min(deltas) in accepted and base + max(deltas) in accepted
        ):
            reasons = {
                number: _out_of_range(base + delta, accepted)
                for number, delta in enumerate(deltas)
                if base + delta not in accepted and base + delta != NO_TIMESTAMP
            }
        keyless = found.keyless if config.compacts else []
        reasons.update(
            dict.fromkeys(keyless, _NO_KEY_FOR_TARGET if config.kind is DELAY_TOPIC else NO_KEY)
        )
        if reasons:
            only_keys = len(reasons) == len(keyless)
            code = ErrorCode.INVALID_RECORD if only_keys else ErrorCode.INVALID_TIMESTAMP
            raise self.refused(code, sorted(reasons.items()))

    def refused(self, code: ErrorCode, reasons: list[tuple[int, str]]) -> RecordsRefused:
        """Build the error for a batch that is refused because of some of its records.

        Each of `reasons` is a record's index, and a text that completes the message "record N of
        the batch ...".
        """
        named = [
            (number, f"record {number} of the batch {reason}")
            for number, reason in reasons[: max(1, self._names_left)]
        ]
        self._names_left = max(1, self._names_left - len(named))
        more = f"; {len(reasons) - 1} more records are refused" if len(reasons) > 1 else ""
        return RecordsRefused(code, named[0][1] + more, named, reasons[: len(named)])


def _is_plausible(header: BatchHeader, accepted: range) -> bool:
    """Return whether the header's timestamps look valid, so that no record need be decoded."""
    first, latest = header.base_timestamp, header.max_timestamp
    if header.attributes & APPEND_TIME:
        return False
    if latest == NO_TIMESTAMP:
        return not hides_time(header)
    return accepted.start <= first <= latest < accepted.stop and latest >= 0


def _by_header(
    batch: memoryview, header: BatchHeader, accepted: range, now_ms: int
) -> tuple[memoryview, BatchHeader]:
    """Check the timestamps of a batch that is too large to decode, using only its header.

    Return the batch and its header, with `max_timestamp` raised to at least the current time, so
    that retention does not delete the batch early.
    """
    for timestamp in (header.base_timestamp, header.max_timestamp):
        if timestamp != NO_TIMESTAMP and timestamp not in accepted:
            text = f"a record of the batch {_out_of_range(timestamp, accepted)}"
            raise KafkaError(ErrorCode.INVALID_TIMESTAMP, text)
    return _with_latest(batch, header, max(header.base_timestamp, header.max_timestamp, now_ms))


def _with_latest(
    batch: memoryview, header: BatchHeader, latest: int
) -> tuple[memoryview, BatchHeader]:
    latest = max(latest, NO_TIMESTAMP)
    if latest == header.max_timestamp and not header.attributes & APPEND_TIME:
        return batch, header
    set_create_time(batch, latest)
    return batch, parse_header(batch)


def _with_offsets_in_order(
    header: BatchHeader, data: bytes, found: Scanned
) -> tuple[memoryview, BatchHeader]:
    """Renumber the records' offset deltas from 0.

    Consumers compute offsets from them, and would otherwise skip or repeat records.
    """
    if header.codec and len(data) > EXPANDED_BYTES_MAX:
        raise invalid(f"record {found.misnumbered[0]} of the batch has the wrong offset delta")
    batch = encode_batch(header, renumbered(data, header.records_count))
    return memoryview(batch), parse_header(batch)


def _out_of_range(timestamp: int, accepted: range) -> str:
    return (
        f"has the timestamp {timestamp}, which is out of range: the topic accepts "
        f"{max(accepted.start, 0)} to {accepted.stop - 1} now "
        "(message.timestamp.before.max.ms, message.timestamp.after.max.ms)"
    )
