"""The connections of a store's clients, on the same port that its members use.

Each side first sends a hello, which is a frame of MAGIC and a CBOR map. After that, they exchange
frames of `Rpc`.
"""

import socket
import ssl
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from resource import RLIM_INFINITY, RLIMIT_NOFILE, getrlimit
from typing import Any, Final, NoReturn

import cbor2
import trio
from trio.lowlevel import wait_readable

from metadata.rpc import FRAME_BYTES_MAX, UNREACHABLE, Rpc, RpcAnswer
from metadata.store.auth.guests import Guest
from metadata.store.host.protection import Protection
from metadata.store.snapshots import is_successor
from raftlog import system
from raftlog.addresses import join, split
from raftlog.boundary import Boundary
from raftlog.cbor_schema import ANYTHING, CborSchema
from raftlog.engine.network.handshake import other_secret
from raftlog.errors import PeerFault, WrongSecret
from raftlog.framing import PREFIX, FrameTaker
from raftlog.host.accepting import Acceptor, accept
from raftlog.host.authentication import demand_proof, draw_nonce, prove, read_hello_frame
from raftlog.host.certificate_expiry import seconds_valid
from raftlog.host.connecting import Connector, Patience
from raftlog.host.limited_log import Complaints
from raftlog.host.stream import RunPass, Stream
from raftlog.host.tls_session import explain
from raftlog.host.tls_socket import TlsSocket
from raftlog.logs import get_logger
from raftlog.types import Buffer, ReplicaId
from raftlog.untrusted_cbor import InvalidCbor, decode_plain

log = get_logger()

MAGIC: Final = b"quorate-store"
VERSION: Final = 2
"""Of the clients' protocol. Version 2 added reads with a maximum age, and changes in parts."""
PLACE: Final = "connection store"
"""Unexpected exceptions that belong to no single request are counted under this label."""
HELLO_S: Final = 3.0
ANSWER_S: Final = 1.0
"""`ask_once` waits this long for its answer, once it has connected."""
GUESTS_MAX: Final = 1_000
STRANGERS_MAX: Final = 128
"""At most this many connections may be open without having sent their first frame."""
PENDING_BYTES_MAX: Final = 64 * 1024 * 1024
"""At most this much output is buffered for one client that does not read."""
ALL_PENDING_BYTES_MAX: Final = 128 * 1024 * 1024
"""Once the buffered output of all clients exceeds this, connections with more than an equal share
are closed."""


def encode_hello(**fields: Any) -> bytes:
    """Encode the first frame of either side, with its length."""
    body = MAGIC + cbor2.dumps({"version": VERSION, **fields})
    return PREFIX.pack(len(body)) + body


def decode_hello(body: bytes, secret: bytes) -> dict[str, Any]:
    """Decode the first frame of a connection. Raises PeerFault if it is malformed or of another
    version, or if only one of the two sides has a secret."""
    fields = _fields(body)
    problem = other_secret(secret, fields.get("nonce", b""))
    if problem is not None:
        raise WrongSecret(problem)
    return fields


def _fields(body: bytes) -> dict[str, Any]:
    if not body.startswith(MAGIC):
        raise PeerFault(
            "no store responds there: the other side does not speak the store's protocol"
        )
    try:
        fields = decode_plain(body[len(MAGIC) :], items_max=64, depth_max=4)
    except InvalidCbor as error:
        raise PeerFault(f"unreadable hello: {error}") from error
    if type(fields) is not dict or fields.get("version") != VERSION:
        raise PeerFault(
            "the other side uses another protocol version: "
            f"this release speaks version {VERSION} of the store's protocol"
        )
    return fields


