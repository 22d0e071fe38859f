"""Reads frames from a non-blocking socket, and writes to it in order without a task switch.

Reading: the `poller` calls a stream whenever its socket is readable. All streams of a thread share
one receive buffer, because received data is handled before the next await. Only an incomplete frame
is kept, in a buffer of its own into which the socket is then read directly. That buffer grows with
the received data: the length field alone, which an attacker may forge, allocates nothing. These
buffers come from a small pool, because touching fresh memory costs as much as receiving into it.

Writing: `write` sends at once what the socket takes. A task takes over only when the socket is
full, or after SEND_BYTES, so that other tasks can run.

TLS is below the stream, in the socket: see `tls_socket`.
"""

import socket
import threading
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import islice
from typing import Final, Protocol
from weakref import WeakValueDictionary

import trio
from trio.lowlevel import wait_readable, wait_writable

from raftlog import system
from raftlog.buffers import drop_bytes, first_bytes
from raftlog.host import poller
from raftlog.host.reactor import Wake
from raftlog.host.tls_socket import PLAINTEXT_BYTES_MAX, TlsSocket
from raftlog.interruptions import raise_if_from_signal
from raftlog.system import VECTORS_MAX
from raftlog.system.tcp_counts import has_unread_bytes
from raftlog.types import Buffer

RECEIVE_BYTES: Final = 256 * 1024
_SHARED_BUFFER_BYTES: Final = poller.SHARED_BYTES + max(RECEIVE_BYTES, PLAINTEXT_BYTES_MAX)
SEND_BYTES = 2 * 1024 * 1024
"""After sending this many bytes a stream lets other tasks run, even if the socket would take
more."""
GROWTH = 8
"""The buffer for a partly received frame is at most this many times as large as the bytes received
so far (but at least `_Pool.STEP_BYTES`). So a frame of a megabyte is copied only once or twice, and
a frame that is never completed takes bounded memory."""

Consume = Callable[[memoryview], tuple[int, int]]
"""A callback that handles the complete frames at the start of a buffer.

It returns the bytes consumed, and the size of the next frame or 0 if that is unknown. It may leave
a complete frame only if it has paused the stream, and then gets the frame again after `resume`.
"""
RunPass = Callable[[Consume, memoryview], tuple[int, int]]
"""A function that calls a frame handler on a buffer, and then runs the work that the handler has
deferred, as `TrioReactor.run_pass` does."""


class ReadAhead(Protocol):
    """A limit, shared by many streams, on how much they receive before it is parsed."""

    @property
    def read_bytes(self) -> int:
        """The most bytes that the next read may receive. It is never above RECEIVE_BYTES."""


class FullReadAhead:
    """The default `ReadAhead`, which always allows a read of RECEIVE_BYTES."""

    read_bytes = RECEIVE_BYTES


