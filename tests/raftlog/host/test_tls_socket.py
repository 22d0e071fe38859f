"""TLS below streams: what arrives, what is reported as sent, and whom the handshake refuses."""

import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from random import Random
from unittest.mock import Mock

import pytest
import trio
import trio.testing
import trustme
from hypothesis import given
from hypothesis import strategies as st

from raftlog.errors import PeerFault
from raftlog.host import poller
from raftlog.host.poller import SHARED_BYTES
from raftlog.host.stream import RECEIVE_BYTES, Stream
from raftlog.host.tls_session import (
    HANDSHAKE_BYTES_MAX,
    RECORD_BYTES,
    RECORD_OVERHEAD_BYTES,
    NotTls,
    TlsSession,
)
from raftlog.host.tls_socket import HANDSHAKE_S, TlsSocket
from tests.kits.waiting import until
from tests.raftlog.host.frames import Frames, frame

AUTHORITY = trustme.CA()
CERTIFICATE = AUTHORITY.issue_cert("broker.example")


def server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    CERTIFICATE.configure_cert(context)
    return context


def client_context(authority: trustme.CA = AUTHORITY) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    authority.configure_trust(context)
    return context


def pair(client: ssl.SSLContext | None = None) -> tuple[TlsSocket, TlsSocket]:
    """The accepting and the dialling side."""
    mine, theirs = socket.socketpair()
    return (
        TlsSocket(mine, server_context(), server=True),
        TlsSocket(theirs, client or client_context(), server=False),
    )


@asynccontextmanager
async def connected(**options: object) -> AsyncIterator[tuple[TlsSocket, TlsSocket]]:
    mine, theirs = pair()
    with closing(mine), closing(theirs):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(mine.shake_hands)
            nursery.start_soon(theirs.shake_hands)
        yield mine, theirs


async def send_all(sock: TlsSocket, data: bytes) -> None:
    stream = Stream(sock, max_pending_bytes=1 << 30)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, lambda view: (len(view), 0))
        stream.write([data])
        await until(lambda: not stream.pending_bytes and not stream._out)
        nursery.cancel_scope.cancel()


async def test_frames_of_all_sizes_arrive() -> None:
    payloads = [b"", b"a", b"x" * 16_380, b"x" * (RECEIVE_BYTES * 3 + 7), b"y" * 17_000, b"z"] * 3
    async with connected() as (mine, theirs):
        frames = Frames()
        frames.stream = Stream(mine, max_pending_bytes=1 << 20)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(frames.stream.run, frames.consume)
            nursery.start_soon(send_all, theirs, b"".join(map(frame, payloads)))
            await until(lambda: frames.has(len(payloads)))
    assert frames.got == payloads


async def test_frames_that_arrive_in_parts_never_wake_the_streams_task(monkeypatch) -> None:
    monkeypatch.delattr(Stream, "_read_rest")
    payloads = [bytes([number]) * 40_000 for number in range(3)]
    data = b"".join(map(frame, payloads))
    async with connected() as (mine, theirs):
        frames = Frames()
        frames.stream = Stream(mine, max_pending_bytes=1 << 20)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(frames.stream.run, frames.consume)
            for start in range(
                0, len(data), 25_000
            ):  # some records end one frame and begin another
                theirs.sendall(data[start : start + 25_000])
                await trio.testing.wait_all_tasks_blocked()
            await until(lambda: frames.has(len(payloads)))
            nursery.cancel_scope.cancel()
    assert frames.got == payloads