async def dial(
    connector: Connector, host: str, port: int, protection: Protection, patience: int = 1
) -> tuple[socket.socket, dict[str, Any]]:
    """Connect to a member, and return the socket and the fields of the member's hello. Raises
    PeerFault, with a message that begins with the address."""
    ways = [protection.dialling is not None, *([] if protection.required else [False])]
    for tls in ways:
        sock = await connector.connect(host, port, patience)
        if sock is None:
            raise PeerFault(connector.why_not(host, port))
        try:
            with trio.fail_after(HELLO_S * patience):
                if tls:
                    sock = await protection.dialled(sock, host)
                return sock, await _greet(sock, protection)
        except BaseException as error:
            sock.close()
            if not isinstance(error, (PeerFault, OSError, trio.TooSlowError)):
                raise
            problem = _problem(error, sock, tls)
            kind = WrongSecret if isinstance(error, WrongSecret) else PeerFault
    raise kind(f"{join(host, port)}: {problem}")


async def _greet(sock: socket.socket, protection: Protection) -> dict[str, Any]:
    secret = protection.peer_secret.encode()
    hello = encode_hello(
        nonce=draw_nonce(secret), member=protection.is_member, login=protection.authenticates
    )
    sock.sendall(hello)
    heard = await read_hello_frame(sock)
    fields = decode_hello(heard, secret)
    await prove(sock, secret, hello, heard)
    refusal = fields.get("refusal")
    if refusal and isinstance(refusal, str) and refusal.isprintable():
        raise PeerFault(refusal)
    return fields


def _problem(error: Exception, sock: socket.socket, tls: bool) -> str:
    if isinstance(error, trio.TooSlowError):
        return "no response"
    if isinstance(error, ssl.SSLError):
        return explain(error)
    if not isinstance(error, ConnectionError):
        return str(error)
    if isinstance(sock, TlsSocket):
        return "it has closed the connection: does it require a certificate? Its log says why"
    return (
        "it has closed the connection: is it a store's port, and not one for Kafka's clients? "
        f"If so, does it {'have' if tls else 'need'} TLS?"
    )


class StoreConnections:
    """Numbers the open connections of the clients' protocol; `rpc` uses the numbers as node ids."""

    def __init__(self, run_pass: RunPass, protection: Protection) -> None:
        self.protection = protection
        self._run_pass = run_pass
        self.connector = Connector()
        self.patience: dict[str, Patience] = defaultdict(Patience)
        """By address, the factor that lengthens the timeouts of `ask_once`, so that a slow member
        can still answer."""
        self._streams: dict[int, Stream] = {}
        self._last = 0
        self.holds_back = False
        """While this is set, frames are kept, and go out with their connection's next frame."""
        self._held_back: dict[int, list[Buffer]] = {}
        self.rpc: Rpc
        """Handles the frames of all connections. The owner must assign it before the first one
        opens."""

    def __len__(self) -> int:
        return len(self._streams)

    def send(self, number: int, buffers: list[Buffer]) -> None:
        """Send a frame. If the connection is closed, the calls over it fail."""
        stream = self._streams.get(number)
        if stream is None:
            self.rpc.disconnected(number)
            return
        frames = [*self._held_back.pop(number, ()), PREFIX.pack(sum(map(len, buffers))), *buffers]
        if self.holds_back:
            self._held_back[number] = frames
            return
        stream.write(frames)
        share = ALL_PENDING_BYTES_MAX // len(self._streams)
        if stream.pending_bytes > share and self._pending_bytes() > ALL_PENDING_BYTES_MAX:
            log.warning("a connection reads its responses too slowly", bytes=stream.pending_bytes)
            stream.close()

    def close(self, number: int) -> None:
        """Close a connection, if it is still there."""
        if number in self._streams:
            self._streams[number].close()

    def _pending_bytes(self) -> int:
        return sum(each.pending_bytes for each in self._streams.values() if not each.closed)

    async def run(
        self, sock: socket.socket, begun: Callable[[int], None] = lambda number: None
    ) -> int:
        """Exchange frames until either side closes the connection, and then return its number."""
        system.keep_alive(sock, system.ConnectionKind.OWN_PROTOCOL)
        self._last += 1
        number, stream = self._last, Stream(sock, max_pending_bytes=PENDING_BYTES_MAX)
        self._streams[number] = stream
        try:
            begun(number)
            take = partial(self.rpc.receive, ReplicaId(number, b""))
            frames = FrameTaker(take, partial(_bad_frame, stream), FRAME_BYTES_MAX)
            await stream.run(partial(self._run_pass, frames.consume))
        finally:
            del self._streams[number]
            self._held_back.pop(number, None)
            self.rpc.disconnected(number)
        return number


