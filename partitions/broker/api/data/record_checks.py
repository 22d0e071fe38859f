"""Runs the checks of a produced batch that need its records: their format, keys and timestamps.

The header then gets the true maximum timestamp, as in Kafka, and a refusal names the records
(KIP-467). What is too much for one step of the event loop is left to `deferred_batches`.

With `log.record.validation=header`, records are only checked if the topic is compacted, validates
schemas or is a delay topic, or if the header's timestamps are unset or out of the topic's range.
"""

from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.kinds import DELAY_TOPIC
from partitions.broker.api.data.recompression import EXPANDED_BYTES_MAX
from partitions.broker.delays.batches import check_times
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import BatchHeader, encode_batch, parse_header, set_create_time
from partitions.protocol.records.compression import (
    DECOMPRESSED_BYTES_MAX,
    decompress,
    expected_bytes,
    has_linked_blocks,
)
from partitions.protocol.records.header import APPEND_TIME, HEADER_BYTES, NO_TIMESTAMP
from partitions.protocol.records.record import invalid
from partitions.protocol.records.scan import (
    SCANNED_BYTES_MAX,
    TIMESTAMP_MAX,
    BatchScan,
    hides_time,
    renumbered,
)
from raftlog.thresholds import threshold

STEP_WORK = threshold(20_000, tiny=(1, 3))
"""One step of the event loop scans about this many records and headers for a request."""
LOOP_BYTES_MAX = threshold(256 * 1024, tiny=(300,))
"""A batch that is expected to decompress to more than this is decompressed on a thread, so that it
does not delay other clients. For less, the way to the thread and back costs too large a share."""
RECORDS_MAX = 100_000
"""The most records of a batch that cannot be checked in steps."""
LARGE_BYTES_MAX = 128 * 1024 * 1024
"""A batch may decompress to this many bytes, or to a larger `max.message.bytes`. That is more than
librdkafka's consumer reads by default."""
NAMED_MAX = 10_000
"""About how many invalid records one response lists individually (KIP-467)."""
_BYTES_PER_WORK = 400
"""Decompressing this many bytes counts like scanning a record."""
_HEADERS_PER_RECORD = 8
"""A full batch with fewer headers than this on each record is still scanned at once."""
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

    def __init__(self, scan: BatchScan) -> None:
        self.keys = scan.key_starts
        self.values = scan.value_starts
        self.may_have_headers = b"_schema_id" in scan.data
        """Whether a record may have a header that names a schema."""


