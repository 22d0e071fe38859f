"""Plans for one tiered log what to upload next, and which segments to keep on this disk."""

from dataclasses import dataclass, replace
from itertools import chain

from partitions.broker.storage import reading, retention
from partitions.broker.storage.arrivals import latest_arrival
from partitions.broker.storage.log.partition_log import ABORTED_PER_TURN, PartitionLog
from partitions.broker.storage.remote.objects import SegmentUpload
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.segment import BatchFile
from partitions.broker.storage.states.transactions import AbortedTransaction
from raftlog.only_reads import only_reads
from raftlog.thresholds import threshold

ABORTED_MAX = threshold(50_000, tiny=(1,))
"""An upload is cut short after this many aborted transactions. The remote segment's index lists
them, and must stay small enough to be fetched with one read."""


@dataclass(slots=True)
class _AbortedScan:
    """The aborted transactions found so far that have records at offsets `base` to `end` - 1."""

    birth: tuple[int, int]
    """`PartitionLog.birth` when the search began. If a snapshot replaces the log, it begins
    again."""
    base: int
    end: int
    found: list[AbortedTransaction]


class UploadPlanner:
    """Plans the uploads of one log, which it only reads."""

    __slots__ = ("_log", "_scan")

    def __init__(self, log: PartitionLog) -> None:
        self._log = log
        self._scan: _AbortedScan | None = None
        """The search for an upload's aborted transactions is kept here while it waits for the
        disk."""

    @only_reads
    def next_sealed(self, stable_offset: int) -> BatchFile | None:
        """Return the local file that is to be uploaded next, which has the first offset that is not
        in the object store yet. Return None if that is the active segment, or ends above the last
        stable offset `stable_offset`."""
        log = self._log
        file = log.file_at(max(log.tier.end, log.log_start_offset))
        return None if file is log.segments[-1] or file.end_offset > stable_offset else file

    def next_upload(self, stable_offset: int) -> SegmentUpload | None:
        """Plan the next upload, or return None if no sealed file below the last stable offset
        waits.

        The upload may begin inside a file, because an earlier leader may have rolled its segments
        at other offsets. Under `nowait`, this may raise WouldBlock.
        """
        log = self._log
        tiered_end, start = log.tier.end, max(log.tier.end, log.log_start_offset)
        file = self.next_sealed(stable_offset)
        if log.is_restoring or file is None:
            return None
        base = start if start == tiered_end else max(tiered_end, file.position_before(start).offset)
        return self._upload_of(base, file.end_offset)

    def upload_again(self, segment: RemoteSegment) -> SegmentUpload | None:
        """Plan the upload that recreates a remote segment's objects. Return None unless all its
        records are on this disk."""
        log = self._log
        if segment.base < log.files_start or segment.end > log.end:
            return None
        return self._upload_of(segment.base, segment.end)

    def _upload_of(self, base: int, end: int) -> SegmentUpload:
        log = self._log
        scan = self._find_aborted(base, end)
        file = log.file_at(base)
        position = file.position_of(base)
        size, has_gaps = file.position_of(scan.end) - position, file.has_gaps
        further: list[tuple[int, str]] = []
        if file.end_offset < scan.end:
            for each in log.batch_files():
                if base < each.base < scan.end and each.size:
                    further.append((size, each.log_path))
                    size, has_gaps = size + each.position_of(scan.end), has_gaps or each.has_gaps
        self._scan = None
        epochs = log.all_epochs()
        first = (reading.epoch_at(epochs, base)[0], base)
        own = (first, *[epoch for epoch in epochs if base < epoch[1] < scan.end])
        aborted, rest = tuple(scan.found), tuple(further)
        arrived_ms = latest_arrival(log.files_between(base, scan.end))
        return SegmentUpload(
            file.log_path, position, size, base, scan.end, has_gaps, own, aborted, rest, arrived_ms
        )

    def _find_aborted(self, base: int, end: int) -> _AbortedScan:
        """Collect the aborted transactions for an upload of offsets `base` to `end` - 1. After
        WouldBlock, the next call continues the search."""
        log = self._log
        scan = self._scan
        if scan is None or scan.birth != log.birth or scan.base != base or scan.end > end:
            scan = self._scan = _AbortedScan(log.birth, base, end, [])
        found = scan.found
        rest = found[-1].last_offset + 1 if found else base
        for each in reading.aborted_transactions(log.segments, rest, scan.end):
            if each.first_offset < scan.end:
                found.append(each)
                if len(found) == ABORTED_MAX:
                    scan.end = min(scan.end, each.last_offset + 1)
                if not len(found) % ABORTED_PER_TURN:
                    log.files.pause()
            if each.oldest_offset >= scan.end:
                break
        return scan

    @only_reads
    def upload_lag(self) -> tuple[int, int]:
        """Return the number and the bytes of the sealed files that are not completely uploaded."""
        log = self._log
        start = max(log.tier.end, log.log_start_offset)
        sizes = [file.size for file in log.files_after(start)[:-1]]
        return len(sizes), sum(sizes)

    @only_reads
    def pending(self, now_ms: int) -> tuple[int, int]:
        """Return the bytes of all files that are not completely uploaded, including the active
        segment, and the milliseconds since the oldest of them got its first batch."""
        log = self._log
        start = max(log.tier.end, log.log_start_offset)
        files = [file for file in log.files_after(start) if file.size]
        if not files:
            return 0, 0
        return sum([file.size for file in files]), max(0, now_ms - files[0].first_write_ms(now_ms))

    def open_for_ms(self, now_ms: int) -> int:
        """Return the time since the active segment got its first batch, whatever that batch's
        timestamp is; -1 if it is empty. The first call that sees a batch starts the count, so call
        this periodically."""
        active = self._log.segments[-1]
        return now_ms - active.first_write_ms(now_ms) if active.size else -1

    @property
    @only_reads
    def open_start(self) -> int:
        """The base offset of the active segment."""
        return self._log.segments[-1].base

    @only_reads
    def local_retention_target(
        self,
        now_ms: int,
        retention_ms: int,
        retention_bytes: int,
        end: int = 1 << 62,
        aged_end: int = 0,
    ) -> int | None:
        """Return the offset below which local retention by these limits may delete segments, or
        None for no change. It is never beyond the uploaded records, or beyond `end`. The replica
        has had the records below `aged_end` for longer than `retention_ms`."""
        log = self._log
        config = replace(log.config, retention_ms=retention_ms, retention_bytes=retention_bytes)
        config = replace(config, by_arrival=False)  # The records stay in the object store.
        start = max(log.local_start_offset, log.tier.local_start)
        end = min(end, log.tier.end)
        files = chain(log.compacted.files, log.segments)
        return retention.retention_target(
            files,
            config,
            start,
            now_ms,
            end,
            size_bytes=log.batch_bytes,
            aged_end=aged_end,
            by_last_write=True,
        )
