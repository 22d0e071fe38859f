"""Serves Kafka listeners, with one task that accepts connections and one that reads each."""

import socket
from collections.abc import Callable
from contextlib import closing
from math import inf
from typing import NamedTuple, NoReturn

import trio

from partitions.broker.api import SessionServices
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.security import ANONYMOUS
from partitions.broker.server.host.connections import ServerConnections
from partitions.broker.server.host.stalled_clients import (
    ConnectionProgress,
    StallDetector,
    progress_of,
)
from partitions.broker.server.host.tls import ClientTls, SecuredClient
from partitions.broker.server.limits import SessionLimits
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.server.session import KafkaSession, SessionStatistics
from raftlog import system
from raftlog.boundary import boundary_of
from raftlog.errors import PeerFault
from raftlog.host import Complaints, Stream, TrioReactor
from raftlog.host.accepting import Acceptor
from raftlog.host.certificate_expiry import EXPIRED
from raftlog.host.reactor import Wake
from raftlog.host.stream import RunPass
from raftlog.system.tcp_counts import silence_us, traffic_of

HANGUP_CHECK_S = 0.25
"""How often a socket that is not being read is polled for a disconnect, on operating systems that
do not report one as an event."""
LINGER_S = 30.0
"""How long a client that has closed its direction may wait for its last responses. It is the
default `request.timeout.ms` of clients."""
TURNS_TO_NOTICE_CLOSE = 6
"""The turns of the event loop that it takes to start serving an accepted connection, find that its
client has gone, and stop counting it."""


class Pump:
    """Writes all responses that become ready for a connection during one pass together."""

    def __init__(self, reactor: TrioReactor) -> None:
        self._reactor = reactor
        self._ready: list[AcceptedConnection] = []
        self.run_pass: RunPass = reactor.run_pass
        """Calls a function that handles received bytes, and then flushes the Raft engine at once,
        so that new entries go to the disk and to other brokers without a task switch. That saves a
        sixth of the latency with one request in flight."""

    def add(self, connection: AcceptedConnection) -> None:
        """Schedule the connection's ready responses to be written at the end of this pass."""
        if not self._ready:
            self._reactor.call_soon(self._run)
        self._ready.append(connection)

    def _run(self) -> None:
        ready, self._ready = self._ready, []
        for connection in ready:
            connection.pump_guarded()


class ListenerResources(NamedTuple):
    """What all Kafka listeners of a broker share."""

    request_budget: RequestBudget
    pump: Pump
    connections: ServerConnections
    stalls: StallDetector
    complaints: Complaints


class Hangups:
    """Detects clients of one listener that disconnect while their sockets are not being read.

    The end of a stream is normally detected by reading. While a request is delayed, nothing is
    read, so the socket is watched instead. Otherwise a group would wait for a consumer that was
    killed while joining.
    """

    def __init__(self) -> None:
        self._watch = system.CloseWatch()
        self._watched: dict[int, Callable[[], None]] = {}

    def watch(self, descriptor: int, on_closed: Callable[[], None]) -> None:
        """Run `on_closed` once if the client closes the connection or it breaks."""
        if descriptor not in self._watched:
            self._watch.add(descriptor)
        self._watched[descriptor] = on_closed

    def forget(self, descriptor: int) -> None:
        """Stop watching a socket, if it is watched."""
        if self._watched.pop(descriptor, None) is not None:
            self._watch.remove(descriptor)

    async def run(self) -> None:
        """Call the callbacks of watched sockets as their clients disconnect, until cancelled."""
        while True:
            if self._watch.descriptor is None:
                await trio.sleep(HANGUP_CHECK_S)
            else:
                await trio.lowlevel.wait_readable(self._watch.descriptor)
            for descriptor in self._watch.closed():
                on_closed = self._watched.get(descriptor)
                self.forget(descriptor)
                if on_closed is not None:
                    on_closed()

    def close(self) -> None:
        """Release the descriptor that reports disconnects. Call this after `run` has ended."""
        self._watch.close()


