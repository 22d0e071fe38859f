"""Truncates a group's files once the write-ahead log has the truncation, without waiting for that.

Recovery relies on a group's files up to `Wal.trusted_index`, so a cut there must be durable first.
Until then, the group's writes to its own files wait in a queue. The core does not notice: it keeps
entries in memory until they are `stored`, which is reported after they are written. These are the
states CUTTING and READING of `raftlog.engine.pauses`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from raftlog.engine.group import Group
from raftlog.engine.pacing.log_reads import LogReads, prepare_truncate
from raftlog.engine.pauses import PauseEvent
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.ready import Ready
from raftlog.types import Entry


def queued_tail(group: Group) -> tuple[int, list[Entry]]:
    """For a group whose queue begins with a truncation: the first index at which its files differ
    from its log, and the log's entries from there on."""
    first = group.pause.queue[0][0].truncate_from
    entries: list[Entry] = []
    for ready, _ in group.pause.queue:
        if ready.truncate_from:
            first = min(first, ready.truncate_from)
            del entries[ready.truncate_from - first :]
        entries += ready.entries
    return first, entries


class LateCuts:
    """Works off the queues of the groups whose writes wait."""

    def __init__(
        self,
        *,
        reads: LogReads,
        write: Callable[[Group, Ready], None],
        stored: Callable[[Group, int], None],
    ) -> None:
        """`write` carries out a Ready on the group's files; `stored` tells the core."""
        self._reads = reads
        self._write = write
        self._stored = stored

    def add(self, group: Group, ready: Ready, *, must_wait: bool) -> None:
        """Queue a Ready that is staged: one that `must_wait`, or any that follows it."""
        if must_wait:
            group.pause.begin(PauseEvent.CUT_STAGED, ready.number)
        group.pause.queue.append((ready, must_wait))
        if ready.truncate_from:
            group.truncations += 1

    def advance(self, group: Group) -> None:
        """Write what may be written of the queue of a group that is CUTTING."""
        pause = group.pause
        try:
            while pause.queue and not (group.closed or group.offline):
                ready, must_wait = pause.queue[0]
                if must_wait and ready.number > pause.durable:
                    self._stored(group, pause.durable)
                    return
                if ready.truncate_from:
                    prepare_truncate(group.log, ready.truncate_from)
                del pause.queue[0]
                self._write(group, ready)
        except WouldBlock as error:
            pause.change(PauseEvent.READ_BEGUN)
            self._reads.wait(error, partial(self._has_read, group))
            return
        except CorruptLog as error:
            group.take_offline(str(error))
        pause.queue.clear()
        pause.change(PauseEvent.QUEUE_ENDED)
        group.node.repeat_commit()
        self._stored(group, pause.durable)

    def _has_read(self, group: Group) -> None:
        group.pause.change(PauseEvent.READ_ENDED)
        self.advance(group)
