"""Encodes the CONTROL entries of a partition's log, and holds them until they are committed. They
are commands to the log itself: they have no records, and take effect at their commit.

A `Trim` raises the log start offset, for retention or DeleteRecords. A `LeaderClock` has the
leader's time, by which idle producers expire (see `expiry`); it needs feature level 5. Three more
kinds change the state of tiered storage (`partitions.broker.storage.remote.tier`), and need level
7. A `StateControl` has the state of a delay topic (`partitions.broker.delays.control_entries`), and
needs level 8. An `Arrival` says when the batches after it arrived
(`partitions.broker.storage.arrivals`), and needs level 12.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from struct import Struct
from typing import NamedTuple

from partitions.broker.storage.remote.segments import decode_page, encode_page
from partitions.broker.storage.remote.tier import DropRemote, LocalTrim, TierControl, Uploaded
from raftlog.errors import CorruptLog
from raftlog.types import Buffer, Entry, EntryKind

_TRIM = Struct(">BBQ")
_CLOCK = Struct(">BBqQ")
_ARRIVAL = Struct(">BBq")
_VERSION = 1
_TRIM_KIND, _CLOCK_KIND, _UPLOADED_KIND, _LOCAL_TRIM_KIND, _DROP_KIND, _STATE_KIND = range(1, 7)
_ARRIVAL_KIND = 7
CLOCK_SAMPLES_MAX = 64
"""The leader writes its time to the log now and then, so that replicas can expire idle producers. A
log remembers at most this many of those samples."""


class Trim(NamedTuple):
    """A control entry that raises the log start offset to `log_start`."""

    log_start: int


class LeaderClock(NamedTuple):
    """A control entry with the leader's time, which also tells all replicas which producers
    expire."""

    time_ms: int
    expired_below: int
    """Producers whose last batch is below this offset are forgotten."""


class StateControl(NamedTuple):
    """A control entry with opaque data that the log keeps for another component, such as a delay
    topic's progress. Only the latest entry of each `kind` is kept."""

    kind: int
    data: bytes


class Arrival(NamedTuple):
    """A control entry which says that each batch after it, up to the next such entry, has arrived
    by `arrived_ms` or by its own timestamp."""

    arrived_ms: int


Control = Trim | LeaderClock | StateControl | Arrival | TierControl


def encode_arrival(arrived_ms: int) -> bytes:
    """Encode an `Arrival` as the payload of a CONTROL entry."""
    return _ARRIVAL.pack(_VERSION, _ARRIVAL_KIND, arrived_ms)


def arrival_in(kind: int, payload: Buffer) -> int:
    """Return the time of an entry that is an `Arrival`, and -1 for any other entry."""
    if kind == EntryKind.CONTROL and len(payload) == _ARRIVAL.size:
        if payload[1] == _ARRIVAL_KIND:
            return int(_ARRIVAL.unpack(payload)[2])
    return -1


def encode_state_control(control: StateControl) -> bytes:
    """Encode a `StateControl` as the payload of a CONTROL entry."""
    return bytes((_VERSION, _STATE_KIND, control.kind)) + control.data


def encode_trim(log_start_offset: int) -> bytes:
    """Encode the payload of a CONTROL entry that raises the log start offset."""
    return _TRIM.pack(_VERSION, _TRIM_KIND, log_start_offset)


def encode_clock(clock: LeaderClock) -> bytes:
    """Encode the leader's time as the payload of a CONTROL entry."""
    return _CLOCK.pack(_VERSION, _CLOCK_KIND, *clock)


def encode_tiering(control: TierControl) -> bytes:
    """Encode a change of tiered storage as the payload of a CONTROL entry. Raises ValueError as
    `encode_page` does."""
    if isinstance(control, Uploaded):
        head = _TRIM.pack(_VERSION, _UPLOADED_KIND, control.log_start)
        return head + encode_page(control.segments)
    kind = _LOCAL_TRIM_KIND if isinstance(control, LocalTrim) else _DROP_KIND
    return _TRIM.pack(_VERSION, kind, control[0])


def is_tiering(payload: Buffer) -> bool:
    """Return whether the valid payload of a CONTROL entry is about tiered storage."""
    return _UPLOADED_KIND <= payload[1] <= _DROP_KIND


