"""Explains file errors that do not mean damage: a wrong owner or mode, a read-only file system,
or a lack of space."""

import errno
import os
from typing import Final

DENIED: Final = (errno.EACCES, errno.EPERM, errno.EROFS)
DISK_FULL: Final = (errno.ENOSPC, errno.EDQUOT)
NO_SPACE: Final = (*DISK_FULL, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""A temporary lack of disk space, file descriptors or memory."""
_UNEXPLAINED_FREE_BYTES: Final = 128 * 1024 * 1024
"""No single write is this large, so one that fails with more free space has met another limit."""


class AccessDenied(PermissionError):
    """A permission error whose message names the path and tells the operator how to fix it."""

    def __str__(self) -> str:
        return describe(self)


def describe(error: OSError) -> str:
    """Return the error's message, with advice for the operator if access to a file was denied."""
    if error.errno not in DENIED:
        return str(error)
    return f"{error.filename}: {error.strerror}. {cure(error.errno)}"


def cure(code: int | None) -> str:
    """Return the operator's remedy for an errno that means a read-only or forbidden file."""
    if code == errno.EROFS:
        return (
            "Mount its file system for writing (the system's log tells if the device has failed), "
            "then start again"
        )
    return (
        "Its owner or mode is wrong, or that of its folder: give the directory to the user of this "
        f"process (`chown -R {os.geteuid()}`, `chmod -R u+rwX`), then start again"
    )


def explain(error: OSError, path: str) -> None:
    """Raise AccessDenied for `path` if `error` means that access was denied. If it means a lack of
    space that `df` does not show, add to its text what has run out."""
    if error.errno in DENIED:
        raise AccessDenied(error.errno, error.strerror, path) from None
    if error.errno in DISK_FULL and (shortage := _shortage(error.errno, error.filename or path)):
        error.strerror = f"{error.strerror} ({shortage})"


def _shortage(code: int | None, path: str) -> str:
    if code == errno.EDQUOT:
        return "a quota is used up, whatever `df` shows: the way out is to raise the quota"
    try:
        usage = os.statvfs(os.path.dirname(path) or ".")
    except OSError:
        return ""
    if usage.f_files > 0 and usage.f_favail == 0:
        return "the file system has no free inodes: see `df -i`"
    if usage.f_bavail * usage.f_frsize > _UNEXPLAINED_FREE_BYTES:
        return "`df` shows free space, so a quota may be used up: then raise the quota"
    return ""
