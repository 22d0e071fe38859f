"""Keeps a simulation's trace: its events in order, cheap to record, and formatted only when read.

A trace has only times and values, no object addresses and no hashes, so that two simulations of one
seed give the same bytes under any PYTHONHASHSEED.
"""

from collections import deque
from collections.abc import Iterator
from hashlib import sha256
from itertools import islice

from raftlog.messages import AppendRequest, Message, SnapshotChunk
from raftlog.ready import Ready
from raftlog.types import HardState, ReplicaId

Event = tuple[object, ...]
PLAIN = frozenset((int, str))
"""Most values in a simulation's events have these types, and are formatted simply with `str`."""
KEPT = 400
"""Unless a simulation is asked to keep all its events, it keeps only this many of the latest, for
the report of a failure."""
LINES_HASHED = 1000


class Trace:
    """The event log of a simulation. Each event is a tuple of (time in microseconds, node, event
    name, details...)."""

    __slots__ = ("_events", "add")

    def __init__(self, *, whole: bool) -> None:
        self._events: deque[Event] = deque(maxlen=None if whole else KEPT)
        self.add = self._events.append
        """Call this to record one event: a tuple of time, node (-1 for the simulation itself),
        event name and details."""

    def lines(self, last: int | None = None) -> Iterator[str]:
        """Return the simulation's recorded events as lines of text, or only the `last` few."""
        start = 0 if last is None else max(0, len(self._events) - last)
        return map(line, islice(self._events, start, None))

    def digest(self) -> str:
        """Return the SHA-256 of the recorded events as text, by which two simulations can be
        compared."""
        digest = sha256()
        lines = self.lines()
        while some := list(islice(lines, LINES_HASHED)):
            digest.update(("\n".join(some) + "\n").encode())
        return digest.hexdigest()


def line(event: Event) -> str:
    """Format one event of a trace as a line of text."""
    time, node, word, *details = event
    who = "-" if node == -1 else f"n{node}"
    return f"{time:>10} {who:<3} {word} " + " ".join(map(describe, details))


def describe(value: object) -> str:
    """Format a detail of a simulation's event, such as a Raft message or a replica id, as short and
    unambiguous text."""
    if type(value) in PLAIN:
        return str(value)
    if isinstance(value, ReplicaId):
        return f"n{value.node}"
    if isinstance(value, AppendRequest):
        entries = ",".join(f"{e.index}/{e.term}" for e in value.entries)
        return (
            f"Append t{value.term} prev={value.prev_index}/{value.prev_term}"
            f" commit={value.commit} [{entries}]"
        )
    if isinstance(value, SnapshotChunk):
        position = value.meta.position
        return (
            f"SnapshotChunk t{value.term} at={position.index}/{position.term}"
            f" cursor={value.cursor}+{len(value.data)} done={value.done}"
        )
    if isinstance(value, Ready):
        return " ".join(_parts(value))
    if isinstance(value, HardState):
        return f"term={value.term} vote={'-' if value.vote is None else describe(value.vote)}"
    if isinstance(value, Message):
        fields = " ".join(f"{n}={v}" for n, v in zip(value._fields, value, strict=True))
        return f"{type(value).__name__} {fields}"
    return str(value)


def _parts(ready: Ready) -> Iterator[str]:
    """Format the parts of a Ready. Messages are shown only by type, because their arrivals are
    traced in full."""
    yield f"#{ready.number} commit={ready.commit}"
    if ready.soft_state is not None:
        yield f"{ready.soft_state.role.name}@{ready.soft_state.term}"
    if ready.hard_state is not None:
        yield describe(ready.hard_state)
    if ready.snapshot is not None:
        at = ready.snapshot.meta.position
        yield f"install={at.index}/{at.term}+{ready.snapshot.cursor} done={ready.snapshot.done}"
    if ready.truncate_from:
        yield f"cut={ready.truncate_from}"
    if ready.entries:
        yield "entries=" + ",".join(f"{e.index}/{e.term}" for e in ready.entries)
    for target, message in ready.messages:
        yield f"{type(message).__name__}>n{target.node}"
    for read in ready.reads:
        yield f"read={read.context}@{read.index}"