def decode_control(payload: Buffer) -> Control:
    """Decode the payload of a CONTROL entry. Raises CorruptLog if it is invalid, or of an unknown
    kind."""
    head = (len(payload), *payload[:2])
    if head == (_TRIM.size, _VERSION, _TRIM_KIND):
        return Trim(_TRIM.unpack(payload)[2])
    if head == (_CLOCK.size, _VERSION, _CLOCK_KIND):
        return LeaderClock(*_CLOCK.unpack(payload)[2:])
    if head == (_ARRIVAL.size, _VERSION, _ARRIVAL_KIND):
        return Arrival(_ARRIVAL.unpack(payload)[2])
    if head == (_TRIM.size, _VERSION, _LOCAL_TRIM_KIND):
        return LocalTrim(_TRIM.unpack(payload)[2])
    if head == (_TRIM.size, _VERSION, _DROP_KIND):
        return DropRemote(_TRIM.unpack(payload)[2])
    if head[1:] == (_VERSION, _STATE_KIND) and len(payload) > 2:
        return StateControl(payload[2], bytes(payload[3:]))
    if head[1:] == (_VERSION, _UPLOADED_KIND):
        try:
            segments = decode_page(bytes(payload[_TRIM.size :]))
        except ValueError as error:
            raise CorruptLog(f"the log has an invalid control entry: {error}") from None
        return Uploaded(_TRIM.unpack_from(payload)[2], segments)
    raise CorruptLog("the log has a control entry this release does not know: upgrade this broker")


def spent_controls(controls: Sequence[tuple[int, int, Buffer]]) -> set[int]:
    """Return the Raft indices of those committed CONTROL entries that a restart need not apply
    again, because others supersede them. `controls` are (index, offset, payload).

    These are still needed: the `Trim` with the highest log start, the `LeaderClock` that expires
    the most producers, the `LeaderClock` entries whose time has not expired yet, and the last
    `StateControl` of each kind. So are all entries about tiered storage, until `log.snapshot`
    includes their effect. Of the `Arrival` entries, a segment needs those before its first batch,
    before its last batch, and after that.
    """
    controls = [each for each in controls if not is_tiering(each[2])]
    states = {payload[2]: index for index, _, payload in controls if payload[1] == _STATE_KIND}
    found = [
        (at, base, decode_control(data)) for at, base, data in controls if data[1] != _STATE_KIND
    ]
    trims = [(each.log_start, index) for index, _, each in found if isinstance(each, Trim)]
    clocks = [
        (each.expired_below, at, base) for at, base, each in found if isinstance(each, LeaderClock)
    ]
    expired_below, expiring, _ = max(clocks, default=(0, 0, 0))
    samples = [index for _, index, offset in clocks if offset > expired_below or index > expiring]
    arrivals = {base: index for index, base, each in found if isinstance(each, Arrival)}
    last_at_offset = list(arrivals.values())
    needed = {
        *last_at_offset[:1],
        *last_at_offset[-2:],
        max(trims, default=(0, 0))[1],
        expiring,
        *samples[-CLOCK_SAMPLES_MAX:],
        *states.values(),
    }
    return {index for index, _, _ in controls} - needed


class PendingControls:
    """The CONTROL entries of one log that are not committed yet."""

    __slots__ = ("_pending", "first_index")

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self._pending: deque[tuple[Entry, Control]] = deque()
        self.first_index = 0
        """The index of the oldest uncommitted CONTROL entry; 0 if there is none."""
        for entry in entries:
            self.appended(entry)

    def __len__(self) -> int:
        return len(self._pending)

    def has_kind_of(self, payload: bytes) -> bool:
        """Return whether an uncommitted CONTROL entry has the same kind as `payload`."""
        return any(entry.payload[1] == payload[1] for entry, _ in self._pending)

    def before_tiering(self, index: int) -> int:
        """Return the Raft index `index`, or the index just before the first uncommitted entry about
        tiered storage, whichever is lower."""
        for entry, _ in self._pending:
            if is_tiering(entry.payload):
                return min(index, entry.index - 1)
        return index

    def appended(self, entry: Entry) -> None:
        """Hold a CONTROL entry that the log has written, until it is committed."""
        self._pending.append((entry, decode_control(entry.payload)))
        self._find_first()

    def truncated(self, index: int) -> None:
        """Forget the pending entries from `index` on, which the log has truncated."""
        while self._pending and self._pending[-1][0].index >= index:
            self._pending.pop()
        self._find_first()

    def due(self, index: int) -> tuple[Entry, Control] | None:
        """Remove and return the oldest pending entry if it is at or below the commit index
        `index`."""
        if self._pending and self._pending[0][0].index <= index:
            found = self._pending.popleft()
            self._find_first()
            return found
        return None

    def _find_first(self) -> None:
        self.first_index = self._pending[0][0].index if self._pending else 0
