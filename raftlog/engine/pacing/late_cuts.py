"""Delays the truncation of a group's files until it is durable in the write-ahead log, without
blocking the loop.

Recovery relies on a group's files up to `Wal.trusted_index`, so a truncation there must be durable
first. For example, the checkpoint is at entry 10, and a new leader replaces the entries from 8 on.
If the files were truncated at once and the machine crashed, recovery would expect ten entries in
them and find seven.

Until the truncation is durable, the group's writes to its own files wait in a queue. The core does
not notice: it keeps entries in memory until they are `stored`, which is reported after they are
written. These are the states CUTTING and READING of `raftlog.engine.pauses`.
"""

from collections.abc import Callable
from functools import partial

from raftlog.engine.group import Group
from raftlog.engine.pacing.log_reads import LogReads, prepare_truncate
from raftlog.engine.pauses import PauseEvent
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.ready import Ready
from raftlog.types import Entry


def queued_tail(group: Group) -> tuple[int, list[Entry]]:
    """For a group whose files still wait for a queued truncation, return the first index at which
    they differ from its Raft log, and the log's entries from there on.

    The group's queue of writes must begin with a truncation.
    """
    first = group.pause.queue[0][0].truncate_from
    entries: list[Entry] = []
    for ready, _ in group.pause.queue:
        if ready.truncate_from:
            first = min(first, ready.truncate_from)
            del entries[ready.truncate_from - first :]
        entries += ready.entries
    return first, entries


class LateCuts:
    """Truncates Raft groups' log files once the truncation is durable in the write-ahead log, and
    then carries out the writes that were queued behind it."""

    def __init__(
        self,
        *,
        reads: LogReads,
        write: Callable[[Group, Ready], None],
        stored: Callable[[Group, int], None],
    ) -> None:
        """`write(group, ready)` applies a batch of Raft output to the group's log files.
        `stored(group, number)` tells the group's Raft core that the batch with that number is
        durable."""
        self._reads = reads
        self._write = write
        self._stored = stored

    def add(self, group: Group, ready: Ready, *, must_wait: bool) -> None:
        """Queue the writes that `ready`, a batch of Raft output, makes to its group's log files,
        instead of doing them now.

        With `must_wait`, the batch truncates the files, which may happen only once that truncation
        is durable in the write-ahead log. Without it, the batch just has to stay behind an earlier
        truncation.
        """
        if must_wait:
            group.pause.begin(PauseEvent.CUT_STAGED, ready.number)
        group.pause.queue.append((ready, must_wait))
        if ready.truncate_from:
            group.truncations += 1

    def advance(self, group: Group) -> None:
        """Carry out, in order, the writes to a group's log files that were queued behind a
        truncation. Stop at the first truncation that is not yet durable in the write-ahead log, or
        that needs a read from the disk."""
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
        # Commits were not applied during the pause, so the core has to report its commit index
        # again.
        group.node.repeat_commit()
        self._stored(group, pause.durable)

    def _has_read(self, group: Group) -> None:
        group.pause.change(PauseEvent.READ_ENDED)
        self.advance(group)
