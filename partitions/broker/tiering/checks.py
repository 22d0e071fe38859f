"""Checks that the objects of uploaded segments have the sizes, or the checksums, that were recorded
at their upload."""

from functools import partial

from partitions.broker.storage.remote.index import CHUNK_BYTES, RemoteIndex
from partitions.broker.storage.remote.segments import RemoteList, RemoteSegment
from partitions.object_stores.seam import (
    ObjectListing,
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
)
from raftlog.tasks import Call


class ObjectDamaged(ObjectStoreError):
    """An object has other bytes than were uploaded."""

    def __init__(self, key: str, reason: str, chunks: range) -> None:
        super().__init__(f"the object {key} is damaged: {reason}")
        self.chunks = chunks
        """The number of the one chunk (of 1 MiB) whose checksum is wrong; empty for a damaged
        index."""


async def fault_of(store: ObjectStore, segment: RemoteSegment) -> str:
    """Return a message if one of the segment's two objects is missing or has the wrong size, and ""
    otherwise. Raises ObjectStoreError."""
    for key, size in ((segment.data_key, segment.size), (segment.index_key, segment.index_size)):
        try:
            # Ask for two bytes from the last one on: only an object of the right size returns one.
            last = await Call[bytes](partial(store.get, key, max(0, size - 1), 2, background=True))
        except ObjectMissing as error:
            return str(error)
        if len(last) != min(1, size):
            return f"the object {key} is damaged: it does not have {size} bytes"
    return ""


async def compare_page(
    store: ObjectStore, named: RemoteList, first: RemoteSegment
) -> tuple[list[RemoteSegment], int]:
    """List one page of the objects in a partition's folder, from the segment `first` on, and
    compare it with `named`, the remote segments that the partition's log expects there.

    Return the segments whose objects are not listed with the expected sizes, which the caller must
    check with `fault_of`, and the offset up to which `named` was compared.
    """
    after = f"{first.prefix}/{first.base:020d}"
    page = await Call[ObjectListing](partial(store.list, first.prefix, after))
    sizes = {each.key: each.size for each in page.objects}
    doubtful, end = [], first.end
    for segment in named.since(first.base):
        if page.more and segment.data_key > page.objects[-1].key and segment != first:
            break
        found = sizes.get(segment.data_key), sizes.get(segment.index_key)
        if found != (segment.size, segment.index_size):
            doubtful.append(segment)
        end = segment.end
    return doubtful, end


def checked_index(segment: RemoteSegment, data: bytes) -> RemoteIndex:
    """Decode a segment's index. Raises ObjectDamaged."""
    try:
        return RemoteIndex(segment, data)
    except ValueError as error:
        raise ObjectDamaged(segment.index_key, str(error), range(0)) from None


def check_chunks(segment: RemoteSegment, index: RemoteIndex, chunks: range, data: bytes) -> None:
    """Verify downloaded parts of a remote segment. `data` has the 1 MiB chunks with the numbers
    `chunks`; raise ObjectDamaged unless each has the checksum that `index` records for it."""
    for at, number in enumerate(chunks):
        if not index.has_chunk(number, data[at * CHUNK_BYTES : (at + 1) * CHUNK_BYTES]):
            reason = f"the checksum of the bytes from {number * CHUNK_BYTES} on is wrong"
            raise ObjectDamaged(segment.data_key, reason, range(number, number + 1))
