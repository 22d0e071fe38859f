"""Answers consumers that have only a gap left to read in a partition: offsets without records.

Such a consumer gets the gap's end at once, so that its position reaches the log's end. No single
form of that suits all clients, so the request's version and isolation level choose one (`EndForm`).

Some clients cannot pass the gap, and would ask for it again without a pause. So when a connection
asks again, the gap's end does not end the long poll. It is still added to the response, because
other clients ask again after they have dropped a response, or after a seek or a pause.
"""

from __future__ import annotations

from collections import OrderedDict
from enum import Enum, auto
from typing import Final

from partitions.api.data.fetch_target import READ_COMMITTED
from partitions.errors import KafkaError
from partitions.records import (
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    iter_records,
    parse_header,
    split_batches,
    stamp,
)
from partitions.records.header import NO_TIMESTAMP, end_of
from partitions.storage.empty_batches import is_one_empty_batch
from raftlog.types import Buffer

REMEMBERED_MAX: Final = 50_000
"""A broker remembers this many pairs of a connection and a partition, as many as fetch sessions may
have partitions."""
DECODED_RECORDS_MAX: Final = 1000
DECODED_BYTES_MAX: Final = 1024 * 1024
"""A larger batch is not searched for its last record, but sent as it is, as in Kafka."""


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
    EMPTY_ALONE = auto()
    """That batch, in a response that has no records of other partitions.

    kafka-python 2.0.2 and kafka-python-ng would run the user's deserializer on a marker. Version
    2.0.2 also raises IndexError at the empty batch, and then skips the records of the same poll.
    """
    EARLIER_MARKER = auto()
    """A marker just below the requested offset, and then the empty batch.

    kafka-go returns a marker in the gap as a record. After a response without any record, it goes
    back to offset 1 and delivers all records again. It drops what lies below its offset.
    """


def end_form(version: int, isolation: int) -> EndForm:
    """Return the form that all clients can bear which send this version of Fetch and this level."""
    if version == 4 and isolation != READ_COMMITTED:
        return EndForm.EMPTY_ALONE
    if 5 <= version <= 10:
        return EndForm.EARLIER_MARKER
    if version == 13:
        return EndForm.EMPTY
    return EndForm.MARKER


def gap_ending(form: EndForm, batches: Buffer, offset: int, end: int) -> bytes | None:
    """Return what to send instead of `batches`, or None if they are to be sent as they are.

    They were read at `offset`, and the consumer may read up to `end`.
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


def _marker(offset: int, leader_epoch: int) -> bytes:
    commit = EndTxnMarker(ControlType.COMMIT, 0)
    marker = build_end_txn_marker(commit, producer_id=-1, producer_epoch=-1, timestamp=NO_TIMESTAMP)
    stamp(marker, offset, leader_epoch)
    return bytes(marker)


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
