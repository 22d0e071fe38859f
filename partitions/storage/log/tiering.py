"""What the leader asks of a log with a remote tier: the next upload, and local retention."""

from __future__ import annotations

from dataclasses import replace

from partitions.storage import reading, retention
from partitions.storage.log.contents import AbortedScan
from partitions.storage.log.trimming import ABORTED_PER_TURN, TrimmedLog
from partitions.storage.remote.objects import Upload
from partitions.storage.segment import BatchFile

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
        scan = self._find_aborted(base, file)
        position = file.position_of(base)
        size = file.position_of(scan.end) - position
        self._upload_scan = None
        epochs = self._all_epochs()
        first = (reading.epoch_at(epochs, base)[0], base)
        own = (first, *[each for each in epochs if base < each[1] < scan.end])
        return Upload(
            file.log_path, position, size, base, scan.end, file.has_gaps, own, tuple(scan.found)
        )

    def _find_aborted(self, base: int, file: BatchFile) -> AbortedScan:
        """After WouldBlock, it goes on where it was."""
        scan = self._upload_scan
        if scan is None or scan.base != base or scan.end > file.end_offset:
            scan = self._upload_scan = AbortedScan(base, file.end_offset, [])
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

    def local_retention_target(
        self, now_ms: int, retention_ms: int, retention_bytes: int
    ) -> int | None:
        """The local start by these limits, never beyond the remote tier; None for no change."""
        config = replace(self.config, retention_ms=retention_ms, retention_bytes=retention_bytes)
        start = max(self.local_start_offset, self.tier.local_start)
        return retention.retention_target(self.batch_files(), config, start, now_ms, self.tier.end)