class _Pool:
    """Reusable buffers for incomplete frames, bounded in number and size.

    Budgets count a frame's size, and not its buffer's. So only `KEPT_MAX` frames at a time get a
    buffer that is much larger than they need: slow senders would otherwise pin a large one each.
    """

    KEPT_MAX: Final = 8
    KEPT_BYTES_MAX: Final = 2 * 1024 * 1024
    STEP_BYTES: Final = 64 * 1024

    def __init__(self) -> None:
        self._free: list[memoryview] = []
        self._oversized: WeakValueDictionary[int, memoryview] = WeakValueDictionary()
        """Such buffers in use, by their `id`. A closed stream may drop its buffer unannounced."""

    def take(self, size: int) -> memoryview:
        """Take a buffer of at least `size` bytes; small buffers have exactly that size."""
        if size < self.STEP_BYTES:
            return memoryview(bytearray(size))
        fitting = size + size // 16
        may_be_oversized = len(self._oversized) < self.KEPT_MAX
        for position, buffer in enumerate(self._free):
            if len(buffer) >= size and (may_be_oversized or len(buffer) <= fitting):
                del self._free[position]
                break
        else:
            rounded = -(-size // self.STEP_BYTES) * self.STEP_BYTES
            buffer = memoryview(bytearray(rounded if may_be_oversized else size))
        if len(buffer) > fitting:
            self._oversized[id(buffer)] = buffer
        return buffer

    def give_back(self, buffer: memoryview) -> None:
        """Return a receive buffer to the pool; the caller must not use it any more. Only large
        buffers are kept for reuse."""
        if not self.STEP_BYTES <= len(buffer) <= self.KEPT_BYTES_MAX:
            return
        self._oversized.pop(id(buffer), None)
        if len(self._free) >= self.KEPT_MAX:
            smallest = min(range(len(self._free)), key=lambda position: len(self._free[position]))
            if len(self._free[smallest]) >= len(buffer):
                return
            del self._free[smallest]
        self._free.append(buffer)


_of_thread: Final = threading.local()


def _buffers() -> tuple[memoryview, _Pool]:
    """Return this thread's receive buffer and buffer pool. Each loop's thread has its own."""
    if not hasattr(_of_thread, "pool"):
        _of_thread.received = memoryview(bytearray(_SHARED_BUFFER_BYTES))
        _of_thread.pool = _Pool()
    return _of_thread.received, _of_thread.pool


def _capacity_for(needed: int, have: int) -> int:
    """Return the buffer size for a frame of `needed` bytes, of which `have` were received."""
    return max(have + 1, min(needed, max(_Pool.STEP_BYTES, GROWTH * have)))


class Stream:
    """A framed connection that owns its socket. `run` serves it until the connection closes."""

    def __init__(
        self,
        sock: socket.socket,
        *,
        max_pending_bytes: int,
        on_sent: Callable[[int], None] | None = None,
        ahead: ReadAhead | None = None,
    ) -> None:
        """Take over `sock`. `on_sent` is called with a byte count whenever the kernel accepts
        output."""
        sock.setblocking(False)
        system.send_at_once(sock)
        self._sock = sock
        self._tls = sock.session if isinstance(sock, TlsSocket) else None
        self._received, self._pool = _buffers()
        self._out: list[Buffer] = []
        self._blocked = False
        self._wake = Wake()
        self._resume = Wake()
        self.paused = False
        """True between `pause` and `resume`, while nothing is read."""
        self._repeats = False
        """True from `pause` until the frames that were buffered by then have been passed to the
        handler again. Nothing new is received meanwhile."""
        self._ahead = ahead or FullReadAhead()
        self._rest: tuple[memoryview, int, int] | None = None
        """Input that is not handled yet is kept here as (buffer, bytes in it, size of its first
        frame)."""
        self._is_at_end = False
        self.kept_bytes = 0
        """Of received frames that are incomplete or not handled yet."""
        self._scope = trio.CancelScope()
        self.pending_bytes = 0
        """Queued for sending, and not yet accepted by the kernel."""
        self._max_pending_bytes = max_pending_bytes
        self.closed = False
        self.error = ""
        """Why the connection broke; empty if it is open, or either side has closed it."""
        self._on_sent = on_sent
        self.on_drained: Callable[[], None] | None = None
        """Called when the kernel has accepted all output that had to be queued."""
        self.has_priority = False
        """Set before `run` for a peer's connection, so that clients do not hold up its input."""
        self.is_preferred = False
        self.on_piece: Callable[[bool], None] | None = None
        """Called after each read of a frame that takes several. It is told whether the read got
        less than it asked for, and so has emptied the socket. See also `_report_if_empty`."""

    # --- writing

    def write(self, buffers: list[Buffer]) -> bool:
        """Send the buffers in order, and queue what the socket does not take at once.

        Return False if the stream was closed before, or is closed now because the queue has
        exceeded `max_pending_bytes`.
        """
        if self.closed:
            return False
        self._out += buffers
        if self._blocked:
            self.pending_bytes += sum(map(len, buffers))
            if self.pending_bytes > self._max_pending_bytes:
                self.error = f"more than {self._max_pending_bytes} bytes waited to be sent"
                self.close()
                return False
            return True
        try:
            self._send()
        except BlockingIOError:
            self._blocked = True
            self.pending_bytes = sum(map(len, self._out))
            self._wake.set()
        return True

    def _send(self) -> None:
        out, left = self._out, SEND_BYTES
        while out:
            if left <= 0:
                raise BlockingIOError
            batch = out if len(out) <= VECTORS_MAX else list(islice(out, VECTORS_MAX))
            size = sum(map(len, batch))
            if size > 2 * SEND_BYTES:
                batch = first_bytes(batch, SEND_BYTES)
            try:
                sent = self._sock.sendmsg(batch)
            except BlockingIOError:
                raise
            except OSError as error:
                self._note(error)
                self.close()
                return
            left -= sent
            if sent == size and batch is out:
                out.clear()
            else:
                drop_bytes(out, sent)
            if self._on_sent is not None:
                self._on_sent(sent)

    async def _drain(self) -> None:
        while True:
            await self._wake.wait()
            while self._out:
                try:
                    self._send()
                except BlockingIOError:
                    self.pending_bytes = sum(map(len, self._out))
                    try:
                        await wait_writable(self._sock)
                    except OSError:
                        self.close()
            self.pending_bytes = 0
            self._blocked = False
            if self.on_drained is not None:
                self.on_drained()

    def _note(self, error: OSError) -> None:
        raise_if_from_signal(error)
        self.error = self.error or error.strerror or str(error)

    def unacknowledged_s(self) -> float:
        """Return the seconds since the peer's kernel last acknowledged data, or inf if unknown."""
        return float("inf") if self.closed else system.unacknowledged_s(self._sock)

    # --- reading

    def prefer(self) -> None:
        """From now on, give this connection extra turns while many are readable: see `poller`."""
        self.is_preferred = True
        poller.current().prefer(self._sock.fileno())

    def pause(self) -> None:
        """Stop reading after the current frame."""
        self.paused = self._repeats = True

    def resume(self) -> None:
        """Continue reading after `pause`."""
        if self.paused:
            self.paused = False
            self._resume.set()

    async def _receive(self, into: memoryview, size: int) -> int:
        """Receive up to `size` bytes, waiting if needed. Return 0 if the connection closed or
        broke."""
        sock, tls = self._sock, self._tls
        while True:
            try:
                if tls is None or not tls.buffered:
                    await wait_readable(sock)
                return sock.recv_into(into, size)
            except BlockingIOError:
                self._report_if_empty()  # a part of a TLS record
            except OSError as error:
                self._note(error)
                return 0

    async def _read(self, consume: Consume) -> None:
        polling, tls = poller.current(), self._tls
        take = partial(self._take, polling, consume)
        while not self._is_at_end:
            if tls is not None and tls.buffered:
                polling.serve_priority_if_due()
                take()
            else:
                await polling.serve(
                    self._sock.fileno(),
                    take,
                    has_priority=self.has_priority,
                    is_preferred=self.is_preferred,
                )
            rest, self._rest = self._rest, None
            if rest is not None:
                self._is_at_end = not await self._read_rest(consume, rest[0], rest[1], rest[2])
            elif not self._is_at_end:
                await self._until_resumed()

    def _take(self, polling: poller.Poller, consume: Consume) -> bool:
        """Read from the readable socket, and pass the complete frames to `consume`.

        This is the fast path, which runs as a callback. It returns False to wake the stream's trio
        task instead: at the end of the stream, after a pause, or when the input needs more than
        another plain read.
        """
        # The socket does not report what waits in the TLS session, so that is read at once.
        while self._take_once(polling, consume):
            if self._tls is None or not self._tls.buffered:
                return True
        return False

    def _take_once(self, polling: poller.Poller, consume: Consume) -> bool:
        rest = self._rest
        if rest is None:
            into = self._received[polling.shared_bytes :]  # the pass may still use the bytes before
            size = self._ahead.read_bytes
        elif self._repeats:
            return False
        else:
            into, size = rest[0][rest[1] : rest[2]], 0
        try:
            count = self._sock.recv_into(into, size)
        except BlockingIOError:
            self._report_if_empty()
            return True  # a part of a TLS record
        except OSError as error:
            self._note(error)
            count = 0
        if not count:
            self._is_at_end, self._rest = True, None
            return False
        if polling.is_sharing:
            polling.shared_bytes += count
        if rest is not None:
            self._got_piece(count < len(into))
            return self._complete(polling, consume, rest[0], rest[1] + count, rest[2])
        consumed, needed = consume(into[:count])
        if consumed < count:
            self._got_piece(count < size)
            return self._keep(into[consumed:count], needed)
        return not self._repeats

    def _got_piece(self, has_emptied: bool) -> None:
        if self.on_piece is not None:
            self.on_piece(has_emptied)

    def _report_if_empty(self) -> None:
        """Tell `on_piece` if the stream has to wait for the sender now.

        A read that gets all that it asked for can empty the socket too. That is usual with TLS,
        whose records end where the reads do.
        """
        if self.on_piece is None or (self._tls is not None and self._tls.buffered):
            return
        if not has_unread_bytes(self._sock):
            self.on_piece(True)

    def _keep(self, rest: memoryview, needed: int) -> bool:
        """Save received bytes that are not consumed yet in a buffer of this stream. Return True if
        plain socket reads can complete the frame, and False if the stream's trio task has to take
        over."""
        held = memoryview(bytearray(rest)) if self.paused else self._copy(rest, needed)
        self._rest = held, len(rest), needed
        self.kept_bytes = len(rest)
        return len(rest) < needed and not self._repeats

    def _complete(
        self, polling: poller.Poller, consume: Consume, held: memoryview, have: int, needed: int
    ) -> bool:
        """Pass a partly received frame to `consume` if it is complete now. The buffer `held` has
        `have` of its `needed` bytes.

        Return False if the stream's trio task has to continue the reading, instead of the socket's
        callback.
        """
        if have < needed:
            if have == len(held):
                held = self._carry(held, 0, have, needed)
            self._rest, self.kept_bytes = (held, have, needed), have
            return True
        self._rest, self.kept_bytes = None, 0
        consumed, needed = consume(held[:have])
        if consumed < have:
            self._report_if_empty()
        goes_on = self._keep(held[consumed:have], needed) if consumed < have else not self._repeats
        # The rest of the pass may still use the frame's bytes, so the buffer is reused only after
        # it.
        polling.after_input(partial(self._pool.give_back, held))
        return goes_on

    async def _read_rest(self, consume: Consume, held: memoryview, have: int, needed: int) -> bool:
        """Keep receiving into the buffer `held`, and passing frames to `consume`, until no partial
        frame is left. Return False if the stream ends first."""
        try:
            while True:
                count = await self._fill(held, have, needed)
                if not count:
                    return False
                if poller.current().serve_priority_if_due():
                    self._got_piece(False)  # That time was not the sender's either.
                consumed, needed = consume(held[:count])
                have = count - consumed
                if not have:
                    return True
                self._report_if_empty()
                held = self._carry(held, consumed, count, needed)
        finally:
            self.kept_bytes = 0
            self._pool.give_back(held)

    def _copy(self, rest: memoryview, needed: int) -> memoryview:
        held = self._pool.take(_capacity_for(needed, len(rest)))
        held[: len(rest)] = rest
        return held

    def _carry(self, held: memoryview, consumed: int, count: int, needed: int) -> memoryview:
        """Return a buffer of the right size that begins with the unconsumed bytes of `held`.

        While the stream is paused, the buffer does not grow, and a mostly empty one is given up.
        """
        have = count - consumed
        if self.paused and len(held) > 2 * have:
            exact = memoryview(bytearray(held[consumed:count]))
            self._pool.give_back(held)
            return exact
        capacity = have if self.paused else _capacity_for(needed, have)
        if consumed or capacity > len(held):
            other = self._pool.take(capacity)
            other[:have] = held[consumed:count]
            self._pool.give_back(held)
            return other
        return held

    async def _fill(self, held: memoryview, have: int, needed: int) -> int:
        """Receive until `held` is full or has `needed` bytes, and return how many it has.

        If `needed` is 0, any new byte is enough. The result is 0 at the end of the stream. While
        the stream is paused nothing is received, and the buffered data is handled again on resume.
        """
        self.kept_bytes = have
        more = have < needed or not needed
        while more and not self._repeats:
            count = await self._receive(held[have : max(needed, have + 1)], 0)
            if not count:
                return 0
            have += count
            self.kept_bytes = have
            more = have < min(needed, len(held))
            self._got_piece(more)
        await self._until_resumed()
        return have

    async def _until_resumed(self) -> None:
        while self.paused:
            await self._resume.wait()
        self._repeats = False

    async def run(
        self, consume: Consume, linger: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Read and write until either side closes. If the other side does, writing goes on until
        `linger` returns.

        Exceptions of `consume` are raised unchanged, including OSError, which is not taken for an
        error of the socket.
        """
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._drain)
                    await self._read(consume)
                    if linger is not None and not self.error:
                        await linger()
                    nursery.cancel_scope.cancel()
        finally:
            self.close()
            self._sock.close()

    def close(self) -> None:
        """Close the connection and drop the queued output."""
        self.closed = True
        self._out.clear()
        self._scope.cancel()
