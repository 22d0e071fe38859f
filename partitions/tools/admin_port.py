"""The one HTTP client of the commands: for brokers' admin ports, and for schema registries.

`http.client` limits the time of each read, and the size of the head. Here the whole response has a
deadline, and the body a limit.
"""

from __future__ import annotations

import io
import socket
import time
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import TYPE_CHECKING, NamedTuple

from raftlog.addresses import Address, InvalidAddress, split

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

BODY_BYTES_MAX = 64 * 1024 * 1024
_MORE_MAX = 1024 * 1024
"""For the head, and for the sizes of chunks."""


class AdminPortRequest(NamedTuple):
    """What to send. The path is percent-encoded."""

    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes | None = None


class AdminPortResponse(NamedTuple):
    """A response of any status: that of /readyz has the reasons why a broker is not ready."""

    status_line: str
    body: bytes
    is_whole: bool
    """False if the body is too long, or if it has not the length that was announced."""

    @property
    def status(self) -> int:
        """The number in the status line."""
        return int(self.status_line.split()[1])


class _Input(io.RawIOBase):
    """What a socket receives until a deadline, and up to a limit."""

    def __init__(self, connection: socket.socket, deadline: float, bytes_max: int) -> None:
        self._bytes_left = bytes_max
        self._connection = connection
        self._deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._connection.settimeout(left_s)
        size = self._connection.recv_into(buffer)
        self._bytes_left -= size
        if self._bytes_left < 0:  # `http.client` reads a chunk of negative length to its end.
            raise ConnectionError("the response is too long")
        return size


def get(
    connection: socket.socket,
    address: str,
    path: str,
    deadline: float,
    *,
    accept: str = "*/*",
    bytes_max: int = BODY_BYTES_MAX,
) -> AdminPortResponse:
    """Request a page, as `ask` does."""
    request = AdminPortRequest("GET", path, {"Accept": accept})
    return ask(connection, address, request, deadline, bytes_max=bytes_max)


def ask(
    connection: socket.socket,
    address: str,
    request: AdminPortRequest,
    deadline: float,
    *,
    bytes_max: int = BODY_BYTES_MAX,
) -> AdminPortResponse:
    """Send a request over a new connection to `address` (host:port), which has a time-out.

    Raises OSError; TimeoutError after `deadline`, which is of the monotonic clock, in seconds.
    """
    try:
        client = HTTPConnection(address)
        client.sock = connection
        headers = {**request.headers, "Connection": "close"}
        client.request(request.method, request.path, request.body, headers)
        with closing(HTTPResponse(connection)) as response, response.fp:
            response.fp = io.BufferedReader(_Input(connection, deadline, bytes_max + _MORE_MAX))
            response.begin()
            length, body = response.length, response.read(bytes_max + 1)
    except (HTTPException, ValueError) as error:
        raise ConnectionError("the port does not respond in HTTP") from error
    line = f"HTTP/{response.version / 10} {response.status} {response.reason}"
    has_length = response.chunked or length == len(body)
    return AdminPortResponse(line, body, has_length and len(body) <= bytes_max)


def address_of(text: object) -> Address | None:
    """`host:port`, with or without `http://` before and a path behind; None for anything else."""
    if not isinstance(text, str):
        return None
    try:
        return Address(*split(text.removeprefix("http://").partition("/")[0]))
    except InvalidAddress:
        return None
