"""A simple model of a replica's directory: the oracle for the disk code.

`Image` holds one group's log, snapshot position and hard state. A `DirectoryModel` has two of them:
`visible` with all changes that the process decided to write, and `durable` with those that survive
a power loss. Changes become durable in order, when the engine reports them as stored. After a
crash, the directory must have the content of `durable` plus a prefix of the changes in flight;
`recovered` checks that.
"""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from raftlog.core.membership import decode_configuration
from raftlog.ready import Ready
from raftlog.testing.invariants.history import Violation
from raftlog.types import (
    NO_HARD_STATE,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    LogPosition,
    SnapshotMeta,
)

_new_tuple = tuple.__new__


class Change(NamedTuple):
    """One atomic change of a replica's log or hard state: a crash keeps all of it or none."""

    number: int
    """Of the `Ready` that made the change. The change is durable once that Ready is reported as
    stored."""
    install: SnapshotMeta | None = None
    """A snapshot from the leader that replaces the whole log."""
    truncate_from: int = 0
    entries: Sequence[Entry] = ()
    hard_state: HardState | None = None
    compact: SnapshotMeta | None = None
    """The replica took this snapshot itself, and drops its log up to it."""


class Image:
    """An in-memory model of what one replica stores: its log entries, snapshot position and hard
    state."""

    __slots__ = ("entries", "hard_state", "meta")

    def __init__(self, meta: SnapshotMeta) -> None:
        self.meta = meta
        self.entries: list[Entry] = []
        self.hard_state = NO_HARD_STATE

    def copy(self) -> Image:
        """Return a copy of this model of the replica's log that later changes do not affect."""
        image = Image(self.meta)
        image.entries = self.entries[:]
        image.hard_state = self.hard_state
        return image

    def apply(self, change: Change) -> None:
        """Apply `change` to this model of a replica's storage, in the order that the Raft core
        requires: a received snapshot first, then a truncation, new entries and the hard state."""
        if change.install is not None:
            self.meta = change.install
            self.entries = []
        if change.truncate_from:
            self.truncate(change.truncate_from)
        if change.entries:
            self.append(change.entries)
        if change.hard_state is not None:
            self.hard_state = change.hard_state
        if change.compact is not None:
            self._compact(change.compact)

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries. Raise AssertionError unless their index and offset continue the log."""
        mine, first = self.entries, entries[0]
        if mine:
            index, _, _, base, span, _ = mine[-1]
            fits = first.index == index + 1 and first.base == base + span
        else:
            position = self.meta.position
            fits = first.index == position.index + 1 and first.base == position.offset
        if not fits:
            raise AssertionError(f"append of {first[:5]} after {self.last()}")
        mine.extend(entries)

    def truncate(self, first: int) -> None:
        """Delete the entries from index `first` on. Raise AssertionError if the snapshot covers
        `first`."""
        if first <= self.meta.position.index:
            raise AssertionError(f"truncation from {first}, snapshot at {self.meta.position}")
        del self.entries[first - self.meta.position.index - 1 :]

    def _compact(self, meta: SnapshotMeta) -> None:
        if meta.position.index > self.meta.position.index:
            del self.entries[: meta.position.index - self.meta.position.index]
            self.meta = meta

    def term_at(self, index: int) -> int | None:
        """Return the term at `index`, or None if the index is before the snapshot or after the
        log's end."""
        position, entries = self.meta.position, self.entries
        at = index - position.index
        if 0 < at <= len(entries):
            return entries[at - 1].term
        return position.term if at == 0 else None

    @property
    def last_index(self) -> int:
        """Index of the last entry, or of the snapshot."""
        return self.meta.position.index + len(self.entries)

    def last(self) -> LogPosition:
        """Return the position of the last entry, or of the snapshot if there are no entries."""
        if self.entries:
            index, term, _, base, span, _ = self.entries[-1]
            return _new_tuple(LogPosition, (index, term, base + span))
        return self.meta.position

    def read(self, low: int, high: int) -> list[Entry]:
        """Return those entries from index `low` to `high - 1` that the log has."""
        start = low - self.meta.position.index - 1
        return self.entries[max(0, start) : max(0, start + high - low)]

    def configurations(self) -> list[tuple[int, Configuration]]:
        """Return the index and the configuration of each CONFIG entry in the log."""
        return [
            (entry.index, decode_configuration(entry.payload))
            for entry in self.entries
            if entry.kind == EntryKind.CONFIG
        ]