class LargeBatch:
    """The scan of a batch that is too large for one step of the event loop."""

    def __init__(
        self, body: bytes, header: BatchHeader, config: TopicConfig, accepted: range | None
    ) -> None:
        self.is_done = False
        self._body = body
        self._header = header
        self.config = config
        self._accepted = accepted
        self._scan: BatchScan | None = None
        self._error: KafkaError | None = None

    def decompress(self, memory_bytes: int) -> None:
        """Decompress the records, before the first `step`. This may run on another thread.

        They may take half of `memory_bytes`, the broker's memory limit.
        """
        # Compaction could not read a larger batch.
        limit = DECOMPRESSED_BYTES_MAX if self.config.compacts else LARGE_BYTES_MAX
        limit = min(max(limit, self.config.max_message_bytes), memory_bytes // 2)
        try:
            data = bytes(decompress(self._header.codec, self._body, limit))
        except KafkaError as error:
            self._error, self.is_done = KafkaError(error.code, error.message), True
        else:
            self._scan = _new_scan(data, self._header, self.config, self._accepted)

    def step(self) -> None:
        """Scan some records. The scan ends early if the batch is going to be refused."""
        scan = self._scan
        assert scan is not None
        try:
            scan.advance(STEP_WORK)
        except KafkaError as error:
            self._error, self.is_done = KafkaError(error.code, error.message), True
            return
        base = self._header.base_timestamp
        scan.untimely = [each for each in scan.untimely if base + each[1] != NO_TIMESTAMP]
        self.is_done = scan.is_done or bool(scan.keyless or scan.untimely)

    def result(self) -> BatchScan:
        """Hand over the scan, once it `is_done`. Raise KafkaError if it has failed."""
        scan, self._scan = self._scan, None
        if self._error is not None:
            raise KafkaError(self._error.code, self._error.message)
        assert scan is not None
        return scan


class CheckLater(Exception):
    """A batch cannot be checked in this step of the event loop."""

    def __init__(self, large: LargeBatch | None) -> None:
        super().__init__()
        self.large = large
        """The scan that has to be made first. None if the step was used up by earlier batches."""


class RecordChecks:
    """Validates the records of the batches that one step of the event loop handles for a request.

    A step's work needs a limit, because a few hundred bytes may decompress to a million records.
    """

    __slots__ = ("_always", "_defers", "_names_left", "_work", "data", "scanned", "starts")

    def __init__(self, always: bool = False, defers: bool = False) -> None:
        """With `always`, scan every batch, even if its topic's settings do not require that.

        With `defers`, the caller handles `CheckLater`. Otherwise, large batches are refused.
        """
        self._always = always
        self._defers = defers
        self._work = 0
        self._names_left = NAMED_MAX
        self.scanned: LargeBatch | None = None
        """The finished scan of the next batch to check, if that has needed one of its own."""
        self.starts: Starts | None = None
        """Those of the batch that was checked last; None unless its topic validates schemas."""
        self.data: bytes | None = None
        """The decompressed records of that batch, if its topic may recompress them."""

    def check(
        self, batch: memoryview, header: BatchHeader, config: TopicConfig, now_ms: int
    ) -> tuple[memoryview, BatchHeader]:
        """Validate the records where necessary, and return the batch to store, with its header.

        The batch may be changed in place. Raise KafkaError with INVALID_RECORD, INVALID_TIMESTAMP,
        CORRUPT_MESSAGE or MESSAGE_TOO_LARGE, or CheckLater.
        """
        self.starts = None
        self.data = None
        has_schemas = (
            config.confluent_value_schema_validation or config.confluent_key_schema_validation
        )
        is_delay_topic = config.kind is DELAY_TOPIC
        needed = self._always or config.compacts or has_schemas or is_delay_topic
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
        if self._defers and self._work >= STEP_WORK:
            raise CheckLater(None)
        body = batch[HEADER_BYTES:]
        if has_linked_blocks(header.codec, body):
            raise invalid("the batch's LZ4 blocks are linked, which Java's consumer cannot read")
        # Schemas and delays need further passes over the records, which cannot be made in steps.
        if self._defers and not has_schemas and not is_delay_topic:
            scan = self._scan_or_defer(body, header, config, accepted)
        else:
            scan = self._scan_at_once(body, header, config, accepted)
        if scan.untimely or scan.keyless:
            self._check_records(header, scan, config, accepted)
        if is_delay_topic:
            check_times(scan.data, header.records_count, now_ms, config.delay_max_ms)
        if has_schemas:
            self.starts = Starts(scan)
        if scan.misnumbered >= 0:
            batch, header = _with_offsets_in_order(header, scan)
        elif config.compression_type != "producer":
            self.data = scan.data
        if accepted is None:
            return batch, header
        return _with_latest(batch, header, header.base_timestamp + scan.latest)

    def _scan_or_defer(
        self, body: memoryview, header: BatchHeader, config: TopicConfig, accepted: range | None
    ) -> BatchScan:
        if self.scanned is not None and self.scanned.config == config:
            return self.scanned.result()
        expanded = expected_bytes(header.codec, body, LOOP_BYTES_MAX) if header.codec else 0
        if header.records_count <= STEP_WORK and expanded <= LOOP_BYTES_MAX:
            try:
                data = self._decompressed(body, header, SCANNED_BYTES_MAX)
            except KafkaError as error:
                if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
                    raise
            else:
                scan = _new_scan(data, header, config, accepted)
                if self._advance(scan, STEP_WORK * _HEADERS_PER_RECORD):
                    return scan
        raise CheckLater(LargeBatch(bytes(body), header, config, accepted))

    def _scan_at_once(
        self, body: memoryview, header: BatchHeader, config: TopicConfig, accepted: range | None
    ) -> BatchScan:
        count = header.records_count
        if count > RECORDS_MAX:
            text = f"the batch has {count} records, and this topic takes at most {RECORDS_MAX}"
            raise KafkaError(ErrorCode.MESSAGE_TOO_LARGE, text)
        data = self._decompressed(body, header, max(SCANNED_BYTES_MAX, config.max_message_bytes))
        scan = _new_scan(data, header, config, accepted)
        self._advance(scan, len(data) + 1)
        return scan

    def _decompressed(self, body: memoryview, header: BatchHeader, limit: int) -> bytes:
        self._work += STEP_WORK  # A failure may take as long as a whole step.
        data = bytes(decompress(header.codec, body, limit))
        self._work += len(data) // _BYTES_PER_WORK - STEP_WORK
        return data

    def _advance(self, scan: BatchScan, work_max: int) -> bool:
        self._work += STEP_WORK  # as above
        work = scan.advance(work_max)
        self._work += work - STEP_WORK
        return scan.is_done

    def _check_records(
        self, header: BatchHeader, scan: BatchScan, config: TopicConfig, accepted: range | None
    ) -> None:
        reasons: dict[int, str] = {}
        if accepted is not None:
            base = header.base_timestamp
            reasons = {
                number: _out_of_range(base + delta, accepted)
                for number, delta in scan.untimely
                if base + delta != NO_TIMESTAMP
            }
        no_key = _NO_KEY_FOR_TARGET if config.kind is DELAY_TOPIC else NO_KEY
        reasons.update(dict.fromkeys(scan.keyless, no_key))
        if reasons:
            only_keys = len(reasons) == len(scan.keyless)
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


def _new_scan(
    data: bytes, header: BatchHeader, config: TopicConfig, accepted: range | None
) -> BatchScan:
    base = header.base_timestamp
    return BatchScan(
        data,
        header.records_count,
        needs_keys=config.compacts,
        deltas=None if accepted is None else range(accepted.start - base, accepted.stop - base),
        keys=config.confluent_key_schema_validation,
        values=config.confluent_value_schema_validation,
    )


def _with_latest(
    batch: memoryview, header: BatchHeader, latest: int
) -> tuple[memoryview, BatchHeader]:
    latest = max(latest, NO_TIMESTAMP)
    if latest == header.max_timestamp and not header.attributes & APPEND_TIME:
        return batch, header
    set_create_time(batch, latest)
    return batch, parse_header(batch)


def _with_offsets_in_order(header: BatchHeader, scan: BatchScan) -> tuple[memoryview, BatchHeader]:
    """Renumber the records' offset deltas from 0.

    Consumers compute offsets from them, and would otherwise skip or repeat records.
    """
    is_large = header.codec != 0 and len(scan.data) > EXPANDED_BYTES_MAX
    if is_large or header.records_count > RECORDS_MAX:
        raise invalid(f"record {scan.misnumbered} of the batch has the wrong offset delta")
    batch = encode_batch(header, renumbered(scan.data, header.records_count))
    return memoryview(batch), parse_header(batch)


def _out_of_range(timestamp: int, accepted: range) -> str:
    return (
        f"has the timestamp {timestamp}, which is out of range: the topic accepts "
        f"{max(accepted.start, 0)} to {accepted.stop - 1} now "
        "(message.timestamp.before.max.ms, message.timestamp.after.max.ms)"
    )
