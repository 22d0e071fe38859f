"""The gRPC calls of one connection: their requests, responses and trailers."""

import zlib
from struct import Struct
from typing import Any, Final

from google.protobuf.message import DecodeError

from metadata.store.etcd.call import (
    CANCELED,
    INTERNAL,
    OK,
    REQUEST_BYTES_MAX,
    RESOURCE_EXHAUSTED,
    EtcdCall,
    GrpcStatus,
    Method,
)
from metadata.store.etcd.grpc.credit import CREDIT_PER_CALL, Credit
from metadata.store.etcd.grpc.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    HEADERS,
    WINDOW_MAX,
    Http2ErrorCode,
    Http2ProtocolError,
    frame,
    head,
    reset,
    window_update,
)
from metadata.store.etcd.grpc.headers import DONE, RESPONSE, only_trailers, trailers
from metadata.store.etcd.grpc.output import CONGESTED_BYTES, UNSENT_BYTES_MAX, Output
from raftlog.types import Buffer

CALL_WINDOW_BYTES: Final = 4 * 1024 * 1024
"""Each call's receive window, which is larger than any request."""
UNFINISHED_BYTES_MAX: Final = 256 * 1024 * 1024
"""A connection may buffer this many bytes of incomplete requests. A call beyond it fails."""
RESPONSE_BYTES_MAX: Final = 2**32 - 1
"""The largest size that fits gRPC's prefix."""
LEFT_MAX: Final = 4096
"""A connection remembers this many streams that it reset while the client was still sending."""

_PREFIX: Final = Struct(">BL")
"""Each gRPC message is prefixed by whether it is compressed, and by its size."""
_MESSAGE: Final = Struct(">LBLBL")
"""A DATA frame's head (size and type in one field), and its message's prefix."""
_RESPONSE_HEAD: Final = head(len(RESPONSE), HEADERS, END_HEADERS, 0)[:-4]
_DONE_HEAD: Final = head(len(DONE), HEADERS, END_HEADERS | END_STREAM, 0)[:-4]


class GrpcCalls:
    """The open calls of one connection, by HTTP/2 stream id."""

    def __init__(self, output: Output, credit: Credit) -> None:
        self.output = output
        self.credit = credit
        self.open: dict[int, GrpcCall] = {}
        self.left: dict[int, None] = {}
        """The server has reset these streams, so frames that still arrive for them are ignored."""
        self.window = 65_535
        """The initial send window of each new call, in bytes."""
        self.unfinished_bytes = 0
        """The buffered bytes of all incomplete requests."""

    def closed(self, call: GrpcCall) -> None:
        """Forget a call that the server has ended, and reset its stream if the client still
        sends."""
        self.credit.left += CREDIT_PER_CALL
        self.open.pop(call.stream, None)  # it is gone if the connection is
        if not call.client_done:
            self.leave(call.stream, Http2ErrorCode.NO_ERROR)

    def leave(self, stream: int, code: Http2ErrorCode) -> None:
        """Reset a stream that the client has not ended."""
        self.output.add(reset(stream, code))
        self.left[stream] = None
        if len(self.left) > LEFT_MAX:
            del self.left[next(iter(self.left))]

    def abort(self, stream: int, code: Http2ErrorCode) -> None:
        """Cancel a call and reset its stream, because the client violated the protocol."""
        self.credit.spend()
        self.cancel(stream)
        self.leave(stream, code)

    def cancel(self, stream: int) -> None:
        """Cancel the stream's call, if it is still open, without sending a response."""
        call = self.open.pop(stream, None)
        if call is not None:
            call.lost()

    def resize_windows(self, size: int) -> None:
        """Adjust every call's send window after the client has changed INITIAL_WINDOW_SIZE."""
        change = size - self.window
        self.window = size
        for call in self.open.values():
            call.window += change
            if call.window > WINDOW_MAX:
                raise Http2ProtocolError(
                    Http2ErrorCode.FLOW_CONTROL_ERROR,
                    "a stream's flow-control window is too large after the client changed "
                    "INITIAL_WINDOW_SIZE",
                )
            self.output.resume(call)

    def lost(self) -> None:
        """Cancel all calls, because the connection has closed."""
        calls = tuple(self.open.values())
        self.open.clear()
        for call in calls:
            call.lost()