class DirectoryModel:
    """Models what one replica's disk must hold, across the restarts of its node, so that each
    recovery can be checked against it."""

    def __init__(self, birth: SnapshotMeta) -> None:
        self.visible = Image(birth)
        self.durable = Image(birth)
        self._in_flight: deque[Change] = deque()
        """The changes that are not yet known to be durable, the oldest first."""
        self._number = 0

    def decided(self, ready: Ready, *, trusted: int) -> None:
        """Record the changes of a Ready that the engine is about to write.

        Up to index `trusted`, recovery relies on the group's own files instead of the write-ahead
        log. A truncation in that range becomes durable before the rest of the Ready (see
        `Wal.stage_truncate`), so it is recorded as a change of its own.
        """
        self._number = number = ready.number
        install = ready.snapshot.meta if ready.snapshot and ready.snapshot.done else None
        first, hard_state = ready.truncate_from, ready.hard_state
        if install is not None:
            first = (
                install.position.index if self.visible.last_index >= install.position.index else 0
            )
        if install is not None or 0 < first <= trusted:
            self._add(Change(number, truncate_from=first, hard_state=hard_state))
            first, hard_state = 0, None
        self._add(Change(number, install, first, ready.entries, hard_state))

    def compacted(self, meta: SnapshotMeta) -> None:
        """Record that the replica saved a snapshot, and dropped its log up to there."""
        self._add(Change(self._number, compact=meta))

    def _add(self, change: Change) -> None:
        self.visible.apply(change)
        self._in_flight.append(change)

    def stored(self, number: int) -> None:
        """Mark as durable the writes of the Ready (the Raft core's output) with this `number`, and
        those of all earlier ones."""
        while self._in_flight and self._in_flight[0].number <= number:
            self.durable.apply(self._in_flight.popleft())

    def recovered(self, found: Image) -> int:
        """Check the log and hard state that a restart has `found` on disk against the model, and
        return how many unsynced changes were lost.

        Raises Violation unless the disk has all durable changes, plus a prefix of the unsynced
        ones.
        """
        # Try each prefix of the changes in flight, the shortest first. With three in flight, the
        # candidates are `durable` plus 0, 1, 2 and 3 of them, and `lost` is 3, 2, 1 and 0.
        candidate = self.durable.copy()
        for lost in range(len(self._in_flight), -1, -1):
            if _same(_under_snapshot_of(candidate, found), _under_snapshot_of(found, candidate)):
                self._in_flight.clear()
                self._number = 0
                self.visible, self.durable = found, found.copy()
                return lost
            if lost:
                # The log does not record a replica's own snapshot; the files show whether it
                # exists.
                candidate.apply(self._in_flight.popleft()._replace(compact=None))
        raise Violation(
            "what was durable is recovered",
            f"found {_brief(found)}; durable was {_brief(self.durable)}",
        )


def _under_snapshot_of(other: Image, image: Image) -> Image:
    """Return a copy of the log `image` that is compacted to the snapshot of `other` if that is
    newer, so that the expected and the recovered log can be compared.

    Either of them may have the newer snapshot. The disk may, because a snapshot is durable before
    the engine reports it. The model may, because a start rebuilds a group's files without the
    snapshot if the write-ahead log has all its entries.
    """
    position = other.meta.position
    under = image.copy()
    if image.term_at(position.index) == position.term:
        under.apply(Change(0, compact=other.meta))
    elif position.index > image.meta.position.index:
        under.apply(Change(0, install=other.meta))
    return under


def _same(one: Image, other: Image) -> bool:
    return (
        one.hard_state == other.hard_state
        and one.meta == other.meta
        and one.entries == other.entries
    )


def _brief(image: Image) -> str:
    return f"{image.hard_state} snapshot {image.meta.position} last {image.last()}"
