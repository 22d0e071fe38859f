"""Reads one file of a delay topic's index, called a *run*, through the broker's cache.

A run never changes. Each read is given the partition's delivery progress, which tells which of the
run's records still wait. Progress only grows, so a run can remember its first waiting record. Reads
may raise WouldBlock and RunDamaged.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import accumulate
from operator import attrgetter

from crc32c import crc32c

from partitions.broker.delays.batches import Entry
from partitions.broker.delays.index.run_format import (
    HEADER_BYTES,
    Extent,
    FileRange,
    PageKeys,
    RunChunk,
    RunPage,
    decode_directory,
    decode_header,
)
from partitions.broker.delays.progress import FIRST_KEY, UNBOUNDED, DeliveryProgress, Key
from partitions.broker.storage.files import FileCache
from raftlog.errors import CorruptLog
from raftlog.thresholds import threshold

Found = tuple[int, int, int, Callable[[int], bytes]]
"""A search of an index file yields a record's due time, its offset, its position in the file
(counted in records), and a function that loads the record's bytes given that position."""

_SEARCHED_PER_TURN = threshold(4, tiny=(2,))
"""A search that skips cancelled records reads this many pages (blocks of records) of an index file
before it yields to the event loop. When it resumes, it may read the first of them again."""
_TALLIES_PER_TURN = threshold(32, tiny=(1,))
_stop_of = attrgetter("stop")
_last_of = attrgetter("last")


