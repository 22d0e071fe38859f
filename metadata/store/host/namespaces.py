"""The calls on keys, leases and locks, for a whole store or for its keys below a prefix."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    asynccontextmanager,
)
from functools import partial
from typing import Any, Final, Protocol

import trio

from metadata.store import arguments, prefixes, values
from metadata.store.errors import (
    InvalidRequest,
    LeaseNotFound,
)
from metadata.store.host import patterns
from metadata.store.host.blocks import async_block, async_holding_block
from metadata.store.host.events import Events
from metadata.store.host.leaders import ElectedLeaders, leader_of, observe
from metadata.store.host.leases import Lease, keep, new_id
from metadata.store.host.locks import Held, Leadership, LockStore, Wanted, elect, lock
from metadata.store.host.queues import read_queue
from metadata.store.host.views import View, ViewOwner, view_of
from metadata.store.locks import Contender, oldest
from metadata.store.operations import (
    GONE,
    KEY_BYTES_MAX,
    KINDS,
    LISTED_MAX,
    TTL_SECONDS_MAX,
    Compare,
    Delete,
    Grant,
    Operation,
    Put,
    Range,
    Revoke,
    Txn,
)
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.rows import Row
from metadata.store.values import (
    KeptLease,
    Key,
    KeyValue,
    KeyValues,
    LeaseOrId,
    LeaseStatus,
    TxnResult,
    as_bytes,
    key_values,
    narrowed_span,
    span,
)
from metadata.store.watchers import Changes
from raftlog.cbor_schema import shown

LOCK_TTL_S: Final = 10


class _WholeStore(LockStore, ViewOwner, Protocol):
    """The part of `Store` that its namespaces use."""

    def _change(self, operation: Operation) -> Awaitable[tuple[int, Any]]: ...
    async def _keep_alive(self, lease: int) -> int: ...
    async def _leases(self, after: int) -> list[list[int]]: ...
    def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AbstractAsyncContextManager[Events]: ...


class Namespace(ABC):
    """The calls on keys, leases and locks. A `Store` has them for all keys, and the result of
    `namespace` for the keys below a prefix."""

    _prefix = b""

    def namespace(self, prefix: Key) -> Namespace:
        """Return an object whose calls stay below `prefix`, such as "shop/".

        It adds the prefix to keys, ranges and the names of locks, and removes it from results and
        events. Revisions and leases are still those of the whole store. A namespace is no access
        control, sends no request of its own, and needs no closing.
        """
        whole = self._prefix + as_bytes(prefix)
        _readable(whole + b"\0", None)
        return _Prefixed(self._root, whole)

    # --- keys

    async def get(self, key: Key, *, revision: int = 0, max_age: float = 0) -> KeyValue | None:
        """Read a key, now or at a past revision. Return None if it does not exist.

        `max_age` accepts an answer that is up to this many seconds stale. With `math.inf`, one
        member answers alone, once it has caught up after its start.

        Raises Unavailable, and Compacted or FutureRevision for a `revision` outside the history.
        """
        wanted, _ = _readable(as_bytes(key), None)
        row = await self._get(wanted, _unless_none("revision", revision), _in_ms(max_age))
        return None if row is None else KeyValue._make(row)

    async def _get(self, key: bytes, revision: int, max_age_ms: int | None) -> Row | None:
        _, (found, _, _) = await self._read(Range(key, None, 0, revision), max_age_ms)
        return found[0] if found else None

    async def range(
        self,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        max_age: float = 0,
    ) -> KeyValues:
        """Read keys in order: those with a prefix, those from `start` to before `end`, or all. With
        a prefix, `start` and `end` are whole keys that narrow it.

        A `limit` of 0 means no limit. `revision`, `max_age` and the errors are as in `get`.
        With `keys_only`, the values in the result are empty.
        """
        wanted = Range(
            *_readable(*narrowed_span(prefix, start, end)),
            limit=_unless_none("limit", limit),
            revision=_unless_none("revision", revision),
            keys_only=_flag_unless_none("keys_only", keys_only),
        )
        current, (rows, _, _) = await self._read(wanted, _in_ms(max_age))
        found = KeyValues(map(KeyValue._make, rows))
        found.revision = wanted.revision or current
        return found

    def pages(
        self,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        page_size: int = patterns.PAGE_SIZE,
        revision: int = 0,
        keys_only: bool = False,
    ) -> patterns.Pages:
        """Iterate over the keys that `range` would read, in pages of up to `page_size` keys.

        All pages show the store as of one revision, which is their `revision`. Without keys, there
        is one empty page. An iteration raises the errors of `range`, and so Compacted if that
        revision has left the history meanwhile.
        """
        first = Range(
            *_readable(*narrowed_span(prefix, start, end)),
            limit=arguments.whole("page_size", page_size, 1),
            revision=_unless_none("revision", revision),
            keys_only=_flag_unless_none("keys_only", keys_only),
        )
        return patterns.Pages(self, first)

    async def count(
        self,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        revision: int = 0,
    ) -> int:
        """Count the keys with a prefix, those from `start` to before `end`, or all keys.

        `revision` and the errors are as in `get`.
        """
        low, high = _readable(*narrowed_span(prefix, start, end))
        wanted = Range(low, high, 0, _unless_none("revision", revision), count_only=True)
        _, (_, _, count) = await self._read(wanted, 0)
        return int(count)

    async def put(self, key: Key, value: Key, *, lease: LeaseOrId = 0) -> int:
        """Write a key, and return the revision of the write.

        With a `lease`, the key is deleted when that lease ends.

        Raises OutcomeUnknown if the write may have been applied. Nothing was written after
        Unavailable, NoSpace (the quota is used up), TooLarge and LeaseNotFound.
        """
        held = lease if type(lease) is int else arguments.lease_id(lease)
        revision, _ = await self._change(Put(as_bytes(key), as_bytes(value), held))
        return revision

    async def delete(
        self,
        key: Key | None = None,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
    ) -> int:
        """Delete one key, all keys with a prefix, or those from `start` to before `end`. Return how
        many were deleted.

        An empty `end` is refused. Leave it out to delete all keys from `start` on.

        Raises OutcomeUnknown if the keys may have been deleted, and Unavailable if they were not.
        """
        _, answer = await self._change(values.delete(key, prefix=prefix, start=start, end=end))
        return int(answer[0])

    async def txn(
        self,
        when: Sequence[Compare] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
    ) -> TxnResult:
        """Atomically apply `then` if all conditions in `when` are true, and `otherwise` if not. All
        changes share one revision.

        A false condition is no error: see the result's `succeeded`. Raises the errors of `put` and
        `get`, and InvalidRequest if a branch changes a key twice or has too many operations.
        """
        txn = Txn(
            arguments.listed("when", when, Compare, "conditions"),
            arguments.listed("then", then, KINDS, "operations"),
            arguments.listed("otherwise", otherwise, KINDS, "operations"),
        )
        revision, (succeeded, answers) = await self._change(txn)
        done = txn.then if succeeded else txn.otherwise
        results = [_result(*pair, revision) for pair in zip(done, answers, strict=True)]
        return TxnResult(succeeded, results, revision)

    async def update(
        self,
        key: Key,
        function: Callable[[bytes | None], Key],
        *,
        when: Sequence[Compare] = (),
        attempts: int = patterns.ATTEMPTS,
    ) -> KeyValue:
        """Atomically replace a key's value by `function(value)`, and return the key as written. The
        function gets None if the key does not exist. A key keeps its lease.

        If others change the key meanwhile, this pauses for up to 0.25 s, and calls the function
        again with the new value. So it should have no side effects. To write nothing, let it raise.

        Raises Conflict after `attempts` attempts, ConditionFailed if a condition of `when` is
        false, and the errors of `txn`. Only after OutcomeUnknown may the key have been written.
        """
        if not callable(function):
            raise arguments.wrong_type("function", "a function", function)
        conditions = arguments.listed("when", when, Compare, "conditions")
        attempts = arguments.whole("attempts", attempts, 1)
        return await patterns.update(self, as_bytes(key), function, conditions, attempts)

    async def _pause(self, seconds: float) -> None:
        await trio.sleep(seconds)

    # --- changes

    @async_block
    @asynccontextmanager
    async def watch(
        self,
        key: Key | None = None,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        after: int | None = None,
    ) -> AsyncIterator[Events]:
        """Watch the changes of a key or a range, in the order of their revisions.

        The iterator yields every change after revision `after` exactly once. Without `after`, it
        yields only new changes. To continue after an interruption, watch again after
        `events.revision`.

        If the history does not go back that far, Compacted is raised with the oldest possible
        revision. A revision that the store has not reached raises FutureRevision.
        """
        low, high = _readable(*span(key, prefix, start, end))
        after = None if after is None else arguments.whole("after", after)
        async with self._watch(low, high, after) as events:
            try:
                yield events
            finally:
                events._end()

    @async_block
    def view(self, prefix: Key, *, max_age: float = 5) -> AbstractAsyncContextManager[View]:
        """Keep a local copy of the keys with a prefix, which stays current while the `with` block
        runs.

        The view survives outages and compactions. Its `is_stale` is true while it may lack a write
        that is older than `max_age` seconds. `View.changes` waits for its changes. Entering the
        block raises Unavailable if the keys cannot be read.
        """
        new_view = partial(View, _view_age(max_age))
        return view_of(self, Range(*_readable(*span(None, as_bytes(prefix), None, None))), new_view)

    # --- leases, locks and elections

    def lease(self, ttl: int) -> AbstractAsyncContextManager[Lease]:
        """Grant a lease of `ttl` seconds, and keep it alive while the `with` block runs. Its keys
        are deleted when it ends.

        If the lease is revoked, or cannot be renewed in time, the block is cancelled and LeaseLost
        is raised. Entering the block raises the errors of `grant`. Leaving it waits at most a
        second for the revocation, which then goes on in the background while the store is open.
        """
        return async_holding_block("lease", partial(keep, self._root, _ttl(ttl)))

    def lock(
        self,
        name: str,
        *,
        limit: int = 1,
        ttl: int | None = None,
        wait: float | None = None,
        lease: KeptLease | None = None,
    ) -> AbstractAsyncContextManager[Held]:
        """Acquire a lock, and hold it while the `with` block runs.

        Raises Locked if another process still holds the lock after `wait` seconds. 0 does not wait,
        and None waits without a limit. A lock is not re-entrant: its holder would wait for itself.
        The wait for a majority is limited by the store's `timeout` instead, so that a short `wait`
        outlasts an election. It ends with Unavailable or OutcomeUnknown.

        If the lock's lease is lost, or somebody else deletes its key, the block is cancelled and
        LeaseLost is raised. The lock uses keys below `name`/, so store no data there. A lock with
        a longer name, such as `name`/x, is independent.

        With a `limit`, the lock is a semaphore for that many holders. A contender enters when it
        has fewer older contenders than the smallest limit among them and itself. Holders overlap,
        so their tokens only give their order: fence a write with `is_owner`.

        The lock gets a lease of its own, of `ttl` seconds (10 by default). Or it shares `lease`,
        from this store's method `lease`, with other locks and keys. Leaving the block then deletes
        only the lock's key, and the end of the lease ends all its locks.
        """
        wanted = self._wanted(name, b"", arguments.whole("limit", limit, 1), lease, ttl, wait)
        return async_holding_block("lock", partial(lock, self._root, wanted))

    def elect(
        self,
        name: str,
        value: Key = b"",
        *,
        ttl: int | None = None,
        wait: float | None = None,
        lease: KeptLease | None = None,
    ) -> AbstractAsyncContextManager[Leadership]:
        """Wait to become the leader of `name`, and lead while the `with` block runs. Others can
        read `value` with `leader`. In all else, an election works like a `lock`."""
        wanted = self._wanted(name, as_bytes(value), 1, lease, ttl, wait)
        return async_holding_block("elect", partial(elect, self._root, wanted, self))

    def _wanted(
        self,
        name: str,
        value: bytes,
        limit: int,
        lease: KeptLease | None,
        ttl: int | None,
        wait: float | None,
    ) -> Wanted:
        whole_name = _lock_name(name, self._prefix)
        lease_or_ttl, wait = self._lease_or_ttl(lease, ttl), arguments.wait_s("wait", wait)
        return Wanted(Contender(whole_name, value, limit), self._prefix, lease_or_ttl, wait)

    def _lease_or_ttl(self, lease: KeptLease | None, ttl: int | None) -> Lease | int:
        if lease is None:
            return _ttl(LOCK_TTL_S if ttl is None else ttl)
        if ttl is not None:
            raise TypeError("give ttl or lease, not both: a shared lease has its own ttl")
        kept = getattr(lease, "_kept", None)  # `blocking.Held` passes that on
        if not isinstance(kept, Lease):
            raise arguments.wrong_type("lease", "what the block of `store.lease(ttl)` gives", lease)
        if kept._store is not self._root:
            raise InvalidRequest("this lease is kept alive by another `open` or `connect`")
        return kept

    async def leader(self, name: str) -> KeyValue | None:
        """Return the key of the leader or lock holder of `name`, or None if there is none. Its
        value is the one that was given to `elect`. Raises Unavailable."""
        _, found = await read_queue(self, oldest(_lock_name(name)))
        return leader_of(found[0] if found else None)

    @async_block
    def observe(
        self, name: str, *, max_age: float = 5, timeout: float | None = None
    ) -> AbstractAsyncContextManager[ElectedLeaders]:
        """Follow who leads the election, or holds the lock, `name` while the `with` block runs.

        The iterator yields what `leader` returns: at once, and then for each new leader, each
        proclaimed value, and each time that nobody leads. It waits through outages like a `view`.
        It skips changes only if they were compacted meanwhile, or if over 1,000 are unread.

        Entering the block raises Unavailable if the leader cannot be read. An iteration raises
        TimeoutError after `timeout` seconds without a change.
        """
        timeout = arguments.wait_s("timeout", timeout)
        return observe(self, _lock_name(name), _view_age(max_age), timeout)

    async def grant(self, ttl: int) -> int:
        """Grant a lease, and return its id. The lease is not kept alive automatically, and is not
        revoked when this store is closed. Raises NoSpace, Unavailable and OutcomeUnknown."""
        lease = new_id()
        await self._root._write(Grant(lease, _ttl(ttl)))
        return lease

    async def keep_alive(self, lease: LeaseOrId) -> float:
        """Renew a lease for its full time, and return the seconds that it has left. Raises
        LeaseNotFound and Unavailable."""
        lease = arguments.lease_id(lease)
        left_ms = await self._root._keep_alive(lease)
        if left_ms == GONE:
            raise LeaseNotFound(f"there is no lease {lease}: did it expire?")
        return left_ms / 1000

    async def revoke(self, lease: LeaseOrId) -> None:
        """Revoke a lease, and delete its keys.

        Raises LeaseNotFound, Unavailable and OutcomeUnknown.
        """
        await self._root._write(Revoke(arguments.lease_id(lease)))

    async def leases(self) -> list[LeaseStatus]:
        """List all leases of the store, sorted by id."""
        found: list[LeaseStatus] = []
        while True:
            some = await self._root._leases(found[-1].id if found else 0)
            found += [LeaseStatus(id, ttl, left / 1000, keys) for id, ttl, left, keys in some]
            if len(some) < LISTED_MAX:
                return found

    # --- for subclasses

    @property
    @abstractmethod
    def _root(self) -> _WholeStore:
        """Return the whole store."""

    @abstractmethod
    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        """Read a range, and return the revision and `[rows, more, count]`.

        `max_age_ms` is the staleness that the caller accepts: 0 for none, and None for any.
        """

    @abstractmethod
    def _change(self, operation: Operation) -> Awaitable[tuple[int, Any]]:
        """Apply a write to keys, and return the revision and the operation's answer."""

    @abstractmethod
    def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AbstractAsyncContextManager[Events]:
        """Watch a range for changes after revision `after`; `watch` has the details."""


