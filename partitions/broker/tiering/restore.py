"""Carries out `quorate topic restore` on a partition's leader: copies the segments of a source
partition within the object store, and adds the copies to the log's list of remote segments.

The log was created at the end of the restored offsets, and that list shows how far the work is. So
a new leader goes on from there. A copy's key depends on its source alone: whoever writes it,
however late, writes the same bytes. The source is only read. A copy is added to the list only after
all its bytes were read back and checked.
"""

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from typing import Final

from metadata.cluster.decisions.tiering import is_tiered
from metadata.cluster.settings.tiering import RESTORE_FROM, RESTORE_OFFSETS, restored_offsets
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.index import CHUNK_BYTES, RemoteIndex, chunks_of
from partitions.broker.storage.remote.manifest import (
    HEADS,
    RemoteManifest,
    parse_head,
    read_manifest,
)
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.tiering.checks import ObjectDamaged, check_chunks, checked_index
from partitions.broker.tiering.job_context import JobContext
from partitions.object_stores.seam import (
    ObjectMissing,
    ObjectStore,
    ObjectStoreError,
    ObjectStoreUnavailable,
    page_of,
)
from raftlog.tasks import Call, run

AT_ONCE: Final = 3
"""A restore from tiered storage copies this many segments of one partition at the same time."""
CHUNKS_PER_READ: Final = 4
TERM: Final = 0
"""An object's key has the Raft term of the leader that uploaded it. Objects that a restore has
copied get this term instead. No leader has it, so they never collide with an upload."""


async def waiting_restore(context: JobContext, folder: str) -> str:
    """Return the name of a topic whose restore still copies from `folder`, a topic's or a
    partition's; "" if there is none. Raises ObjectStoreError.

    A restored partition gets its first manifest only when all its copies are done, so a missing
    manifest shows an unfinished restore.
    """
    if not await Call[bool](context.catch_up):
        raise ObjectStoreUnavailable(
            "no controller responds, so it is unknown whether a topic that is being restored "
            "still needs this partition's objects"
        )
    image, (cluster, topic_id, *partition) = context.image(), folder.split("/")
    for own_id in sorted(image.remote_topics.keys() & image.topics.keys()):
        name = image.topics[own_id].name
        settings = image.topic_config(name)
        if settings.get(RESTORE_FROM) != f"{cluster}/{topic_id}" or not is_tiered(settings):
            continue
        count = len(restored_offsets(settings.get(RESTORE_OFFSETS, "")))
        for number in range(min(count, len(image.topics[own_id].partitions))):
            if partition in ([], [str(number)]):
                prefix = f"{cluster}/{own_id.hex()}/{number}"
                keys, _ = await page_of(context.store, prefix, f"{prefix}/{HEADS}")
                if not any(map(parse_head, keys)):
                    return name
    return ""


