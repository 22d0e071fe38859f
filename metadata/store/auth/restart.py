"""This module keeps a restarted member from giving out snapshots under outdated permissions.

A restarted member has the users of its snapshot, and applies its log only when it hears from a
leader. If that log changes users or roles, the member may have enforced other permissions before
the restart. So it gives no stale snapshot to clients until it has applied these changes again.

The log is searched when a client first requests such a snapshot. Reads and watches need no search,
because they wait until the member has caught up (`metadata.store.reads`).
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
    """This finds out whether a restarted member's log has changes of users or roles that the member
    has not applied yet."""

    def __init__(self, reactor: Reactor, replica: MachineReplica[None]) -> None:
        self._reactor = reactor
        self._replica = replica
        self._last: int | None = None
        """No entry after this index changes users or roles. It is None before the search begins,
        and 0 once all such changes are applied."""
        self._searched = self._found = 0
        self._searching = False
        self._deferred: list[Callable[[], None]] = []

    def exist(self) -> bool:
        """Return whether the log may have unapplied changes of users or roles. Once the log has
        been searched and the result is False, it stays False."""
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
        """If the log is still being searched, arrange to call `retry` afterwards, and return True.
        Return False if no search is running, or too many callers are waiting."""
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
