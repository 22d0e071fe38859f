"""Keeps the watchers of one member, and wakes them when their keys change.

A watcher has a range, and the next revision to read. Nothing is queued for it: it is woken, and
reads the keyspace's shared history. A watcher that falls behind that history gets an error with the
revision from which it can continue.

A client resumes a watch after the last revision that was reported to it. So idle watchers are also
woken to report their progress, well before that revision is compacted.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from metadata.store.errors import Compacted, FutureRevision
from metadata.store.operations import prefix_end
from metadata.store.state.machine import StoreMachine
from metadata.store.state.results import Change, ChangeList
from metadata.store.state.rows import MODIFIED

VERSIONS_AT_ONCE_MAX: Final = 1_000
"""One call of `Watcher.take` stops at the end of a revision once it has scanned this many key
versions, counting those outside the watched range too."""
SCANNED_MAX: Final = 4_000
"""If one batch of log entries writes more key versions than this, the member does not match each
key against the watchers. It wakes all watchers, and each scans the new revisions for its own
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

    def covers(self, key: bytes) -> bool:
        """Return whether the key is in the watcher's range."""
        if self.end is None:
            return key == self.key
        return self.key <= key and (not self.end or key < self.end)


class StoreWatchers:
    """All watchers of one member, indexed by their keys, prefixes and ranges."""

    def __init__(self, machine: StoreMachine, history_revisions: int = 10_000) -> None:
        self._kept = history_revisions
        self._report_after = history_revisions // REPORTS
        self._reported = OrderedDict[Watcher, int]()
        """The revision at which each watcher was last woken to report its progress, the oldest
        first."""
        self._machine = machine
        self._told = machine.keys.revision
        """Watchers have been woken for all changes up to this revision."""
        self._of_keys: dict[bytes, dict[Watcher, None]] = {}
        self._of_prefixes: dict[bytes, dict[Watcher, None]] = {}
        self._lengths: Counter[int] = Counter()
        """The number of distinct watched prefixes of each length."""
        self._of_ranges: dict[bytes, dict[Watcher, None]] = {}
        """The watchers of ranges that are neither one key nor a prefix, by their first key."""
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
        groups = self._groups(watcher)
        if groups is self._of_prefixes and key not in groups:
            self._lengths[len(key)] += 1
        groups.setdefault(key, {})[watcher] = None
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
        groups = self._groups(watcher)
        same = groups.get(watcher.key, {})
        if watcher not in same:
            return
        self._woken.pop(watcher, None)
        self._stalled.pop(watcher, None)
        self._reported.pop(watcher, None)
        del same[watcher]
        self._count -= 1
        if same:
            return
        del groups[watcher.key]
        if groups is self._of_prefixes:
            self._lengths[len(watcher.key)] -= 1
            self._lengths += Counter()  # without zeros

    def _groups(self, watcher: Watcher) -> dict[bytes, dict[Watcher, None]]:
        """Return the index for this kind of watcher: that of keys, of prefixes, or of other
        ranges."""
        if watcher.end is None:
            return self._of_keys
        is_prefix = watcher.end and watcher.end == prefix_end(watcher.key)
        return self._of_prefixes if is_prefix else self._of_ranges

    def _all(self) -> Iterator[Watcher]:
        groups = self._of_keys, self._of_prefixes, self._of_ranges
        return chain.from_iterable([tuple(same) for group in groups for same in group.values()])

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
        for name in names:
            for watcher in tuple(self._of_keys.get(name, ())):
                self._wake_one(watcher, revision)
            for length in tuple(self._lengths):
                for watcher in tuple(self._of_prefixes.get(name[:length], ())):
                    self._wake_one(watcher, revision)
        for key, same in tuple(self._of_ranges.items()):
            at = bisect_left(names, key)  # there may be many watchers and many deleted keys
            if at < len(names):
                for watcher in tuple(same):
                    if watcher.covers(names[at]):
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
        found, size, first = [], 0, watcher.next
        for revision in range(watcher.next, keys.revision + 1):
            wanted = revision, watcher.key, watcher.end
            if self._last_read is None or self._last_read[0] != wanted:
                self._last_read = wanted, keys.changes_in(*wanted)
            changes = self._last_read[1]
            if changes.size:
                found.append(Changes(revision, changes))
                size += changes.size
            watcher.next = revision + 1
            if revision < keys.revision and (
                size >= BYTES_AT_ONCE_MAX
                or keys.versions_in(first, revision) >= VERSIONS_AT_ONCE_MAX
            ):
                break
        if watcher.next > keys.revision:
            del self._woken[watcher]
        else:
            watcher.wake()
        return found
