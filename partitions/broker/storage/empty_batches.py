"""Removes batches without records from what readers get.

Such a batch stands for offsets whose records a restore or a mirror did not copy, a recovery has
lost, or a compaction has removed. Kafka's logs rarely have one, and clients handle them badly:

- KafkaJS only advances by records, so it never passes a response that has none.
- kafka-python 2.0.2 raises an exception at such a response.
- kafka-go takes whatever follows two of them in a row for a record.
- Sarama 1.38 continues after such a batch's first offset, instead of its last.
- aiokafka and kafka-python 3 raise an exception at one that was a transaction's marker.

All clients accept offsets that are simply missing between batches. So an empty batch only remains
at the end of a read, where it tells how far the log has been read.
"""

from struct import Struct

from partitions.protocol.records import HEADER_BYTES, build_batch, parse_header, stamp
from partitions.protocol.records.header import LENGTH_PREFIX_BYTES, NO_TIMESTAMP
from raftlog.types import Buffer

_LENGTH_AND_COUNT = Struct(">8xi45xi").unpack_from
"""Unpacks a batch's length and number of records. A copy of a topic with transactions may have an
empty batch after every other one, so parsing whole headers would slow down all its reads."""


def condensed(batches: memoryview) -> bytes:
    """Return `batches` without the empty ones, except at the end.

    An empty last batch is replaced by one that has no producer, and spans only its last offset. So
    a result without records `is_one_empty_batch`.
    """
    kept: list[Buffer] = []
    position = last_position = kept_from = 0
    size = len(batches)
    while position < size:
        length, count = _LENGTH_AND_COUNT(batches, position)
        last_position = position
        position += LENGTH_PREFIX_BYTES + length
        if not count:
            kept.append(batches[kept_from:last_position])
            kept_from = position
    kept.append(batches[kept_from:])
    last = parse_header(batches, last_position)
    if not last.records_count:
        empty = build_batch([], base_timestamp=NO_TIMESTAMP, last_offset_delta=0)
        stamp(empty, last.last_offset, last.leader_epoch)
        kept.append(empty)
    return b"".join(kept)


def is_one_empty_batch(batches: Buffer) -> bool:
    """Return whether `batches` are nothing but the header of one batch."""
    return len(batches) == HEADER_BYTES
