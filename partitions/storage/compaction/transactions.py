"""Tells a compaction which batches were aborted, and which transaction markers must stay."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from operator import attrgetter

from partitions.records import BatchHeader
from partitions.storage.states.transactions import AbortedTransaction

_first_offset = attrgetter("first_offset")


class AbortedTransactions:
    """Looks up whether a batch belongs to one of a log's aborted transactions."""

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._by_producer: dict[int, list[AbortedTransaction]] = {}
        for each in sorted(aborted, key=_first_offset):
            self._by_producer.setdefault(each.producer_id, []).append(each)

    def contain(self, header: BatchHeader) -> bool:
        """Return whether this batch of records belongs to an aborted transaction."""
        if not header.transactional:
            return False
        own = self._by_producer.get(header.producer_id, [])
        at = bisect_right(own, header.base_offset, key=_first_offset) - 1
        return at >= 0 and header.base_offset <= own[at].last_offset


class OpenTransactions:
    """Tracks the transactions that have records in a compaction's new files, but no marker yet.

    A marker must stay as long as any record of its transaction does.
    """

    def __init__(self) -> None:
        self._producers: set[int] = set()

    def kept(self, header: BatchHeader) -> None:
        """Note that a batch of records survives the compaction."""
        if header.transactional:
            self._producers.add(header.producer_id)

    def end(self, header: BatchHeader) -> bool:
        """Close the transaction of this marker, and return whether any of its records has
        survived."""
        if header.producer_id not in self._producers:
            return False
        self._producers.remove(header.producer_id)
        return True
