"""Links between processes of the test, without brokers and root."""

import socket
import subprocess
import sys
from collections.abc import Iterator

import pytest

from jepsen.faults.network import between, one_way
from jepsen.links.links import CLIENT
from jepsen.links.proxies import Proxies, missing, open_proxies
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

PATIENCE_S = 10.0
NODE = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2]))) as connection:
    connection.sendall(b"node")
    while data := connection.recv(100):
        connection.sendall(data)
"""


@pytest.fixture
def links() -> Iterator[Proxies]:
    why = missing()
    if why is not None:
        pytest.skip(why)
    with open_proxies(2) as links:
        yield links


@pytest.fixture
def port(links: Proxies) -> Iterator[tuple[int, socket.socket]]:
    """A server of node 2, which is this process."""
    (port,) = free_ports.pick(1)
    with socket.create_server((links.listens(2), port)) as listener:
        listener.settimeout(PATIENCE_S)
        links.publish(2, port)
        yield port, listener


def accept(listener: socket.socket) -> socket.socket:
    accepted, _ = listener.accept()
    accepted.settimeout(PATIENCE_S)
    return accepted


@pytest.fixture
def node(links: Proxies, port: tuple[int, socket.socket]) -> Iterator[socket.socket]:
    """A connection from node 1 to node 2, owned by a child of node 1's process."""
    command = [sys.executable, "-c", NODE, links.address(2), str(port[0])]
    with subprocess.Popen(["sh", "-c", '"$@"; exit', "sh", *command], stdin=subprocess.PIPE) as one:
        links.started(1, one.pid)
        with accept(port[1]) as connection:
            assert connection.recv(10) == b"node"
            yield connection


def test_links_of_nodes_and_of_clients_are_cut_apart(
    links: Proxies, port: tuple[int, socket.socket], node: socket.socket
) -> None:
    with socket.create_connection((links.address(2), port[0]), PATIENCE_S) as client:
        with accept(port[1]) as accepted:
            links.disturb("cut", one_way([1], [2]))
            client.sendall(b"a")
            assert accepted.recv(1) == b"a"
            node.sendall(b"b")
            links.disturb("cut", between([2], [CLIENT]))
            assert node.recv(1) == b"b"
            client.sendall(b"c")
            node.sendall(b"d")
            assert node.recv(1) == b"d"
            accepted.setblocking(False)
            with pytest.raises(BlockingIOError):
                accepted.recv(1)
            accepted.settimeout(PATIENCE_S)
            links.disturb("cut", [])
            assert accepted.recv(1) == b"c"


@pytest.mark.parametrize("effect", ["cut", "slow"])
def test_links_count_the_traffic_that_a_fault_hits(links, node, effect) -> None:
    links.disturb(effect, between([1], [2]))
    assert links.hits(effect, between([1], [2])) == 0
    node.sendall(b"a")
    wait_for(lambda: links.hits(effect, [(2, 1)]), PATIENCE_S, "the data")
    assert links.hits(effect, between([2], [CLIENT])) == 0
    links.disturb(effect, [])
    assert node.recv(1) == b"a"
