"""Listeners that stand for clusters, and a home without profiles."""

import os
import socket
import socketserver
import threading
from contextlib import suppress

import pytest

from partitions.clients.tools import destination


class Listener(socketserver.TCPServer):
    """Notes the first byte of each connection, and closes it."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), None)
        self.port = self.server_address[1]
        self.address = f"127.0.0.1:{self.port}"
        self._first_bytes = []

    def finish_request(self, request, _):
        first = b""
        with suppress(OSError):
            first = request.recv(1)
        self._first_bytes.append(first)

    def seen(self):
        """The first bytes since the last call. Connections are served in order."""
        with socket.create_connection(self.server_address) as last:
            last.sendall(b"!")
            last.recv(1)
        found, self._first_bytes = self._first_bytes[:-1], []
        return found


@pytest.fixture(scope="package")
def listeners():
    made = [Listener() for _ in range(3)]
    threads = [threading.Thread(target=each.serve_forever, args=(0.05,)) for each in made]
    for thread in threads:
        thread.start()
    yield made
    for listener, thread in zip(made, threads, strict=True):
        listener.shutdown()
        thread.join()
        listener.server_close()


@pytest.fixture(autouse=True)
def default(listeners, tmp_path, monkeypatch):
    """The listener at the default address."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)  # The system's CAs take long to load.
    for name in ("XDG_CONFIG_HOME", "QUORATE_PROFILE", "QUORATE_CLIENT_CONFIG"):
        monkeypatch.delenv(name, raising=False)
    for name in ("KAFKA_PORT", "META_PORT"):
        monkeypatch.setattr(destination, name, listeners[2].port)
    for listener in listeners:
        listener.seen()
    return listeners[2]
