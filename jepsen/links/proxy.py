"""TCP proxies that can hold back, delay and modify data, and answer in place of the server.

    with ProxyThread() as proxies:
        proxy = proxies.open(("127.0.0.1", 0), ("127.0.0.1", 9092), PassThrough)
        ... clients connect to proxy.address ...

A cut loses no data: connections stay open, and transmit the data after the heal. New connections
are accepted during a cut, and served after the heal if the client still waits.
"""

import logging
import random
import socket
import struct
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from contextlib import suppress
from typing import Final, NamedTuple

import trio

from jepsen.links.relay import PassThrough, Relay, RelayedChunk
from raftlog import free_ports, system
from raftlog.system import Address

Delay = tuple[float, float]
"""The minimum and maximum of a random delay, in seconds."""
NO_DELAY: Final = (0.0, 0.0)
READ_BYTES: Final = 16 * 1024
WAITING_MAX: Final = 256
"""At most this many chunks wait in each direction of a connection. Then the proxy stops reading."""
CONNECTIONS_MAX: Final = 1000
"""A proxy serves at most this many connections. Other clients wait in the kernel's queue."""
BACKLOG: Final = 128
RETRY_S: Final = 0.05
OVERTAKEN_S: Final = 0.05
"""On a reordering link, a chunk waits this many seconds for a later chunk to overtake it."""
RESET: Final = struct.pack("ii", 1, 0)
"""With this value of SO_LINGER, closing a socket sends a connection reset."""
log = logging.getLogger(__name__)


class Direction:
    """The current faults (a cut, a delay or reordering) of the traffic from one node or client to
    another. All proxied connections between the two share this object."""

    def __init__(self) -> None:
        self.delay_s: Delay = NO_DELAY
        self.reorders = False
        """Whether later data may overtake earlier data in this direction of the link. That needs a
        relay that splits the byte stream into whole requests."""
        self.hits = Counter[str]()
        """Counts how often data was held back (`cut`), delayed (`slow`) or overtaken
        (`reorder`)."""
        self.released = trio.Event()
        """The event that ends the delay of the data that is queued now."""
        self._healed = trio.Event()
        self._healed.set()

    @property
    def is_cut(self) -> bool:
        return not self._healed.is_set()

    def set(self, *, cut: bool = False, delay_s: Delay = NO_DELAY, reorders: bool = False) -> None:
        """Set the state of the link. Call it in the proxies' thread: see `ProxyThread.call`."""
        self.delay_s, self.reorders = delay_s, reorders
        if not cut:
            self._healed.set()
        elif not self.is_cut:
            self._healed = trio.Event()

    def release(self) -> None:
        """Deliver all delayed data now. Call it in the proxies' thread."""
        self.released.set()
        self.released = trio.Event()

    async def until_healed(self) -> None:
        while self.is_cut:
            self.hits["cut"] += 1
            await self._healed.wait()


class Directions(NamedTuple):
    """The current network faults of a proxied connection, for each direction: to the server and to
    the client."""

    to_server: Direction
    to_client: Direction

    async def until_healed(self) -> None:
        """Wait until neither direction is cut, since TCP needs both to connect."""
        while any(direction.is_cut for direction in self):
            for direction in self:
                await direction.until_healed()


def _undisturbed(_: Address) -> Directions:
    return Directions(Direction(), Direction())


class DeliveryQueue:
    """Queues the data for one side of a connection, and delivers it as the state of the link
    allows."""

    def __init__(self, direction: Direction, stream: trio.abc.SendStream) -> None:
        self._direction = direction
        self._stream = stream
        self._put, self._parts = trio.open_memory_channel[tuple[float, bytes, trio.Event]](
            WAITING_MAX
        )

    async def put(self, data: bytes, after_s: float = 0.0) -> None:
        """Queue `data` for the proxy to send on, after `after_s` seconds plus any injected latency.
        Empty data marks the end of the stream."""
        due = trio.current_time() + after_s + random.uniform(*self._direction.delay_s)
        if self._direction.delay_s != NO_DELAY:
            self._direction.hits["slow"] += 1
        if self._direction.is_cut:
            self._direction.hits["cut"] += 1
        await self._put.send((due, data, self._direction.released))

    async def deliver(self) -> None:
        """Send the data that the proxy has queued for one side of a connection, subject to the
        injected network faults. Return at the end of the stream."""
        async for due, data, released in self._parts:
            if due > trio.current_time():
                with trio.move_on_at(due):
                    await released.wait()
            await self._direction.until_healed()
            if not data:
                return
            following = await self._next() if self._direction.reorders else None
            if following:
                self._direction.hits["reorder"] += 1
                await self._stream.send_all(following)
            await self._stream.send_all(data)
            if following == b"":
                return

    async def _next(self) -> bytes | None:
        """Take the next chunk of data that the proxy has queued, so that it can overtake the
        current one. Return None if none arrives within a short time."""
        with trio.move_on_after(OVERTAKEN_S):
            return (await self._parts.receive())[1]
        return None


