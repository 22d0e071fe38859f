"""`Store`, the key-value store's API on trio. One subclass is a member in this process, and another
a client."""

import os
from abc import abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    nullcontext,
    suppress,
)
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

import trio

from metadata.store import arguments
from metadata.store.errors import (
    Closed,
    InvalidRequest,
    LeaseNotFound,
    NotAMember,
    OutcomeUnknown,
    Unavailable,
)
from metadata.store.host import patterns
from metadata.store.host.auth import AuthMethods
from metadata.store.host.blocks import async_block, async_holding_block
from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from metadata.store.host.events import Events
from metadata.store.host.leaders import ElectedLeaders, leader_of, observe
from metadata.store.host.leases import Lease, keep, new_id
from metadata.store.host.locks import Held, Leadership, elect, lock
from metadata.store.host.releases import Releases
from metadata.store.host.snapshot_files import save_parts
from metadata.store.host.views import View, view_of
from metadata.store.locks import oldest
from metadata.store.member_checks import check_removal
from metadata.store.operations import (
    GONE,
    KEY_BYTES_MAX,
    KINDS,
    LISTED_MAX,
    MAJORITY_US,
    TTL_SECONDS_MAX,
    AddMember,
    Compact,
    Compare,
    Delete,
    Grant,
    Operation,
    Put,
    Range,
    RemoveMember,
    Revoke,
    Txn,
    UpdateMember,
)
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.rows import Row
from metadata.store.tls import Tls
from metadata.store.values import (
    KeptLease,
    Key,
    KeyValue,
    KeyValues,
    LeaseOrId,
    LeaseStatus,
    MemberStatus,
    Saved,
    Status,
    TxnResult,
    as_bytes,
    key_values,
    narrowed_span,
    span,
)
from raftlog.addresses import normal
from raftlog.cbor_schema import shown
from raftlog.logs import get_logger

log = get_logger()

VOTE_CHECK_S: Final = 0.05
LOCK_TTL_S: Final = 10


