"""The `Network` of a simulated client: streams to brokers, and virtual time."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from functools import partial
from typing import Any, Final, TypeVar

from partitions import wire
from partitions.client import Address
from partitions.testing.tasks import Promise, sleep, spawn, within
from partitions.testing.world import KAFKA_PORT, SimWorld, host_of, node_of
from raftlog.testing.reactor import EPOCH_MS
from raftlog.testing.streams import Stream

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)
US: Final = 1_000_000


def address_of(node: int) -> Address:
    """Where clients reach a simulated broker."""
    return Address(host_of(node), KAFKA_PORT)


class SimNetwork:
    """Implements the Kafka client's `Network` on virtual time. The client's `address` must differ
    from all brokers'."""

    def __init__(self, world: SimWorld, address: int) -> None:
        self.world = world
        self.address = address
        self.client_id = f"client{address}"
        self.process = world.reactor.process(f"client{address}")
        self.failures = 0
        """Connection attempts and requests that timed out, or whose connection was refused or
        closed."""

    def connection(self, address: Address) -> SimConnection:
        return SimConnection(self, node_of(address.host))

    def now_s(self) -> float:
        return self.world.reactor.now_us() / US

    def wall_ms(self) -> int:
        return EPOCH_MS + self.world.reactor.now_us() // 1000

    async def sleep(self, seconds: float) -> None:
        await sleep(self.world.reactor, round(seconds * US))

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run the coroutines concurrently, and return their results. An exception in any of them
        ends the simulation."""
        return [await task for task in [spawn(self.world.reactor, work) for work in works]]


class _Response(Awaitable[T]):
    """An awaitable for the response to a request that was already sent. Unlike a coroutine, it
    causes no warning if it is never awaited, as when a client gives up after an earlier request has
    failed."""

    def __init__(self, wait: Callable[[], Awaitable[T]]) -> None:
        self._wait = wait

    def __await__(self) -> Generator[Any, None, T]:
        return self._wait().__await__()


class SimConnection:
    """Implements `ClientConnection` over a virtual stream. `request` sends at once, without being
    awaited, so several can be in flight."""

    def __init__(self, network: SimNetwork, node: int) -> None:
        self.is_closed = False
        self._network = network
        self._world = network.world
        self._node = node
        self._codec = wire.WireClient(network.client_id)
        self._opened: Promise[Stream[bytes] | None] | None = None
        self._stream: Stream[bytes] | None = None
        self._responses: deque[Promise[Any]] = deque()

    async def open(self, timeout_s: float) -> None:
        if self._opened is None:
            self._opened = Promise()
            process, address = self._network.process, self._network.address
            self._world.streams.connect(process, address, self._node, KAFKA_PORT, self._connected)
        if self._stream is None:
            await self._wait(self._opened, timeout_s, "connection refused")

    def request(self, request: wire.Request[R], version: int, timeout_s: float) -> Awaitable[R]:
        response: Promise[R | None] = Promise()
        if self._stream is None or self.is_closed:
            response.resolve(None)
        else:
            self._responses.append(response)
            self._world.send(self._stream, self._codec.ask(request.API_KEY, version, request))
        broken = "the connection was closed without a response"
        return _Response(partial(self._wait, response, timeout_s, broken))

    def close(self) -> None:
        if self._stream is not None:
            self._stream.close()
        self._end()

    async def _wait(self, wanted: Promise[T | None], timeout_s: float, broken: str) -> T:
        value = await within(self._world.reactor, wanted, round(timeout_s * US))
        if value is not None:
            return value
        self._network.failures += 1
        error = ConnectionError(broken) if wanted.done else TimeoutError()
        if not wanted.done:
            self._world.note(self._network.address, "timeout", self._node)
        self.close()
        raise error

    def _connected(self, stream: Stream[bytes] | None) -> None:
        assert self._opened is not None
        if stream is not None and self.is_closed:
            stream.close()
        elif stream is not None:
            self._stream = stream
            stream.on_item = self._received
            stream.on_closed = lambda _: self._end()
        self._opened.resolve(stream)

    def _received(self, data: bytes) -> None:
        self._world.note_frame(self._network.address, "response", self._node, data)
        for _, response in self._codec.receive(data):
            self._responses.popleft().resolve(response)

    def _end(self) -> None:
        self.is_closed = True
        if self._opened is not None:
            self._opened.resolve(None)
        while self._responses:
            self._responses.popleft().resolve(None)
