"""Ports that are picked for local clusters."""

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


def test_each_port_has_its_own_reservation_which_is_none_of_its_neighbours() -> None:
    for highest in (10_999, 32_767, 32_768):
        ports = range(free_ports.LOWEST_PICKED, highest, 2)
        reserved = {free_ports._far_from(port, highest): port for port in ports}
        assert len(reserved) == len(ports) and max(reserved) <= highest
        assert all(other % 2 and abs(other - port) > 100 for other, port in reserved.items())
