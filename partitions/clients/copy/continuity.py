"""Decides whether a source still has the log from which a copy was made, by comparing their last
records.

A cluster that is restored from snapshots reuses offsets and leader epochs, so neither proves
anything. A record that both sides have at one offset, with the same timestamp and content, shows
that they agree up to there. After the last such record, only compaction may explain a difference.
Records that retention has removed from either side are not compared, because no restore brings them
back.
"""

from collections.abc import Awaitable, Callable, Iterator
from typing import Final, NamedTuple

from partitions.clients.copy.model import (
    CopyChunk,
    CopyFaultCause,
    CopyFaultKind,
    OffsetSpan,
    Read,
    offsets_text,
)
from partitions.protocol.records import iter_records, split_batches
from raftlog.thresholds import threshold

FIRST_WINDOW_OFFSETS: Final = 16
WINDOW_RECORDS_MAX = threshold(100_000, tiny=(8,))
KEYS_MAX: Final = 2_000_000
"""A comparison holds the hashes of at most this many record keys in memory, and gives up beyond
that."""


class Digest(NamedTuple):
    """Represents a record by hashes of its key and content, so that large records take no
    memory."""

    content: int
    key: int | None
    is_tombstone: bool


class _Window(NamedTuple):
    records: dict[int, Digest]
    is_compacted: bool


class _Unread(Exception):
    def __init__(self, cause: CopyFaultCause) -> None:
        self.cause = cause


def truncated(start: int, end: int) -> CopyFaultCause:
    """Return the error which says that the source was truncated, and has lost the already copied
    offsets from `start` up to `end`."""
    text = f"the source was truncated: it has lost {offsets_text(start, end)}, which the copy has"
    return CopyFaultCause(CopyFaultKind.TRUNCATED, start, end, text)


async def diverged(
    source: Read,
    copy: Read,
    common: OffsetSpan,
    *,
    is_compacted: bool,
    source_end: Callable[[], Awaitable[int]],
) -> CopyFaultCause | None:
    """Compare the last records of a partition's copy with the source, to detect that the source has
    lost or replaced records that were copied. Returns the cause, or None if they agree.

    `common` is the offset range that both should have, and the copy ends with it. `source_end`
    fetches the source's last stable offset. Raises KafkaError for malformed records.
    """
    comparison = _Comparison(source, copy, common, is_compacted)
    try:
        await comparison.go_back()
        if comparison.lost_from is None:
            return await comparison.explain_removals(source_end)
    except _Unread as error:
        if comparison.lost_from is None:
            return error.cause
    return truncated(comparison.lost_from, common.end)


async def have_same_end(source: Read, copy: Read, common: OffsetSpan) -> bool:
    """Return whether `diverged` would find agreement in its first step, which reads only the last
    few offsets. That takes little memory, so it can run for many partitions at once."""
    return common.start >= common.end or await _Comparison(source, copy, common, False).ends_alike()


