"""Corrects a file's index where batch headers understate their records' timestamps.

Some producers leave the largest timestamp in a batch's header unset (`hides_time`). Before feature
level 5, brokers stored such batches as they were, and indexed them by that header. So retention
does not delete a file by age that was there at the broker's start, until this check has read its
headers. From level 5 on, the result is saved in a segment's `.raft` file.
"""

from __future__ import annotations

from partitions.records import crc_matches, parse_header
from partitions.records.header import HEADER_BYTES, plausible
from partitions.records.scan import hides_time, latest_timestamp
from partitions.storage.compaction.files import CompactedFile
from partitions.storage.segment import BatchFile, Segment
from raftlog.seams import File
from raftlog.thresholds import threshold

STEP_BYTES = threshold(256 * 1024, tiny=(500,))
STEP_RECORDS = threshold(20_000, tiny=(2,))


class TimeCheck:
    """Finds the records in one file whose timestamps are later than their batch headers say, and
    corrects the index. It works in steps: `read` on a storage thread, then `apply` on the event
    loop."""

    def __init__(self, file: BatchFile) -> None:
        self.file = file
        self._end = file.unchecked_bytes
        self._position = self._reached = 0
        self._latest = -1
        """This is the largest record timestamp so far in those batches whose header does not state
        it, and which therefore had to be decoded."""
        self._is_wrong = False
        """This is true once a record was found that is later than its batch's header claims."""
        self._found = [(0, -1)]
        """This has a (byte position, timestamp) pair for each batch that has raised the largest
        timestamp found so far, since the file's index was last corrected."""

    @property
    def is_over(self) -> bool:
        """Whether the file is completely checked, or was truncated and needs a new check."""
        return self.file.unchecked_bytes != self._end or not self._end

    def read(self) -> None:
        """Read the file's next batches, and note records whose timestamps are later than their
        headers say. Raises OSError, and CorruptLog if the file is gone."""
        handle = self.file.files.fs.open(self.file.log_path)
        try:
            self._reached = self._read(handle, self._position)
        finally:
            handle.close()

    def _read(self, handle: File, begin: int) -> int:
        """Examine the timestamps of the next batches from byte `begin` on, and return the position
        after them. Damage just ends the check: it is reported when the batch is served."""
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
        """Correct the file's index with the timestamps that `read` has found. This may have to read
        the segment's `.raft` file, and raise WouldBlock, but only before it changes anything."""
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
