"""Connecting takes a bounded time, whatever the address is."""

import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from partitions.clients.kafka import Address, Client, ClientError, FailureStage
from partitions.clients.kafka.dialing import dial
from partitions.clients.kafka.sockets import Sockets, run


@pytest.fixture
def stuck(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Name servers that do not answer."""
    released, lookup = threading.Event(), socket.getaddrinfo

    def getaddrinfo(*question: Any) -> Any:
        if not question[-1] & socket.AI_NUMERICHOST:
            released.wait(60)
        return lookup(*question)

    monkeypatch.setattr("socket.getaddrinfo", getaddrinfo)
    monkeypatch.setattr("partitions.clients.kafka.dialing._lookups", {})
    yield
    released.set()


@pytest.mark.usefixtures("stuck")
def test_a_name_that_is_not_found_out_is_given_up() -> None:
    with pytest.raises(ClientError, match=r"name server does not answer within 0\.2 s") as caught:
        run(Client(Sockets("test"), [Address("localhost", 9092)], timeout_s=0.2).brokers())
    assert caught.value.failure is FailureStage.UNREACHABLE


@pytest.mark.usefixtures("stuck")
def test_an_address_in_figures_is_not_looked_up() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        dial(Address("127.0.0.1", listener.getsockname()[1]), 30).close()


def test_every_address_of_a_name_is_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    (usable,) = socket.getaddrinfo("127.0.0.1", 0, type=socket.SOCK_STREAM)
    unusable = (socket.AF_UNSPEC, *usable[1:])  # like IPv6 where it is turned off
    monkeypatch.setattr("partitions.clients.kafka.dialing.resolve", lambda *_: [unusable, usable])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with dial(Address("localhost", listener.getsockname()[1]), 30) as connection:
            assert connection.getpeername() == listener.getsockname()


@pytest.mark.parametrize(
    "address",
    [Address("a..b", 1), Address("x" * 300, 1), Address("", 1), Address("127.0.0.1", 0)]
    + [Address("127.0.0.1", port) for port in (-1, 1 << 16, 1 << 40)],
)
def test_an_impossible_address_is_no_connection(address: Address) -> None:
    with pytest.raises(OSError, match=r"."):
        dial(address, 30)
