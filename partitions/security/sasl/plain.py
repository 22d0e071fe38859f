"""PLAIN (RFC 4616): the client sends its password, so the connection should be encrypted."""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from typing import Final

from partitions.security.sasl.exchange import ACTS_AS, UNKNOWN, WRONG, Authenticated, SaslFailed

NAME_BYTES_MAX: Final = 1024
"""Of user names and passwords."""


def user_and_password(message: bytes) -> tuple[str, bytes]:
    """What the client's only message has; raises SaslFailed."""
    parts = message.split(b"\0")
    if len(parts) != 3 or any(len(part) > NAME_BYTES_MAX for part in parts):
        raise SaslFailed("the message is malformed")
    acts_as, name, password = parts
    user = name.decode(errors="replace")
    if acts_as not in (b"", name):
        raise SaslFailed(ACTS_AS, user)
    return user, password


class PlainExchange:
    """One authentication, which is a single message."""

    def __init__(self, passwords: Mapping[str, str]) -> None:
        """`passwords` by user."""
        self._passwords = passwords

    def respond(self, message: bytes) -> Authenticated:
        """Check the user and password in the message."""
        user, password = user_and_password(message)
        expected = self._passwords.get(user)
        same = hmac.compare_digest(password, (expected or "").encode())
        if not (user and expected and same):  # as in Kafka, neither may be empty
            raise SaslFailed(UNKNOWN if expected is None else WRONG, user)
        return Authenticated(user)
