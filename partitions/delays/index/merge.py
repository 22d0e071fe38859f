"""Merges neighbouring runs into one, in turns, and leaves out the records that are done."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence

from partitions.delays.batches import Entry
from partitions.delays.index.limits import IndexLimits
from partitions.delays.index.run import Run
from partitions.delays.index.run_format import Extent, RunWriter
from partitions.delays.progress import Progress


def joint_extent(runs: Sequence[Run], level: int) -> Extent:
    """The extent of a run that replaces these neighbours."""
    return runs[-1].extent._replace(low=runs[0].extent.low, level=level)


def mergeable(runs: Sequence[Run], count: int) -> Sequence[Run]:
    """The last `count` runs that are written, follow each other, and have one level; or none."""
    found: Sequence[Run] = ()
    alike: list[Run] = []
    for run in runs:
        last = alike[-1].extent if alike else None
        if last is not None and (last.high, last.level) != (run.extent.low, run.extent.level):
            alike = []
        alike = [*alike, run] if run.unwritten is None else []
        if len(alike) == count:
            found = alike
    return found


class _Source:
    def __init__(self, run: Run) -> None:
        self.run = run
        self.number = 0
        """The run's next record to read."""
        self.entries: list[Entry] = []


class Merge:
    """A merge that has begun. It holds one chunk of each run."""

    def __init__(self, runs: Sequence[Run], path: str, limits: IndexLimits) -> None:
        self.runs = runs
        self.path = path
        self.extent = joint_extent(runs, runs[0].extent.level + 1)
        self.writer = RunWriter(limits)
        self._limits = limits
        self._sources = [_Source(run) for run in runs]

    @property
    def is_complete(self) -> bool:
        """Has the writer got all records?"""
        return not self._sources

    def turn(self, progress: Progress) -> None:
        """Merge some records. After WouldBlock, the next turn goes on where this one was."""
        records, size = self._limits.turn_records, self._limits.turn_bytes
        while self._sources and records > 0 and size > 0:
            empty = next((source for source in self._sources if not source.entries), None)
            if empty is None:
                self._write_first()
            elif empty.number == empty.run.count:
                self._sources.remove(empty)
            else:
                empty.entries, empty.number = empty.run.chunk_entries(empty.number, progress)
                records -= max(len(empty.entries), 16)
                size -= sum([len(entry[2]) for entry in empty.entries])

    def _write_first(self) -> None:
        """Write the entries before which no unread one can come."""
        last = min([source.entries[-1] for source in self._sources])
        merged: list[Entry] = []
        for source in self._sources:
            count = bisect_right(source.entries, last)
            if count:
                merged += source.entries[:count]
                del source.entries[:count]
        merged.sort()
        self.writer.add(merged)
