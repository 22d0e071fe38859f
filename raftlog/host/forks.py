"""Keeps a node's ports, connections and directory lock out of forked children.

A child of `os.fork` (multiprocessing, gunicorn) gets a copy of every descriptor. With these copies
the directory would stay locked, and the port would accept connections that nobody answers, for as
long as the child lives. So the child gives them up, and `fork` returns in the parent only when it
has. `subprocess` is not concerned: the descriptors are closed on exec.
"""

import os
import socket
import threading
from contextlib import suppress
from typing import Final, Protocol
from weakref import WeakSet

CHILD_S: Final = 5.0
"""After a fork, the parent waits at most this long for the child to give up its descriptors."""


class Descriptor(Protocol):
    """An object that holds a file descriptor, such as a socket or a directory lock."""

    def fileno(self) -> int:
        """Return the file descriptor, or -1 if the object is closed."""


class _Fork(threading.local):
    """The state of the fork that the current thread is making."""

    ends: tuple[socket.socket, socket.socket] | None = None
    """After a fork, the parent waits on the first socket of this pair. The child writes to the
    second once it has given up the node's inherited descriptors."""


_kept: WeakSet[Descriptor] = WeakSet()
_fork = _Fork()


def keep_from_children[D: Descriptor](descriptor: D) -> D:
    """Register `descriptor` so that children forked from now on do not keep it open, and return
    it."""
    _kept.add(descriptor)
    return descriptor


def kept_sockets() -> list[socket.socket]:
    """Return the registered TCP sockets. Any thread may call this; it gets none if another thread
    registers one at that moment."""
    try:
        sockets = [each for each in _kept if isinstance(each, socket.socket)]
    except RuntimeError:
        return []
    return [each for each in sockets if each.family in (socket.AF_INET, socket.AF_INET6)]


def _before() -> None:
    if _kept:
        with suppress(OSError):  # without descriptors the parent cannot wait
            _fork.ends = socket.socketpair()


def _in_parent() -> None:
    ends, _fork.ends = _fork.ends, None
    if ends is not None:
        ends[1].close()
        with ends[0], suppress(TimeoutError):
            ends[0].settimeout(CHILD_S)
            ends[0].recv(1)


def _in_child() -> None:
    ends, _fork.ends = _fork.ends, None
    numbers = [number for each in _kept if (number := each.fileno()) >= 0]
    _kept.clear()
    if numbers:
        # The numbers stay taken: their objects may still close them.
        nothing = os.open(os.devnull, os.O_RDONLY)
        for number in numbers:
            os.dup2(nothing, number, inheritable=False)
        os.close(nothing)
    if ends is not None:
        with ends[0], ends[1], suppress(OSError):
            ends[1].send(b"\0")  # the child of another thread may have a copy of this end


os.register_at_fork(before=_before, after_in_parent=_in_parent, after_in_child=_in_child)
