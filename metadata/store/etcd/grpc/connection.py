"""Reads the frames of one HTTP/2 connection, and enforces the protocol and its limits.

A client's error that ends the connection is an `Http2ProtocolError`, which becomes GOAWAY. Errors
that end one stream become RST_STREAM.
"""

from collections.abc import Callable, Mapping
from typing import Final

from metadata.store.etcd.call import Method
from metadata.store.etcd.grpc import frames
from metadata.store.etcd.grpc.calls import CALL_WINDOW_BYTES, GrpcCall, GrpcCalls
from metadata.store.etcd.grpc.credit import Credit
from metadata.store.etcd.grpc.frames import (
    ACK,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    HAS_PRIORITY,
    HEAD_BYTES,
    PADDED,
    PREFACE,
    WINDOW_MAX,
    Http2ErrorCode,
    Http2ProtocolError,
    read_head,
    violation,
)
from metadata.store.etcd.grpc.headers import HEADER_LIST_BYTES_MAX, Head, HeadReader
from metadata.store.etcd.grpc.output import Output
from raftlog.types import Buffer

CALLS_MAX: Final = 20_000
"""A connection may have this many open calls. It is high because many may wait for locks."""
WINDOW_BYTES: Final = 16 * 1024 * 1024
"""The connection's receive window. It does not bound memory, because received data is handled at
once."""
CONTINUATIONS_MAX: Final = 8
"""A header block may have at most this many CONTINUATION frames."""
SMALL_BYTES: Final = 256
"""A DATA frame with fewer bytes than this is charged to the connection's budget against floods of
frames (see `credit`), unless it ends its stream."""

_FIRST_BYTES: Final = len(PREFACE) + HEAD_BYTES
_SETTINGS: Final = frames.settings(
    {
        frames.HEADER_TABLE_SIZE: 0,  # see `headers`
        frames.MAX_CONCURRENT_STREAMS: CALLS_MAX,
        frames.INITIAL_WINDOW_SIZE: CALL_WINDOW_BYTES,
        frames.MAX_HEADER_LIST_SIZE: HEADER_LIST_BYTES_MAX,
    }
) + frames.window_update(0, WINDOW_BYTES - 65_535)


