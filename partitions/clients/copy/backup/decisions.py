"""Stores the *decisions* that all processes writing to one backup must obey.

A prune decides which recovery points and segments may be deleted. `quorate backup create --full`
decides that its new copies of the partitions replace the old ones. Decisions are never revoked.
"""

from typing import Final

from msgspec import Struct

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.model import BackupDamaged, CopyUnavailable, SourcePartition

READS_MAX: Final = 10


class Decisions(Struct, frozen=True, kw_only=True):
    """Records which objects of a backup a prune may delete at any time (they are *condemned*), and
    to which stored copy of each partition backup processes must append.

    A *generation* numbers the copies of a partition: it rises when the partition is copied again
    from its start. Every field only grows, so any two `Decisions` can be merged, in any order.
    """

    oldest_point: str = ""
    """The object key of the oldest recovery point that is kept. Any point with a lower key counts
    as pruned, even if it is written later."""
    starts: dict[str, tuple[int, int]] = {}
    """Maps a partition to the (generation, offset) before which prunes may delete its data: all
    earlier generations, and that generation's records below the offset. A generation is one copy of
    the partition in the backup."""
    generations: dict[str, list[int]] = {}
    """Maps a partition to the generations (its numbered copies in the backup) that prunes may
    delete entirely, in addition to those that `starts` covers."""
    full_point: str = ""
    """The key of the latest recovery point made by `quorate backup create --full`, which copies
    every partition again. All backup processes append to those new copies from then on."""
    full_generations: dict[str, int] = {}
    """Maps a partition to the generation (number) of the copy that the latest `--full` backup made.
    No backup process may append to an older copy, even after the recovery point `full_point` is
    pruned."""

    def condemns(self, partition: SourcePartition, generation: int, offset: int) -> bool:
        """Return whether a prune may at any time delete the record at this offset of a partition's
        copy."""
        name = layout.name_of(partition)
        is_early = (generation, offset) < self.starts.get(name, (0, 0))
        return is_early or generation in self.generations.get(name, ())

    def highest_generation(self) -> int:
        """Return the highest generation (the number of a partition's copy) that these decisions
        mention. A new copy with a higher number is not affected by any of them."""
        whole = [each for own in self.generations.values() for each in own]
        partly = [generation for generation, _ in self.starts.values()]
        return max([0, *whole, *partly, *self.full_generations.values()])

    def merged(self, other: Decisions) -> Decisions:
        """Combine two sets of decisions. The result lets prunes delete whatever either set allows,
        and keeps the later of the two `--full` backups."""
        starts = _highest(self.starts, other.starts)
        generations = {}
        for name in self.generations | other.generations:
            both = {*self.generations.get(name, ()), *other.generations.get(name, ())}
            if later := [each for each in both if each >= starts.get(name, (0, 0))[0]]:
                generations[name] = sorted(later)
        return Decisions(
            oldest_point=max(self.oldest_point, other.oldest_point),
            starts=starts,
            generations=generations,
            full_point=max(self.full_point, other.full_point),
            full_generations=_highest(self.full_generations, other.full_generations),
        )


def _highest[T: (int, tuple[int, int])](one: dict[str, T], other: dict[str, T]) -> dict[str, T]:
    return one | {name: max(value, one.get(name, value)) for name, value in other.items()}


class DecisionLog:
    """Reads and writes a backup's `Decisions`: the objects that record what prunes may delete, and
    which copies `--full` has replaced. Methods raise CopyError."""

    def __init__(self, repository: Repository) -> None:
        self.damage: list[str] = []
        """A message for each damaged object that the last `read` had to skip."""
        self._repository = repository
        self._keys: list[str] = []
        self._decided = Decisions()

    async def read(self) -> Decisions:
        """Read all decision objects of the backup (what prunes may delete, and what `--full` has
        replaced), and merge them. The result includes everything that was published before this
        call."""
        for _ in range(READS_MAX):
            listed = await self._repository.listed(layout.DECISIONS)
            keys = [each.key for each in listed if layout.is_decision(each.key)]
            if keys == self._keys:
                return self._decided
            decided, damage = Decisions(), []
            for key in keys:
                try:
                    data = await self._repository.get(key, layout.POINT_BYTES_MAX)
                    decided = decided.merged(layout.decode(key, data, Decisions))
                except BackupDamaged as error:
                    damage.append(f"{error}; `quorate backup prune` replaces it")
            self._keys, self._decided, self.damage = keys, decided, damage
            if not damage:  # Otherwise it may only have been replaced since the listing.
                return decided
        raise CopyUnavailable("other commands keep changing the backup")

    async def publish(self, news: Decisions) -> Decisions:
        """Merge the new decisions `news` with those already stored in the backup, store the result
        as one object, and return it."""
        before = await self.read()
        decided, replaced = before.merged(news), self._keys
        if decided != before or self.damage:
            number = 1 + max(map(layout.number_of, replaced), default=0)
            data = layout.encode(decided)
            # The merged object is written before those that it replaces are deleted, so no decision
            # is ever absent. Concurrent publishers leave one object each, which `read` merges.
            await self._repository.put(layout.decision_key(number, data), data)
            await self._repository.discard(replaced)
        return decided
