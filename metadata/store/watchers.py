"""Keeps the watchers of one member, and wakes them when their keys change.

A watcher has a range, and the next revision to read. Nothing is queued for it: it is woken, and
reads the keyspace's shared history. A watcher that falls behind that history gets an error with the
revision from which it can continue.

A client resumes a watch after the last revision that was reported to it. So idle watchers are also
woken to report their progress, well before that revision is compacted.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from metadata.store.errors import Compacted, FutureRevision
from metadata.store.interval_tree import IntervalTree
from metadata.store.state.machine import StoreMachine
from metadata.store.state.results import Change, ChangeList
from metadata.store.state.rows import MODIFIED

VERSIONS_AT_ONCE_MAX: Final = 1_000
"""One call of `Watcher.take` stops at the end of a revision once the revisions that it has read
have this many key versions, counting those outside the watched range too."""
SCANNED_MAX: Final = 4_000
"""If one batch of log entries writes more key versions than this, the member does not match each
key against the watchers. It wakes all watchers, and each searches the new revisions for its own
range."""
BYTES_AT_ONCE_MAX: Final = 1024 * 1024
REPORTS: Final = 4
"""A watcher without events reports its progress every `history_revisions / REPORTS` revisions, so
that the revision from which its client would resume is not compacted."""
REPORTS_AT_ONCE_MAX: Final = 1_000
SKIPPED_MAX: Final = 100_000_000
"""A lagging watcher whose keys have not changed may jump over at most this many compacted
revisions. Restoring a backup raises the revision by far more, so watches from before the restore
fail, as they must."""


class Changes(NamedTuple):
    """The changes that one revision has made within a watcher's range."""

    revision: int
    changes: Iterable[Change]
    """On a member, a `results.ChangeList`, which unpacks the changes during iteration."""


def check_watchable(after: int, current: int) -> None:
    """Raise FutureRevision for a watch that would silently miss the changes up to `after`."""
    if after > current:
        raise FutureRevision(
            f"the store has not reached revision {after}, but only {current}: was it wiped and "
            "created again? Read the keys, and watch from there",
            current,
        )


class Watcher:
    """One watch's range and its position in the history, from `StoreWatchers.add`."""

    __slots__ = ("key", "end", "next", "wake", "owes_progress", "_watchers")

    def __init__(
        self,
        watchers: StoreWatchers,
        key: bytes,
        end: bytes | None,
        after: int,
        wake: Callable[[], None],
    ) -> None:
        self.key = key
        self.end = end
        self.next = after + 1
        """The next revision to read."""
        self.wake = wake
        self.owes_progress = False
        """Set when the watcher is woken to report its progress."""
        self._watchers = watchers

    def take(self) -> list[Changes]:
        """Return the new changes by revision. Raises Compacted if some are no longer in the
        history."""
        return self._watchers.take(self)

    @property
    def seen(self) -> int:
        """Return the revision up to which the watcher has read all changes."""
        return self._watchers.seen(self)


