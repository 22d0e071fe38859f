"""Saves a store to a file, and restores it as a new store.

A file is MAGIC, the parts of a snapshot of the machine, and a CRC-32C of everything before. A
member sends the parts one by one: each takes a few milliseconds. `metadata.etcd.snapshots` has the
files of etcd, and `stale_snapshots` the parts that a member without a majority sends.

A restored store is a new store. Its revisions (`first_revision`) and sessions start above any that
the lost store may have reached later. So lock tokens keep rising, watchers get an error that the
changes since are not available, and no new write is mistaken for an old one.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from operator import itemgetter
from typing import Final

from crc32c import crc32c

from metadata.store.errors import Unavailable
from metadata.store.stale_snapshots import STALE, unframed
from metadata.store.state.feature_levels import LEVEL_MAX
from metadata.store.state.machine import PART_BYTES_MAX, StoreMachine
from metadata.store.state.rows import MODIFIED
from metadata.store.state.untrusted import restored
from raftlog.errors import CannotSave
from raftlog.seams import Reactor, Timer

MAGIC: Final = b"quorate store 1\n"
CRC_BYTES: Final = 4
GAP: Final = 1_000_000_000
RESTORED: Final = "restored-"
RECOVERED: Final = "recovered-"
"""The ids of stores that continue another one begin with these."""
OPEN_MAX: Final = 4
"""Maximum concurrent snapshots of one member: each keeps versions that were deleted since."""
IDLE_US: Final = 30_000_000
"""A snapshot is dropped when its next part is not requested within this time."""


async def sealed(parts: AsyncIterable[bytes]) -> AsyncGenerator[bytes, None]:
    """The content of a file: MAGIC, the parts, and the checksum."""
    crc = crc32c(MAGIC)
    yield MAGIC
    async for part in parts:
        crc = crc32c(part, crc)
        yield part
    yield crc.to_bytes(CRC_BYTES, "big")


def unsealed(magic: bytes, file: bytes) -> bytes:
    """The part of a file between MAGIC and the checksum. ValueError if either is wrong."""
    if not file.startswith(magic):
        raise ValueError(f"it is not a snapshot: it does not begin with {magic.decode().strip()!r}")
    if crc32c(file[:-CRC_BYTES]) != int.from_bytes(file[-CRC_BYTES:], "big"):
        raise ValueError("it is damaged or truncated: its checksum is wrong")
    return file[len(magic) : -CRC_BYTES]


def read(file: bytes) -> StoreMachine:
    """The state in a file; ValueError if the file is invalid."""
    content = unsealed(MAGIC, file)
    return restored(*unframed(content)) if content.startswith(STALE) else restored(content)


def first_revision(saved: int, wall_ms: int) -> int:
    """Return the revision with which a store goes on that has lost what came after `saved`.

    A snapshot cannot know how often it was restored before. So this is the clock in microseconds,
    which no store overtakes. It is exact as a float until the year 2255. If the clock is behind the
    saved revision, it is wrong, or an earlier one was.
    """
    now_us = wall_ms * 1000
    return now_us if now_us > saved else saved + GAP


def is_successor(cluster_id: str) -> bool:
    """Has a restore or a forced recovery made the store with this id?"""
    return cluster_id.startswith((RESTORED, RECOVERED))


def successor(saved: StoreMachine, wall_ms: int = 0) -> StoreMachine:
    """The initial state of a new store with the keys, leases, users and roles of a saved one."""
    new = StoreMachine()
    new.level = LEVEL_MAX
    for lease, ttl in saved.keys.leases.captured():
        new.keys.leases.grant(lease, ttl)
    revision = first_revision(saved.keys.revision, wall_ms)
    rows = sorted(saved.keys.rows(b"\0", b""), key=itemgetter(MODIFIED))
    new.keys.restore(revision, revision, rows)
    new.auth.restore(saved.auth.captured(tokens=False))
    (last_session, _), _ = saved.sessions.captured()
    new.sessions.restore([last_session + GAP, []], [])
    return new


def _cut(parts: Iterator[bytes]) -> Iterator[bytes]:
    """The same bytes, in pieces that fit into a frame: a part with one item may have any size."""
    for part in parts:
        for start in range(0, len(part), PART_BYTES_MAX):
            yield part[start : start + PART_BYTES_MAX]


class SnapshotDownloads:
    """Snapshots that clients of one member are reading, one per client."""

    def __init__(self, reactor: Reactor, machine: StoreMachine) -> None:
        self._reactor = reactor
        self._machine = machine
        self._open: dict[int, tuple[Iterator[bytes], Timer]] = {}

    def begin(self, client: int, parts: Callable[[], Iterator[bytes]] | None = None) -> None:
        """Start a snapshot of the current state, or of other `parts`. Raises Unavailable."""
        self.end(client)
        if len(self._open) >= OPEN_MAX:
            raise Unavailable(f"{OPEN_MAX} snapshots are being read from this member already")
        try:
            self._keep(client, _cut((parts or self._machine.snapshot)()))
        except CannotSave as error:
            raise Unavailable(str(error)) from error

    def next(self, client: int) -> bytes:
        """The next part; b"" after the last. Raises Unavailable."""
        if client not in self._open:
            raise Unavailable("the connection broke during the snapshot: start it again")
        parts, timer = self._open.pop(client)
        timer.cancel()
        try:
            part = next(parts, b"")
        except CannotSave as error:
            raise Unavailable(str(error)) from error
        if part:
            self._keep(client, parts)
        return part

    def end(self, client: int) -> None:
        """Drop the client's snapshot."""
        if client in self._open:
            self._open.pop(client)[1].cancel()

    def _keep(self, client: int, parts: Iterator[bytes]) -> None:
        due_us = self._reactor.now_us() + IDLE_US
        timer = self._reactor.call_at(due_us, lambda: self.end(client))
        self._open[client] = (parts, timer)
