"""Connections on the virtual network, with the guarantees and failures of TCP.

Rules:
- Items arrive in order and once, until the connection is reset. Items in flight are lost then, and
  the sender cannot know how many.
- A lost packet delays itself and everything after it, like a retransmission. On a cut link, retries
  have a growing back-off, as in TCP: after a cut of ten seconds the next one may take ten more. A
  stall longer than `give_up_us` resets both ends.
- When a process ends, so do its connections. The peer gets a reset, which travels like a packet
  (`kill`), or, after a power loss, learns it only when it next sends something.
- Items that are bytes take their time on a link with a bandwidth. They also count as unsent while
  the link is cut or the peer is paused, as if the kernels' buffers were full.
- An item above the link's MTU holds up all after it. After `UNACKNOWLEDGED_US` both ends are
  reset, as by TCP_USER_TIMEOUT.
- Callbacks never run inside `send`, `close` or `connect`.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from raftlog.testing.network import Address, Link, SendQueue, VirtualNetwork
from raftlog.testing.reactor import VirtualProcess, VirtualReactor

RETRANSMIT_US = 200_000
CONNECT_AGAIN_US = 1_000_000
"""Time until a lost connection request is first repeated."""
GIVE_UP_US = 5_000_000
UNACKNOWLEDGED_US = 10_000_000
_FIN = object()


class StreamReset(ConnectionError):
    """The connection was reset: the peer ended, gave up, or was unreachable for too long."""


class Stream[Item]:
    """One end of a connection. Set `on_item` and `on_closed` in the callback that receives it."""

    def __init__(self, network: StreamNetwork[Item], process: VirtualProcess, address: Address):
        self.address = address
        """Of this end of the connection, not of its peer."""
        self.process = process
        self.on_item: Callable[[Item], None] = lambda item: None
        self.on_closed: Callable[[StreamReset | None], None] = lambda error: None
        """Called once when the connection closes: with None if the peer closed it normally, and
        otherwise with the error."""
        self.on_drained: Callable[[], None] | None = None
        """Called when `unsent_bytes` has fallen to 0."""
        self.is_open = True
        self.peer: Stream[Item]
        self.link: Link
        """Items travel to the peer over this link of the virtual network."""
        self._network = network
        self._queue: deque[tuple[int, object]] = deque()
        self._pumping = False
        self._stalled_since = -1
        self._unsent = SendQueue()
        self._undelivered_bytes = 0
        self._is_held = False

    @property
    def unsent_bytes(self) -> int:
        """The bytes that wait for the link, or for a peer that takes none."""
        if self._is_held:
            return self._undelivered_bytes
        return self._unsent.unsent_bytes(self._network.reactor.now_us())

    @property
    def in_flight(self) -> int:
        """Number of items sent but not delivered yet, for flow control."""
        return len(self._queue)

    def send(self, item: Item) -> None:
        """Queue one item for the peer; dropped silently if the connection has ended."""
        if self.is_open:
            self._push(item)

    def close(self) -> None:
        """Close normally: items in flight still arrive. This end gets no more callbacks."""
        if self.is_open:
            self.is_open = False
            self._push(_FIN)

    def reset(self) -> None:
        """Reset the connection from outside: items in flight are lost in both directions."""
        for end in (self, self.peer):
            end._queue.clear()
            end._end(StreamReset("connection reset"))

    def _push(self, item: object) -> None:
        link = self.link
        link.sent += 1
        quality = link.quality
        delay = self._network.network.delay_us(quality)
        if quality.loss and self._network.random.random() < quality.loss:
            link.lost += 1
            delay += RETRANSMIT_US
        now, size = self._network.reactor.now_us(), _size(item)
        self._undelivered_bytes += size
        leaves = self._unsent.add(link, now, size)
        if leaves > now:
            self._report_at(leaves)
        ready = leaves + delay
        if self._queue:
            ready = max(ready, self._queue[-1][0])
        self._queue.append((ready, item))
        if not self._pumping:
            self._pump_at(ready)

    def _report_at(self, when_us: int) -> None:
        if self.on_drained is not None:
            self.process.deliver_at(when_us, self._report)

    def _report(self) -> None:
        if self.is_open and self.on_drained is not None and not self.unsent_bytes:
            self.on_drained()

    def _pump_at(self, when_us: int) -> None:
        self._pumping = True
        self._network.reactor.post_at(when_us, self._pump)

    def _pump(self) -> None:
        """Deliver items that are due, or handle a lost peer or a cut link."""
        self._pumping = False
        now, peer = self._network.reactor.now_us(), self.peer
        if not self._queue:
            return
        was_held, self._is_held = self._is_held, self.link.cut or peer.process.paused
        if self.link.cut:
            self.link.held += 1
            self._stall(now)
        elif not peer.process.alive:
            self._queue.clear()
            self._end(StreamReset("the peer's process is gone"))
        elif peer.process.paused:
            peer.process.deliver_at(now, self._pump)
        elif self._is_too_large():
            self._lose(now)
        else:
            self._stalled_since = -1
            while self._queue and self._queue[0][0] <= now and not self._is_too_large():
                item = self._queue.popleft()[1]
                self._undelivered_bytes -= _size(item)
                peer._deliver(item)
            if was_held:
                self._report_at(now)
            if self._queue:
                self._pump_at(max(now, self._queue[0][0]))

    def _is_too_large(self) -> bool:
        mtu_bytes = self.link.quality.mtu_bytes
        return mtu_bytes > 0 and _size(self._queue[0][1]) > mtu_bytes

    def _lose(self, now: int) -> None:
        self._is_held = True
        if now - self._queue[0][0] >= UNACKNOWLEDGED_US:
            self.reset()
        else:
            self._pump_at(now + RETRANSMIT_US)

    def _stall(self, now: int) -> None:
        if self._stalled_since < 0:
            self._stalled_since = now
        if now - self._stalled_since > self._network.give_up_us:
            self.reset()
        else:
            self._pump_at(now + max(RETRANSMIT_US, now - self._stalled_since))

    def _deliver(self, item: Any) -> None:
        if not self.is_open:
            return
        if item is _FIN:
            self._end(None)
        else:
            self.on_item(item)

    def _end(self, error: StreamReset | None) -> None:
        if self.is_open:
            self.is_open = False
            if self.process.alive:
                closed = partial(self.on_closed, error)
                self.process.deliver_at(self._network.reactor.now_us(), closed)
        self._network.forget(self)


def _size(item: object) -> int:
    return len(item) if isinstance(item, bytes) else 0


class StreamNetwork[Item]:
    """Listeners and connections over the links of a VirtualNetwork."""

    def __init__(
        self,
        reactor: VirtualReactor,
        network: VirtualNetwork[Any],
        *,
        give_up_us: int = GIVE_UP_US,
    ) -> None:
        self.reactor = reactor
        self.network = network
        self.random = reactor.random
        self.give_up_us = give_up_us
        self._listeners: dict[
            tuple[Address, int], tuple[VirtualProcess, Callable[[Stream[Item]], None]]
        ] = {}
        self._streams: dict[int, Stream[Item]] = {}

    def listen(
        self,
        address: Address,
        port: int,
        process: VirtualProcess,
        accept: Callable[[Stream[Item]], None],
    ) -> None:
        """Call `accept` with every new connection to `port`, while `process` is alive."""
        self._listeners[address, port] = (process, accept)

    def is_listening(self, address: Address, port: int) -> bool:
        """Return whether a running process accepts connections at this address and port."""
        listener = self._listeners.get((address, port))
        return listener is not None and listener[0].alive

    def connect(
        self,
        process: VirtualProcess,
        source: Address,
        target: Address,
        port: int,
        connected: Callable[[Stream[Item] | None], None],
    ) -> None:
        """Open a connection; calls `connected(None)` if it is refused or times out."""
        started = self.reactor.now_us()

        def answer(stream: Stream[Item] | None) -> None:
            back = self.network.delay_us(self.network.quality_of(target, source))
            process.deliver_at(self.reactor.now_us() + back, partial(connected, stream))

        def arrive() -> None:
            now = self.reactor.now_us()
            links = self.network.link(source, target), self.network.link(target, source)
            for link in links:
                link.held += link.cut
            cut = any(link.cut for link in links)
            if cut and now - started <= self.give_up_us:
                self.reactor.post_at(now + max(CONNECT_AGAIN_US, now - started), arrive)
                return
            listener = self._listeners.get((target, port))
            if cut or listener is None or not listener[0].alive:
                answer(None)
                return
            near, far = self._pair(process, source, listener[0], target)
            answer(near)
            far.process.deliver_at(now, partial(listener[1], far))

        delay = self.network.delay_us(self.network.quality_of(source, target))
        self.reactor.post_at(started + delay, arrive)

    def kill(self, process: VirtualProcess) -> None:
        """Reset the connections of a killed process, as the kernel of its machine would."""
        for stream in list(self._streams.values()):
            if stream.process is process:
                stream.is_open = False
                peer = stream.peer
                delay = self.network.delay_us(self.network.quality_of(stream.address, peer.address))
                self.reactor.post_at(self.reactor.now_us() + delay, peer.reset)

    def forget(self, stream: Stream[Item]) -> None:
        """Stop tracking a stream that has been closed or reset."""
        self._streams.pop(id(stream), None)

    @property
    def open_streams(self) -> int:
        """Number of open ends of connections."""
        return len(self._streams)

    def _pair(
        self, process: VirtualProcess, source: Address, other: VirtualProcess, target: Address
    ) -> tuple[Stream[Item], Stream[Item]]:
        near = Stream(self, process, source)
        far = Stream(self, other, target)
        near.peer, far.peer = far, near
        near.link = self.network.link(source, target)
        far.link = self.network.link(target, source)
        for stream in (near, far):
            self._streams[id(stream)] = stream
        return near, far