def _bad_frame(stream: Stream, error: PeerFault) -> None:
    log.warning("closed a connection of the store", reason=str(error))
    stream.close()


async def ask_once(
    connections: StoreConnections,
    address: str,
    operation: str,
    arguments: Any,
    answer: CborSchema = ANYTHING,
) -> RpcAnswer:
    """Connect to a member for a single request, and return the answer. An UNREACHABLE answer has
    the reason as its message."""
    answers = list[RpcAnswer]()
    patience, began = connections.patience[address], trio.current_time()
    try:
        host, port = split(address)
        sock, hello = await dial(
            connections.connector, host, port, connections.protection, patience.factor
        )
    except PeerFault as error:
        patience.failed(trio.current_time() - began)
        return RpcAnswer(error=UNREACHABLE, message=str(error))
    limit_s = ANSWER_S * patience.factor
    with sock, trio.move_on_after(limit_s) as scope:

        def answered(answer: RpcAnswer) -> None:
            answers.append(answer)
            scope.cancel()

        def ask(number: int) -> None:
            connections.rpc.call(number, operation, arguments, answered, int(limit_s * 1e6), answer)

        await connections.run(sock, ask)
    if answers and answers[0].error != UNREACHABLE:
        return answers[0]
    patience.failed(trio.current_time() - began)
    if hello.get("cluster"):
        problem = f"{address} has a store, but no majority of its members responds"
        return RpcAnswer(error=UNREACHABLE, message=problem)
    return RpcAnswer(error=UNREACHABLE, message=f"{address} does not respond")


class StoreGuests:
    """Accepts and authenticates clients' connections, as a `raftlog.host.mesh.Guests`."""

    magic = MAGIC

    def __init__(
        self,
        connections: StoreConnections,
        cluster_id: str,
        ended: Callable[[int], None],
        complaints: Complaints,
        begun: Callable[[int, Guest], None],
        boundary: Boundary,
    ) -> None:
        """`begun` and `ended` are called with a connection's number when it opens and closes."""
        self._boundary = boundary
        self._begun = begun
        self.connections = connections
        self._cluster_id = cluster_id
        self._ended = ended
        self.complaints = complaints
        self.refusal = ""
        """Why the member cannot serve clients now, which its hello tells them."""

    async def meet(self, plain: socket.socket, other: Callable[[], None] = lambda: None) -> None:
        """Serve a connection that was just accepted, beginning with the TLS handshake if there is
        one. If its first frame is not that of a store's client, call `other` and close the
        connection."""
        sock, hello, peer = plain, b"", peer_of(plain)
        try:
            try:
                with trio.fail_after(HELLO_S):
                    await wait_readable(plain)
                # The handshake has its own limit, which leaves out the wait behind other clients.
                sock = await self.connections.protection.accepted(plain)
                with trio.fail_after(HELLO_S):
                    hello = await read_hello_frame(sock)
            except PeerFault as error:
                self.complaints.warning("client refused", peer=peer, reason=str(error))
            except OSError, trio.TooSlowError:
                pass  # it has gone, or is silent
            if hello.startswith(MAGIC):
                await self._serve(sock, hello)
            elif hello:
                other()
        except Exception as error:
            self._boundary.contain(PLACE, error)
        finally:
            sock.close()

    async def serve(self, sock: socket.socket, hello: bytes) -> None:
        """Serve one client until it disconnects, or an exception ends its connection."""
        try:
            await self._serve(sock, hello)
        except Exception as error:
            self._boundary.contain(PLACE, error)

    async def _serve(self, sock: socket.socket, hello: bytes) -> None:
        with sock, ExitStack() as ending:
            peer = peer_of(sock)
            try:
                with trio.fail_after(HELLO_S):
                    guest = await self._admit(sock, hello)
                valid_s = inf if guest.is_member else seconds_valid(sock)
            except (PeerFault, OSError, trio.TooSlowError) as error:
                reason = str(error) or "it did not prove the secret in time"
                self.complaints.warning("client refused", peer=peer, reason=reason)
                return

            def begun(number: int) -> None:
                ending.callback(self._ended, number)
                self._begun(number, guest)

            with trio.move_on_after(valid_s):
                await self.connections.run(sock, begun)

    async def _admit(self, sock: socket.socket, hello: bytes) -> Guest:
        protection = self.connections.protection
        secret, alternate = protection.secret, protection.alternate_secret
        is_optional = protection.secret_optional
        if _field(hello, "member") is True:
            secret, alternate = protection.peer_secret, protection.alternate_peer_secret
            is_optional = protection.peer_secret_optional
        demanded = b"" if is_optional and not _field(hello, "nonce") else secret.encode()
        mine = encode_hello(
            cluster=self._cluster_id,
            restored=is_successor(self._cluster_id),
            nonce=draw_nonce(demanded),
            refusal=self.refusal,
        )
        try:
            decode_hello(hello, demanded)
        except PeerFault:
            sock.sendall(mine)  # so that the other side can report the reason
            raise
        if len(self.connections) >= guests_max():
            raise PeerFault(f"{guests_max()} clients are already connected")
        sock.sendall(await demand_proof(sock, demanded, hello, mine, alternate.encode()))
        user = "" if _field(hello, "login") is True else protection.user(sock)
        return Guest(protection.admits_member(sock, secret), user, protection.refusal(sock))


