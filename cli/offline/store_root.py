"""`quorate meta user reset-root` replaces a lost root password of the key-value store."""

from collections.abc import Callable
from pathlib import Path

from metadata.cluster.quorum.groups import STORE_GROUP, directory_of
from metadata.store.auth import passwords
from metadata.store.auth.changes import ROOT
from metadata.store.errors import Refused
from metadata.store.stale_snapshots import replayed
from partitions.broker.assembly.store_root import FILE_NAME
from partitions.broker.recover.store import saved_parts
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from raftlog.disk.fs import OsFileSystem, replace_file
from raftlog.errors import CannotSave


def leave_new_password(data: Path, ask: Callable[[str], str], *, dry_run: bool) -> None:
    """Prompt for a new password for the key-value store's user `root`, and write its hash to a file
    in a stopped broker's data directory.

    The broker applies the password after its next start. The caller must hold the directory's lock.
    """
    fs = OsFileSystem(data)
    _require_root_with_password(fs)
    if dry_run:
        return
    password = ask("New password of root").encode()
    try:
        passwords.check_length(password)
    except Refused as error:
        raise Invalid(str(error)) from None
    replace_file(fs, FILE_NAME, passwords.hash_password(password))


def _require_root_with_password(fs: OsFileSystem) -> None:
    if not fs.exists(directory_of(STORE_GROUP)):
        raise PreconditionFailed(
            "this directory has no copy of the brokers' store: use a voter's. For another store, "
            "call `set_password` in a program that opens a member"
        )
    try:
        with saved_parts(fs) as parts:
            root = replayed(b"".join(parts)).auth.users.get(ROOT)
    except (CannotSave, ValueError) as error:
        raise PreconditionFailed(f"this copy of the store cannot be read: {error}") from error
    if root is None:
        raise PreconditionFailed("this copy of the store has no user root")
    if root.password is None:
        raise PreconditionFailed(
            "root was added without a password: issue a certificate with the common name root"
        )
