"""The broker's side of a simulated client connection, in place of
`partitions.broker.server.host.listener`."""

from typing import Any

from partitions.broker.api import SessionServices
from partitions.broker.server.host.stalled_clients import (
    ConnectionProgress,
    StallDetector,
    progress_of,
)
from partitions.broker.server.limits import SessionLimits
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.server.session import KafkaSession
from partitions.testing.client_links import ClientLink, Pipe
from partitions.testing.world import LISTENER, SimWorld
from raftlog.testing.reactor import VirtualProcess
from raftlog.testing.streams import Stream, StreamReset


class TraceLog:
    """A logger for a client's session that writes to the simulation's trace."""

    def __init__(self, world: SimWorld, node: int) -> None:
        self._world = world
        self._node = node

    def warning(self, event: str, **values: Any) -> None:
        """Record in the trace that a client has violated the protocol."""
        self._world.note(self._node, "warning", event, *values.values())


class ServerConnection:
    """Feeds a client's virtual stream to a real `KafkaSession`, and sends the session's output
    back."""

    def __init__(
        self,
        world: SimWorld,
        process: VirtualProcess,
        node: int,
        stream: Stream[bytes],
        services: SessionServices,
        request_budget: RequestBudget,
        number: int,
    ) -> None:
        self._world = world
        self._process = process
        self._stream = stream
        self._node = node
        self._received = bytearray()
        self._pumping = False
        self._budget = request_budget
        self._link = world.client_links.get(stream.peer.address, ClientLink())
        host = self._link.host or f"client{stream.peer.address}"
        self._session = KafkaSession(
            services,
            connection_id=number,
            peer=f"{host}:{number}",
            listener=LISTENER,
            limits=SessionLimits(),
            request_budget=request_budget,
            log=TraceLog(world, node),
            on_output=self._on_output,
        )
        stream.on_item = self._on_item
        stream.on_closed = self._on_closed

    def _on_item(self, data: bytes) -> None:
        self._world.note_frame(self._node, "request", self._stream.peer.address, data)
        self._received += data
        self._pump()

    def _on_output(self) -> None:
        if not self._pumping:
            self._pumping = True
            self._process.call_soon(self._pump)

    def _pump(self) -> None:
        """Handle received bytes, write pending output, and close if the session has ended."""
        self._pumping = False
        session = self._session
        if self._received and session.wants_read:
            used, _ = session.consume(memoryview(self._received))
            del self._received[:used]  # raises BufferError if the session kept a view
        output = b"".join(session.take_output())
        if output and self._process.alive:
            self._world.send(self._stream, output)
            session.sent(len(output))
        if session.close_reason is not None:
            self._stream.close()
            session.close()

    def _on_closed(self, error: StreamReset | None) -> None:
        self._session.hung_up()
        self._pump()
        self._session.close()


class LinkedConnection(ServerConnection):
    """The connection of a client with a `ClientLink`. Like a real one, it reads only what the
    session asks for, and is closed if it stalls."""

    def __init__(self, stalls: StallDetector, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._requests = Pipe(self._process, self._link, self._pump)
        self._responses = Pipe(self._process, self._link, self._pump)
        self._needed = self._sent = 0
        self._read_at_us: int | None = None
        self._stream.on_item = self._requests.write
        stalls.watch(self)

    @property
    def held_bytes(self) -> int:
        return len(self._received)

    def progress(self) -> ConnectionProgress:
        return progress_of(self._session, lambda: (self._responses.arrived, self._requests.arrived))

    def close(self, reason: str) -> None:
        self._session.close(reason)
        self._stream.close()
        self._received.clear()

    def _pump(self) -> None:
        self._pumping = False
        session, held = self._session, self._received
        self._write()
        while session.wants_read:
            held += self._read(self._needed - len(held) if held else self._budget.read_bytes)
            if not held or len(held) < self._needed:
                break
            used, needed = session.consume(memoryview(held))
            del held[:used]
            # After a pause, the session gets the same bytes again before any more are read.
            self._needed = needed if held and session.wants_read else 0
            self._write()
        if session.close_reason is not None:
            self.close(session.close_reason)

    def _read(self, most: int) -> bytes:
        if most <= 0 or not self._requests.is_readable:
            return b""
        if self._link.read_delay_us:
            if self._read_at_us is None:
                self._read_at_us = self._process.now_us() + self._link.read_delay_us
                self._process.call_at(self._read_at_us, self._pump)
            if self._process.now_us() < self._read_at_us:
                return b""
            self._read_at_us = None
        data = self._requests.read(most)
        self._session.got_piece(len(data) < most, self._requests.silence_us)
        return data

    def _write(self) -> None:
        pipe, buffer_bytes = self._responses, self._link.buffer_bytes
        if output := b"".join(self._session.take_output()):
            pipe.write(output)
        if arrived := pipe.read(buffer_bytes):
            self._stream.send(arrived)
        # As on Linux, a full socket takes more only when a third of its buffer is free.
        if self._sent < pipe.written and self._sent - pipe.arrived <= buffer_bytes * 2 // 3:
            before, self._sent = self._sent, min(pipe.written, pipe.arrived + buffer_bytes)
            self._session.sent(self._sent - before)
