"""Batches a connection's outgoing frames, and queues responses under flow control.

Responses wait while the client's windows are used up, or while the kernel has a backlog of
unaccepted output. Calls with waiting responses take turns, one frame each.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, Protocol

from metadata.store.etcd.grpc.frames import (
    DATA,
    FRAME_BYTES_MAX,
    WINDOW_MAX,
    Http2ErrorCode,
    Http2ProtocolError,
    head,
)
from raftlog.types import Buffer

UNSENT_BYTES_MAX: Final = 256 * 1024
"""Responses wait while more than this was written and not taken by the kernel."""
CONGESTED_BYTES: Final = 2 * 1024 * 1024
WAITING_BYTES_MAX: Final = 64 * 1024 * 1024
"""If more than this is queued when a response is added, the client is not reading, and the
connection is closed. A single response may be larger."""


class Receiver(Protocol):
    """What `Output` needs of a call to send its responses under flow control."""

    stream: int
    window: int
    """The client's flow control allows this many more bytes for this call."""
    waiting: bytearray
    """Encoded responses that have not been sent yet."""

    def sent(self) -> None:
        """Continue the call, now that all its queued responses have been sent."""


class Output:
    """The outgoing frames and queued responses of one connection."""

    def __init__(
        self,
        write: Callable[[list[Buffer]], object],
        call_soon: Callable[[Callable[[], None]], None],
        on_full: Callable[[], None],
    ) -> None:
        """`on_full` is called when more than WAITING_BYTES_MAX are waiting."""
        self.window = 65_535
        """The client's flow control allows this many more bytes for all calls together."""
        self.unsent_bytes = 0
        """Written, but not yet accepted by the kernel."""
        self.turns: OrderedDict[Receiver, None] = OrderedDict()
        """The calls with queued data and an open window, which are served round-robin."""
        self._waiting_bytes = 0
        self._frames: list[Buffer] = []
        self._write = write
        self._call_soon = call_soon
        self._on_full = on_full
        self._scheduled = False
        self._closed = False

    @property
    def queued_bytes(self) -> int:
        """Return how many bytes wait in the calls' queues or for the kernel."""
        return self._waiting_bytes + self.unsent_bytes

    def add(self, frames: bytes) -> None:
        """Queue encoded frames for the single write at the end of this pass of the event loop."""
        self._frames.append(frames)
        if not self._scheduled:
            self._schedule()

    def _schedule(self) -> None:
        self._scheduled = True
        self._call_soon(self.flush)

    def wait(self, call: Receiver, *pieces: Buffer) -> None:
        """Queue a message, or a part of one, until it is the call's turn to send."""
        if self.queued_bytes > WAITING_BYTES_MAX:
            self._on_full()
            return
        for piece in pieces:
            self._waiting_bytes += len(piece)
            call.waiting += piece
        self.resume(call)

    def resume(self, call: Receiver) -> None:
        """Add a call to the round-robin if it has queued data and an open window."""
        if call.waiting and call.window > 0:
            self.turns[call] = None
            if not self._scheduled:
                self._schedule()

    def widen(self, size: int) -> None:
        """Enlarge the connection's send window by `size` bytes, after a WINDOW_UPDATE."""
        self.window += size
        if self.window > WINDOW_MAX:
            raise Http2ProtocolError(
                Http2ErrorCode.FLOW_CONTROL_ERROR, "the connection's window is too large"
            )
        if self.turns and not self._scheduled:
            self._schedule()

    def drop(self, call: Receiver) -> None:
        """Discard the queued responses of a call."""
        self._waiting_bytes -= len(call.waiting)
        call.waiting.clear()
        self.turns.pop(call, None)

    def close(self) -> None:
        """Stop writing, because the connection has closed."""
        self._closed = True

    def flush(self) -> None:
        """Write what was collected, and as much of the waiting responses as the windows allow."""
        self._take_turns()
        self._scheduled = False
        data = b"".join(self._frames)
        self._frames.clear()
        if not data or self._closed:
            return
        self.unsent_bytes += len(data)
        self._write([data])
        if self.unsent_bytes > WAITING_BYTES_MAX:
            self._on_full()

    def sent(self, size: int) -> None:
        """Record that the kernel has accepted `size` bytes of the output."""
        self.unsent_bytes -= size
        if self.turns and not self._scheduled:
            self._schedule()

    def _take_turns(self) -> None:
        bytes_left = UNSENT_BYTES_MAX - self.unsent_bytes
        while self.turns and self.window > 0 and bytes_left > 0:
            call, _ = self.turns.popitem(last=False)
            if call.window > 0:  # it may have become smaller
                bytes_left -= self._send_part(call)

    def _send_part(self, call: Receiver) -> int:
        """Send one DATA frame from the call's queue, and return the size of its payload."""
        size = min(len(call.waiting), call.window, self.window, FRAME_BYTES_MAX)
        self._frames += (head(size, DATA, 0, call.stream), call.waiting[:size])
        del call.waiting[:size]  # moves no bytes
        call.window -= size
        self.window -= size
        self._waiting_bytes -= size
        if call.waiting:
            self.resume(call)
        else:
            call.sent()
        return size
