"""Idempotent producers of one partition: detects duplicate and missing batches.

The table is a function of the log's data entries (KIP-98): replicas with the same entries have the
same table, and truncating the log reverts it. A leader adds a batch when it proposes it (`append`),
before the log writes the entry, so that the next batch of the same pass is checked against it. The
log then confirms it; if the entry was never written, the log's next entry removes it from the
table.

The checks are Kafka's since KIP-360: an unknown producer may begin at any sequence, because the
topic may be new, or the producer was inactive for too long. (Produce first has it retry such a
batch: see `partitions.broker.api.data.unknown_producers`.) So an unknown producer must not have
batches in the log: the table always covers the log up to its end (also after recovery, truncation
and snapshots), and trims do not change it.

The table is limited by `producers_max`, and by inactivity (see `expiry`). Producers are dropped
only at entries, never by a replica's own clock. Those that stand for delay topics never expire
(see `deliveries`).
"""

from collections.abc import Iterable
from typing import NamedTuple

from partitions.broker.storage.errors import InvalidProducerEpoch, OutOfOrderSequence
from partitions.broker.storage.states.deliveries import DELAY_ID_BITS, DELAY_ID_PREFIX, step_of
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import BatchHeader
from raftlog.only_reads import only_reads
from raftlog.thresholds import threshold

BATCHES_KEPT = 5
"""Each producer's last five batches are kept, since Kafka's clients have at most five requests in
flight (KIP-98)."""
UNDO_MAX = threshold(256, tiny=(2,))
"""A truncation can undo this many batches in memory, without reading the log again."""
_SEQUENCE_MASK = 0x7FFF_FFFF


class KeptBatch(NamedTuple):
    """One of a producer's last five batches, kept so that a retry gets the original response."""

    base_sequence: int
    last_sequence: int
    base_offset: int
    end_offset: int
    timestamp: int
    """The batch's largest timestamp, in milliseconds."""


class ProducerState(NamedTuple):
    """What a partition knows of one producer: its epoch, and its last batches, oldest first."""

    epoch: int
    batches: tuple[KeptBatch, ...]
    timestamp: int
    """The timestamp of the last batch, in milliseconds."""
    offset: int
    """The base offset of the last batch or transaction marker."""
    coordinator_epoch: int = 0
    """The leader epoch of the coordinator that wrote the last marker."""
    in_transaction: bool = False
    """Unlike `LogTransactions`, this counts batches that are proposed, but not written yet."""


class TransactionEnd(NamedTuple):
    """The end of a transaction, as its coordinator wants it written to a partition."""

    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    """The leader epoch of the coordinator's partition of `__transaction_state`."""
    commits: bool
    epoch_is_new: bool = False
    """Whether `producer_epoch` is higher than that of the transaction's records (KIP-890). The
    marker then cannot end a later transaction."""
    number: int = 0
    """The transaction's number among those of its producer epoch, or 0."""


class BatchAccepted(NamedTuple):
    """The result of `ProducerTable.check` for a batch that may be appended."""


class Duplicate(NamedTuple):
    """The result of `ProducerTable.check` for a retry. The producer gets the original offset and
    timestamp, but only once `end_offset` is committed."""

    base_offset: int
    timestamp: int
    end_offset: int


ACCEPTED = BatchAccepted()


class _Undo(NamedTuple):
    base: int
    end: int
    was: tuple[tuple[int, ProducerState | None], ...]
    """The earlier states of all producers that the batch changed or evicted."""


