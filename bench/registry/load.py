"""Requests over several connections at once, each with one in flight."""

import selectors
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

from raftlog.addresses import Address


def request(path: str, body: str = "") -> bytes:
    """A GET, or with a body a POST."""
    head = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n"
    if body:
        head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    return f"{head}\r\n{body}".encode()


def _is_complete(response: bytes) -> bool:
    head, found, body = response.partition(b"\r\n\r\n")
    length = head.lower().partition(b"content-length:")[2].partition(b"\r")[0]
    return bool(found) and len(body) >= int(length)


def answered(address: Address, requests: Iterator[bytes], connections: int, seconds: float) -> int:
    """How many were answered. Any other status than 200 ends the benchmark."""
    count, end = 0, time.monotonic() + seconds
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        sockets = [
            stack.enter_context(socket.create_connection(address)) for _ in range(connections)
        ]
        received = dict.fromkeys(range(connections), b"")
        for number, each in enumerate(sockets):
            selector.register(each, selectors.EVENT_READ, number)
            each.sendall(next(requests))
        while received:
            for key, _ in selector.select():
                data = sockets[key.data].recv(1 << 20)
                response = received[key.data] = received[key.data] + data
                if data and not _is_complete(response):
                    continue
                if not data or not response.startswith(b"HTTP/1.1 200"):
                    raise SystemExit(f"the registry has answered {response[:500]!r}")
                count, received[key.data] = count + 1, b""
                if time.monotonic() < end:
                    sockets[key.data].sendall(next(requests))
                else:
                    del received[key.data]
                    selector.unregister(key.fileobj)
    return count
