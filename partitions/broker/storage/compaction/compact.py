"""Compacts a log: reads its files, and writes new ones with the latest value of each key.

There are two passes, as in Kafka. The first reads the dirty part, and finds the last position of
every key. The second reads everything, and writes what remains. If the keys do not fit in memory,
the first pass covers only a part, and both are repeated on the new files.

The sources are never changed here. The log uses the new files only after it has adopted them, so a
crash just leaves files that nothing refers to.
"""

from collections.abc import Callable, Iterator

from partitions.broker.storage.compaction.filtering import (
    RETENTION_MS_MAX,
    CompactionFilter,
    Horizon,
)
from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.compaction.latest_positions import LatestPositions
from partitions.broker.storage.compaction.pace import CompactionPace
from partitions.broker.storage.compaction.reading import CompactionReader
from partitions.broker.storage.compaction.transactions import AbortedTransactions
from partitions.broker.storage.compaction.writing import GAP_MAX, CompactionWriter
from partitions.broker.storage.file_system import PartitionFileSystem
from partitions.protocol.records import BatchHeader, parse_header
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.seams import FileSystem


def compact(
    fs: FileSystem, job: CompactionJob, sleep: Callable[[float], object]
) -> CompactionResult:
    """Carry out the compaction `job`: write new files with the latest value of each key, which are
    durable when this returns.

    `sleep` is called to throttle the I/O. Raises CorruptLog if an input file has changed since it
    was written, and OSError, for example on a full disk: then there are no new files.
    """
    rounds = _Rounds(fs, job, sleep)
    try:
        while rounds.result is None:
            rounds.run()
    except Exception:
        rounds.discard()
        raise
    return rounds.result


def attempt(
    fs: FileSystem, job: CompactionJob, sleep: Callable[[float], object]
) -> CompactionResult | CompactionFailure:
    """Run `compact`, and return damage or an I/O error as a CompactionFailure instead of raising
    it."""
    try:
        return compact(fs, job, sleep)
    except CorruptLog as error:
        return CompactionFailure(str(error), not isinstance(error, Inaccessible))
    except OSError as error:
        return CompactionFailure(str(error), False)


class _Rounds:
    """Runs one compaction. If the keys do not all fit in memory, that takes several rounds, each of
    which reads the files that the round before wrote."""

    def __init__(
        self, fs: FileSystem, job: CompactionJob, sleep: Callable[[float], object]
    ) -> None:
        self.result: CompactionResult | None = None
        """None until the compaction has finished."""
        self._fs = PartitionFileSystem(fs)
        self._job = job
        self._sources, self._dirty_from = job.sources, job.dirty_from
        self._end = job.sources[-1].end
        self._pace = CompactionPace(
            fs, job.directory, job.bytes_per_second, job.free_bytes_min, sleep
        )
        self._reader = CompactionReader(self._fs, self._pace)
        self._aborted = AbortedTransactions(job.aborted)
        self._writers: list[CompactionWriter] = []
        self._records_read = 0

    def run(self) -> None:
        """Run one round of the compaction, which covers as much of the dirty part as the map of
        keys can hold."""
        job = self._job
        if job.reads_markers and not self._writers:
            self._aborted.read_markers(self._dirty_batches())
        latest = LatestPositions(self._dirty_from)
        if latest.read(self._keyed_batches(), job.key_map_bytes):
            latest.end = self._end
        is_last = latest.end == self._end
        generation = f"{job.generation}" if is_last else f"{job.generation}.{len(self._writers)}"
        writer = CompactionWriter(
            self._fs, self._pace, job.directory, generation, job.segment_bytes, job.boundaries
        )
        self._writers.append(writer)
        read, kept, unreadable = self._rewrite(latest, writer)
        segments = writer.finish(self._end)
        self._records_read = self._records_read or read
        for older in self._writers[:-1]:
            older.discard()
        if is_last:
            bytes_read = self._pace.bytes_read
            self.result = CompactionResult(
                segments, bytes_read, self._records_read, kept, unreadable
            )
        self._sources = tuple(
            [CompactionSource(f"{job.directory}/{s.name}", s.base, s.end, s.size) for s in segments]
        )
        self._dirty_from = latest.end

    def _dirty_batches(self) -> Iterator[tuple[BatchHeader, memoryview]]:
        for source in self._sources:
            if source.end <= self._dirty_from:
                continue
            for header, batch in self._reader.batches(source):
                if header.next_offset > self._dirty_from:
                    yield header, batch

    def _keyed_batches(self) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the dirty part's batches whose keys supersede earlier ones: all but markers and
        aborted transactions."""
        for header, batch in self._dirty_batches():
            if not (header.control or self._aborted.contain(header)):
                yield header, batch

    def _rewrite(self, latest: LatestPositions, writer: CompactionWriter) -> tuple[int, int, int]:
        """Write the records that remain. Return the numbers of records read, of records kept, and
        of unreadable batches."""
        now_ms = self._job.now_ms
        horizon = Horizon(now_ms, now_ms + min(self._job.delete_retention_ms, RETENTION_MS_MAX))
        rules = CompactionFilter(latest, self._aborted, horizon, self._job.drops_markers_at_once)
        read = kept = 0
        writer.start(self._sources[0].base)
        for source in self._sources:
            for header, batch in self._reader.batches(source):
                read += header.records_count
                remains = rules.remains(header, batch)
                if remains is None and (
                    header.next_offset == self._end or writer.gap(header) > GAP_MAX
                ):
                    # A placeholder stands in for the last batch, so that consumers reach the end.
                    # One also breaks up a gap that would overflow a file's relative offsets.
                    remains = rules.placeholder(header, batch)
                if remains is not None:
                    kept += parse_header(remains).records_count
                    writer.add(remains)
        return read, kept, rules.unreadable

    def discard(self) -> None:
        """Delete all files that this compaction has written."""
        for writer in self._writers:
            writer.discard()
