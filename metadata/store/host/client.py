"""The client of a running store: `async with quorate.store.connect("host:port") as store`.

The client connects to any member. When the connection breaks, it connects to the next member, and
repeats its unanswered requests. Writes keep their session and number, and watches resume from the
last revision that they have seen. The client also leaves a member that is silent, that knows no
leader, or that cannot serve while another one can (`stalls`).
"""

import socket
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any, Final

import trio

from metadata.rpc import INVALID_REQUEST, OPEN_CALLS_MAX, UNSUPPORTED, Rpc, RpcAnswer
from metadata.store import errors
from metadata.store.arguments import checked_timeout, text
from metadata.store.auth.client import ClientAuthentication
from metadata.store.auth.guests import REFUSED
from metadata.store.client_session import StoreSession
from metadata.store.errors import OutcomeUnknown, StoreError, Unavailable
from metadata.store.host.auth import checked_name, password_bytes
from metadata.store.host.background import background
from metadata.store.host.blocks import async_block, require_trio
from metadata.store.host.calls import AwaitedCall, AwaitedCalls
from metadata.store.host.client_connections import StoreConnections
from metadata.store.host.dialling import HEAD_START_S, Dialling
from metadata.store.host.events import Events
from metadata.store.host.protection import Protection
from metadata.store.host.stalls import MemberStall, find_serving_member
from metadata.store.host.store import Store
from metadata.store.large_answers import Assembly
from metadata.store.operations import WAIT_US, Operation, Range
from metadata.store.state.machine import Answer as Written
from metadata.store.state.machine import refuse_invalid
from metadata.store.tls import Tls
from metadata.store.values import MemberStatus, Status
from metadata.store.watchers import Changes, check_watchable
from raftlog.addresses import join, split
from raftlog.backoff import Backoff
from raftlog.host.connecting import Patience
from raftlog.host.reactor import TrioReactor
from raftlog.types import ReplicaId

TIMEOUT_S: Final = 10.0
RETRY_S: Final = 0.05
RETRY_MAX_S: Final = 1.0
REPLY_US: Final = WAIT_US + 1_000_000
LOOK_S: Final = 1.0
SILENT_S: Final = 2.0
"""The client leaves a member that does not answer for this long, and connects to another."""
STALLED_S: Final = 2.0
"""The client looks for a better member when its own has responded for this long, but not served."""
SEARCH_S: Final = 5.0
"""Each other member gets at most this long to show that it serves."""
SHORT_LEASE_S: Final = 10
"""While the client keeps alive a lease with a TTL below this many seconds, it checks its connection
more often (LOOK_S), and leaves a member sooner (SILENT_S, STALLED_S). These times shrink in
proportion to the TTL."""
SILENT_FACTOR_MAX: Final = 32
"""The time that the client waits for a silent member before it reconnects (SILENT_S) can grow by up
to this factor. On a slow link, the answer may be stuck behind a large request or response, which a
reconnect would only repeat."""
PARTS_MAX: Final = 8
"""An answer that is too large for one message is fetched in parts. The client has at most this many
requests for such parts in flight, over all its answers."""
READS_MAX: Final = 3
"""A read is attempted this many times if connections break during its answer."""


class _Sender:
    """Sends a session's writes over the current connection, and again over the next."""

    def __init__(self, store: RemoteStore) -> None:
        self._store = store
        self._open: dict[tuple[int, int], int] = {}
        """How often each unanswered write was sent, by session id and sequence number."""

    def submit(
        self, key: tuple[int, int], write: bytes, on_answer: Callable[[Written, bool], None]
    ) -> None:
        self._open[key] = 0
        self._send(key, write, on_answer)

    def _send(
        self, key: tuple[int, int], write: bytes, on_answer: Callable[[Written, bool], None]
    ) -> None:
        def answered(reply: RpcAnswer) -> None:
            sent = self._open.get(key)
            if sent is None:
                return
            if reply.error is None:
                del self._open[key]
                answer, again = reply.value
                on_answer(answer, again or sent > 1)
            elif reply.error == REFUSED:
                del self._open[key]
                on_answer((0, reply.value, None), sent > 1)
            else:
                self._store.when_connected(lambda: self._send(key, write, on_answer))

        if key in self._open:
            self._open[key] += self._store.call("write", write, answered)

    def forget(self, key: tuple[int, int]) -> bool:
        return self._open.pop(key, 1) > 0


