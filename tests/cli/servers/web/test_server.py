"""The HTTP server over real sockets, and the options of its port."""

import json
import socket
import ssl
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trustme

from cli.servers.web import server
from cli.servers.web.listener import WebListener
from cli.servers.web.running import listening
from partitions.clients.tools import extras
from partitions.clients.tools.errors import Failed
from raftlog.addresses import Address
from raftlog.boundary import watching

ANY_PORT = Address("127.0.0.1", 0)
pytestmark = pytest.mark.usefixtures("quiet")


async def echo(scope, receive, send) -> None:
    body = scope["path"].encode() + (await receive())["body"]
    if body == b"/fail":
        raise ZeroDivisionError
    headers = [(b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body})


@asynccontextmanager
async def serving(app=echo, **options):
    """A function that opens a connection."""
    with listening(WebListener(ANY_PORT, **options), has_authentication=False) as port:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: server.serve(app, port, body_bytes_max=10))
            yield partial(trio.open_tcp_stream, *port.address)
            nursery.cancel_scope.cancel()


async def exchange(stream, sent: bytes) -> bytes:
    async with stream:
        await stream.send_all(sent)
        return b"".join([part async for part in stream])


def request(line: str = "GET /", *headers: str, host: str = "localhost:1", body: str = "") -> bytes:
    lines = [f"{line} HTTP/1.1", f"Host: {host}", "Connection: close", *headers, "", body]
    return "\r\n".join(lines).encode()


@pytest.mark.parametrize(
    ("sent", "status", "end"),
    [
        (request("PUT /a%2Fb?c", "Content-Length: 2", body="hi"), 200, b"/a%2Fbhi"),
        (request("HEAD /a"), 200, b"\r\n\r\n"),
        (request("PUT /", "Upgrade: h2c", "Content-Length: 1", body="x"), 200, b"/x"),
        (request("PUT /", "Expect: 100-continue", "Content-Length: 1", body="x"), 100, b"/x"),
        (b"GET /1 HTTP/1.1\r\nHost: localhost\r\n\r\n" + request("GET /2"), 200, b"/2"),
        (request(host="[::1]:80"), 200, b"/"),
        (request(host="Kafka.Example"), 200, b"/"),
        (request(host="other.example"), 421, b"--allow-host.\n"),
        (request(host="localhost.other.example"), 421, b"--allow-host.\n"),
        (request("PUT /", "Content-Length: 11"), 413, b"10 bytes.\n"),
        (request("PUT /", "Transfer-Encoding: chunked", body="b\r\n" + "x" * 11), 413, b"s.\n"),
        (request("GET /" + "x" * 3 * server.HEAD_BYTES_MAX), 431, b"bytes.\n"),
        (b"\x16\x03\x01\x02\x00\r\n\r\n", 400, b"HTTP/1.1.\n"),
    ],
    ids=lambda value: value if isinstance(value, int) else "",
)
async def test_responses(sent: bytes, status: int, end: bytes) -> None:
    async with serving(hosts=("kafka.example",)) as connect:
        received = await exchange(await connect(), sent)
    assert (int(received[9:12]), received[-len(end) :]) == (status, end)


async def test_an_exception_ends_its_request_and_health_tells() -> None:
    async def health():
        answer = await exchange(await connect(), request("GET /healthz"))
        return json.loads(answer.partition(b"\r\n\r\n")[2])

    async with serving() as connect:
        assert (await health())["verdict"] == "ok"
        with watching(expected="request"):
            kept_open = b"GET /fail HTTP/1.1\r\nHost: localhost\r\n\r\n"
            received = await exchange(await connect(), kept_open)
        assert received[9:12] == b"500" and b"may still take effect" in received
        told = await health()
    assert (told["verdict"], told["contained_exceptions"]) == ("degraded", {"request": 1})
    assert "ZeroDivisionError" in told["reasons"][0]


async def test_silent_connections_make_space(monkeypatch) -> None:
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 2)
    async with serving() as connect, await connect() as oldest, await connect():
        assert b" 200 " in await exchange(await connect(), request())
        assert await oldest.receive_some() == b""


async def test_a_client_that_neither_asks_nor_reads_is_closed(monkeypatch) -> None:
    monkeypatch.setattr(server, "SWEEP_S", 0.01)
    has_ended = trio.Event()

    async def endless(scope, receive, send) -> None:
        monkeypatch.setattr(server, "IDLE_S", 0)
        try:
            await send({"type": "http.response.start", "status": 200})
            while True:
                await send({"type": "http.response.body", "body": bytes(2**20), "more_body": True})
        finally:
            has_ended.set()

    async with serving(endless) as connect:
        async with await connect() as deaf:
            await deaf.send_all(request())
            await has_ended.wait()
        async with await connect() as silent:
            assert await silent.receive_some() == b""


async def test_an_application_learns_that_its_client_has_gone() -> None:
    has_begun, has_ended = trio.Event(), trio.Event()

    async def waits(scope, receive, send) -> None:
        await receive()
        has_begun.set()
        if (await receive())["type"] == "http.disconnect":
            has_ended.set()

    async with serving(waits) as connect:
        async with await connect() as stream:
            await stream.send_all(request())
            await has_begun.wait()
            assert not has_ended.is_set()
        await has_ended.wait()


async def test_tls(tmp_path) -> None:
    authority, context = trustme.CA(), ssl.create_default_context()
    authority.configure_trust(context)
    own = tmp_path / "own.pem"
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(own)
    async with serving(tls_cert=own) as connect:
        assert b"HTTP" not in await exchange(await connect(), request())
        stream = await connect()
        secure = trio.SSLStream(stream, context, server_hostname="localhost", https_compatible=True)
        assert b" 200 " in await exchange(secure, request())


@pytest.mark.parametrize(
    ("options", "has_authentication", "said"),
    [
        ({}, False, "needs TLS .* and authentication"),
        ({}, True, r"needs TLS \(--tls-cert, or else --unsafe-no-tls\)$"),
        ({"unsafe_no_tls": True}, False, "needs authentication"),
    ],
)
def test_other_machines_need_protection(options, has_authentication: bool, said: str) -> None:
    listener = WebListener(Address("0.0.0.0", 0), **options)
    with (
        pytest.raises(Failed, match=said),
        listening(listener, has_authentication=has_authentication),
    ):
        pass


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="this machine has no IPv6")
def test_all_addresses_of_ipv6_include_those_of_ipv4() -> None:
    listener = WebListener(Address("::", 0), unsafe_no_tls=True)
    with listening(listener, has_authentication=True) as port:
        socket.create_connection(("127.0.0.1", port.address.port), 20).close()


def test_missing_packages_are_named() -> None:
    packages = {"trio": "trio", "absent_one.part": "one", "absent_two": "two"}
    assert "`x`: pip install one two (" in extras.missing("It", "x", packages)
    assert extras.missing("It", "console", extras.CONSOLE) is None


@pytest.mark.parametrize(
    "marker, command",
    [("pipx_metadata.json", ": pipx inject "), ("uv-receipt.toml", ": uv pip install --python ")],
)
def test_the_hint_fits_the_installer(tmp_path, monkeypatch, marker, command) -> None:
    (tmp_path / marker).touch()
    monkeypatch.setattr("sys.prefix", str(tmp_path))
    assert command in extras.missing("It", "x", {"absent": "one"})
