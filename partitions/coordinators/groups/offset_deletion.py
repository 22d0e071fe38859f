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
"""This predicate takes a topic's name and id (empty if unknown), and returns whether the topic was
deleted."""
APPEND_BYTES = 1024 * 1024
"""One append has about this many bytes of tombstones at most."""
CHECKED_MAX = 10_000
"""A deletion examines at most this many keys in one time slice."""
PAUSE_US = 10_000


class OffsetDeletion:
    """This deletes one set of committed offsets, append by append. If it fails, some of the offsets
    may already be deleted."""

    def __init__(self, reactor: Reactor, committed: CommittedGroups, appender: Appender) -> None:
        self._reactor = reactor
        self._committed = committed
        self._appender = appender
        self._left: deque[tuple[OffsetKey, object]] = deque()
        """These keys remain to be deleted, each with the value that it had when the deletion
        began."""
        self._done: Done

    def start(
        self, keys: Iterable[OffsetKey], done: Done, *, late: Iterable[OffsetKey] = ()
    ) -> None:
        """Delete the offsets `keys`, and call `done` once, after this call has returned.

        `late` has keys with uncommitted writes. They are deleted whatever their new values are,
        because their tombstones follow those writes in the log.
        """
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
        """Return the next tombstones, about `size` bytes of them.

        A key with an uncommitted write is postponed, because only the outcome of that write shows
        whether the key still has the value to delete.
        """
        changes = []
        for _ in range(min(len(self._left), CHECKED_MAX)):
            if size <= 0:
                break
            key, value = self._left.popleft()
            # Values are compared by identity: a new commit of an equal offset is another object,
            # and must survive.
            if self._appender.is_pending(key):
                self._left.append((key, value))
            elif self._committed.value(key) is value:
                changes.append(StateChange(key, None))
                size -= size_of(changes[-1])
        return changes


def unless_it_stays(committed: CommittedGroups, key: Key, done: Done) -> Done:
    """Wrap `done` so that it gets COORDINATOR_NOT_AVAILABLE if the record `key` is still unchanged.

    A group's record is deleted before its offsets, in a separate append that may be refused on its
    own.
    """
    before = committed.value(key)

    def settled(error: ErrorCode) -> None:
        if error is ErrorCode.NONE and before is not None and committed.value(key) is before:
            error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        done(error)

    return settled


def offsets_in(changes: Iterable[StateChange], gone: Gone) -> list[OffsetKey]:
    """Return the sorted keys of those `changes` that commit an offset for a deleted topic."""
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
    """Return a predicate that counts a topic as deleted if `id_of` does not know its name, or has
    another id for it."""

    def gone(name: str, topic_id: bytes) -> bool:
        now = id_of(name)
        return now is None or topic_id not in (b"", now)

    return gone


def among(deleted: Mapping[str, bytes], *, by_name: bool) -> Gone:
    """Return a predicate that matches the topics in `deleted`, which maps names to ids. An offset
    without a topic id matches by name only if `by_name` is true."""

    def gone(name: str, topic_id: bytes) -> bool:
        return deleted.get(name) == topic_id if topic_id else by_name and name in deleted

    return gone
