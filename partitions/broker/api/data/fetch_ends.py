"""Answers consumers that have only a gap left to read in a partition: offsets without records.

Such a consumer gets the gap's end at once, so that its position reaches the log's end. No single
form of that suits all clients, so the request's version and isolation level choose one (`EndForm`).

Some clients cannot pass the gap, and would ask for it again without a pause. So when a connection
asks again, the gap's end does not end the long poll. It is still added to the response, because
other clients ask again after they have dropped a response, or after a seek or a pause.
"""

from collections import OrderedDict
from enum import Enum, auto
from typing import Final

from partitions.broker.api.data.fetch_target import READ_COMMITTED
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.empty_batches import is_one_empty_batch
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import (
    HEADER_BYTES,
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    iter_records,
    parse_header,
    split_batches,
    stamp,
)
from partitions.protocol.records.header import NO_TIMESTAMP, end_of
from raftlog.types import Buffer

REMEMBERED_MAX: Final = 50_000
"""A broker remembers this many pairs of a connection and a partition, as many as fetch sessions may
have partitions."""
DECODED_RECORDS_MAX: Final = 1000
DECODED_BYTES_MAX: Final = 1024 * 1024
"""A larger batch is not searched for its last record, but sent as it is, as in Kafka."""
SEARCHED_BYTES_MAX: Final = 1024 * 1024
"""An `EarlierBatchSearch` reads at most this much, so it never finds a larger batch."""


class EndForm(Enum):
    """What a response has in place of a gap at the log's end."""

    MARKER = auto()
    """A commit marker of no producer at the gap's last offset, which is how Kafka's logs often end.

    librdkafka takes a response with neither a record nor a marker for a sign that it must fetch
    more bytes, and reports MSG_SIZE_TOO_LARGE at the eleventh. KafkaJS passes only a marker.
    """
    EMPTY = auto()
    """An empty batch at the gap's last offset.

    Our own client gets this, in all releases. To a backup or a mirror, a marker would say that
    compaction has removed nothing there, so that a record which it has copied was lost.
    """
    EARLIER_RECORDS = auto()
    """A stored batch from below the requested offset, and then the empty batch; or else nothing.

    kafka-python 2.0.2 and kafka-python-ng would run the user's deserializer on a marker. Version
    2.0.2 raises IndexError at an empty batch alone, and then skips the records of the same poll.
    Both drop records below their offset.
    """
    EARLIER_MARKER = auto()
    """A marker just below the requested offset, and then the empty batch.

    kafka-go returns a marker in the gap as a record. After a response without any record, it goes
    back to offset 1 and delivers all records again. It drops what lies below its offset.
    """


def end_form(version: int, isolation: int) -> EndForm:
    """Return the form that all clients can bear which send this version of Fetch and this level."""
    if version == 4 and isolation != READ_COMMITTED:
        return EndForm.EARLIER_RECORDS
    if 5 <= version <= 10:
        return EndForm.EARLIER_MARKER
    if version == 13:
        return EndForm.EMPTY
    return EndForm.MARKER


def gap_ending(form: EndForm, batches: Buffer, offset: int, end: int) -> bytes | None:
    """Return what to send instead of `batches`, or None if they are to be sent as they are.

    They were read at `offset`, and the consumer may read up to `end`. For `EARLIER_RECORDS`, the
    caller adds the result of an `EarlierBatchSearch`.
    """
    if form is EndForm.MARKER and _is_gap(batches, offset, end):
        last, _ = split_batches(batches)[-1]
        return _marker(last.last_offset, last.leader_epoch)
    if not is_one_empty_batch(batches):
        return None
    if form is EndForm.EARLIER_MARKER and offset:
        return _marker(offset - 1, parse_header(batches).leader_epoch) + bytes(batches)
    return bytes(batches)


def _is_gap(batches: Buffer, offset: int, end: int) -> bool:
    """Return whether `batches` reach `end`, and have no record from `offset` on.

    The first of them may have earlier records, if compaction has removed only its last ones.
    """
    if not len(batches):
        return False
    first = parse_header(batches)
    if first.records_count > max(0, offset - first.base_offset):
        return False  # They cannot all lie below `offset`. This decides nearly every Fetch.
    rest = batches[first.size :]
    if (len(rest) and not is_one_empty_batch(rest)) or end_of(batches) < end:
        return False
    if first.records_count > DECODED_RECORDS_MAX:
        return False
    try:
        records = iter_records(batches, max_bytes=DECODED_BYTES_MAX, errors="replace")
        return all(record.offset < offset for record in records)
    except KafkaError:
        return False


def is_emptied(replica: Replica) -> bool:
    """Return whether a compacted log is one gap from its start to its end. May raise WouldBlock."""
    start, end = replica.log_start_offset, replica.high_watermark
    if not replica.config.compacts or not replica.local_start_offset <= start < end:
        return False
    first = replica.read(start, HEADER_BYTES, end, at_least_one=False)
    return is_one_empty_batch(first) and end_of(first) >= end


def _marker(offset: int, leader_epoch: int) -> bytes:
    commit = EndTxnMarker(ControlType.COMMIT, 0)
    marker = build_end_txn_marker(commit, producer_id=-1, producer_epoch=-1, timestamp=NO_TIMESTAMP)
    stamp(marker, offset, leader_epoch)
    return bytes(marker)


class EarlierBatchSearch:
    """Looks on the broker's disk for the last batch of records that lies wholly below an offset.

    The consumer has most likely read that batch before, so its deserializer accepts the values.
    """

    def __init__(self, offset: int, max_bytes: int) -> None:
        self._offset = offset
        self._bytes_left = max(0, min(max_bytes, SEARCHED_BYTES_MAX))
        self._searched_from = offset
        self._read_up_to = offset
        self._batch: bytes | None = None

    def run(self, replica: Replica, end: int) -> bytes | None:
        """Return the nearest batch that the bytes suffice for, or None.

        The log must have only empty batches from the offset to `end`. After a WouldBlock, the next
        call continues where this one was.
        """
        start = replica.local_start_offset
        # Step backwards, twice as far each time, until a read has records.
        while self._batch is None and self._searched_from > start:
            step = max(1, self._offset - self._searched_from)
            read_from = max(start, self._searched_from - step)
            self._read(replica, read_from, end)
            self._searched_from = read_from
        # The last step may have passed over later batches.
        while self._batch is not None and start <= self._read_up_to < self._offset:
            self._read(replica, self._read_up_to, end)
        return self._batch

    def _read(self, replica: Replica, offset: int, end: int) -> None:
        # A read must end between two batches, which the consumer's offset need not be.
        batches = replica.read(offset, self._bytes_left, end, at_least_one=False)
        self._bytes_left -= len(batches)
        self._read_up_to = end_of(batches) if len(batches) else end
        for header, batch in reversed(split_batches(batches)):
            if header.records_count and not header.control:
                self._batch = bytes(batch)
                return


class SentEnds:
    """Remembers which connections have been offered the gap at the end of a partition."""

    def __init__(self) -> None:
        self._ends: OrderedDict[tuple[int, int], int] = OrderedDict()
        """The offset after the gap, by connection and Raft group, the least recently asked for
        first."""

    def is_repeat(self, connection: int, group: int, end: int) -> bool:
        """Note that a connection asks for the gap before `end`; True if it has before."""
        before = self._ends.pop((connection, group), None)
        self._ends[connection, group] = end
        if len(self._ends) > REMEMBERED_MAX:
            self._ends.popitem(last=False)
        return before == end
