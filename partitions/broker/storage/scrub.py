"""Reads all files of a log once, to find damage in data that nobody asks for.

It reads the batches as consumers do, with the same checks, and also each segment's `.raft` file,
each index, and `log.snapshot`. The `.producers` files are left out: they can be rebuilt from the
others, and a damaged one is ignored.
"""

from contextlib import closing

from partitions.broker.storage.compaction.files import CompactedFile
from partitions.broker.storage.log import PartitionLog
from partitions.broker.storage.segment import BatchFile, Segment
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME, check_manifest
from partitions.protocol.records import end_of
from raftlog.disk.cold_reads import ColdReads


class LogScrub:
    """Verifies a log's files step by step, up to the end that the log had when the scrub began."""

    def __init__(self, log: PartitionLog, offset: int = 0) -> None:
        self.offset = offset
        """The verification of the log has covered the batches below this offset."""
        self.is_over = False
        self._log = log
        self._end = log.end
        self._file: BatchFile | None = None
        self._position: int | None = None
        """The current file's metadata (a segment's `.raft` file, or a compacted file's index) is
        verified up to this byte; None means completely."""
        self._background = ColdReads()
        self._background.reactor = log.files.reactor

    def step(self, max_bytes: int) -> int:
        """Verify the next part of the log, and return its size in bytes. Raises CorruptLog. A step
        may be retried after WouldBlock, and the log may change between steps."""
        log = self._log
        offset = min(max(self.offset, log.local_start_offset), log.end)
        file = log.file_at(offset)
        if file is not self._file:
            self._file, self._position = file, 0
            self._drop_buffered(file)
        if self._position is not None:
            return self._verify_tables(file, self._position)
        if offset >= min(self._end, log.end):
            size = self._verify_manifest()
            self.is_over = True
            return size
        batches = log.read_batches(offset, max_bytes, log.end)
        self.offset = min(end_of(batches), file.end_offset) if batches else file.end_offset
        return len(batches)

    def _drop_buffered(self, file: BatchFile) -> None:
        """Evict the file from the broker's read buffer, so that it is verified as it is now, and
        not from a buffered copy."""
        assert isinstance(file, Segment | CompactedFile)
        if (pool := self._log.files.pool) is not None:
            for path in file.all_paths():
                pool.drop(path)

    def _verify_manifest(self) -> int:
        """Verify the checksum of `log.snapshot`, and return its size. That is done on the
        background thread, so that no sync job can replace the file meanwhile."""
        if self._log.files.may_wait or self._background.reactor is None:
            return self._read_manifest()
        return self._background.read(MANIFEST_NAME, lambda: None, self._read_manifest)

    def _read_manifest(self) -> int:
        fs, path = self._log.files.fs, f"{self._log.path}/{MANIFEST_NAME}"
        if not fs.exists(path):
            return 0
        with closing(fs.try_open(path)) as file:
            data = file.pread(file.size(), 0)
        check_manifest(data, path)
        return len(data)

    def _verify_tables(self, file: BatchFile, position: int) -> int:
        if isinstance(file, CompactedFile):
            size = file.read_index().memory_bytes
            self._position = None
            return size
        assert isinstance(file, Segment)
        end = file.tables.verify(position, file.side_size)
        self._position = end if end < file.side_size else None
        return end - position


def verify(log: PartitionLog, low: int = 0, high: int | None = None) -> None:
    """Verify a log that is not in service, from offset `low` to `high` or its end. This blocks, and
    raises CorruptLog."""
    scrub = LogScrub(log, low)
    while not scrub.is_over and (high is None or scrub.offset < high):
        scrub.step(1024 * 1024)
