"""Finds free ports on this machine, for local clusters, mainly in tests."""

from __future__ import annotations

import errno
import os
import random
import socket
from collections import deque

from raftlog import system

LOWEST_PICKED = 10_000
ATTEMPTS_MAX = 10_000
RESERVED_MAX = 64
_reserved: deque[int] = deque()
"""The descriptors of the UDP sockets that reserve the most recently picked ports."""


def pick(count: int) -> list[int]:
    """Pick free ports that no outgoing connection and no other `pick` can take.

    They are outside the kernel's ephemeral range. Otherwise an outgoing connection could take the
    port of a broker that is down, and the broker could not restart.
    """
    highest = max(system.lowest_ephemeral_port(), LOWEST_PICKED + 1000) - 1
    picked: list[int] = []
    for _ in range(ATTEMPTS_MAX):
        port = random.randint(LOWEST_PICKED, highest)
        if _reserve(port):
            picked.append(port)
            if len(picked) == count:
                return picked
    raise OSError(
        errno.EADDRINUSE, f"could not find {count} free ports between {LOWEST_PICKED} and {highest}"
    )


def _reserve(port: int) -> bool:
    """Reserve a port against other clusters that start at the same time (pytest-xdist).

    The reservation is the UDP port of that number, which leaves the TCP port to the broker.
    """
    with socket.socket(type=socket.SOCK_DGRAM) as reservation, socket.socket() as probe:
        try:
            reservation.bind(("127.0.0.1", port))
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        _reserved.append(reservation.detach())
    if len(_reserved) > RESERVED_MAX:
        os.close(_reserved.popleft())
    return True
