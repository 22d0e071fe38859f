"""Reads a dead letter's headers, to find where its message came from and to restore that
message."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from partitions.protocol.records import Record
from partitions.protocol.records.dead_letters import (
    ADDED_KEY,
    EXHAUSTED,
    NOT_COPIED,
    REJECTED,
    RENAMED,
)

Headers = Iterable[tuple[str, bytes | None]]

HEADERS = "__dlq.errors."
"""Brokers add headers with this prefix to a dead letter (KIP-1191)."""


class Origin(NamedTuple):
    """The offset and partition of a dead letter's original message, and why it failed. A field that
    the headers lack is `?`."""

    offset: bytes
    partition: bytes
    reason: bytes
    has_copy: bool


def origin(headers: Headers) -> Origin:
    """Parse the headers that brokers add to a dead letter."""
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
    """Return the source topic in a dead letter's headers, or "" if they name no valid topic."""
    named = dict(headers).get(HEADERS + "topic") or b""
    return named.decode() if re.fullmatch(rb"[a-zA-Z0-9._-]{1,249}", named) else ""


def group_of(headers: Headers) -> str:
    """Return the share group that a dead letter's headers name, or ""."""
    return (dict(headers).get(HEADERS + "group") or b"").decode(errors="replace")


def message_in(dead_letter: Record) -> Record | None:
    """Rebuild the original record from `dead_letter`, by removing what brokers have added. Return
    None if the dead letter does not contain the original's key, value or headers."""
    headers = tuple(
        (name.removeprefix(RENAMED), value)
        for name, value in dead_letter.headers
        if name.startswith(RENAMED) or not name.startswith(HEADERS)
    )
    key = None if ADDED_KEY in dict(dead_letter.headers) else dead_letter.key
    if key is None and dead_letter.value is None and not headers:
        return None
    return Record(key=key, value=dead_letter.value, headers=headers)