class GrpcCall(EtcdCall):
    """A call that takes one HTTP/2 stream."""

    __slots__ = (
        "stream",
        "window",
        "waiting",
        "client_done",
        "_method",
        "_began_us",
        "_calls",
        "_output",
        "_partial",
        "_request",
        "_unacknowledged",
        "_served",
        "_answered",
        "_trailers",
    )

    def __init__(
        self, calls: GrpcCalls, stream: int, method: Method, requires_leader: bool
    ) -> None:
        EtcdCall.__init__(self)
        self.requires_leader = requires_leader
        self.stream = stream
        self.window = calls.window
        self.waiting = bytearray()
        self.client_done = False
        """True once the client has closed its side of the stream."""
        self._method = method
        self._began_us = method.counters.start()
        self._calls = calls
        self._output = calls.output
        self._partial: bytearray | None = None
        """Received bytes that do not yet form a whole message."""
        self._request: Any = None
        """A method that takes a single request keeps it here until the client closes its side."""
        self._unacknowledged = 0
        self._served = False
        self._answered = False
        self._trailers = DONE

    # --- requests

    def count(self, size: int) -> None:
        """Count received bytes, and send a WINDOW_UPDATE once half of the call's window is used."""
        self._unacknowledged += size
        if self._unacknowledged > CALL_WINDOW_BYTES // 2:
            self._output.add(window_update(self.stream, self._unacknowledged))
            self._unacknowledged = 0

    def receive(self, data: bytes, last: int) -> None:
        """Handle the content of a DATA frame."""
        if last:
            self.client_done = True
        if self.ended:
            return
        size = len(data)
        if self._partial is None and size >= _PREFIX.size and int.from_bytes(data[:5]) == size - 5:
            self._take(data[5:])  # one whole message, which is not compressed
        elif size:
            self._gather(data)
        if last and not self.ended:
            self._finish()

    def _gather(self, data: bytes) -> None:
        partial = self._partial
        if partial is None:
            partial = self._partial = bytearray()
        partial += data
        self._calls.unfinished_bytes += len(data)
        start = 0
        while end := self._end_of_message(partial, start):
            message = partial[start + _PREFIX.size : end]
            (self._take_compressed if partial[start] else self._take)(message)
            start = end
        if self.ended:
            return
        del partial[:start]
        self._calls.unfinished_bytes -= start
        if not partial:
            self._partial = None
        elif self._calls.unfinished_bytes > UNFINISHED_BYTES_MAX:
            self.end(GrpcStatus(RESOURCE_EXHAUSTED, "too many large requests at the same time"))

    def _end_of_message(self, partial: bytearray, start: int) -> int:
        """Return where the message at `start` ends; 0 if it is incomplete or the call has ended."""
        if self.ended or len(partial) - start < _PREFIX.size:
            return 0
        _, size = _PREFIX.unpack_from(partial, start)
        if size > REQUEST_BYTES_MAX:
            text = f"grpc: received message larger than max ({size} vs. {REQUEST_BYTES_MAX})"
            self.end(GrpcStatus(RESOURCE_EXHAUSTED, text))
            return 0
        end: int = start + _PREFIX.size + size
        return end if end <= len(partial) else 0

    def _take_compressed(self, message: bytes | bytearray) -> None:
        """Decompress a request and handle it. gzip is the only encoding that is accepted."""
        gzip = zlib.decompressobj(wbits=16 + zlib.MAX_WBITS)
        try:
            plain = gzip.decompress(message, REQUEST_BYTES_MAX + 1)
        except zlib.error:
            plain = b""
        if len(plain) > REQUEST_BYTES_MAX:
            text = f"grpc: received message after decompression larger than max {REQUEST_BYTES_MAX}"
            self.end(GrpcStatus(RESOURCE_EXHAUSTED, text))
        elif not gzip.eof:
            self.end(GrpcStatus(INTERNAL, "grpc: failed to decompress the received message"))
        else:
            self._take(plain)

    def _take(self, message: bytes | bytearray) -> None:
        method = self._method
        method.counters.received_bytes += len(message)
        try:
            request = method.request.FromString(message)
        except DecodeError:
            self.end(GrpcStatus(INTERNAL, "grpc: failed to unmarshal the received message"))
            return
        if method.many_requests:
            self._served = True
            method.serve(self, request)
        elif self._request is None:
            self._request = request
        else:
            self.end(GrpcStatus(INTERNAL, "more than one request"))

    def _finish(self) -> None:
        """Handle the end of the client's side of the stream."""
        if self._partial:
            self.end(GrpcStatus(INTERNAL, "the last request is incomplete"))
        elif self._request is not None:
            self._method.serve(self, self._request)
        elif self._served:
            self.on_last_request()
        elif self._method.many_requests:
            self.end()  # no service knows about this call
        else:
            self.end(GrpcStatus(INTERNAL, "there is no request"))

    # --- responses

    def send(self, response: Any) -> None:
        """Send a response message."""
        if self.ended:
            return
        output, stream = self._output, self.stream
        if not self._answered:
            self._send_headers()
        message = response.SerializeToString()
        self._method.counters.sent_bytes += len(message)
        size = len(message) + _PREFIX.size
        # Skip the queue only if the response fits one frame and both windows, no call is waiting
        # for its turn, and the socket keeps up.
        if (
            size > FRAME_BYTES_MAX
            or size > self.window
            or size > output.window
            or output.turns
            or output.unsent_bytes > UNSENT_BYTES_MAX
        ):
            output.wait(self, _PREFIX.pack(0, len(message)), message)
            return
        self.window -= size
        output.window -= size
        output.add(_MESSAGE.pack(size << 8 | DATA, 0, stream, 0, len(message)) + message)

    def _send_headers(self) -> None:
        self._answered = True
        self._output.add(_RESPONSE_HEAD + self.stream.to_bytes(4) + RESPONSE)

    def announce(self, size: int) -> None:
        """Begin a response of `size` bytes, whose data follows through `send_pieces`."""
        if size > RESPONSE_BYTES_MAX:
            self.end(GrpcStatus(RESOURCE_EXHAUSTED, f"grpc: message too large ({size} bytes)"))
        elif not self.ended:
            if not self._answered:
                self._send_headers()
            self._method.counters.sent_bytes += size
            self._output.wait(self, _PREFIX.pack(0, size))

    def send_pieces(self, pieces: list[Buffer]) -> None:
        """Queue the next pieces of the large response that `announce` began.

        The client will answer this data with WINDOW_UPDATE frames. So the connection's budget
        against floods of frames is raised, to keep those from counting as a flood.
        """
        if not self.ended:
            self._calls.credit.left += CREDIT_PER_CALL * (
                1 + sum(map(len, pieces)) // FRAME_BYTES_MAX
            )
            self._output.wait(self, *pieces)

    @property
    def congested(self) -> bool:
        """Return whether the connection has more than CONGESTED_BYTES of output queued."""
        return self._output.queued_bytes > CONGESTED_BYTES

    @property
    def queued_bytes(self) -> int:
        """Return how many of this call's bytes wait for a send window or for the socket."""
        return len(self.waiting)

    def end(self, status: GrpcStatus = OK) -> None:
        """End the call. The trailers with its status follow the responses already queued."""
        if self.ended:
            return
        self.ended = True
        self._method.counters.end(status.code, self._began_us)
        if not self._answered:
            self._trailers = only_trailers(status)
        elif status.code:
            self._trailers = trailers(status)
        self._forget_requests()
        if not self.waiting:
            self._close()
        self.on_ended()

    def sent(self) -> None:
        """Send the trailers or run `on_drained`, now that the call's queue is empty."""
        if self.ended:
            self._close()
        else:
            self.on_drained()

    def _close(self) -> None:
        block = self._trailers
        if block is DONE:
            self._output.add(_DONE_HEAD + self.stream.to_bytes(4) + DONE)
        else:
            self._output.add(frame(HEADERS, END_HEADERS | END_STREAM, self.stream, block))
        self._calls.closed(self)

    def lost(self) -> None:
        """Drop the call and its queued output, because the client cancelled or disconnected."""
        self._output.drop(self)
        self._calls.credit.left += self._answered  # clients cancel all their watches at once
        if not self.ended:
            self.ended = True
            self._method.counters.end(CANCELED, self._began_us)
            self._forget_requests()
            self.on_ended()

    def _forget_requests(self) -> None:
        self._request = None
        if self._partial is not None:
            self._calls.unfinished_bytes -= len(self._partial)
            self._partial = None
