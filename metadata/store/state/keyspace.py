"""Multi-version keys: every change creates a revision, and recent revisions can still be read.

Two indexes have the newest version of each key, one for live keys and one for deleted keys. A
deletion is a version too, a tombstone. Each version refers to the previous one, until that is
compacted. `commit` completes a revision.

Long work (a deletion of many keys, a compaction, a restore) is only begun by its method, and
continued by `step`. Every other method finishes that work first, so nobody sees it half done.
Callers that must not pause wait until `busy` is false.
"""

import gc
from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from heapq import merge
from itertools import chain
from typing import Any, Final

from metadata.store.errors import Compacted, FutureRevision
from metadata.store.state.history_index import HistoryIndex
from metadata.store.state.index import Batch, VersionIndex
from metadata.store.state.leases import LeaseTable
from metadata.store.state.packing import (
    cost_of,
    key_of,
    name_in,
    name_of,
    numbers_of,
    pack,
    row_of,
)
from metadata.store.state.past_deletions import PastDeletions
from metadata.store.state.results import Change, ChangeList, ChangeRun, Pair, RangeRows, live_before
from metadata.store.state.rows import Row
from metadata.store.state.versions import Versions
from raftlog.only_reads import only_reads
from raftlog.time_slices import slices

STEP_ROWS: Final = 256
"""One step of work handles this many versions, which takes a millisecond or two."""
COLLECTED_EVERY: Final = 512
"""Python's garbage collector is run on its youngest generation after this many new versions of
keys, to avoid one long pause later.

The collector scans each new tuple of the indexes once, and ignores it from then on. But tuples that
replace others do not trigger a collection, so they would pile up.
"""
RUN_BYTES: Final = 2**30
"""A watch counts a very large group of deletions in one revision (a `ChangeRun`) as this many
bytes, instead of reading them all to measure their size."""

StoredRows = Iterable[Sequence[Any]]
"""Rows as a snapshot has them: tuples, or lists if they were decoded from CBOR."""


@dataclass(slots=True)
class Operations:
    """Counts of the operations in this process, for metrics; not part of the replicated state."""

    ranges: int = 0
    puts: int = 0
    deletes: int = 0
    transactions: int = 0
    grants: int = 0
    revocations: int = 0


