"""Maintains `log.catalog`, a file that summarizes the *sidecars* (the segments' `.raft` files of
Raft metadata and index), so that a restart need not read them. It needs feature level 6.

Each *row* of the catalog summarizes one sidecar up to some byte, and replaces that segment's
earlier rows. A restart reads only the rest of the sidecar. It reads no file at all of a sealed
segment whose timestamps were verified (`time_check`). Rows are redundant: without one, the whole
sidecar is read.

Sidecars only grow, so a row stays true unless its segment is removed or reopened by a truncation.
Two rules keep a restart from using a false one:

- A row is written after the bytes that it describes are durable.
- Rows of truncated segments are removed before the next checkpoint, and before the next
  `log.snapshot`. Until then, a restart ends the log before the truncated entries, and does not
  trust that the last segment is sealed.

A row consists of 8 bytes of magic and version, the CRC32C and length of the rest, `_HEAD`, the
summaries of the sidecar's pages, and records as in a sidecar.
"""

import errno
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from partitions.broker.storage import sidecar
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.leader_epochs import TermRuns
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.sidecar import Record, Seal, Start, Term, ZeroEntry
from raftlog.errors import CorruptLog
from raftlog.seams import File
from raftlog.thresholds import threshold

CATALOG_NAME = "log.catalog"
UNDESCRIBED_BYTES = threshold(32 * 1024, tiny=(100,))
"""The active segment's summary in `log.catalog` is renewed whenever its `.raft` file has grown by
this many bytes."""
ROWS_MAX = threshold(64, tiny=(3,))
"""One sync job adds at most this many sealed segments to `log.catalog`, since each of them keeps a
file open meanwhile."""
SLACK_BYTES = threshold(16 * 1024, tiny=(0,))
"""`log.catalog` is rewritten without its obsolete entries when it is this many bytes larger than
twice the size of its valid ones."""
_MAGIC = b"QCatl\x00\x00\x01"
_FRAME = Struct("<8sII")
_HEAD = Struct("<QQIq?I")
"""A row's header: the segment's base offset, the log's identity, the first batch's timestamp,
`Segment.times_saved`, and the length of the summaries that follow."""
_NO_SPACE = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE)
Birth = tuple[int, int]


class CatalogRow(NamedTuple):
    """One entry of `log.catalog`. It summarizes a segment's `.raft` file up to the end of the last
    of `pages`, so that a restart need not read that part."""

    start: Start
    pages: bytes
    terms: list[Term]
    kept: list[ZeroEntry]
    seal: Seal | None
    first_timestamp: int
    times_saved: bool

    @property
    def is_final(self) -> bool:
        """Whether the segment's `.raft` file will not grow any more, unless the log is truncated:
        the segment is sealed, and its timestamps are verified."""
        return self.seal is not None and self.times_saved


def encode_row(row: CatalogRow) -> bytes:
    """Encode a segment's entry in `log.catalog`, preceded by magic bytes, its CRC and its
    length."""
    start, salt = row.start, sidecar.salt_of(row.start.base)
    records: list[Record] = [start, *row.terms, *row.kept, *([row.seal] if row.seal else [])]
    head = _HEAD.pack(
        start.base, *start.birth, row.first_timestamp, row.times_saved, len(row.pages)
    )
    body = b"".join([head, row.pages, *(sidecar.encode(each, salt) for each in records)])
    return _FRAME.pack(_MAGIC, crc32c(body), len(body)) + body


def decode_row(frame: bytes) -> CatalogRow:
    """Decode a segment's entry in `log.catalog`. It must come from `frames`, which verifies its
    checksum."""
    base, _, _, first_timestamp, times_saved, size = _HEAD.unpack_from(frame, _FRAME.size)
    at = _FRAME.size + _HEAD.size
    start, *records = [each for _, each in sidecar.decode(frame, sidecar.salt_of(base), at + size)]
    assert isinstance(start, Start)
    return CatalogRow(
        start,
        frame[at : at + size],
        [each for each in records if isinstance(each, Term)],
        [each for each in records if isinstance(each, ZeroEntry)],
        next((each for each in records if isinstance(each, Seal)), None),
        first_timestamp,
        times_saved,
    )


