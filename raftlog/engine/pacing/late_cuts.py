"""Truncates a group's files once the write-ahead log has the truncation, without waiting for that.

Recovery relies on a group's files up to `Wal.trusted_index`, so a cut there must be durable first.
Until then, the group's writes to its own files wait in a queue. The core does not notice: it keeps
entries in memory until they are `stored`, which is reported after they are written. Meanwhile the
group is `installing`: nothing is applied, and its files get no checkpoint.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from raftlog.engine.group import Group
from raftlog.engine.pacing.log_reads import LogReads, prepare_truncate
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.ready import Ready


@dataclass(slots=True)
class _Queue:
    readies: deque[tuple[Ready, bool]] = field(default_factory=deque)
    """Each with whether it has to be durable before it is written."""
    durable: int = 0
    """The number of the newest Ready that is."""
    is_reading: bool = False


class LateCuts:
    """The groups of one engine whose writes wait."""

    def __init__(
        self,
        reads: LogReads,
        write: Callable[[Group, Ready], None],
        stored: Callable[[Group, int], None],
    ) -> None:
        """`write` carries out a Ready on the group's files; `stored` tells the core."""
        self.queues: dict[Group, _Queue] = {}
        self._reads = reads
        self._write = write
        self._stored = stored

    def add(self, group: Group, ready: Ready, *, must_wait: bool) -> None:
        """Queue a Ready that is staged: one that `must_wait`, or any that follows it."""
        self.queues.setdefault(group, _Queue()).readies.append((ready, must_wait))
        if ready.truncate_from:
            group.truncations += 1
        if must_wait:
            group.installing = ready.number

    def durable(self, group: Group, number: int) -> None:
        """A Ready of a group that has a queue is durable."""
        queue = self.queues[group]
        queue.durable = number
        if not queue.is_reading:
            self._advance(group)

    def _advance(self, group: Group) -> None:
        queue = self.queues[group]
        queue.is_reading = False
        try:
            while queue.readies and not (group.closed or group.offline):
                ready, must_wait = queue.readies[0]
                if must_wait and ready.number > queue.durable:
                    self._stored(group, queue.durable)
                    return
                if ready.truncate_from:
                    prepare_truncate(group.log, ready.truncate_from)
                self._write(group, queue.readies.popleft()[0])
        except WouldBlock as error:
            queue.is_reading = True
            self._reads.wait(error, partial(self._advance, group))
            return
        except CorruptLog as error:
            group.take_offline(str(error))
        del self.queues[group]
        group.node.repeat_commit()
        self._stored(group, queue.durable)
