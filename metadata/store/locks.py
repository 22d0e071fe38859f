"""The keys of locks and elections. Each contender writes a key below `name`/, and the owner of the
oldest key holds the lock.

The keys are named as in etcd, so etcd's clients and the store's own can share locks.
"""

from metadata.store.operations import Range, prefix_end
from metadata.store.state.rows import CREATED


def key_of(name: bytes, lease: int, share: int = 0) -> bytes:
    """Return the key with which the owner of a lease waits for the lock `name`, and holds it.
    Contenders that share a lease are numbered from 1."""
    return b"%b/%x.%x" % (name, lease, share) if share else b"%b/%x" % (name, lease)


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
