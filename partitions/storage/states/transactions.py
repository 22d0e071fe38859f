"""Transactions of one partition: which are open, and the last stable offset.

Consumers with `read_committed` read up to the last stable offset: the first record of the oldest
transaction that is not decided there. A transaction is decided when its marker is committed, so the
offset depends on committed entries only, and entries that may still be truncated wait in a queue.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from typing import NamedTuple

from partitions.errors import KafkaError
from partitions.records import BatchHeader, ControlType, EndTxnMarker, parse_end_txn_marker
from raftlog.errors import CorruptLog
from raftlog.types import Buffer


class AbortedTransaction(NamedTuple):
    """A transaction whose records consumers with `read_committed` must skip."""

    producer_id: int
    first_offset: int
    """Its first record."""
    last_offset: int
    """Its marker."""
    oldest_offset: int
    """No transaction that ends later began before this offset."""


class _Event(NamedTuple):
    """A transaction begins or ends with the batch at `offset`."""

    offset: int
    producer_id: int
    first_offset: int
    ends: bool


class LogTransactions:
    """The open transactions of one log: at its end, and in its committed part."""

    __slots__ = (
        "open",
        "_events",
        "_restored",
        "_undecided",
    )

    def __init__(self) -> None:
        self.open: dict[int, int] = {}
        """First offset by producer id, at the log's end."""
        self._undecided: OrderedDict[int, int] = OrderedDict()
        """The same for the committed part, in the order of the offsets."""
        self._events: list[_Event] = []
        """Those that are not committed yet."""
        self._restored = 0
        """The log's end when the state was restored. Until that is committed, it is unknown which
        transactions before it are decided."""

    def appended(self, header: BatchHeader, marker: EndTxnMarker | None) -> int | None:
        """A batch was written. Returns the first offset of the transaction that it ends."""
        if not header.transactional or (header.control and marker is None):
            return None
        producer, offset = header.producer_id, header.base_offset
        if marker is None:
            if producer not in self.open:
                self.open[producer] = offset
                self._events.append(_Event(offset, producer, offset, False))
            return None
        first = self.open.pop(producer, None)
        if first is not None:
            self._events.append(_Event(offset, producer, first, True))
        return first

    def can_revert(self, offset: int) -> bool:
        """Were the batches from `offset` on written since the state was restored?"""
        return offset >= self._restored

    def truncated(self, offset: int) -> bool:
        """Batches from `offset` on are removed. False: restore the state at `offset`."""
        if not self.can_revert(offset):
            return False
        while self._events and self._events[-1].offset >= offset:
            event = self._events.pop()
            if event.ends:
                self.open[event.producer_id] = event.first_offset
            else:
                del self.open[event.producer_id]
        return True

    def committed(self, offset: int) -> None:
        """Everything below `offset` is committed."""
        count = 0
        for event in self._events:
            if event.offset >= offset:
                break
            count += 1
            if event.ends:
                del self._undecided[event.producer_id]
            else:
                self._undecided[event.producer_id] = event.offset
        del self._events[:count]

    def stable_offset(self, high_watermark: int) -> int:
        """The last stable offset; 0 if it is unknown."""
        if high_watermark < self._restored:
            return 0
        return next(iter(self._undecided.values()), high_watermark)

    def oldest(self, offset: int) -> int:
        """No transaction that ends from `offset` on, the log's end, began before this offset."""
        if self._events:
            offset = self._events[0].offset
        return next(iter(self._undecided.values()), offset)

    def restore(self, offset: int, transactions: Mapping[int, int]) -> None:
        """Restore what `open` was when the log ended at `offset`."""
        self.open.clear()
        self.open.update(transactions)
        self._undecided = OrderedDict(sorted(transactions.items(), key=lambda item: item[1]))
        self._events.clear()
        self._restored = offset


def marker_of(header: BatchHeader, batch: Buffer) -> EndTxnMarker | None:
    """The transaction's marker in a control batch of the log."""
    if not header.control:
        return None
    try:
        return parse_end_txn_marker(batch)
    except KafkaError as error:
        text = f"the control batch at offset {header.base_offset} is unreadable: {error.message}"
        raise CorruptLog(text) from error


def is_abort(marker: EndTxnMarker | None) -> bool:
    """Does the marker abort the transaction?"""
    return marker is not None and marker.type is ControlType.ABORT