class ProducerTable:
    """Tracks the idempotent producers of one partition, and can undo its latest batches."""

    __slots__ = (
        "_ahead",
        "_lost",
        "_max",
        "_states",
        "_undo",
    )

    def __init__(self, producers_max: int) -> None:
        self._max = producers_max
        self._states: dict[int, ProducerState] = {}
        self._undo: list[_Undo] = []
        self._lost = 0
        """The effect of batches below this offset on the producers' state can no longer be undone
        in memory."""
        self._ahead: list[tuple[int, int, int, int]] = []
        """The (offset, producer, epoch, sequence) of batches that are proposed but not written."""

    @only_reads
    def __len__(self) -> int:
        return len(self._states)

    @only_reads
    def state(self, producer_id: int) -> ProducerState | None:
        """Return the state of a producer, or None if it is unknown or has expired."""
        return self._states.get(producer_id)

    @only_reads
    def states(self) -> Iterable[tuple[int, ProducerState]]:
        """Return the id and state of each known producer."""
        return self._states.items()

    @only_reads
    def delivered(self, producer_id: int) -> int:
        """Return the serial number of the last batch that a delay topic has delivered to this
        partition, or 0 if there is none. `producer_id` is the id under which that topic writes
        here."""
        state = self._states.get(producer_id)
        if state is None or not state.batches:
            return 0
        return step_of(state.epoch, state.batches[-1].base_sequence)

    @only_reads
    def may_expire(self) -> bool:
        """Return whether the table has any producer that can expire. Delay topics, which write
        their due records here under producer ids of their own, never do."""
        return any(not _is_delay_topic(producer) for producer in self._states)

    # --- before the append

    @only_reads
    def check(self, header: BatchHeader) -> BatchAccepted | Duplicate:
        """Decide whether a batch may be appended, or repeats an earlier one. The first match
        counts:

        | Batch                                         | Result                |
        |-----------------------------------------------|-----------------------|
        | has a producer id of delay topics             | KafkaError            |
        | of an unknown producer                        | accepted              |
        | has an older epoch                            | InvalidProducerEpoch  |
        | not transactional, inside an open transaction | KafkaError            |
        | has no sequence (from a coordinator)          | accepted              |
        | first of its epoch                            | must have sequence 0  |
        | has the next sequence                         | accepted              |
        | has the sequences of one of the last five     | Duplicate             |
        | anything else                                 | OutOfOrderSequence    |
        """
        if header.producer_id >> DELAY_ID_BITS == DELAY_ID_PREFIX:
            raise _reserved(header.producer_id)
        state = self._states.get(header.producer_id)
        epoch, base = header.producer_epoch, header.base_sequence
        if state is None:
            return ACCEPTED
        if epoch < state.epoch:
            raise _fenced(header.producer_id, epoch, state)
        if state.in_transaction and not header.transactional:
            raise KafkaError(
                ErrorCode.INVALID_TXN_STATE,
                f"producer {header.producer_id} has an open transaction here: its other records "
                "must wait for the end of it",
            )
        if base < 0:
            return ACCEPTED
        if epoch > state.epoch or not state.batches:
            if base != 0:
                raise OutOfOrderSequence(
                    f"producer {header.producer_id} starts epoch {epoch} at sequence {base}"
                )
            return ACCEPTED
        if base == (state.batches[-1].last_sequence + 1) & _SEQUENCE_MASK:
            return ACCEPTED
        return _repeated(header, state)

    @only_reads
    def was_used(self, header: BatchHeader, *, below: int) -> bool:
        """Return whether a batch's first sequence number is in one of its producer's last five
        batches of the same epoch, at an offset below `below`."""
        state = self._states.get(header.producer_id)
        if state is None or state.epoch != header.producer_epoch:
            return False
        return any(
            kept.base_offset < below
            and (header.base_sequence - kept.base_sequence) & _SEQUENCE_MASK
            < kept.end_offset - kept.base_offset
            for kept in state.batches
        )

    @only_reads
    def check_end(self, end: TransactionEnd) -> bool:
        """Return whether a transaction's marker should be appended; False if it was appended
        before.

        Raises InvalidProducerEpoch or TRANSACTION_COORDINATOR_FENCED for a marker that was delayed
        and does not belong to the producer's present transaction.
        """
        if end.producer_id >> DELAY_ID_BITS == DELAY_ID_PREFIX:
            raise _reserved(end.producer_id)
        state = self._states.get(end.producer_id)
        if state is None:
            return True
        if end.coordinator_epoch < state.coordinator_epoch:
            raise KafkaError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"the coordinator's epoch is {end.coordinator_epoch}, but another one "
                f"has already written with the later epoch {state.coordinator_epoch}",
            )
        same = end.producer_epoch == state.epoch
        if end.producer_epoch < state.epoch or (same and state.in_transaction and end.epoch_is_new):
            raise _fenced(end.producer_id, end.producer_epoch, state)
        if not same or state.in_transaction:
            return True
        return not end.epoch_is_new and end.coordinator_epoch > state.coordinator_epoch

    # --- the append

    def append(self, header: BatchHeader, base: int, coordinator_epoch: int = 0) -> None:
        """Add a batch that the leader proposes at offset `base`, before the log writes it. A batch
        without a producer id is ignored."""
        if header.producer_id >= 0:
            self._ahead.append(
                (base, header.producer_id, header.producer_epoch, header.base_sequence)
            )
            self._note(header, base, coordinator_epoch)

    def appended(self, header: BatchHeader, base: int, coordinator_epoch: int = 0) -> None:
        """Add or confirm a batch that the log has written at offset `base`. Call this for every
        data entry, in order. Only a transaction's marker has a `coordinator_epoch`."""
        if self._ahead and self._confirmed(header, base):
            return
        if header.producer_id >= 0:
            self._note(header, base, coordinator_epoch)

    def _confirmed(self, header: BatchHeader, base: int) -> bool:
        first = self._ahead[0]
        identity = (base, header.producer_id, header.producer_epoch, header.base_sequence)
        if first == identity:
            self._ahead.pop(0)
            return True
        if first[0] < base + header.last_offset_delta + 1 or header.producer_id >= 0:
            self.forget_unwritten()
        return False

    def forget_unwritten(self) -> None:
        """Revert proposed batches that were never written, because the leadership ended."""
        if self._ahead:
            self.truncate(self._ahead[0][0])

    def _note(self, header: BatchHeader, base: int, coordinator_epoch: int = 0) -> None:
        producer, end = header.producer_id, base + header.last_offset_delta + 1
        old = self._states.get(producer)
        was: list[tuple[int, ProducerState | None]] = [(producer, old)]
        if old is None and len(self._states) >= self._max:
            was += self._drop_silent()
        self._states[producer] = _after(old, header, base, end, coordinator_epoch)
        self._push(_Undo(base, end, tuple(was)))

    def _push(self, undo: _Undo) -> None:
        self._undo.append(undo)
        if len(self._undo) > UNDO_MAX + len(self._ahead):
            self._lost = self._undo.pop(0).end

    def _drop_silent(self) -> list[tuple[int, ProducerState]]:
        """Evict the least recently active quarter of the producers, because too many are tracked,
        and return them. Producers with an open transaction go only after the others. Last of all go
        the producer ids with which delay topics deliver their records."""
        order = sorted(
            self._states.items(),
            key=lambda item: (_is_delay_topic(item[0]), item[1].in_transaction, item[1].offset),
        )
        gone = order[: max(1, self._max // 4)]
        for producer, _ in gone:
            del self._states[producer]
        return gone

    def expire(self, offset: int) -> None:
        """Drop the producers without an open transaction whose last batch is below `offset`, which
        is committed."""
        self._states = {
            producer: state
            for producer, state in self._states.items()
            if state.offset >= offset or state.in_transaction or _is_delay_topic(producer)
        }

    # --- truncation

    def can_revert(self, offset: int) -> bool:
        """Return whether `truncate` can still undo the batches from `offset` on."""
        return offset >= self._lost

    def truncate(self, offset: int) -> bool:
        """Undo the effect of the batches at or after `offset` on the producers' state.

        Return False if that is too far back: the state must then be rebuilt from the log.
        """
        if not self.can_revert(offset):
            return False
        while self._undo and self._undo[-1].base >= offset:
            _take_back(self._states, self._undo.pop())
        while self._ahead and self._ahead[-1][0] >= offset:
            self._ahead.pop()
        return True

    def settled(self, offset: int) -> None:
        """Free the data that was kept to undo the batches below `offset` in a truncation. They are
        committed, so none can happen."""
        undo = self._undo
        while undo and undo[0].end <= offset:
            self._lost = undo.pop(0).end

    # --- for snapshots

    def written(self) -> dict[int, ProducerState]:
        """Return the producers' states as they follow from the batches in the log, without those
        that the leader has proposed but not written. The result may be the live dictionary, not a
        copy."""
        if not self._ahead:
            return self._states
        states = dict(self._states)
        for undo in reversed(self._undo):
            if undo.base < self._ahead[0][0]:
                break
            _take_back(states, undo)
        return states

    def restore(self, offset: int, states: dict[int, ProducerState]) -> None:
        """Replace all producers' states with `states`, which are those of a log that ends at
        `offset`."""
        self._states = dict(states)
        self._undo.clear()
        self._ahead.clear()
        self._lost = offset


def _is_delay_topic(producer_id: int) -> bool:
    return producer_id >> DELAY_ID_BITS == DELAY_ID_PREFIX


def _reserved(producer_id: int) -> KafkaError:
    text = f"producer id {producer_id} is reserved for the deliveries of delay topics"
    return KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING, text)


def _take_back(states: dict[int, ProducerState], undo: _Undo) -> None:
    for producer, state in undo.was:
        if state is None:
            states.pop(producer, None)
        else:
            states[producer] = state


def _after(
    old: ProducerState | None, header: BatchHeader, base: int, end: int, coordinator_epoch: int
) -> ProducerState:
    epoch, timestamp = header.producer_epoch, header.max_timestamp
    batches = old.batches if old is not None and old.epoch == epoch else ()
    if old is not None:
        coordinator_epoch = max(coordinator_epoch, old.coordinator_epoch)
    if header.base_sequence < 0:
        # From a coordinator: a marker, which may raise the epoch, or offsets of a transaction.
        opens = header.transactional and not header.control
        return ProducerState(epoch, batches, timestamp, base, coordinator_epoch, opens)
    if len(batches) == BATCHES_KEPT:
        batches = batches[1:]
    kept = KeptBatch(header.base_sequence, header.last_sequence, base, end, timestamp)
    return ProducerState(
        epoch, (*batches, kept), timestamp, base, coordinator_epoch, header.transactional
    )


def _fenced(producer_id: int, epoch: int, state: ProducerState) -> InvalidProducerEpoch:
    return InvalidProducerEpoch(
        f"producer {producer_id} is fenced: its epoch is {state.epoch}, but the request has {epoch}"
    )


def _repeated(header: BatchHeader, state: ProducerState) -> Duplicate:
    """Return the original of a batch whose sequence is not the next. Raises OutOfOrderSequence
    unless it is one of the producer's last five."""
    base, last = header.base_sequence, header.last_sequence
    for kept in state.batches:
        if kept.base_sequence == base and kept.last_sequence == last:
            return Duplicate(kept.base_offset, kept.timestamp, kept.end_offset)
    expected = (state.batches[-1].last_sequence + 1) & _SEQUENCE_MASK
    raise OutOfOrderSequence(
        f"producer {header.producer_id}: sequence {expected} is next, the batch starts at {base}"
    )
