"""The store's snapshot files, and how a saved state becomes a new store.

A file consists of MAGIC, the parts of a snapshot of the state machine, and a CRC-32C of everything
before it. A member sends the parts one by one, and each takes a few milliseconds.
`metadata.store.etcd.snapshots` handles etcd's files, and `stale_snapshots` the parts that a member
without a majority sends.

A restored store is a new store. Its revisions (`first_revision`) and sessions start above any that
the lost store may have reached after the snapshot. So lock tokens keep rising, watchers get an
error instead of silently missing changes, and no new write is mistaken for an old one.
"""

from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from operator import itemgetter
from typing import Final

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
LONG_REVISION: Final = 10**14
"""The first revision that Lua's clients round, because they write numbers with 14 digits."""
RESTORED: Final = "restored-"
RECOVERED: Final = "recovered-"
"""The id of a store that continues another one begins with RESTORED or RECOVERED."""
OPEN_MAX: Final = 4
"""Clients may read this many snapshots from one member at a time. Each keeps versions in memory
that were deleted after it began."""
IDLE_US: Final = 30_000_000
"""A snapshot is dropped when its next part is not requested within this time."""


async def sealed(parts: AsyncIterable[bytes]) -> AsyncGenerator[bytes]:
    """Yield the content of a snapshot file: MAGIC, the parts, and the checksum."""
    from crc32c import crc32c  # slow to import, and few clients need it

    crc = crc32c(MAGIC)
    yield MAGIC
    async for part in parts:
        crc = crc32c(part, crc)
        yield part
    yield crc.to_bytes(CRC_BYTES, "big")


def unsealed(magic: bytes, file: bytes) -> bytes:
    """Return the content of a file between `magic` and the checksum. Raises ValueError if either of
    those is wrong."""
    if not file.startswith(magic):
        raise ValueError(
            f"the file is not a snapshot: it does not begin with {magic.decode().strip()!r}"
        )
    from crc32c import crc32c

    if crc32c(file[:-CRC_BYTES]) != int.from_bytes(file[-CRC_BYTES:], "big"):
        raise ValueError("the file is damaged or truncated: its checksum is wrong")
    return file[len(magic) : -CRC_BYTES]


def read(file: bytes) -> StoreMachine:
    """Load the state that a snapshot file contains. Raises ValueError if the file is invalid."""
    content = unsealed(MAGIC, file)
    return restored(*unframed(content)) if content.startswith(STALE) else restored(content)


def first_revision(saved: int, wall_ms: int) -> int:
    """Return the revision at which a store starts when it is restored from a backup taken at
    revision `saved`.

    That revision must exceed all that the original store has reached after the backup, and all that
    earlier restores of the same backup have reached. Those are unknown. So the result is the wall
    clock in microseconds, which no store's revision overtakes, and which is exact as a float until
    the year 2255. If the clock is behind `saved`, then this clock or an earlier one was wrong, and
    the result is `saved + GAP`.
    """
    now_us = wall_ms * 1000
    return now_us if now_us > saved else saved + GAP


def next_revision(saved: int, wall_ms: int, bump: int | None) -> int:
    """Return `first_revision`, or the revision that lies `bump` above `saved` if that is given."""
    return first_revision(saved, wall_ms) if bump is None else saved + bump


def is_successor(cluster_id: str) -> bool:
    """Return whether the store with this id continues an earlier store: it was restored from a
    backup, or recovered by force after the loss of a majority."""
    return cluster_id.startswith((RESTORED, RECOVERED))


def successor(saved: StoreMachine, wall_ms: int = 0, bump: int | None = None) -> StoreMachine:
    """Build the initial state of a new store with the keys, leases, users and roles of a saved one.

    The history, sessions and tokens are dropped. With `bump`, the new store starts that far above
    the saved revision, instead of at `first_revision`.
    """
    new = StoreMachine()
    new.level = LEVEL_MAX
    for lease, ttl in saved.keys.leases.captured():
        new.keys.leases.grant(lease, ttl)
    revision = next_revision(saved.keys.revision, wall_ms, bump)
    rows = sorted(saved.keys.rows(b"\0", b""), key=itemgetter(MODIFIED))
    new.keys.restore(revision, revision, rows)
    new.auth.restore(saved.auth.captured(tokens=False))
    (last_session, _), _ = saved.sessions.captured()
    new.sessions.restore([last_session + GAP, []], [])
    return new


def _cut(parts: Iterator[bytes]) -> Iterator[bytes]:
    """Split the parts of a snapshot into pieces that each fit into one RPC message. This is needed
    because a part that holds a single large item can exceed the limit."""
    for part in parts:
        for start in range(0, len(part), PART_BYTES_MAX):
            yield part[start : start + PART_BYTES_MAX]


class SnapshotDownloads:
    """The snapshots that clients are downloading from one member, one per client."""

    def __init__(self, reactor: Reactor, machine: StoreMachine) -> None:
        self._reactor = reactor
        self._machine = machine
        self._open: dict[int, tuple[Iterator[bytes], Timer]] = {}

    def begin(self, client: int, parts: Callable[[], Iterator[bytes]] | None = None) -> None:
        """Start a client's download of the current state, or of `parts` if given. Raises
        Unavailable."""
        self.end(client)
        if len(self._open) >= OPEN_MAX:
            raise Unavailable(f"{OPEN_MAX} snapshots are being read from this member already")
        try:
            self._keep(client, _cut((parts or self._machine.snapshot)()))
        except CannotSave as error:
            raise Unavailable(str(error)) from error

    def next(self, client: int) -> bytes:
        """Return the next part of a client's snapshot, or b"" after the last. Raises
        Unavailable."""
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
        """Drop the snapshot that a client is downloading, if any."""
        if client in self._open:
            self._open.pop(client)[1].cancel()

    def _keep(self, client: int, parts: Iterator[bytes]) -> None:
        due_us = self._reactor.now_us() + IDLE_US
        timer = self._reactor.call_at(due_us, lambda: self.end(client))
        self._open[client] = (parts, timer)