@pytest.mark.parametrize("size", [1000, 40_000, 300_000])
async def test_frames_that_fill_a_pass_never_wake_the_streams_task(size, monkeypatch) -> None:
    """Other connections have all but used up the shared buffer before each read."""
    take = Stream._take

    def take_last(stream, polling, consume):
        polling.shared_bytes = SHARED_BYTES - 1
        return take(stream, polling, consume)

    monkeypatch.setattr(Stream, "_take", take_last)
    monkeypatch.delattr(Stream, "_read_rest")
    payloads = [Random(number).randbytes(size) for number in range(2_000_000 // size)]
    async with connected() as (mine, theirs):
        theirs.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        frames = Frames()
        frames.stream = Stream(mine, max_pending_bytes=1 << 20)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(frames.stream.run, frames.consume)
            nursery.start_soon(send_all, theirs, b"".join(map(frame, payloads)))
    assert frames.got == payloads


async def test_a_paused_reader_gets_what_was_decrypted_before_more_is_received() -> None:
    async with connected() as (mine, theirs):
        frames = Frames()
        frames.budget = 1
        frames.stream = Stream(mine, max_pending_bytes=1 << 20)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(frames.stream.run, frames.consume)
            theirs.sendall(frame(b"a") + frame(b"b") + frame(b"c" * 9000))
            await until(lambda: frames.has(1) and frames.stream.paused)
            frames.budget = 2
            frames.stream.resume()
            await until(lambda: frames.has(3))
            nursery.cancel_scope.cancel()


async def test_sent_bytes_are_those_of_the_plaintext_that_the_kernel_has_taken() -> None:
    sent: list[int] = []
    data = bytes(range(256)) * 20_000
    async with connected() as (mine, theirs):
        stream = Stream(mine, max_pending_bytes=1 << 30, on_sent=sent.append)
        received = bytearray()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.run, lambda view: (len(view), 0))
            for start in range(0, len(data), 100_000):
                part = data[start : start + 100_000]
                stream.write([part[:10], part[10:]])
            assert sum(sent) + stream.pending_bytes == len(data)
            assert stream.pending_bytes
            reader = Stream(theirs, max_pending_bytes=1 << 20)

            def take(view: memoryview) -> tuple[int, int]:
                received.extend(view)
                return len(view), 0

            nursery.start_soon(reader.run, take)
            await until(lambda: len(received) == len(data))
            nursery.cancel_scope.cancel()
    assert received == data
    assert sum(sent) == len(data)


async def test_a_connection_that_was_closed_ends_the_other_stream() -> None:
    async with connected() as (mine, theirs):
        theirs.close()
        with trio.fail_after(5):
            await Stream(mine, max_pending_bytes=1).run(lambda view: (len(view), 0))
        assert mine.session.ended


@pytest.mark.parametrize("more", [b"", frame(b"incomplete")[:7]])
async def test_close_notify_that_arrives_with_data_ends_the_stream(more, autojump_clock) -> None:
    async with connected() as (mine, theirs):
        theirs.sendall(frame(b"last") + more)
        theirs.session.end()
        socket.socket.sendall(theirs, theirs.session.take_output())
        frames = Frames()
        frames.stream = Stream(mine, max_pending_bytes=1)
        with trio.fail_after(5):
            await frames.stream.run(frames.consume)
    assert frames.got == [b"last"]


async def test_plain_bytes_are_recognized() -> None:
    mine, theirs = socket.socketpair()
    with closing(TlsSocket(mine, server_context(), server=True)) as sock, theirs:
        theirs.sendall(frame(b"\x00\x12\x00\x03"))
        with pytest.raises(NotTls):
            await sock.shake_hands()


async def test_half_a_handshake_ends_in_time(autojump_clock: trio.testing.MockClock) -> None:
    mine, theirs = socket.socketpair()
    hello = TlsSession(client_context(), server=False)
    hello.shake_hands(b"")
    with closing(TlsSocket(mine, server_context(), server=True)) as sock, theirs:
        theirs.sendall(hello.take_output()[:100])
        with pytest.raises(PeerFault, match="within 10 s"):
            await sock.shake_hands()
    assert trio.current_time() == pytest.approx(HANDSHAKE_S, abs=0.1)


@pytest.mark.parametrize(("sent", "error"), [(b"\x16\x03", PeerFault), (b"", OSError)])
async def test_a_client_that_leaves_during_the_handshake(
    sent: bytes, error: type[Exception]
) -> None:
    mine, theirs = socket.socketpair()
    with closing(TlsSocket(mine, server_context(), server=True)) as sock:
        theirs.sendall(sent)
        theirs.close()
        with pytest.raises(error, match="closed"):
            await sock.shake_hands()


async def test_the_waits_for_a_client_add_up(autojump_clock) -> None:
    mine, theirs = socket.socketpair()

    async def trickle() -> None:
        for byte in b"\x16\x03\x01":
            await trio.sleep(3)
            theirs.sendall(bytes([byte]))

    with closing(TlsSocket(mine, server_context(), server=True)) as sock, theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trickle)
            with pytest.raises(PeerFault, match="within 10 s"):
                await sock.shake_hands()
    assert trio.current_time() == pytest.approx(HANDSHAKE_S, abs=0.1)


