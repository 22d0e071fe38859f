"""Transactions of one partition: which are open, and the last stable offset.

Consumers with `read_committed` read up to the last stable offset: the first record of the oldest
transaction that is not decided there. A transaction is decided when its marker is committed, so the
offset depends on committed entries only, and entries that may still be truncated wait in a queue.
"""

from collections import OrderedDict
from collections.abc import Mapping
from typing import NamedTuple

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, ControlType, EndTxnMarker, parse_end_txn_marker
from raftlog.errors import CorruptLog
from raftlog.types import Buffer


class AbortedTransaction(NamedTuple):
    """A transaction whose records consumers with `read_committed` must skip."""

    producer_id: int
    first_offset: int
    last_offset: int
    """The offset of the abort marker."""
    oldest_offset: int
    """No transaction that ends after this one began before this offset. That lets a search for
    aborted transactions stop early."""


class _Event(NamedTuple):
    """A transaction begins or ends with the batch at `offset`."""

    offset: int
    producer_id: int
    first_offset: int
    ends: bool


class LogTransactions:
    """Tracks the open transactions of one log, both at its end and at its high watermark."""

    __slots__ = (
        "open",
        "_events",
        "_restored",
        "_undecided",
    )

    def __init__(self) -> None:
        self.open: dict[int, int] = {}
        """The first offset of each transaction that is open at the log's end, by producer id."""
        self._undecided: OrderedDict[int, int] = OrderedDict()
        """The same for those that are open at the high watermark, lowest first."""
        self._events: list[_Event] = []
        """Beginnings and ends of transactions that are not committed yet."""
        self._restored = 0
        """The open transactions were last loaded from a saved state as of this offset. The last
        stable offset is unknown until the high watermark has reached it."""

    def appended(self, header: BatchHeader, marker: EndTxnMarker | None) -> int | None:
        """Apply a written batch. If it is a marker that ends a transaction, return the first offset
        of that transaction."""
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
        """Return whether `truncated` can undo the batches from `offset` on."""
        return offset >= self._restored

    def truncated(self, offset: int) -> bool:
        """Undo the effect of the batches from `offset` on. Return False if `offset` is below the
        one at which the open transactions were last loaded from a saved state: the caller must then
        `restore` the state as of `offset`."""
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
        """Apply the beginnings and ends of transactions below `offset`, the new high watermark."""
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
        """Return the last stable offset, or 0 while it is unknown after a restart or a snapshot."""
        if high_watermark < self._restored:
            return 0
        return next(iter(self._undecided.values()), high_watermark)

    def oldest(self, offset: int) -> int:
        """Return a lower bound for the first offset of any transaction that ends at or after
        `offset`, the log's end."""
        if self._events:
            offset = self._events[0].offset
        return next(iter(self._undecided.values()), offset)

    def restore(self, offset: int, transactions: Mapping[int, int]) -> None:
        """Reset the open transactions to those at the log's end `offset`. `transactions` maps the
        producer id of each to its first offset."""
        self.open.clear()
        self.open.update(transactions)
        self._undecided = OrderedDict(sorted(transactions.items(), key=lambda item: item[1]))
        self._events.clear()
        self._restored = offset


def marker_of(header: BatchHeader, batch: Buffer) -> EndTxnMarker | None:
    """Return the commit or abort marker in a batch, or None if it has none. Raises CorruptLog for
    an unreadable control batch."""
    if not header.control:
        return None
    try:
        return parse_end_txn_marker(batch)
    except KafkaError as error:
        text = f"the control batch at offset {header.base_offset} is unreadable: {error.message}"
        raise CorruptLog(text) from error


def is_abort(marker: EndTxnMarker | None) -> bool:
    return marker is not None and marker.type is ControlType.ABORT
