"""A client without a socket: encodes requests into a KafkaSession, decodes what it answers."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from partitions.broker.api.registry import Handler
from partitions.broker.server import KafkaSession, RequestBudget, SessionLimits
from partitions.protocol import wire
from raftlog.boundary import Boundary, ContainedFault, boundary_of
from tests.kits.broker.fakes import FakeServices


class Lines:
    """Collects log lines."""

    def __init__(self, boundary: Boundary) -> None:
        self.warnings: list[dict[str, Any]] = []
        self._boundary = boundary

    def warning(self, event: str, *, peer: str, **values: Any) -> None:
        self.warnings.append({"event": event, "peer": peer, **values})

    @property
    def errors(self) -> list[ContainedFault]:
        return self._boundary.faults()


class Client:
    """One connection to a broker of fakes. What `send` gives the session and it does not take yet,
    it is offered again by `receive`, as by its host."""

    def __init__(
        self,
        services: FakeServices,
        limits: SessionLimits | None = None,
        listener: str = "PLAIN",
        connection_id: int = 1,
        request_budget: RequestBudget | None = None,
        peer: str = "10.0.0.1:5000",
        handlers: Mapping[int, Handler] | None = None,
        **session: Any,
    ) -> None:
        """`handlers` replace those of the broker."""
        self.services = services
        self.log = Lines(boundary_of(services.sessions.reactor))
        self.wakes = 0
        self.session = KafkaSession(
            replace(services.sessions, handlers={**services.sessions.handlers, **(handlers or {})}),
            connection_id=connection_id,
            peer=peer,
            listener=listener,
            limits=limits or SessionLimits(),
            request_budget=request_budget or RequestBudget(1 << 28),
            log=self.log,
            on_output=self._woken,
            **session,
        )
        self._side = wire.WireClient("client")
        self._left = b""

    def _woken(self) -> None:
        self.wakes += 1

    def encode(self, key: int, version: int, body: Any) -> bytes:
        """A request with the next correlation id."""
        return self._side.ask(key, version, body)

    def send(self, key: int, version: int, body: Any) -> int:
        """Send a request; its correlation id."""
        self._left += self.encode(key, version, body)
        self._go_on()
        return self._side.last_id

    def _go_on(self) -> None:
        if self._left and self.session.wants_read:
            self._left = self._left[self.feed(self._left)[0] :]

    def feed(self, data: bytes) -> tuple[int, int]:
        """Hand bytes to the session as its host would: (used, needed)."""
        return self.session.consume(memoryview(bytearray(data)))

    def receive(self) -> list[tuple[int, Any]]:
        """All responses that are ready: (correlation id, body)."""
        data = b""
        while output := b"".join(self.session.take_output()):
            data += output
            self.session.sent(len(output))
            self._go_on()
        return self._side.receive(data)

    def ask(self, key: int, version: int, body: Any) -> Any:
        """Send a request and take its response, which must be ready at once."""
        correlation_id = self.send(key, version, body)
        ((answered, response),) = self.receive()
        assert answered == correlation_id
        return response
