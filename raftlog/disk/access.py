"""Explains file errors that do not mean damage: a wrong owner or mode, or a read-only file
system."""

from __future__ import annotations

import errno
import os
from typing import Final

DENIED: Final = (errno.EACCES, errno.EPERM, errno.EROFS)
NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""A temporary lack of disk space, file descriptors or memory."""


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
    """Raise AccessDenied for `path` if `error` means that access was denied, and else do
    nothing."""
    if error.errno in DENIED:
        raise AccessDenied(error.errno, error.strerror, path) from None
