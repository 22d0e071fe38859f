"""`Store`: the API on trio. Subclasses implement it for a local member and for a client."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    nullcontext,
)
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import trio

from metadata.host.auth import AuthMethods
from metadata.host.blocks import async_block
from metadata.host.calls import AwaitedCall, AwaitedCalls
from metadata.host.events import Events
from metadata.host.leases import Lease, keep, new_id
from metadata.host.locks import Held, Leadership, elect, lock
from metadata.host.releases import Releases
from metadata.host.snapshots import save_parts
from metadata.host.views import View, view_of
from metadata.store import arguments
from metadata.store.errors import (
    Closed,
    InvalidRequest,
    LeaseNotFound,
    NotAMember,
    OutcomeUnknown,
    Unavailable,
)
from metadata.store.lessor import GONE, LISTED_MAX
from metadata.store.locks import oldest
from metadata.store.membership import check_removal
from metadata.store.operations import (
    KEY_BYTES_MAX,
    KINDS,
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
from metadata.store.stale_snapshots import MAJORITY_US
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.rows import LEASE, Row
from metadata.store.tls import Tls
from metadata.store.values import (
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
    span,
)
from raftlog.addresses import normal
from raftlog.cbor_schema import shown
from raftlog.logs import get_logger

log = get_logger()

VOTE_CHECK_S: Final = 0.05


class Store(AuthMethods):
    """A replicated, linearizable key-value store.

    Every call has a time-out, after which it raises Unavailable (nothing was changed) or
    OutcomeUnknown (a write may have been applied). Cancelling a write does not undo it. Reads see
    all writes that any member acknowledged before, unless `max_age` accepts stale data.
    """

    # --- keys

    async def get(self, key: Key, *, revision: int = 0, max_age: float = 0) -> KeyValue | None:
        """Read a key, now or at a past revision; None if it does not exist.

        `max_age`: accept an answer that is stale by so many seconds; math.inf reads from one member
        only, once that has caught up after its start.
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
        """Read keys in order: those with a prefix, from `start` to before `end`, or all; see
        `get`."""
        wanted = Range(
            *_readable(*span(None, prefix, start, end)),
            limit=_unless_none("limit", limit),
            revision=_unless_none("revision", revision),
            keys_only=_flag_unless_none("keys_only", keys_only),
        )
        current, (rows, _, _) = await self._read(wanted, _in_ms(max_age))
        found = KeyValues(map(KeyValue._make, rows))
        found.revision = wanted.revision or current
        return found

    async def count(
        self,
        *,
        prefix: Key | None = None,
        start: Key | None = None,
        end: Key | None = None,
        revision: int = 0,
    ) -> int:
        """The number of keys that `range` would return."""
        low, high = _readable(*span(None, prefix, start, end))
        wanted = Range(low, high, 0, _unless_none("revision", revision), count_only=True)
        _, (_, _, count) = await self._read(wanted, 0)
        return int(count)

    async def put(self, key: Key, value: Key, *, lease: LeaseOrId = 0) -> int:
        """Write a key, attached to `lease` if given; returns the revision of the write."""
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
        """Delete a key, or all with a prefix, or from `start` to before `end`; returns their
        number. An empty `end` is refused: leave it out for all keys from `start` on."""
        if (key, prefix, start, end) == (None, None, None, None):
            raise TypeError("give the keys to delete: a key, a prefix, or start and end")
        low, high = span(key, prefix, start, end)
        if end is not None and not high:
            raise InvalidRequest("end is empty: leave it out to delete all keys from start on")
        _, answer = await self._releases.write(self._write, Delete(low, high))
        return int(answer[0])

    async def txn(
        self,
        when: Sequence[Compare] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
    ) -> TxnResult:
        """Apply `then` if all conditions are true, else `otherwise`, as one revision."""
        txn = Txn(
            arguments.listed("when", when, Compare, "conditions"),
            arguments.listed("then", then, KINDS, "operations"),
            arguments.listed("otherwise", otherwise, KINDS, "operations"),
        )
        revision, (succeeded, answers) = await self._releases.write(self._write, txn)
        done = txn.then if succeeded else txn.otherwise
        results = [_result(*pair, revision) for pair in zip(done, answers, strict=True)]
        return TxnResult(succeeded, results, revision)

    async def compact(self, revision: int) -> None:
        """Delete the history before `revision`. Old history is also compacted automatically."""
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

        Yields every change after revision `after` exactly once; without it, only new changes. To
        continue after an interruption, watch again after `events.revision`. If the history does not
        go back that far, Compacted has the oldest possible revision. A revision that the store has
        not reached raises FutureRevision.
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
        """A local copy of the keys with a prefix, which is kept current while the block runs.

        It outlasts outages and compactions, and `is_stale` while it may lack a write that is older
        than `max_age` seconds.
        """
        if (seconds := arguments.number("max_age", max_age)) <= 0:
            raise InvalidRequest(f"max_age is a number of seconds above 0, not {seconds}")
        return view_of(self, Range(*_readable(*span(None, as_bytes(prefix), None, None))), seconds)

    # --- leases, locks and elections

    @async_block
    def lease(self, ttl: int) -> AbstractAsyncContextManager[Lease]:
        """Grant a lease of `ttl` seconds, and keep it alive while the block runs. Its keys end with
        it.

        The block is cancelled, and LeaseLost raised, when the lease can no longer be proven.
        """
        return keep(self, _ttl(ttl))

    @async_block
    def lock(
        self, name: str, *, ttl: int = 10, wait: float | None = None
    ) -> AbstractAsyncContextManager[Held]:
        """Acquire a lock, and hold it while the block runs. It can be lost like a `lease`, and by
        the deletion of its key.

        It uses keys below `name`/, so the name must not be a prefix of other keys.

        Raises Locked if another process still holds it after `wait` seconds; 0: do not wait.
        A lock is not re-entrant: its holder would wait for itself.
        """
        return lock(self, _lock_name(name), _ttl(ttl), arguments.wait_s("wait", wait))

    @async_block
    def elect(
        self, name: str, value: Key = b"", *, ttl: int = 10, wait: float | None = None
    ) -> AbstractAsyncContextManager[Leadership]:
        """Wait to become the leader of `name`, and lead while the block runs; like `lock`."""
        return elect(
            self, _lock_name(name), as_bytes(value), _ttl(ttl), arguments.wait_s("wait", wait)
        )

    async def leader(self, name: str) -> KeyValue | None:
        """The leader of `name`, or the holder of that lock: its key, with the value given to
        `elect`."""
        _, (found, _, _) = await self._read(oldest(_lock_name(name).encode()), 0)
        return KeyValue(*found[0]) if found and found[0][LEASE] else None

    async def grant(self, ttl: int) -> int:
        """Grant a lease without keeping it alive, for leases that outlive this store; returns its
        id."""
        lease = new_id()
        await self._write(Grant(lease, _ttl(ttl)))
        return lease

    async def keep_alive(self, lease: LeaseOrId) -> float:
        """Renew a lease for its full time; returns the seconds. Raises LeaseNotFound."""
        lease = arguments.lease_id(lease)
        left_ms = await self._keep_alive(lease)
        if left_ms == GONE:
            raise LeaseNotFound(f"there is no lease {lease}: did it expire?")
        return left_ms / 1000

    async def revoke(self, lease: LeaseOrId) -> None:
        """Revoke a lease, and delete its keys. Raises LeaseNotFound."""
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
        """The status of the member that answers."""

    async def save(self, file: str | os.PathLike[str]) -> Saved:
        """Save the current state to a file, for `metadata.restore`; returns its size in bytes.

        Without a majority, this saves what one member has, and the result's `stale` is True.
        """
        path, stale = Path(arguments.path("file", file)), True
        with trio.move_on_after(min(MAJORITY_US / 1e6, self._timeout_s / 2)):
            await self._read(Range(b"\0", count_only=True), 0)
            stale = False
        return await save_parts(self._snapshot(stale), path)

    async def serve_etcd(
        self, address: str | int, *, tls: Tls | bool = True, advertise: str = ""
    ) -> str:
        """Serve etcd's API, gRPC and JSON, until this store is closed; returns the URL.

        `address` is host:port, or a port on this machine's loopback interface. `tls` is True for
        that of the member, if it has any; False for none; or other certificates. Only members can
        do this (`metadata.open`), and it needs the extra `etcd` (docs/start/install.md).

        `advertise` is the URL that the list of members gives to clients, if they do not reach this
        member at `address` (containers, proxies).
        """
        raise TypeError("only a member serves etcd's API: call this on a store of `metadata.open`")

    async def serve_metrics(self, address: str | int) -> str:
        """Serve only `/metrics` and the health probes, without TLS; otherwise like `serve_etcd`."""
        raise TypeError("only a member has metrics: call this on a store of `metadata.open`")

    # --- members

    @abstractmethod
    async def members(self) -> list[MemberStatus]:
        """List all members, as the answering one sees them. This needs no majority."""

    async def add_member(self, address: str) -> None:
        """Add a new member: open it with an empty directory and the others as `peers`.

        It becomes a voter once it has caught up.
        """
        await self._write(AddMember(normal(address)))

    async def remove_member(self, address: str) -> None:
        """Remove a member, running or not; returns once it is no longer a voter.

        Raises Unavailable if the remaining members would have no reachable majority.
        """
        await self._remove(address, replace=False)

    async def replace_member(self, address: str) -> None:
        """Replace a member whose directory is lost by a new one at the same address."""
        await self._remove(address, replace=True)

    async def update_member(self, address: str, new_address: str) -> None:
        """Give a member another address, running or not. Then open its directory at that one."""
        moved = member_at(await self.members(), address)
        await self._write(UpdateMember(moved.node, normal(new_address)))

    async def _remove(self, address: str, replace: bool) -> None:
        members = await self.members()
        gone = member_at(members, address)
        check_removal(members, gone)
        await self._write(RemoveMember(gone.node, replace))
        deadline = trio.current_time() + self._timeout_s
        while any(member.node == gone.node for member in await self.members()):
            if trio.current_time() > deadline:
                raise OutcomeUnknown(f"{address} is removed, but still a voter: keep it running")
            await trio.sleep(VOTE_CHECK_S)

    # --- for subclasses

    _timeout_s: float
    nursery: trio.Nursery
    """For background tasks; cancelled when the store is closed."""

    @abstractmethod
    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        """Read a range: the revision; the rows, whether there are more, and their total number.

        `max_age_ms` is as in `Reads.need_not_ask`.
        """

    async def _write(self, operation: Operation) -> tuple[int, Any]:
        """Apply a write; returns the revision, and the operation's answer."""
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
        """For the time in which a lease is kept alive."""
        return nullcontext()

    def _has_space_for_watch(self) -> bool:
        """Whether one more watch would leave enough space for other requests."""
        return True

    def end(self) -> None:
        """End all calls: the `async with` block has ended."""
        self._calls.end(Closed("this store was closed: its `async with` block has ended"))

    def fail(self, error: Closed) -> None:
        """End all calls with `error`: a task of the store has failed."""
        log.error("the store has ended", reason=str(error), exc_info=error.__cause__)
        self.failure = error
        self._calls.end(error)

    failure: Closed | None = None
    """What has ended the store, other than the end of its block."""
    _calls: AwaitedCalls

    @abstractmethod
    def _submit(self, operation: Operation, call: AwaitedCall) -> None:
        """Apply a write exactly once, and answer `call` with the revision and the result. Raises
        Refused for one that is invalid."""

    @abstractmethod
    def _give_up(self, call: AwaitedCall) -> bool:
        """Stop waiting for a write. Returns True if it may have been applied, or may still be."""

    @abstractmethod
    def _late(self, what: str) -> str:
        """The message of a time-out, with the known reasons."""

    @abstractmethod
    def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AbstractAsyncContextManager[Events]:
        """Watch a range for changes after revision `after`; `watch` has the details."""

    @abstractmethod
    async def _keep_alive(self, lease: int) -> int:
        """Renew a lease; returns its remaining milliseconds, or GONE."""

    @abstractmethod
    async def _leases(self, after: int) -> list[list[int]]:
        """List leases with ids above `after`, as `Lessor.leases` does."""

    @abstractmethod
    def _snapshot(self, stale: bool) -> AsyncGenerator[bytes, None]:
        """The parts of a snapshot. Unless `stale`, it includes all writes acknowledged before."""


def member_at(members: Sequence[MemberStatus], address: str) -> MemberStatus:
    """An earlier release may have listed a member at a text that is no address."""
    listed = {member.address: member for member in members}
    as_given = arguments.text("an address", address).replace("[", "").replace("]", "")
    found = listed.get(as_given) or listed.get(normal(address))
    if found is None:
        raise NotAMember(f"there is no member at {address}")
    return found


def _readable(key: bytes, end: bytes | None) -> tuple[bytes, bytes | None]:
    """A range, if it is valid. Raises Refused."""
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
            f"ttl is a whole number of seconds from 1 to {TTL_SECONDS_MAX}, not {shown(ttl)}"
        )
    return seconds


def _in_ms(max_age: float) -> int | None:
    if type(max_age) is int and not max_age:
        return 0
    if (seconds := arguments.number("max_age", max_age)) < 0:
        raise InvalidRequest(f"max_age is a number of seconds from 0 on, not {seconds}")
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
