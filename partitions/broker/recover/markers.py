"""Finds the transactions whose commit or abort markers were among a damaged log's lost batches, so
that the recovery aborts them.

Without its marker, a transaction would hold back `read_committed` for ever, or share the outcome of
its producer's next one. So one that is open before a gap of lost offsets counts as having lost its
marker there, unless something shows otherwise: the damaged bytes, the segment's `.raft` file (which
lists aborted transactions), a later snapshot of the producers' state, or the producer's next batch.

The new abort marker takes an offset of the gap. If none is left, it takes the place of the
transaction's last batch.
"""

from typing import NamedTuple

from partitions.broker.recover.batches import IntactBatch
from partitions.broker.recover.damaged_log import OffsetGap, Remains
from partitions.broker.storage.states.transactions import is_abort, marker_of
from partitions.protocol.records import (
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    crc_matches,
    parse_header,
)

_MARKER_BYTES = len(
    build_end_txn_marker(
        EndTxnMarker(ControlType.ABORT, 0), producer_id=0, producer_epoch=0, timestamp=0
    )
)
_PRODUCER_AT = 43


class Abort(NamedTuple):
    """A transaction that the repair of a damaged partition aborts, because its commit or abort
    marker may have been among the lost batches."""

    producer_id: int
    first_offset: int
    marker_offset: int | None
    """The offset of the abort marker that the repair of a damaged partition writes for this
    transaction. It is None if no marker is needed, because none of the transaction's records has
    survived."""


class _Doubt(NamedTuple):
    gaps: tuple[OffsetGap, ...]
    """The lost offsets that may have held the transaction's marker."""
    producer_id: int
    first_offset: int
    is_certain: bool
    last_batch: OffsetGap | None
    """The offset range of a transaction's last intact batch before the lost offsets that may have
    held its commit or abort marker."""