class RunDamaged(Exception):
    """An index file is missing, unreadable or corrupt, and has to be rebuilt from the log."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(reason)
        self.path = path


class IndexRun:
    """Reads one index file, which has the records of a range of offsets, numbered in order of due
    time and offset."""

    def __init__(self, files: FileCache, path: str, extent: Extent, pages: list[RunPage]) -> None:
        self.path = path
        self.extent = extent
        self.count = pages[-1].stop if pages else 0
        self.size_bytes = (
            pages[-1].file_range.position + pages[-1].file_range.length if pages else 0
        )
        self.unwritten: bytes | None = None
        """The file's content, until it is on disk."""
        self.replaces: list[str] = []
        """Older runs to delete once this one is on disk."""
        self._files = files
        self._pages = pages
        self._id = object()
        self._least_from = list(accumulate([page.least for page in reversed(pages)], min))[::-1]
        """For each page of the index file, this has the lowest record offset in that page and all
        later ones."""
        self._greatest = max([page.greatest for page in pages], default=0)
        self._passed = 0
        """How many records at the start are known to be done; searches begin after them."""
        self._head: Key | None = None
        """The cached (due time, offset) of the first waiting record, which is at `_passed`."""
        self._tallies: dict[int, tuple[int, int, int]] = {}
        """A cache for pages in which only the records below some offset are done: that offset, the
        number of waiting records, and their lowest offset."""
        self._firsts: dict[int, Key | None] = {}
        """For each page (block of records) of the index file, this caches the (due time, offset)
        of its undelivered record with the lowest offset. It is None if all are delivered or
        cancelled."""

    @classmethod
    def load(cls, files: FileCache, path: str) -> IndexRun:
        """Open an index file by reading its header and its directory of pages."""
        header = decode_header(_read(files, path, HEADER_BYTES, 0))
        if header is None:
            raise RunDamaged(path, "the index file has no intact header")
        extent, file_range = header
        data = _checked(
            path, file_range, _read(files, path, file_range.length, file_range.position)
        )
        return cls(files, path, extent, decode_directory(data))

    def is_finished(self, progress: DeliveryProgress) -> bool:
        """Return whether `progress` shows that delivery has gone past all records in this index
        file. The file is not read, so False may also mean unknown."""
        if self._passed == self.count:
            return True
        return self._greatest < progress.done_below(self._pages[-1].last)

    def head(self, progress: DeliveryProgress) -> Key | None:
        """Return the due time and offset of the first undelivered record in this index file, or
        None if there is none."""
        if self._head is None or progress.is_done(*self._head):
            found = next(self._search(progress, FIRST_KEY, UNBOUNDED), None)
            self._head, self._passed = (
                (None, self.count) if found is None else (found[:2], found[2])
            )
        return self._head

    def waiting(
        self, progress: DeliveryProgress, after: Key, below: int, cancelled: Collection[int] = ()
    ) -> Iterator[Found]:
        """Yield this index file's records that are neither delivered nor cancelled, in order of
        (due time, offset). Only those that sort after `after`, and have offsets below `below`, are
        included."""
        head = self.head(progress)
        if head is None:
            return
        if head > after and head[1] < below and head[1] not in cancelled:
            yield head[0], head[1], self._passed, self.body
        if cancelled:
            found = self._uncancelled(progress, max(after, head), cancelled)
            yield from (each for each in found if each[1] < below)
        else:
            yield from self._search(progress, max(after, head), below)

    def _uncancelled(
        self, progress: DeliveryProgress, after: Key, cancelled: Collection[int]
    ) -> Iterator[Found]:
        """Yield this index file's records after the (due time, offset) `after` that are neither
        delivered nor cancelled. A page without any is remembered, and not read again."""
        reads = 0
        for number in self._pages_after(after):
            page = self._pages[number]
            if self._firsts.get(page.start, FIRST_KEY) is None:
                continue
            if reads >= _SEARCHED_PER_TURN:
                self._files.pause()
            reads += 1
            is_empty = page.first > after
            for found in self._search(progress, after, UNBOUNDED, [number]):
                if found[1] not in cancelled:
                    is_empty = False
                    yield found
            if is_empty:
                self._firsts[page.start] = None

    def _pages_after(self, after: Key) -> range:
        first = max(self._page_of(self._passed), bisect_right(self._pages, after, key=_last_of))
        return range(first, len(self._pages))

    def _search(
        self, progress: DeliveryProgress, after: Key, below: int, only_pages: Sequence[int] = ()
    ) -> Iterator[Found]:
        pages, body = self._pages, self.body
        for number in only_pages or self._pages_after(after):
            page = pages[number]
            if page.least >= below or page.greatest < progress.done_below(page.last):
                continue
            keys = self._keys(page)
            dues, offsets = keys.dues, keys.offsets
            begin = max(self._passed - page.start, _count_to(keys, after))
            for start, stop, horizon in _stretches(page, keys, progress, begin):
                for at in range(start, stop):
                    if horizon <= offsets[at] < below:
                        yield dues[at], offsets[at], page.start + at, body

    def body(self, number: int) -> bytes:
        """Return the stored bytes of the record at position `number` in this index file: the codec
        and base offset of its original batch, and then its key, value and headers."""
        page = self._pages[self._page_of(number)]
        keys = self._keys(page)
        at = bisect_right(keys.chunk_stops, number)
        name = self._id, page.start, at
        return self._files.tables.get(name, lambda: self._chunk(page, keys, at)).body(number)

    def chunk_entries(self, number: int, progress: DeliveryProgress) -> tuple[list[Entry], int]:
        """Read one chunk of this index file for a merge, starting at the record with position
        `number`. Return its undelivered records, and the position at which the next chunk
        begins."""
        page = self._pages[self._page_of(number)]
        if page.greatest < progress.done_below(page.last):
            return [], page.stop
        keys = self._keys(page)
        chunk = self._chunk(page, keys, bisect_right(keys.chunk_stops, number))
        part = slice(chunk.start - page.start, chunk.stop - page.start)
        entries = list(zip(keys.dues[part], keys.offsets[part], chunk.bodies(), strict=True))
        if page.least < progress.done_below(page.first):
            entries = [entry for entry in entries if not progress.is_done(entry[0], entry[1])]
        return entries, chunk.stop

    def tally(self, progress: DeliveryProgress) -> tuple[int, int]:
        """Return the number of undelivered records in this index file, and their lowest offset.

        Only the blocks of the file that are partly delivered are read, which is usually one.
        """
        count, least, known = 0, UNBOUNDED, len(self._tallies)
        for number in range(self._page_of(self._passed), len(self._pages)):
            page = self._pages[number]
            if self._least_from[number] >= progress.done_below(page.first):
                return count + self.count - page.start, min(least, self._least_from[number])
            if len(self._tallies) >= known + _TALLIES_PER_TURN:
                self._files.pause()
            more, lowest = self._tally_page(page, progress)
            count, least = count + more, min(least, lowest)
        return count, least

    def _tally_page(self, page: RunPage, progress: DeliveryProgress) -> tuple[int, int]:
        highest, lowest = progress.done_below(page.first), progress.done_below(page.last)
        if page.greatest < lowest:
            return 0, UNBOUNDED
        if page.least >= highest:
            return page.stop - page.start, page.least
        known = self._tallies.get(page.start)
        if known is not None and known[0] == highest == lowest:
            return known[1:]
        keys, waiting = self._keys(page), list[int]()
        for start, stop, horizon in _stretches(page, keys, progress, 0):
            waiting += [offset for offset in keys.offsets[start:stop] if offset >= horizon]
        tally = len(waiting), min(waiting, default=UNBOUNDED)
        if highest == lowest:
            self._tallies[page.start] = highest, *tally
        return tally

    def least_offset(self, progress: DeliveryProgress, cancelled: Collection[int]) -> int:
        """Return the lowest offset in this index file whose record is neither delivered nor
        cancelled, or UNBOUNDED if there is none.

        The result for each page is cached until that record is delivered or cancelled too.
        """
        least = self.tally(progress)[1]
        if least not in cancelled:
            return least
        least, reads = UNBOUNDED, 0
        for page in self._pages[self._page_of(self._passed) :]:
            first = self._firsts.get(page.start, FIRST_KEY)
            if first is None or max(page.least, first[1]) >= least:
                continue
            if first == FIRST_KEY or first[1] in cancelled or progress.is_done(*first):
                if reads >= _TALLIES_PER_TURN:
                    self._files.pause()
                reads += 1
                first = self._firsts[page.start] = self._first_in(page, progress, cancelled)
            if first is not None:
                least = min(least, first[1])
        return least

    def _first_in(
        self, page: RunPage, progress: DeliveryProgress, cancelled: Collection[int]
    ) -> Key | None:
        keys = self._keys(page)
        for offset, due in sorted(zip(keys.offsets, keys.dues, strict=True)):
            if offset not in cancelled and not progress.is_done(due, offset):
                return due, offset
        return None

    def _page_of(self, number: int) -> int:
        return bisect_right(self._pages, number, key=_stop_of)

    def _keys(self, page: RunPage) -> PageKeys:
        name = self._id, page.start
        return self._files.tables.get(name, lambda: PageKeys(page, self._bytes(page.file_range)))

    def _chunk(self, page: RunPage, keys: PageKeys, at: int) -> RunChunk:
        size, file_range = keys.chunk(at)
        start = keys.chunk_stops[at - 1] if at else page.start
        return RunChunk(start, keys.chunk_stops[at], size, self._bytes(file_range))

    def _bytes(self, file_range: FileRange) -> bytes:
        if self.unwritten is not None:
            return self.unwritten[file_range.position : file_range.position + file_range.length]
        data = _read(self._files, self.path, file_range.length, file_range.position)
        return _checked(self.path, file_range, data)