class AcceptedConnection:
    """Passes bytes between a client's socket and its `KafkaSession`.

    Reading pauses while the session accepts no further requests.
    """

    __slots__ = (
        "_complaints",
        "_connections",
        "_descriptor",
        "_hangups",
        "_lingering",
        "_pump",
        "_sock",
        "_pumping",
        "session",
        "stream",
    )

    def __init__(
        self,
        sock: socket.socket,
        make_session: Callable[[Callable[[], None]], KafkaSession],
        limits: SessionLimits,
        shared: ListenerResources,
        hangups: Hangups,
    ) -> None:
        self._complaints = shared.complaints
        self._connections = shared.connections
        self._descriptor = sock.fileno()
        self._sock = sock
        self._hangups = hangups
        self._lingering: Wake | None = None
        self._pump = shared.pump
        self._pumping = False
        self.session = make_session(self._on_output)
        self.stream = Stream(
            sock,
            max_pending_bytes=limits.unsent_bytes_max + limits.request_bytes_max,
            on_sent=self._on_sent,
            ahead=shared.request_budget,
        )
        self.stream.on_piece = self._on_piece

    def _on_piece(self, has_emptied: bool) -> None:
        self.session.got_piece(has_emptied, self._silence_us)

    def _silence_us(self) -> int:
        return silence_us(self._sock)

    def _on_output(self) -> None:
        if not self._pumping:
            self._pumping = True
            self._pump.add(self)

    def _on_sent(self, size: int) -> None:
        self.session.sent(size)
        self._connections.sent(self)
        if self._lingering is not None:
            self._lingering.set()
        if self.stream.paused and self.session.wants_read:
            self._resume()

    def _pause(self) -> None:
        self.stream.pause()
        if self.session.is_delayed:
            self._hangups.watch(self._descriptor, self._hung_up)

    def _resume(self) -> None:
        self._hangups.forget(self._descriptor)
        self.stream.resume()

    def _hung_up(self) -> None:
        try:
            self.session.hung_up()
        except Exception as error:
            self.session.broken("connection", error)
        self.pump_guarded()

    async def linger(self) -> None:
        """Wait until the last responses are sent to a client that has closed its direction."""
        self._lingering = sent = Wake()
        self._hung_up()
        with trio.move_on_after(LINGER_S):
            while self.session.unsent_bytes or self.statistics().in_flight:
                await sent.wait()

    def consume(self, view: memoryview) -> tuple[int, int]:
        """Handle the complete requests in `view`; return (bytes used, bytes needed).

        See `KafkaSession.consume`.
        """
        return self._pump.run_pass(self._handle, view)

    def _handle(self, view: memoryview) -> tuple[int, int]:
        session = self.session
        used = 0
        while True:
            more, needed = session.consume(view[used:])
            used += more
            self.pump()
            if session.close_reason is not None:
                return len(view), 0
            if session.has_produced and not self.stream.is_preferred:
                self.stream.prefer()
            if not session.wants_read:
                self._pause()
                return used, needed
            if needed or used == len(view):
                return used, needed
            # there is space after writing: handle the remaining frames

    def statistics(self) -> SessionStatistics:
        return self.session.statistics()

    def progress(self) -> ConnectionProgress:
        """Return the counts by which `stalled_clients` decides whether the client has stalled."""
        return progress_of(self.session, self._traffic)

    def _traffic(self) -> tuple[int, int]:
        now = self.session.statistics()
        own_counts = now.sent_bytes, now.received_bytes + self.stream.kept_bytes
        return traffic_of(self._sock) or own_counts

    def close(self, reason: str) -> None:
        """Log the reason, cancel the pending requests, and close the client's socket."""
        self._complaints.info("closing connection", peer=self.session.peer, reason=reason)
        self.session.close(reason)
        self.stream.close()

    def pump(self) -> None:
        """Write the ready responses; then close the socket or resume reading, if that is due."""
        self._pumping = False
        session = self.session
        output = session.take_output()
        if output:
            self.stream.write(output)
        if session.close_reason is not None:
            self.stream.close()
        elif self.stream.paused and session.wants_read:
            self._resume()

    def pump_guarded(self) -> None:
        """Call `pump` from outside the connection's own task.

        An exception does not reach the caller: it is reported, and closes this connection.
        """
        try:
            self.pump()
        except Exception as error:
            self.stream.close()
            self.session.broken("connection", error)

    def ended(self) -> None:
        """Cancel the pending requests and stop watching the socket, which has been closed."""
        self._hangups.forget(self._descriptor)
        self.session.close()


