"""The port for etcd's clients. A connection's first bytes decide between gRPC and JSON."""

import socket
import sys
from collections.abc import Callable, Mapping
from functools import partial
from ipaddress import ip_address
from typing import Final, NamedTuple, NoReturn, Protocol
from urllib.parse import urlsplit

import trio

from metadata.store.arguments import text_option, wrong_type
from metadata.store.etcd.call import Method
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.gateway.connection import GatewayConnection, HttpPage, Probe, routes_of
from metadata.store.etcd.grpc.connection import GrpcConnection
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.health import probes_of
from metadata.store.etcd.services.pages import pages_of
from metadata.store.etcd.services.table import methods_of
from metadata.store.etcd.services.watches import WatchService
from metadata.store.host.auth import hash_in_threads
from metadata.store.host.certificate_rule import MEMBER_ADVICE, CertificateRule
from metadata.store.host.client_connections import (
    ALL_PENDING_BYTES_MAX,
    PENDING_BYTES_MAX,
    guests_max,
    peer_of,
    serve_connections,
)
from metadata.store.host.protection import Protection, common_name, etcd_context
from metadata.store.member import StoreMember
from metadata.store.tls import Tls
from raftlog import system
from raftlog.addresses import client_url, is_address, is_loopback, is_name, join, split
from raftlog.boundary import PeriodicTask
from raftlog.errors import Misconfigured, PeerFault
from raftlog.host import RaftHost
from raftlog.host.certificate_expiry import seconds_valid
from raftlog.host.limited_log import Complaints
from raftlog.host.peer_listener import listen
from raftlog.host.stream import RunPass, Stream
from raftlog.host.tls_context import TlsContext, follow_files
from raftlog.host.tls_session import NotTls
from raftlog.host.tls_socket import TlsSocket
from raftlog.logs import get_logger
from raftlog.types import Buffer

log = get_logger()

LOOPBACK: Final = "127.0.0.1"
HTTP2: Final = b"PRI"
"""An HTTP/2 connection begins with these bytes, and no method of HTTP/1.1 does."""
CHECK_US: Final = 250_000
FIRST_BYTES_US: Final = 10_000_000
"""A client that has not begun to speak a protocol after this time is disconnected."""
MONITORS_MAX: Final = 64
"""A port for metrics accepts at most this many connections at a time."""
PLACE: Final = "connection etcd"
"""Unexpected exceptions that belong to no single call are counted under this label."""


class TransportConnection(Protocol):
    """The protocol state of one connection, for gRPC or for the JSON gateway."""

    common_name: str
    refusal: str

    @property
    def queued_bytes(self) -> int:
        """Return the size of the responses that the client has not read yet."""

    @property
    def has_begun(self) -> bool:
        """Return whether the client has sent its first request, or its HTTP/2 settings."""

    def receive(self, view: memoryview) -> tuple[int, int]:
        """Handle received bytes, with the contract of `raftlog.host.stream.Consume`."""

    def sent(self, size: int) -> None:
        """Record that the kernel has accepted `size` bytes of output."""

    def lost(self) -> None:
        """Abort the calls of a connection that was closed."""


class ServedEtcdApi(NamedTuple):
    """The gRPC methods, JSON routes, pages and health probes that a port serves."""

    paths: Mapping[str, Method]
    routes: Mapping[str, Method]
    pages: Mapping[str, Callable[[], HttpPage]]
    probes: Mapping[str, Probe]
    watches: WatchService | None = None


def api_of(member: StoreMember, cluster_id: str, url: str) -> ServedEtcdApi:
    """Assemble etcd's API for one member, which its clients reach at `url`."""
    monitoring = monitoring_of(member, cluster_id)
    watches = WatchService(member.backend)
    methods = methods_of(member.backend, ClientUrls(member, url), watches)
    paths = {method.path: method for method in methods}
    return monitoring._replace(paths=paths, routes=routes_of(methods), watches=watches)


def monitoring_of(member: StoreMember, cluster_id: str) -> ServedEtcdApi:
    """Assemble an API that has only the member's metrics and health probes."""
    member.backend = member.backend or EtcdBackend(member, cluster_id)
    return ServedEtcdApi({}, {}, pages_of(member.backend), probes_of(member.backend))


async def start_metrics(
    nursery: trio.Nursery, member: StoreMember, host: RaftHost, address: str | int
) -> str:
    """Serve a member's metrics and health probes in the background, and return the URL. This
    implements `Store.serve_metrics`."""
    name, number = _to_bind(address)
    listener, mesh = await listen(name or LOOPBACK, number), host.mesh
    assert mesh is not None
    api = monitoring_of(member, host.properties.cluster_id)
    port = EtcdPort(api, member, mesh.run_pass, Complaints(member.reactor), None)

    async def serve() -> None:
        with listener:
            await port.serve(listener, MONITORS_MAX)

    nursery.start_soon(serve)
    return url_of(listener, member, name, None)


