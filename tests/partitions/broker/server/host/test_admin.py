"""The admin port under clients that misbehave, on real sockets of this process."""

import socket
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import pairwise

import pytest
import trio
from structlog.testing import capture_logs

from metadata.cluster.settings.name_access import NameAccess
from partitions.broker.ops import http
from partitions.broker.ops.endpoints import AdminResponse
from partitions.broker.server.host import admin
from partitions.broker.server.host.admin import CONNECTIONS_MAX, SLICE_MAX_S, AdminPort
from partitions.broker.server.host.tls import BrokerTls, admin_client_context
from partitions.clients.tools.admin import broker_metrics
from raftlog.addresses import Address
from raftlog.boundary import watching
from raftlog.host import Complaints, TrioReactor
from raftlog.host.tls_context import TlsContext
from tests.kits.mutants import caught
from tests.partitions.broker.server.host.certificates import client_context
from tests.partitions.broker.server.host.certificates import settings as tls_settings

PATIENCE_S = 20.0
SHORT_S = 0.1
GET = b"GET /x HTTP/1.1\r\nHost: a\r\n\r\n"


class Port:
    """What `respond` was asked, and a way to connect."""

    def __init__(
        self,
        request_s: float = PATIENCE_S,
        tls: TlsContext | None = None,
        access: NameAccess | None = None,
    ) -> None:
        self.sock = socket.create_server(("127.0.0.1", 0))
        self.asked: list[http.HttpRequest] = []
        self.body: Iterator[bytes] = iter(())
        lines = Complaints(TrioReactor())
        self.admin = AdminPort(self.sock, self._respond, lines, request_s, tls, access=access)

    async def _respond(self, request: http.HttpRequest) -> AdminResponse:
        self.asked.append(request)
        return AdminResponse(200, http.PLAIN, self.body)

    async def connect(self) -> trio.SocketStream:
        return await trio.open_tcp_stream("127.0.0.1", self.sock.getsockname()[1])

    async def ask(self, data: bytes) -> bytes:
        """Send, and read to the end."""
        async with await self.connect() as stream:
            await stream.send_all(data)
            return await read_all(stream)


async def read_all(stream: trio.SocketStream) -> bytes:
    found = b""
    while data := await stream.receive_some(65536):
        found += data
    return found


@asynccontextmanager
async def serving(port: Port) -> AsyncIterator[Port]:
    with port.sock, trio.fail_after(PATIENCE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(port.admin.run)
            yield port
            nursery.cancel_scope.cancel()


STEP_S = 1 / 1024
STEPS_PER_SLICE = int(SLICE_MAX_S / STEP_S) + 1


@pytest.mark.parametrize(
    ("pieces", "turn_s", "per_turn"),
    [
        (200, 0, 1),
        (200, 5 * STEP_S, 5),
        (200, 0.1, STEPS_PER_SLICE),
        (800, 0.1, STEPS_PER_SLICE),
    ],
)
async def test_a_body_gets_as_much_time_as_other_tasks_up_to_a_limit(
    mock_clock, pieces, turn_s, per_turn
):
    port, made, made_at_turns = Port(), [], []

    async def clients():
        while True:
            if 0 < len(made) < pieces:
                made_at_turns.append(len(made))
                mock_clock.jump(turn_s)
            await trio.lowlevel.checkpoint()

    def body():
        for number in range(pieces):
            mock_clock.jump(STEP_S)
            made.append(b"%d;" % number)
            yield made[-1]

    port.body = body()
    async with serving(port), trio.open_nursery() as nursery:
        nursery.start_soon(clients)
        answer = await port.ask(GET)
        nursery.cancel_scope.cancel()
    head, _, text = answer.partition(b"\r\n\r\n")
    assert text == b"".join(made)
    assert b"\r\nContent-Length: %d\r\n" % len(text) in head + b"\r\n"
    assert port.asked == [http.HttpRequest("/x", "")]
    # Trio shuffles the tasks, so either may run twice in a row.
    assert len(made_at_turns) <= 2 * pieces / per_turn + 2
    assert max(after - before for before, after in pairwise(made_at_turns)) <= 2 * per_turn + 1


async def test_what_is_sent_in_drops_is_understood_and_what_follows_is_not_looked_at() -> None:
    async with serving(Port()) as port, await port.connect() as stream:
        for byte in GET:
            await stream.send_all(bytes([byte]))
        await stream.send_all(GET + b"x" * 10_000)
        answer = await read_all(stream)
    assert answer.count(b"HTTP/1.1 200 OK") == 1
    assert len(port.asked) == 1


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc", b"405"),
        (b"\x16\x03\x01" + b"\x00" * 3000, b"414"),
        (b"GET / HTTP/1.1\r\nX: " + b"a" * 100_000, b"431"),
        (b"nonsense\r\n\r\n", b"400"),
    ],
)
async def test_what_is_no_get_is_told_so_and_closed(data: bytes, status: bytes) -> None:
    async with serving(Port()) as port:
        answer = await port.ask(data)
    assert answer.startswith(b"HTTP/1.1 " + status)
    assert (b"\r\nAllow: GET\r\n" in answer) is (status == b"405")
    assert not port.asked


