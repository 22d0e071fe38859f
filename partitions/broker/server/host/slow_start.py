"""Closes the admin port's connections while a start is still opening replicas.

The event loop does not run meanwhile, which takes many seconds with tens of thousands of replicas.
A scrape or a probe would wait until its own timeout, as if the broker hung.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

PATIENCE_S = 4.0
"""In a shorter start, a request waits for its response. Prometheus waits for 10 s."""
LOOK_S: Final = 0.05


@contextmanager
def turning_away(listener: socket.socket | None) -> Iterator[None]:
    """Close each connection to `listener` once the block has taken `PATIENCE_S`."""
    ended = threading.Event()
    thread = threading.Thread(target=_turn_away, args=(listener, ended), name="slow-start")
    if listener is not None:
        listener.setblocking(False)
        with suppress(RuntimeError):  # Without a thread, the connections wait.
            thread.start()
    try:
        yield
    finally:
        ended.set()
        if thread.is_alive():
            thread.join()


def _turn_away(listener: socket.socket, ended: threading.Event) -> None:
    ended.wait(PATIENCE_S)
    while not ended.wait(LOOK_S):
        with suppress(OSError):
            while not ended.is_set():
                listener.accept()[0].close()
