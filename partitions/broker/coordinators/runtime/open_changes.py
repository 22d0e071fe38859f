"""Holds back the changes of open transactions, such as offset commits, until their transaction
commits.

Among the records that take effect, the last one in the log wins, as it does in compaction. A
transaction's record counts at the position where it was written, and not at its marker:

    log                                            offset afterwards
    transaction writes 5, commit marker            5
    transaction writes 5, plain write 7, marker    7
    plain write 7, transaction writes 5, abort     7
"""

from collections.abc import Callable, Collection, Iterator
from operator import itemgetter
from typing import Any, NamedTuple

from partitions.broker.coordinators.runtime.state import Key, StateChange
from raftlog.only_reads import only_reads


class Producer(NamedTuple):
    """The producer id and epoch with which a transaction is written."""

    id: int
    epoch: int


NO_PRODUCER = Producer(-1, -1)


class OpenChanges:
    """The records of open transactions in one partition, which take effect only at their commit."""

    def __init__(
        self, apply: Callable[[StateChange], None], size_of: Callable[[StateChange], int]
    ) -> None:
        """`apply` is called with each record when it takes effect: at once if it is not
        transactional, and otherwise when its transaction commits."""
        self._apply = apply
        self._size_of = size_of
        self._changes: dict[int, dict[Key, tuple[int, Any]]] = {}
        """{producer id: {key: (sequence number, value)}}; the numbers give the order in the log."""
        self._writers: dict[Key, dict[int, None]] = {}
        """The ids of the producers whose open transactions have written each key, in log order."""
        self._keys: dict[Any, dict[Key, None]] = {}
        """The keys of `_writers`, grouped by their owner, such as a group id."""
        self._written = 0
        self.size_bytes = 0

    @only_reads
    def __len__(self) -> int:
        return len(self._writers)

    def __contains__(self, key: Key) -> bool:
        """Return whether a transaction that is still open has written a record with this key."""
        return key in self._writers

    @only_reads
    def owners(self) -> Collection[str]:
        """Return the owners, such as group ids, for which open transactions have written."""
        return self._keys.keys()

    @only_reads
    def keys_of(self, owner: str) -> Collection[Key]:
        """Return the keys of this owner that open transactions have written."""
        return self._keys.get(owner, ())

    @only_reads
    def values_of(self, key: Key) -> dict[int, Any]:
        """Return what open transactions have written for this key, by producer id."""
        return {each: self._changes[each][key][1] for each in self._writers.get(key, ())}

    def has_transaction(self, producer_id: int) -> bool:
        """Return whether the producer has written a record since its last marker."""
        return producer_id in self._changes

    def written_keys(self) -> list[Key]:
        """Return all keys that open transactions have written."""
        return list(self._writers)

    def add(self, producer_id: int, change: StateChange) -> None:
        """Hold back a change that a transaction has written to the log, until the transaction
        ends."""
        mine = self._changes.setdefault(producer_id, {})
        self._written += 1
        self._drop(producer_id, change.key)
        mine[change.key] = (self._written, change.value)
        self._writers.setdefault(change.key, {})[producer_id] = None
        self._keys.setdefault(change.key[0], {})[change.key] = None
        self.size_bytes += self._size_of(change)

    def items(self) -> Iterator[tuple[int, StateChange]]:
        """Yield the records that open transactions have written, each with its producer id, in log
        order."""
        found = [
            (written, producer_id, StateChange(key, value))
            for producer_id, changes in self._changes.items()
            for key, (written, value) in changes.items()
        ]
        for _, producer_id, change in sorted(found, key=itemgetter(0)):
            yield producer_id, change

    def apply(self, change: StateChange) -> None:
        """Apply a record that is not part of a transaction. Earlier records with the same key from
        open transactions are discarded, so that they do not override it when they commit."""
        if self._writers:
            self._replace(change.key, self._written + 1)
        self._apply(change)

    def end(self, producer_id: int, commits: bool) -> None:
        """End a producer's transaction: apply the records that it has written if it commits, and
        discard them if it aborts."""
        mine = self._changes.get(producer_id, {})
        for key, (written, value) in list(mine.items()):
            self._drop(producer_id, key)
            if commits:
                self._replace(key, written)
                self._apply(StateChange(key, value))
        self._changes.pop(producer_id, None)

    def _replace(self, key: Key, written: int) -> None:
        """Discard the writes of `key` by open transactions, up to sequence number `written`. A
        write that is later in the log has taken effect, so these must not override it when their
        transactions commit."""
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
                del self._writers[key], self._keys[key[0]][key]
                if not self._keys[key[0]]:
                    del self._keys[key[0]]