class _Connection:
    """A connection from a client to the server. It ends when either side closes it."""

    def __init__(
        self,
        client: trio.SocketStream,
        server: trio.SocketStream,
        directions: Directions,
        relay: Relay,
    ) -> None:
        self._client = client
        self._server = server
        self._relay = relay
        self._to_client = DeliveryQueue(directions.to_client, client)
        self._to_server = DeliveryQueue(directions.to_server, server)

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._read, self._client, self._relay.from_client, self._to_server)
            nursery.start_soon(self._read, self._server, self._relay.from_server, self._to_client)
            for queue in (self._to_client, self._to_server):
                nursery.start_soon(self._deliver, queue, nursery.cancel_scope)

    async def _read(
        self,
        side: trio.SocketStream,
        relay: Callable[[bytes], Iterable[RelayedChunk]],
        onward: DeliveryQueue,
    ) -> None:
        with suppress(trio.BrokenResourceError):
            while data := await side.receive_some(READ_BYTES):
                for chunk in relay(data):
                    if chunk.until is not None:
                        await chunk.until()
                    if chunk.drops_client:
                        with suppress(OSError):  # it has left
                            self._client.socket.shutdown(socket.SHUT_RDWR)
                        continue
                    queue = self._to_client if chunk.to_client else self._to_server
                    await queue.put(chunk.data, chunk.after_s)
        await onward.put(b"")  # the other side still has to receive the queued data

    async def _deliver(self, queue: DeliveryQueue, connection: trio.CancelScope) -> None:
        # The other side has closed it, which `_read` notices too, or a relay has dropped it.
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await queue.deliver()
            connection.cancel()


class Proxy:
    """A proxy for one port. It refuses connections while the server does not listen."""

    def __init__(
        self,
        listen: Address,
        target: Address | Callable[[], Address],
        relay: Callable[[], Relay],
        directions: Callable[[Address], Directions],
    ) -> None:
        """Create a proxy from `listen` to the server at `target`. Given a client's address,
        `directions` returns the state (cut, delayed or reordered) of both directions of that
        client's link. It may block, and is called in another thread."""
        self._target = target if callable(target) else lambda: target
        self._relay = relay
        self._directions = directions
        self._socket: trio.socket.SocketType
        self._accepting: trio.CancelScope | None = None
        """The scope of the accept loop; None while the proxy does not listen."""
        self.address = listen

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Run the proxy until cancelled. `task_status` is notified after the first check of whether
        the target server is listening."""
        socket.create_server(self.address).close()  # Fail now if the port is taken.
        try:
            self._look()
            task_status.started()
            async with trio.open_nursery() as nursery:
                while True:
                    if self._accepting is None:
                        await trio.sleep(RETRY_S)
                        with suppress(OSError):  # somebody else has the port for now
                            self._look()
                    else:
                        with self._socket:
                            await self._accept(nursery, self._accepting)
        finally:
            if self._accepting is not None:
                self._socket.close()

    def _look(self) -> None:
        """Start to listen if the target server does.

        Until then the port is not even bound: macOS drops connections to a bound port that does not
        listen, where Linux refuses them.
        """
        if system.is_listening(self._target()):
            listener = socket.create_server(self.address, backlog=BACKLOG)
            self._socket = trio.socket.from_stdlib_socket(listener)
            self._accepting = trio.CancelScope()

    def _refuse(self) -> None:
        """Stop listening, because the server does not listen any more."""
        if self._accepting is not None:
            self._accepting.cancel()
            self._accepting = None

    async def _accept(self, nursery: trio.Nursery, accepting: trio.CancelScope) -> None:
        with accepting:
            while True:
                if len(nursery.child_tasks) < CONNECTIONS_MAX:
                    with suppress(OSError):  # the client has left, or no file descriptors are left
                        client, address = await self._socket.accept()
                        nursery.start_soon(self._serve, trio.SocketStream(client), address)
                        continue
                await trio.sleep(RETRY_S)

    async def _serve(self, client: trio.SocketStream, address: Address) -> None:
        async with client:
            try:
                directions = await trio.to_thread.run_sync(self._directions, address)
                await directions.until_healed()
                if system.has_closed(client.socket.fileno()):
                    return  # none of its data ever got through
                server = await trio.open_tcp_stream(*self._target())
            except OSError:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
                self._refuse()
                return
            async with server:
                try:
                    await _Connection(client, server, directions, self._relay()).run()
                except Exception:  # from the relay, which may not expect this data
                    log.exception("closing a connection through %s:%d on error", *self.address)


class ProxyThread:
    """A context manager that runs any number of proxies in one background thread."""

    def __enter__(self) -> ProxyThread:
        began: Future[trio.lowlevel.TrioToken] = Future()
        self._thread = threading.Thread(target=trio.run, args=[self._run, began], daemon=True)
        self._thread.start()
        self._token = began.result()
        return self

    async def _run(self, began: Future[trio.lowlevel.TrioToken]) -> None:
        async with trio.open_nursery() as self._nursery:
            began.set_result(trio.lowlevel.current_trio_token())
            await trio.sleep_forever()

    def __exit__(self, *exception: object) -> None:
        with suppress(trio.RunFinishedError):
            self.call(self._nursery.cancel_scope.cancel)
        self._thread.join()

    def call[T](self, function: Callable[[], T]) -> T:
        """Call a function in the proxies' thread. Raises RunFinishedError if it has ended."""
        return trio.from_thread.run_sync(function, trio_token=self._token)

    def wait[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Like `call`, for an async function."""
        return trio.from_thread.run(function, trio_token=self._token)

    def open(
        self,
        listen: Address,
        target: Address | Callable[[], Address],
        relay: Callable[[], Relay] = PassThrough,
        directions: Callable[[Address], Directions] | None = None,
    ) -> Proxy:
        """Start a proxy for the server at `target` on this machine.

        Clients can connect immediately. Port 0 selects a free port. Without `directions`, the link
        is never disturbed. A function as `target` chooses the server for each connection.
        """
        host, port = listen
        address = host, port or free_ports.pick(1)[0]
        proxy = Proxy(address, target, relay, directions or _undisturbed)
        trio.from_thread.run(self._nursery.start, proxy.run, trio_token=self._token)
        return proxy
