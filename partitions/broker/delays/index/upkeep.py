"""Keeps an index up to date with its log: loads, writes, merges and removes its runs.

Two tasks share the work. `_follow_log` reads the log and merges runs, in short steps that never
wait for the disk. `_write_files` writes what these steps produce, one file operation at a time. So
the index keeps growing in memory while its disk is slow or full, up to `IndexLimits.held_bytes`.

The runs are sorted by offset, and do not overlap. The log is read from the first offset that no run
has: usually after the last run, but in a gap between two if a run was lost.
"""

from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto

from partitions.broker.delays.index.limits import IndexLimits
from partitions.broker.delays.index.log_reader import DelayLogReader
from partitions.broker.delays.index.merge import Merge, joint_extent, mergeable
from partitions.broker.delays.index.recent import Recent
from partitions.broker.delays.index.run import IndexRun, RunDamaged
from partitions.broker.delays.index.run_files import RunFiles
from partitions.broker.delays.index.run_format import Extent, RunWriter
from partitions.broker.delays.progress import LAST_KEY, NO_PROGRESS, UNBOUNDED, DeliveryProgress
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.log import PartitionLog
from partitions.broker.storage.reading import epoch_at
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.logs import get_logger
from raftlog.seams import Reactor
from raftlog.tasks import Call, Task, Wakeup, sleep

logger = get_logger()

RETRY_US = 5_000_000
"""The index waits this long before it retries a failed write."""
_TASK_NAME = "index of delayed records"


class _Phase(Enum):
    LOADING = auto()
    """The index files of earlier runs of the broker are being listed and opened."""
    OPEN = auto()
    CLOSED = auto()


class IndexResources:
    """Shares a memory budget among a broker's indexes, and lets only one of them merge at a
    time."""

    def __init__(
        self,
        files: FileCache,
        reactor: Reactor,
        limits: IndexLimits,
        reserve_bytes: Callable[[], int],
    ) -> None:
        self.reserve_bytes = reserve_bytes
        self.files = files
        self.reactor = reactor
        self.limits = limits
        self.recent_bytes = 0
        self.held_bytes = 0
        self.merging: Upkeep | None = None
        self.readers: dict[Upkeep, None] = {}
        """Indexes that wait for memory before they read more of their logs."""
        self.mergers: dict[Upkeep, None] = {}
        """Indexes that wait for another one's merge to end."""
        self._used: dict[Upkeep, tuple[int, int]] = {}

    def account(self, index: Upkeep, recent_bytes: int, held_bytes: int) -> None:
        """Record how much memory an index uses now, and wake the waiting indexes if some is
        free."""
        recent, held = self._used.pop(index, (0, 0))
        if recent_bytes or held_bytes:
            self._used[index] = recent_bytes, held_bytes
        self.recent_bytes += recent_bytes - recent
        self.held_bytes += held_bytes - held
        if self.held_bytes < self.limits.held_bytes:
            _wake_all(self.readers)

    def make_space(self) -> None:
        """If the records that the broker's indexes hold only in memory exceed their limit, make the
        index with the most of them write them to a file."""
        if self.recent_bytes > self.limits.recent_bytes:
            max(self._used, key=self._used.__getitem__).seal()

    def end_merge(self) -> None:
        """Release the broker's one merge slot, and wake the indexes that wait for it."""
        self.merging = None
        _wake_all(self.mergers)


def _wake_all(waiting: dict[Upkeep, None]) -> None:
    for index in waiting:
        index.wake()
    waiting.clear()