class RemoteStore(Store):
    """A client of members in other processes, from `quorate.store.connect`."""

    def __init__(
        self,
        addresses: Sequence[tuple[str, int]],
        reactor: TrioReactor,
        timeout_s: float,
        protection: Protection,
        credentials: tuple[str, bytes] | None = None,
    ) -> None:
        self._request = (
            self._send
            if credentials is None
            else ClientAuthentication(self._send, *credentials).call
        )
        self._credentials = credentials
        self._addresses = list(addresses)
        """In the order in which they are tried. The member that was reached last is at the end."""
        self._head_start_s = HEAD_START_S
        self._timeout_s = timeout_s
        self._reactor = reactor
        self._connections = StoreConnections(reactor.run_pass, protection)
        self._rpc = Rpc(reactor, ReplicaId(0, b""), self._connections.send)
        self._connections.rpc = self._rpc
        self._calls = AwaitedCalls(reactor, int(timeout_s * 1e6))
        self._session = StoreSession(_Sender(self), reactor.random)
        self.connection = 0
        """The number of the current connection, or 0 if there is none."""
        self.cluster_id: object = None
        """The store's id, as reported by the last member that was reached. A broker reports the id
        of its cluster."""
        self._waiting: list[Callable[[], None]] = []
        self._watches = 0
        self._ttls = Counter[int]()
        """The number of leases that the client keeps alive, by time-to-live."""
        self._saving = 0
        """The number of stale snapshots that are being read. Meanwhile, the client stays with a
        member that has no leader."""
        self._parts = trio.Semaphore(PARTS_MAX)
        self._downloads = 0
        """The number of snapshots and large answers that are being read, which a move would end."""
        self._silence = Patience(SILENT_FACTOR_MAX)
        self._status_s = 0.0
        """The quickest answer to `status` since the client last left a silent member."""
        self._has_retried = False
        """Whether a request has had to be repeated since the connection was last checked."""
        self._stall = MemberStall(self._send)
        self._is_searching = False
        self._connection_scope = trio.CancelScope()
        """Cancelling this scope ends the current connection."""
        self.problem = "no member could be reached yet"
        self.is_secret_wrong = False
        """True if the last attempt to connect failed, and a member refused the secret."""
        self.on_unreachable: Callable[[], None] = lambda: None
        """Called once per outage, when no address is reachable."""

    # --- connecting

    async def run(self, nursery: trio.Nursery) -> None:
        """Keep a connection to one of the members."""
        self.nursery = nursery
        patience, backoff, lost = Patience(), Backoff(RETRY_S, RETRY_MAX_S), False
        while True:
            head_start_s, self._head_start_s = self._head_start_s, HEAD_START_S
            with Dialling(
                self._connections, self._addresses, patience.factor, head_start_s
            ) as dialling:
                if reached := await dialling.first():
                    address, sock, hello = reached
                    patience.succeeded()
                    backoff.reset()
                    lost = self.is_secret_wrong = False
                    self._recognize(hello, join(*address))
                    self._addresses.sort(key=address.__eq__)  # Next time it is tried last.
                    await self._use(sock, join(*address))
                else:
                    patience.failed(dialling.quickest_failure_s)
                    self.problem, self.is_secret_wrong = dialling.problem, dialling.is_secret_wrong
                    if not lost and not dialling.is_forming:
                        self.on_unreachable()
                        lost = True
            await trio.sleep(min(backoff.next(), RETRY_MAX_S * self._haste()))

    def _recognize(self, hello: dict[str, Any], address: str) -> None:
        """Raise UnrelatedStore if the member belongs to a different store that was not restored,
        before any request is sent to it."""
        found = hello.get("cluster")
        is_other = found and self.cluster_id and found != self.cluster_id
        if is_other and not hello.get("restored"):
            raise errors.UnrelatedStore(
                f"{address} belongs to the store {found}, and this client was connected to "
                f"{self.cluster_id}: was that one wiped and created again, or is an address wrong?"
            )
        self.cluster_id = found or self.cluster_id

    @contextmanager
    def _keeping(self, ttl: int) -> Iterator[None]:
        self._ttls[ttl] += 1
        try:
            yield
        finally:
            self._ttls -= Counter([ttl])

    def _haste(self) -> float:
        """Return the factor, at most 1, by which the client shortens its timeouts while it holds
        short leases. That lets it fail over to another member before its shortest lease expires."""
        return min([SHORT_LEASE_S, *self._ttls]) / SHORT_LEASE_S

    def _has_space_for_watch(self) -> bool:
        return len(self._rpc) < OPEN_CALLS_MAX // 2

    async def _use(self, sock: socket.socket, address: str) -> None:
        async def run() -> None:
            await self._connections.run(sock, self._connected)
            self._leave(f"{address} ended the connection")

        self.problem = f"{address} is connected: is a majority of the members running?"
        async with trio.open_nursery() as nursery:
            self._connection_scope = nursery.cancel_scope
            nursery.start_soon(run)
            reason = ""
            while not reason:
                await trio.sleep(LOOK_S * self._haste())
                reason = await self._why_leave()
            self._leave(f"{address} {reason}")
        self.connection = 0

    def _leave(self, problem: str) -> None:
        self.problem = problem
        self._connection_scope.cancel()

    async def _why_leave(self) -> str:
        """Return why the client should connect to another member, or "" to stay.

        An open connection proves nothing: a frozen member keeps its connections, and so does one
        that is cut off from the others.
        """
        # A request that fails at once is hardly ever pending, however often it is repeated.
        is_waiting = self._has_retried or len(self._rpc) > self._stall.is_probing
        self._has_retried = False
        if not is_waiting:
            self._stall.reset()
            if 2 * self._status_s < SILENT_S:  # Otherwise find out whether it is still that slow.
                self._silence.succeeded()
                return ""
        may_move = is_waiting and len(self._addresses) > 1
        if may_move:
            self._stall.probe(STALLED_S * self._haste())

        asked_s = trio.current_time()
        answer = await self._ask_status()
        if answer is None or answer.error not in (None, REFUSED):
            return "no longer responds"
        status = Status(*answer.value) if answer.error is None else None
        self._stall.responded(asked_s, status.age_ms if status else None)
        # A short lease would start a search in an ordinary election. That is harmless, unless its
        # login keeps the members from checking the passwords of the clients that have to move.
        haste = self._haste() if self._credentials is None else 1
        if self._stall.duration_s >= STALLED_S * haste and not self._is_searching:
            self._is_searching = True
            self.nursery.start_soon(self._search)
        if status and status.leader is None and may_move and not self._saving:
            return "knows no leader: is a majority of the members running?"
        return ""

    async def _ask_status(self) -> RpcAnswer | None:
        """Return the member's answer to `status`, or None if the member is silent."""
        call, asked_s = AwaitedCall(), trio.current_time()
        self._send("status", None, call)  # which does not wait for authentication
        limit_s = SILENT_S * self._silence.factor
        haste = self._haste() if len(self._addresses) > 1 else 1
        # If all answers are slow, the client would otherwise leave one member after the other.
        # Only a move makes it more patient, so that it leaves a member that gets ever slower.
        patience_s = max(limit_s * haste, 2 * self._status_s)
        with trio.move_on_after(patience_s) as scope, suppress(StoreError):
            answer: RpcAnswer = await self.answer(call)
            took_s, has_moved = trio.current_time() - asked_s, self._silence.factor > 1
            self._status_s = took_s if has_moved else min(self._status_s, took_s)
            self._silence.succeeded()
            return answer
        if scope.cancelled_caught:
            self._silence.failed(limit_s)
        return None

    async def _search(self) -> None:
        """Move from a stalled member to one that serves, if there is one.

        This outlives the connection, because a client that leaves a member without a leader may
        reach the same one again and again, if that is the nearest.
        """
        since_s, began_s = self._stall.since_s, trio.current_time()
        limit_s = min(self._stall.duration_s / 2, SEARCH_S)
        better = await find_serving_member(
            self._connections, self._addresses[:-1], self.cluster_id, self._credentials, limit_s
        )
        search_s = trio.current_time() - began_s
        # After a pause of the whole store, all members answer at about the same time. So the
        # client's own gets another moment. If none serves, the next search can wait.
        await trio.sleep(LOOK_S * self._haste() / 2 if better else limit_s)
        self._is_searching = False

        is_still_stalled = since_s is not None and self._stall.since_s == since_s
        stalled = self._addresses[-1]
        if better and better != stalled and is_still_stalled and not self._downloads:
            self._stall.reset()
            self._addresses.sort(key=better.__ne__)  # It is tried first.
            self._head_start_s += search_s  # A nearer member must not overtake it.
            self._leave(f"{join(*stalled)} responds, but cannot serve, unlike {join(*better)}")

    @contextmanager
    def _downloading(self) -> Iterator[None]:
        self._downloads += 1
        try:
            yield
        finally:
            self._downloads -= 1

    def _connected(self, number: int) -> None:
        self.connection = number
        self.call("in_parts", None, lambda answer: None)  # Members of 0.13.0 need this.
        if self._stall.since_s is not None:
            self._stall.probe(0)  # The stall ends if this member serves.
        waiting, self._waiting = self._waiting, []
        for callback in waiting:
            callback()

    def when_connected(self, callback: Callable[[], None]) -> None:
        """Call back once connected, or soon if there is a connection."""
        if self.connection:
            self._has_retried = True
            later_us = self._reactor.now_us() + int(RETRY_S * 1e6)
            self._reactor.call_at(later_us, callback)
        else:
            self._waiting.append(callback)

    def call(self, operation: str, arguments: Any, on_answer: Callable[[RpcAnswer], None]) -> bool:
        """Send a request to the connected member. Without a connection, return False, and pass an
        error to `on_answer`."""
        connected = bool(self.connection)
        self._request(operation, arguments, on_answer)
        return connected

    def _send(self, operation: str, arguments: Any, on_answer: Callable[[RpcAnswer], None]) -> None:
        if self.connection:
            self._rpc.call(self.connection, operation, arguments, on_answer, REPLY_US)
        else:
            on_answer(RpcAnswer(error="UNREACHABLE", message=self.problem))

    async def ask(self, operation: str, arguments: Any) -> Any:
        """Send an idempotent request, with retries until there is an answer."""
        return await self.answer(self.question(operation, arguments))

    def question(self, operation: str, arguments: Any, *, once: bool = False) -> AwaitedCall:
        """Send a request, and return the call to pass to `answer`. Unless `once` is set, the
        request is retried, also on new connections, while the caller waits."""
        call = AwaitedCall()

        def answered(answer: RpcAnswer) -> None:
            if answer.error is None:
                call(answer.value)
            elif answer.error == REFUSED:
                call(error=errors.decode(answer.value))
            elif answer.error == UNSUPPORTED:
                call(error=errors.InvalidRequest(f"{answer.message}: upgrade the member"))
            elif answer.error == INVALID_REQUEST:
                call(error=errors.InvalidRequest(answer.message))
            elif once:
                call(error=Unavailable(answer.message))
            elif not call.ended:
                self.when_connected(lambda: self._again(call, operation, arguments, answered))

        self.call(operation, arguments, answered)
        return call

    async def answer(self, call: AwaitedCall) -> Any:
        """Wait for the answer to a request that was sent with `question`, and return it. Raises
        Unavailable on a timeout. After a cancellation or a timeout, the same call can be awaited
        again."""
        if not await self._calls.wait(call):
            raise Unavailable(self._late("the request was not sent, or not answered"))
        return call.value

    def _again(
        self,
        call: AwaitedCall,
        operation: str,
        arguments: Any,
        answered: Callable[[RpcAnswer], None],
    ) -> None:
        if not call.ended:
            self.call(operation, arguments, answered)

    # --- Store

    async def members(self) -> list[MemberStatus]:
        return [MemberStatus(*member) for member in await self.ask("members", None)]

    async def _read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, list[Any]]:
        revision, (rows, more, count) = await self._ask_read(wanted, max_age_ms)
        if more and len(rows) != wanted.limit:
            raise errors.TooLarge("the member has left out some keys: upgrade it, or use a limit")
        return revision, [rows, more, count]

    async def _ask_read(self, wanted: Range, max_age_ms: int | None) -> tuple[int, Any]:
        for _ in range(READS_MAX - 1):
            revision, result = await self.ask("read", [list(wanted), max_age_ms])
            with suppress(Unavailable):
                return revision, await self._whole(result)
        revision, result = await self.ask("read", [list(wanted), max_age_ms])
        return revision, await self._whole(result)

    async def _write(self, operation: Operation) -> tuple[int, Any]:
        revision, result = await super()._write(operation)
        try:
            return revision, await self._whole(result)
        except Unavailable as error:
            raise OutcomeUnknown(
                f"the write was applied, but its results are lost: {error}"
            ) from error

    async def _whole(self, result: Any) -> Any:
        """Fetch the parts of a large result, and return it whole. Each part has its own timeout."""
        if type(result) is not dict:
            return result
        await self._calls.in_task()
        assembly, last = Assembly(), False
        with self._downloading():
            while not last:
                async with self._parts:
                    call = self.question("part", result["number"], once=True)
                    part, last = await self.answer(call)
                assembly.add(part)
        return assembly.whole(result["result"])

    def _submit(self, operation: Operation, call: AwaitedCall) -> None:
        refuse_invalid(operation)
        self._session.write(operation, call, None)

    def _run_pass(self, handle: Callable[[memoryview], Any]) -> None:
        self._reactor.run_pass(handle, memoryview(b""))

    def _submit_with_next(self, operation: Operation, call: AwaitedCall) -> None:
        # A member would propose the first frame before the second has arrived. If no write follows,
        # the check of the connection sends the frame.
        try:
            self._connections.holds_back = self._session.is_open
            self._submit(operation, call)
        finally:
            self._connections.holds_back = False

    def _give_up(self, call: AwaitedCall) -> bool:
        return self._session.give_up(call)

    def _next_write_is_barrier(self) -> bool:
        return self._session.next_write_is_barrier()

    def _late(self, what: str) -> str:
        names = (self._connections.connector.unresolved(*each) for each in self._addresses)
        untold = [each for each in names if not self.connection and each not in self.problem]
        return "; ".join(
            [f"no response within {self._timeout_s:g} s: {what}", self.problem, *untold]
        )

    async def status(self) -> Status:
        status = Status(*await self.ask("status", len(Status._fields)))
        return status._replace(warnings=tuple(status.warnings))

    async def _snapshot(self, stale: bool) -> AsyncGenerator[bytes]:
        self._saving += stale
        try:
            await self.ask("snapshot", stale)
            with self._downloading():
                while part := await self.answer(self.question("snapshot_part", None, once=True)):
                    yield part
        finally:
            self._saving -= stale

    async def _describe(self, what: int, name: str) -> Any:
        return await self.ask("describe_auth", [what, name])

    async def _leases(self, after: int) -> list[list[int]]:
        found: list[list[int]] = await self.ask("leases", after)
        return found

    async def _keep_alive(self, lease: int) -> int:
        left_ms: int = await self.ask("keep_alive", lease)
        return left_ms

    @asynccontextmanager
    async def _watch(
        self, key: bytes, end: bytes | None, after: int | None
    ) -> AsyncIterator[Events]:
        if after is None:
            after, _ = await self._read(Range(key, count_only=True), 0)
        self._watches += 1
        watch = _Watch(self, self._watches, key, end)
        try:
            await watch.begin(after)
            yield Events(watch.fetch, after, watch.request_progress)
        finally:
            self.call("unwatch", watch.number, lambda answer: None)


