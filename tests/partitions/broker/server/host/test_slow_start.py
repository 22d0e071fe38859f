"""The admin port of a broker that is still opening its replicas."""

import socket

import pytest

from partitions.broker.server.host import slow_start

LONG_S = 60.0


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as made:
        yield made


def is_waiting(listener, client) -> bool:
    listener.settimeout(LONG_S)
    accepted, peer = listener.accept()
    accepted.close()
    return peer == client.getsockname()


def test_a_long_start_closes_connections_until_it_ends(listener, monkeypatch):
    monkeypatch.setattr(slow_start, "PATIENCE_S", 0)
    with slow_start.turning_away(listener):
        with socket.create_connection(listener.getsockname(), LONG_S) as early:
            assert early.recv(1) == b""
    with socket.create_connection(listener.getsockname(), LONG_S) as late:
        assert is_waiting(listener, late)


def test_a_short_start_keeps_them_for_the_event_loop(listener, monkeypatch):
    monkeypatch.setattr(slow_start, "PATIENCE_S", LONG_S)
    with slow_start.turning_away(listener):
        client = socket.create_connection(listener.getsockname(), LONG_S)
    with client:
        assert is_waiting(listener, client)