@pytest.mark.parametrize("is_crowded", [False, True])
async def test_handshakes_share_long_turns_and_peers_come_between(is_crowded, monkeypatch):
    events, shake_hands = [], TlsSession.shake_hands
    poller.current().is_crowded = is_crowded
    monkeypatch.setattr(poller.Poller, "serve_priority_if_due", lambda self: events.append("p"))

    def noted(session, data):
        events.append("H" * session._server)
        return shake_hands(session, data)

    monkeypatch.setattr(TlsSession, "shake_hands", noted)
    context = server_context()
    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                mine, theirs = socket.socketpair()
                client = TlsSession(client_context(), server=False)
                client.shake_hands(b"")
                stack.enter_context(theirs).sendall(client.take_output())
                sock = stack.enter_context(TlsSocket(mine, context, server=True))
                nursery.start_soon(sock.shake_hands)
            turns = 0
            while events.count("H") < 20:
                await trio.lowlevel.checkpoint()
                turns += 1
            nursery.cancel_scope.cancel()
    assert "".join(events) == "pH" * 20
    assert (turns < 20) == is_crowded


async def test_a_storm_wastes_no_signature_and_delays_no_other_listener(mock_clock, monkeypatch):
    signed, finished, shake_hands = [], {}, TlsSession.shake_hands

    def slowly(session, data):
        if session._server and not session.handshake_bytes:
            signed.append(session)
            mock_clock.jump(1)
        return shake_hands(session, data)

    async def answer(client, theirs):
        await trio.lowlevel.wait_readable(theirs)
        client.shake_hands(theirs.recv(1 << 16))
        theirs.sendall(client.take_output())

    async def connect(context, name):
        (mine, theirs), client = socket.socketpair(), TlsSession(client_context(), server=False)
        client.shake_hands(b"")
        theirs.sendall(client.take_output())
        with closing(TlsSocket(mine, context, server=True)) as sock, theirs:
            if name == "gives up":
                theirs.close()
                with pytest.raises(ConnectionResetError):
                    await sock.shake_hands()
                return
            nursery.start_soon(answer, client, theirs)
            await sock.shake_hands()
            finished[name] = len(signed)
            assert sock.session in signed[-5:], "begun handshakes come first"

    monkeypatch.setattr(TlsSession, "shake_hands", slowly)
    crowded = server_context()
    async with trio.open_nursery() as nursery:
        for number in range(40):
            nursery.start_soon(connect, crowded, number)
        while not signed:
            await trio.lowlevel.checkpoint()
        nursery.start_soon(connect, crowded, "gives up")
        nursery.start_soon(connect, server_context(), "peer")
    assert len(signed) == len(finished) == 41
    assert finished["peer"] < 12


def exchange(client: TlsSession, server: TlsSession) -> bytes:
    """Both handshakes, without sockets. Returns the last bytes for the client."""
    to_server, to_client = b"", b""
    done = [False, False]
    while not all(done):
        done[0] = client.shake_hands(to_client)
        to_server = client.take_output()
        done[1] = server.shake_hands(to_server)
        to_client = server.take_output()
    return to_client


def established() -> tuple[TlsSession, TlsSession]:
    client = TlsSession(client_context(), server=False)
    server = TlsSession(server_context(), server=True)
    exchange(client, server)
    return client, server


SIZES = st.sampled_from([1, 7, 500, RECORD_BYTES - 1, RECORD_BYTES, RECORD_BYTES + 22, 70_000])


@given(st.lists(SIZES, min_size=1, max_size=6), SIZES.filter(lambda it: it > 7), SIZES)
def test_plaintext_arrives_whole_however_it_is_written_received_and_read(
    writes: list[int], received: int, read: int
) -> None:
    client, server = established()
    plain = [Random(size).randbytes(size) for size in writes]
    sent = memoryview(b"".join(record for each in plain for record in client.encrypt([each])[1]))
    got, into = bytearray(), memoryview(bytearray(max(read, 100)))
    for start in range(0, len(sent), received):
        got += into[: server.decrypt(sent[start : start + received], into)]
        while server.buffered:
            got += into[: server.decrypt(sent[:0], into)]
    assert got == b"".join(plain)


