"""Decides whether a member that has stopped may open again, and fills the time between attempts.

The member tries to open whatever the free space is. Only its recovery finds out how much it needs,
and how much it can free by deleting the member's own files. A quota may hide the limit too.
"""

import os
from contextlib import suppress
from typing import Final

import trio

from metadata.rpc import Rpc
from metadata.store.host.client_connections import (
    STRANGERS_MAX,
    StoreConnections,
    StoreGuests,
    serve_guests,
)
from metadata.store.host.protection import Protection
from metadata.store.state.machine import GROUP
from raftlog.boundary import Boundary
from raftlog.disk.access import DISK_FULL
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import LOCK_NAME, DirectoryLock
from raftlog.disk.snapshot_file import remove_unfinished
from raftlog.errors import DiskFailed
from raftlog.host.limited_log import Complaints
from raftlog.host.peer_listener import listen
from raftlog.host.reactor import TrioReactor
from raftlog.types import ReplicaId

CHECK_S: Final = 0.25
PAUSE_MAX_S: Final = 10.0
"""The pause between attempts to open grows up to this."""


def lack_of_space(error: BaseException | None, fs: OsFileSystem) -> str:
    """Return the reason for callers if only a write without space has stopped a member, or "".

    A sync can lack space too, also on another thread after the write has failed. The kernel may
    then have dropped data, so the member must end.
    """
    if fs.opened.has_failed_sync:
        return ""
    if isinstance(error, ExceptionGroup):
        reasons = [lack_of_space(each, fs) for each in error.exceptions]
        return reasons[0] if all(reasons) else ""
    if isinstance(error, DiskFailed):
        return lack_of_space(error.__cause__, fs)
    if isinstance(error, OSError) and error.errno in DISK_FULL:
        return f"the member's disk is full, and it waits for space: {error.strerror}"
    return ""


def remove_unfinished_snapshots(fs: OsFileSystem) -> None:
    """Free the space of the snapshots that a stopped member was writing.

    A recovery removes them too, but first needs space for a copy of the write-ahead log's end.
    """
    with suppress(OSError):  # On a copy-on-write file system, even a deletion needs space.
        remove_unfinished(fs, f"group-{GROUP}")


async def pause(fs: OsFileSystem, lock: DirectoryLock, pause_s: float) -> None:
    """Wait for `pause_s`. Raises DiskFailed if the directory goes meanwhile."""
    until = trio.current_time() + pause_s
    while trio.current_time() < until:
        await trio.sleep(CHECK_S)
        try:
            is_same = os.path.samestat(os.fstat(lock.fileno()), os.stat(fs.root / LOCK_NAME))
        except FileNotFoundError, NotADirectoryError:
            is_same = False
        if not is_same:
            raise DiskFailed(f"the files in {fs.root} were deleted, moved or replaced")


async def refuse_clients(address: tuple[str, int], protection: Protection, reason: str) -> None:
    """Keep the member's port until cancelled, and give `reason` to each client that connects."""
    reactor = TrioReactor()
    connections = StoreConnections(reactor.run_pass, protection)
    connections.rpc = Rpc(reactor, ReplicaId(0, b""), connections.send)
    guests = StoreGuests(
        connections,
        cluster_id="",
        ended=lambda number: None,
        complaints=Complaints(reactor),
        begun=lambda number, guest: connections.close(number),
        boundary=Boundary(reactor.now_us),
    )
    guests.refusal = reason
    with await listen(*address) as listener:
        async with trio.open_nursery() as nursery:
            await nursery.start(reactor.run)
            await serve_guests(listener, guests, STRANGERS_MAX)
