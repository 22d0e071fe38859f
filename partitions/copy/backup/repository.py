"""Reads and writes the objects of a backup: with retries, and checked against their keys."""

from __future__ import annotations

import sys
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from heapq import merge
from typing import Final, Protocol, TypeVar

from partitions.client import Network
from partitions.copy.backup import layout
from partitions.copy.backup.layout import BackupSegment, RecoveryPoint
from partitions.copy.backup.packed import PackedList, Scratch, batched
from partitions.copy.model import (
    BackupDamaged,
    BackupMissing,
    CopyError,
    CopyRefused,
    CopyUnavailable,
)
from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreStalled,
)

T = TypeVar("T")

AT_ONCE: Final = 16
"""Requests to the object store."""
PAUSES_S: Final = (0.2, 1.0, 3.0, 6.0)
"""Between the attempts of one request."""
DISCARD_PAUSE_S: Final = 600.0
"""After the store has not let a marker be removed, that is not tried for this long."""


class ObjectAccessDenied(CopyRefused):
    """The object store refuses a request."""


OnDenied = Callable[[str, ObjectAccessDenied], None]


class Objects(Protocol):
    """The operations of an `ObjectStore`, to be awaited. They raise ObjectStoreError."""

    async def put(self, key: str, data: bytes) -> None:
        """Write an object, durably."""

    async def get(self, key: str, length: int) -> bytes:
        """An object's first bytes."""

    async def list(self, folder: str, after: str) -> ObjectListing:
        """A page of the objects below a folder."""

    async def folders(self, folder: str) -> tuple[str, ...]:
        """List the names of the folders directly in a folder, in order."""

    async def delete(self, keys: Sequence[str]) -> None:
        """Remove objects."""


class Repository:
    """A backup's URL. Methods raise CopyError."""

    def __init__(
        self, objects: Objects, network: Network, new_scratch: Callable[[], Scratch] | None = None
    ) -> None:
        self.network = network
        self._objects = objects
        self._discards_from_s = 0.0
        self._new_scratch = new_scratch
        self._scratch_in_use: Callable[[], Scratch | None] = lambda: None

    def packed(self, kind: type[T], items: Iterable[T] = ()) -> PackedList[T]:
        """Return a list that may be as long as the history. All such lists share one scratch
        space, which is freed with the last of them."""
        scratch = self._scratch_in_use()
        if scratch is None and self._new_scratch is not None:
            scratch = self._new_scratch()
            self._scratch_in_use = weakref.ref(scratch)
        return PackedList(kind, items, scratch)

    async def _retrying(self, attempt: Callable[[], Awaitable[T]]) -> T:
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

    async def each(self, works: Iterable[Callable[[], Awaitable[T]]]) -> list[T]:
        """The results of several things, of which some are done at once. Raises the first error."""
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
        """Write an object. A locked bucket may refuse one that it has already."""
        try:
            await self._retrying(partial(self._objects.put, key, data))
        except CopyError as error:
            with suppress(ObjectStoreError):
                is_answer = not isinstance(error.__cause__, ObjectStoreStalled)
                if is_answer and await self._objects.get(key, len(data) + 1) == data:
                    return
            raise

    async def exists(self, key: str) -> bool:
        """Is there an object with this key?"""
        try:
            await self._retrying(partial(self._objects.get, key, 1))
        except BackupDamaged:
            return False
        return True

    async def mark_version(self) -> None:
        """Make earlier releases refuse this backup, because they do not know its rules."""
        try:
            await self.get(layout.VERSION_KEY, len(layout.VERSION_DATA))
        except BackupDamaged:
            await self.put(layout.VERSION_KEY, layout.VERSION_DATA)

    async def get(self, key: str, size_max: int) -> bytes:
        """An object whose key has its checksum."""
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
        """List all of them, in order."""
        while True:
            page = await self.page(folder, after)
            visit(page.objects)
            if not page.more:
                return
            after = page.objects[-1].key

    async def listed(self, folder: str) -> list[ObjectInfo]:
        """Return the objects of a folder that has few."""
        found: list[ObjectInfo] = []
        await self.each_page(folder, found.extend)
        return found

    async def folders(self, folder: str) -> tuple[str, ...]:
        """Return the names of the folders directly in a folder, in order."""
        return await self._retrying(partial(self._objects.folders, folder))

    async def delete(self, keys: Iterable[str], on_denied: OnDenied | None = None) -> None:
        """Remove objects. With `on_denied`, one that the store refuses to remove stops no other."""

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
        """Try to remove objects that do no harm if they stay. A writer needs no permission to
        delete."""
        if self.network.now_s() < self._discards_from_s:
            return
        try:
            for some in batched(keys, PAGE_OBJECTS_MAX):
                await self._objects.delete(some)
        except ObjectStoreError:
            self._discards_from_s = self.network.now_s() + DISCARD_PAUSE_S

    async def markers(self, first: int = 0) -> PackedList[str]:
        """Return the keys of the announcements and drafts, from the drafts of a cycle on."""
        found = self.packed(str)
        await self.each_page(
            layout.CYCLES,
            lambda page: found.extend([each.key for each in page if layout.is_marker(each.key)]),
            layout.announcement_key(first),
        )
        return found

    async def points(self, first: int = 0) -> PackedList[ObjectInfo]:
        """Return the recovery points from a cycle on, with pruned ones that are still there."""
        found = self.packed(ObjectInfo)
        await self.each_page(
            layout.nested(layout.POINTS) if first else layout.POINTS,
            lambda page: found.extend([each for each in page if layout.is_point(each.key)]),
            layout.cycle_prefix(layout.POINTS, first) if first else "",
        )
        return found

    async def newest_points(self, count: int) -> list[str]:
        """Return the keys of the last recovery points."""
        found = await self._newest_below(layout.nested(layout.POINTS), layout.POINT_LEVELS, count)
        return found if len(found) == count else await self._newest_by_time(count)

    async def _newest_by_time(self, count: int) -> list[str]:
        """Version 1 has its points in one folder, by time. This looks for the last page: back from
        now in growing steps, and then by bisection."""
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
        """Return the error for a URL without recovery points."""
        if await self.listed(layout.SOURCES):
            return BackupMissing(
                "the backup there is not finished: `quorate backup create` continues it"
            )
        return BackupMissing("there is no backup at this URL")

    async def point(self, key: str) -> RecoveryPoint:
        """A recovery point."""
        return layout.decode_point(key, await self.get(key, layout.POINT_BYTES_MAX))

    async def segments(
        self, folder: str, first: int = 0, *, only_nested: bool = False
    ) -> PackedList[BackupSegment]:
        """Return those of one copy of a partition, in order. Those that begin before `first` may
        be left out, and with `only_nested` those of version 1 are."""
        former, present, nested = (
            self.packed(BackupSegment),
            self.packed(BackupSegment),
            layout.nested(folder),
        )

        def visit(page: Sequence[ObjectInfo]) -> None:
            found = [segment for each in page if (segment := layout.segment_of(each))]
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
    """Yield the segments to read for a range of offsets, and a gap for each part that none has.
    Segments are in order, and overlap if several writers have made them."""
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
