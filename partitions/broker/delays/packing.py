"""Packs due records into batches for the target topic.

Records that are adjacent in the order of delivery share a batch if they were produced in one, and
keep that batch's codec. Consumers of a share group acquire whole batches, so they get the same
units of work as without the delay topic.
"""

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from partitions.broker.delays.batches import delivery_batch
from partitions.broker.delays.index import WaitingRecord
from partitions.protocol.records import HEADER_BYTES, Codec

_RECORD_BYTES: Final = 9
"""A record takes at most this many bytes in a batch, besides its key, value and headers."""
_STRONGER: Final = ((Codec.GZIP, None), (Codec.ZSTD, 9))
"""Codecs and levels to try on a batch that is too large, since its producer may have compressed
better than the broker's default. Higher levels would take seconds."""
_origin_of = attrgetter("origin")


class PackedBatch(NamedTuple):
    """Holds a batch for the target topic, whose timestamps and producer fields are not filled in
    yet."""

    offsets: list[int]
    """The batch's records have these offsets in the delay topic."""
    data: bytearray


def pack(records: Sequence[WaitingRecord], bytes_max: int) -> PackedBatch:
    """Pack the records into one batch with their original codec, or another if that exceeds
    `bytes_max`.

    The result may still be too large.
    """
    bodies = [each.body for each in records]
    data = delivery_batch(bodies, 0, records[0].codec)
    if len(data) > bytes_max:
        data = min(data, delivery_batch(bodies, 0), key=len)
    for codec, level in _STRONGER:
        if len(data) > bytes_max:
            data = min(data, delivery_batch(bodies, 0, codec, level), key=len)
    return PackedBatch([each.offset for each in records], data)


def pack_apart(records: Sequence[WaitingRecord], bytes_max: int) -> list[PackedBatch]:
    """Pack due records into batches for the target topic: one for each batch in which they were
    produced, split further if it exceeds `bytes_max`.

    Only a batch with a single record can still be too large.
    """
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
    """Return the first of the due `records`, as far as they came from at most `batches_max`
    producer batches.

    `has_more` means that further records are due, so the last batch may be incomplete. It is then
    left for the next delivery, unless it is the only one.
    """
    sizes = [len(list(group)) for _, group in groupby(records, _origin_of)]
    count = max(1, len(sizes) - 1) if has_more else len(sizes)
    return records[: sum(sizes[: min(count, batches_max)])]


def fitting(records: list[WaitingRecord], bytes_max: int) -> list[WaitingRecord]:
    """Return as many of the first records as fit into a batch of `bytes_max`, and at least one."""
    size = HEADER_BYTES
    for count, record in enumerate(records):
        size += len(record.body) + _RECORD_BYTES
        if size > bytes_max:
            return records[: max(1, count)]
    return records
