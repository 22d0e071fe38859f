"""Saves a member that has no majority, or is stopped, by copying its whole log.

The applied state would not be enough: the member may not have heard of the last commits, and after
a restart it knows of none. Such a snapshot is called stale. It may lack acknowledged writes that
never reached the member, and may contain writes that were never acknowledged.

The parts are the marker STALE, and then frames with the chunks of the log's snapshot and with the
log's entries.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter
from struct import Struct
from typing import TYPE_CHECKING, Final

from metadata.store.state.machine import StoreMachine, changes_auth
from raftlog.errors import CannotSave, CorruptLog, GroupOffline
from raftlog.types import ZERO_POSITION, Entry, EntryKind

if TYPE_CHECKING:
    from raftlog.disk.segment_log import SegmentLog
    from raftlog.engine import MachineReplica

STALE: Final = b"\xff\xff\xff\xffstale\n"
"""A stale snapshot begins with this marker. No other snapshot can, because its first part would
then have 4 GiB."""
WARNING: Final = (
    "the snapshot may be stale: no majority has confirmed it. It may lack the latest acknowledged "
    "writes, and have some that were never acknowledged"
)
PART_BYTES: Final = 512 * 1024
_CHUNK, _ENTRY = range(2)
_FRAME: Final = Struct(">BI")


def parts_of_log(log: SegmentLog, checked: int | None = None) -> Iterator[bytes]:
    """Return a member's Raft snapshot and all later log entries as a stream of bytes, in parts.
    This is a stale snapshot: a backup that no majority has confirmed.

    Raises CannotSave, also during the iteration if the log is truncated or compacted between two
    parts. If `checked` is given, the caller's permissions were checked as of that log index, and a
    later entry that changes users or roles raises CannotSave too.
    """
    start, last = log.snapshot().position, log.last()
    if not last.index:
        raise CannotSave("this member has no data")

    def check() -> None:
        is_cut = log.snapshot().position != start or log.last().index < last.index
        if is_cut or log.position(last.index) != last:
            raise CannotSave(
                "this member has heard from a leader meanwhile, which changed its log while the "
                "snapshot was being saved: save the snapshot again"
            )

    def parts() -> Iterator[bytes]:
        yield STALE
        cursor, done, index = 0, not start.index, start.index
        while not done:
            check()
            _, chunk, done = log.read_snapshot(cursor, PART_BYTES)
            cursor += len(chunk)
            yield _FRAME.pack(_CHUNK, len(chunk)) + chunk
        while index < last.index:
            check()
            entries = log.read(index + 1, last.index + 1, PART_BYTES)
            index = entries[-1].index
            if checked is not None and _change_permissions(e for e in entries if e.index > checked):
                yield from refused_parts()
            payloads = [entry.payload for entry in entries if entry.kind is EntryKind.DATA]
            if payloads:
                yield b"".join([_FRAME.pack(_ENTRY, len(each)) + each for each in payloads])

    return _undamaged(parts())


def _change_permissions(entries: Iterable[Entry]) -> bool:
    return any(each.kind is EntryKind.DATA and changes_auth(each.payload) for each in entries)


def refused_parts() -> Iterator[bytes]:
    """Refuse a snapshot download, by returning an iterator that raises CannotSave when it is first
    read. This is for a client whose permissions cannot be checked, because the member's log has
    unapplied changes of users."""
    yield from ()  # clients report the error of a part, but retry a snapshot that does not begin
    raise CannotSave(
        "this member's log has changes of users that it cannot apply without a majority: stop "
        "it, and save the snapshot from its directory"
    )


def _undamaged(parts: Iterator[bytes]) -> Iterator[bytes]:
    try:
        yield from parts
    except CorruptLog as damage:
        raise CannotSave(f"this member's files are damaged: {damage}") from damage


def parts_of_replica(replica: MachineReplica[None]) -> Iterator[bytes]:
    """Return the parts of a stale snapshot of a running member. Raises CannotSave."""
    try:
        _ = replica.group
    except GroupOffline as offline:
        raise CannotSave(f"this member has no data that it can use: {offline}") from offline
    return parts_of_log(replica.log, replica.applied)


def replayed(content: bytes) -> StoreMachine:
    """Replay a stale snapshot of this member's own log, and return the resulting state. Raises
    ValueError."""
    machine = StoreMachine()
    try:
        for kind, frames in groupby(_frames([memoryview(content)[len(STALE) :]]), itemgetter(0)):
            bodies = (body for _, body in frames)
            if kind == _CHUNK:
                machine.begin_restore(bodies)
                while machine.step():
                    pass
            else:
                for entry in bodies:
                    machine.apply(entry, ZERO_POSITION)
    except CorruptLog as failure:
        raise ValueError(str(failure)) from failure
    return machine


def unframed(content: bytes | bytearray) -> tuple[bytes | None, list[bytes]]:
    """Split a stale snapshot (a backup that is a copy of one member's log) into the Raft snapshot
    at the log's start, or None, and the payloads of the later entries. Raises ValueError."""
    chunks, entries = list[bytes](), list[bytes]()
    for kind, body in _frames([memoryview(content)[len(STALE) :]]):
        (chunks if kind == _CHUNK else entries).append(body)
    return b"".join(chunks) if chunks else None, entries


def _frames(parts: Iterable[bytes | memoryview]) -> Iterator[tuple[int, bytes]]:
    for part in parts:
        at = 0
        while at + _FRAME.size <= len(part):
            kind, length = _FRAME.unpack_from(part, at)
            at += _FRAME.size + length
            yield kind, bytes(part[at - length : at])
        if at != len(part):
            raise ValueError("the snapshot ends inside one of its parts")