async def start(
    nursery: trio.Nursery,
    member: StoreMember,
    host: RaftHost,
    address: str | int,
    protection: Protection,
    tls: Tls | bool,
    advertise: str,
) -> str:
    """Serve etcd's API for one member in the background, and return the URL. This implements
    `Store.serve_etcd`."""
    name, port = _to_bind(address)
    if not isinstance(tls, Tls | bool | None):
        raise wrong_type("tls", "True, False or a quorate.store.Tls", tls)
    advertise = text_option("advertise", advertise) and client_url(advertise)
    chosen = tls if isinstance(tls, Tls) else protection.tls if tls else None
    context = None if chosen is None else etcd_context(chosen)
    is_local = is_loopback(name or LOOPBACK)
    if protection.secret and not (is_local or (context and context.verifies)):
        raise Misconfigured(
            "this store has a secret, which clients of etcd's API do not present: serve the API on "
            f"{LOOPBACK}, or require certificates"
        )
    if not (is_local or context or protection.unsafe_open):
        raise Misconfigured(
            f"whoever reaches etcd's API at {join(name, port)} could read and change all keys: "
            f"serve it on {LOOPBACK}, or require certificates (tls=; --cert-file and "
            "--client-cert-auth). Opening the store with unsafe_open=True (--unsafe-open) leaves "
            "the port open"
        )
    listener, mesh = await listen(name or LOOPBACK, port), host.mesh
    assert mesh is not None
    cluster_id = host.properties.cluster_id
    complaints = Complaints(member.reactor)
    url = advertise or url_of(listener, member, name, context)
    rule = None
    if context is not None and not (is_local or protection.unsafe_open):
        rule = CertificateRule(context, member.machine.auth, url, MEMBER_ADVICE)
    nursery.start_soon(
        partial(
            serve_etcd,
            listener,
            member,
            cluster_id=cluster_id,
            url=url,
            run_pass=mesh.run_pass,
            complaints=complaints,
            tls=context,
            rule=rule,
        )
    )
    if context is not None and protection.followed:  # it may share files with the member's port
        protection.followed.append(context)
    else:
        nursery.start_soon(follow_files, [context])
    return url


def _to_bind(address: str | int) -> tuple[str, int]:
    """Parse an address or a port number into the host and port to bind. Raises InvalidAddress."""
    return split(f":{address}" if isinstance(address, int) else address, to_bind=True)


def url_of(listener: socket.socket, member: StoreMember, name: str, tls: TlsContext | None) -> str:
    """Return the URL at which clients reach a listener.

    A host name that was bound is kept, because certificates contain names. For a listener on all
    interfaces, the URL has the host of the member's own address.
    """
    host, port, *_ = listener.getsockname()
    if is_name(name):
        host = name
    elif ip_address(host).is_unspecified:
        for each in member.membership.listed:
            if each.node == member.me.node and is_address(each.address):
                host, _ = split(each.address)
    return f"{'http' if tls is None else 'https'}://{join(host, port)}"


async def serve_etcd(
    listener: socket.socket,
    member: StoreMember,
    cluster_id: str,
    url: str,
    run_pass: RunPass,
    complaints: Complaints,
    tls: TlsContext | None = None,
    connections_max: int = sys.maxsize,
    rule: CertificateRule | None = None,
) -> NoReturn:
    """Serve etcd's API for one member until cancelled. `url` is advertised to clients in the list
    of members."""
    if tls is not None:
        tls.advertised_hosts = [urlsplit(url).hostname or ""]
    hash_in_threads(member)
    port = EtcdPort(api_of(member, cluster_id, url), member, run_pass, complaints, tls, rule)
    with listener:
        await port.serve(listener, guests_max(connections_max))


