"""Merges adjacent runs into one, a little at a time, and drops the records that are done."""

from bisect import bisect_right
from collections.abc import Sequence

from partitions.broker.delays.batches import Entry
from partitions.broker.delays.index.limits import IndexLimits
from partitions.broker.delays.index.recent import bodies_bytes, sort_by_due
from partitions.broker.delays.index.run import IndexRun
from partitions.broker.delays.index.run_format import Extent, RunWriter
from partitions.broker.delays.progress import DeliveryProgress


def joint_extent(runs: Sequence[IndexRun], level: int) -> Extent:
    """Return the range of offsets of the index file that results from merging the adjacent index
    files `runs`."""
    return runs[-1].extent._replace(low=runs[0].extent.low, level=level)


def mergeable(runs: Sequence[IndexRun], count: int) -> Sequence[IndexRun]:
    """Choose index files to merge: the last `count` adjacent ones that are on disk and have been
    merged equally often. The result is empty if there are not that many."""
    found: Sequence[IndexRun] = ()
    alike: list[IndexRun] = []
    for run in runs:
        last = alike[-1].extent if alike else None
        if last is not None and (last.high, last.level) != (run.extent.low, run.extent.level):
            alike = []
        alike = [*alike, run] if run.unwritten is None else []
        if len(alike) == count:
            found = alike
    return found


class _Source:
    def __init__(self, run: IndexRun) -> None:
        self.run = run
        self.number = 0
        """The position of the next record to read from this run."""
        self.entries: list[Entry] = []
        self.half = 0
        """The next chunk of this input file is read when at most this many of its records are left
        in the merge's buffer."""


class Merge:
    """Merges several index files (runs) into one, and buffers at most two chunks of each."""

    def __init__(self, runs: Sequence[IndexRun], path: str, limits: IndexLimits) -> None:
        self.runs = runs
        self.path = path
        self.extent = joint_extent(runs, runs[0].extent.level + 1)
        self.writer = RunWriter(limits)
        self._limits = limits
        self._sources = [_Source(run) for run in runs]
        self._low = list(self._sources)
        """The next chunk of each of these input files has to be read before the merge can write
        more."""

    @property
    def is_complete(self) -> bool:
        """Return whether the merge has passed all records of its input files to the writer of the
        output file."""
        return not self._sources

    def turn(self, progress: DeliveryProgress) -> None:
        """Merge a limited number of records from the input files, and drop those that `progress`
        marks as delivered. If a read raises WouldBlock, the next call resumes at the same place."""
        records, size = 2 * self._limits.turn_records, 2 * self._limits.turn_bytes
        while self._sources and records > 0 and size > 0:
            if not self._low:
                self._write_first()
                continue
            source = self._low[-1]
            if source.number < source.run.count:
                more, source.number = source.run.chunk_entries(source.number, progress)
                source.entries += more
                source.half = len(more) // 2
                records -= max(len(more), 16)
                size -= bodies_bytes(more)
            if source.entries:
                self._low.pop()
            elif source.number == source.run.count:
                self._sources.remove(self._low.pop())

    def _write_first(self) -> None:
        """Move buffered records from the merge's input files to its output, as far as no unread
        record of any input can sort before them."""
        last = min([source.entries[-1] for source in self._sources])
        merged: list[Entry] = []
        for source in self._sources:
            count = bisect_right(source.entries, last)
            if count:
                merged += source.entries[:count]
                del source.entries[:count]
                if len(source.entries) <= source.half:
                    self._low.append(source)
        sort_by_due(merged)
        self.writer.add(merged)
