"""Implements as much of HTTP/1.1 as a GET without a body needs, for untrusted clients.

A request consists only of its head: the request line and the headers up to an empty line, at most
HEAD_BYTES_MAX in all. Every response closes the connection. Any other request is rejected with a
status that explains why. Nothing that a client sends is echoed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

HEAD_BYTES_MAX = 8192
LINE_BYTES_MAX = 2048
"""An HTTP request line may have at most this many bytes."""
HEADERS_MAX = 64

REASONS = MappingProxyType(
    {
        200: "OK",
        400: "Bad Request",
        404: "Not Found",
        405: "Method Not Allowed",
        414: "URI Too Long",
        431: "Request Header Fields Too Large",
        500: "Internal Server Error",
        503: "Service Unavailable",
        505: "HTTP Version Not Supported",
    }
)
PLAIN = "text/plain; charset=utf-8"
JSON = "application/json"

_END = b"\r\n\r\n"
_LINE = re.compile(rb"([!-~]+) ([!-~]+) HTTP/([0-9])\.([0-9])")
_HEADER = re.compile(rb"([!#$%&'*+\-.^_`|~0-9A-Za-z]+):([\t -~\x80-\xff]*)")
"""No two parts of this pattern can match the same bytes, so a hostile header is rejected in linear
time."""


class HttpRequest(NamedTuple):
    """A parsed GET request."""

    path: str
    """Without the query string."""
    accept: str
    """The Accept header in lower case; empty if the request has none."""
    query: str = ""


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
    line, *headers = head.removesuffix(_END).split(b"\r\n")
    match = _LINE.fullmatch(line)
    if match is None:
        raise HttpRefused(400, "the first line is not that of an HTTP request")
    method, target, major, minor = match.groups()
    if major != b"1":
        raise HttpRefused(505, "only HTTP/1.1 is supported")
    if method != b"GET":
        raise HttpRefused(405, "only GET is supported")
    if not target.startswith(b"/"):
        raise HttpRefused(
            400, "the target in the HTTP request line is not a path that begins with /"
        )
    fields = _headers(headers)
    if minor != b"0" and "host" not in fields:
        raise HttpRefused(400, "there is no Host header")
    if fields.get("content-length", "0") != "0" or "transfer-encoding" in fields:
        raise HttpRefused(400, "a GET must not have a body")
    path, _, query = target.decode("ascii").partition("?")
    return HttpRequest(path, fields.get("accept", "").lower(), query)


def _headers(lines: list[bytes]) -> dict[str, str]:
    if len(lines) > HEADERS_MAX:
        raise HttpRefused(431, f"there are more than {HEADERS_MAX} headers")
    fields: dict[str, str] = {}
    for line in lines:
        match = _HEADER.fullmatch(line)
        if match is None:
            raise HttpRefused(400, "a header is malformed")
        name, value = match[1].decode("ascii").lower(), match[2].strip(b" \t").decode("latin-1")
        if name in fields and name in ("host", "content-length"):
            raise HttpRefused(400, f"there are two {name} headers")
        fields[name] = f"{fields[name]}, {value}" if name in fields else value
    return fields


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
    lines = [f"HTTP/1.1 {status} {REASONS[status]}", *(f"{k}: {v}" for k, v in fields.items())]
    return "\r\n".join([*lines, "", ""]).encode("ascii")