class _Watch:
    """The client's side of one watch, which is restarted on every new connection."""

    def __init__(self, store: RemoteStore, number: int, key: bytes, end: bytes | None) -> None:
        self.number = number
        self._store = store
        self._range = (key, end)
        self._connection = 0
        self._seen = 0
        self._asked: AwaitedCall | None = None
        """The pending poll for changes. The member sends each change only once, so the answer is
        kept for the next caller if this one is cancelled."""
        self._parts: list[Changes] = []
        """A member sends a large set of changes in several parts. This buffers the parts that have
        arrived, so that the watch delivers them only after the last one."""

    async def begin(self, after: int) -> None:
        """Start the watch at the connected member, for changes after that revision."""
        self._seen, self._parts = after, []
        reached = await self._store.ask("watch", [self.number, *self._range, after])
        connection = self._store.connection
        if reached is not None and reached < after:  # The member may only lag.
            reached, _ = await self._store._read(Range(self._range[0], count_only=True), 0)
            check_watchable(after, reached)
        self._connection, self._asked = connection, None

    def request_progress(self) -> None:
        """Ask the member to answer the pending poll now."""
        self._store.call("progress", self.number, lambda answer: None)

    async def fetch(self) -> tuple[int, list[Changes]]:
        while True:
            try:
                if self._connection != self._store.connection:
                    await self.begin(self._seen)
                seen, found, more = await self._changes()
            except Unavailable:
                await trio.sleep(RETRY_S)
                continue  # there may be another member by now
            self._parts += [Changes(revision, changes) for revision, changes in found]
            if not more:
                self._seen, whole, self._parts = max(self._seen, seen), self._parts, []
                return self._seen, whole

    async def _changes(self) -> Any:
        self._asked = asked = self._asked or self._store.question("changes", self.number, once=True)
        try:
            answer = await self._store.answer(asked)
        except StoreError:
            if asked.told:
                self._asked = None
            raise
        self._asked = None
        return answer


