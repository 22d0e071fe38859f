"""A server on loopback, for tests of the client's sockets."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from raftlog.addresses import Address

PATIENCE_S = 20.0


@contextmanager
def server(serve: Callable[[socket.socket], object]) -> Iterator[Address]:
    """Calls `serve` with one connection, and closes it."""

    def run() -> None:
        connection, _ = listener.accept()
        with connection:
            connection.settimeout(PATIENCE_S)
            serve(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=run)
        thread.start()
        yield Address("localhost", listener.getsockname()[1])
        thread.join(PATIENCE_S)