class _Comparison:
    def __init__(self, source: Read, copy: Read, common: OffsetSpan, is_compacted: bool) -> None:
        self.lost_from: int | None = None
        """The lowest offset at which source and copy are known to contradict each other, or
        None."""
        self._source = source
        self._copy = copy
        self._is_compacted = is_compacted
        self._start, self._end = common.start, common.end
        self._source_keys: set[int] = set()
        self._removed: dict[int, bool] = {}
        """Holds the record keys (as hashes) whose last record is in the source or in the copy, but
        not in both. The value says whether that record is a tombstone."""

    async def go_back(self) -> None:
        """Compare a partition's copy with its source from the end backwards, in growing ranges of
        offsets, until both have a record in common."""
        size, end = FIRST_WINDOW_OFFSETS, self._end
        while end > self._start:
            copied = await self._window(self._copy, end - size, end)
            present = copied and await self._window(self._source, end - size, end)
            if copied is None or present is None:
                size = max(1, size // 8)
                continue
            end -= size
            if self._compare(copied, present):
                return
            if len(self._removed) + len(self._source_keys) > KEYS_MAX:
                text = (
                    "the copy cannot be compared with the source, which has compacted more than "
                    f"{KEYS_MAX:,} keys before offset {self._end}"
                )
                raise _Unread(CopyFaultCause(CopyFaultKind.TOMBSTONES, self._end, -1, text))
            if len(copied.records) + len(present.records) <= WINDOW_RECORDS_MAX // 4:
                size *= 4

    async def ends_alike(self) -> bool:
        """Return whether both logs have records in their last offsets, and the same ones."""
        start = self._end - FIRST_WINDOW_OFFSETS
        try:
            copied = await self._window(self._copy, start, self._end)
            if copied is None or not copied.records:
                return False
            present = await self._window(self._source, start, self._end)
        except _Unread:
            return False
        return present is not None and present.records == copied.records

    async def _window(self, read: Read, start: int, end: int) -> _Window | None:
        """Read the digests of the records in an offset range, or return None if there are more than
        WINDOW_RECORDS_MAX."""
        records, is_compacted = dict[int, Digest](), False
        while (start := max(start, self._start)) < end:
            chunk = await self._next(read, start, end)
            records.update(digests(chunk))
            if len(records) > WINDOW_RECORDS_MAX:
                return None
            start, is_compacted = chunk.end, is_compacted or chunk.is_compacted
        return _Window(records, is_compacted)

    async def _next(self, read: Read, start: int, end: int) -> CopyChunk:
        found = await read(start, end)
        if isinstance(found, CopyChunk):
            return found
        if found.kind is not CopyFaultKind.OVERTAKEN:
            raise _Unread(found)
        self._start = max(self._start, found.end)
        return CopyChunk(start, found.end, b"")

    def _compare(self, copied: _Window, present: _Window) -> bool:
        """Compare the copy's records (`copied`) with the source's (`present`) in one range of
        offsets, from its end backwards. Returns whether that proves that both logs agree at all
        earlier offsets.

        A record that only one log has shows that they have diverged, unless it has a key and the
        other log is compacted.
        """
        agree = False
        for offset in sorted(copied.records.keys() | present.records.keys(), reverse=True):
            if offset < self._start:
                break
            ours = copied.records.get(offset)
            theirs = present.records.get(offset)
            if ours and theirs:
                agree = self._check_shared(offset, ours, theirs)
            elif ours:
                agree &= self._check_lone(offset, ours, present.is_compacted, is_settled=agree)
            elif theirs:
                # The copy may have been read from a replica that had compacted more than this one.
                has_gaps = copied.is_compacted or self._is_compacted
                is_settled = agree or theirs.is_tombstone
                agree &= self._check_lone(offset, theirs, has_gaps, is_settled=is_settled)
            if theirs and theirs.key is not None:
                self._source_keys.add(theirs.key)
        return agree

    def _check_shared(self, offset: int, ours: Digest, theirs: Digest) -> bool:
        """Return whether both logs have the same record at an offset, and note a loss if not."""
        if ours != theirs:
            self.lost_from = offset
        return ours == theirs

    def _check_lone(
        self, offset: int, record: Digest, is_other_compacted: bool, *, is_settled: bool
    ) -> bool:
        """Return whether compaction may be why one log lacks a record, and note a loss if not.

        Unless that `is_settled`, or the source has the key again, `explain_removals` confirms it.
        """
        if record.key is None or not is_other_compacted:
            self.lost_from = offset
            return False
        if not is_settled and record.key not in self._source_keys:
            self._removed.setdefault(record.key, record.is_tombstone)
        return True

    async def explain_removals(
        self, source_end: Callable[[], Awaitable[int]]
    ) -> CopyFaultCause | None:
        """Return a fault unless compaction explains every record that is in the source partition or
        in its copy, but not in both.

        Compaction only removes a value if a later record has its key. It only removes a tombstone
        after all earlier records with its key.
        """
        removed, at = self._removed, self._end
        for _ in range(3):  # Compaction goes on meanwhile, so a key may move beyond the end.
            end = await source_end() if removed else at
            while removed and at < end:
                chunk = await self._next(self._source, at, end)
                for key in removed.keys() & _keys(chunk):
                    del removed[key]
                at = chunk.end
        if self._start >= self._end:
            return None
        is_explained, at = all(removed.values()), self._start
        while removed and is_explained and at < self._end:
            chunk = await self._next(self._source, at, self._end)
            is_explained, at = removed.keys().isdisjoint(_keys(chunk)), chunk.end
        text = (
            "the copy has keys with other values than the source: either that has removed "
            "tombstones before they were copied, or it was truncated"
        )
        return (
            None if is_explained else CopyFaultCause(CopyFaultKind.TOMBSTONES, self._end, -1, text)
        )


def digests(chunk: CopyChunk) -> Iterator[tuple[int, Digest]]:
    """Yield the offset and the digest of each record. Raises KafkaError for a malformed one."""
    for _, batch in split_batches(chunk.batches):
        for each in iter_records(batch, errors="replace"):
            key = None if each.key is None else hash(each.key)
            content = hash((each.timestamp, each.value, *each.headers))
            yield each.offset, Digest(content, key, key is not None and each.value is None)


def _keys(chunk: CopyChunk) -> set[int]:
    return {digest.key for _, digest in digests(chunk) if digest.key is not None}