def _field(hello: bytes, name: str) -> object:
    with suppress(PeerFault):
        return _fields(hello).get(name)
    return None


def guests_max(most: int = GUESTS_MAX) -> int:
    """Return how many clients may connect: `most`, or half of the process's limit on file
    descriptors if that is less."""
    files, _ = getrlimit(RLIMIT_NOFILE)
    return most if files == RLIM_INFINITY else min(most, files // 2)


async def serve_guests(
    listener: socket.socket, guests: StoreGuests, connections_max: int
) -> NoReturn:
    """Serve clients on a separate port, until cancelled."""
    most = min(connections_max, guests_max() + STRANGERS_MAX)
    await serve_connections(listener, guests.meet, most, guests.complaints)


async def serve_connections(
    listener: socket.socket,
    serve: Callable[[socket.socket], Awaitable[None]],
    most: int,
    lines: Complaints,
) -> NoReturn:
    """Accept connections, and `serve` each of them. Connections beyond `most` at a time are
    closed.

    From a quarter of that limit on, only one is accepted in each turn of the event loop. So a burst
    of short connections waits in the backlog while the earlier ones are answered, instead of
    running into the limit.
    """
    listener.setblocking(False)
    held: Counter[str] = Counter()

    async def run(sock: socket.socket, host: str) -> None:
        held[host] += 1
        with sock:
            sock.setblocking(False)
            await serve(sock)
        if left := held.pop(host) - 1:
            held[host] = left

    acceptor = Acceptor(listener, lines)
    async with trio.open_nursery() as nursery:
        while True:
            has_room = len(nursery.child_tasks) < most // 4
            sock, peer = await (acceptor.accept() if has_room else accept(listener, lines))
            if len(nursery.child_tasks) < most:
                nursery.start_soon(run, sock, peer.rpartition(":")[0])
            else:
                limit = f"{most} on this port" + (" (ulimit -n)" if most < GUESTS_MAX else "")
                lines.too_many_connections(peer, limit, held)
                sock.close()


def peer_of(sock: socket.socket) -> str:
    """Return the remote address of a socket as `host:port`, or "gone:0" if it is disconnected."""
    try:
        host, port, *_ = sock.getpeername()
    except OSError:
        return "gone:0"
    return f"{host}:{port}"
