"""Looks up one segment's sparse index, Raft entries without offsets, and aborted transactions.

These are stored in the segment's `.raft` file. Its newest records are kept in memory, and older
ones are read on demand, in ranges called pages. So any look-up may raise WouldBlock (see
`FileCache.read`), but it changes nothing before that.
"""

from collections.abc import Generator, Iterator, Mapping
from functools import partial
from itertools import starmap

from partitions.broker.storage import sidecar
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.offset_index import START, IndexPoint
from partitions.broker.storage.sidecar import Aborted, Record, ZeroEntry
from partitions.broker.storage.states.controls import arrival_in, is_tiering, spent_controls
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.broker.storage.tables.pages import (
    CHECKSUM_MASK,
    NONE_BELOW,
    PAGE,
    PageContents,
    SidecarPage,
    checksum_of,
    decode_page,
)
from raftlog.errors import CorruptLog
from raftlog.thresholds import threshold
from raftlog.types import EntryKind

FRESH_BYTES = threshold(16 * 1024, tiny=(200,))
"""A segment's newest `.raft` records are kept in memory until they take this many bytes. They then
become a page, which is read from the file on demand."""
PAGE_BYTES = threshold(128 * 1024, tiny=(500,))
"""A page (a range of a segment's `.raft` file that is read at once) grows up to this size. Further
records begin a new page."""
_INDEX, _OFFSET, _POSITION, _MAX_BEFORE = range(4)


def _last_arrival(zeros: dict[int, ZeroEntry], offset: int) -> int:
    for zero in reversed(list(zeros.values())):
        if zero.base <= offset and (arrived_ms := arrival_in(zero.kind, zero.payload)) >= 0:
            return arrived_ms
    return -1


