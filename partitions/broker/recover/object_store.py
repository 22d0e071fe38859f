"""Takes the batches that a damaged partition lacks from object storage."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from partitions.broker.recover.batches import IntactBatch
from partitions.broker.recover.damaged_log import OffsetGap, Remains
from partitions.broker.storage.remote.index import CHUNK_BYTES, RemoteIndex, chunks_of
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.object_stores.seam import ObjectStoreDenied, ObjectStoreError
from partitions.protocol.records.header import HEADER_BYTES, parse_header
from raftlog.errors import Misconfigured


def _no_store(key: str, position: int, length: int) -> bytes:
    raise ObjectStoreDenied(
        "there is no object store configured from which tiered segments could be read"
    )


class Bucket(NamedTuple):
    """Blocking access to the cluster's object store, from which the repair of a damaged partition
    fetches intact copies of its batches."""

    get: Callable[[str, int, int], bytes] = _no_store
    """`get(key, position, length)` reads a range of an object. It blocks, and raises
    ObjectStoreError."""
    may_fail: bool = False
    """If this is true, the repair of a damaged partition continues when the object store fails, and
    the records that it could not fetch are lost. Otherwise the repair is refused."""


NO_BUCKET = Bucket()


class FetchedRange(NamedTuple):
    """The repair of a damaged partition took the batches of the offsets `base` to `end` - 1 from
    the object `key` in tiered storage."""

    base: int
    end: int
    key: str


def filled(
    items: Iterator[IntactBatch | OffsetGap], remains: Remains, bucket: Bucket
) -> Iterator[IntactBatch | OffsetGap | FetchedRange]:
    """Yield `items`, with the gaps filled by batches from the object store where it has them.

    Each run of fetched batches is followed by its `FetchedRange`. Raises Misconfigured if the
    object store fails, unless `bucket.may_fail`.
    """
    for item in items:
        if isinstance(item, OffsetGap) and item.base < item.end:
            yield from _fill(item, remains, bucket)
        else:
            yield item


def _fill(
    gap: OffsetGap, remains: Remains, bucket: Bucket
) -> Iterator[IntactBatch | OffsetGap | FetchedRange]:
    offset = gap.base
    for segment in remains.remote(gap.base, gap.end):
        if segment.end <= offset:
            continue
        if offset < segment.base:
            yield OffsetGap(offset, segment.base, ())
        begin = offset = max(offset, segment.base)
        try:
            for batch in _batches(segment, offset, gap.end, bucket):
                offset = batch.header.next_offset
                yield batch
            offset = min(segment.end, gap.end)
        except (ObjectStoreError, ValueError) as error:
            if not bucket.may_fail:
                raise Misconfigured(
                    f"offsets {offset} to {min(segment.end, gap.end) - 1} are damaged here, and "
                    f"their copy {segment.data_key} cannot be read: {error}. Give the broker's "
                    "file with --config, for the store's settings. If the copy is lost too, add "
                    "--accept-missing-objects"
                ) from error
        if begin < offset:
            yield FetchedRange(begin, offset, segment.data_key)
    if offset < gap.end:
        yield gap if offset == gap.base else OffsetGap(offset, gap.end, ())


def _batches(segment: RemoteSegment, base: int, end: int, bucket: Bucket) -> Iterator[IntactBatch]:
    """Yield the batches of a segment in tiered storage, from offset `base` up to `end`. The
    segment's index is verified against the checksum in `segment`, and each downloaded block against
    the checksums in that index."""
    index = RemoteIndex(segment, bucket.get(segment.index_key, 0, segment.index_size))
    first, skipped = divmod(index.points.floor_offset(base - segment.base).position, CHUNK_BYTES)
    data = b""
    for number in range(first, chunks_of(segment.size)):
        chunk = bucket.get(segment.data_key, number * CHUNK_BYTES, CHUNK_BYTES)
        if not index.has_chunk(number, chunk):
            raise ValueError(f"the object's checksum is wrong after byte {number * CHUNK_BYTES}")
        data, at, skipped = data + chunk[skipped:], 0, 0
        while at + HEADER_BYTES <= len(data):
            header = parse_header(data, at)
            if header.base_offset >= end:
                return
            if at + header.size > len(data):
                break
            if header.base_offset >= base:
                yield IntactBatch(header, data[at : at + header.size])
            at += header.size
        data = data[at:]
