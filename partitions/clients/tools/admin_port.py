"""Sends the commands' HTTP requests, to brokers' admin ports and to schema registries.

Python's `http.client` limits only the time of each read and the size of the headers. This module
adds a deadline for the whole response, and a limit on the size of its body.
"""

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
"""A response may have this many bytes beyond its body, for headers and chunk sizes."""


class AdminPortRequest(NamedTuple):
    """An HTTP request to send. The caller must have percent-encoded the path."""

    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes | None = None


class AdminPortResponse(NamedTuple):
    """An HTTP response. An error status is returned too, because the body of a failed /readyz says
    why the broker is not ready."""

    status_line: str
    body: bytes
    is_whole: bool
    """False if the body exceeds the size limit, or does not have its announced length."""

    @property
    def status(self) -> int:
        """Return the HTTP status code."""
        return int(self.status_line.split()[1])


class _Input(io.RawIOBase):
    """Reads from a socket, and raises once a deadline has passed or a byte limit is exceeded."""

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
    token: str = "",
    bytes_max: int = BODY_BYTES_MAX,
) -> AdminPortResponse:
    """Send a GET request for `path` over a new connection; see `ask` for the deadline."""
    headers = {"Accept": accept} | ({"Authorization": f"Bearer {token}"} if token else {})
    request = AdminPortRequest("GET", path, headers)
    return ask(connection, address, request, deadline, bytes_max=bytes_max)


def ask(
    connection: socket.socket,
    address: str,
    request: AdminPortRequest,
    deadline: float,
    *,
    bytes_max: int = BODY_BYTES_MAX,
) -> AdminPortResponse:
    """Send one HTTP request over `connection`, a new socket to `address` (host:port) that has a
    timeout set.

    Raises OSError, or TimeoutError after `deadline`, which is in seconds of the monotonic clock.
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
        raise ConnectionError("the response from this port is not HTTP") from error
    line = f"HTTP/{response.version / 10} {response.status} {response.reason}"
    has_length = response.chunked or length == len(body)
    return AdminPortResponse(line, body, has_length and len(body) <= bytes_max)


def address_of(text: object) -> Address | None:
    """Parse `host:port`, ignoring a leading `http://` and a path. Return None if it is invalid."""
    if not isinstance(text, str):
        return None
    try:
        return Address(*split(text.removeprefix("http://").partition("/")[0]))
    except InvalidAddress:
        return None
