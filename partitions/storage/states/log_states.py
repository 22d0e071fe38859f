"""The states of one log, in one place: the log's methods call this, and know none of them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from partitions.records import BatchHeader
from partitions.records.header import CONTROL, TRANSACTIONAL
from partitions.storage.config import LogConfig
from partitions.storage.remote.tier import TierControl
from partitions.storage.states.controls import LeaderClock, PendingControls, StateControl, Trim
from partitions.storage.states.expiry import ClockSample, ProducerExpiry
from partitions.storage.states.producers import ProducerState, ProducerTable
from partitions.storage.states.transactions import (
    AbortedTransaction,
    LogTransactions,
    is_abort,
    marker_of,
)
from raftlog.types import Buffer, Entry, EntryKind


class StatesSnapshot(NamedTuple):
    """What the batches below `offset` have left: the rest follows from later ones."""

    offset: int
    producers: dict[int, ProducerState]
    transactions: dict[int, int]
    """`LogTransactions.open`."""
    samples: tuple[ClockSample, ...] = ()
    """`ProducerExpiry.samples`."""


class LogStates:
    """Called for everything that happens to the log."""

    __slots__ = (
        "controls",
        "expiry",
        "producers",
        "state_controls",
        "transactions",
    )

    def __init__(self, config: LogConfig) -> None:
        self.transactions = LogTransactions()
        self.producers = ProducerTable(config.producers_max)
        self.expiry = ProducerExpiry()
        self.controls = PendingControls()
        self.state_controls: dict[int, bytes] = {}
        """The latest committed control entry of each kind."""

    def batch_appended(self, header: BatchHeader, batch: Buffer) -> AbortedTransaction | None:
        """The log wrote a batch. Returns the transaction that it aborts."""
        if not header.attributes & (CONTROL | TRANSACTIONAL):
            self.producers.appended(header, header.base_offset, 0)
            return None
        marker = marker_of(header, batch) if header.control else None
        self.producers.appended(
            header, header.base_offset, 0 if marker is None else marker.coordinator_epoch
        )
        first = self.transactions.appended(header, marker)
        if first is None or not is_abort(marker):
            return None
        oldest = self.transactions.oldest(header.base_offset)
        return AbortedTransaction(header.producer_id, first, header.base_offset, oldest)

    def other_appended(self, entry: Entry) -> None:
        """The log wrote an entry without offsets."""
        if entry.kind is EntryKind.CONTROL:
            self.controls.appended(entry)

    def term_began(self) -> None:
        """The next entry has another term: what this replica proposed before was never written."""
        self.producers.forget_unwritten()

    def can_revert(self, offset: int) -> bool:
        """What `truncated` would return."""
        return self.producers.can_revert(offset) and self.transactions.can_revert(offset)

    def truncated(self, index: int, offset: int) -> bool:
        """Entries from `index` on are removed, and the log ends at `offset`. False: that is too far
        back, so the state there must be restored."""
        self.controls.truncated(index)
        return self.producers.truncate(offset) and self.transactions.truncated(offset)

    def committed(self, index: int, offset: int) -> list[tuple[int, Trim | TierControl]]:
        """Entries up to `index`, below `offset`, will never be truncated. Returns those among them
        that the log has to carry out, with their indices."""
        self.producers.settled(offset)
        self.transactions.committed(offset)
        changes: list[tuple[int, Trim | TierControl]] = []
        expired_below = 0
        while self.controls.first_index and (due := self.controls.due(index)) is not None:
            entry, control = due
            if isinstance(control, LeaderClock):
                self.expiry.committed(control, entry.base)
                expired_below = max(expired_below, control.expired_below)
            elif isinstance(control, StateControl):
                self.state_controls[control.kind] = control.data
            else:
                changes.append((entry.index, control))
        if expired_below:
            self.producers.expire(expired_below)
        return changes

    def snapshot(self, offset: int) -> StatesSnapshot:
        """The states of a log that ends at `offset`."""
        samples = tuple(self.expiry.samples)
        return StatesSnapshot(offset, self.producers.written(), self.transactions.open, samples)

    def copy(self, offset: int) -> StatesSnapshot:
        """The same, unaffected by later changes."""
        saved = self.snapshot(offset)
        return saved._replace(
            producers=dict(saved.producers), transactions=dict(saved.transactions)
        )

    def restore(self, saved: StatesSnapshot, others: Iterable[Entry] = ()) -> None:
        """Restore the states; `others` are the CONTROL entries in the log."""
        offset, producers, transactions, samples = saved
        self.producers.restore(offset, producers)
        self.transactions.restore(offset, transactions)
        self.expiry = ProducerExpiry(samples)
        self.controls = PendingControls(others)
