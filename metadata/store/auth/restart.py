"""Keeps a restarted member from letting clients download its data under outdated permissions.

After a restart, a member knows only the users and roles in its last Raft snapshot, and applies the
rest of its log only when it hears from a leader. That part of the log may have revoked a
permission. So if it changes users or roles, the member refuses stale snapshots (backups that no
majority has confirmed) until it has applied these changes again.

The log is searched for such changes when a client first requests a stale snapshot. Reads and
watches need no search, because they wait until the member has caught up (`metadata.store.reads`).
"""

from collections.abc import Callable
from typing import Final

from metadata.store.state.machine import changes_auth
from raftlog.engine import MachineReplica
from raftlog.errors import CorruptLog
from raftlog.seams import Reactor
from raftlog.time_slices import call_after_sockets
from raftlog.types import EntryKind

STEP_BYTES: Final = 256 * 1024
DEFERRED_MAX: Final = 10_000


class UnappliedUsers:
    """Finds out whether a restarted member's log has unapplied changes of users or roles."""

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
        """Return whether this member's Raft log may have changes of users or roles that are not
        applied yet.

        The first call starts a search of the log for such changes. Once that search has been made
        and the result is False, it stays False.
        """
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
        """If the Raft log is still being searched for unapplied changes of users or roles, arrange
        to call `retry` when the search ends, and return True. Return False if no search is running,
        or too many callers are waiting."""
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
                call_after_sockets(self._reactor, self._search)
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
