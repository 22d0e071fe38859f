"""Resets the lost password of the embedded key-value store's root user. Anyone who can write to a
broker's data directory can request that.

`quorate meta user reset-root` leaves the new password's hash in a file there. When the broker
starts, it writes the hash to the store, for which a member needs no permissions. The file is
removed first, so that no later start can undo a newer password.
"""

from contextlib import closing
from typing import Any, Final

import structlog

from metadata.store.auth.changes import ROOT, SET_PASSWORD, ChangeAuth
from metadata.store.errors import InvalidRequest, Refused
from metadata.store.member import StoreMember
from raftlog.errors import DiskFailed
from raftlog.seams import FileSystem

log = structlog.get_logger()

FILE_NAME: Final = "store-root-password"
_BYTES_MAX: Final = 1024


def reset_root_if_asked(fs: FileSystem, member: StoreMember) -> None:
    """Reset the password of the key-value store's root user if the data directory has a file with a
    new one, and log the outcome. Raises DiskFailed."""
    try:
        if fs.exists(FILE_NAME):
            member.write(ChangeAuth(SET_PASSWORD, ROOT, password=_take_hash(fs)), _log_outcome)
    except (OSError, Refused) as error:
        _log_outcome(None, error)


def _take_hash(fs: FileSystem) -> bytes:
    with closing(fs.open(FILE_NAME)) as file:
        hashed = bytes(file.pread(_BYTES_MAX, 0))
    fs.unlink(FILE_NAME)
    try:
        fs.sync_directory("")
    except OSError as error:
        raise DiskFailed(f"{FILE_NAME}: {error}") from error
    if not hashed:
        raise InvalidRequest(f"{FILE_NAME} is empty")
    return hashed


def _log_outcome(result: Any, error: Exception | None) -> None:
    if error is None and result[1]:
        log.warning("the password of the store's root is reset")
    else:
        reason = str(error or "root was added without a password")
        log.error("cannot reset the password of the store's root", reason=reason)