class Keyspace:
    """All keys as of `revision`, and their history since `compacted`."""

    def __init__(self) -> None:
        self.revision = 1
        """Of the last change. An empty store has revision 1, as in etcd."""
        self.compacted = 0
        """The oldest revision that can be read, or 0 before the first compaction."""
        self.history_bytes = 0
        """Superseded versions and tombstones take this much of `bytes_used`."""
        self.leases = LeaseTable()
        self.operations = Operations()
        self.past_deletions = PastDeletions()
        self._bytes = 0
        self._versions = Versions()
        """In the order of their writes, so that snapshots are the same on every member."""
        self._history = HistoryIndex(self._versions)
        self._live = VersionIndex()
        self._gone = VersionIndex()
        self._firsts = array("Q", [1])
        """The number of each revision's first version, from revision `compacted` on, or from 1
        before any compaction."""
        self._uncommitted = 1
        """The number of the first version that belongs to no revision yet. The next `commit` makes
        a revision of all versions from this one on."""
        self._runs: dict[int, list[range]] = {}
        """For each revision that deleted many keys at once, the ranges of its tombstones' numbers.
        Within such a range, the tombstones are sorted by key."""
        self._work: Iterator[object] | None = None
        self._reserved = 0
        """A large deletion that is still in progress has reserved the sequence numbers below this
        one for its tombstones. So `commit` can complete the deletion's revision before all
        tombstones are written."""

    @property
    @only_reads
    def bytes_used(self) -> int:
        """Return how many bytes the versions and leases count towards the quota."""
        return self._bytes + self.leases.bytes_used

    @property
    def written(self) -> int:
        """Return a counter that rises by one with every new version of a key."""
        return self._versions.next

    # --- long work

    @property
    @only_reads
    def busy(self) -> bool:
        """Return whether a large deletion, a compaction or a restore is unfinished."""
        return self._work is not None

    def step(self) -> bool:
        """Do one step of unfinished work, and return whether more remains."""
        if self._work is not None and next(self._work, self) is self:
            self._work = None
        return self._work is not None

    def _finish(self) -> None:
        while self.step():
            pass

    def _begin(self, work: Iterator[object], versions: int) -> None:
        self._work = work
        if versions <= STEP_ROWS:
            self._finish()

    # --- reading

    @only_reads
    def __len__(self) -> int:
        return self._live.size

    @only_reads
    def get(self, key: bytes) -> Row | None:
        """Return the current version of a key, or None if the key does not exist."""
        packed = self.packed(key)
        return None if packed is None else row_of(packed)

    @only_reads
    def packed(self, key: bytes) -> bytes | None:
        """Return the current version of a key in its packed form, or None."""
        if self._work is not None:
            self._finish()
        return self._live.find(name_of(key))[2]

    @only_reads
    def at(self, key: bytes, revision: int) -> Row | None:
        """Return the version of a key as of `revision`, or None. The revision must have passed
        `check`."""
        return next(self.rows(key, None, revision), None)

    @only_reads
    def check(self, revision: int) -> None:
        """Raise Compacted or FutureRevision unless the revision can be read."""
        if revision > self.revision:
            raise FutureRevision(
                f"revision {revision} is in the future; the current one is {self.revision}",
                self.revision,
            )
        if revision < self.compacted:
            raise Compacted(
                f"revision {revision} has been compacted; {self.compacted} is the oldest left",
                self.compacted,
            )

    @only_reads
    def rows(self, key: bytes, end: bytes | None, revision: int = 0) -> Iterator[Row]:
        """Iterate over the keys of a range in order, as of `revision`; 0 means the current one."""
        return map(row_of, chain.from_iterable(self.batches(key, end, revision)))

    @only_reads
    def batches(self, key: bytes, end: bytes | None, revision: int = 0) -> Iterable[Batch]:
        """Return the keys of a range as of `revision` (0 means now), in batches. Each key comes as
        its version packed into bytes. Later writes do not affect the result.

        The result is a list if it was cheap to compute. Otherwise it is an iterator that computes
        each batch on demand, so that the caller can pause in between.
        """
        self._finish()
        low, high = _names(key, end)
        live = self._live.between(low, high)
        if not self._is_past(revision):
            return live
        gone = self._gone.between(low, high)
        newest = slices(merge(chain.from_iterable(live), chain.from_iterable(gone)), STEP_ROWS)
        if len(live) + len(gone) <= 4:
            return [_as_of(self._versions, some, revision) for some in newest]
        return map(partial(_as_of, self._versions.frozen(), revision=revision), newest)

    @only_reads
    def count(self, key: bytes, end: bytes | None, revision: int = 0) -> int:
        """Count the keys of a range, as of `revision`; 0 means the current one."""
        return sum(self.counts(key, end, revision))

    @only_reads
    def counts(self, key: bytes, end: bytes | None, revision: int = 0) -> Iterable[int]:
        """Count the keys of a range as of `revision`, without blocking for long: return an iterable
        of partial counts whose sum is the total. The caller may pause between items, and later
        writes do not affect them."""
        if end is None or not self._is_past(revision):
            return [sum(map(len, self.batches(key, end, revision)))]
        present = self.count(key, end)
        since = self._versions.between(self._first_of(revision + 1), self._versions.next)
        return chain([present], _differences(since, *_names(key, end), revision))

    @only_reads
    def _is_past(self, revision: int) -> bool:
        return 0 < revision < self.revision + (self._uncommitted < self._versions.next)

    @only_reads
    def _first_of(self, revision: int) -> int:
        """Return the number of a revision's first version."""
        at = revision - (self.compacted or 1)
        return self._firsts[at] if at < len(self._firsts) else self._uncommitted

    # --- reading changes

    @only_reads
    def versions_in(self, first: int, last: int) -> int:
        """Count the versions that revisions `first` to `last` have created. These revisions must
        not be compacted."""
        return self._first_of(last + 1) - self._first_of(first)

    @only_reads
    def changed_keys(self, revision: int) -> list[bytes]:
        """Return the keys that a revision has changed. It must not be older than `compacted`."""
        self._finish()
        batches = self._versions.between(self._first_of(revision), self._first_of(revision + 1))
        return [key_of(packed) for batch in batches for packed in batch]

    @only_reads
    def next_changes(self, first: int, key: bytes, end: bytes | None) -> list[int]:
        """Return some revisions from `first` on, ascending, between which nothing has changed a
        range of keys. There is at least one. `first` must have passed `check`."""
        if first == self.revision:
            return [first]
        self._finish()
        low, high = _names(key, end)
        found, stop = self._history.search(low, high, self._first_of(first))
        # The search may have stopped within this revision, so it counts in any case.
        last = max(first, (self.compacted or 1) + bisect_right(self._firsts, stop - 1) - 1)
        revisions = {numbers_of(packed)[3] for packed in found}
        return [*sorted([each for each in revisions if first <= each < last]), last]

    @only_reads
    def changes(self, revision: int) -> tuple[Change, ...]:
        """Return all changes of a revision, in order. Revisions before `compacted`, and future
        ones, have none."""
        return tuple(self.changes_in(revision, b"", b""))

    @only_reads
    def changes_in(self, revision: int, key: bytes, end: bytes | None) -> ChangeList:
        """Return the changes that a revision has made within a range of keys."""
        if self._work is not None:
            self._finish()
        if not (self.compacted or 1) <= revision <= self.revision:
            return ChangeList((), 0)
        low, high = _names(key, end)
        start, size, parts = self._first_of(revision), 0, list[Iterable[Pair]]()
        for run in self._runs.get(revision, ()):
            size += self._add_pairs(parts, revision, range(start, run.start), low, high)
            first = self._position_in(run, low)
            stop = run.stop if high is None else self._position_in(run, high)
            if stop - first > STEP_ROWS:
                parts.append(ChangeRun(self._versions, first, stop))
                size += RUN_BYTES
            elif first < stop:
                size += self._add_pairs(parts, revision, range(first, stop), low, high)
            start = run.stop
        rest = range(start, self._first_of(revision + 1))
        size += self._add_pairs(parts, revision, rest, low, high)
        return ChangeList(parts, size)

    @only_reads
    def _position_in(self, run: range, name: bytes) -> int:
        return run.start + bisect_left(run, name, key=lambda at: self._versions.get(at) or b"")

    @only_reads
    def _add_pairs(
        self,
        parts: list[Iterable[Pair]],
        revision: int,
        numbers: range,
        low: bytes,
        high: bytes | None,
    ) -> int:
        """Collect the changes of `revision` to keys between `low` and `high`, from the key versions
        whose sequence numbers are in `numbers`. Append them to `parts` as one list of (new,
        previous) versions, and return their size in bytes."""
        versions, pairs, size = self._versions, list[Pair](), 0
        for batch in versions.between(numbers.start, numbers.stop):
            for packed in batch:
                if low <= packed and (high is None or packed < high):
                    _, before, _, modified, _, _, _ = numbers_of(packed)
                    if modified == revision:  # a restored store may have an older one in between
                        old = live_before(versions, before)
                        pairs.append((packed, old))
                        size += len(packed) + len(old or b"")
        parts.append(pairs)
        return size

    # --- changing

    def put(self, key: bytes, value: bytes, lease: int) -> bytes | None:
        """Write a key as part of the next revision. Return its previous version, packed, or
        None."""
        if self._work is not None:
            self._finish()
        return self._put(key, value, 0, self.revision + 1, 0, lease)

    def _put(
        self, key: bytes, value: bytes, created: int, revision: int, version: int, lease: int
    ) -> bytes | None:
        """Add a new version of a key, and return the previous one, or None. `created` is the key's
        creation revision and `version` its count of writes; if they are 0, they are derived from
        the previous version."""
        name = name_of(key)
        chunk, at, old = self._live.find(name)
        if old is None:
            before, first, count, old_lease = self._revive(name), revision, 0, 0
        else:
            before, _, first, _, count, old_lease, _ = numbers_of(old)
        created, version = created or first, version or count + 1
        packed = pack(name, value, self._versions.next, before, created, revision, version, lease)
        self._add(packed)
        if old is None:
            self._live.insert(chunk, at, packed)
        else:
            self._live.replace(chunk, at, packed)
            self.history_bytes += cost_of(old)
        if lease != old_lease:
            self.leases.move(key, old_lease, lease)
        return old

    def _revive(self, name: bytes) -> int:
        """Remove a key from the index of deleted keys, and return its tombstone's number, or 0."""
        chunk, at, deletion = self._gone.find(name)
        if deletion is None:
            return 0
        self._gone.remove(chunk, at)
        return numbers_of(deletion)[0]

    def delete(self, key: bytes, end: bytes | None = None) -> RangeRows:
        """Delete a range of keys, and return their last versions. The deletions belong to the
        revision that the next `commit` completes."""
        batches = list(self.batches(key, end))
        previous = RangeRows(batches)
        self._delete_all(map(name_in, chain.from_iterable(batches)), len(previous))
        return previous

    def end_lease(self, lease: int) -> None:
        """Remove a lease, and delete the keys attached to it. The deletions belong to the revision
        that the next `commit` completes."""
        self._finish()
        keys = self.leases.keys(lease)
        self.leases.remove(lease)
        self._delete_all(map(name_of, keys), len(keys))

    def _delete_all(self, names: Iterable[bytes], count: int) -> None:
        revision, first = self.revision + 1, self._versions.next
        self._reserved = first + count
        if count <= STEP_ROWS:
            for name in names:
                self._delete(name, revision)
            return
        self._runs.setdefault(revision, []).append(range(first, first + count))
        self._work = slices(map(partial(self._delete, revision=revision), names), STEP_ROWS)

    def _delete(self, name: bytes, revision: int) -> bytes:
        chunk, at, old = self._live.find(name)
        if old is None:  # while restoring: the version before was compacted
            before, lease = self._revive(name), 0
        else:
            before, _, _, _, _, lease, _ = numbers_of(old)
            self._live.remove(chunk, at)
            self.history_bytes += cost_of(old)
        packed = pack(name, b"", self._versions.next, before, 0, revision, 0, 0)
        self._add(packed)
        self.history_bytes += cost_of(packed)
        chunk, at, _ = self._gone.find(name)
        self._gone.insert(chunk, at, packed)
        if lease:
            self.leases.move(key_of(packed), lease, 0)
        return packed

    def _add(self, packed: bytes) -> None:
        self._versions.add(packed)
        self._bytes += cost_of(packed)
        if not self._versions.next % COLLECTED_EVERY and gc.isenabled():
            gc.collect(0)

    def commit(self) -> int:
        """Complete a revision with the changes since the last call, and return the current
        revision. Without changes, the revision stays the same."""
        end = max(self._versions.next, self._reserved)
        if self._uncommitted < end:
            self.revision += 1
            self._firsts.append(self._uncommitted)
            self._uncommitted = end
        return self.revision

    # --- compacting

    def compact(self, revision: int) -> None:
        """Delete the versions that no read at `revision` or later can see. Raises Compacted or
        FutureRevision.

        For example, a key is put in revisions 2 and 5, and deleted in 8:

        | Compacted to | Versions left                                                    |
        |--------------|------------------------------------------------------------------|
        | 4            | 2, 5, 8: version 2 is what a read at revision 4 sees             |
        | 5            | 5, 8                                                             |
        | 8            | 8: a watch from revision 8 on must still report the deletion     |
        | 9            | none                                                             |
        """
        if revision <= self.compacted:
            raise Compacted(
                f"revision {revision} has been compacted already; {self.compacted} is the oldest",
                self.compacted,
            )
        self.check(revision)
        self._finish()
        numbers = range(self._firsts[0], self._first_of(revision + 1))
        del self._firsts[: revision - (self.compacted or 1)]
        self._runs = {later: runs for later, runs in self._runs.items() if later >= revision}
        self.compacted = revision
        self._history.forget(numbers.stop)
        steps = map(partial(self._compact, numbers.stop), numbers[::STEP_ROWS])
        self._begin(steps, len(numbers))

    def _compact(self, stop: int, start: int) -> None:
        useless = []
        batches = self._versions.between(start, min(start + STEP_ROWS, stop))
        for packed in chain.from_iterable(batches):
            number, before, _, modified, version, _, length = numbers_of(packed)
            # This version was written at or before the compacted revision, so it hides its
            # predecessor from every read that is still possible.
            useless.append(before)
            if not version:
                self.past_deletions.add(key_of(packed), modified)
            if not version and modified < self.compacted:  # else it can still be watched
                useless.append(number)
                chunk, at, newest = self._gone.find(packed[:length])
                if newest is packed:  # else the key was created again
                    self._gone.remove(chunk, at)
        freed = sum(map(cost_of, self._versions.remove(sorted(useless))))
        self._bytes -= freed
        self.history_bytes -= freed

    @only_reads
    def compaction_step(self, oldest: int, newest: int, versions: int) -> int:
        """Return the target revision for the next compaction, which keeps that compaction short.
        It is at most `newest`, and about `versions` key versions lie between revision `oldest`
        and it."""
        end, later = self._first_of(oldest) + versions, range(oldest + 2, newest + 1)
        return oldest + 1 + bisect_left(later, end, key=self._first_of)

    # --- as a whole

    @only_reads
    def captured(self) -> Iterator[Row]:
        """Iterate over all versions for a snapshot, each before the one that supersedes it.

        The call itself copies very little. Rows are unpacked during the iteration, which only keeps
        the versions that are still to come in memory.
        """
        self._finish()
        batches = deque(self._versions.between(1, self._versions.next))
        return map(row_of, chain.from_iterable(_drained(batches)))

    def restore(self, revision: int, compacted: int, rows: StoredRows) -> None:
        """Fill an empty keyspace with rows from `captured`, and set its revisions. Raises
        ValueError if the rows do not match the revisions."""
        self.begin_restore(revision, compacted, [rows], Keyspace())
        self._finish()

    def begin_restore(
        self, revision: int, compacted: int, parts: Iterable[StoredRows], replaced: Keyspace
    ) -> None:
        """Start to fill this keyspace from the `parts` of a snapshot. Each later call of `step`
        does a little of the work. The old keyspace, `replaced`, is freed first, so that both are
        not in memory at once."""
        self.revision, self.compacted = revision, compacted
        self.past_deletions = PastDeletions(compacted)
        replaced._work = None
        self._work = chain(self._release(replaced), self._restore(parts))

    def _release(self, replaced: Keyspace) -> Iterator[None]:
        """Free the memory of the old keyspace that this one replaces, yielding between steps.
        Whatever is not freed yet counts in this keyspace's `bytes_used`."""
        self._bytes = replaced._bytes
        replaced._history.forget(replaced.written)
        yield from chain(replaced._live.release(), replaced._gone.release())
        for freed in replaced._versions.release():
            self._bytes -= freed
            yield
        self._bytes = 0

    def _restore(self, parts: Iterable[StoredRows]) -> Iterator[None]:
        oldest, firsts = self.compacted or 1, array("Q")
        for rows in parts:
            for key, value, created, modified, version, lease in rows:
                if modified == oldest + 1 and not firsts:  # the oldest one has no versions
                    firsts.append(self._versions.next)
                if modified == oldest + len(firsts):
                    firsts.append(self._versions.next)
                if version:
                    self._put(key, value, created, modified, version, lease)
                else:
                    self._delete(name_of(key), modified)
            yield
        self._uncommitted = self._versions.next
        self._firsts = firsts or array("Q", [self._uncommitted])
        if oldest + len(self._firsts) - 1 != self.revision:
            raise ValueError(
                f"the snapshot's key versions are not those of "
                f"revisions {oldest} to {self.revision}"
            )


