"""`Store`, the key-value store's API on trio. One subclass is a member in this process, and another
a client."""

import os
from abc import abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import (
    AbstractContextManager,
    nullcontext,
    suppress,
)
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import trio

from metadata.store import arguments
from metadata.store.errors import (
    Closed,
    NotAMember,
    OutcomeUnknown,
    Unavailable,
)
from metadata.store.host.auth import AuthMethods
from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from metadata.store.host.namespaces import Namespace
from metadata.store.host.queues import KeyWatches
from metadata.store.host.releases import Releases
from metadata.store.host.snapshot_files import save_parts
from metadata.store.member_checks import check_removal
from metadata.store.operations import (
    MAJORITY_US,
    AddMember,
    Compact,
    Operation,
    Put,
    Range,
    RemoveMember,
    UpdateMember,
)
from metadata.store.tls import Tls
from metadata.store.values import (
    MemberStatus,
    Saved,
    Status,
)
from raftlog.addresses import normal
from raftlog.logs import get_logger

log = get_logger()

VOTE_CHECK_S: Final = 0.05


class Store(Namespace, AuthMethods):
    """A replicated, linearizable key-value store, from `quorate.store.open` or `connect`.

    Every call has a timeout, after which it raises Unavailable (nothing was changed) or
    OutcomeUnknown (a write may have been applied). Cancelling a write does not undo it. A read sees
    all writes that any member acknowledged before it, unless `max_age` accepts stale data.

    Any call can also raise Closed, and InvalidRequest for invalid arguments. With users, it can
    raise LoginRequired, LoginFailed and PermissionDenied.
    """

    # --- the store as a whole

    async def compact(self, revision: int) -> None:
        """Delete the history before `revision`. Old history is also compacted automatically.

        Raises Compacted, FutureRevision, Unavailable and OutcomeUnknown.
        """
        await self._write(Compact(revision))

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

    @property
    def _root(self) -> Store:
        return self

    def _change(self, operation: Operation) -> Awaitable[tuple[int, Any]]:
        if type(operation) is Put:
            return self._write(operation)
        return self._releases.write(self._write, operation)

    @cached_property
    def _key_watches(self) -> KeyWatches:
        return KeyWatches(self)

    @cached_property
    def _failed_grants(self) -> set[int]:
        """Return the leases that locks have failed to acquire, and that are not revoked yet."""
        return set()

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

    def _submit_with_next(self, operation: Operation, call: AwaitedCall) -> None:
        """Like `_submit`, for a write that is to share a log entry with one that follows at
        once."""
        self._submit(operation, call)

    @abstractmethod
    def _run_pass(self, handle: Callable[[memoryview], Any]) -> None:
        """Call `handle` like the input of a socket, so that its requests are sent at once."""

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
