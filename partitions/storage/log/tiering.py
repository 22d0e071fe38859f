"""What the leader asks of a log with a remote tier: the next upload, and local retention."""

from __future__ import annotations

from dataclasses import replace

from partitions.storage import reading, retention
from partitions.storage.log.contents import AbortedScan
from partitions.storage.log.trimming import ABORTED_PER_TURN, TrimmedLog
from partitions.storage.remote.objects import Upload
from partitions.storage.remote.segments import RemoteSegment
from partitions.storage.segment import BatchFile, Segment

ABORTED_MAX = 50_000
"""A remote segment ends with the marker of so many aborted transactions: its index is one read."""


class TieredLog(TrimmedLog):
    """A log whose old files are copied to an object store."""

    __slots__ = ()

    def next_sealed(self, stable_offset: int) -> BatchFile | None:
        """The file in which the remote tier ends, if it is sealed and below this offset."""
        file = self.file_at(max(self.tier.end, self.log_start_offset))
        return None if file is self._segments[-1] or file.end_offset > stable_offset else file

    def next_upload(self, stable_offset: int) -> Upload | None:
        """The rest of the sealed file in which the remote tier ends, if it is below the last stable
        offset. Another leader may have rolled elsewhere. A read like any other under `nowait`."""
        tiered_end, start = self.tier.end, max(self.tier.end, self.log_start_offset)
        file = self.next_sealed(stable_offset)
        if self.is_restoring or file is None:
            return None
        base = start if start == tiered_end else max(tiered_end, file.place_before(start).offset)
        return self._upload_of(base, file.end_offset)

    @property
    def files_start(self) -> int:
        """The first offset in a local file. It may be below the log's start."""
        return (self.compacted.files[0] if self.compacted.files else self._segments[0]).base

    def upload_again(self, segment: RemoteSegment) -> Upload | None:
        """What makes the objects of a named segment, if all its records are local."""
        if segment.base < self.files_start or segment.end > self.end:
            return None
        return self._upload_of(segment.base, segment.end)

    def _upload_of(self, base: int, end: int) -> Upload:
        scan = self._find_aborted(base, end)
        file = self.file_at(base)
        position = file.position_of(base)
        size, has_gaps = file.position_of(scan.end) - position, file.has_gaps
        further: list[tuple[int, str]] = []
        if file.end_offset < scan.end:
            for each in self.batch_files():
                if base < each.base < scan.end and each.size:
                    further.append((size, each.log_path))
                    size, has_gaps = size + each.position_of(scan.end), has_gaps or each.has_gaps
        self._upload_scan = None
        epochs = self._all_epochs()
        first = (reading.epoch_at(epochs, base)[0], base)
        own = (first, *[epoch for epoch in epochs if base < epoch[1] < scan.end])
        aborted, rest = tuple(scan.found), tuple(further)
        return Upload(file.log_path, position, size, base, scan.end, has_gaps, own, aborted, rest)

    def _find_aborted(self, base: int, end: int) -> AbortedScan:
        """After WouldBlock, it goes on where it was."""
        scan = self._upload_scan
        if scan is None or scan.base != base or scan.end > end:
            scan = self._upload_scan = AbortedScan(base, end, [])
        found = scan.found
        rest = found[-1].last_offset + 1 if found else base
        for each in reading.aborted_transactions(self._segments, rest, scan.end):
            if each.first_offset < scan.end:
                found.append(each)
                if len(found) == ABORTED_MAX:
                    scan.end = min(scan.end, each.last_offset + 1)
                if not len(found) % ABORTED_PER_TURN:
                    self.files.pause()
            if each.oldest_offset >= scan.end:
                break
        return scan

    def upload_lag(self) -> tuple[int, int]:
        """The number and the bytes of the sealed files that are not wholly in the store."""
        start = max(self.tier.end, self.log_start_offset)
        sizes = [file.size for file in self.batch_files()[:-1] if file.end_offset > start]
        return len(sizes), sum(sizes)

    def pending(self, now_ms: int) -> tuple[int, int]:
        """The bytes of all files that are not wholly in the store, also of the open one, and the
        milliseconds since the first of them got its first batch."""
        start = max(self.tier.end, self.log_start_offset)
        files = [file for file in self.batch_files() if file.size and file.end_offset > start]
        if not files:
            return 0, 0
        return sum([file.size for file in files]), max(0, now_ms - _arrived_ms(files[0], now_ms))

    def open_for_ms(self, now_ms: int) -> int:
        """The time since the open segment got its first batch, whatever that batch's timestamp is;
        -1 if it has none. It counts from the first call, so this is called periodically."""
        active = self._segments[-1]
        return max(0, now_ms - _arrived_ms(active, now_ms)) if active.size else -1

    @property
    def open_start(self) -> int:
        """The first offset of the open segment."""
        return self._segments[-1].base

    def local_retention_target(
        self, now_ms: int, retention_ms: int, retention_bytes: int, end: int = 1 << 62
    ) -> int | None:
        """The local start by these limits, never beyond the remote tier or `end`; None for no
        change."""
        config = replace(self.config, retention_ms=retention_ms, retention_bytes=retention_bytes)
        start = max(self.local_start_offset, self.tier.local_start)
        end = min(end, self.tier.end)
        files = self.batch_files()
        return retention.retention_target(files, config, start, now_ms, end, by_last_write=True)


def _arrived_ms(file: BatchFile, now_ms: int) -> int:
    """By this broker's clock. After a start, only the file's last write is known."""
    if not isinstance(file, Segment):
        return min(now_ms, file.written_ms())
    if file.seen_ms < 0:
        file.seen_ms = min(now_ms, file.written_ms())
    return file.seen_ms
