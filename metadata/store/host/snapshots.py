"""Creates new stores from snapshot files."""

import os
import shutil
import time
from pathlib import Path
from random import SystemRandom
from uuid import uuid4

from metadata.input.files import InvalidFile
from metadata.store import arguments, level_marker
from metadata.store.host.snapshot_files import read_file, state_in
from metadata.store.member_checks import check_address
from metadata.store.snapshots import LONG_REVISION, MAGIC, RESTORED, successor
from metadata.store.stale_snapshots import STALE, WARNING
from metadata.store.state.machine import GROUP, StoreMachine
from raftlog.addresses import split
from raftlog.disk.bootstrap import bootstrap_with
from raftlog.disk.fs import OsFileSystem, replace_file
from raftlog.disk.known_peers import FORMATTING_BYTES
from raftlog.disk.properties import (
    DIRECTORY_ID_BYTES,
    FORMATTING_VERSION,
    LOCK_NAME,
    DirectoryLock,
    Properties,
    Voter,
    encode_properties,
)
from raftlog.disk.properties import FILE_NAME as PROPERTIES
from raftlog.errors import Misconfigured
from raftlog.host.service import WAL_SEGMENT_BYTES
from raftlog.logs import get_logger
from raftlog.seams import FileSystem
from raftlog.types import Configuration, ReplicaId
from raftlog.wal.witness import MARKER_SUFFIX

log = get_logger()

BUMP_MAX = 10**12
"""The largest `bump_revision`. No valid snapshot's revision overflows with it."""
DRAFT = ".restoring"
NO_DATA = ("lost+found", LOCK_NAME, DRAFT)
"""A directory with only these names counts as empty. They come from a new file system, or from an
interrupted restore."""
_DRAFTED = f"{DRAFT}/{PROPERTIES}"
_WAL_MARKER = f"wal{MARKER_SUFFIX}"
_RULE = "a store can only be restored to a new or an empty directory"


def restore(
    file: str | os.PathLike[str],
    directory: str | os.PathLike[str],
    address: str,
    *,
    bump_revision: int | None = None,
) -> None:
    """Create a new store from a snapshot file of a store or of etcd.

    `directory` becomes the store's only member, and must be empty or not exist. Open it at
    `address` afterwards. The new store's revisions start at the clock's microseconds, so that lock
    tokens keep rising, and watchers of the old store get Compacted.

    With `bump_revision`, they start that far above the snapshot's revision instead, as in etcd.
    That keeps them short enough for Lua's clients, but lock tokens can repeat.

    This call blocks. Raises Misconfigured and OSError.
    """
    file, directory = arguments.path("file", file), Path(arguments.path("directory", directory))
    check_address(address)
    if bump_revision is not None and arguments.whole("bump_revision", bump_revision, 1) > BUMP_MAX:
        raise Misconfigured(f"a revision can be bumped by at most {BUMP_MAX}")
    if directory.is_dir():
        _check_empty(OsFileSystem(directory), str(directory))
    elif directory.exists():
        raise Misconfigured(f"{directory} exists, and is not a directory: {_RULE}")
    new = _read(Path(file), bump_revision)
    if bump_revision is not None:
        _warn_of_bump(new.keys.revision)
    state = b"".join(new.snapshot())
    if directory.exists():
        with DirectoryLock(directory):
            restore_into(OsFileSystem(directory), str(directory), state, address)
        return
    draft = directory.with_name(f".{directory.name}.{os.getpid()}")
    try:
        restore_into(OsFileSystem(draft), str(draft), state, address)
        draft.rename(directory)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
    OsFileSystem(directory.parent).sync_directory("")


def _warn_of_bump(revision: int) -> None:
    log.warning(
        "revisions and lock tokens can repeat if the old store, or another restore of this "
        "snapshot, has passed this revision",
        revision=revision,
    )
    if revision >= LONG_REVISION:
        log.warning(
            "the snapshot's revisions are already too long for Lua's clients: restore an earlier "
            "snapshot, or copy the keys with `etcdctl make-mirror`, which drops leases and users"
        )


def _check_empty(fs: FileSystem, name: str) -> None:
    if found := {*fs.listdir("")} - {*NO_DATA, *_leftovers(fs)}:
        raise Misconfigured(f"{name} exists, and has {min(found)}: {_RULE}")


def _leftovers(fs: FileSystem) -> list[str]:
    """List the files that an interrupted attempt to restore a snapshot has left in the data
    directory, in the order in which to remove them."""
    if not fs.exists(_DRAFTED) or fs.exists(PROPERTIES):
        return []
    return [name for name in (f"group-{GROUP}", _WAL_MARKER, "wal") if fs.exists(name)]


def restore_into(
    fs: FileSystem, name: str, state: bytes, address: str, *, part_bytes: int = WAL_SEGMENT_BYTES
) -> None:
    """Create the data directory of a new one-member store in the root of `fs`, from the serialized
    `state`. That root may be a mount point, so the directory cannot be built elsewhere and renamed.

    To survive a crash, the properties file (the member's identity) is written first, into the
    folder DRAFT, and moved into place last. Its location tells what any other files are:

    | The properties file is | The other files are                                      |
    |------------------------|----------------------------------------------------------|
    | nowhere                | somebody else's, so this function refuses to touch them  |
    | in DRAFT               | those of an interrupted restore, and are removed         |
    | in the root            | complete and durable, so a member may start with them    |
    """
    _check_empty(fs, name)
    for each in _leftovers(fs):
        (fs.unlink if each == _WAL_MARKER else fs.rmtree)(each)
        fs.sync_directory("")
    me = ReplicaId(1, os.urandom(DIRECTORY_ID_BYTES))
    properties = Properties(f"{RESTORED}{uuid4()}", *me, (Voter(*me, *split(address)),))._replace(
        formatting=os.urandom(FORMATTING_BYTES), upgraded=level_marker.VERSION - FORMATTING_VERSION
    )
    fs.mkdir(DRAFT)
    replace_file(fs, _DRAFTED, encode_properties(properties))
    fs.sync_directory(DRAFT)
    fs.sync_directory("")
    fs.mkdir("wal")
    fs.sync_directory("")
    bootstrap_with(
        fs, GROUP, Configuration((me,)), state, part_bytes=part_bytes, random=SystemRandom()
    )
    fs.rename(_DRAFTED, PROPERTIES)
    fs.sync_directory("")
    fs.sync_directory(DRAFT)
    fs.rmtree(DRAFT)


def _read(path: Path, bump: int | None) -> StoreMachine:
    try:
        file = read_file(path)
        if file.startswith(MAGIC + STALE):
            log.warning(WARNING, file=str(path))
        return successor(state_in(file), time.time_ns() // 1_000_000, bump)
    except InvalidFile as error:
        if isinstance(error.__cause__, OSError):
            raise error.__cause__ from None
        raise Misconfigured(f"{path} cannot be restored: {error.cause}") from error
    except ValueError as error:
        raise Misconfigured(f"{path} cannot be restored: {error}") from error
