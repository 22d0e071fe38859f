"""Tells a compaction which batches were aborted, and which transaction markers must stay."""

from array import array
from bisect import bisect_right
from collections.abc import Iterable
from operator import attrgetter

from partitions.broker.storage.states.transactions import AbortedTransaction, is_abort, marker_of
from partitions.protocol.records import BatchHeader
from raftlog.types import Buffer

_first_offset = attrgetter("first_offset")


class AbortedTransactions:
    """Looks up whether a batch belongs to one of a log's aborted transactions."""

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        self._by_producer: dict[int, tuple[array[int], array[int]]] = {}
        """The first and the last offsets of each producer's transactions, in order. There may be
        millions."""
        for each in sorted(aborted, key=_first_offset):
            self._add(each.producer_id, each.first_offset, each.last_offset)

    def _add(self, producer_id: int, first: int, last: int) -> None:
        if producer_id not in self._by_producer:
            self._by_producer[producer_id] = array("q"), array("q")
        firsts, lasts = self._by_producer[producer_id]
        at = bisect_right(firsts, first)
        firsts.insert(at, first)
        lasts.insert(at, last)

    def read_markers(self, batches: Iterable[tuple[BatchHeader, Buffer]]) -> None:
        """Add the transactions that are aborted by markers among these consecutive batches."""
        first_offsets: dict[int, int] = {}
        for header, batch in batches:
            if not header.transactional:
                continue
            if not header.control:
                first_offsets.setdefault(header.producer_id, header.base_offset)
            elif (marker := marker_of(header, batch)) is not None:
                first = first_offsets.pop(header.producer_id, None)
                if first is not None and is_abort(marker):
                    self._add(header.producer_id, first, header.base_offset)

    def contain(self, header: BatchHeader) -> bool:
        """Return whether this batch of records belongs to an aborted transaction."""
        if not header.transactional or header.producer_id not in self._by_producer:
            return False
        firsts, lasts = self._by_producer[header.producer_id]
        at = bisect_right(firsts, header.base_offset) - 1
        return at >= 0 and header.base_offset <= lasts[at]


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
