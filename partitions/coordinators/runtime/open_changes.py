"""Changes that belong to transactions: they take effect when their transaction commits.

As in the log, the last record of a key counts, and a transaction's records lie where they were
written: a change outside of transactions that follows them replaces them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from operator import itemgetter
from typing import Any, NamedTuple

from partitions.coordinators.runtime.state import Key, StateChange
from raftlog.only_reads import only_reads


class Producer(NamedTuple):
    """The producer of a transaction."""

    id: int
    epoch: int


NO_PRODUCER = Producer(-1, -1)


class OpenChanges:
    """The changes of all open transactions in one partition, by producer id."""

    def __init__(
        self, apply: Callable[[StateChange], None], size_of: Callable[[StateChange], int]
    ) -> None:
        """`apply` gets the changes that take effect."""
        self._apply = apply
        self._size_of = size_of
        self._changes: dict[int, dict[Key, tuple[int, Any]]] = {}
        """(place in the order of writing, value) by producer id and key."""
        self._writers: dict[Key, dict[int, None]] = {}
        """The producers of each key's changes, in the order of writing."""
        self._written = 0
        self.size_bytes = 0

    @only_reads
    def __len__(self) -> int:
        return len(self._writers)

    def __contains__(self, key: Key) -> bool:
        """Has an open transaction changed the key?"""
        return key in self._writers

    def add(self, producer_id: int, change: StateChange) -> None:
        """A transaction's change is in the log."""
        mine = self._changes.setdefault(producer_id, {})
        self._written += 1
        self._drop(producer_id, change.key)
        mine[change.key] = (self._written, change.value)
        self._writers.setdefault(change.key, {})[producer_id] = None
        self.size_bytes += self._size_of(change)

    def items(self) -> Iterator[tuple[int, StateChange]]:
        """(producer id, change) of all, in the order of writing."""
        found = [
            (written, producer_id, StateChange(key, value))
            for producer_id, changes in self._changes.items()
            for key, (written, value) in changes.items()
        ]
        for _, producer_id, change in sorted(found, key=itemgetter(0)):
            yield producer_id, change

    def apply(self, change: StateChange) -> None:
        """A change outside of transactions is in the log."""
        self._replace(change.key, self._written + 1)
        self._apply(change)

    def end(self, producer_id: int, commits: bool) -> None:
        """The marker of the producer's transaction is in the log."""
        mine = self._changes.get(producer_id, {})
        for key, (written, value) in list(mine.items()):
            self._drop(producer_id, key)
            if commits:
                self._replace(key, written)
                self._apply(StateChange(key, value))
        self._changes.pop(producer_id, None)

    def _replace(self, key: Key, written: int) -> None:
        """Drop the key's earlier changes."""
        earlier = []
        for producer_id in self._writers.get(key, ()):
            if self._changes[producer_id][key][0] > written:
                break
            earlier.append(producer_id)
        for producer_id in earlier:
            self._drop(producer_id, key)

    def _drop(self, producer_id: int, key: Key) -> None:
        changes = self._changes[producer_id]
        if key in changes:
            self.size_bytes -= self._size_of(StateChange(key, changes.pop(key)[1]))
            writers = self._writers[key]
            del writers[producer_id]
            if not writers:
                del self._writers[key]
