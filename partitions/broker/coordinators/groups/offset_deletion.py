"""Deletes any number of committed offsets, in appends of limited size.

Clients may commit between two appends, and these commits must stay: an offset is deleted only if it
has not changed since the deletion began. A tombstone also discards what open transactions have
written before it (`runtime.open_changes`), so their pending offsets count like committed ones.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator

from partitions.broker.coordinators.groups.offsets import CommittedGroups
from partitions.broker.coordinators.groups.records import CommittedOffset, Key, OffsetKey, size_of
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.state import Done, StateChange
from partitions.protocol.errors import ErrorCode
from raftlog.seams import Reactor

Gone = Callable[[str, bytes], bool]
"""Whether the topic with this name and id (empty if unknown) was deleted."""
APPEND_BYTES = 1024 * 1024
"""When many offsets are deleted, their tombstones are split into appends of about this many
bytes."""
CHECKED_MAX = 500
"""A deletion of offsets examines at most this many keys before it lets other work run on the event
loop."""
PAUSE_US = 10_000


class OffsetDeletion:
    """Deletes one set of offsets, append by append. A failure may leave it partly done."""

    def __init__(
        self,
        reactor: Reactor,
        values_of: Callable[[OffsetKey], list[CommittedOffset]],
        appender: Appender,
        later: Callable[[Callable[[], None]], None],
    ) -> None:
        """`values_of` returns the committed and pending offsets that a tombstone would delete.
        `later` schedules the next step, so that deletions whose appends are committed together do
        not all continue at once."""
        self._later = later
        self._reactor = reactor
        self._values_of = values_of
        self._appender = appender
        self._left: deque[tuple[OffsetKey, list[CommittedOffset]]] = deque()
        """Offsets still to delete, each with its values when the deletion began, so that one that
        was committed again is kept."""
        self._more: Iterator[list[OffsetKey]] | None = None
        self._done: Done

    def start(
        self,
        keys: Iterable[OffsetKey],
        done: Done,
        *,
        late: Iterable[OffsetKey] = (),
        more: Iterator[list[OffsetKey]] | None = None,
        ahead: Iterable[StateChange] = (),
    ) -> None:
        """Delete the committed offsets that `keys` name, and call `done` once, after this call has
        returned. An offset that a client commits again meanwhile is kept.

        `late` names offsets whose commit is still in flight. They are deleted whatever their new
        values are, because their tombstones follow those commits in the log.

        `more` has further slices of keys, for callers that cannot find all of them in one step of
        the event loop. The deletion of a slice begins when that of the one before is committed.

        `ahead` has other records, which are written with the first tombstones.
        """
        self._done = done
        self._more = more
        changes = [StateChange(key, None) for key in late]
        apart = {change.key for change in changes}
        self._queue([key for key in keys if key not in apart])
        changes += self._some(APPEND_BYTES - sum(map(size_of, changes)))
        self._appender.submit([*ahead, *changes], self._written)

    def _queue(self, keys: list[OffsetKey]) -> None:
        self._left.extend([(key, self._values_of(key)) for key in keys])

    def _written(self, error: ErrorCode) -> None:
        if error is ErrorCode.NONE and (self._left or self._more is not None):
            self._later(self._continue)
        else:
            self._done(error)

    def _continue(self) -> None:
        if not self._left and self._more is not None:
            keys = next(self._more, None)
            if keys is None:
                self._done(ErrorCode.NONE)
                return
            self._queue(keys)
        self._step()

    def _step(self) -> None:
        changes = self._some(APPEND_BYTES)
        if changes or not self._left:
            self._appender.submit(changes, self._written)
        else:
            self._reactor.call_at(self._reactor.now_us() + PAUSE_US, self._step)

    def _some(self, size: int) -> list[StateChange]:
        """Take the next offsets from the queue of those to delete, and return their tombstones,
        about `size` bytes in all.

        An offset with a commit still in flight goes back into the queue. If that commit succeeds,
        the new offset must be kept, so its outcome has to be known first.
        """
        changes = []
        for _ in range(min(len(self._left), CHECKED_MAX)):
            if size <= 0:
                break
            key, values = self._left.popleft()
            now = set(map(id, self._values_of(key)))
            # Values are compared by identity: a new commit of an equal offset is another object,
            # and must survive. A pending offset stays the same object when it is committed.
            if self._appender.is_pending(key):
                self._left.append((key, values))
            elif now and now.issubset(map(id, values)):
                changes.append(StateChange(key, None))
                size -= size_of(changes[-1])
        return changes


def unless_it_stays(committed: CommittedGroups, key: Key, done: Done) -> Done:
    """Wrap the callback `done` of a group's deletion, so that it reports COORDINATOR_NOT_AVAILABLE
    instead of success if the group's own record (`key`) is still there, unchanged.

    That can happen because the group's record and its offsets are deleted by separate appends, and
    the first may be refused while the later ones succeed.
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