class EtcdPort:
    """Serves all connections of one port, and bounds the memory of their responses."""

    def __init__(
        self,
        api: ServedEtcdApi,
        member: StoreMember,
        run_pass: RunPass,
        complaints: Complaints,
        tls: TlsContext | None,
        rule: CertificateRule | None = None,
    ) -> None:
        self._api = api
        self._reactor = member.reactor
        self._run_pass = run_pass
        self._complaints = complaints
        self._tls = tls
        self._rule = rule
        self._clients: dict[_Client, None] = {}
        self._boundary = member.boundary
        self._call_soon: Callable[[Callable[[], None]], object] = member.reactor.call_soon
        self._memory_check = PeriodicTask(member.reactor, "store memory check", self._check_memory)

    def _check_memory(self) -> None:
        """Disconnect clients that do not read, when memory is short."""
        for client in list(self._clients):
            client.end_if_slow()
        self._memory_check.after(CHECK_US)

    async def serve(self, listener: socket.socket, connections_max: int) -> NoReturn:
        """Serve clients until cancelled."""
        self._memory_check.run()
        serving = trio.CancelScope(shield=True)

        async def serve() -> None:
            with serving:
                await serve_connections(listener, self._meet, connections_max, self._complaints)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve)
            try:
                await trio.sleep_forever()
            finally:
                serving.cancel()  # The connections end after the next line.
                self._send_last_responses()
        raise AssertionError(
            "the server of etcd's API has stopped, but should run until it is cancelled"
        )

    def _send_last_responses(self) -> None:
        """Send the watches' last responses before the port closes. The reactor may have stopped
        already, so the output is flushed here."""
        flushes: list[Callable[[], None]] = []
        self._call_soon = flushes.append
        if self._api.watches is not None:
            self._api.watches.before_stop()
        for flush in flushes.copy():
            flush()

    async def _meet(self, sock: socket.socket) -> None:
        try:
            system.keep_alive(sock, system.ConnectionKind.ETCD_CLIENT)
            if self._tls is None:
                await self._serve(sock)
            else:
                await self._serve_encrypted(sock, self._tls)
        except Exception as error:
            self._boundary.contain(PLACE, error)

    async def _serve_encrypted(self, sock: socket.socket, tls: TlsContext) -> None:
        refuse = partial(self._complaints.warning, "client refused", peer=peer_of(sock))
        context = tls.current if self._rule is None else self._rule.context()
        with TlsSocket(sock, context, server=True) as secured:
            try:
                await secured.shake_hands()
                valid_s = seconds_valid(secured)
            except NotTls:
                refuse(reason="this port needs TLS: use https://")
            except PeerFault as error:
                refuse(reason=str(error))
            except OSError:
                pass  # the client has gone
            else:
                with trio.move_on_after(valid_s):
                    await self._serve(secured)

    async def _serve(self, sock: socket.socket) -> None:
        user = common_name(sock) if self._tls is not None and self._tls.verifies else ""
        client = _Client(sock, self, user, "" if self._rule is None else self._rule.refusal(sock))
        self._clients[client] = None
        due_us = self._reactor.now_us() + FIRST_BYTES_US
        self._reactor.call_at(due_us, client.end_if_silent)
        try:
            await client.stream.run(partial(self._run_pass, client.consume))
        finally:
            del self._clients[client]
            client.lost()

    def connection(self, client: _Client, first: bytes) -> TransportConnection:
        """Create the gRPC or JSON transport for a client, depending on its first bytes."""
        api, soon = self._api, partial(self._soon, client)
        if first == HTTP2:
            return GrpcConnection(api.paths, client.write, soon, client.finish)
        return GatewayConnection(
            api.routes, api.pages, client.write, soon, client.stream.close, api.probes
        )

    def _soon(self, client: _Client, callback: Callable[[], None]) -> None:
        self._call_soon(partial(self._attempt, client, callback))

    def _attempt(self, client: _Client, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception as error:
            self._boundary.contain(PLACE, error)
            client.stream.close()

    def has_too_much(self, queued_bytes: int) -> bool:
        """Return whether a client with this many queued bytes must be disconnected: it has more
        than an equal share, and all clients together exceed the limit."""
        share = ALL_PENDING_BYTES_MAX // max(1, len(self._clients))
        if queued_bytes <= share:
            return False
        return sum(client.queued_bytes for client in self._clients) > ALL_PENDING_BYTES_MAX


class _Client:
    """Connects one client's socket to its gRPC or JSON transport."""

    def __init__(self, sock: socket.socket, port: EtcdPort, user: str, refusal: str) -> None:
        self.stream = Stream(sock, max_pending_bytes=PENDING_BYTES_MAX, on_sent=self._sent)
        self._port = port
        self._common_name, self._refusal = user, refusal
        self._connection: TransportConnection | None = None
        self._unsent = 0
        self._finishing = False

    @property
    def queued_bytes(self) -> int:
        """Return the size of the responses that the client has not read yet."""
        return 0 if self._connection is None else self._connection.queued_bytes

    def end_if_silent(self) -> None:
        """Disconnect a client that has sent no request yet."""
        if self._connection is None or not self._connection.has_begun:
            self.stream.close()

    def consume(self, view: memoryview) -> tuple[int, int]:
        """Pass received bytes to the transport, which the first bytes select."""
        if self._connection is None:
            if len(view) < len(HTTP2):
                return 0, len(HTTP2)
            self._connection = self._port.connection(self, bytes(view[: len(HTTP2)]))
            self._connection.common_name = self._common_name
            self._connection.refusal = self._refusal
        return (len(view), 0) if self._finishing else self._connection.receive(view)

    def write(self, buffers: list[Buffer]) -> None:
        """Send buffers. A client that does not read is disconnected."""
        if self.stream.closed:
            return
        self._unsent += sum(map(len, buffers))
        self.stream.write(buffers)
        self.end_if_slow()

    def end_if_slow(self) -> None:
        """Disconnect the client if its unread responses take too much memory."""
        queued = self.queued_bytes
        if queued and self._port.has_too_much(queued):
            log.warning("a client of etcd's API reads too slowly", bytes=queued)
            self.stream.close()

    def _sent(self, size: int) -> None:
        self._unsent -= size
        if self._connection is not None:
            self._connection.sent(size)
        if self._finishing and not self._unsent:
            self.stream.close()

    def finish(self) -> None:
        """Close the connection when everything was sent."""
        self._finishing = True
        if not self._unsent:
            self.stream.close()

    def lost(self) -> None:
        """Abort the client's calls, because its connection was closed."""
        if self._connection is not None:
            self._connection.lost()
