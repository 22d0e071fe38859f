"""The `Network` of a simulated client: streams to brokers, and virtual time."""

import math
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from functools import partial
from typing import Any, Final

from partitions.clients.kafka import Address
from partitions.clients.kafka.pipeline import PipelinedCall, RequestPipeline
from partitions.protocol import wire
from partitions.testing.tasks import Promise, sleep, spawn, within
from partitions.testing.world import KAFKA_PORT, SimWorld, host_of, node_of
from raftlog.seams import Timer
from raftlog.testing.reactor import EPOCH_MS
from raftlog.testing.streams import Stream

US: Final = 1_000_000
BREAK_CHANCES: Final = (0, 0.02, 0.2)
"""The values from which simulations draw a `break_chance`."""
BREAK_WITHIN_US: Final = 2_000
"""A drawn break comes up to this long after its request, so that some of the requests in flight
have taken effect, and others have not."""
STALLED: Final = (wire.ApiKey.PRODUCE, wire.ApiKey.TXN_OFFSET_COMMIT, wire.ApiKey.END_TXN)
STALLS_US: Final = (1, 100_000, 3_000_000, 3_000_000)
"""A stalled request arrives within one of these times after its client has lost the connection.
With the first, only the response is lost."""
OVERTAKES: Final = 0.3
"""The chance that it arrives earlier, along with a later request of `STALLED` from its client. That
is when it can do most harm."""
LINGER_US: Final = 1_000_000
"""The broker's end of a stalled connection stays open this long after the last request."""
_CLOSED: Final = "the connection was closed without a response"


def address_of(node: int) -> Address:
    """Where clients reach a simulated broker."""
    return Address(host_of(node), KAFKA_PORT)


