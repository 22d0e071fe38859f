"""Limits and parses the admin port's requests, which are GETs without a body, with h11.

A request consists only of its head: the request line and the headers up to an empty line, at most
HEAD_BYTES_MAX in all. Every response closes the connection. Any other request is rejected with a
status that explains why. Nothing that a client sends is echoed.
"""

import re
from collections.abc import Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import NamedTuple

import h11

HEAD_BYTES_MAX = 8192
LINE_BYTES_MAX = 2048
"""An HTTP request line may have at most this many bytes."""
HEADERS_MAX = 64

PLAIN = "text/plain; charset=utf-8"
JSON = "application/json"
HIDE_NAMES = "hide-names"
"""With this query parameter, a machine's admin port asks its workers for an unknown client."""

_END = b"\r\n\r\n"
_FORWARDED = (b"forwarded", b"x-forwarded-for")
_CONTROL = re.compile(rb"[\0-\x08\n-\x1f\x7f]")
"""h11 takes quadratic time to refuse a header that has one of these after many spaces."""


class HttpRequest(NamedTuple):
    """A parsed GET request."""

    path: str
    """Without the query string."""
    accept: str
    """The Accept header in lower case; empty if the request has none."""
    query: str = ""
    token: bytes = b""
    """The bearer token of the Authorization header."""
    hides_names: bool = False
    """Whether the response must have pseudonyms in place of the names of topics and groups."""
    is_forwarded: bool = False
    """Whether a header says that a proxy has sent the request for somebody else."""


class HttpRefused(Exception):
    """The HTTP request is invalid or unsupported, and is answered with `status` and `text`."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


def head_length(data: bytes | bytearray) -> int:
    """Return the size of the request line and headers in `data`, or 0 while they are incomplete.

    Raises HttpRefused as soon as they exceed the size limits.
    """
    end = data.find(_END, 0, HEAD_BYTES_MAX)
    line_end = data.find(b"\r\n", 0, LINE_BYTES_MAX + 2)
    if line_end < 0 and len(data) >= LINE_BYTES_MAX + 2:
        raise HttpRefused(414, f"the request line has more than {LINE_BYTES_MAX} bytes")
    if end < 0 and len(data) >= HEAD_BYTES_MAX:
        raise HttpRefused(
            431, f"the request line and headers have more than {HEAD_BYTES_MAX} bytes"
        )
    return end + len(_END) if end >= 0 else 0


def parse(head: bytes) -> HttpRequest:
    """Parse the request line and headers, including the final empty line, or raise HttpRefused."""
    if _CONTROL.search(head.replace(b"\r\n", b"")):
        raise HttpRefused(400, "the request has a control character")
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(head)
    try:
        request = parser.next_event()
    except h11.RemoteProtocolError:  # Its message quotes the request.
        request = None
    if not isinstance(request, h11.Request):
        raise HttpRefused(400, "the request is malformed, or has no Host header")
    if not request.http_version.startswith(b"1."):
        raise HttpRefused(505, "only HTTP/1.1 is supported")
    if request.method != b"GET":
        raise HttpRefused(405, "only GET is supported")
    if not request.target.startswith(b"/"):
        raise HttpRefused(
            400, "the target in the HTTP request line is not a path that begins with /"
        )
    if len(request.headers) > HEADERS_MAX:
        raise HttpRefused(431, f"there are more than {HEADERS_MAX} headers")
    if not isinstance(parser.next_event(), h11.EndOfMessage):
        raise HttpRefused(400, "a GET must not have a body")
    path, _, query = request.target.decode("ascii").partition("?")
    accept = b", ".join(value for name, value in request.headers if name == b"accept")
    scheme, _, token = dict(request.headers).get(b"authorization", b"").partition(b" ")
    token = token.strip() if scheme.lower() == b"bearer" else b""
    hides_names = HIDE_NAMES in query.split("&")
    is_forwarded = any(name in _FORWARDED for name, _ in request.headers)
    return HttpRequest(
        path, accept.decode("latin-1").lower(), query, token, hides_names, is_forwarded
    )


def response_head(
    status: int, content_type: str, length: int, more: Mapping[str, str] = MappingProxyType({})
) -> bytes:
    """Encode the status line and headers of a response whose body has `length` bytes."""
    fields = {
        "Content-Type": content_type,
        "Content-Length": str(length),
        "Cache-Control": "no-store",
        "X-Content-Type-Options": "nosniff",
        "Connection": "close",
        **more,
    }
    lines = [
        f"HTTP/1.1 {status} {HTTPStatus(status).phrase}",
        *(f"{k}: {v}" for k, v in fields.items()),
    ]
    return "\r\n".join([*lines, "", ""]).encode("ascii")
