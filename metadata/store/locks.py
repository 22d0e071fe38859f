"""The keys of locks and elections. Each contender writes a key below `name`/, and the owner of the
oldest key holds the lock.

The keys have the same names as in etcd, so etcd's clients and the store's own can share locks.
"""

from __future__ import annotations

from metadata.store.operations import Range, prefix_end
from metadata.store.state.rows import CREATED


def key_of(name: bytes, lease: int) -> bytes:
    """Return the key with which the owner of a lease waits for the lock `name`, and holds it."""
    return b"%b/%x" % (name, lease)


def oldest(name: bytes) -> Range:
    """Build the read that finds the oldest key of a lock, whose owner is the holder or leader."""
    prefix = name + b"/"
    return Range(prefix, prefix_end(prefix), 1, sort_by=CREATED)


def before(name: bytes, created: int) -> Range:
    """Build the read that finds a waiter's predecessor in the queue of a lock. `created` is the
    revision in which the waiter's own key was created."""
    return oldest(name)._replace(descending=True, created=(0, created - 1))
