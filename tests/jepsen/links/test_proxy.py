"""Proxies between sockets of this process."""

import socket
import threading
from collections.abc import Iterable, Iterator
from functools import partial

import pytest
import trio
from trio.testing import MockClock

from jepsen.links.proxy import DeliveryQueue, Direction, Directions, Proxy, ProxyThread
from jepsen.links.relay import CLOSED, PassThrough, RelayedChunk
from raftlog import free_ports
from raftlog.system import Address
from tests.kits.live.waiting import wait_for

HERE = ("127.0.0.1", 0)
PATIENCE_S = 10.0


@pytest.fixture
def proxies() -> Iterator[ProxyThread]:
    with ProxyThread() as thread:
        yield thread


class Server:
    """A server that can stop listening, and keeps its port."""

    def __init__(self) -> None:
        self._socket = socket.create_server(("127.0.0.1", *free_ports.pick(1)))
        self._socket.settimeout(PATIENCE_S)
        self.address: Address = self._socket.getsockname()
        self.stop = partial(self._socket.shutdown, socket.SHUT_RD)
        self.start = self._socket.listen
        self.close = self._socket.close

    def accept(self) -> socket.socket:
        accepted, _ = self._socket.accept()
        accepted.settimeout(PATIENCE_S)
        return accepted


@pytest.fixture
def server() -> Iterator[Server]:
    server = Server()
    yield server
    server.close()


def connect(proxy: Proxy) -> socket.socket:
    return socket.create_connection(proxy.address, PATIENCE_S)


class Cuttable:
    """A proxy, and the two directions of its link."""

    def __init__(self, proxies: ProxyThread, server: Server) -> None:
        self.lines = Directions(Direction(), Direction())
        self.proxy = proxies.open(HERE, server.address, directions=lambda _: self.lines)
        self._call = proxies.call

    def set(self, to_server: bool = False, to_client: bool = False) -> None:
        self._call(partial(self.lines.to_server.set, cut=to_server))
        self._call(partial(self.lines.to_client.set, cut=to_client))


@pytest.fixture
def cuttable(proxies: ProxyThread, server: Server) -> Cuttable:
    return Cuttable(proxies, server)


def test_each_side_gets_what_the_other_sends_and_hears_of_its_end(
    proxies: ProxyThread, server: Server
) -> None:
    for first in (0, 1):
        with connect(proxies.open(HERE, server.address)) as client:
            client.sendall(b"asked")
            with server.accept() as accepted:
                assert accepted.recv(10) == b"asked"
                accepted.sendall(b"answered")
                assert client.recv(10) == b"answered"
                sides = [client, accepted]
                sides[first].close()
                assert sides[not first].recv(10) == b""


def is_refused(proxy: Proxy) -> bool:
    try:
        connect(proxy).close()
    except ConnectionRefusedError:
        return True
    except ConnectionResetError:  # the proxy stops listening at this moment
        pass
    return False


def test_clients_are_refused_while_nobody_listens(proxies: ProxyThread, server: Server) -> None:
    proxy = proxies.open(HERE, server.address)
    server.stop()
    with pytest.raises(ConnectionResetError), connect(proxy) as client:
        client.recv(1)  # unless the reset arrived before `connect` returned
    wait_for(lambda: is_refused(proxy), PATIENCE_S, "the proxy to stop listening")
    with socket.socket() as probe:  # On macOS, a port that is only bound drops connections.
        probe.bind(proxy.address)
    server.start()
    wait_for(lambda: not is_refused(proxy), PATIENCE_S, "the proxy to listen again")


def test_a_cut_stops_one_direction_and_loses_nothing(cuttable: Cuttable, server: Server) -> None:
    with connect(cuttable.proxy) as client:
        client.sendall(b"a")
        with server.accept() as accepted:
            assert accepted.recv(1) == b"a"
            cuttable.set(to_server=True)
            client.sendall(b"b")
            accepted.sendall(b"c")
            assert client.recv(1) == b"c"
            accepted.setblocking(False)
            with pytest.raises(BlockingIOError):
                accepted.recv(1)
            accepted.settimeout(PATIENCE_S)
            client.sendall(b"d")
            client.close()
            cuttable.set()
            assert accepted.makefile("rb").read() == b"bd"


@pytest.mark.parametrize("cut", [{"to_server": True}, {"to_client": True}])
def test_nobody_connects_through_a_cut(
    cuttable: Cuttable, server: Server, cut: dict[str, bool]
) -> None:
    cuttable.set(**cut)
    with connect(cuttable.proxy) as left, connect(cuttable.proxy) as waits:
        left.sendall(b"left")
        left.close()
        waits.sendall(b"waits")
        cuttable.set()
        with server.accept() as accepted:
            assert accepted.recv(5) == b"waits"


