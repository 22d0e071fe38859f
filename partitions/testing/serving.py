"""The broker's side of a simulated client connection, in place of
`partitions.server.host.listener`."""

from __future__ import annotations

from typing import Any

from partitions.api import SessionServices
from partitions.server.limits import SessionLimits
from partitions.server.request_budget import RequestBudget
from partitions.server.session import KafkaSession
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
        self._session = KafkaSession(
            services,
            connection_id=number,
            peer=f"client{stream.peer.address}:{number}",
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
