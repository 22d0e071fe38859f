"""Queues clients for a lock or an election.

Each client writes a key, and waits until all older keys of that lock or election are deleted.
`metadata.store.locks` has the rules.
"""

from collections.abc import Callable
from typing import Final

from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import SESSION_EXPIRED
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.leases import LEASE_MAX, new_id
from metadata.store.locks import before, key_of
from metadata.store.operations import EQUAL, Compare, Delete, Grant, Put, Txn, prefix_end
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.rows import CREATED, KEY, Row
from metadata.store.state.transactions import read

TTL_SECONDS: Final = 60
"""A client that gives no lease gets a new one with this TTL, which is etcd's default."""


def next_change(
    backend: EtcdBackend, call: EtcdCall, key: bytes, end: bytes | None, then: Callable[[], None]
) -> Callable[[], None]:
    """Call `then` once after the next change in the key range. Return a function to cancel that."""
    watchers = backend.member.watchers
    cancelled = False

    def changed() -> None:
        if not cancelled:
            cancel()
            then()

    def cancel() -> None:
        nonlocal cancelled
        cancelled = True
        watchers.remove(watcher)

    watcher = watchers.add(key, end, backend.keys.revision, lambda: backend.later(call, changed))
    return cancel


class WaitingCall:
    """A call that waits until its key is the oldest. If it ends first, the key is deleted."""

    def __init__(
        self,
        backend: EtcdBackend,
        call: EtcdCall,
        name: bytes,
        on_held: Callable[[WaitingCall], None],
    ) -> None:
        """`on_held` runs once the client holds the lock; `key`, `lease` and `created` are then
        set."""
        self._backend = backend
        self._call = call
        self._name = name
        self._on_held = on_held
        self._waits = True
        self._forget: Callable[[], None] = lambda: None
        self.key = b""
        self.lease = 0
        self.created = 0

    def begin(self, lease: int, value: bytes = b"") -> None:
        """Put the client into the queue of a lock or an election, by writing a key that is attached
        to `lease`. If `lease` is 0, grant a new lease first. Raises Refused and Rejected."""
        key = key_of(self._name, lease or LEASE_MAX)
        refuse_invalid(Put(key, value, lease or LEASE_MAX))
        # Validate the later deletion now: when it runs, no client is left to hear of a refusal.
        refuse_invalid(_withdrawal(key, LEASE_MAX))  # nobody could be told of its refusal
        self._check_permissions()
        if lease:
            self._enter(lease, value)
            return
        lease = new_id(self._backend)
        self._backend.write(
            self._call, Grant(lease, TTL_SECONDS), lambda *granted: self._enter(lease, value)
        )

    def _check_permissions(self) -> None:
        """Raise Refused unless the client may read all keys below the name of the lock or election.
        Waiting in the queue reads the other contenders' keys there."""
        prefix = self._name + b"/"
        self._backend.check_read(self._call, prefix, prefix_end(prefix))

    def _enter(self, lease: int, value: bytes) -> None:
        """Write the key that queues the client for the lock or election. If the client retries with
        the same lease, the key exists already, so the client keeps its place in the queue."""
        self.lease, self.key = lease, key_of(self._name, lease)
        self._backend.write(self._call, Put(self.key, value, lease, previous=True), self._entered)

    def _entered(self, revision: int, previous: Row | None) -> None:
        self.created = previous[CREATED] if previous is not None else revision
        self._call.on_ended = self._ended
        if self._call.ended:
            self._ended()
        else:
            self._backend.later(self._call, self._look)

    def _look(self) -> None:
        """Check whether the client is first in the queue of the lock or election. If so, end its
        wait. Otherwise watch the key of the contender just ahead of it, and check again when that
        key changes."""
        if self._call.ended:
            return
        self._check_permissions()
        older = read(self._backend.keys, before(self._name, self.created))[0]
        if older:
            self._forget = next_change(self._backend, self._call, older[0][KEY], None, self._look)
            return
        self._waits = False
        # No older key is left, but the client's own lease may have expired while it waited.
        row = self._backend.keys.get(self.key)
        if row is None or row[CREATED] != self.created:
            self._call.end(SESSION_EXPIRED)
        else:
            self._on_held(self)

    def _ended(self) -> None:
        if self._waits:
            self._waits = False
            self._forget()
            self._backend.member.write(_withdrawal(self.key, self.created), lambda *result: None)


def _withdrawal(key: bytes, created: int) -> Txn:
    """Return the transaction that deletes a waiter's key, unless the key was created anew since."""
    return Txn((Compare(key, None, CREATED, EQUAL, created),), (Delete(key),))
