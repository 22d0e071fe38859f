"""Makes batches of the records that are due.

Neighbours in the order of delivery share a batch if they came in one, and it has that batch's
codec. Consumers of a share group acquire whole batches, so they are served as without the delay
topic.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from partitions.delays.batches import delivery_batch
from partitions.delays.index import WaitingRecord
from partitions.records import HEADER_BYTES, Codec

_RECORD_BYTES: Final = 9
"""A batch needs at most so many bytes for a record besides its body."""
_STRONGER: Final = ((Codec.GZIP, None), (Codec.ZSTD, 9))
"""A producer may have compressed better than the broker does. Higher levels would take seconds."""
_origin_of = attrgetter("origin")


class PackedBatch(NamedTuple):
    """A batch that has no time and no producer yet."""

    offsets: list[int]
    """Its records have these offsets in the delay topic."""
    data: bytearray


def pack(records: Sequence[WaitingRecord], bytes_max: int) -> PackedBatch:
    """Make one batch. It gets another codec only if it would be too large otherwise."""
    bodies = [each.body for each in records]
    data = delivery_batch(bodies, 0, records[0].codec)
    if len(data) > bytes_max:
        data = min(data, delivery_batch(bodies, 0), key=len)
    for codec, level in _STRONGER:
        if len(data) > bytes_max:
            data = min(data, delivery_batch(bodies, 0, codec, level), key=len)
    return PackedBatch([each.offset for each in records], data)


def pack_apart(records: Sequence[WaitingRecord], bytes_max: int) -> list[PackedBatch]:
    """Make as many batches as the records came in. Only one of a single record can be too large."""
    groups = [list(group) for _, group in groupby(records, _origin_of)]
    return [batch for group in groups for batch in _pack_or_halve(group, bytes_max)]


def _pack_or_halve(records: Sequence[WaitingRecord], bytes_max: int) -> list[PackedBatch]:
    if len(records) == 1:
        return [pack(records, bytes_max)]
    data = delivery_batch([each.body for each in records], 0, records[0].codec)
    if len(data) <= bytes_max:
        return [PackedBatch([each.offset for each in records], data)]
    half = len(records) // 2
    return _pack_or_halve(records[:half], bytes_max) + _pack_or_halve(records[half:], bytes_max)


def whole_batches(
    records: list[WaitingRecord], batches_max: int, *, has_more: bool
) -> list[WaitingRecord]:
    """Return the records of the first batches. If more are due, the last batch may be incomplete,
    and is left for the next step unless it is the only one."""
    sizes = [len(list(group)) for _, group in groupby(records, _origin_of)]
    count = max(1, len(sizes) - 1) if has_more else len(sizes)
    return records[: sum(sizes[: min(count, batches_max)])]


def fitting(records: list[WaitingRecord], bytes_max: int) -> list[WaitingRecord]:
    """Return as many records as one batch of this size has space for, and at least one."""
    size = HEADER_BYTES
    for count, record in enumerate(records):
        size += len(record.body) + _RECORD_BYTES
        if size > bytes_max:
            return records[: max(1, count)]
    return records