class Arrivals(trio.abc.SendStream):
    """Records the data of several connections."""

    def __init__(self) -> None:
        self.seen: list[tuple[float, bytes]] = []

    async def send_all(self, data: bytes) -> None:  # type: ignore[override]
        self.seen.append((trio.current_time(), data))

    async def wait_send_all_might_not_block(self) -> None:
        """It never blocks."""

    async def aclose(self) -> None:
        """Nothing to close."""


async def test_on_a_slow_line_one_connection_overtakes_another(autojump_clock: MockClock) -> None:
    line, arrivals = Direction(), Arrivals()
    line.set(delay_s=(0.01, 0.1))
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for number in range(20):
            way = DeliveryQueue(line, arrivals)
            for data in (b"%d" % number, b"%d, later" % number, b""):
                await way.put(data)
            nursery.start_soon(way.deliver)
    took = [time - began for time, _ in arrivals.seen]
    assert 0.01 <= min(took) < max(took) <= 0.1
    first = [data for _, data in arrivals.seen if b"later" not in data]
    assert first != sorted(first, key=int)
    for data in first:
        order = [each for _, each in arrivals.seen if each.split(b",")[0] == data]
        assert order == [data, data + b", later"]


@pytest.mark.parametrize(("sent", "arrive"), [("abcde", "badce"), ("ab", "ba"), ("a", "a")])
async def test_data_overtakes_earlier_data_of_its_connection(
    sent: str, arrive: str, autojump_clock: MockClock
) -> None:
    line, arrivals = Direction(), Arrivals()
    line.set(reorders=True)
    way = DeliveryQueue(line, arrivals)
    for data in [*sent, ""]:
        await way.put(data.encode())
    await way.deliver()
    assert b"".join(data for _, data in arrivals.seen) == arrive.encode()


async def test_delayed_data_can_be_released(autojump_clock: MockClock) -> None:
    line, arrivals = Direction(), Arrivals()
    way = DeliveryQueue(line, arrivals)
    await way.put(b"a", after_s=600)
    await way.put(b"b", after_s=600)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(way.deliver)
        await trio.sleep(1)
        line.release()
        await way.put(b"c", after_s=5)
        await way.put(b"")
    assert arrivals.seen == [(1, b"a"), (1, b"b"), (6, b"c")]


def test_a_slow_search_for_an_owner_holds_up_no_other_connection(
    proxies: ProxyThread, server: Server
) -> None:
    searching, found = threading.Event(), threading.Event()

    def like_lsof(_: Address) -> Directions:
        searching.set()
        found.wait(2 * PATIENCE_S)
        return Directions(Direction(), Direction())

    slow, other = (
        proxies.open(HERE, server.address, directions=like_lsof),
        proxies.open(HERE, server.address),
    )
    with connect(slow):
        assert searching.wait(PATIENCE_S)
        with connect(other) as client, server.accept() as accepted:
            client.sendall(b"a")
            assert accepted.recv(1) == b"a"
        found.set()


def test_who_takes_nothing_is_sent_no_more(proxies: ProxyThread, server: Server) -> None:
    with connect(proxies.open(HERE, server.address)) as client:
        client.settimeout(0.3)
        with pytest.raises(TimeoutError):
            client.sendall(bytes(100_000_000))


class Picky(PassThrough):
    """Answers `?` itself after a delay, closes the connection for `.`, and fails for `!`."""

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        assert data != b"!", "a mark that it does not know"
        if data == b"?":
            return RelayedChunk(b"1", to_client=True, after_s=0.01), RelayedChunk(
                b"2", to_client=True
            )
        return (CLOSED,) if data == b"." else super().from_client(data)


def test_a_relay_decides_what_goes_on(
    proxies: ProxyThread, server: Server, caplog: pytest.LogCaptureFixture
) -> None:
    proxy = proxies.open(HERE, server.address, Picky)
    for ends in (b".", b"!"):
        with connect(proxy) as client:
            client.sendall(b"?")
            assert client.recv(1) + client.recv(1) == b"12"
            client.sendall(ends)
            assert client.recv(1) == b""
    assert [record.exc_info is None for record in caplog.records] == [False]


def test_nothing_is_left_of_the_thread(server: Server) -> None:
    with ProxyThread() as proxies:
        proxy = proxies.open(HERE, server.address)
        client = connect(proxy)
        client.sendall(b"a")
        accepted = server.accept()
        assert accepted.recv(1) == b"a"
    with client, accepted:
        assert (accepted.recv(1), client.recv(1)) == (b"", b"")
    assert is_refused(proxy)
