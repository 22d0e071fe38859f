"""Reads and writes the objects of a backup: with retries, and checked against their keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, Protocol, TypeVar

from partitions.client import Network
from partitions.copy.backup import layout
from partitions.copy.backup.layout import Point, Segment
from partitions.copy.model import CopyError, Damaged, Missing, Refused, Unavailable, pages
from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    Listing,
    ObjectInfo,
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreError,
)

T = TypeVar("T")

AT_ONCE: Final = 16
"""Requests to the object store."""
PAUSES_S: Final = (0.2, 1.0, 3.0, 6.0)
"""Between the attempts of one request."""


class Objects(Protocol):
    """The operations of an `ObjectStore`, to be awaited. They raise ObjectStoreError."""

    async def put(self, key: str, data: bytes) -> None:
        """Write an object, durably."""

    async def get(self, key: str, length: int) -> bytes:
        """An object's first bytes."""

    async def list(self, folder: str, after: str) -> Listing:
        """A page of the objects below a folder."""

    async def delete(self, keys: Sequence[str]) -> None:
        """Remove objects."""


class Repository:
    """A backup's URL. Methods raise CopyError."""

    def __init__(self, objects: Objects, network: Network) -> None:
        self.network = network
        self._objects = objects

    async def _retrying(self, attempt: Callable[[], Awaitable[T]]) -> T:
        pauses = iter(PAUSES_S)
        while True:
            try:
                return await attempt()
            except ObjectMissing as error:
                raise Damaged(str(error)) from error
            except ObjectStoreDenied as error:
                raise Refused(str(error)) from error
            except ObjectStoreError as error:
                if (pause_s := next(pauses, None)) is None:
                    raise Unavailable(str(error)) from error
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
        """Write an object."""
        await self._retrying(partial(self._objects.put, key, data))

    async def get(self, key: str, size_max: int) -> bytes:
        """An object whose key has its checksum."""
        data = await self._retrying(partial(self._objects.get, key, size_max + 1))
        if not layout.is_intact(key, data):
            raise Damaged(f"the object {key} is damaged: its checksum is wrong")
        return data

    async def listed(self, folder: str, after: str = "") -> list[ObjectInfo]:
        """The objects below a folder whose keys are greater than `after`, in order."""
        found: list[ObjectInfo] = []
        while True:
            page = await self._retrying(partial(self._objects.list, folder, after))
            found += page.objects
            if not page.more:
                return found
            after = found[-1].key

    async def delete(self, keys: Iterable[str]) -> None:
        """Remove objects."""
        for some in pages(keys, PAGE_OBJECTS_MAX):
            await self._retrying(partial(self._objects.delete, some))

    async def points(self, after: str = "") -> list[str]:
        """The keys of the recovery points, the oldest first."""
        listed = await self.listed(layout.POINTS, after)
        return [each.key for each in listed if layout.time_of(each.key) is not None]

    async def required_points(self) -> list[str]:
        """The same; Missing if there is none."""
        if points := await self.points():
            return points
        if await self.listed(layout.SOURCES):
            raise Missing("the backup there is not finished: `quorate backup create` continues it")
        raise Missing("there is no backup at this URL")

    async def point(self, key: str) -> Point:
        """A recovery point."""
        return layout.decode_point(key, await self.get(key, layout.POINT_BYTES_MAX))

    async def segments(self, folder: str, first: int = 0) -> list[Segment]:
        """Those of one copy of a partition that begin at `first` or later."""
        listed = await self.listed(folder, f"{folder}/{first:020}" if first else "")
        return [segment for each in listed if (segment := layout.segment_of(each))]


def cover(
    segments: Sequence[Segment], start: int, end: int
) -> tuple[list[Segment], list[tuple[int, int]]]:
    """The segments to read for a range of offsets, and the parts of it that none has. Segments are
    in order, and overlap if several writers have made them."""
    chosen, missing = list[Segment](), list[tuple[int, int]]()
    at, number = start, 0
    while at < end:
        best = None
        while number < len(segments) and segments[number].start <= at:
            if segments[number].end > (best.end if best else at):
                best = segments[number]
            number += 1
        if best is None:
            following = min(end, segments[number].start) if number < len(segments) else end
            missing.append((at, following))
            at = following
        else:
            chosen.append(best)
            at = best.end
    return chosen, missing