class LostMarkers:
    """Finds the transactions that may have lost their marker. Call `batch` and `gap` in the log's
    order, and then `aborts`."""

    def __init__(self, remains: Remains) -> None:
        self._remains = remains
        self._open = dict(remains.manifest.states.transactions)
        self._aborted_at = {each[:2]: each.last_offset for each in remains.aborted}
        self._doubts: dict[int, _Doubt] = {}
        self._followed: list[_Doubt] = []
        """Transactions that have lost their marker, and whose producers have written again
        since."""
        self._last_batches: dict[int, OffsetGap] = {}
        self.replaced: list[OffsetGap] = []
        """After a call of `aborts`, these are the offsets of intact batches that are given up,
        because a new abort marker for their transaction has no other free offset."""

    def batch(self, batch: IntactBatch) -> None:
        """Process the damaged log's next intact batch, to track open transactions. The batch may
        show whether its producer's earlier transaction has lost its commit or abort marker."""
        header = batch.header
        if not header.transactional:
            return
        marker, doubt = marker_of(*batch), self._doubts.pop(header.producer_id, None)
        if doubt is not None and (doubt.is_certain or not self._is_its_marker(doubt, marker)):
            self._followed.append(doubt)
            del self._open[header.producer_id]
        if marker is not None:
            self._open.pop(header.producer_id, None)
            self._last_batches.pop(header.producer_id, None)
        elif not header.control:
            self._open.setdefault(header.producer_id, header.base_offset)
            self._last_batches[header.producer_id] = OffsetGap(
                header.base_offset, header.next_offset, ()
            )

    def _is_its_marker(self, doubt: _Doubt, marker: EndTxnMarker | None) -> bool:
        """Return whether `marker`, a producer's first batch after some lost offsets, ends the
        transaction `doubt` that was open before them.

        The lost offsets may instead have held an abort of that transaction, and all records of a
        second one, which `marker` commits. That would take at least two offsets, and the segment's
        `.raft` file, if intact, would list the abort.
        """
        if marker is None:
            return False
        lost = sum(gap.end - gap.base for gap in doubt.gaps)
        return is_abort(marker) or lost == 1 or all(map(self._has_sidecar, doubt.gaps))

    def _has_sidecar(self, gap: OffsetGap) -> bool:
        segment = self._remains.segment_of(gap.base)
        is_one_file = segment == self._remains.segment_of(gap.end - 1)
        return bool(gap.damages) and is_one_file and segment not in self._remains.unsure

    def gap(self, gap: OffsetGap) -> None:
        """Take the log's next range of lost offsets, and note each open transaction that may have
        ended in it."""
        owners = self._owners(gap)
        later = (base for base in self._remains.bases if base >= gap.end)
        table = next(filter(None, map(self._remains.table_at, later)), None) if self._open else None
        for producer, first in self._open.items():
            # The evidence, strongest first: a sidecar has the offset of the abort; a later table of
            # producers shows the transaction still open; the damaged bytes name the owners of the
            # markers. Without any, the transaction may have ended here.
            aborted_at = self._aborted_at.get((producer, first))
            if aborted_at is not None:
                is_certain = is_possible = gap.base <= aborted_at < gap.end
            else:
                goes_on = table is not None and table.transactions.get(producer) == first
                is_certain = not goes_on and owners is not None and producer in owners
                is_possible = is_certain or (not goes_on and owners is None)
            doubt = self._doubts.get(producer)
            if is_certain or (is_possible and doubt is None):
                last = self._last_batches.get(producer)
                self._doubts[producer] = _Doubt((gap,), producer, first, is_certain, last)
            elif is_possible and doubt is not None:
                self._doubts[producer] = doubt._replace(gaps=(*doubt.gaps, gap))

    def _owners(self, gap: OffsetGap) -> set[int] | None:
        """Return the ids of the producers whose transaction markers were among the lost offsets
        `gap`, or None if the damaged bytes at that place do not reveal it."""
        if not gap.damages or not all(each.head for each in gap.damages):
            return None
        headers = [parse_header(each.head) for each in gap.damages]
        spans = sum(each.span for each in headers), sum(each.records_count for each in headers)
        if gap.end - gap.base not in spans:
            return None
        owners = set()
        for damage, header in zip(gap.damages, headers, strict=True):
            is_control = header.control or (header.transactional and header.base_sequence < 0)
            if damage.size == _MARKER_BYTES and is_control:
                fitting = (each for each in self._open if _fits(damage.head, each))
                owners.add(next(fitting, header.producer_id))
        return owners if owners <= self._open.keys() else None

    def aborts(self, end: int) -> list[Abort]:
        """Return the transactions to abort, with an offset for each new marker. Call this after the
        log's last batch, which ends at offset `end`."""
        doubts = [*self._followed, *self._doubts.values()]
        used: dict[int, int] = {}
        aborts = []
        for doubt in sorted(doubts, key=lambda each: not each.is_certain):
            gap, offset = doubt.gaps[0], None
            # A marker must precede its producer's next batch. It takes a free offset of the gap; or
            # the log's end, if the producer has not written since; or else the place of the
            # transaction's last batch.
            if used.setdefault(gap.base, gap.base) < gap.end:
                offset = used[gap.base]
                used[gap.base] += 1
            elif self._doubts.get(doubt.producer_id) is doubt:
                offset, end = end, end + 1
            elif doubt.last_batch is not None:
                offset = doubt.last_batch.base
                self.replaced.append(doubt.last_batch)
            aborts.append(Abort(doubt.producer_id, doubt.first_offset, offset))
        return sorted(aborts, key=lambda each: each.first_offset)


def _fits(marker: bytes, producer: int) -> bool:
    """Return whether a damaged marker was `producer`'s: its CRC is right once that producer id is
    put in."""
    data = marker[:_PRODUCER_AT] + producer.to_bytes(8) + marker[_PRODUCER_AT + 8 :]
    return crc_matches(data, parse_header(data))