def _count_to(keys: PageKeys, key: Key) -> int:
    """Count the records in one page (block) of an index file whose (due time, offset) is at most
    `key`."""
    low = bisect_left(keys.dues, key[0])
    return bisect_right(keys.offsets, key[1], low, bisect_right(keys.dues, key[0], low))


def _stretches(
    page: RunPage, keys: PageKeys, progress: DeliveryProgress, start: int
) -> Iterator[tuple[int, int, int]]:
    """Split an index page's records, from position `start` on, into ranges within which the offset
    alone tells whether a record is delivered.

    Yield (start, stop, horizon) for each range: its records are delivered if their offsets are
    below `horizon`. Ranges that are entirely delivered are skipped.
    """
    for horizon, cursor in reversed(progress.steps):
        stop = _count_to(keys, cursor)
        if stop > start:
            if horizon <= page.greatest:
                yield start, stop, horizon
            start = stop
    yield start, page.stop - page.start, 0


def _read(files: FileCache, path: str, length: int, position: int) -> bytes:
    try:
        return files.read(path, length, position)
    except CorruptLog as error:
        raise RunDamaged(path, "the index file is missing or unreadable") from error


def _checked(path: str, file_range: FileRange, data: bytes) -> bytes:
    if len(data) != file_range.length or crc32c(data) != file_range.crc:
        raise RunDamaged(
            path, f"the {file_range.length} bytes at {file_range.position} have changed"
        )
    return data