def test_a_record_is_decrypted_by_one_call() -> None:
    client, server = established()
    taken, records = client.encrypt([bytes(10 * RECORD_BYTES)])
    server._tls = Mock(wraps=server._tls)
    assert server.decrypt(memoryview(b"".join(records)), memoryview(bytearray(1 << 20))) == taken
    assert server._tls.read.call_count == len(records) == 10


def test_small_records_enter_openssls_buffer_together_and_do_not_enlarge_it() -> None:
    """librdkafka may send each value and each record's header as a TLS record of its own."""
    client, server = established()
    data = b"".join(client.encrypt([bytes(size)])[1][0] for size in [10, 100] * 1000)
    incoming, filled = server._incoming, []

    class Watched:
        pending = property(lambda self: incoming.pending)

        def write(self, part):
            filled.append(incoming.pending + len(part))
            return incoming.write(part)

    server._incoming, server._tls = Watched(), Mock(wraps=server._tls)
    assert server.decrypt(memoryview(data), memoryview(bytearray(1 << 20))) == 110_000
    assert server._tls.read.call_count == 2000
    assert len(filled) <= len(data) // RECORD_BYTES + 2
    assert max(filled) <= RECORD_BYTES + RECORD_OVERHEAD_BYTES


def test_a_handshake_has_a_largest_size() -> None:
    server = TlsSession(server_context(), server=True)
    # records of a hello that never ends
    part = b"\x16\x03\x01\x40\x00" + b"\x01\x01\xff\x00" + bytes(16_380)
    with pytest.raises(PeerFault, match=f"larger than {HANDSHAKE_BYTES_MAX}"):
        for _ in range(10):
            server.shake_hands(part)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_damaged_ciphertext_is_an_error_of_the_connection(version: ssl.TLSVersion) -> None:
    context = client_context()
    context.maximum_version = version
    client = TlsSession(context, server=False)
    server = TlsSession(server_context(), server=True)
    exchange(client, server)
    taken, (record,) = client.encrypt([b"hello ", b"world"])
    assert taken == 11
    into = memoryview(bytearray(100))
    assert server.decrypt(memoryview(record[:9]), into) == 0
    assert server.decrypt(memoryview(record[9:]), into) == 11
    assert bytes(into[:11]) == b"hello world"
    _, (record,) = client.encrypt([b"again"])
    with pytest.raises(OSError):
        server.decrypt(memoryview(record[:-1] + bytes([record[-1] ^ 1])), into)


def test_a_foreign_certificate_is_named() -> None:
    client = TlsSession(client_context(trustme.CA()), server=False)
    server = TlsSession(server_context(), server=True)
    with pytest.raises(PeerFault, match="certificate is refused"):
        exchange(client, server)
    with pytest.raises(PeerFault, match="does not trust"):
        server.shake_hands(client.take_output())


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_resumed_session_has_its_certificate(version: ssl.TLSVersion) -> None:
    accepting, dialling = server_context(), client_context()
    AUTHORITY.configure_trust(accepting)
    accepting.verify_mode = ssl.CERT_REQUIRED
    dialling.maximum_version = version
    AUTHORITY.issue_cert("client.example").configure_cert(dialling)
    former = None
    for resumed in (False, True):
        client, server = TlsSession(dialling, server=False), TlsSession(accepting, server=True)
        if former is not None:
            client._tls.session = former._tls.session
        tickets = exchange(client, server)
        _, records = server.encrypt([b"x"])
        received = memoryview(b"".join([tickets, *records]))
        assert client.decrypt(received, memoryview(bytearray(1))) == 1
        assert client._tls.session_reused is resumed
        assert ("DNS", "client.example") in server.alternative_names()
        assert server.certificate()
        former = client


@given(
    st.binary(max_size=600),
    st.sampled_from([b"", b"\x16\x03\x01\x00\x20", b"\x16\x03\x01\x01\x00\x01"]),
)
def test_whatever_a_client_sends_is_at_most_its_own_fault(data: bytes, head: bytes) -> None:
    server = TlsSession(server_context(), server=True)
    with suppress(PeerFault):
        assert not server.shake_hands(head + data)
