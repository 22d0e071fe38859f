"""Finds and reads the recovery points of a backup that have not been pruned."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable
from functools import partial
from itertools import pairwise
from typing import Final
from weakref import WeakValueDictionary

from msgspec.structs import asdict

from metadata.input.dates import iso
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList, batched
from partitions.clients.copy.backup.repository import AT_ONCE, Repository
from partitions.clients.copy.model import BackupDamaged
from partitions.clients.copy.phases import Phase

CLOCK_ERROR_MS: Final = 15 * 60_000
"""If clocks differ by more than this, one of them counts as wrong."""
READING: Final = "reading recovery points"
"""The name of the phase in which a command runs `each_point`."""
SAMPLES: Final = 128
"""A search for a former setting reads about this many recovery points, and more around changes."""


async def point_keys(repository: Repository, limit: int = 0) -> PackedList[str]:
    """Return the keys of the newest `limit` recovery points, or of all if it is 0, oldest first.

    Raises BackupMissing if there is none.
    """
    oldest = (await DecisionLog(repository).read()).oldest_point
    keys: Iterable[str]
    if limit:
        keys = await repository.newest_points(limit)
    else:
        keys = (each.key for each in await repository.points())
    if found := repository.packed(str, (key for key in keys if key >= oldest)):
        return found
    raise await repository.why_empty()


def index_at(keys: Iterable[str], time_ms: int) -> int:
    """Return the index of the latest recovery point that was taken at or before `time_ms`, or -1.

    The times come from the writers' clocks, so they need not be in the order of the keys.
    """
    timed = ((layout.time_of(key), index) for index, key in enumerate(keys))
    return max((each for each in timed if each[0] <= time_ms), default=(0, -1))[1]


async def point_or_damage(repository: Repository, key: str) -> RecoveryPoint | BackupDamaged:
    """Read a recovery point. If it is missing or damaged, return the error instead of raising
    it."""
    return _decode(key, await _download(repository, key))


async def _download(repository: Repository, key: str) -> bytes | BackupDamaged:
    try:
        return await repository.get(key, layout.POINT_BYTES_MAX)
    except BackupDamaged as error:
        return BackupDamaged(str(error))


def _decode(key: str, data: bytes | BackupDamaged) -> RecoveryPoint | BackupDamaged:
    if isinstance(data, BackupDamaged):
        return data
    try:
        return layout.decode_point(key, data)
    except BackupDamaged as error:
        return BackupDamaged(str(error))


async def each_point(
    repository: Repository,
    keys: Iterable[str],
    visit: Callable[[str, RecoveryPoint | BackupDamaged], None],
    phase: Phase | None = None,
) -> None:
    """Call `visit` with each key and its recovery point or read error, in order.

    Several points are downloaded at a time, but they are decoded one by one, because a decoded
    point takes some fifty times as much memory. Each point advances `phase`.
    """
    for some in batched(keys, AT_ONCE):
        found = await repository.each(partial(_download, repository, key) for key in some)
        for key, data in zip(some, found, strict=True):
            visit(key, _decode(key, data))
        if phase is not None:
            phase.advance(len(some))


class NumberedPoint(RecoveryPoint, frozen=True, kw_only=True, weakref=True):
    """A recovery point with the index of its key, which identifies it."""

    index: int

    @property
    def time(self) -> str:
        """Return when it was taken, as messages and `--time` spell it."""
        return iso(self.description.taken_ms)


class RecoveryPoints:
    """The recovery points with these keys. Points are large, so one is only remembered for as long
    as something else refers to it."""

    def __init__(self, repository: Repository, keys: PackedList[str]) -> None:
        self.repository = repository
        self.keys = keys
        self.damage: dict[int, str] = {}
        """What is wrong with each point that could not be read, by its index."""
        self._in_use: WeakValueDictionary[int, NumberedPoint] = WeakValueDictionary()

    async def read(self, index: int) -> NumberedPoint | None:
        """Return the point with this index, or None if it is missing or damaged."""
        if (point := self._in_use.get(index)) is None and index not in self.damage:
            found = await point_or_damage(self.repository, self.keys[index])
            if isinstance(found, BackupDamaged):
                self.damage[index] = str(found)
            else:
                point = self._in_use[index] = NumberedPoint(**asdict(found), index=index)
        return point

    async def with_key(self, key: str) -> NumberedPoint | None:
        """Return the point with this key, or None if it is pruned, missing or damaged."""
        index = bisect_left(self.keys, key)
        is_listed = index < len(self.keys) and self.keys[index] == key
        return await self.read(index) if is_listed else None

    async def first_intact(
        self, indexes: Iterable[int], on_damage: Callable[[str], None]
    ) -> NumberedPoint | None:
        """Return the first of these points that can be read, and report the damage before it."""
        for index in indexes:
            if point := await self.read(index):
                return point
            on_damage(self.damage[index])
        return None


async def sample(
    backup: RecoveryPoints, positions: Collection[int], visit: Callable[[NumberedPoint], object]
) -> None:
    """Visit the recovery points with the indexes `positions`, and earlier ones, in any order.

    A long history is bisected wherever `visit` returns different values for two points. So the
    points on both sides of each lasting change are seen.
    """
    seen: dict[int, object] = {}

    async def read(index: int) -> None:
        point = await backup.read(index)
        seen[index] = visit(point) if point else None

    last = max(positions, default=0)
    wanted = {*range(0, last, last // SAMPLES + 1), *positions}
    while wanted:
        await backup.repository.each(partial(read, index) for index in wanted)
        changes = [(low, high) for low, high in pairwise(sorted(seen)) if seen[low] != seen[high]]
        wanted = {(low + high) // 2 for low, high in changes} - seen.keys()
