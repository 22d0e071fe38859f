"""What prunes and full copies have decided for all writers. Decisions are never taken back."""

from __future__ import annotations

from typing import Final, TypeVar

from msgspec import Struct

from partitions.copy.backup import layout
from partitions.copy.backup.repository import Repository
from partitions.copy.model import BackupDamaged, CopyUnavailable, SourcePartition

T = TypeVar("T", int, tuple[int, int])

READS_MAX: Final = 10


class Decisions(Struct, frozen=True, kw_only=True):
    """Any two of these can be merged, in any order."""

    oldest_point: str = ""
    """Recovery points with lower keys are pruned, even if they are written later."""
    starts: dict[str, tuple[int, int]] = {}
    """By partition, the generation and the offset before which all records are condemned."""
    generations: dict[str, list[int]] = {}
    """By partition, the later generations that are condemned as a whole."""
    full_point: str = ""
    """Writers continue the copies of this recovery point, which `--full` has made."""
    full_generations: dict[str, int] = {}
    """By partition, the lowest generation to continue, even if `full_point` is pruned."""

    def condemns(self, partition: SourcePartition, generation: int, offset: int) -> bool:
        """May the segment with this offset be removed at any time?"""
        name = layout.name_of(partition)
        is_early = (generation, offset) < self.starts.get(name, (0, 0))
        return is_early or generation in self.generations.get(name, ())

    def highest_generation(self) -> int:
        """Nothing of a higher generation is condemned or replaced."""
        whole = [each for own in self.generations.values() for each in own]
        partly = [generation for generation, _ in self.starts.values()]
        return max([0, *whole, *partly, *self.full_generations.values()])

    def merged(self, other: Decisions) -> Decisions:
        """Return all that either has decided."""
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


def _highest(one: dict[str, T], other: dict[str, T]) -> dict[str, T]:
    return one | {name: max(value, one.get(name, value)) for name, value in other.items()}


class DecisionLog:
    """Reads and adds to the decisions of one backup. Methods raise CopyError."""

    def __init__(self, repository: Repository) -> None:
        self.damage: list[str] = []
        """Says which objects the last read has had to leave out."""
        self._repository = repository
        self._keys: list[str] = []
        self._decided = Decisions()

    async def read(self) -> Decisions:
        """Return all that was published before this call."""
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
        """Add to the decisions, and return them all."""
        before = await self.read()
        decided, replaced = before.merged(news), self._keys
        if decided != before or self.damage:
            number = 1 + max(map(layout.number_of, replaced), default=0)
            data = layout.encode(decided)
            await self._repository.put(layout.decision_key(number, data), data)
            await self._repository.discard(replaced)
        return decided
