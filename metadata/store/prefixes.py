"""Adds a namespace's prefix to the keys of requests, and strips it from the keys of answers."""

from typing import Any

from metadata.store.operations import Compare, Delete, Operation, Put, Range, Txn, prefix_end
from metadata.store.state.rows import Row
from metadata.store.watchers import Changes


class OwnerCondition(Compare):
    """The condition `is_owner` of a lock. Its key is whole, so it gets no prefix: a lock can fence
    the writes of any namespace."""

    __slots__ = ()


def span(prefix: bytes, key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """Return the range in the whole store that a range of the namespace stands for."""
    if end is None:
        return prefix + key, None
    return prefix + key, prefix + end if end else prefix_end(prefix)


def operation(prefix: bytes, given: Operation) -> Operation:
    """Return the operation on the whole store that a valid one on the namespace stands for."""
    if type(given) is Put:
        return given._replace(key=prefix + given.key)
    if type(given) is Txn:
        return Txn(
            tuple([_condition(prefix, each) for each in given.conditions]),
            tuple([operation(prefix, each) for each in given.then]),
            tuple([operation(prefix, each) for each in given.otherwise]),
        )
    assert isinstance(given, Range | Delete)
    key, end = span(prefix, given.key, given.end)
    return given._replace(key=key, end=end)


def _condition(prefix: bytes, given: Compare) -> Compare:
    if type(given) is OwnerCondition:
        return given
    key, end = span(prefix, given.key, given.end)
    return given._replace(key=key, end=end)


def stripped_answer(prefix: bytes, asked: Operation, answer: Any) -> Any:
    """Strip the prefix from the keys that an operation has read. `state.transactions` lists the
    answers. The API never asks for the previous versions of puts and deletes."""
    if type(asked) is Range:
        rows, more, count = answer
        return [[_stripped(prefix, row) for row in rows], more, count]
    if type(asked) is Txn:
        succeeded, answers = answer
        done = zip(asked.then if succeeded else asked.otherwise, answers, strict=True)
        return [succeeded, [stripped_answer(prefix, *pair) for pair in done]]
    return answer


def stripped_changes(prefix: bytes, found: Changes) -> Changes:
    """Strip the prefix from the keys of a revision's changes."""
    changes = [
        (_stripped(prefix, row), None if previous is None else _stripped(prefix, previous))
        for row, previous in found.changes
    ]
    return Changes(found.revision, changes)


def _stripped(prefix: bytes, row: Row) -> Row:
    return (row[0][len(prefix) :], *row[1:])
