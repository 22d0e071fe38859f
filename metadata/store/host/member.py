"""The implementation of `Store` that needs no connection to a member."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from types import ModuleType
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from metadata.store.auth.changes import MEMBER
from metadata.store.errors import Closed, Unavailable
from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from metadata.store.host.events import Events
from metadata.store.host.protection import Protection
from metadata.store.host.store import Store
from metadata.store.member import StoreMember
from metadata.store.operations import Operation, Range
from metadata.store.stale_snapshots import parts_of_replica
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.ranges import select
from metadata.store.state.rows import Row
from metadata.store.state.transactions import read
from metadata.store.tls import Tls
from metadata.store.values import MemberStatus, Status
from metadata.store.watchers import Changes, Watcher, check_watchable
from raftlog.addresses import join, split
from raftlog.engine.callbacks import changes_of
from raftlog.errors import CannotSave, Misconfigured
from raftlog.host import RaftHost
from raftlog.host.reactor import Wake
from raftlog.seams import Reactor

RETRY_S: Final = 0.05


def _etcd(what: str) -> ModuleType:
    try:
        import metadata.store.host.etcd
    except ModuleNotFoundError as error:
        raise Misconfigured(
            f"{what} needs the extra `etcd` ({error}): "
            "pip install h11 hpack msgspec protobuf (docs/start/install.md)"
        ) from error
    return metadata.store.host.etcd


def _as_bound(address: str | int, url: str) -> str:
    """Return `address` with the port of `url`, if it has left the choice to the system."""
    host, port = split(f":{address}" if isinstance(address, int) else address, to_bind=True)
    return join(host, port or urlsplit(url).port or 0)


class LocalStore(Store):
    """A store whose member runs in this process, from `quorate.store.open`."""

    def __init__(
        self,
        member: StoreMember,
        reactor: Reactor,
        nursery: trio.Nursery,
        timeout_s: float,
        host: RaftHost | None = None,
        protection: Protection | None = None,
    ) -> None:
        """`host` and `protection` are needed for `serve_etcd`."""
        self.member = member
        self._changes = changes_of(member.reactor)
        """Encloses each call into the member, because these run in the program's own tasks."""
        self._host = host
        self._protection = protection or Protection()
        self.nursery = nursery
        self._timeout_s = timeout_s
        self._calls = AwaitedCalls(reactor, int(timeout_s * 1e6))
        self._member_tasks = nursery
        """For tasks that end when the member stops, unlike those of leases and views."""
        self._ports: list[Callable[[], Awaitable[str]]] = []
        """Each opens a port of `serve_etcd` or `serve_metrics` again."""
        self._watches: set[Wake] = set()
        self._on_failure: Callable[[Closed], object] | None = None

    async def _attach(self, member: StoreMember, host: RaftHost, tasks: trio.Nursery) -> None:
        """Serve calls, ports and watches with a member that has just opened the directory."""
        self.member, self._host, self._member_tasks = member, host, tasks
        self._changes = changes_of(member.reactor)
        for open_port in self._ports:
            await open_port()
        self._calls.resume(member.reactor)
        for woken in self._watches:
            woken.set()

    def _forget_keys(self) -> None:
        """Free the keys of a member that has stopped, so that they are not in memory twice."""
        self.member.machine.keys = Keyspace()

    def fail(self, error: Closed) -> None:
        super().fail(error)
        on_failure, self._on_failure = self._on_failure, None
        if on_failure is not None:
            on_failure(error)

    async def members(self) -> list[MemberStatus]:
        await self._checkpoint()
        return self.member.membership.status()

    async def serve_etcd(
        self, address: str | int, *, tls: Tls | bool = True, advertise: str = ""
    ) -> str:
        self._calls.check_open()
        open_port = partial(self._open_port, _etcd("etcd's API").start)
        options = self._protection, tls, advertise
        url = await open_port(address, *options)
        bound = address if advertise else _as_bound(address, url)
        self._ports.append(partial(open_port, bound, *options))
        return url

    async def serve_metrics(self, address: str | int) -> str:
        self._calls.check_open()
        open_port = partial(self._open_port, _etcd("a port for metrics").start_metrics)
        url = await open_port(address)
        self._ports.append(partial(open_port, _as_bound(address, url)))
        return url

    async def _open_port(self, start: Callable[..., Awaitable[str]], *arguments: object) -> str:
        return await start(self._member_tasks, self.member, self._host, *arguments)

    def _fresh(self, max_age_ms: int | None) -> Awaitable[None]:
        fresh = self.member.reads.need_not_ask(max_age_ms)
        return self._checkpoint() if fresh else self._current()

    async def _get(self, key: bytes, revision: int, max_age_ms: int | None) -> Row | None:
        if revision:
            return await super()._get(key, revision, max_age_ms)
        await self._fresh(max_age_ms)
        machine = self.member.machine
        while machine.busy:
            await self._current()
        machine.keys.operations.ranges += 1
        return machine.keys.get(key)

    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        await self._fresh(max_age_ms)
        while self.member.machine.busy:
            await self._current()
        keys = self.member.machine.keys
        if wanted.revision:
            keys.check(wanted.revision)
        if wanted.end is None:
            return keys.revision, read(keys, wanted)
        revision, steps = keys.revision, select(keys, wanted)
        while True:
            try:
                next(steps)
            except StopIteration as stop:
                return revision, stop.value
            await trio.lowlevel.checkpoint()

    async def _checkpoint(self) -> None:
        """Yield to trio, and raise if the store is closed. Call this before answering from the
        member's own state, which is stale once the store is closed."""
        if self._calls.pause is None:
            await trio.lowlevel.checkpoint()
        self._calls.check_open()

    @trio.lowlevel.enable_ki_protection
    async def _current(self) -> None:
        self._calls.check_open()
        call = AwaitedCall()
        with self._changes:
            self.member.reads.confirm(call)
        told = False
        try:
            told = await self._calls.wait(call)
        finally:
            if not told:
                with self._changes:
                    self.member.reads.forget(call)
        if not told:
            raise Unavailable(self._late("the read was not confirmed"))

    def _submit(self, operation: Operation, call: AwaitedCall) -> None:
        with self._changes:
            self.member.write(operation, call)

    def _run_pass(self, handle: Callable[[memoryview], Any]) -> None:
        mesh = None if self._host is None else self._host.mesh
        if mesh is None or self._member_tasks.cancel_scope.cancel_called:
            handle(memoryview(b""))  # The callbacks of a member that has stopped must not run.
        else:
            mesh.run_pass(handle, memoryview(b""))

    def _give_up(self, call: AwaitedCall) -> bool:
        with self._changes:
            return self.member.session.give_up(call)

    def _next_write_is_barrier(self) -> bool:
        return self.member.session.next_write_is_barrier()

    def _late(self, what: str) -> str:
        if self._calls.outage:
            return f"{what}; {self._calls.outage}"
        leader = self.member.replica.state.leader
        why = "there is no leader: is a majority of the members running and connected?"
        if leader is not None:
            why = f"member {leader.node} is the leader, but did not respond"
        if self.member.reads.is_catching_up():
            why = f"this member has not caught up since its start, and {why}"
        return f"no response within {self._timeout_s:g} s: {what}; {why}"

    async def status(self) -> Status:
        await self._checkpoint()
        return self.member.status()

    async def _snapshot(self, stale: bool) -> AsyncGenerator[bytes]:
        self._calls.check_open()
        member = self.member
        if not stale:
            await self._current()
        try:
            for part in parts_of_replica(member.replica) if stale else member.machine.snapshot():
                yield part
                await self._checkpoint()
                if member is not self.member:
                    raise Unavailable("the member has restarted during the snapshot")
        except CannotSave as error:
            raise Unavailable(str(error)) from error

    async def _describe(self, what: int, name: str) -> Any:
        await self._current()
        return self.member.machine.permissions.describe(MEMBER, what, name)

    async def _leases(self, after: int) -> list[list[int]]:
        ask = partial(self.member.lessor.leases, after)
        return list(await self._ask_leader(ask, "the leases were not listed"))

    async def _keep_alive(self, lease: int) -> int:
        ask = partial(self.member.lessor.keep_alive, lease)
        return int(await self._ask_leader(ask, f"lease {lease} was not kept alive"))

    async def _ask_leader(self, ask: Callable[[AwaitedCall], None], failure: str) -> Any:
        """Send a request about leases to the leader, and retry it through an election, as a client
        does."""
        with trio.move_on_after(self._timeout_s):
            while True:
                self._calls.check_open()
                call = AwaitedCall()
                with self._changes:
                    ask(call)
                if await self._calls.wait(call) and call.value is not None:
                    return call.value
                await trio.sleep(RETRY_S)
        raise Unavailable(self._late(failure))

    @asynccontextmanager
    async def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AsyncIterator[Events]:
        self._calls.check_open()
        if after is None:
            await self._current()
            after = self.member.machine.keys.revision
        elif after > self.member.machine.keys.revision:  # This member may only lag.
            await self._current()
            check_watchable(after, self.member.machine.keys.revision)
        woken, member, seen = Wake(), self.member, after

        def add() -> Watcher:
            with self._changes:
                added = member.watchers.add(key, end, seen, woken.set)
                member.watchers.report_progress(added)
            return added

        watcher = add()

        async def fetch() -> tuple[int, list[Changes]]:
            nonlocal member, watcher, seen
            await woken.wait()
            if self._calls.outage:
                return seen, []
            if member is not self.member:
                member = self.member
                watcher = add()
            found = watcher.take()
            seen = watcher.seen
            return seen, found

        self._watches.add(woken)
        try:
            yield Events(fetch, after, woken.set)
        finally:
            self._watches.remove(woken)
            with self._changes:
                member.watchers.remove(watcher)
