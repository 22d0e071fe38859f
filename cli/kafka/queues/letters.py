"""What a dead letter says about its message."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

Headers = Iterable[tuple[str, bytes | None]]

HEADERS = "__dlq.errors."
"""What brokers add (KIP-1191)."""
REJECTED = b"Offset rejected by client"
EXHAUSTED = b"Offset delivery count exceeded the threshold"
NOT_COPIED = b"The record is not copied"


class Origin(NamedTuple):
    """Which message a dead letter was. What its headers do not tell is `?`."""

    offset: bytes
    partition: bytes
    reason: bytes
    has_copy: bool


def origin(headers: Headers) -> Origin:
    """Read the headers that brokers add."""
    about = dict(headers)
    offset, partition, deliveries, why = [
        about.get(HEADERS + name) or b"?"
        for name in ("offset", "partition", "delivery.count", "message")
    ]
    reason, _, fault = why.rstrip(b".").partition(b". ")
    reason = {REJECTED: b"rejected", EXHAUSTED: b"failed %s times" % deliveries}.get(reason, reason)
    fault = b" (%s)" % fault if fault else b""
    return Origin(offset, partition, reason + fault, NOT_COPIED not in why)


def topic_of(headers: Headers) -> str:
    """Return the topic that a dead letter names, or nothing for any other record."""
    named = dict(headers).get(HEADERS + "topic") or b""
    return named.decode() if re.fullmatch(rb"[a-zA-Z0-9._-]{1,249}", named) else ""


def own_headers(headers: Headers) -> list[tuple[str, bytes | None]]:
    """Those that the message was sent with. In their names, bytes that are not UTF-8 are replaced,
    as Java's clients do: they cannot be sent."""
    return [
        (name.encode(errors="surrogateescape").decode(errors="replace"), value)
        for name, value in headers
        if not name.startswith(HEADERS)
    ]
