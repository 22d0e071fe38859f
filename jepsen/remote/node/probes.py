"""Tests before a run that the machines can connect to each other, and finds their source
addresses."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress


def listen(port: int) -> None:
    """From now on, answer each connection to this port with the address that it comes from."""
    listener = socket.create_server(("", port))
    threading.Thread(target=_accept, args=(listener,), daemon=True).start()


def _accept(listener: socket.socket) -> None:
    while True:
        with suppress(OSError):  # the probe has ended
            connection, (address, _) = listener.accept()
            with connection:
                connection.sendall(address.encode())


def source(host: str, port: int, timeout_s: float) -> str:
    """Connect to another machine's `listen` port, and return this machine's IP address as the other
    machine sees it. Raise OSError on failure."""
    with socket.create_connection((host, port), timeout_s) as connection:
        return socket.inet_ntoa(socket.inet_aton(connection.recv(64).decode("latin-1")))
