"""Reads of consumers: batches by offset, offsets by time."""

from __future__ import annotations

from collections.abc import Sequence

from partitions.records import end_of
from partitions.storage import reading
from partitions.storage.errors import OffsetOutOfRange
from partitions.storage.log.contents import LogContents
from partitions.storage.states.transactions import AbortedTransaction
from raftlog.types import (
    Buffer,
)


class FetchedLog(LogContents):
    """A log that consumers read."""

    __slots__ = ()

    def read_batches(
        self, offset: int, max_bytes: int, end_offset: int, *, at_least_one: bool = True
    ) -> Buffer:
        """Whole batches from the first one that ends after `offset`, all below `end_offset`.

        At most `max_bytes` (and some 2,000 batches), but with `at_least_one` the first batch
        whatever its size; empty at the end. One file's bytes at a time. Raises OffsetOutOfRange,
        and CorruptLog for a batch that differs from the written one.
        """
        if not self.log_start_offset <= offset <= self.end:
            raise OffsetOutOfRange(offset, self.log_start_offset, self.end)
        if offset >= end_offset:
            return b""
        below = offset < self._meta.position.offset
        segments = self.batch_files() if below else self._segments
        return reading.read_batches(
            segments, self._all_epochs(), offset, max_bytes, end_offset, at_least_one
        )

    def aborted_transactions(self, offset: int, batches: Buffer) -> Sequence[AbortedTransaction]:
        """The aborted transactions with records in `batches`, which were read from `offset` on."""
        if not reading.may_have_aborted(self._segments, offset):
            return ()
        return list(reading.aborted_transactions(self._segments, offset, end_of(batches)))

    def offset_for_timestamp(
        self, timestamp_ms: int, search: reading.TimeSearch | None = None
    ) -> tuple[int, int] | None:
        """(timestamp, offset) of the first record at or after `timestamp_ms`.

        The only look-up that decodes records. Raises KafkaError if a batch cannot be decompressed.
        """
        search = search or reading.TimeSearch()
        return reading.find_time(self.batch_files(), timestamp_ms, self.log_start_offset, search)

    def max_timestamp(
        self, end_offset: int | None = None, search: reading.TimeSearch | None = None
    ) -> tuple[int, int] | None:
        """(timestamp, offset) of the first record with the largest timestamp (KIP-734).

        With `end_offset`, which must be the end of a batch, only records before it count.
        """
        end = self.end if end_offset is None else end_offset
        search = search or reading.TimeSearch()
        return reading.latest_time(self.batch_files(), self.log_start_offset, end, search)
