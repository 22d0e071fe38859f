"""The one HTTP client of the commands: it reads a page of a broker's admin port.

`http.client` limits the time of each read, and the size of the head. Here the whole response has a
deadline, and the body a limit.
"""

from __future__ import annotations

import io
import socket
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

BODY_BYTES_MAX = 64 * 1024 * 1024


class Response(NamedTuple):
    """A response of any status: that of /readyz has the reasons why a broker is not ready."""

    status_line: str
    body: bytes
    is_whole: bool
    """False if the body is too long, or if it has not the length that was announced."""


class _Input(io.RawIOBase):
    """What a socket receives until a deadline."""

    def __init__(self, connection: socket.socket, deadline: float) -> None:
        self._connection = connection
        self._deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._connection.settimeout(left_s)
        return self._connection.recv_into(buffer)


def get(
    connection: socket.socket,
    address: str,
    path: str,
    deadline: float,
    *,
    accept: str = "*/*",
    bytes_max: int = BODY_BYTES_MAX,
) -> Response:
    """Request a page over a new connection to `address` (host:port), which has a time-out.

    Raises OSError; TimeoutError after `deadline`, which is of the monotonic clock, in seconds.
    """
    try:
        client = HTTPConnection(address)
        client.sock = connection
        client.request("GET", path, headers={"Accept": accept, "Connection": "close"})
        with closing(HTTPResponse(connection)) as response, response.fp:
            response.fp = io.BufferedReader(_Input(connection, deadline))
            response.begin()
            response.chunked = False  # brokers send no chunks, and a negative one has no limit
            length, body = response.length, response.read(bytes_max + 1)
    except (HTTPException, ValueError) as error:
        raise ConnectionError("the port does not respond in HTTP") from error
    line = f"HTTP/{response.version / 10} {response.status} {response.reason}"
    return Response(line, body, length == len(body) <= bytes_max)