async def test_who_does_not_finish_is_closed_without_a_word() -> None:
    async with serving(Port(SHORT_S)) as port:
        assert await port.ask(b"GET /x HT") == b""
    assert not port.asked


async def test_silent_connections_keep_nobody_out() -> None:
    async with serving(Port()) as port:
        idle = [await port.connect() for _ in range(CONNECTIONS_MAX)]
        assert (await port.ask(GET)).startswith(b"HTTP/1.1 200")
        assert await read_all(idle[0]) == b"", "the oldest is closed"
        for stream in idle:
            await stream.aclose()


async def test_a_failure_is_a_500_and_a_line_in_the_log() -> None:
    port = Port()

    def broken() -> Iterator[bytes]:
        yield b"half of it"
        raise RuntimeError("a bug")

    port.body = broken()
    with capture_logs() as lines, watching(expected="admin port"):
        async with serving(port):
            answer = await port.ask(GET)
            port.body = iter((b"well",))
            assert (await port.ask(GET)).endswith(b"\r\n\r\nwell")
    assert answer.startswith(b"HTTP/1.1 500 ")
    assert b"bug" not in answer and b"half" not in answer
    assert [line["log_level"] for line in lines] == ["error"]


async def test_who_leaves_in_the_middle_harms_nobody() -> None:
    port = Port()
    port.body = (b"x" * 65536 for _ in range(200))
    async with serving(port):
        async with await port.connect() as stream:
            await stream.send_all(GET)
        port.body = iter((b"well",))
        assert (await port.ask(GET)).endswith(b"well")


async def test_with_tls_it_answers_https_and_says_what_else_was_tried() -> None:
    protocols = {"listener__security__protocol__map": "CLIENTS:SSL,ADMIN:SSL"}
    settings = tls_settings(admin__listener="127.0.0.1:2", **protocols)
    with capture_logs() as logs:
        async with serving(Port(tls=BrokerTls(settings).admin)) as port:
            port.body = iter([b"x" * 100_000])
            plain = await port.connect()
            async with trio.SSLStream(plain, client_context(), https_compatible=True) as stream:
                await stream.send_all(GET)
                found = b""
                while data := await stream.receive_some(65536):
                    found += data
            assert found.endswith(b"x" * 100_000)
            assert await port.ask(GET) == b""
    assert [line["event"] for line in logs] == ["admin connection refused"]


TOKEN = "a-token-of-some-length"


async def scrape(port: Port, context=None) -> http.HttpRequest:
    """The request of a command, as the port has passed it on."""
    address, deadline = Address(*port.sock.getsockname()), time.monotonic() + PATIENCE_S
    await trio.to_thread.run_sync(partial(broker_metrics.get, address, "/x", deadline, context))
    return port.asked[-1]


async def test_names_are_for_loopback_and_for_the_token(monkeypatch) -> None:
    async with serving(Port(access=NameAccess(is_restricted=True, token=TOKEN))) as port:
        assert not (await scrape(port)).hides_names
        monkeypatch.setattr(admin, "is_loopback", lambda host: False)
        for token in ("", "wrong", TOKEN[:-1], TOKEN):
            monkeypatch.setenv(broker_metrics.TOKEN_VARIABLE, token)
            assert (await scrape(port)).hides_names == (token != TOKEN)


@pytest.mark.parametrize("header", ["X-Forwarded-For: 203.0.113.7", "FORWARDED: for=unknown"])
async def test_a_forwarded_request_needs_the_token_on_loopback(header) -> None:
    async with serving(Port(access=NameAccess(is_restricted=True, token=TOKEN))) as port:
        for more in ("", f"Authorization: Bearer {TOKEN}\r\n"):
            await port.ask(f"GET /x HTTP/1.1\r\nHost: a\r\n{header}\r\n{more}\r\n".encode())
    assert [request.hides_names for request in port.asked] == [True, False]


@pytest.mark.parametrize("client_auth", ["none", "required"])
async def test_names_are_for_a_verified_certificate(monkeypatch, client_auth) -> None:
    settings = tls_settings(
        admin__listener="127.0.0.1:2",
        listener__security__protocol__map="CLIENTS:SSL,ADMIN:SSL",
        listener__name__admin__ssl__client__auth=client_auth,
    )
    monkeypatch.setattr(admin, "is_loopback", lambda host: False)
    access = NameAccess(is_restricted=True)
    async with serving(Port(tls=BrokerTls(settings).admin, access=access)) as port:
        request = await scrape(port, admin_client_context(settings))
    assert request.hides_names == (client_auth == "none")


@pytest.mark.guard
@pytest.mark.parametrize(
    "mutant",
    [
        (NameAccess.allows, "hmac.compare_digest(token, self.token.encode())", "bool(token)"),
        (admin.AdminPort._answer, "hides_names=True", "hides_names=False"),
    ],
    ids=lambda mutant: mutant[0].__name__,
)
async def test_a_mutant_shows_names_to_everybody(monkeypatch, mutant) -> None:
    async with serving(Port(access=NameAccess(is_restricted=True, token=TOKEN))) as port:
        monkeypatch.setattr(admin, "is_loopback", lambda host: False)
        monkeypatch.setenv(broker_metrics.TOKEN_VARIABLE, "wrong")
        assert (await scrape(port)).hides_names
        with caught(*mutant):
            assert (await scrape(port)).hides_names