def frames(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the position and bytes of each intact segment summary in `data`, the contents of a
    `log.catalog` file. Damaged bytes are skipped."""
    at = data.find(_MAGIC)
    while 0 <= at <= len(data) - _FRAME.size - _HEAD.size:
        _, crc, length = _FRAME.unpack_from(data, at)
        frame = data[at : at + _FRAME.size + length]
        is_intact = length > _HEAD.size and crc32c(memoryview(frame)[_FRAME.size :]) == crc
        if is_intact:
            yield at, frame
        at = data.find(_MAGIC, at + (len(frame) if is_intact else 1))


class _Change(NamedTuple):
    """The changes that one sync job makes to `log.catalog`: it removes the entries of segments from
    base offset `stale_from` on, if that is set, and appends `rows`."""

    rows: list[bytes]
    first_base: int
    stale_from: int | None


class Catalog:
    """Maintains one log's `log.catalog`, which summarizes the segments' `.raft` files so that a
    restart need not read them. Only the log's sync jobs change that file."""

    __slots__ = ("waiting", "_birth", "_files", "_limit", "_newest", "_path", "_stale_from")

    def __init__(self, files: FileCache, directory: str, birth: Birth) -> None:
        self.waiting: deque[Segment] | None = None
        """Sealed segments that may need a new row."""
        self._files = files
        self._path = directory
        self._birth = birth
        self._newest = -1
        """No segment with a larger base offset has a valid row."""
        self._stale_from: int | None = None
        self._limit = SLACK_BYTES
        """`log.catalog` is rewritten without its obsolete summaries when it exceeds this size.
        After `load`, only the log's sync jobs use this field."""

    def load(self, first_base: int) -> dict[int, CatalogRow]:
        """Read `log.catalog` when the log is opened. Return the summaries of the segments from base
        offset `first_base` on, by base offset."""
        found = self._current(first_base, None)
        self._newest = max(found, default=-1)
        self._limit += 2 * sum(map(len, found.values()))
        return {base: decode_row(frame) for base, frame in found.items()}

    def describe_later(self, segment: Segment) -> None:
        """Queue a sealed segment for a new summary in `log.catalog`, because its `.raft` file has
        records that the catalog does not cover."""
        if self.waiting is None:
            self.waiting = deque()
        self.waiting.append(segment)

    def truncated(self, segments: Sequence[Segment], base: int) -> None:
        """Handle a truncation of the log: the next sync job removes the summaries of the segments
        from base offset `base` on from `log.catalog`. Those of them that are still among `segments`
        get new ones."""
        if self.waiting:
            self.waiting = deque(each for each in self.waiting if each.base < base)
        if base <= self._newest:
            self._stale_from, self._newest = base, base - 1
        for segment in segments:
            if segment.base >= base:
                segment.described = 0
                if segment is not segments[-1]:
                    self.describe_later(segment)

    def dropped(self, first_base: int) -> None:
        """Drop the segments below base offset `first_base`, which have left the log, from the queue
        of those that wait for a summary in `log.catalog`."""
        if self.waiting:
            self.waiting = deque(each for each in self.waiting if each.base >= first_base)

    def job(
        self, segments: Sequence[Segment], runs: TermRuns, touch: Callable[[str], object]
    ) -> Callable[[], None] | None:
        """Return a function that writes the pending changes to `log.catalog`, or None if there are
        none.

        `touch` is called with each `.raft` file that gets a new summary. The log's sync job must
        sync those files before it calls the function.
        """
        rows = []
        for segment in self._due(segments[-1]):
            if segment.described < segment.side_size and not segment.tables.is_resident:
                touch(segment.raft_path)
                rows.append(encode_row(_describe(segment, runs, segment is not segments[-1])))
                self._newest = max(self._newest, segment.base)
        if not rows and self._stale_from is None:
            return None
        change = _Change(rows, segments[0].base, self._stale_from)
        self._stale_from = None
        return partial(self._write, change)

    def _due(self, active: Segment) -> Iterator[Segment]:
        if not self._files.tables.has_catalogs():
            return
        for _ in range(ROWS_MAX):
            if self.waiting:
                yield self.waiting.popleft()
        if active.side_size - active.described >= UNDESCRIBED_BYTES:
            yield active

    # --- the file

    def _current(self, low: int, high: int | None) -> dict[int, bytes]:
        """Read `log.catalog`, and return the latest encoded summary of each segment with a base
        offset from `low` to `high` - 1."""
        file = self._open(CATALOG_NAME, create=False)
        try:
            data = file.pread(file.size(), 0)
        except CorruptLog:
            data = b""
        finally:
            file.close()
        found = {}
        for _, frame in frames(data):
            base, *birth = _HEAD.unpack_from(frame, _FRAME.size)[:3]
            if tuple(birth) == self._birth and base >= low and (high is None or base < high):
                found[base] = frame
        return found

    def _write(self, change: _Change) -> None:
        """Remove the stale segment summaries from `log.catalog`, and then append the new ones. A
        lack of space or of file descriptors is ignored, since it only makes the next start slower;
        no other error is caught."""
        fs, path = self._files.fs, f"{self._path}/{CATALOG_NAME}"
        try:
            if change.stale_from is not None and fs.exists(path):
                self._rewrite(change.first_base, change.stale_from)
            is_new = not fs.exists(path)
            if self._append(CATALOG_NAME, change.rows) > self._limit:
                self._rewrite(change.first_base, None)
            elif is_new:
                fs.sync_directory(self._path)
        except OSError as error:
            if error.errno not in _NO_SPACE:
                raise
            # Missing rows do no harm, but stale ones must not survive this job.
            if change.stale_from is not None and fs.exists(path):
                fs.unlink(path)
                fs.sync_directory(self._path)

    def _rewrite(self, low: int, high: int | None) -> None:
        fs, new = self._files.fs, f"{CATALOG_NAME}.new"
        if fs.exists(f"{self._path}/{new}"):
            fs.unlink(f"{self._path}/{new}")
        size = self._append(new, list(self._current(low, high).values()))
        fs.rename(f"{self._path}/{new}", f"{self._path}/{CATALOG_NAME}")
        fs.sync_directory(self._path)
        self._limit = 2 * size + SLACK_BYTES

    def _append(self, name: str, rows: list[bytes]) -> int:
        """Append encoded segment summaries (`rows`) to the file `name`, sync it, and return its new
        size."""
        file = self._open(name, create=True)
        try:
            if rows:
                file.pwrite([b"".join(rows)], file.size())
            file.sync()
            return file.size()
        finally:
            file.close()

    def _open(self, name: str, *, create: bool) -> File:
        return self._files.fs.open(f"{self._path}/{name}", create=create)


def _describe(segment: Segment, runs: TermRuns, is_sealed: bool) -> CatalogRow:
    segment.tables.close_page(segment.side_size)
    segment.described = segment.side_size
    return CatalogRow(
        segment.start,
        segment.tables.pages,
        [Term(*run) for run in runs.between(segment.first_index, segment.last_index + 1)],
        segment.tables.kept,
        segment.seal() if is_sealed else None,
        segment.first_timestamp,
        segment.times_saved,
    )