class SegmentTables:
    """Looks up one segment's metadata: its sparse index, its Raft entries that have no Kafka
    records, and its aborted transactions.

    Entries of the sparse index are relative to the segment's start; all other Raft indices and
    offsets are absolute.
    """

    __slots__ = (
        "files",
        "fresh",
        "has_aborted",
        "is_resident",
        "kept",
        "paged_end",
        "pages",
        "path",
        "points_saved",
        "salt",
        "version",
        "_checksum",
        "_last_zero",
    )

    def __init__(self, files: FileCache, path: str, salt: int, first_index: int) -> None:
        self.files = files
        self.path = path
        self.salt = salt
        self.pages = b""
        """The `SidecarPage` summaries, packed with PAGE, oldest first."""
        self.paged_end = 0
        self.fresh = PageContents(first_index)
        """The sidecar's newest records, and the index points that are not written to it yet."""
        self.points_saved = 0
        """How many of `fresh.points` are written to the sidecar."""
        self.kept: list[ZeroEntry] = []
        """What always stays in memory: CONFIG entries, and the CONTROL entries that a restart must
        apply."""
        self.has_aborted = False
        """False only if the segment has no abort marker."""
        self.is_resident = False
        """Whether all of the sidecar stays in memory; see `keep_in_memory`."""
        self.version = 0
        """Rises with each truncation or repair, so that cached pages are no longer used."""
        self._checksum = 0
        """The sum of the CRCs of the records in `fresh`, without those of the sparse index."""
        self._last_zero = 0
        """After this Raft index, all of the segment's entries that have no Kafka records are in
        memory, so looking them up needs no disk read."""

    def restore(self, pages: bytes, kept: list[ZeroEntry]) -> None:
        """Initialize the segment's metadata from its summary in `log.catalog`, instead of reading
        its `.raft` file."""
        self.pages, self.kept = pages, kept
        rows = list(PAGE.iter_unpack(pages))
        columns = dict(zip(SidecarPage._fields, zip(*rows, strict=True), strict=True))
        self.paged_end = columns["end"][-1]
        self.has_aborted = max(columns["aborted_to"]) >= 0
        self._last_zero = max(columns["last_zero"])

    # --- changes

    def add(self, record: ZeroEntry | Aborted) -> None:
        """Register a Raft entry that has no Kafka records, or an aborted transaction. `record` must
        be in the segment's `.raft` file, or be written there next."""
        self.fresh.take(record)
        if isinstance(record, Aborted):
            self.has_aborted = True
        elif record.kind in (EntryKind.CONFIG, EntryKind.CONTROL):
            self.kept.append(record)

    @property
    def unsaved_points(self) -> int:
        """The number of index points that are not written to the segment's `.raft` file yet."""
        return len(self.fresh.points) - self.points_saved

    def take_points(self) -> sidecar.Points:
        """Return the index points that are not in the segment's `.raft` file yet, as a record that
        the caller must append to it next."""
        record = sidecar.Points(self.fresh.points.encode(self.points_saved))
        self.points_saved = len(self.fresh.points)
        return record

    def written(self, record: Record, frames: bytes, position: int = 0) -> None:
        """Add a record of the segment's `.raft` file to the checksum against which later reads of
        that file are verified. The record is encoded at `position` of `frames`."""
        self._checksum = (self._checksum + checksum_of(record, frames, position)) & CHECKSUM_MASK

    def grown(self, end: int) -> None:
        """Note that the segment's `.raft` file has grown to `end` bytes, and call `close_page` if
        enough of its records are in memory. All records but the unsaved index points must have been
        written."""
        if end - self.paged_end >= FRESH_BYTES:
            self.close_page(end)

    def close_page(self, end: int) -> None:
        """Drop the newest records of the segment's `.raft` file from memory, and keep only a
        summary of them (a page), by which they are read on demand.

        The file must end at byte `end`, and have all records but the unsaved index points.
        """
        if self.is_resident or end == self.paged_end:
            return
        fresh, count = self.fresh, len(self.pages) // PAGE.size
        page = fresh.page(end, self._checksum, self.points_saved)
        if count and end - self._begin(count - 1) <= PAGE_BYTES:
            count -= 1
            page = self._page(count).joined(page)
        self.pages = self.pages[: count * PAGE.size] + PAGE.pack(*page)
        self._last_zero = max(self._last_zero, page.last_zero)
        self.fresh = PageContents(fresh.first_index)
        self.fresh.points.extend(fresh.points.encode(self.points_saved))
        self.paged_end, self.points_saved, self._checksum = end, 0, 0

    def cut(self, first: int) -> bool:
        """Forget the metadata of the Raft entries from index `first` on, without reading the disk.
        Return whether there was any: the caller must then append a TRUNCATE record to the segment's
        `.raft` file next."""
        had_any = self.fresh.cut(first)
        self.points_saved = min(self.points_saved, len(self.fresh.points))
        while self.kept and self.kept[-1].index >= first:
            self.kept.pop()
        self.version += 1
        pages, first_index = self._pages(), self.fresh.first_index
        if all(page.limit <= first for page in pages):
            return had_any
        pages = [page.cut(first, first_index) if page.limit > first else page for page in pages]
        self.pages = b"".join([PAGE.pack(*page) for page in pages])
        self._last_zero = min(self._last_zero, first - 1)
        return True

    def committed(self, index: int) -> None:
        """Drop from memory the committed CONTROL entries (up to `index`) that a restart need not
        apply, because other committed ones supersede them."""
        controls = [
            (zero.index, zero.base, zero.payload)
            for zero in self.kept
            if zero.kind is EntryKind.CONTROL and zero.index <= index
        ]
        if len(controls) > 1:
            spent = spent_controls(controls)
            self.kept = [zero for zero in self.kept if zero.index not in spent]

    def tier_saved(self, index: int) -> None:
        """Drop from memory the CONTROL entries about tiered storage up to Raft index `index`. The
        log's `log.snapshot` includes their effect, so a restart need not apply them."""
        self.kept = [
            zero
            for zero in self.kept
            if zero.index > index or zero.kind is EntryKind.CONFIG or not is_tiering(zero.payload)
        ]

    def keep_in_memory(self) -> None:
        """Load all records of the segment's `.raft` file, and keep them in memory from now on. That
        is needed before the index's timestamps are corrected, because the file's earlier records
        keep the old values."""
        if self.is_resident:
            return
        whole = PageContents(self.fresh.first_index)
        for part in [*starmap(self._load, enumerate(self._pages())), self.fresh]:
            if part.has_gaps:
                raise self._corrupt(0, self.paged_end)
            whole.points.extend(part.points.encode(0))
            whole.zeros.update(part.zeros)
            whole.aborted += part.aborted
        self._checksum = self.checksum
        self.points_saved = len(whole.points) - self.unsaved_points
        self.fresh, self.pages, self.is_resident = whole, b"", True
        self.paged_end = self._last_zero = 0

    # --- look-ups

    def floor_index(self, index: int) -> IndexPoint:
        """Return the last index point at or before a Raft index that is relative to the segment."""
        return self._floor(_INDEX, index)

    def floor_offset(self, offset: int) -> IndexPoint:
        """Return the last index point at or before an offset that is relative to the segment."""
        return self._floor(_OFFSET, offset)

    def floor_position(self, position: int) -> IndexPoint:
        """Return the last index point at or before byte `position` of the segment."""
        return self._floor(_POSITION, position)

    def block_of_time(self, timestamp_ms: int) -> IndexPoint:
        """Return the entry of the sparse index from which to scan for the first batch with a
        timestamp at or after `timestamp_ms`."""
        return self._floor(_MAX_BEFORE, timestamp_ms - 1)

    def last_point(self) -> IndexPoint:
        """Return the segment's last index point, or its start if it has none."""
        return self._floor(_POSITION, NONE_BELOW)

    def _floor(self, field: int, bound: int) -> IndexPoint:
        found = self.fresh.points.floor(field, bound)
        if found.position:
            return found
        for number in reversed(range(len(self.pages) // PAGE.size)):
            page = self._page(number)
            if page.point_position and page.point[field] <= bound:
                found = self._load(number, page).points.floor(field, bound)
                return max(found, page.point)  # which may be damaged in the sidecar
        return START

    def position_at_or_after_index(self, index: int) -> int | None:
        """Return the byte position of some indexed batch at or after the Raft index `index`, which
        is relative to the segment's first; or None. This does not read the disk, so it may not be
        the nearest one."""
        for page in self._pages():
            if page.point_position and page.point_index >= index:
                return page.point_position
        return self.fresh.points.position_at_or_after_index(index)

    def zeros(self, index: int) -> Iterator[ZeroEntry | None]:
        """Yield one item for each Raft index from `index` on, endlessly: the ZeroEntry if that
        entry has no offsets (such as a configuration), and None if it is a batch."""
        while True:
            zeros, until = self._zeros_at(index)
            yield from map(zeros.get, range(index, until))
            index = until

    def _zeros_at(self, index: int) -> tuple[Mapping[int, ZeroEntry], int]:
        """Look up the Raft entries that have no Kafka records, from `index` on. Return them by
        Raft index, together with an index `until`: the result is complete from `index` to
        `until` - 1."""
        if index > self._last_zero:
            return self.fresh.zeros, NONE_BELOW
        until = self._last_zero + 1
        for number, page in reversed(list(enumerate(self._pages()))):
            if page.first_zero > index:
                until = page.first_zero
            elif page.first_zero:
                return self._load(number, page).zeros if index <= page.last_zero else {}, until
        return {}, until

    def arrival_at(self, offset: int, base: int) -> int:
        """Return the time of the segment's last `Arrival` entry before the batch at `offset`, or
        -1. The segment begins at the offset `base`."""
        if (arrived_ms := _last_arrival(self.fresh.zeros, offset)) >= 0:
            return arrived_ms
        pages = self._pages()
        for number in reversed(range(len(pages))):
            is_later = number > 0 and base + pages[number - 1].point_offset > offset
            if pages[number].first_zero and not is_later:
                arrived_ms = _last_arrival(self._load(number, pages[number]).zeros, offset)
                if arrived_ms >= 0:
                    return arrived_ms
        return -1

    def find_aborted(self, low: int, high: int) -> Generator[AbortedTransaction, None, bool]:
        """Yield the aborted transactions with records at offsets `low` to `high` - 1. The generator
        returns True if later segments need not be searched."""
        for number, page in enumerate(self._pages()):
            if page.aborted_to >= low and page.aborted_from < high:
                yield from self._load(number, page).find_aborted(low, high)
            if page.oldest_offset >= high:
                return True
        return (yield from self.fresh.find_aborted(low, high))

    # --- pages

    @property
    def checksum(self) -> int:
        """The sum of the CRCs of all records in the segment's `.raft` file, except those of the
        sparse index, which can be rebuilt."""
        return (sum(page.checksum for page in self._pages()) + self._checksum) & CHECKSUM_MASK

    @property
    def page_ends(self) -> list[int]:
        """The byte positions in the segment's `.raft` file at which its pages (the ranges in which
        it is read) end."""
        return [page.end for page in self._pages()]

    def verify(self, position: int, size: int) -> int:
        """Read and verify one part of the segment's `.raft` file, which has `size` bytes. The file
        is read in ranges (pages); this takes the one that contains byte `position`, or else all
        after the last one. Return where that part ends. Raises CorruptLog."""
        for number, page in enumerate(self._pages()):
            if page.end > position:
                self._read(self._begin(number), page.end, page.checksum, page.limit)
                return page.end
        if self.paged_end < size:
            self._read(self.paged_end, size, self._checksum, NONE_BELOW)
        return size

    def _pages(self) -> list[SidecarPage]:
        return list(map(SidecarPage._make, PAGE.iter_unpack(self.pages)))

    def _page(self, number: int) -> SidecarPage:
        return SidecarPage._make(PAGE.unpack_from(self.pages, number * PAGE.size))

    def _begin(self, number: int) -> int:
        return self._page(number - 1).end if number else 0

    def _load(self, number: int, page: SidecarPage) -> PageContents:
        read = partial(self._read, self._begin(number), page.end, page.checksum, page.limit)
        return self.files.tables.get((self, self.version, page.end), read)

    def _read(self, begin: int, end: int, checksum: int, limit: int) -> PageContents:
        data = self.files.read(self.path, end - begin, begin)
        magic = b"" if begin else sidecar.MAGIC
        if len(data) < end - begin or not data.startswith(magic):
            raise self._corrupt(begin, end)
        contents, found = decode_page(data, self.salt, self.fresh.first_index, len(magic))
        if found != checksum or (contents.has_gaps and self.is_resident):
            raise self._corrupt(begin, end)
        if contents.has_gaps:
            self.files.tables.on_damage(self.path, self)
        contents.cut(limit)
        return contents

    def _corrupt(self, begin: int, end: int) -> CorruptLog:
        return CorruptLog(
            f"{self.path} at bytes {begin} to {end}: records are damaged or missing that cannot "
            "be rebuilt from the segment. This replica must not vote"
        )
