"""The CONTROL entries of a partition's log. They take effect when they are committed.

A trim moves the log start up to an offset: retention and DeleteRecords propose them. A clock entry
has the leader's time (see `expiry`); it needs feature level 5.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from struct import Struct
from typing import NamedTuple

from raftlog.errors import CorruptLog
from raftlog.types import Buffer, Entry

_TRIM = Struct(">BBQ")
_CLOCK = Struct(">BBqQ")
_VERSION = 1
_TRIM_KIND, _CLOCK_KIND = 1, 2
MARKS_MAX = 64
"""Clock entries that are remembered until they expire."""


class Trim(NamedTuple):
    """The log starts at this offset."""

    log_start: int


class Clock(NamedTuple):
    """The leader's time, and what has expired by it."""

    time_ms: int
    expired_below: int
    """Producers whose last batch is below this offset are forgotten."""


def encode_trim(log_start_offset: int) -> bytes:
    """The payload of a trim."""
    return _TRIM.pack(_VERSION, _TRIM_KIND, log_start_offset)


def encode_clock(clock: Clock) -> bytes:
    """The payload of a clock entry."""
    return _CLOCK.pack(_VERSION, _CLOCK_KIND, *clock)


def decode_control(payload: Buffer) -> Trim | Clock:
    """Raises CorruptLog for anything that the functions above did not write."""
    head = (len(payload), *payload[:2])
    if head == (_TRIM.size, _VERSION, _TRIM_KIND):
        return Trim(_TRIM.unpack(payload)[2])
    if head == (_CLOCK.size, _VERSION, _CLOCK_KIND):
        return Clock(*_CLOCK.unpack(payload)[2:])
    raise CorruptLog("the log has a control entry this release does not know: upgrade this broker")


def spent_controls(controls: Sequence[tuple[int, int, Buffer]]) -> set[int]:
    """Of committed entries (index, offset, payload), the indices of those that need not be applied
    again, because the others have the same effect."""
    found = [(index, offset, decode_control(payload)) for index, offset, payload in controls]
    trims = [(each.log_start, index) for index, _, each in found if isinstance(each, Trim)]
    clocks = [(each.expired_below, at, base) for at, base, each in found if isinstance(each, Clock)]
    expired_below, expiring, _ = max(clocks, default=(0, 0, 0))
    marks = [index for _, index, offset in clocks if offset > expired_below or index > expiring]
    needed = {max(trims, default=(0, 0))[1], expiring, *marks[-MARKS_MAX:]}
    return {index for index, _, _ in controls} - needed


class PendingControls:
    """The CONTROL entries of one log that are not committed yet."""

    __slots__ = ("_pending",)

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self._pending: deque[tuple[Entry, Trim | Clock]] = deque()
        for entry in entries:
            self.appended(entry)

    def __len__(self) -> int:
        return len(self._pending)

    @property
    def first_index(self) -> int:
        """The index of the oldest one; 0 if there is none."""
        return self._pending[0][0].index if self._pending else 0

    def appended(self, entry: Entry) -> None:
        """A CONTROL entry was written."""
        self._pending.append((entry, decode_control(entry.payload)))

    def truncated(self, index: int) -> None:
        """Entries from `index` on are removed."""
        while self._pending and self._pending[-1][0].index >= index:
            self._pending.pop()

    def due(self, index: int) -> tuple[Entry, Trim | Clock] | None:
        """The next one up to entry `index`, which is committed; it is forgotten."""
        if self._pending and self._pending[0][0].index <= index:
            return self._pending.popleft()
        return None
