"""Finds from a partition's leader epochs where its log was rewound.

A forced recovery, a restore from volume snapshots and the recreation of a lost partition *rewind*
the log: new records may get the offsets of lost ones. Each of them skips TERM_JUMP leader epochs or
more. The part of the log between two such jumps is called a *history*. An offset that is stored
elsewhere is only meaningful together with a leader epoch, which identifies its history.
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftlog.types import is_later_history

__all__ = ["LogHistory", "histories_of", "is_later_history", "last_rewind", "surviving_offset"]


class LogHistory(NamedTuple):
    """The start of one *history* of a log, as the first leader epoch and offset that the log still
    has of it. A new history begins with each forced recovery or restore, after which offsets of
    lost records may be used again."""

    epoch: int
    offset: int


def histories_of(epochs: Sequence[tuple[int, int]]) -> list[LogHistory]:
    """Split a log at each forced recovery or restore, which shows as a large jump in its (leader
    epoch, start offset) pairs. Return where each part begins, oldest first."""
    return [
        LogHistory(*each)
        for at, each in enumerate(epochs)
        if not at or is_later_history(each[0], than=epochs[at - 1][0])
    ]


def last_rewind(histories: Sequence[LogHistory]) -> int:
    """Return the offset at which the log continued after its last forced recovery or restore; 0 if
    it shows none."""
    return histories[-1].offset if len(histories) > 1 else 0


def surviving_offset(histories: Sequence[LogHistory], epoch: int, offset: int) -> int:
    """Return the offset at which a reader continues that had reached `offset` in leader epoch
    `epoch`.

    That is `offset`, unless a forced recovery or a restore has cut the log back below it since.
    Then it is the first offset that was written afterwards.
    """
    return min(
        [offset, *[each.offset for each in histories if is_later_history(each.epoch, epoch)]]
    )
