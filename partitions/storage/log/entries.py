"""Reads of Raft: entries and their terms, by index."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from contextlib import AbstractContextManager

from partitions.storage.log.fetching import FetchedLog
from partitions.storage.log.saved_states import StatesScan
from partitions.storage.segment import Place, Segment
from partitions.storage.states.log_states import StatesSnapshot
from raftlog.errors import Compacted
from raftlog.types import (
    Configuration,
    Entry,
    LogPosition,
)


class EntryLog(FetchedLog):
    """A raftlog `LogReader`."""

    __slots__ = ()

    def term(self, index: int) -> int:
        if index != self._meta.position.index:
            self._check(index)
        return self._runs.term(index)

    def end_offset(self, index: int) -> int:
        """The offset after entry `index`; the last thousand entries need no read."""
        if index == self._meta.position.index:
            return self._meta.position.offset
        self._check(index)
        return self._segment_of(index).locate(index + 1).offset

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        if low >= high:
            return []
        self._check(low)
        self._check(high - 1)
        out: list[Entry] = []
        while low < high:
            segment = self._segment_of(low)
            stop = min(high, segment.last_index + 1)
            more = segment.read_from(low, stop, max_bytes)
            self._check_terms(segment, more)
            size = sum(len(entry.payload) for entry in more)
            if out and size > max_bytes:
                return out
            out += more
            max_bytes -= size
            if more[-1].index + 1 < stop:
                return out
            low = stop
        return out

    def _check_terms(self, segment: Segment, entries: Sequence[Entry]) -> None:
        """Compare the leader epochs of batches, which are outside the CRC, with the sidecars'
        terms."""
        term = self._runs.term(entries[0].index)
        if term == self._runs.term(entries[-1].index):
            wrong = [entry.index for entry in entries if entry.term != term]
        else:
            wrong = [entry.index for entry in entries if entry.term != self._runs.term(entry.index)]
        if wrong:
            raise segment.entry_corrupt(wrong[0], "the leader epoch is not its entry's term")

    def configurations(self) -> list[tuple[int, Configuration]]:
        return list(self._configurations)

    def _check(self, index: int) -> None:
        if index <= self._meta.position.index:
            raise Compacted(f"{self.path}: entry {index} is at or below the snapshot")
        if index > self._segments[-1].last_index:
            raise IndexError(f"{self.path}: entry {index} is beyond the end")

    def _segment_of(self, index: int) -> Segment:
        if index >= self._segments[-1].first_index:
            return self._segments[-1]
        count = bisect_right(self._segments, index, key=lambda segment: segment.first_index)
        if count:
            return self._segments[count - 1]
        raise Compacted(f"{self.path}: entry {index} is at or below the snapshot")

    def nowait(self) -> AbstractContextManager[None]:
        """See `FileCache.nowait`."""
        return self.files.nowait()

    def _states_at(self, offset: int) -> StatesSnapshot:
        """The states as they were at `offset`; a read like any other under `nowait`."""
        scan, reactor = self._scan, self.files.reactor
        may_wait = reactor is None or self.files.may_wait
        if scan is None or scan.offset != offset or (may_wait and scan.result is None):
            segments = [*self._garbage, *self._segments]
            scan = self._scan = StatesScan(self.files, self.path, self.config, segments, offset)
        if reactor is None or may_wait:
            return scan.result or scan.run()
        return scan.get(reactor, self._place_after)

    def _place_after(self, position: LogPosition) -> Place | None:
        """See `StatesScan.get`."""
        if not self._meta.position.index < position.index <= self._segments[-1].last_index:
            return None
        place = self._segment_of(position.index).locate(position.index + 1)
        is_same = (self._runs.term(position.index), place.offset) == position[1:]
        return place if is_same else None
