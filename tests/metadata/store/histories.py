"""Random operations on a few keys and leases, so that they meet.

Revisions are counted back from the present one, until `dated` makes revisions of them: so what is
left of a history without some of its operations still means the same.
"""

from random import Random
from typing import Any

from metadata.store.operations import (
    Compact,
    Compare,
    Delete,
    Grant,
    Operation,
    Put,
    Range,
    Revoke,
    Txn,
)
from metadata.store.state.rows import CREATED, FIELDS, LEASE, MODIFIED, VALUE

LEASES = (1, 2, 3)
TTL_S = 10_000
KEYS = (b"a", b"ab", b"b", b"c", b"c\xff", b"d")
ENDS = (None, None, None, b"b", b"c\xff", b"e")
VALUES = (b"", b"x", b"y", b"z")


class Histories:
    """Operations of all kinds; most of them make sense."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._reach = 0
        """Most revisions that are counted back as far are there."""

    def history(self, length: int) -> list[Operation]:
        """So many operations."""
        kinds = (
            *(self._put, self._put, self._put, self._put, self._range, self._range, self._delete),
            *(self._txn, self._txn, self._txn, self._grant, self._grant, self._revoke),
            self._compact,
        )
        operations: list[Operation] = []
        for number in range(length):
            self._reach = 3 + number // 2
            operations.append(self._random.choice(kinds)())
        return operations

    def _rarely(self) -> bool:
        return self._random.random() < 0.1

    def _often(self) -> bool:
        return self._random.random() < 0.5

    def _back(self) -> int:
        """1 is the next revision, 2 the present one."""
        return self._random.randint(1, self._reach)

    def _lease(self) -> int:
        return self._random.choice((0, 0, *LEASES))

    def _key(self) -> bytes:
        return self._random.choice(KEYS)

    def _put(self) -> Put:
        keep_value, keep_lease, wrong = self._rarely(), self._rarely(), self._random.random() < 0.02
        return Put(
            b"" if wrong and self._often() else self._key(),
            self._random.choice(VALUES) if wrong or not keep_value else b"",
            self._lease() if wrong or not keep_lease else 0,
            *(self._often(), keep_value, keep_lease),
        )

    def _range(self) -> Range:
        random = self._random
        return Range(
            key=self._key(),
            end=random.choice((*ENDS, b"", b"")),
            limit=random.choice((0, 0, 1, 2, 3)),
            revision=self._back() if self._often() else 0,
            keys_only=self._rarely(),
            count_only=self._rarely(),
            sort_by=random.randrange(LEASE),
            descending=self._often(),
            modified=self._bounds(),
            created=self._bounds(),
        )

    def _bounds(self) -> tuple[int, int]:
        low, high = (self._back() if self._rarely() else 0 for _ in range(2))
        return low, high

    def _delete(self) -> Delete:
        end = b"" if self._rarely() else self._random.choice(ENDS)
        return Delete(self._key(), end, self._often())

    def _compare(self) -> Compare:
        random = self._random
        field, operand = random.randrange(VALUE, FIELDS), random.randrange(4)
        if field in (CREATED, MODIFIED):
            operand = self._back() if self._often() else 0
        return Compare(
            *(self._key(), random.choice((*ENDS, b"")), field, random.randrange(4)),
            random.choice(VALUES) if field == VALUE else operand,
        )

    def _txn(self, nested: int = 0) -> Txn:
        conditions = [self._compare() for _ in range(self._random.randrange(3))]
        return Txn(tuple(conditions), self._branch(nested), self._branch(nested))

    def _branch(self, nested: int) -> tuple[Operation, ...]:
        """With no more than one other transaction, and no delete without an end: see `checked`."""
        kinds = (self._put, self._put, self._range, self._range, self._range, self._delete)
        parts: list[Operation] = [
            self._random.choice(kinds)() for _ in range(self._random.randrange(4))
        ]
        if nested < 3 and self._random.random() < 0.3:
            parts.insert(self._random.randrange(len(parts) + 1), self._txn(nested + 1))
        return tuple([_with_end(each) for each in parts])

    def _grant(self) -> Grant:
        return Grant(self._random.choice(LEASES), TTL_S)

    def _revoke(self) -> Revoke:
        return Revoke(self._random.choice(LEASES))

    def _compact(self) -> Compact:
        return Compact(min(self._back(), self._back()))


def _with_end(part: Operation) -> Operation:
    return part._replace(end=b"e") if type(part) is Delete and part.end == b"" else part


def dated(operation: Any, present: int) -> Any:
    """With revisions, now that `present` is the last one."""

    def revision(back: int) -> int:
        return back and max(1, present + 2 - back)

    if isinstance(operation, Compact):
        return Compact(revision(operation.revision))
    if isinstance(operation, Range):
        (low, high), (first, last) = operation.modified, operation.created
        return operation._replace(
            revision=revision(operation.revision),
            modified=(revision(low), revision(high)),
            created=(revision(first), revision(last)),
        )
    if isinstance(operation, Compare) and operation.field in (CREATED, MODIFIED):
        return operation._replace(operand=revision(int(operation.operand)))
    if isinstance(operation, Txn):
        return Txn(*[tuple([dated(each, present) for each in part]) for part in operation])
    return operation
