"""Applies reads, writes and transactions to the store's keys.

Each operation's answer is plain data, in which a row is one version of a key as a tuple:

| Operation | Answer                                                                   |
|-----------|--------------------------------------------------------------------------|
| Range     | [rows, whether more keys follow, count of keys]                          |
| Put       | the previous row, or None                                                |
| Delete    | [count of deleted keys, previous rows]                                   |
| Txn       | [whether the conditions held, answers of the operations that ran]        |

Rows come as a list. If they are too large to be kept for a client's retry, they come as a
`results.RangeRows`, which unpacks them on demand.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

from metadata.store.errors import KeyNotFound, LeaseNotFound
from metadata.store.operations import (
    EQUAL,
    GREATER,
    LESS,
    Compare,
    Delete,
    Operation,
    Put,
    Range,
    Txn,
    shown,
)
from metadata.store.state.index import Batch
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.packing import bare_row_of, row_of
from metadata.store.state.ranges import finished, select
from metadata.store.state.results import RangeRows
from metadata.store.state.rows import FIELDS, LEASE, VALUE, Row, deleted
from metadata.store.state.sessions import ANSWER_BYTES_MAX, ITEM_BYTES

ROW_BYTES: Final = (FIELDS + 1) * ITEM_BYTES
"""Each row (one version of a key) in an answer is assumed to take this many bytes of memory, in
addition to its key and value. This matches the estimate of `sessions.size`."""


def perform(keys: Keyspace, operation: Operation) -> Any:
    """Apply a Range, Put, Delete or Txn, and return its answer. All its changes share one revision.
    Raises Refused before anything is changed."""
    if type(operation) is Put and not any(operation[2:]):  # most writes have no options
        keys.operations.puts += 1
        keys.put(operation.key, operation.value, 0)
        keys.commit()
        return None
    # There is no rollback. So first choose all branches, then check every chosen operation, and
    # only then change keys, when nothing can be refused any more.
    branches: dict[int, bool] = {}
    if type(operation) is Txn:
        _choose(keys, operation, branches)
        for each in _taken(operation, branches):
            _check(keys, each)
        keys.operations.transactions += 1
    else:
        _check(keys, operation)
    answer = _do(keys, operation, branches)
    keys.commit()
    return answer


def _choose(keys: Keyspace, txn: Txn, branches: dict[int, bool]) -> None:
    """Evaluate all conditions, also of nested transactions, before anything changes."""
    succeeded = all(holds(keys, condition) for condition in txn.conditions)
    branches[id(txn)] = succeeded
    for each in txn.then if succeeded else txn.otherwise:
        if type(each) is Txn:
            _choose(keys, each, branches)


def _taken(operation: Operation, branches: dict[int, bool]) -> Iterator[Operation]:
    if type(operation) is not Txn:
        yield operation
        return
    for each in operation.then if branches[id(operation)] else operation.otherwise:
        yield from _taken(each, branches)


def _check(keys: Keyspace, operation: Operation) -> None:
    if type(operation) is Range:
        if operation.revision:
            keys.check(operation.revision)
    elif type(operation) is Put:
        if operation.lease and operation.lease not in keys.leases:
            raise LeaseNotFound(f"there is no lease {operation.lease}: did it expire?")
        if (operation.keep_value or operation.keep_lease) and keys.packed(operation.key) is None:
            raise KeyNotFound(
                f"there is no key {shown(operation.key)} whose value or lease could be kept"
            )


def _do(keys: Keyspace, operation: Operation, branches: dict[int, bool]) -> Any:
    if type(operation) is Put:
        return _put(keys, operation)
    if type(operation) is Range:
        return read(keys, operation)
    if type(operation) is Delete:
        return _delete(keys, operation)
    assert type(operation) is Txn
    succeeded = branches[id(operation)]
    chosen = operation.then if succeeded else operation.otherwise
    return [succeeded, [_do(keys, each, branches) for each in chosen]]


def _put(keys: Keyspace, put: Put) -> Row | None:
    value, lease = put.value, put.lease
    if put.keep_value or put.keep_lease:
        old = keys.get(put.key)
        assert old is not None
        value = old[VALUE] if put.keep_value else value
        lease = old[LEASE] if put.keep_lease else lease
    keys.operations.puts += 1
    previous = keys.put(put.key, value, lease)
    return row_of(previous) if put.previous and previous is not None else None


def _delete(keys: Keyspace, delete: Delete) -> list[Any]:
    keys.operations.deletes += 1
    rows = keys.delete(delete.key, delete.end)
    return [len(rows), _listed(rows) if delete.previous else []]


def _listed(rows: RangeRows) -> RangeRows | list[Row]:
    return rows if rows.size(ANSWER_BYTES_MAX, ROW_BYTES) > ANSWER_BYTES_MAX else list(rows)


# --- reading


def visited(keys: Keyspace, operation: Operation | Compare) -> int:
    """Count the keys in all ranges of an operation, including both branches of a transaction."""
    if type(operation) is Txn:
        parts = (*operation.conditions, *operation.then, *operation.otherwise)
        return sum([visited(keys, each) for each in parts])
    if isinstance(operation, Range | Delete | Compare) and operation.end is not None:
        return keys.count(operation.key, operation.end)
    return 0


def read(keys: Keyspace, wanted: Range) -> list[Any]:
    """Read a range without a pause, and return `[rows, more, count]`. Its revision must be
    readable."""
    if is_plain_key(wanted):
        packed = keys.packed(wanted.key)
        if packed is None or len(packed) < ANSWER_BYTES_MAX:
            keys.operations.ranges += 1
            return [[], False, 0] if packed is None else [[row_of(packed)], False, 1]
    rows, more, count = finished(select(keys, wanted))
    return [_listed(rows), more, count]


def is_plain_key(wanted: Range) -> bool:
    """Return whether the read is for one key, without options. Most reads are."""
    return wanted.end is None and not (
        wanted.revision
        or wanted.keys_only
        or wanted.count_only
        or any(wanted.modified)
        or any(wanted.created)
    )


def holds(keys: Keyspace, condition: Compare) -> bool:
    """Return whether a transaction's condition is true. A missing key has 0 in all numeric fields,
    and fails every condition on its value."""
    field = condition.field
    batches: list[Batch]
    if condition.end is None:
        batches = [() if (packed := keys.packed(condition.key)) is None else (packed,)]
    else:
        batches = list(keys.batches(condition.key, condition.end))
    if not any(batches):
        return field != VALUE and _compare(deleted(condition.key, 0)[field], condition)
    rows = map(row_of if field == VALUE else bare_row_of, chain.from_iterable(batches))
    return all(_compare(row[field], condition) for row in rows)


def _compare(found: Any, condition: Compare) -> bool:
    if condition.relation == EQUAL:
        return bool(found == condition.operand)
    if condition.relation == GREATER:
        return bool(found > condition.operand)
    if condition.relation == LESS:
        return bool(found < condition.operand)
    return bool(found != condition.operand)
