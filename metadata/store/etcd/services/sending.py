"""Sends large responses in time slices, and only as fast as the client reads.

Both transports send the size first, so a response is encoded twice: to count, and to send.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.errors import TIMED_OUT
from metadata.store.etcd.pieces import Large
from metadata.store.etcd.services.backend import EtcdBackend
from raftlog.time_slices import slices
from raftlog.types import Buffer

WHOLE_BYTES: Final = 256 * 1024
CONGESTED_WHOLE_BYTES: Final = 8 * 1024
"""On a connection with a large backlog of output, a call queues at most this many bytes of its
response at once. On other connections, the limit is WHOLE_BYTES."""
STEP_PIECES: Final = 400
"""One step encodes this many pieces, which takes a millisecond or two."""
STALLED_US: Final = 60_000_000
"""A call with a large response is ended if its client reads nothing for this many microseconds, and
the store was compacted meanwhile. The unsent response would otherwise keep compacted key versions
in memory, outside the storage quota."""


def whole_bytes(call: EtcdCall) -> int:
    """Return the size up to which a response is sent at once, instead of in pieces."""
    return CONGESTED_WHOLE_BYTES if call.congested else WHOLE_BYTES


def reply_in_pieces(
    backend: EtcdBackend, call: EtcdCall, responses: Iterable[Large | None]
) -> None:
    """Send one large response in pieces, as fast as the client reads, and then end the call.

    `responses` must yield exactly one response. It may also yield None while it computes that
    response, to let other work run on the event loop.
    """
    if not call.ended:
        sender = ResponseSender(backend, call, responses, call.end)
        call.on_drained, call.on_ended = sender.resume, sender.stop


class ResponseSender:
    """Streams large responses to one call.

    Its owner must call `resume` when the call's queue has drained, and `stop` when the call ends.
    """

    def __init__(
        self,
        backend: EtcdBackend,
        call: EtcdCall,
        responses: Iterable[Large | None],
        on_sent: Callable[[], None],
    ) -> None:
        """Start to send `responses` to the call's client, and call `on_sent` when all are sent. An
        item None sends nothing, and only lets other work run on the event loop."""
        self._backend = backend
        self._call = call
        self._on_sent = on_sent
        self._steps: Iterator[None] | None = _steps(call, responses)
        self._scheduled = self._proceeded = False
        self._compacted = backend.keys.compacted
        self._check_later()
        self.resume()

    def resume(self) -> None:
        """Schedule the sending of the response's next pieces, after other work on the event loop
        has had its turn."""
        if not self._scheduled and self._steps is not None:
            self._scheduled = True
            self._backend.later(self._call, self._step)

    def stop(self) -> None:
        """Stop sending, and free the rows now: this object is in a reference cycle with its
        call."""
        self._steps = None
        self._timer.cancel()

    def _step(self) -> None:
        self._scheduled = False
        if self._steps is None or self._call.queued_bytes:
            return
        self._proceeded = True
        if next(self._steps, self) is not self:
            self.resume()
        elif not self._call.ended:
            self.stop()
            self._on_sent()

    def _check_later(self) -> None:
        self._timer = self._backend.after(STALLED_US, self._call, self._check)

    def _check(self) -> None:
        if self._proceeded or self._backend.keys.compacted == self._compacted:
            self._proceeded = False
            self._check_later()
        else:
            self._call.end(TIMED_OUT)


def _steps(call: EtcdCall, responses: Iterable[Large | None]) -> Iterator[None]:
    for response in responses:
        if response is None:
            yield
            continue
        size = 0
        for some in slices(map(len, call.encode(response)), STEP_PIECES):
            size += sum(some)
            yield
        call.announce(size)
        yield from _send(call, call.encode(response))


def _send(call: EtcdCall, pieces: Iterator[Buffer]) -> Iterator[None]:
    batch, bytes_left = list[Buffer](), whole_bytes(call)
    for piece in pieces:
        while len(piece) > bytes_left or len(batch) == STEP_PIECES:
            view = memoryview(piece)
            call.send_pieces([*batch, view[:bytes_left]])
            yield
            piece, batch, bytes_left = view[bytes_left:], [], whole_bytes(call)
        batch.append(piece)
        bytes_left -= len(piece)
    call.send_pieces(batch)
