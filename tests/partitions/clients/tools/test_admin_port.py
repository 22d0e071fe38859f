"""The bounds of the commands' HTTP client."""

import io
import socket
import ssl
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest
import trio
import trustme

from cli.workers import endpoints
from metadata.cluster.settings.addresses import Endpoint
from partitions.clients.tools import admin_port
from partitions.clients.tools.admin_port import AdminPortResponse

HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"


def get(sent: bytes, deadline: float = 60, bytes_max: int = 100) -> AdminPortResponse:
    """The response of a server that sends this, and closes."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(sent)
        theirs.shutdown(socket.SHUT_WR)
        return admin_port.get(ours, "[::1]:9644", "/livez", deadline, bytes_max=bytes_max)


@pytest.fixture(autouse=True)
def each_read_takes_a_second(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admin_port, "time", SimpleNamespace(monotonic=count().__next__))


def test_a_body_is_whole_if_it_has_its_length_and_fits() -> None:
    assert get(HEAD + b"alive") == AdminPortResponse("HTTP/1.1 200 OK", b"alive", True)
    assert get(HEAD + b"ali")[1:] == (b"ali", False)
    assert get(HEAD + b"alive", bytes_max=2)[1:] == (b"ali", False)


def test_the_deadline_is_for_all_reads_of_the_head_together() -> None:
    header = b"A: " + b"b" * (io.DEFAULT_BUFFER_SIZE // 3) + b"\r\n"
    sent = HEAD.replace(b"Content", 4 * header + b"Content") + b"alive"
    with pytest.raises(TimeoutError):
        get(sent, deadline=1)
    assert get(sent).is_whole


@pytest.mark.parametrize("sent", [b"", b"\0\0garbage", HEAD[:-2] + b"A: b\r\n" * 200])
def test_what_is_not_http_is_a_connection_error(sent: bytes) -> None:
    with pytest.raises(ConnectionError, match="is not HTTP"):
        get(sent)


def test_a_chunk_of_negative_length_does_not_lift_the_limit(monkeypatch) -> None:
    monkeypatch.setattr(admin_port, "_MORE_MAX", 100)
    sent = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n-1\r\n" + b"x" * 1000
    with pytest.raises(ConnectionError, match="too long"):
        get(sent)


def test_chunks_are_joined() -> None:
    sent = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nal\r\n3\r\nive\r\n0\r\n\r\n"
    assert get(sent)[1:] == (b"alive", True)


@pytest.mark.parametrize("secure", [False, True])
@pytest.mark.parametrize("body, expected", [(b"alive", b"alive"), (b"ali", b"")])
async def test_trio_gets_whole_bodies_only(secure: bool, body: bytes, expected: bytes) -> None:
    authority = trustme.CA()
    theirs, ours = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.issue_cert("broker").configure_cert(theirs)
    authority.configure_trust(ours)
    ours.check_hostname = False

    async def respond(plain: trio.SocketStream) -> None:
        stream = trio.SSLStream(plain, theirs, server_side=True) if secure else plain
        assert b"Accept: text/plain" in await stream.receive_some()
        await stream.send_all(HEAD + body)

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, respond, 0, host="127.0.0.1"))
        port = Endpoint("admin", *listener.socket.getsockname())
        assert (
            await endpoints.get(port, "/", "text/plain", 60, ours if secure else None) == expected
        )
        nursery.cancel_scope.cancel()
