"""Bundles the state that follows from a log's entries: producers, their expiry, transactions and
pending CONTROL entries. The log reports its appends, truncations and commits only to `LogStates`,
which passes them on."""

from collections.abc import Iterable
from typing import NamedTuple

from partitions.broker.storage.remote.tier import TierControl
from partitions.broker.storage.states.controls import (
    Arrival,
    LeaderClock,
    PendingControls,
    StateControl,
    Trim,
)
from partitions.broker.storage.states.expiry import ClockSample, ProducerExpiry
from partitions.broker.storage.states.producers import ProducerState, ProducerTable
from partitions.broker.storage.states.transactions import (
    AbortedTransaction,
    LogTransactions,
    is_abort,
    marker_of,
)
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import BatchHeader
from partitions.protocol.records.header import CONTROL, TRANSACTIONAL
from raftlog.types import Buffer, Entry, EntryKind


class StatesSnapshot(NamedTuple):
    """The producers and transactions as of `offset`, from which later batches lead on."""

    offset: int
    producers: dict[int, ProducerState]
    transactions: dict[int, int]
    """The first offset of each open transaction, by producer id."""
    samples: tuple[ClockSample, ...] = ()
    """The leader writes its time to the log now and then, so that replicas can expire idle
    producers. These are the recorded times that have not expired yet."""


class LogStates:
    """Holds the state that follows from a log's entries (producers, transactions, uncommitted
    control entries), and updates it at each append, truncation and commit."""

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
        """Other components, such as delay topics, can store opaque data in the log's control
        entries (`StateControl`). This has the latest committed data of each kind."""

    def batch_appended(self, header: BatchHeader, batch: Buffer) -> AbortedTransaction | None:
        """Apply a batch that the log has written. If it is an abort marker, return its
        transaction."""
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
        """Apply a Raft entry that the log has written and that has no Kafka records, such as a move
        of the log start."""
        if entry.kind is EntryKind.CONTROL:
            self.controls.appended(entry)

    def term_began(self) -> None:
        """Forget the batches that this replica proposed but never wrote, since a new term has
        begun."""
        self.producers.forget_unwritten()

    def can_revert(self, offset: int) -> bool:
        """Return whether a truncation to `offset` can be undone in memory, without reading the
        log."""
        return self.producers.can_revert(offset) and self.transactions.can_revert(offset)

    def truncated(self, index: int, offset: int) -> bool:
        """Undo the entries from `index` on; the log now ends at `offset`. Return False if that is
        too far back: the caller must then `restore` the states as of `offset`."""
        self.controls.truncated(index)
        return self.producers.truncate(offset) and self.transactions.truncated(offset)

    def committed(self, index: int, offset: int) -> list[tuple[int, Trim | TierControl]]:
        """Apply the commit of the entries up to `index`, which end at `offset`. Return the CONTROL
        entries among them that the log itself must carry out, with their indices: moves of the log
        start, and changes of tiered storage."""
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
            elif not isinstance(control, Arrival):
                changes.append((entry.index, control))
        if expired_below:
            self.producers.expire(expired_below)
        return changes

    def snapshot(self, offset: int) -> StatesSnapshot:
        """Return the current producers and transactions, as the state at `offset`, which must be
        the log's end. The result may share dictionaries with the live state, so later appends may
        change it; `copy` avoids that."""
        samples = tuple(self.expiry.samples)
        return StatesSnapshot(offset, self.producers.written(), self.transactions.open, samples)

    def copy(self, offset: int) -> StatesSnapshot:
        """Return the states of the log, which must end at `offset`, as a copy that later entries do
        not change."""
        saved = self.snapshot(offset)
        return saved._replace(
            producers=dict(saved.producers), transactions=dict(saved.transactions)
        )

    def restore(self, saved: StatesSnapshot, others: Iterable[Entry] = ()) -> None:
        """Reset the producers, transactions and clock samples to `saved`. `others` are the log's
        CONTROL entries, which are applied (again) when their commit is reported."""
        offset, producers, transactions, samples = saved
        self.producers.restore(offset, producers)
        self.transactions.restore(offset, transactions)
        self.expiry = ProducerExpiry(samples)
        self.controls = PendingControls(others)
