"""Writes and reads the snapshot files of a store."""

import os
from collections.abc import AsyncGenerator, AsyncIterable, Callable
from contextlib import aclosing
from errno import EEXIST
from operator import gt
from pathlib import Path
from uuid import uuid4

import trio

from metadata.input.files import MIB, FileKind, InvalidFile, read_bytes
from metadata.store.errors import StaleSnapshot
from metadata.store.etcd.bbolt.reader import is_database
from metadata.store.snapshots import MAGIC, read, sealed
from metadata.store.stale_snapshots import STALE, WARNING
from metadata.store.state.machine import StoreMachine
from metadata.store.values import Saved
from raftlog import system
from raftlog.disk.fs import OsFileSystem
from raftlog.logs import get_logger

log = get_logger()

SNAPSHOT = FileKind("a snapshot", 32 * 1024 * MIB)
"""A snapshot file may have up to four times the largest quota that etcd suggests."""
_ADVICE = (
    "start a majority of the members, or ask for one member's snapshot with --allow-stale, or in "
    "Python with allow_stale=True"
)


async def save_parts(parts: AsyncGenerator[bytes], path: Path, allow_stale: bool) -> Saved:
    """Write a snapshot's parts to a file with `save`. Raises StaleSnapshot.

    Without `allow_stale`, a stale snapshot replaces nothing, and raises even if it was saved. With
    it, it replaces anything but a newer snapshot.
    """
    kinds: list[bool] = []

    async def noted() -> AsyncGenerator[bytes]:
        async for part in parts:
            if not kinds:
                kinds.append(part == STALE)
            yield part

    def check(draft: Path) -> None:
        if not any(kinds) or not path.exists() or not path.stat().st_size:
            return
        if not allow_stale:
            raise StaleSnapshot(f"{path} is not replaced, because {WARNING}; {_ADVICE}")
        if _is_newer(path, draft):
            raise StaleSnapshot(
                f"{path} is not replaced, because it has later writes than this member; save to "
                "another file"
            )

    async with aclosing(parts), aclosing(noted()) as seen, aclosing(sealed(seen)) as pieces:
        saved = Saved(await save(pieces, path, check))
    saved.stale = any(kinds)
    if saved.stale and not allow_stale:
        raise StaleSnapshot(f"{path} is saved, but {WARNING}; {_ADVICE}")
    if saved.stale:
        log.warning(WARNING, file=str(path))
    return saved


def _is_newer(file: Path, other: Path) -> bool:
    """Return whether `file` is a snapshot with later changes of keys or users than `other`."""

    def revisions(path: Path) -> tuple[int, int]:
        saved = state_in(read_file(path))
        return saved.keys.revision, saved.auth.revision

    try:
        present = revisions(file)
    except InvalidFile as error:
        if isinstance(error.__cause__, OSError):
            raise error.__cause__ from None
        return False
    except ValueError:
        return False
    try:
        return any(map(gt, present, revisions(other), strict=False))
    except (InvalidFile, ValueError) as error:
        raise StaleSnapshot(
            f"{file} is not replaced, because the new snapshot cannot be read: {error}"
        ) from error


async def save(
    pieces: AsyncIterable[bytes], path: Path, check: Callable[[Path], None] = lambda draft: None
) -> int:
    """Write a file durably and atomically, and return its size in bytes.

    An existing regular file is replaced, unless `check` raises for the complete draft, in a thread.
    Anything else of that name, such as a device, raises FileExistsError.
    """
    path = _replaceable(path)
    draft = path.with_name(f".{path.name}.{uuid4().hex[:8]}")
    size = 0
    try:
        async with await trio.open_file(draft, "xb", opener=_for_owner) as file:
            async for piece in pieces:
                size += await file.write(piece)
            await file.flush()
            # Sync before the rename, so that a crash leaves either the old file or the whole new
            # one.
            await trio.to_thread.run_sync(system.sync, file.fileno())
        await trio.to_thread.run_sync(check, draft)
        draft.rename(path)
    finally:
        draft.unlink(missing_ok=True)
    await trio.to_thread.run_sync(OsFileSystem(path.parent).sync_directory, "")
    return size


def _for_owner(path: str, flags: int) -> int:
    """Open a file that only its owner may read, because a snapshot has all values and password
    hashes."""
    return os.open(path, flags, 0o600)


def _replaceable(path: Path) -> Path:
    """Return the path to replace, which is the target of a symbolic link, so that the link itself
    is kept."""
    path = path.resolve()
    if path.exists() and not path.is_file():
        raise FileExistsError(EEXIST, "it exists, but is not a regular file", str(path))
    return path


def read_file(path: Path) -> bytes:
    return read_bytes(path, SNAPSHOT, lambda head: head.startswith(MAGIC) or is_database(head))


def state_in(file: bytes) -> StoreMachine:
    return _read_etcd(file) if is_database(file) else read(file)


def _read_etcd(file: bytes) -> StoreMachine:
    try:
        from metadata.store.etcd.snapshots import read
    except ModuleNotFoundError as error:
        raise ValueError(
            "the file is an etcd snapshot, and reading it needs the extra `etcd`: "
            "pip install h11 hpack msgspec protobuf (docs/start/install.md)"
        ) from error
    return read(file)