class GrpcConnection:
    """The state of one gRPC connection; `metadata.store.host.etcd` owns the socket.

    It implements `metadata.store.host.etcd.TransportConnection`.
    """

    refusal = ""
    """See `EtcdCall.refusal`."""
    common_name = ""
    """From the client's TLS certificate; empty without one."""

    def __init__(
        self,
        methods: Mapping[str, Method],
        write: Callable[[list[Buffer]], object],
        call_soon: Callable[[Callable[[], None]], None],
        close: Callable[[], None],
    ) -> None:
        """Start a connection that serves `methods`, which are keyed by their gRPC path.

        `call_soon` runs a callback after the current pass of the event loop. `close` closes the
        socket after the output that was already written.
        """
        self._output = Output(write, call_soon, self._on_full)
        self._credit = Credit()
        self._calls = GrpcCalls(self._output, self._credit)
        self._heads = HeadReader(methods, self._credit)
        self._close = close
        self._started = False
        self._ended = False
        self._last_stream = 0
        self._window = WINDOW_BYTES
        self._block: list[bytes] = []
        """The fragments of a header block, until its last frame arrives."""
        self._block_stream = 0
        self._block_flags = 0
        self._output.add(_SETTINGS)

    # --- the host's side

    def receive(self, view: memoryview) -> tuple[int, int]:
        """Handle the whole frames at the start of `view`, which begins with the client's preface.

        Returns (bytes consumed, size of the next frame or 0 if unknown).
        """
        data = bytes(view)
        start = 0
        try:
            if not self._started:
                start = self._start(data)
                if not start:
                    return 0, _FIRST_BYTES
            return self._read_frames(data, start)
        except Http2ProtocolError as error:
            self._fail(error)
        return len(data), 0

    @property
    def has_begun(self) -> bool:
        """Return whether the client has sent its preface and begun its SETTINGS frame."""
        return self._started

    @property
    def queued_bytes(self) -> int:
        """Return how many bytes of output are queued here or not yet accepted by the kernel."""
        return self._output.queued_bytes

    def sent(self, size: int) -> None:
        """Record that the kernel has accepted `size` bytes of the output."""
        self._output.sent(size)

    def lost(self) -> None:
        """Record that the connection has closed, and cancel all its calls."""
        self._ended = True
        self._output.close()
        self._calls.lost()

    # --- frames

    def _start(self, data: bytes) -> int:
        """Validate the preface. Return where the frames start, or 0 if more bytes are needed."""
        if not PREFACE.startswith(data[: len(PREFACE)]):
            raise violation("this is not HTTP/2")
        if len(data) < _FIRST_BYTES:
            return 0
        _, _, kind, flags, _ = read_head(data, len(PREFACE))
        if kind != frames.SETTINGS or flags & ACK:
            raise violation("the first frame must be SETTINGS")
        self._started = True
        return len(PREFACE)

    def _read_frames(self, data: bytes, start: int) -> tuple[int, int]:
        self._credit.begin_read()
        end = len(data)
        while end - start >= HEAD_BYTES and not self._ended:
            high, low, kind, flags, stream = read_head(data, start)
            size = high << 8 | low
            if size > FRAME_BYTES_MAX:
                raise Http2ProtocolError(Http2ErrorCode.FRAME_SIZE_ERROR, "the frame is too large")
            after = start + HEAD_BYTES + size
            if after > end:
                return start, HEAD_BYTES + size
            if self._block and kind != frames.CONTINUATION:
                raise violation("a header block was interrupted")
            if kind < len(_HANDLERS):
                payload = data[start + HEAD_BYTES : after]
                _HANDLERS[kind](self, flags, stream & WINDOW_MAX, payload)
            else:
                self._credit.spend()
            start = after
        return (end, 0) if self._ended else (start, 0)

    def _on_data(self, flags: int, stream: int, payload: bytes) -> None:
        size = len(payload)
        self._window -= size
        if self._window < WINDOW_BYTES // 2:
            self._output.add(frames.window_update(0, WINDOW_BYTES - self._window))
            self._window = WINDOW_BYTES
        if flags & PADDED:
            payload = frames.without_padding(PADDED, payload)
        call = self._calls.open.get(stream)
        if call is None or call.client_done:
            self._on_late(stream)
            return
        if not flags & END_STREAM:
            call.count(size)
            if size < SMALL_BYTES:
                self._credit.spend()
        call.receive(payload, flags & END_STREAM)

    def _on_late(self, stream: int) -> None:
        """Handle DATA or HEADERS for a stream that has ended, at least on the client's side."""
        self._credit.spend()
        self._check_used(stream)
        if stream in self._calls.open:
            self._calls.abort(stream, Http2ErrorCode.STREAM_CLOSED)
        elif stream not in self._calls.left:
            raise Http2ProtocolError(Http2ErrorCode.STREAM_CLOSED, f"stream {stream} has ended")

    def _check_used(self, stream: int) -> None:
        if not 0 < stream <= self._last_stream:
            raise violation(f"stream {stream} is not open")

    def _on_headers(self, flags: int, stream: int, payload: bytes) -> None:
        if flags & (PADDED | HAS_PRIORITY):
            payload = frames.without_padding(flags, payload)
        if flags & END_HEADERS:
            self._on_block(flags, stream, payload)
        else:
            self._block, self._block_stream, self._block_flags = [payload], stream, flags

    def _on_continuation(self, flags: int, stream: int, payload: bytes) -> None:
        block = self._block
        if not block or stream != self._block_stream:
            raise violation("CONTINUATION without HEADERS")
        block.append(payload)
        if len(block) > CONTINUATIONS_MAX + 1 or sum(map(len, block)) > HEADER_LIST_BYTES_MAX:
            raise Http2ProtocolError(
                Http2ErrorCode.ENHANCE_YOUR_CALM, "the header block is too large"
            )
        if flags & END_HEADERS:
            self._block = []
            self._on_block(self._block_flags, stream, b"".join(block))

    def _on_block(self, flags: int, stream: int, block: bytes) -> None:
        """Handle a whole header block: the start of a call, or trailers."""
        if stream > self._last_stream:
            self._open(flags & END_STREAM, stream, self._heads.read(block))
            return
        self._heads.skip(block)
        call = self._calls.open.get(stream)
        if call is None or call.client_done:
            self._on_late(stream)
        elif flags & END_STREAM:
            call.receive(b"", END_STREAM)
        else:
            self._calls.abort(stream, Http2ErrorCode.PROTOCOL_ERROR)

    def _open(self, last: int, stream: int, head: Head | None) -> None:
        """Start a call on a new stream. `last` is set if the client will send no DATA."""
        if not stream & 1:
            raise violation("the stream's number is even, but streams of clients have odd numbers")
        self._last_stream = stream
        calls = self._calls
        if head is None:
            calls.abort(stream, Http2ErrorCode.PROTOCOL_ERROR)
        elif head.method is None:
            flags = END_HEADERS | END_STREAM
            self._output.add(frames.frame(frames.HEADERS, flags, stream, head.refusal))
            if not last:
                calls.leave(stream, Http2ErrorCode.NO_ERROR)
        elif len(calls.open) >= CALLS_MAX:
            calls.abort(stream, Http2ErrorCode.REFUSED_STREAM)
        else:
            call = calls.open[stream] = GrpcCall(calls, stream, head.method, head.requires_leader)
            call.token, call.common_name = head.token, self.common_name
            call.refusal = self.refusal
            if last:
                call.receive(b"", last)
            elif head.requires_leader and head.method.many_requests:
                head.method.require_leader(call)

    def _on_priority(self, flags: int, stream: int, payload: bytes) -> None:
        """Validate a PRIORITY frame and ignore it, since HTTP/2 has deprecated priorities."""
        self._credit.spend()
        _check_size(payload, 5)
        if not stream:
            raise violation("the client sent PRIORITY without a stream")

    def _on_reset(self, flags: int, stream: int, payload: bytes) -> None:
        self._credit.spend()
        _check_size(payload, 4)
        self._check_used(stream)
        self._calls.cancel(stream)

    def _on_settings(self, flags: int, stream: int, payload: bytes) -> None:
        calls = self._calls
        self._credit.spend(1 + len(calls.open) // 32)  # each call's window may change
        if stream:
            raise violation("the client sent SETTINGS for a stream, not for the connection")
        if len(payload) % 6 or (flags & ACK and payload):
            raise Http2ProtocolError(
                Http2ErrorCode.FRAME_SIZE_ERROR, "the client sent SETTINGS of a wrong size"
            )
        if flags & ACK:
            return
        window = calls.window
        for key, value in frames.read_settings(payload):
            frames.check_setting(key, value)
            if key == frames.INITIAL_WINDOW_SIZE:
                window = value
        if window != calls.window:
            calls.resize_windows(window)
        self._output.add(frames.frame(frames.SETTINGS, ACK, 0, b""))

    def _on_push(self, flags: int, stream: int, payload: bytes) -> None:
        raise violation("PUSH_PROMISE from a client is not allowed")

    def _on_ping(self, flags: int, stream: int, payload: bytes) -> None:
        self._credit.spend()
        _check_size(payload, 8)
        if stream:
            raise violation("the client sent PING for a stream, not for the connection")
        if not flags & ACK:
            self._output.add(frames.frame(frames.PING, ACK, 0, payload))

    def _on_go_away(self, flags: int, stream: int, payload: bytes) -> None:
        """Accept a client's GOAWAY. The client closes the connection itself after its open
        calls."""
        self._credit.spend()
        if stream:
            raise violation("the client sent GOAWAY for a stream, not for the connection")

    def _on_window_update(self, flags: int, stream: int, payload: bytes) -> None:
        self._credit.spend()
        _check_size(payload, 4)
        size = int.from_bytes(payload) & WINDOW_MAX
        if not stream:
            if not size:
                raise violation("WINDOW_UPDATE of 0")
            self._output.widen(size)
            return
        self._check_used(stream)
        call = self._calls.open.get(stream)
        if call is None:
            return
        call.window += size
        if not size or call.window > WINDOW_MAX:
            code = Http2ErrorCode.FLOW_CONTROL_ERROR if size else Http2ErrorCode.PROTOCOL_ERROR
            self._calls.abort(stream, code)
        else:
            self._output.resume(call)

    # --- the end

    def _fail(self, error: Http2ProtocolError) -> None:
        """Send GOAWAY with the error, and close the connection."""
        if self._ended:
            return
        self._ended = True
        self._output.add(frames.go_away(self._last_stream, error.code, error.text))
        self._output.flush()
        self.lost()
        self._close()

    def _on_full(self) -> None:
        self._fail(Http2ProtocolError(Http2ErrorCode.ENHANCE_YOUR_CALM, "the client does not read"))


def _check_size(payload: bytes, size: int) -> None:
    if len(payload) != size:
        raise Http2ProtocolError(Http2ErrorCode.FRAME_SIZE_ERROR, "the frame has a wrong size")


_HANDLERS: Final = (  # by type of frame
    GrpcConnection._on_data,
    GrpcConnection._on_headers,
    GrpcConnection._on_priority,
    GrpcConnection._on_reset,
    GrpcConnection._on_settings,
    GrpcConnection._on_push,
    GrpcConnection._on_ping,
    GrpcConnection._on_go_away,
    GrpcConnection._on_window_update,
    GrpcConnection._on_continuation,
)
