"""Ports that are picked for local clusters."""

from __future__ import annotations

import random
import socket

from raftlog import free_ports


def test_a_picked_port_is_free_for_tcp_and_udp_and_is_not_picked_again(monkeypatch) -> None:
    (port,) = free_ports.pick(1)
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as sock:
            sock.bind(("127.0.0.1", port))
    first_tries, draw = [port], random.randrange
    monkeypatch.setattr(
        random, "randrange", lambda *among: first_tries.pop() if first_tries else draw(*among)
    )
    assert free_ports.pick(1) != [port]
    assert not first_tries
