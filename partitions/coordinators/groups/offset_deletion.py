"""Deletes any number of committed offsets, in appends of limited size.

Clients may commit between two appends, and these commits must stay: an offset is deleted only if it
has not changed since the deletion began.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping

from partitions.coordinators.groups.offsets import CommittedGroups
from partitions.coordinators.groups.records import CommittedOffset, Key, OffsetKey, size_of
from partitions.coordinators.runtime.appending import Appender
from partitions.coordinators.runtime.state import Done, StateChange
from partitions.errors import ErrorCode
from raftlog.seams import Reactor

Gone = Callable[[str, bytes], bool]
"""Is the topic with this name and id (empty if unknown) deleted?"""
APPEND_BYTES = 1024 * 1024
"""Bytes of tombstones per append."""
CHECKED_MAX = 10_000
"""Keys checked per time slice."""
PAUSE_US = 10_000


class OffsetDeletion:
    """One deletion. If it fails, some of the offsets may be deleted already."""

    def __init__(self, reactor: Reactor, committed: CommittedGroups, appender: Appender) -> None:
        self._reactor = reactor
        self._committed = committed
        self._appender = appender
        self._left: deque[tuple[OffsetKey, object]] = deque()
        """Each key with the value to delete."""
        self._done: Done

    def start(
        self, keys: Iterable[OffsetKey], done: Done, *, late: Iterable[OffsetKey] = ()
    ) -> None:
        """Delete `keys`, and the `late` ones with pending changes, whatever their new values are.
        `done` is called once, after this call."""
        self._done = done
        changes = [StateChange(key, None) for key in late]
        apart = {change.key for change in changes}
        self._left.extend([(k, self._committed.value(k)) for k in keys if k not in apart])
        changes += self._some(APPEND_BYTES - sum(map(size_of, changes)))
        self._appender.submit(changes, self._written)

    def _written(self, error: ErrorCode) -> None:
        if error is ErrorCode.NONE and self._left:
            self._step()
        else:
            self._done(error)

    def _step(self) -> None:
        changes = self._some(APPEND_BYTES)
        if changes or not self._left:
            self._appender.submit(changes, self._written)
        else:
            self._reactor.call_at(self._reactor.now_us() + PAUSE_US, self._step)

    def _some(self, size: int) -> list[StateChange]:
        """Up to `size` bytes of tombstones. Keys with a pending change are postponed: it may be the
        same value, written again."""
        changes = []
        for _ in range(min(len(self._left), CHECKED_MAX)):
            if size <= 0:
                break
            key, value = self._left.popleft()
            if self._appender.is_pending(key):
                self._left.append((key, value))
            elif self._committed.value(key) is value:
                changes.append(StateChange(key, None))
                size -= size_of(changes[-1])
        return changes


def unless_it_stays(committed: CommittedGroups, key: Key, done: Done) -> Done:
    """Wraps `done` for the case that `key` is deleted before the offsets, in a separate append,
    which may be refused on its own. Then `done` gets COORDINATOR_NOT_AVAILABLE."""
    before = committed.value(key)

    def settled(error: ErrorCode) -> None:
        if error is ErrorCode.NONE and before is not None and committed.value(key) is before:
            error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        done(error)

    return settled


def offsets_in(changes: Iterable[StateChange], gone: Gone) -> list[OffsetKey]:
    """Keys of those `changes` that are offsets in deleted topics, in order."""
    return sorted(
        [
            key
            for key, value in changes
            if type(key) is OffsetKey
            and type(value) is CommittedOffset
            and gone(key.topic, value.topic_id)
        ]
    )


def not_as_in(id_of: Callable[[str], bytes | None]) -> Gone:
    """Matches topics that have no id, or another one, in `id_of`."""

    def gone(name: str, topic_id: bytes) -> bool:
        now = id_of(name)
        return now is None or topic_id not in (b"", now)

    return gone


def among(deleted: Mapping[str, bytes], *, by_name: bool) -> Gone:
    """Matches the topics in `deleted`, ids by name; a topic with an unknown id only if
    `by_name`."""

    def gone(name: str, topic_id: bytes) -> bool:
        return deleted.get(name) == topic_id if topic_id else by_name and name in deleted

    return gone