class TieredRestore:
    """Restores one partition from tiered storage, by copying the source partition's remote segments
    into its own folder. An instance serves one term of the partition's leader."""

    def __init__(
        self, replica: PartitionReplica, prefix: str, store: ObjectStore, wall_ms: Callable[[], int]
    ) -> None:
        self._wall_ms = wall_ms
        self._replica = replica
        self._prefix = prefix
        self._store = store
        self._source = f"{replica.config.remote_log_restore_from}/{replica.partition}"
        self._segments: tuple[RemoteSegment, ...] | None = None
        self._unchecked: dict[RemoteSegment, range] = {}
        """A restore copies segments within the object store, and then reads each copy back. This
        maps each copied segment to the numbers of the copy's 1 MiB chunks that are not verified
        yet."""
        self._damaged: dict[RemoteSegment, range] = {}
        """The bad 1 MiB chunks of each segment whose last copy was damaged. They are verified in
        the original before it is copied again."""

    async def copy_next(self) -> list[RemoteSegment]:
        """Copy and verify the source partition's next few segments. Return the copies up to the
        first that has failed, which the caller adds to the log's remote segments. Raises
        ObjectStoreError."""
        try:
            sources = await self._next()
            self._unchecked = {s: at for s, at in self._unchecked.items() if s in sources}
            self._damaged = {s: at for s, at in self._damaged.items() if s in sources}
            copies = [each._replace(prefix=self._prefix, term=TERM) for each in sources]
            count = await Call[int](partial(self._copy_all, sources, copies))
        except ObjectMissing as error:
            self._segments = None
            raise ObjectMissing(
                f"the restore cannot continue: {error}. `quorate topic trim` gives up the records "
                "before an offset"
            ) from None
        now_ms = self._wall_ms()  # A restore is a new arrival.
        return [each._replace(latest_ms=max(each.latest_ms, now_ms)) for each in copies[:count]]

    async def _next(self) -> list[RemoteSegment]:
        if self._segments is None:
            manifest = await Call[RemoteManifest](partial(read_manifest, self._store, self._source))
            self._segments = manifest.segments
        log = self._replica.log
        offset, end = max(log.tier.end, log.log_start_offset), log.tier.restored_end
        first = bisect_right(self._segments, offset, key=lambda segment: segment.end)
        found = [each for each in self._segments[first : first + AT_ONCE] if each.end <= end]
        if offset < end and (not found or found[0].base > offset):
            last = (found[0].base if found else end) - 1
            raise ObjectMissing(f"{self._source} does not have the offsets {offset} to {last}")
        return found

    def _copy_all(
        self,
        sources: list[RemoteSegment],
        copies: list[RemoteSegment],
        done: Callable[[int | ObjectStoreError], None],
    ) -> None:
        """Copy segments concurrently. `done` gets the number of copies before the first failure, so
        that the records before a bad object can be read; or the error, if the very first has
        failed."""
        results: dict[int, ObjectStoreError | None] = {}

        def copied(at: int, result: ObjectStoreError | None) -> None:
            results[at] = result
            if len(results) == len(sources):
                failed = [number for number, error in results.items() if error is not None]
                done(results[0] or min(failed, default=len(sources)))

        for at, (source, copy) in enumerate(zip(sources, copies, strict=True)):
            run(self._copy(source, copy), partial(copied, at), ObjectStoreError)
        if not sources:
            done(0)

    async def _copy(self, source: RemoteSegment, copy: RemoteSegment) -> None:
        """Copy and check one segment, or go on where an earlier attempt has failed."""
        try:
            if source in self._damaged:
                await self._check(source, await self._index_of(source), self._damaged[source])
                del self._damaged[source]
            if source not in self._unchecked:
                await Call[None](partial(self._store.copy, source.data_key, copy.data_key))
                await Call[None](partial(self._store.copy, source.index_key, copy.index_key))
                self._unchecked[source] = range(chunks_of(source.size))
            index = await self._index_of(copy)
            while chunks := self._unchecked[source]:
                await self._check(copy, index, chunks[:CHUNKS_PER_READ])
                self._unchecked[source] = chunks[CHUNKS_PER_READ:]
        except (ObjectMissing, ObjectDamaged) as error:
            self._unchecked.pop(source, None)
            if isinstance(error, ObjectDamaged):
                self._damaged[source] = error.chunks
            raise ObjectMissing(f"{error}, for the offsets before {source.end}") from None

    async def _index_of(self, segment: RemoteSegment) -> RemoteIndex:
        return checked_index(segment, await self._read(segment.index_key, 0, segment.index_size))

    async def _check(self, segment: RemoteSegment, index: RemoteIndex, chunks: range) -> None:
        if chunks:
            start, end = chunks.start * CHUNK_BYTES, min(chunks.stop * CHUNK_BYTES, segment.size)
            data = await self._read(segment.data_key, start, end - start)
            check_chunks(segment, index, chunks, data)

    async def _read(self, key: str, position: int, length: int) -> bytes:
        return await Call[bytes](partial(self._store.get, key, position, length, background=True))
