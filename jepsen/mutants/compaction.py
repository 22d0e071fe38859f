"""Deliberate bugs in log compaction."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.storage.compaction.filtering import CompactionFilter
from partitions.broker.storage.compaction.latest_positions import LatestPositions


@mutant(fault=14)
def drop_the_latest_value(patch: Patch) -> None:
    """Plant a bug: compaction removes every record whose key it has indexed, even the latest
    one."""
    begin = LatestPositions.__init__

    def later(self: LatestPositions, start: int) -> None:
        begin(self, start)
        find = self.get
        self.get = lambda key, missing: find(key, missing - 1) + 1  # type: ignore[assignment]

    patch.setattr(LatestPositions, "__init__", later)


@mutant(fault=14)
def drop_deletions_at_once(patch: Patch) -> None:
    """Plant a bug: the second compaction that sees a tombstone removes it, even if
    `delete.retention.ms` has not passed."""
    begin = CompactionFilter.__init__

    def hasty(self: CompactionFilter, latest: Any, aborted: Any, horizon: Any, *more: Any) -> None:
        begin(self, latest, aborted, horizon._replace(next=horizon.now), *more)

    patch.setattr(CompactionFilter, "__init__", hasty)