class KafkaListener:
    """Accepts and serves the Kafka clients of one named listener, on one socket."""

    def __init__(
        self,
        name: str,
        sock: socket.socket,
        services: SessionServices,
        limits: SessionLimits,
        shared: ListenerResources,
        counters: RequestCounters | None = None,
        tls: ClientTls | None = None,
    ) -> None:
        self._counters = counters
        self._tls = tls
        self._name = name
        self._sock = sock
        self._services = services
        self._limits = limits
        self._shared = shared
        self._accepting = trio.CancelScope()
        self._hangups = Hangups()

    def stop_accepting(self) -> None:
        """Refuse new connections, and leave the existing ones open."""
        self._accepting.cancel()

    async def run(self) -> None:
        """Accept connections until `stop_accepting` is called, and serve them until cancelled."""
        with closing(self._hangups):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._hangups.run)
                with self._sock, self._accepting:
                    await self._accept(nursery)

    async def _accept(self, nursery: trio.Nursery) -> NoReturn:
        self._sock.setblocking(False)
        complaints, connections = self._shared.complaints, self._shared.connections
        acceptor = Acceptor(self._sock, complaints)
        has_unread = False
        while True:
            if wait_us := connections.wait_us():
                await trio.sleep(wait_us / 1e6)
            sock, peer = await acceptor.accept()
            address = peer.rpartition(":")[0]
            refusal = connections.refusal(address)
            if refusal is not None and has_unread:
                # Clients that gave up in the backlog must not take the place of this one.
                await _let_closed_ones_end(sock)
                refusal, has_unread = connections.refusal(address), False
            if refusal is not None:
                connections.over_limit += 1
                complaints.too_many_connections(peer, refusal, connections.by_address)
                sock.close()
                continue
            system.keep_alive(sock, system.ConnectionKind.KAFKA_CLIENT)
            nursery.start_soon(self._serve, sock, peer, connections.opened(address))
            has_unread = True

    async def _serve(self, sock: socket.socket, peer: str, number: int) -> None:
        def make_session(on_output: Callable[[], None]) -> KafkaSession:
            return KafkaSession(
                self._services,
                connection_id=number,
                peer=peer,
                listener=self._name,
                limits=self._limits,
                request_budget=self._shared.request_budget,
                log=self._shared.complaints,
                on_output=on_output,
                counters=self._counters,
            )

        try:
            principal, valid_s = ANONYMOUS, inf
            if self._tls is not None:
                secured = await self._secure(self._tls, sock, peer)
                if secured is None:
                    return
                sock, principal, valid_s = secured
            connection = AcceptedConnection(
                sock, make_session, self._limits, self._shared, self._hangups
            )
            connection.session.principal = principal
            forget = self._shared.connections.watch(connection)
            forget_too = self._shared.stalls.watch(connection)
            try:
                with trio.move_on_after(valid_s) as validity:
                    await connection.stream.run(connection.consume, connection.linger)
                if validity.cancelled_caught:
                    connection.close(EXPIRED)
            finally:
                forget()
                forget_too()
                connection.ended()
        except Exception as error:
            sock.close()
            boundary_of(self._services.reactor).contain("connection", error)
        finally:
            self._shared.connections.closed(peer.rpartition(":")[0])

    async def _secure(self, tls: ClientTls, sock: socket.socket, peer: str) -> SecuredClient | None:
        """Return the encrypted connection, or None if the TLS handshake fails."""
        try:
            return await tls.secure(sock)
        except PeerFault as error:
            self._shared.connections.failed_handshakes += 1
            self._shared.complaints.warning(
                "closing connection", peer=peer, listener=self._name, reason=str(error)
            )
        except OSError:
            pass  # the client has gone
        return None


async def _let_closed_ones_end(waiting: socket.socket) -> None:
    """Give the connections that were just accepted their first turns. Close `waiting` if the
    listener stops meanwhile."""
    try:
        for _ in range(TURNS_TO_NOTICE_CLOSE):
            await trio.lowlevel.checkpoint()
    except BaseException:
        waiting.close()
        raise
