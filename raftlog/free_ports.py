"""Finds free ports on this machine, for local clusters, mainly in tests."""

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
    """Pick ports that are free for TCP and UDP, and that no outgoing connection and no other `pick`
    can take.

    They are outside the kernel's ephemeral range. Otherwise an outgoing connection could take the
    port of a broker that is down, and the broker could not restart.
    """
    highest = max(system.lowest_ephemeral_port(), LOWEST_PICKED + 1000) - 1
    picked: list[int] = []
    for _ in range(ATTEMPTS_MAX):
        port = random.randrange(LOWEST_PICKED, highest, 2)
        if _reserve(port, _far_from(port, highest)):
            picked.append(port)
            if len(picked) == count:
                return picked
    raise OSError(
        errno.EADDRINUSE, f"could not find {count} free ports between {LOWEST_PICKED} and {highest}"
    )


def _far_from(port: int, highest: int) -> int:
    """Return the odd port, half of the range away, whose UDP side reserves this even one.

    That leaves the port and its neighbours to their user: Consul gossips over TCP and UDP with one
    number, and other systems take the next one for that.
    """
    pairs = (highest + 1 - LOWEST_PICKED) // 2
    pair = (port - LOWEST_PICKED) // 2
    return LOWEST_PICKED + 2 * ((pair + pairs // 2) % pairs) + 1


def _reserve(port: int, reserving_port: int) -> bool:
    """Reserve a port against other clusters that start at the same time (pytest-xdist)."""
    with socket.socket(type=socket.SOCK_DGRAM) as reservation:
        try:
            # First, so that no probe occupies a port that somebody else is about to bind.
            reservation.bind(("127.0.0.1", reserving_port))
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        _reserved.append(reservation.detach())
    if len(_reserved) > RESERVED_MAX:
        os.close(_reserved.popleft())
    return True
