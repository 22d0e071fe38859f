"""Finds the Raft term of an index and the leader epoch of an offset, in one list of the entries at
which terms begin.

Kafka's epoch cache (KIP-101) has one start offset per epoch; of epochs with the same start offset
only the last is kept, because the earlier ones have no records.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from raftlog.types import LogPosition

UNDEFINED = (-1, -1)


class TermRun(NamedTuple):
    """A sequence of log entries with the same Raft `term`. Its first entry has this `index`, and
    this base `offset`."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    term: int
    offset: int


class TermRuns:
    """Tracks where each term begins in a log, and keeps the leader epochs from before its
    snapshot."""

    __slots__ = (
        "_before",
        "_epochs",
        "_position",
        "_runs",
        "_starts",
        "last_term",
    )

    def __init__(self, position: LogPosition, epochs: Sequence[tuple[int, int]]) -> None:
        self._position = position
        self._before = tuple(epochs)
        self._runs: list[TermRun] = []
        self._starts: list[int] = []
        self._epochs: tuple[tuple[int, int], ...] | None = None
        self.last_term = position.term

    def _changed(self) -> None:
        self._epochs = None
        self.last_term = self._runs[-1].term if self._runs else self._position.term

    def restored(self, epoch: int, offset: int) -> None:
        """Record that a restored log has records of `epoch` from `offset` on, below its first
        entry."""
        self._before, self._epochs = ((epoch, offset),), None

    def append(self, run: TermRun) -> None:
        """Record that a new Raft term begins with the entry at `run.index`."""
        self._runs.append(run)
        self._starts.append(run.index)
        self._changed()

    def cut(self, first: int) -> None:
        """Forget the terms that begin at or after index `first`, where the log was truncated."""
        while self._runs and self._runs[-1].index >= first:
            self._runs.pop()
            self._starts.pop()
            self._changed()

    def term(self, index: int) -> int:
        """Return the term of entry `index`, which must be in the log or be the snapshot's last
        entry."""
        at = bisect_right(self._starts, index) - 1
        return self._runs[at].term if at >= 0 else self._position.term

    def between(self, low: int, high: int) -> list[TermRun]:
        """Return the terms that begin at Raft indices `low` to `high` - 1, each with its first
        index and offset."""
        return self._runs[bisect_left(self._starts, low) : bisect_left(self._starts, high)]

    def rebase(self, position: LogPosition, oldest: int) -> None:
        """Forget the terms of the entries up to `position`, to which the log's snapshot has
        advanced.

        The leader epochs of the records from offset `oldest` on are kept, since consumers can still
        read those. So is the epoch just before `oldest`, because a consumer at that offset has read
        it last.
        """
        kept = [run for run in self._runs if run.index > position.index]
        epochs = self.epochs(position.index)
        earlier = bisect_left(epochs, oldest, key=lambda pair: pair[1])
        self._before = epochs[max(0, earlier - 1) :]
        self._runs = kept
        self._starts = [run.index for run in kept]
        self._position = position
        self._changed()

    def epochs(self, until: int | None = None) -> tuple[tuple[int, int], ...]:
        """Return (leader epoch, start offset) pairs, both rising. With `until`, only epochs that
        begin at or below that index count."""
        if until is None and self._epochs is not None:
            return self._epochs
        found = list(self._before)
        for run in self._runs:
            if until is not None and run.index > until:
                break
            while found and found[-1][1] >= run.offset:
                found.pop()
            found.append((run.term, run.offset))
        if until is None:
            self._epochs = tuple(found)
        return tuple(found)


def end_of_epoch(epochs: Sequence[tuple[int, int]], asked: int, end_offset: int) -> tuple[int, int]:
    """Return the largest leader epoch up to `asked` and its end offset, or UNDEFINED.

    The rules are those of KIP-101 and KIP-279: the current epoch ends at the log's end, a future
    epoch is undefined, and one before the first known epoch ends where that starts.
    """
    if asked < 0 or not epochs or asked > epochs[-1][0]:
        return UNDEFINED
    if asked == epochs[-1][0]:
        return asked, end_offset
    at = bisect_right(epochs, asked, key=lambda pair: pair[0])
    epoch = epochs[at - 1][0] if at else asked
    return epoch, epochs[at][1]