class SimNetwork:
    """Implements the Kafka client's `Network` on virtual time. The client's `address` must differ
    from all brokers'."""

    def __init__(self, world: SimWorld, address: int, *, sends_at_once: bool = False) -> None:
        """With `sends_at_once`, no request waits for an earlier one, as with Kafka's producers."""
        self.sends_at_once = sends_at_once
        self.round_trips = 0
        """The longest chain so far of requests that each began after the response to the former."""
        self.break_chance = 0.0
        """The chance that a request which overlaps with another breaks their connection."""
        self.breaks = 0
        """The connections that `break_chance` has broken with several requests in flight."""
        self.stall_chance = 0.0
        """The chance that a request of `STALLED`, with those behind it, hangs in a proxy. That
        drops the client's connection, and delivers the requests later."""
        self.stalled: list[Callable[[], None]] = []
        """For each connection with stalled requests, the function that delivers them."""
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

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run the coroutines concurrently, and return their results. An exception in any of them
        ends the simulation."""
        return [await task for task in [spawn(self.world.reactor, work) for work in works]]


class _Response[T](Awaitable[T]):
    """An awaitable for the response to a request that was already sent. Unlike a coroutine, it
    causes no warning if it is never awaited, as when a client gives up after an earlier request has
    failed."""

    def __init__(self, wait: Callable[[], Awaitable[T]]) -> None:
        self._wait = wait

    def __await__(self) -> Generator[Any, None, T]:
        return self._wait().__await__()


class SimConnection:
    """Implements `ClientConnection` over a virtual stream. `request` takes effect without being
    awaited."""

    def __init__(self, network: SimNetwork, node: int) -> None:
        self.is_closed = False
        self._network = network
        self._world = network.world
        self._node = node
        codec = wire.WireClient(network.client_id)
        self._pipeline = RequestPipeline(codec, sends_at_once=network.sends_at_once)
        self._opened: Promise[Stream[bytes] | None] | None = None
        self._stream: Stream[bytes] | None = None
        self._depths = deque[int]()
        """For each request in flight, the length of the chain of round trips that it ends."""
        self._stalled: list[bytes] = []
        self._deadline_s = math.inf
        self._timer: Timer | None = None

    @property
    def is_receiving_records(self) -> bool:
        """Return whether a part of a Fetch response has arrived, and the rest has not."""
        return self._pipeline.is_receiving_records

    async def open(self, timeout_s: float) -> None:
        if self._opened is None:
            self._opened = Promise()
            process, address = self._network.process, self._network.address
            self._world.streams.connect(process, address, self._node, KAFKA_PORT, self._connected)
        if self._stream is not None:
            return
        if await within(self._world.reactor, self._opened, round(timeout_s * US)) is None:
            self._network.failures += 1
            if self._opened.done:
                self.close()
                raise ConnectionError("connection refused")
            self._time_out()
            raise TimeoutError

    def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> Awaitable[R]:
        done = Promise[None]()
        call: PipelinedCall[Any] = PipelinedCall(
            request, version, timeout_s, alone, partial(done.resolve, None)
        )
        if self._stream is None:
            call.finish(ConnectionError(_CLOSED))
        else:
            self._pipeline.add(call, self._network.now_s())
            self._send()
        return _Response(partial(self._result, call, done))

    def close(self) -> None:
        if self._stream is not None and not self._stalled:
            self._stream.close()
        self._end()

    async def _result[R: wire.Response](self, call: PipelinedCall[R], done: Promise[None]) -> R:
        await done
        if isinstance(call.outcome, OSError):
            self._network.failures += 1
        return call.result()

    def _send(self) -> None:
        network, reactor = self._network, self._world.reactor
        for frame in self._pipeline.start(network.now_s()):
            assert self._stream is not None
            if self._stalled or self._stalls(frame):
                self._stall(self._stream, frame)
            else:
                self._world.send(self._stream, frame)
            self._depths.append(network.round_trips + 1)
            may_break = network.break_chance > 0 and len(self._depths) > 1
            if may_break and reactor.random.random() < network.break_chance:
                delay_us = reactor.random.randrange(BREAK_WITHIN_US)
                reactor.post_at(reactor.now_us() + delay_us, self._break)
        self._set_timer()

    def _stalls(self, frame: bytes) -> bool:
        chance = self._network.stall_chance
        if not chance or wire.peek_header(frame[4:])[0] not in STALLED:
            return False
        random = self._world.reactor.random
        for deliver in [each for each in self._network.stalled if random.random() < OVERTAKES]:
            deliver()
        return random.random() < chance

    def _stall(self, stream: Stream[bytes], frame: bytes) -> None:
        reactor = self._world.reactor

        def drop() -> None:
            self._world.note(self._network.address, "stall", self._node)
            self._stream, stream.on_item = None, lambda data: None
            self._end()
            self._network.stalled.append(deliver)
            delay_us = reactor.random.randrange(reactor.random.choice(STALLS_US))
            reactor.post_at(reactor.now_us() + delay_us, deliver)

        def deliver() -> None:
            if deliver not in self._network.stalled:
                return
            self._network.stalled.remove(deliver)
            for each in self._stalled:
                self._world.send(stream, each)
            reactor.post_at(reactor.now_us() + LINGER_US, stream.close)

        if not self._stalled:
            reactor.post_at(reactor.now_us() + BREAK_WITHIN_US, drop)
        self._stalled.append(frame)

    def _set_timer(self) -> None:
        deadline_s = self._pipeline.deadline_s()
        if deadline_s == self._deadline_s:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._deadline_s, self._timer = deadline_s, None
        if deadline_s < math.inf:
            self._timer = self._world.reactor.call_at(round(deadline_s * US), self._time_out)

    def _time_out(self) -> None:
        self._world.note(self._network.address, "timeout", self._node)
        self._pipeline.fail(TimeoutError())
        self.close()

    def _break(self) -> None:
        if self._stream is not None and self._stream.is_open and len(self._depths) > 1:
            self._network.breaks += 1
            self._world.note(self._network.address, "break", self._node)
            self._stream.reset()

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
        network = self._network
        self._world.note_frame(network.address, "response", self._node, data)
        for _ in self._pipeline.receive(data, network.now_s()):
            network.round_trips = max(network.round_trips, self._depths.popleft())
        self._send()

    def _end(self) -> None:
        self.is_closed = True
        if self._opened is not None:
            self._opened.resolve(None)
        self._pipeline.fail(ConnectionError(_CLOSED))
        self._set_timer()
