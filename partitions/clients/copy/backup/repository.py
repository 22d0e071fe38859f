"""Reads and writes the objects of a backup, with retries, and verifies them against the checksums
in their keys."""

import sys
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from heapq import merge
from typing import Final, Protocol

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.layout import BackupSegment, RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList, Scratch, batched
from partitions.clients.copy.model import (
    BackupDamaged,
    BackupMissing,
    CopyChunk,
    CopyError,
    CopyRefused,
    CopyUnavailable,
    TransactionPart,
)
from partitions.clients.kafka import Network
from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreStalled,
)

AT_ONCE: Final = 16
"""At most this many requests to the object store run concurrently."""
PAUSES_S: Final = (0.2, 1.0, 3.0, 6.0)
"""A failed request to the object store is retried after each of these pauses."""
DISCARD_PAUSE_S: Final = 600.0
"""After an optional deletion of a backup's leftover objects has failed, no further one is attempted
for this many seconds."""


class ObjectAccessDenied(CopyRefused):
    """The object store has denied a request, for example because the credentials lack a
    permission."""


OnDenied = Callable[[str, ObjectAccessDenied], None]


class Objects(Protocol):
    """The operations of an `ObjectStore` as coroutines. They raise ObjectStoreError."""

    async def put(self, key: str, data: bytes) -> None:
        """Write an object, durably."""

    async def get(self, key: str, length: int) -> bytes:
        """Return the first `length` bytes of an object."""

    async def list(self, folder: str, after: str) -> ObjectListing:
        """Return one page of the objects below a folder whose keys are greater than `after`."""

    async def folders(self, folder: str) -> tuple[str, ...]:
        """List the names of the folders directly in a folder, in order."""

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete the objects with these keys. A missing object is not an error."""


class Repository:
    """Gives access to the objects of the backup at one URL. Methods raise CopyError."""

    def __init__(
        self, objects: Objects, network: Network, new_scratch: Callable[[], Scratch] | None = None
    ) -> None:
        self.network = network
        self._objects = objects
        self._discards_from_s = 0.0
        self._new_scratch = new_scratch
        self._scratch_in_use: Callable[[], Scratch | None] = lambda: None

    def packed[T](self, kind: type[T], items: Iterable[T] = ()) -> PackedList[T]:
        """Create a list that stores `items` compressed, for lists that may be as long as the backup
        has objects.

        All such lists share one temporary storage for blocks outside memory, which is freed with
        the last of them.
        """
        scratch = self._scratch_in_use()
        if scratch is None and self._new_scratch is not None:
            scratch = self._new_scratch()
            self._scratch_in_use = weakref.ref(scratch)
        return PackedList(kind, items, scratch)

    async def _retrying[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        pauses = iter(PAUSES_S)
        while True:
            try:
                return await attempt()
            except ObjectMissing as error:
                raise BackupDamaged(str(error)) from error
            except ObjectStoreDenied as error:
                raise ObjectAccessDenied(str(error)) from error
            except ObjectStoreError as error:
                if (pause_s := next(pauses, None)) is None or isinstance(error, ObjectStoreStalled):
                    raise CopyUnavailable(str(error)) from error
            await self.network.sleep(pause_s)

    async def each[T](self, works: Iterable[Callable[[], Awaitable[T]]]) -> list[T]:
        """Run the coroutine functions, up to AT_ONCE concurrently, and return their results in
        order. Raises the first error."""
        waiting, done, errors = enumerate(works), dict[int, T](), list[CopyError]()

        async def serve() -> None:
            for number, work in waiting:
                try:
                    done[number] = await work()
                except CopyError as error:
                    errors.append(error)
                if errors:
                    return

        await self.network.gather([serve() for _ in range(AT_ONCE)])
        if errors:
            raise errors[0]
        return [done[number] for number in range(len(done))]

    async def put(self, key: str, data: bytes) -> None:
        """Write an object. A failure is ignored if the object exists with this content, because a
        bucket with object lock may refuse to overwrite it."""
        try:
            await self._retrying(partial(self._objects.put, key, data))
        except CopyError as error:
            with suppress(ObjectStoreError):
                is_answer = not isinstance(error.__cause__, ObjectStoreStalled)
                if is_answer and await self._objects.get(key, len(data) + 1) == data:
                    return
            raise

    async def exists(self, key: str) -> bool:
        """Return whether the backup has an object with this key."""
        try:
            await self._retrying(partial(self._objects.get, key, 1))
        except BackupDamaged:
            return False
        return True

    async def mark_version(self) -> None:
        """Store the object that marks the backup as format version 2, unless it exists. Older
        releases that only know version 1 then refuse the backup, instead of breaking rules that
        they do not know."""
        try:
            await self.get(layout.VERSION_KEY, len(layout.VERSION_DATA))
        except BackupDamaged:
            await self.put(layout.VERSION_KEY, layout.VERSION_DATA)

    async def get(self, key: str, size_max: int) -> bytes:
        """Read an object, and verify it against the checksum in its key. Raises BackupDamaged if it
        is missing or corrupt."""
        data = await self._retrying(partial(self._objects.get, key, size_max + 1))
        if not layout.is_intact(key, data):
            raise BackupDamaged(f"the object {key} is damaged: its checksum is wrong")
        return data

    async def page(self, folder: str, after: str) -> ObjectListing:
        """List the first objects below a folder whose keys are greater than `after`."""
        return await self._retrying(partial(self._objects.list, folder, after))

    async def each_page(
        self, folder: str, visit: Callable[[Sequence[ObjectInfo]], None], after: str = ""
    ) -> None:
        """Call `visit` with each page of the objects below a folder, in key order, starting after
        the key `after`."""
        while True:
            page = await self.page(folder, after)
            visit(page.objects)
            if not page.more:
                return
            after = page.objects[-1].key

    async def listed(self, folder: str) -> list[ObjectInfo]:
        """Return all objects below a folder as one list. Use it only for small folders."""
        found: list[ObjectInfo] = []
        await self.each_page(folder, found.extend)
        return found

    async def folders(self, folder: str) -> tuple[str, ...]:
        """Return the names of the folders directly in a folder, in order."""
        return await self._retrying(partial(self._objects.folders, folder))

    async def delete(self, keys: Iterable[str], on_denied: OnDenied | None = None) -> None:
        """Delete objects. If `on_denied` is given, it is called for each denied key, and the other
        keys are still deleted."""

        async def delete_one(key: str, on_denied: OnDenied) -> None:
            try:
                await self._retrying(partial(self._objects.delete, [key]))
            except ObjectAccessDenied as error:
                on_denied(key, error)

        for some in batched(keys, PAGE_OBJECTS_MAX):
            try:
                await self._retrying(partial(self._objects.delete, some))
            except ObjectAccessDenied:
                if on_denied is None:
                    raise
                await self.each(partial(delete_one, key, on_denied) for key in some)

    async def discard(self, keys: Iterable[str]) -> None:
        """Try to delete objects that do no harm if they stay. Errors are ignored, so that a backup
        writer needs no permission to delete."""
        if self.network.now_s() < self._discards_from_s:
            return
        try:
            for some in batched(keys, PAGE_OBJECTS_MAX):
                await self._objects.delete(some)
        except ObjectStoreError:
            self._discards_from_s = self.network.now_s() + DISCARD_PAUSE_S

    async def markers(self, first: int = 0) -> PackedList[str]:
        """List the keys of the temporary objects that backup cycles write while they run: an
        announcement of the cycle, and a draft of its recovery point. The listing begins after the
        announcement of cycle number `first`."""
        found = self.packed(str)
        await self.each_page(
            layout.CYCLES,
            lambda page: found.extend([each.key for each in page if layout.is_marker(each.key)]),
            layout.announcement_key(first),
        )
        return found

    async def points(self, first: int = 0) -> PackedList[ObjectInfo]:
        """List the objects of the recovery points that backup cycle number `first` and later cycles
        have written. That includes points that a prune has declared removable, but has not deleted
        yet."""
        found = self.packed(ObjectInfo)
        await self.each_page(
            layout.nested(layout.POINTS) if first else layout.POINTS,
            lambda page: found.extend([each for each in page if layout.is_point(each.key)]),
            layout.cycle_prefix(layout.POINTS, first) if first else "",
        )
        return found

    async def newest_points(self, count: int) -> list[str]:
        """Return the keys of the newest `count` recovery points, oldest first."""
        found = await self._newest_below(layout.nested(layout.POINTS), layout.POINT_LEVELS, count)
        return found if len(found) == count else await self._newest_by_time(count)

    async def _newest_by_time(self, count: int) -> list[str]:
        """Find the newest recovery points of a backup in format version 1, without listing all of
        them.

        That version keeps its points in one folder, ordered by time. The search for the last page
        goes back from now in growing steps, and then bisects.
        """
        page = await self.page(layout.POINTS, "")
        keys = _point_keys(page.objects)
        if len(keys) > 1:
            low_ms, high_ms = layout.time_of(keys[0]), self.network.wall_ms()
            step_ms = half_page_ms = max(1, (layout.time_of(keys[-1]) - low_ms) // 2)
            while page.more and high_ms - low_ms > half_page_ms:
                time_ms, step_ms = max(high_ms - step_ms, (low_ms + high_ms) // 2), 4 * step_ms
                later = await self.page(layout.POINTS, f"{layout.POINTS}/{time_ms:015}")
                if len(_point_keys(later.objects)) >= count:
                    page, low_ms = later, time_ms
                else:
                    high_ms = time_ms
        newest = deque(_point_keys(page.objects), maxlen=min(count, sys.maxsize))
        while page.more:
            page = await self.page(layout.POINTS, page.objects[-1].key)
            newest.extend(_point_keys(page.objects))
        return list(newest)

    async def _newest_below(self, folder: str, levels: int, count: int) -> list[str]:
        if not levels:
            return _point_keys(await self.listed(folder))[-count:]
        found: list[str] = []
        for name in reversed(await self.folders(folder)):
            found[:0] = await self._newest_below(f"{folder}/{name}", levels - 1, count - len(found))
            if len(found) == count:
                break
        return found

    async def why_empty(self) -> BackupMissing:
        """Return the error for a backup URL without recovery points. It says whether a backup was
        begun there and not finished, or none exists."""
        if await self.listed(layout.SOURCES):
            return BackupMissing(
                "the backup there is not finished: `quorate backup create` continues it"
            )
        return BackupMissing("there is no backup at this URL")

    async def point(self, key: str) -> RecoveryPoint:
        """Read and validate the recovery point with this key. Raises BackupDamaged if it is missing
        or corrupt."""
        return layout.decode_point(key, await self.get(key, layout.POINT_BYTES_MAX))

    async def put_segment(self, folder: str, chunk: CopyChunk) -> None:
        """Store a chunk. Its transactions go first, so that no segment is without them."""
        key = layout.segment_key(folder, chunk)
        if chunk.parts:
            parts = layout.SegmentParts(layout.VERSION, list(chunk.parts))
            await self.put(layout.parts_key(key), layout.encode(parts))
        await self.put(key, chunk.batches)

    async def parts(self, segment: BackupSegment) -> list[TransactionPart]:
        """Read the transactions of a segment that `has_parts`. Raises BackupDamaged. The checksum
        in the key is the segment's, so gzip's own has to do."""
        key = layout.parts_key(segment.key)
        data = await self._retrying(partial(self._objects.get, key, layout.POINT_BYTES_MAX))
        return layout.decode(key, data, layout.SegmentParts).parts

    async def segments(
        self, folder: str, first: int = 0, *, only_nested: bool = False
    ) -> PackedList[BackupSegment]:
        """List the stored segments in `folder`, which holds one copy of a partition, ordered by
        their first offset.

        Segments that begin before offset `first` may be omitted. With `only_nested`, only the
        subfolder of backup format version 2 is listed, which omits segments written in version 1.
        """
        former, present, nested = (
            self.packed(BackupSegment),
            self.packed(BackupSegment),
            layout.nested(folder),
        )

        last_key = ""

        def visit(page: Sequence[ObjectInfo]) -> None:
            nonlocal last_key
            found = []
            for listed in page:
                if segment := layout.segment_of(listed):
                    has_parts = last_key == layout.parts_key(listed.key)
                    found.append(segment._replace(has_parts=True) if has_parts else segment)
                last_key = listed.key
            former.extend([each for each in found if each.key < nested])
            present.extend([each for each in found if each.key > nested])

        if only_nested:
            await self.each_page(nested, visit, layout.segment_prefix(folder, first))
        else:
            await self.each_page(folder, visit, f"{folder}/{first:020}" if first else "")
        return (
            self.packed(BackupSegment, merge(former, present))
            if former and present
            else former or present
        )


def _point_keys(objects: Iterable[ObjectInfo]) -> list[str]:
    return [each.key for each in objects if layout.is_point(each.key)]


def cover(segments: Iterable[BackupSegment], start: int, end: int) -> Iterator[BackupSegment]:
    """Yield the segments to read for a range of offsets, and a gap (a segment without a key) for
    each missing part.

    `segments` must be ordered by their first offset. They overlap if several writers made them, and
    then the one that reaches furthest is chosen.
    """
    waiting, at = iter(segments), start
    following = next(waiting, None)
    while at < end:
        best = None
        while following is not None and following.start <= at:
            if following.end > (best.end if best else at):
                best = following
            following = next(waiting, None)
        best = best or BackupSegment(at, min(end, following.start) if following else end)
        yield best
        at = best.end


def gaps(segments: Iterable[BackupSegment], start: int, end: int) -> list[tuple[int, int]]:
    """Return the parts of a range of offsets that no segment has."""
    return [(each.start, each.end) for each in cover(segments, start, end) if not each.key]
