"""What a dead letter says about its message."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from partitions.records import Record
from partitions.records.dead_letters import ADDED_KEY, EXHAUSTED, NOT_COPIED, REJECTED, RENAMED

Headers = Iterable[tuple[str, bytes | None]]

HEADERS = "__dlq.errors."
"""What brokers add (KIP-1191)."""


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
    short = {REJECTED.encode(): b"rejected", EXHAUSTED.encode(): b"failed %s times" % deliveries}
    reason = short.get(reason, reason)
    fault = b" (%s)" % fault if fault else b""
    return Origin(offset, partition, reason + fault, NOT_COPIED.encode() not in why)


def topic_of(headers: Headers) -> str:
    """Return the topic that a dead letter names, or nothing for any other record."""
    named = dict(headers).get(HEADERS + "topic") or b""
    return named.decode() if re.fullmatch(rb"[a-zA-Z0-9._-]{1,249}", named) else ""


def message_in(dead_letter: Record) -> Record | None:
    """Return the message as it was sent, or None if the dead letter has no copy of it."""
    headers = tuple(
        (name.removeprefix(RENAMED), value)
        for name, value in dead_letter.headers
        if name.startswith(RENAMED) or not name.startswith(HEADERS)
    )
    key = None if ADDED_KEY in dict(dead_letter.headers) else dead_letter.key
    if key is None and dead_letter.value is None and not headers:
        return None
    return Record(key=key, value=dead_letter.value, headers=headers)