class Upkeep:
    """Maintains the due-time index of one replica of a delay topic: its files on disk, and its
    newest records in memory."""

    def __init__(
        self,
        *,
        shared: IndexResources,
        log: PartitionLog,
        stable_offset: Callable[[], int],
        on_change: Callable[[], None],
        on_corrupt: Callable[[CorruptLog], None],
    ) -> None:
        self.runs: list[IndexRun] = []
        self.recent = Recent(0)
        self.done = NO_PROGRESS
        """The records that the index no longer needs: those done, or below the log start offset."""
        self.problem = ""
        """Why runs cannot be written; empty if they can."""
        self._shared = shared
        self._limits = shared.limits
        self._log = log
        self._stable_offset = stable_offset
        self._on_change = on_change
        self._on_corrupt = on_corrupt
        self._files = RunFiles(shared.files, shared.reactor, log.path)
        self._reader = DelayLogReader(log, 0)
        self._gap_end = UNBOUNDED
        """While the log is being reread to replace a lost index file, this is the offset at which
        the next intact file begins. Otherwise it is UNBOUNDED."""
        self._whole_at = 0
        """The index can answer queries once it has read the log up to this offset, which was the
        last stable offset when the reading began."""
        self._told_end: int | None = None
        """`end` at the last call of `on_change`."""
        self._merge: Merge | None = None
        self._phase = _Phase.LOADING
        self._retry_at_us = 0
        """No merge begins before this time, because a write has failed."""
        self._step_wanted = Wakeup(shared.reactor)
        self._write_wanted = Wakeup(shared.reactor)
        self._following = Task(shared.reactor, _TASK_NAME, self._follow_log)
        Task(shared.reactor, _TASK_NAME, self._write_files)

    @property
    def end(self) -> int | None:
        """Return the offset below which all waiting records are in the index.

        Return None while the index is being loaded or repaired.
        """
        is_whole = self._phase is _Phase.OPEN and self._gap_end == UNBOUNDED
        return self._reader.offset if is_whole and self._reader.offset >= self._whole_at else None

    def wake(self) -> None:
        """Schedule the index's background task to check for new work."""
        self._step_wanted.set()

    def advance(self, progress: DeliveryProgress) -> None:
        """Drop the records that delivery has gone past according to `progress`, and schedule the
        removal of index files that have no others."""
        self.done = self.done.union(progress)
        self.recent.drop_done(self.done)
        self._account()
        if any(run.count and run.is_finished(self.done) for run in self.runs):
            self.wake()

    def follow_start(self) -> None:
        """Drop the indexed records and the index files that are below the log start offset."""
        start = self._log.log_start_offset
        if self._phase is _Phase.CLOSED or start <= self.done.done_below(LAST_KEY):
            return
        self.advance(NO_PROGRESS.with_step(start, LAST_KEY))
        self.recent.low = max(self.recent.low, start)
        self._remove([run for run in self.runs if run.extent.high <= start])
        if self._phase is _Phase.OPEN and self._reader.offset <= start:
            self._seek()

    def discard(self, damage: RunDamaged) -> None:
        """Delete a damaged index file, and start reading its records from the log again."""
        text = "a file of the index of delayed records is rebuilt from the log"
        logger.warning(text, path=damage.path, reason=str(damage))
        self._remove([run for run in self.runs if run.path == damage.path])
        self._seek()

    def close(self) -> None:
        """Stop all work on the index, and release its memory. The index files stay on disk."""
        self._phase = _Phase.CLOSED
        self._following.cancel()
        # The writer is not cancelled: if the sync that it waits for fails, the process has to end.
        self._write_wanted.set()
        self._abandon_merge()
        for path in [*self._files.found, *[run.path for run in self.runs]]:
            self._shared.files.forget(path)
        self.runs, self.recent, self._reader = [], Recent(0), DelayLogReader(self._log, 0)
        self._account()

    # --- the task that reads and merges

    async def _follow_log(self) -> None:
        if self._phase is _Phase.LOADING:
            self.runs = []  # After an unexpected exception, loading begins again.
            while not await self._succeeds(self._files.find()):
                pass
        while True:
            resumption = self._step()
            self._account()
            self._shared.make_space()
            if self.end not in (self._told_end, None):
                self._told_end = self.end
                self._on_change()
            await resumption

    def _step(self) -> Call[None]:
        """Do a bounded amount of loading, indexing and merging for a delay topic's index. Return
        what to await before calling this again, such as a disk read."""
        files = self._shared.files
        try:
            with files.nowait():
                if self._work():
                    files.pause()
                    self.wake()
        except WouldBlock as blocked:
            wait = blocked.wait
            # A read that has failed is simply tried again by the next step.
            return Call(lambda done: wait(lambda error: done(None)))
        except RunDamaged as damage:
            self.discard(damage)
        except CorruptLog as error:
            self.close()
            self._on_corrupt(error)
        return self._step_wanted.wait()

    def _work(self) -> bool:
        """Do a bounded amount of work on a delay topic's index: open its files, index new records
        of the log, and merge files. Return whether more work is ready."""
        if self._phase is _Phase.LOADING:
            self._load()
        self.follow_start()
        self._replace_finished()
        has_more = self._read()
        return self._go_on_merging() or has_more

    def _account(self) -> None:
        unwritten = sum([len(run.unwritten) for run in self.runs if run.unwritten is not None])
        self._shared.account(self, self.recent.memory_bytes, self._reader.held_bytes + unwritten)

    # --- the task that writes

    async def _write_files(self) -> None:
        """Write pending index files to disk until the index is closed. New files go before the
        output of merges, because they hold memory that is needed to index more of the log."""
        while self._phase is not _Phase.CLOSED:
            if run := next((each for each in self.runs if each.unwritten is not None), None):
                await self._write_run(run)
            elif self._merge is not None and self._has_piece(self._merge):
                await self._write_piece(self._merge)
            else:
                await self._write_wanted.wait()
                continue
            self._account()
            self.wake()

    async def _write_run(self, run: IndexRun) -> None:
        assert run.unwritten is not None
        # Deliveries need new runs, so a run may use the disk's reserve as far as followers do. An
        # empty run may use all of it, because it frees the files that it replaces.
        reserve = self._shared.reserve_bytes() // 2 if run.count else 0
        needed = reserve + 2 * len(run.unwritten)
        if await self._succeeds(self._files.write(run.path, [(0, run.unwritten)], needed)):
            self._files.remove(run.replaces)
            run.unwritten, run.replaces = None, []

    async def _write_piece(self, merge: Merge) -> None:
        """Write the output that a merge of index files has produced so far. The file's header is
        written last, and makes the file valid."""
        writer = merge.writer
        header = writer.finish(merge.extent) if merge.is_complete else None
        pieces = [(writer.taken, writer.take())]
        if header is not None:
            pieces.append((0, header))
        # The logs need the rest of the disk more than a merge does.
        needed = 2 * (sum([run.size_bytes for run in merge.runs]) - pieces[0][0])
        needed = max(needed, len(pieces[0][1])) + self._shared.reserve_bytes()
        is_written = await self._succeeds(self._files.write(merge.path, pieces, needed))
        if is_written and header is not None and merge is self._merge:
            self._merge = None
            self._shared.end_merge()
            self._remove(merge.runs)
            self._insert(IndexRun(self._shared.files, merge.path, merge.extent, writer.pages))

    async def _succeeds(self, operation: Awaitable[None]) -> bool:
        """Await a file operation. Return False if the index was closed meanwhile, or, after a
        pause, if the operation has failed and may be repeated. A failed sync raises DiskFailed."""
        reason = None
        try:
            await operation
        except (OSError, CorruptLog) as error:
            reason = str(error)
        if self._phase is _Phase.CLOSED:
            return False
        if reason is None:
            self.problem = ""
            return True
        if not self.problem:
            text = "the index of delayed records cannot be written, and is tried again"
            logger.warning(text, path=self._log.path, reason=reason)
        self.problem = f"the index of waiting records cannot be written: {reason}"
        self._abandon_merge()
        self._retry_at_us = self._shared.reactor.now_us() + RETRY_US
        await sleep(self._shared.reactor, RETRY_US)
        return False

    # --- the files of earlier starts

    def _load(self) -> None:
        paths = self._files.found
        while paths:
            try:
                self.runs.append(IndexRun.load(self._shared.files, paths[-1]))
            except RunDamaged:
                self._files.remove(paths[-1:])
            paths.pop()
        # A crash may have left both a run and those that it replaces. This order puts the
        # replacement first: it is wider, or has fewer records. A run is kept only if it overlaps no
        # earlier one and its epoch matches the log. The gaps are read from the log again.
        self.runs.sort(key=lambda run: (run.extent.low, -run.extent.high, run.count))
        covered, needless = 0, []
        for run in self.runs:
            low, high, epoch, _ = run.extent
            is_in_log = self._log.log_start_offset < high <= self._log.end
            if is_in_log and low >= covered and epoch == self._epoch_before(high):
                covered = high
            else:
                needless.append(run)
        self._remove(needless)
        self._phase = _Phase.OPEN
        self._seek()

    def _epoch_before(self, offset: int) -> int:
        return epoch_at(self._log.all_epochs(), offset - 1)[0]

    # --- from the log to runs

    def _seek(self) -> None:
        """Position the log reader at the first offset that no index file covers."""
        offset, self._gap_end = self._log.log_start_offset, UNBOUNDED
        for run in self.runs:
            if run.extent.low > offset:
                self._gap_end = run.extent.low
                break
            offset = max(offset, run.extent.high)
        self.recent, self._reader = Recent(offset), DelayLogReader(self._log, offset)
        self._whole_at, self._told_end = self._stable_offset(), None
        self.wake()

    def _read(self) -> bool:
        """Index the next records of the log, and return whether the log has more to read now."""
        reader, limits, stable = self._reader, self._limits, self._stable_offset()
        if not reader.held_bytes:
            if reader.offset >= stable:
                return False
            if self._shared.held_bytes >= limits.held_bytes:
                self._shared.readers[self] = None
                return False
            reader.fetch(stable, limits.turn_bytes)
        entries = reader.take(limits.turn_records, limits.turn_bytes)
        if reader.offset > self._gap_end:
            entries = [entry for entry in entries if entry[1] < self._gap_end]
        recent = self.recent
        recent.add(entries, self.done)
        is_full = reader.offset >= min(self._gap_end, recent.low + limits.run_offsets)
        if is_full or recent.added_bytes >= limits.run_bytes:
            self.seal()
        return self._reader.offset < stable

    def seal(self) -> None:
        """Turn the newest indexed records, which are only in memory, into a new index file, and
        schedule its write."""
        high = min(self._reader.offset, self._gap_end)
        writer = RunWriter(self._limits)
        writer.add(self.recent.entries)
        self._add(writer, Extent(self.recent.low, high, self._epoch_before(high), 0))
        self.recent = Recent(high)
        if high == self._gap_end:
            self._seek()
        self._account()

    def _add(self, writer: RunWriter, extent: Extent) -> IndexRun:
        """Finish the index file that `writer` has encoded, and add it to the index. It is served
        from memory until it is written to disk."""
        header = writer.finish(extent)
        run = IndexRun(self._shared.files, self._files.new_path(), extent, writer.pages)
        run.unwritten = header + writer.take()
        self._insert(run)
        self._write_wanted.set()
        self.wake()
        return run

    def _insert(self, run: IndexRun) -> None:
        self.runs.append(run)
        self.runs.sort(key=lambda each: each.extent.low)

    # --- fewer runs

    def _detach(self, runs: Sequence[IndexRun]) -> list[str]:
        """Stop using the index files `runs`, and return their paths without deleting them."""
        if self._merge is not None and any(run in self._merge.runs for run in runs):
            self._abandon_merge()
        self.runs = [run for run in self.runs if run not in runs]
        return [path for run in runs for path in (run.path, *run.replaces)]

    def _remove(self, runs: Sequence[IndexRun]) -> None:
        self._files.remove(self._detach(runs))

    def _replace_finished(self) -> None:
        """Replace adjacent index files with one empty file, if delivery has gone past all their
        records.

        The empty file records that their offsets are covered. Without it, a restart would read that
        part of the log again.
        """
        groups: list[list[IndexRun]] = []
        for run in self.runs:
            is_merged = self._merge is not None and run in self._merge.runs
            if run.is_finished(self.done) and not is_merged:
                if not groups or groups[-1][-1].extent.high != run.extent.low:
                    groups.append([])
                groups[-1].append(run)
        for group in groups:
            if len(group) > 1 or group[0].count:
                extent = joint_extent(group, max([run.extent.level for run in group]))
                paths = self._detach(group)
                for path in paths:
                    self._shared.files.forget(path)
                self._add(RunWriter(self._limits), extent).replaces = paths

    def _go_on_merging(self) -> bool:
        """Start or continue a merge, and return whether it has more work that is ready now."""
        merge = self._merge or self._begin_merge()
        if merge is None:
            return False
        if self._has_piece(merge):
            self._write_wanted.set()
            return False
        merge.turn(self.done)
        return True

    def _has_piece(self, merge: Merge) -> bool:
        """Return whether a merge of index files has output that must be written to disk now,
        because its buffer is full or the merge is complete."""
        writer = merge.writer
        return merge.is_complete or writer.size - writer.taken >= self._limits.write_bytes

    def _begin_merge(self) -> Merge | None:
        count = self._limits.merged_runs
        runs = mergeable(self.runs, count) if len(self.runs) >= count else ()
        if not runs or self._shared.reactor.now_us() < self._retry_at_us:
            return None
        if self._shared.merging is not None:
            self._shared.mergers[self] = None
            return None
        self._shared.merging = self
        self._merge = Merge(runs, self._files.new_path(), self._limits)
        return self._merge

    def _abandon_merge(self) -> None:
        if self._merge is not None:
            self._files.remove([self._merge.path])
            self._merge = None
            self._shared.end_merge()