class _Prefixed(Namespace):
    def __init__(self, store: _WholeStore, prefix: bytes) -> None:
        self._store = store
        self._prefix = prefix

    @property
    def _root(self) -> _WholeStore:
        return self._store

    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        key, end = _readable(*prefixes.span(self._prefix, wanted.key, wanted.end))
        revision, answer = await self._store._read(wanted._replace(key=key, end=end), max_age_ms)
        return revision, prefixes.stripped_answer(self._prefix, wanted, answer)

    async def _change(self, operation: Operation) -> tuple[int, Any]:
        refuse_invalid(operation)  # With the prefix, an empty key would pass.
        revision, answer = await self._store._change(prefixes.operation(self._prefix, operation))
        return revision, prefixes.stripped_answer(self._prefix, operation, answer)

    @asynccontextmanager
    async def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AsyncIterator[Events]:
        async def fetch() -> tuple[int, list[Changes]]:
            revision, found = await events._fetch()
            return revision, [prefixes.stripped_changes(self._prefix, each) for each in found]

        whole = _readable(*prefixes.span(self._prefix, key, end))
        async with self._store._watch(*whole, after) as events:
            yield Events(fetch, events.revision, events._request_progress)


def _readable(key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """Validate a range of keys for reading, and return it. Raises Refused."""
    if not key or len(key) + len(end or b"") > KEY_BYTES_MAX // 2:  # the others are, for sure
        refuse_invalid(Range(key, end))
    return key, end


def _unless_none(name: str, number: int | None) -> int:
    return 0 if number is None else arguments.whole(name, number)


def _flag_unless_none(name: str, flag: bool | None) -> bool:
    return flag is not None and arguments.flag(name, flag)


def _lock_name(name: str, prefix: bytes = b"") -> bytes:
    whole = prefix + arguments.text("name", name).encode()
    _readable(*oldest(whole)[:2])
    return whole


def _ttl(ttl: object) -> int:
    seconds = int(ttl) if isinstance(ttl, float) and ttl.is_integer() else ttl
    if type(seconds) is not int or not 1 <= seconds <= TTL_SECONDS_MAX:
        raise InvalidRequest(
            f"ttl must be a whole number of seconds from 1 to {TTL_SECONDS_MAX}, not {shown(ttl)}"
        )
    return seconds


def _view_age(max_age: float) -> float:
    if (seconds := arguments.number("max_age", max_age)) <= 0:
        raise InvalidRequest(f"max_age must be more than 0 seconds, not {seconds}")
    return seconds


def _in_ms(max_age: float) -> int | None:
    if type(max_age) is int and not max_age:
        return 0
    if (seconds := arguments.number("max_age", max_age)) < 0:
        raise InvalidRequest(f"max_age must be 0 or more seconds, not {seconds}")
    return None if seconds > arguments.SECONDS_MAX else int(seconds * 1000)


def _result(operation: Operation, answer: Any, revision: int) -> object:
    if type(operation) is Range:
        return key_values(answer[0])
    if type(operation) is Txn:
        succeeded, answers = answer
        done = operation.then if succeeded else operation.otherwise
        results = [_result(*pair, revision) for pair in zip(done, answers, strict=True)]
        return TxnResult(succeeded, results, revision)
    return answer[0] if type(operation) is Delete else None
