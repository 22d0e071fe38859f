"""Decodes why a replica went offline from its OFFLINE record in the write-ahead log."""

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
"""Causes by fragments of their messages. Releases up to feature level 8 record only the message,
and no cause."""


def offline_reason(code: int, text: str) -> OfflineReason:
    """Build the reason for which a replica is offline from the stored cause code and message.

    `code` is 0 if an earlier release wrote the record or carried it forward; the cause is then
    derived from the text. An unknown code of a later release counts as DIVERGED, so that the
    replica stays offline.
    """
    if code:
        return OfflineReason(
            text, OfflineCause(code) if code <= max(OfflineCause) else OfflineCause.DIVERGED
        )
    causes = [cause for part, cause in _FORMER_TEXTS.items() if part in text]
    return OfflineReason(text, causes[0] if causes else OfflineCause.DAMAGED)