class Store(AuthMethods):
    """A replicated, linearizable key-value store, from `quorate.store.open` or `connect`.

    Every call has a timeout, after which it raises Unavailable (nothing was changed) or
    OutcomeUnknown (a write may have been applied). Cancelling a write does not undo it. A read sees
    all writes that any member acknowledged before it, unless `max_age` accepts stale data.

    Any call can also raise Closed, and InvalidRequest for invalid arguments. With users, it can
    raise LoginRequired, LoginFailed and PermissionDenied.
    """

    _has_member = False
    """Whether a member runs in this process."""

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
        revision, _ = await self._write(Put(as_bytes(key), as_bytes(value), held))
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
        if (key, prefix, start, end) == (None, None, None, None):
            raise TypeError("give the keys to delete: a key, a prefix, or start and end")
        low, high = span(key, prefix, start, end)
        if end is not None and not high:
            raise InvalidRequest("end is empty: leave it out to delete all keys from start onward")
        _, answer = await self._releases.write(self._write, Delete(low, high))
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
        revision, (succeeded, answers) = await self._releases.write(self._write, txn)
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

    async def compact(self, revision: int) -> None:
        """Delete the history before `revision`. Old history is also compacted automatically.

        Raises Compacted, FutureRevision, Unavailable and OutcomeUnknown.
        """
        await self._write(Compact(revision))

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
        return async_holding_block("lease", partial(keep, self, _ttl(ttl)))

    def lock(
        self,
        name: str,
        *,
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
        LeaseLost is raised. The lock uses keys below `name`/, so the name must not be a prefix of
        other keys.

        The lock gets a lease of its own, of `ttl` seconds (10 by default). Or it shares `lease`,
        from this store's method `lease`, with other locks and keys. Leaving the block then deletes
        only the lock's key, and the end of the lease ends all its locks.
        """
        checked = _lock_name(name), self._lease_or_ttl(lease, ttl), arguments.wait_s("wait", wait)
        return async_holding_block("lock", partial(lock, self, *checked))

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
        checked = _lock_name(name), as_bytes(value), self._lease_or_ttl(lease, ttl)
        make = partial(elect, self, *checked, arguments.wait_s("wait", wait))
        return async_holding_block("elect", make)

    def _lease_or_ttl(self, lease: KeptLease | None, ttl: int | None) -> Lease | int:
        if lease is None:
            return _ttl(LOCK_TTL_S if ttl is None else ttl)
        if ttl is not None:
            raise TypeError("give ttl or lease, not both: a shared lease has its own ttl")
        kept = getattr(lease, "_kept", None)  # `blocking.Held` passes that on
        if not isinstance(kept, Lease):
            raise arguments.wrong_type("lease", "what the block of `store.lease(ttl)` gives", lease)
        if kept._store is not self:
            raise InvalidRequest("this lease is kept alive by another `open` or `connect`")
        return kept

    async def leader(self, name: str) -> KeyValue | None:
        """Return the key of the leader or lock holder of `name`, or None if there is none. Its
        value is the one that was given to `elect`. Raises Unavailable."""
        _, (found, _, _) = await self._read(oldest(_lock_name(name).encode()), 0)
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
        await self._write(Grant(lease, _ttl(ttl)))
        return lease

    async def keep_alive(self, lease: LeaseOrId) -> float:
        """Renew a lease for its full time, and return the seconds that it has left. Raises
        LeaseNotFound and Unavailable."""
        lease = arguments.lease_id(lease)
        left_ms = await self._keep_alive(lease)
        if left_ms == GONE:
            raise LeaseNotFound(f"there is no lease {lease}: did it expire?")
        return left_ms / 1000

    async def revoke(self, lease: LeaseOrId) -> None:
        """Revoke a lease, and delete its keys.

        Raises LeaseNotFound, Unavailable and OutcomeUnknown.
        """
        await self._write(Revoke(arguments.lease_id(lease)))

    async def leases(self) -> list[LeaseStatus]:
        """List all leases, sorted by id."""
        found: list[LeaseStatus] = []
        while True:
            some = await self._leases(found[-1].id if found else 0)
            found += [LeaseStatus(id, ttl, left / 1000, keys) for id, ttl, left, keys in some]
            if len(some) < LISTED_MAX:
                return found

    # --- the store as a whole

    @abstractmethod
    async def status(self) -> Status:
        """Return the status of the member that answers. This needs no majority."""

    async def save(self, file: str | os.PathLike[str], *, allow_stale: bool = False) -> Saved:
        """Save the current state to a file for `quorate.store.restore`, and return its size in
        bytes.

        Without a majority, this raises `StaleSnapshot`. It first saves what one member has, unless
        the file exists. `allow_stale` accepts such a snapshot: the result's `stale` is then True,
        and only a file with later writes is not replaced.
        """
        path, stale = Path(arguments.path("file", file)), True
        allow_stale = arguments.flag("allow_stale", allow_stale)
        # Only a caller who accepts a stale snapshot is served by giving up early.
        wait_s = min(MAJORITY_US / 1e6, self._timeout_s / 2) if allow_stale else self._timeout_s
        with trio.move_on_after(wait_s), suppress(Unavailable):
            await self._read(Range(b"\0", count_only=True), 0)
            stale = False
        return await save_parts(self._snapshot(stale), path, allow_stale)

    async def serve_etcd(
        self, address: str | int, *, tls: Tls | bool = True, advertise: str = ""
    ) -> str:
        """Serve etcd's API, as gRPC and JSON, until this store is closed. Return the URL.

        Only a member can do this (`quorate.store.open`), and it needs the extra `etcd`
        (docs/start/install.md).

        - `address` is host:port, or a port on this machine's loopback interface. Other addresses
          need TLS, and their clients a certificate or a user, unless the store was opened with
          `unsafe_open`.
        - `tls` is True for the member's own certificates, if it has any, False for none, or a `Tls`
          with other certificates.
        - `advertise` is the URL that the list of members gives to clients, if they do not reach
          this member at `address` (containers, proxies).
        """
        raise TypeError(
            "only a member serves etcd's API: call this on a store from `quorate.store.open`"
        )

    async def serve_metrics(self, address: str | int) -> str:
        """Serve `/metrics` and the health probes, without TLS, and return the URL. As for
        `serve_etcd`, a port alone means loopback, and only a member with the extra can do this."""
        raise TypeError("only a member has metrics: call this on a store from `quorate.store.open`")

    # --- members

    @abstractmethod
    async def members(self) -> list[MemberStatus]:
        """List all members, as the answering member sees them. This needs no majority."""

    async def add_member(self, address: str) -> None:
        """Add a member at this address. Then open it with an empty directory, and the other members
        as `peers`.

        It becomes a voter once it has caught up.
        """
        await self._write(AddMember(normal(address)))

    async def remove_member(self, address: str) -> None:
        """Remove a member, whether or not it is running, and return once it is no longer a voter.

        Raises Unavailable if the remaining members would have no reachable majority.
        """
        await self._remove(address, replace=False)

    async def replace_member(self, address: str) -> None:
        """Replace a member whose directory is lost by a new one at the same address."""
        await self._remove(address, replace=True)

    async def update_member(self, address: str, new_address: str) -> None:
        """Change a member's address, whether or not it is running. Then open its directory at the
        new address."""
        moved = member_at(await self.members(), address)
        await self._write(UpdateMember(moved.node, normal(new_address)))

    async def _remove(self, address: str, replace: bool) -> None:
        members = await self.members()
        gone = member_at(members, address)
        check_removal(members, gone)
        await self._write(RemoveMember(gone.node, replace))
        deadline = trio.current_time() + self._timeout_s
        try:
            while any(member.node == gone.node for member in await self.members()):
                if trio.current_time() > deadline:
                    raise Unavailable("it is still a voter: keep it running")
                await trio.sleep(VOTE_CHECK_S)
        except Unavailable as error:
            raise OutcomeUnknown(f"the removal of {address} has begun, but {error}") from None

    # --- for subclasses

    _timeout_s: float
    nursery: trio.Nursery
    """For background tasks; cancelled when the store is closed."""

    @abstractmethod
    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        """Read a range, and return the revision and `[rows, more, count]`.

        `max_age_ms` is the staleness that the caller accepts: 0 for none, and None for any.
        """

    @trio.lowlevel.enable_ki_protection  # Ctrl-C waits for the checkpoint, and spares the member.
    async def _write(self, operation: Operation) -> tuple[int, Any]:
        """Apply a write, and return the revision and the operation's answer."""
        self._calls.check_open()
        call = AwaitedCall()
        self._submit(operation, call)
        maybe = True
        try:
            told = await self._calls.wait(call)
        finally:
            if not call.told:
                maybe = self._give_up(call)
        if told:
            revision, value = call.value
            return revision, value
        if maybe:
            raise OutcomeUnknown(self._late("the write was sent, and may still be applied"))
        raise Unavailable(self._late("nothing was written"))

    @cached_property
    def _releases(self) -> Releases:
        return Releases()

    def _keeping(self, ttl: int) -> AbstractContextManager[object]:
        """Return a context manager that is entered while a lease with this `ttl` is kept alive."""
        return nullcontext()

    def _has_space_for_watch(self) -> bool:
        """Return whether one more watch would leave enough capacity for other requests."""
        return True

    def end(self) -> None:
        """Fail all pending and future calls with Closed, because the store's `async with` block has
        ended."""
        self._calls.end(Closed("this store was closed: its `async with` block has ended"))
        self._end_views()

    def fail(self, error: Closed) -> None:
        """Fail all pending and future calls with `error`, because a background task of the store
        has failed."""
        log.error("the store has ended", reason=str(error), exc_info=error.__cause__)
        self.failure = error
        self._calls.end(error)
        self._end_views()

    def _end_views(self) -> None:
        for end in self._on_end:
            end()

    @cached_property
    def _on_end(self) -> set[Callable[[], None]]:
        """Return the functions that end the open views."""
        return set()

    failure: Closed | None = None
    """What closed the store; None while it is open, and after a normal close."""
    _calls: AwaitedCalls

    @abstractmethod
    def _submit(self, operation: Operation, call: AwaitedCall) -> None:
        """Apply a write exactly once, and answer `call` with the revision and the result. Raises
        Refused if the write is invalid."""

    @abstractmethod
    def _give_up(self, call: AwaitedCall) -> bool:
        """Stop waiting for a write. Returns True if it may have been applied, or may still be."""

    @abstractmethod
    def _next_write_is_barrier(self) -> bool:
        """Return whether no write with an unknown outcome can be applied after the next write."""

    @abstractmethod
    def _late(self, what: str) -> str:
        """Build the error message for a timeout, with the reasons that are known."""

    @abstractmethod
    def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AbstractAsyncContextManager[Events]:
        """Watch a range for changes after revision `after`; `watch` has the details."""

    @abstractmethod
    async def _keep_alive(self, lease: int) -> int:
        """Renew a lease, and return its remaining milliseconds, or GONE if it does not exist."""

    @abstractmethod
    async def _leases(self, after: int) -> list[list[int]]:
        """List leases with ids above `after`, as `Lessor.leases` does."""

    @abstractmethod
    def _snapshot(self, stale: bool) -> AsyncGenerator[bytes]:
        """Yield the parts of a snapshot. Unless it is `stale`, it includes all writes that were
        acknowledged before."""


def member_at(members: Sequence[MemberStatus], address: str) -> MemberStatus:
    """Find the member at an address, or raise NotAMember. The text is first looked up as given,
    because an earlier release may have listed an invalid address."""
    listed = {member.address: member for member in members}
    as_given = arguments.text("an address", address).replace("[", "").replace("]", "")
    found = listed.get(as_given) or listed.get(normal(address))
    if found is None:
        raise NotAMember(f"there is no member at {address}")
    return found


def _readable(key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """Validate a range of keys for reading, and return it. Raises Refused."""
    if not key or len(key) + len(end or b"") > KEY_BYTES_MAX // 2:  # the others are, for sure
        refuse_invalid(Range(key, end))
    return key, end


def _unless_none(name: str, number: int | None) -> int:
    return 0 if number is None else arguments.whole(name, number)


def _flag_unless_none(name: str, flag: bool | None) -> bool:
    return flag is not None and arguments.flag(name, flag)


def _lock_name(name: str) -> str:
    _readable(*oldest(arguments.text("name", name).encode())[:2])
    return name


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
