"""The permissions of a restarted member.

It has the users of its snapshot, and applies its log only when it hears from a leader. If that log
changes users or roles, the member may have enforced other permissions before. So it gives no stale
snapshot to clients until it has applied these changes again. The log is searched when a client
first asks. Reads and watches wait until the member has caught up (`metadata.store.reads`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from metadata.store.state.machine import changes_auth
from raftlog.engine import MachineReplica
from raftlog.errors import CorruptLog
from raftlog.seams import Reactor
from raftlog.types import EntryKind

STEP_BYTES: Final = 256 * 1024
DEFERRED_MAX: Final = 10_000


class UnappliedUsers:
    """The changes of users and roles in the log that one member has started with."""

    def __init__(self, reactor: Reactor, replica: MachineReplica[None]) -> None:
        self._reactor = reactor
        self._replica = replica
        self._last: int | None = None
        """No later entry has such a change; 0 once all are applied."""
        self._searched = self._found = 0
        self._searching = False
        self._deferred: list[Callable[[], None]] = []

    def exist(self) -> bool:
        """Whether the log may have changes that are not applied. Once False, it stays so."""
        if self._last == 0 or self._replica.engine is None:
            return bool(self._last)
        log = self._replica.log
        if self._last is None:
            self._last, self._searching = log.last().index, True
            self._search()
        if self._replica.applied >= min(self._last, log.last().index):
            self._last = 0
        return self._last > 0

    def defer(self, retry: Callable[[], None]) -> bool:
        """While the log is searched: True, and `retry` is called afterwards."""
        if not self._searching or len(self._deferred) >= DEFERRED_MAX:
            return False
        self._deferred.append(retry)
        return True

    def _search(self) -> None:
        log = self._replica.log
        first = max(self._searched, self._replica.applied, log.snapshot().position.index) + 1
        last = min(self._last or 0, log.last().index)
        if first <= last and self._replica.engine is not None:
            self._read(first, last)
            if self._searched < last:
                self._reactor.call_soon(self._search)
                return
        self._last, self._searching = min(last, self._found), False
        deferred, self._deferred = self._deferred, []
        for retry in deferred:
            self._reactor.call_soon(retry)

    def _read(self, first: int, last: int) -> None:
        try:
            for entry in self._replica.log.read(first, last + 1, STEP_BYTES):
                self._searched = entry.index
                if entry.kind is EntryKind.DATA and changes_auth(entry.payload):
                    self._found = entry.index
        except CorruptLog:
            self._searched = self._found = last  # the replica reports it when it applies them
