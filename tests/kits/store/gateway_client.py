"""A client of the gateway, with a host that sends what the client reads, and services that do what
the test says."""

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from metadata.store.etcd import messages
from metadata.store.etcd.call import EtcdCall, Method
from metadata.store.etcd.gateway.connection import GatewayConnection, HttpPage, routes_of
from raftlog.types import Buffer

VERSION = b'{"etcdserver":"3.5.1","etcdcluster":"3.5.0"}'
PAGES = {"/version": lambda: HttpPage("application/json", 200, VERSION)}
METHODS = {
    "/v3/kv/range": "Range",
    "/v3/kv/put": "Put",
    "/v3/kv/txn": "Txn",
    "/v3/kv/deleterange": "DeleteRange",
    "/v3/lease/grant": "LeaseGrant",
    "/v3/lease/keepalive": "LeaseKeepAlive",
    "/v3/kv/lease/timetolive": "LeaseTimeToLive",
    "/v3/kv/lease/revoke": "LeaseRevoke",
    "/v3/cluster/member/list": "MemberList",
    "/v3/maintenance/status": "Status",
    "/v3/watch": "Watch",
}
"""Names of the messages, by path."""
STREAMS = ("Watch", "LeaseKeepAlive")


class Started(NamedTuple):
    """A request that reached a service."""

    path: str
    call: EtcdCall
    request: Any


class GatewayClient:
    """One connection. `serve` answers requests; by default nothing does."""

    def __init__(self, serve: Callable[[Started], None] = lambda _: None) -> None:
        self.started: list[Started] = []
        self.writes: list[bytes] = []
        self.unread = 0
        self.reads = True
        """Whether the client reads what is sent."""
        self.closed = False
        self.soon: list[Callable[[], None]] = []
        self.serve = serve
        methods = [
            Method(
                "",
                (path,),
                getattr(messages, f"{name}Request"),
                partial(self._serve, path),
                many_requests=name in STREAMS,
                many_responses=name in STREAMS,
            )
            for path, name in METHODS.items()
        ]
        self.connection = GatewayConnection(
            routes_of(methods), PAGES, self._write, self.soon.append, self._close
        )

    def _serve(self, path: str, call: EtcdCall, request: Any) -> None:
        self.started.append(Started(path, call, request))
        self.serve(self.started[-1])

    def _write(self, buffers: list[Buffer]) -> None:
        self.writes.append(b"".join(buffers))
        self.unread += len(self.writes[-1])
        if self.reads:
            self.read()

    def read(self) -> None:
        """Read what was sent so far."""
        size, self.unread = self.unread, 0
        self.connection.sent(size)

    def _close(self) -> None:
        assert not self.closed
        self.closed = True

    def run(self) -> None:
        """Run the loop until nothing is left to do."""
        while self.soon:
            self.soon.pop(0)()

    def send(self, data: bytes) -> bytes:
        """Send bytes; returns what comes back at once."""
        if data:
            assert self.connection.receive(memoryview(data)) == (len(data), 0)
        return self.received()

    def received(self) -> bytes:
        """What has come back since the last time."""
        self.run()
        data = b"".join(self.writes)
        self.writes.clear()
        return data


def post(path: str, body: bytes, *headers: str, verb: str = "POST") -> bytes:
    """A request."""
    head = "\r\n".join(
        (f"{verb} {path} HTTP/1.1", "Host: a", f"Content-Length: {len(body)}", *headers)
    )
    return f"{head}\r\n\r\n".encode() + body


def answer(status: str, body: bytes, content_type: str = "application/json") -> bytes:
    """A whole response."""
    head = f"HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body


def chunk(data: bytes) -> bytes:
    """A part of a response; the last one is empty."""
    return b"%x\r\n%b\r\n" % (len(data), data)


STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"
"""The head of the response of a stream."""