class StoreWatchers:
    """All watchers of one member, indexed by their keys and ranges."""

    def __init__(self, machine: StoreMachine, history_revisions: int = 10_000) -> None:
        self._kept = history_revisions
        self._report_after = history_revisions // REPORTS
        self._reported = OrderedDict[Watcher, int]()
        """The revision at which each watcher was last woken to report its progress, the oldest
        first."""
        self._machine = machine
        self._told = machine.keys.revision
        """Watchers have been woken for all changes up to this revision."""
        self._of_spans: dict[tuple[bytes, bytes | None], dict[Watcher, None]] = {}
        """All watchers, by their key and end."""
        self._ranges = IntervalTree()
        """The watched spans that are not a single key."""
        self._count = 0
        self._woken: dict[Watcher, None] = {}
        """Watchers that were woken, and have not read all changes yet."""
        self._stalled: dict[Watcher, None] = {}
        """Watchers that tried to read while the state machine was busy, and must be woken again."""
        self._last_read: tuple[object, ChangeList] | None = None
        """The changes that were read last, cached because many watchers want the same ones."""

    def __len__(self) -> int:
        return self._count

    def add(self, key: bytes, end: bytes | None, after: int, wake: Callable[[], None]) -> Watcher:
        """Watch a range for changes after revision `after`. `wake` is called when there are changes
        to `take`."""
        watcher = Watcher(self, key, end, after, wake)
        if end is not None and (key, end) not in self._of_spans:
            self._ranges.add((key, end))
        self._of_spans.setdefault((key, end), {})[watcher] = None
        self._count += 1
        if after < self._told:
            self._woken[watcher] = None
            wake()
        return watcher

    def report_progress(self, watcher: Watcher) -> None:
        """From now on, also wake the watcher whenever its client should learn how far it has
        read."""
        self._reported[watcher] = self._told

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher. It may have been removed before."""
        same = self._of_spans.get((watcher.key, watcher.end), {})
        if watcher not in same:
            return
        self._woken.pop(watcher, None)
        self._stalled.pop(watcher, None)
        self._reported.pop(watcher, None)
        del same[watcher]
        self._count -= 1
        if same:
            return
        del self._of_spans[watcher.key, watcher.end]
        if watcher.end is not None:
            self._ranges.remove((watcher.key, watcher.end))

    def _all(self) -> Iterator[Watcher]:
        return chain.from_iterable([tuple(same) for same in self._of_spans.values()])

    def applied(self) -> None:
        """Wake the affected watchers after entries were applied or a snapshot was installed."""
        keys = self._machine.keys
        first, self._last_read = self._told + 1, None
        if first < keys.compacted:  # a snapshot was installed whose history starts later
            first = keys.compacted
            for watcher in self._all():
                if watcher.next < first:
                    self._wake_one(watcher, max(watcher.next, self._told + 1))
        if self._count and keys.versions_in(first, keys.revision) > SCANNED_MAX:
            for watcher in self._all():
                if watcher.next <= keys.revision:
                    self._wake_one(watcher, max(watcher.next, first))
        elif self._count:
            for revision in range(first, keys.revision + 1):
                self._wake(sorted(keys.changed_keys(revision)), revision)
        self._told = keys.revision
        while self._stalled:
            self._stalled.popitem()[0].wake()
        self._wake_for_progress(max(self._told - self._report_after, keys.compacted))

    def _wake_for_progress(self, before: int) -> None:
        for _ in range(min(len(self._reported), REPORTS_AT_ONCE_MAX)):
            watcher = next(iter(self._reported))
            if self._reported[watcher] >= before:
                return
            self._reported[watcher] = self._told
            self._reported.move_to_end(watcher)
            watcher.owes_progress = True
            watcher.wake()

    def _wake(self, names: list[bytes], revision: int) -> None:
        for span in chain([(name, None) for name in names], self._ranges.containing(names)):
            for watcher in tuple(self._of_spans.get(span, ())):
                self._wake_one(watcher, revision)

    def _wake_one(self, watcher: Watcher, revision: int) -> None:
        if watcher not in self._woken and watcher.next <= revision:
            watcher.next = revision  # no changes in its range before this revision
            self._woken[watcher] = None
            watcher.wake()

    def seen(self, watcher: Watcher) -> int:
        return max(watcher.next - 1, 0 if watcher in self._woken else self._told)

    def skip_compacted(self, watcher: Watcher) -> bool:
        """Let a watcher whose next revision was compacted continue at the oldest readable revision,
        if none of its keys can have changed in between. Return whether the watcher was moved. Call
        this after `take` has raised Compacted.

        The watcher is not moved if fewer revisions are left than automatic compaction keeps. A
        client has then requested the compaction, and expects the error.
        """
        keys, first, span = self._machine.keys, watcher.next, (watcher.key, watcher.end)
        if keys.revision - keys.compacted < self._kept or keys.compacted - first > SKIPPED_MAX:
            return False
        if keys.count(*span) > SCANNED_MAX:
            return False
        # A missed put shows as a key that was modified since `first`. A missed deletion shows only
        # in `past_deletions`; a single key that is still there unmodified had none.
        found = 0
        for found, row in enumerate(keys.rows(*span, keys.compacted), 1):
            if row[MODIFIED] >= first or found > SCANNED_MAX:
                return False
        if not (found and watcher.end is None) and keys.past_deletions.may_have(*span, first):
            return False
        watcher.next = keys.compacted
        watcher.wake()
        return True

    def take(self, watcher: Watcher) -> list[Changes]:
        keys = self._machine.keys
        if watcher not in self._woken:
            return []
        if self._machine.busy:
            self._stalled[watcher] = None
            return []
        if watcher.next < keys.compacted:
            oldest = keys.compacted
            raise Compacted(
                f"the changes since revision {watcher.next} were compacted: read the keys, and "
                f"watch from revision {oldest} on",
                oldest,
            )
        found = self._read(watcher) if watcher.next <= keys.revision else []
        if watcher.next > keys.revision:
            del self._woken[watcher]
        else:
            watcher.wake()
        return found

    def _read(self, watcher: Watcher) -> list[Changes]:
        """Read a bounded part of the history for a watcher, and move it on."""
        keys = self._machine.keys
        found, size, versions = [], 0, 0
        for revision in keys.next_changes(watcher.next, watcher.key, watcher.end):
            if size >= BYTES_AT_ONCE_MAX or versions >= VERSIONS_AT_ONCE_MAX:
                break
            wanted = revision, watcher.key, watcher.end
            if self._last_read is None or self._last_read[0] != wanted:
                self._last_read = wanted, keys.changes_in(*wanted)
            changes = self._last_read[1]
            if changes.size:
                found.append(Changes(revision, changes))
                size += changes.size
            versions += keys.versions_in(revision, revision)
            watcher.next = revision + 1
        return found