@only_reads
def _names(key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """Convert a range of keys to bounds that can be compared with packed versions."""
    low = name_of(key)
    if end is None:
        return low, low[:-1] + b"\1"
    return low, name_of(end) if end else None


@only_reads
def _drained(batches: deque[Batch]) -> Iterator[Batch]:
    while batches:
        yield batches.popleft()


@only_reads
def _as_of(versions: Versions, newest: Iterable[bytes], revision: int) -> Batch:
    """Follow each key's versions back, and return those that were live at a revision."""
    found = []
    packed: bytes | None
    for packed in newest:
        while packed is not None:
            _, before, _, modified, version, _, _ = numbers_of(packed)
            if modified <= revision:
                if version:
                    found.append(packed)
                break
            packed = versions.get(before)
    return tuple(found)


@only_reads
def _differences(since: list[Batch], low: bytes, high: bytes | None, at: int) -> Iterator[int]:
    """Compute how many more keys the range from `low` to `high` had at revision `at` than it has
    now, as partial counts to be summed. `since` has the key versions written after `at`: each
    deletion adds one, and each creation subtracts one."""
    for some in slices(chain.from_iterable(since), 8 * STEP_ROWS):
        within = [numbers_of(each) for each in some if low <= each and (not high or each < high)]
        versions = [numbers[4] for numbers in within if numbers[3] > at]
        yield versions.count(0) - versions.count(1)
