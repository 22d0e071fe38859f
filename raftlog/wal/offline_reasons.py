"""Reads the cause from the record that marks a group as offline."""

from __future__ import annotations

import errno
import os
from typing import Final

from raftlog.errors import OfflineCause, OfflineReason

_FORMER_TEXTS: Final = {
    "it must be re-replicated": OfflineCause.DIVERGED,
    "This replica differs from its leader": OfflineCause.DIVERGED,
    "went on without it by a forced recovery": OfflineCause.RETIRED,
    "continued without it after a forced recovery": OfflineCause.RETIRED,
    "its forced recovery was interrupted": OfflineCause.HALF_RECOVERED,
    "control entry": OfflineCause.CUT_BY_REPLAY,
    "control batch": OfflineCause.CUT_BY_REPLAY,
    "had been durable, and are damaged": OfflineCause.CUT_BY_REPLAY,
    **{
        f": {os.strerror(code)}": OfflineCause.OUT_OF_REACH
        for code in (errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOENT)
    },
}
"""Releases up to feature level 8 record only a text, and decide by these parts of it."""


def offline_reason(code: int, text: str) -> OfflineReason:
    """`code` is 0 if an earlier release has written the record, or carried it forward. A replica
    with the code of a later release does not return."""
    if code:
        return OfflineReason(
            text, OfflineCause(code) if code <= max(OfflineCause) else OfflineCause.DIVERGED
        )
    causes = [cause for part, cause in _FORMER_TEXTS.items() if part in text]
    return OfflineReason(text, causes[0] if causes else OfflineCause.DAMAGED)
