"""The keys of locks and elections. Each contender writes a key below `name`/, and the owner of the
oldest key holds the lock. A semaphore's keys end with its limit, and that many of the oldest hold
it. A key without a limit has the limit 1.

The keys are named as in etcd, so etcd's clients and the store's own can share locks.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from metadata.store.operations import Range, prefix_end
from metadata.store.state.rows import CREATED, KEY, LEASE, Row

_LIMIT: Final = re.compile(rb"\.limit=([1-9][0-9]{0,18})\Z")


class Contender(NamedTuple):
    """What somebody asks for who wants a lock, or wants to lead."""

    name: bytes
    value: bytes = b""
    limit: int = 1


def key_of(name: bytes, lease: int, share: int = 0, limit: int = 1) -> bytes:
    """Return the key with which the owner of a lease waits for the lock `name`, and holds it.
    Contenders that share a lease are numbered from 1."""
    key = b"%b/%x.%x" % (name, lease, share) if share else b"%b/%x" % (name, lease)
    return key if limit == 1 else b"%b.limit=%d" % (key, limit)


def limit_of(key: bytes) -> int:
    """Return how many holders the owner of a contender's key accepts."""
    found = _LIMIT.search(key)
    return int(found[1]) if found else 1


def has_longer_name(row: Row, prefix: bytes) -> bool:
    """Return whether a key below `prefix`, a lock's name and a slash, belongs to another lock.

    etcd's clients wait for such a key too. That costs no exclusion: they and we both wait for the
    older keys of this very name.
    """
    return row[LEASE] != 0 and b"/" in row[KEY][len(prefix) :]


def blockers(older: Sequence[Row], limit: int) -> Sequence[Row]:
    """Return the fewest first keys of `older` that keep out a contender with this limit. It cannot
    enter before one of them is deleted. The result is empty if `older` does not keep it out."""
    for count, row in enumerate(older, 1):
        limit = min(limit, limit_of(row[KEY]))
        if count >= limit:
            return older[:count]
    return ()


def holder_count(keys: Sequence[bytes]) -> int:
    """Return how many contenders hold a lock, given all its keys, the oldest first."""
    smallest = len(keys)
    for older, key in enumerate(keys):
        smallest = min(smallest, limit_of(key))
        if older >= smallest:
            return older
    return len(keys)


def is_key_of(key: bytes, name: bytes, lease: int) -> bool:
    """Return whether a key with this lease is that of a contender for the lock `name`."""
    return key == key_of(name, lease) or key.startswith(key_of(name, lease) + b".")


def oldest(name: bytes) -> Range:
    """Build the read that finds the oldest key of a lock, whose owner is the holder or leader."""
    prefix = name + b"/"
    return Range(prefix, prefix_end(prefix), 1, sort_by=CREATED)


def before(name: bytes, created: int) -> Range:
    """Build the read that finds a waiter's predecessor in the queue of a lock. `created` is the
    revision in which the waiter's own key was created."""
    return oldest(name)._replace(descending=True, created=(0, created - 1))