@async_block
@asynccontextmanager
async def connect(
    *addresses: str,
    timeout: float = TIMEOUT_S,
    secret: str = "",
    tls: Tls | None = None,
    user: str = "",
    password: str = "",
) -> AsyncIterator[RemoteStore]:
    """Connect to a running store, for the duration of an `async with` block.

    The addresses of some members are enough. One string may list several, separated by commas.
    `timeout` limits each call, in seconds.

    `secret` is the members' secret, if they have one. With `tls`, their certificates must have the
    host names in `addresses`. Raises Misconfigured if a file of `tls` cannot be used.

    `user` and `password` are sent when a member requires them. If they are wrong, calls raise
    LoginFailed.
    """
    require_trio("connect")
    if not addresses:
        raise TypeError("give the address of a member: connect('host:port', ...)")
    reactor, protection = TrioReactor(), Protection.of_client(secret, tls)
    timeout = checked_timeout(timeout)
    for name, given in (("user", user), ("password", password)):
        text(name, given or "")
    if bool(user) != bool(password):
        raise TypeError("give both user and password; a certificate needs neither")
    protection.authenticates = bool(user)
    credentials = (checked_name(user), password_bytes(password)) if user else None
    listed = ",".join([text("an address (host:port)", each) for each in addresses])
    members = [split(each.strip()) for each in listed.split(",")]
    store = RemoteStore(members, reactor, timeout, protection, credentials)

    async def begin(nursery: trio.Nursery) -> None:
        await nursery.start(reactor.run)
        nursery.start_soon(store.run, nursery)
        nursery.start_soon(protection.follow_files)

    async with background(begin, store.fail):
        try:
            yield store
        finally:
            store.end()
