"""Reads the cause from the record that marks a group as offline."""

from __future__ import annotations

import errno
import os
from typing import Final

from raftlog.errors import Cause, Reason

_FORMER_TEXTS: Final = {
    "it must be re-replicated": Cause.DIVERGED,
    "This replica differs from its leader": Cause.DIVERGED,
    "went on without it by a forced recovery": Cause.RETIRED,
    "continued without it after a forced recovery": Cause.RETIRED,
    "its forced recovery was interrupted": Cause.HALF_RECOVERED,
    "control entry": Cause.CUT_BY_REPLAY,
    "control batch": Cause.CUT_BY_REPLAY,
    "had been durable, and are damaged": Cause.CUT_BY_REPLAY,
    **{
        f": {os.strerror(code)}": Cause.OUT_OF_REACH
        for code in (errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOENT)
    },
}
"""Releases up to feature level 8 record only a text, and decide by these parts of it."""


def offline_reason(code: int, text: str) -> Reason:
    """`code` is 0 if an earlier release has written the record, or carried it forward. A replica
    with the code of a later release does not return."""
    if code:
        return Reason(text, Cause(code) if code <= max(Cause) else Cause.DIVERGED)
    causes = [cause for part, cause in _FORMER_TEXTS.items() if part in text]
    return Reason(text, causes[0] if causes else Cause.DAMAGED)
