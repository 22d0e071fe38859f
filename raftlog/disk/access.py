"""Errors that say nothing about the data: a wrong owner or mode, or a read-only file system."""

from __future__ import annotations

import errno
import os
from typing import Final

DENIED: Final = (errno.EACCES, errno.EPERM, errno.EROFS)
NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""A lack of space, descriptors or memory, which passes."""


class AccessDenied(PermissionError):
    """An OSError whose text has the path and the cure."""

    def __str__(self) -> str:
        return describe(self)


def describe(error: OSError) -> str:
    """The text of an error, with the cure if it is one of `DENIED`."""
    if error.errno not in DENIED:
        return str(error)
    return f"{error.filename}: {error.strerror}. {cure(error.errno)}"


def cure(code: int | None) -> str:
    """What the operator does about an error of `DENIED`."""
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
    """Raise AccessDenied if `error` is one of `DENIED`."""
    if error.errno in DENIED:
        raise AccessDenied(error.errno, error.strerror, path) from None
