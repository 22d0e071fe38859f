"""The histories of a partition, as its leader epochs tell them.

A forced recovery, a restore from volume snapshots and the recreation of a lost partition *rewind*
the log: new records may get the offsets of lost ones. Each of them skips TERM_JUMP leader epochs or
more, so a jump in the epochs is the start of a new history. An offset that is stored elsewhere is
only meaningful together with an epoch of its history.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from raftlog.types import is_later_history

__all__ = ["LogHistory", "histories_of", "is_later_history", "last_rewind", "surviving_offset"]


class LogHistory(NamedTuple):
    """The first leader epoch and offset that the log still has of one history, which is the log as
    it has grown since a forced recovery or a restore."""

    epoch: int
    offset: int


def histories_of(epochs: Sequence[tuple[int, int]]) -> list[LogHistory]:
    """Return the histories of a log with these (leader epoch, start offset), oldest first."""
    return [
        LogHistory(*each)
        for at, each in enumerate(epochs)
        if not at or is_later_history(each[0], than=epochs[at - 1][0])
    ]


def last_rewind(histories: Sequence[LogHistory]) -> int:
    """Return the offset below which the log's records are older than its last rewind."""
    return histories[-1].offset if len(histories) > 1 else 0


def surviving_offset(histories: Sequence[LogHistory], epoch: int, offset: int) -> int:
    """Return where a reader continues that was at `offset` in leader epoch `epoch`: there, or at
    the first record of a later history."""
    return min(
        [offset, *[each.offset for each in histories if is_later_history(each.epoch, epoch)]]
    )
