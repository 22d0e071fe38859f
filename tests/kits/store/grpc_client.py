"""A client of gRPC over HTTP/2 without a socket, and services that do what the test says."""

from collections.abc import Callable
from functools import cache, partial
from typing import Any, NamedTuple
from urllib.parse import unquote

from hpack import Decoder, Encoder

from metadata.store.etcd import messages
from metadata.store.etcd.call import EtcdCall, Method
from metadata.store.etcd.grpc import GrpcConnection
from metadata.store.etcd.grpc.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PREFACE,
    RST_STREAM,
    frame,
    read_head,
    settings,
)
from raftlog.types import Buffer

PUT, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"
SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
STREAMS = {PUT: (False, False), WATCH: (True, True), SNAPSHOT: (False, True)}
"""Whether the client and the server may send several messages."""
START = PREFACE + settings({})
FIELDS = {
    ":method": "POST",
    ":scheme": "http",
    ":authority": "127.0.0.1:2379",
    "content-type": "application/grpc",
    "te": "trailers",
}


class Frame(NamedTuple):
    """A frame from the server."""

    kind: int
    flags: int
    stream: int
    payload: bytes


class Answer(NamedTuple):
    """What a call has got so far."""

    status: int | None
    text: str
    messages: list[bytes]


class Started(NamedTuple):
    """A request that reached a service."""

    path: str
    call: EtcdCall
    request: Any


@cache
def block(path: str = PUT, *changes: tuple[str, str | None]) -> bytes:
    """A header block. A change to None leaves a field out."""
    fields = {":path": path, **FIELDS, **dict(changes)}
    pseudo_first = sorted(fields.items(), key=lambda field: field[0][0] != ":")
    return Encoder().encode(
        [(name, value, True) for name, value in pseudo_first if value is not None]
    )


def headers(
    stream: int, path: str = PUT, *changes: tuple[str, str | None], last: bool = False
) -> bytes:
    """The start of a call."""
    return frame(HEADERS, END_HEADERS | last, stream, block(path, *changes))


def packed(message: Any) -> bytes:
    """A message with its prefix."""
    data = message if isinstance(message, bytes) else message.SerializeToString()
    return b"\0" + len(data).to_bytes(4) + data


def data(stream: int, *requests: Any, last: bool = False) -> bytes:
    """Messages in frames of the usual size."""
    body = b"".join(map(packed, requests))
    parts = [body[start : start + 16_384] for start in range(0, len(body), 16_384)] or [b""]
    *most, end = parts
    return b"".join(frame(DATA, 0, stream, part) for part in most) + frame(DATA, last, stream, end)


def whole_call(stream: int, request: Any, path: str = PUT) -> bytes:
    """A call with one request."""
    return headers(stream, path) + data(stream, request, last=True)


class GrpcClient:
    """One connection. `serve` answers requests; by default nothing does."""

    def __init__(self, serve: Callable[[Started], None] = lambda _: None) -> None:
        self.serve = serve
        self.started: list[Started] = []
        self.frames: list[Frame] = []
        """Everything received."""
        self.writes = 0
        self.reads = True
        """Whether the client takes what is written."""
        self.unread_bytes = 0
        self.closed = False
        self._soon: list[Callable[[], None]] = []
        self._rest = b""
        self._decoder = Decoder()
        methods = {path: self._method(path) for path in STREAMS}
        self.connection = GrpcConnection(
            methods, self._write, self._soon.append, partial(setattr, self, "closed", True)
        )

    def _method(self, path: str) -> Method:
        request = getattr(messages, path.rpartition("/")[2] + "Request")
        return Method(path, (), request, partial(self._serve, path), *STREAMS[path])

    def _serve(self, path: str, call: EtcdCall, request: Any) -> None:
        self.started.append(Started(path, call, request))
        self.serve(self.started[-1])

    def _write(self, buffers: list[Buffer]) -> None:
        self.writes += 1
        written = b"".join(buffers)
        self.unread_bytes += len(written)
        while written:
            high, low, kind, flags, stream = read_head(written)
            end = 9 + (high << 8 | low)
            self.frames.append(Frame(kind, flags, stream, written[9:end]))
            written = written[end:]
        if self.reads:
            self.read()

    def read(self) -> None:
        """Take what was written."""
        size, self.unread_bytes = self.unread_bytes, 0
        self.connection.sent(size)

    def send(self, received: bytes) -> None:
        """Deliver bytes to the server as one read, and run what follows."""
        self._rest += received
        consumed, needed = self.connection.receive(memoryview(self._rest))
        self._rest = self._rest[consumed:]
        assert not needed or needed > len(self._rest)
        self.run()

    @property
    def kept_bytes(self) -> int:
        """What was sent and not handled yet."""
        return len(self._rest)

    def run(self) -> None:
        """Run deferred callbacks."""
        while self._soon:
            self._soon.pop(0)()

    def answer(self, stream: int) -> Answer:
        """What the call has got so far."""
        fields: dict[str, str] = {}
        body = b""
        for each in self.frames:
            if each.stream == stream and each.kind == HEADERS:
                fields |= dict(self._decoder.decode(each.payload))  # type: ignore[arg-type]
                ended = bool(each.flags & END_STREAM)
                assert ended == ("grpc-status" in fields)
            elif each.stream == stream and each.kind == DATA:
                body += each.payload
        found = []
        while body:
            size = int.from_bytes(body[:5])
            found.append(body[5 : 5 + size])
            body = body[5 + size :]
        status = int(fields["grpc-status"]) if "grpc-status" in fields else None
        return Answer(status, unquote(fields.get("grpc-message", "")), found)

    def resets(self) -> dict[int, int]:
        """The error codes of streams that the server has reset."""
        return {
            each.stream: int.from_bytes(each.payload)
            for each in self.frames
            if each.kind == RST_STREAM
        }

    def good_bye(self) -> tuple[int, int] | None:
        """(last stream, error code) of GOAWAY."""
        for each in self.frames:
            if each.kind == GOAWAY:
                return int.from_bytes(each.payload[:4]), int.from_bytes(each.payload[4:8])
        return None
