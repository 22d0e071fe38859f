"""Corrects a file's time index where batch headers understate their records' timestamps.

Some producers leave the largest timestamp in a batch's header unset (`hides_time`). Before feature
level 5, brokers indexed such batches by that header, so a file can look older than it is, and
retention would delete it too early. A file that was there at the broker's start is therefore not
deleted by age until this check has read it. From level 5 on, the result is saved in the segment's
sidecar, and later starts skip the check.
"""

from partitions.broker.storage.compaction.files import CompactedFile
from partitions.broker.storage.segment import BatchFile, Segment
from partitions.protocol.records import crc_matches, parse_header
from partitions.protocol.records.header import HEADER_BYTES, plausible
from partitions.protocol.records.scan import hides_time, latest_timestamp
from raftlog.seams import File
from raftlog.thresholds import threshold

STEP_BYTES = threshold(256 * 1024, tiny=(500,))
STEP_RECORDS = threshold(20_000, tiny=(2,))


class TimeCheck:
    """The check of one file, in steps: `read` on a storage thread, then `apply` on the loop."""

    def __init__(self, file: BatchFile) -> None:
        self.file = file
        self._end = file.unchecked_bytes
        self._position = self._reached = 0
        self._latest = -1
        """The largest timestamp so far in the batches that had to be decoded."""
        self._is_wrong = False
        """Whether a record was found that is later than its batch's header claims."""
        self._found = [(0, -1)]
        """The (byte position, timestamp) of each batch that has raised `_latest` since `apply`."""

    @property
    def is_over(self) -> bool:
        """Whether the file is completely checked, or was truncated and needs a new check."""
        return self.file.unchecked_bytes != self._end or not self._end

    def read(self) -> None:
        """Examine the file's next batches. Raises OSError, and CorruptLog if the file is gone."""
        handle = self.file.files.fs.open(self.file.log_path)
        try:
            self._reached = self._read(handle, self._position)
        finally:
            handle.close()

    def _read(self, handle: File, begin: int) -> int:
        """Return the position reached. Damage just ends the check: serving the batch reports it."""
        data = handle.pread(min(STEP_BYTES, self._end - begin), begin)
        at = records = 0
        while at + HEADER_BYTES <= len(data) and records < STEP_RECORDS:
            header = parse_header(data, at)
            if not plausible(header) or begin + at + header.size > self._end:
                return self._end
            if hides_time(header):
                batch = handle.pread(header.size, begin + at)
                latest = latest_timestamp(batch, header) if crc_matches(batch, header) else -1
                records += max(header.records_count, STEP_RECORDS // 100 if header.codec else 0)
                self._is_wrong |= latest > header.max_timestamp
                if latest > self._latest:
                    self._latest = latest
                    self._found.append((begin + at, latest))
            at += header.size
        return begin + at if at else self._end

    def apply(self) -> None:
        """Correct the file's index with the timestamps that `read` has found.

        Reading the sidecar may raise WouldBlock, but only before anything is changed.
        """
        if self.is_over:
            return
        file, is_last = self.file, self._reached >= self._end
        if self._latest >= 0 and isinstance(file, Segment):
            file.tables.keep_in_memory()
            stop = file.size if is_last else self._reached
            ends = [*[position for position, _ in self._found[1:]], stop]
            for (position, latest), end in zip(self._found, ends, strict=True):
                file.tables.fresh.points.raise_times(position, end, latest)
        if self._is_wrong and isinstance(file, CompactedFile):
            file.hides_times = True
        file.max_timestamp = max(file.max_timestamp, self._latest)
        self._position, self._found = self._reached, [(self._reached, self._latest)]
        if is_last:
            file.unchecked_bytes = 0
