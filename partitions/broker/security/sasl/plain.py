"""The SASL mechanism PLAIN (RFC 4616). The client sends its password, so the connection should be
encrypted."""

import hmac
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from metadata.cluster.listed_users import Credentials
from metadata.cluster.scram_credentials import ScramMechanism, matches
from partitions.broker.security.sasl.exchange import (
    ACTS_AS,
    UNKNOWN,
    WRONG,
    Authenticated,
    BlockingCheck,
    SaslFailed,
)

NAME_BYTES_MAX: Final = 1024
"""A user name or a password in a PLAIN message may have at most this many bytes."""


def user_and_password(message: bytes) -> tuple[str, bytes]:
    """Parse a PLAIN message into the user and the password. Raise SaslFailed if it is malformed, or
    asks to act as another user."""
    parts = message.split(b"\0")
    if len(parts) != 3 or any(len(part) > NAME_BYTES_MAX for part in parts):
        raise SaslFailed("the client's PLAIN message is malformed")
    acts_as, name, password = parts
    user = name.decode(errors="replace")
    if acts_as not in (b"", name):
        raise SaslFailed(ACTS_AS, user)
    return user, password


class PlainExchange:
    """One PLAIN authentication against a fixed table of passwords; it takes a single message."""

    def __init__(
        self,
        passwords: Mapping[str, str],
        replaced: Callable[[str], Credentials | None] = lambda user: None,
    ) -> None:
        """`passwords` maps each user's name to its password. `replaced` returns the SCRAM
        credentials that count instead, as `listed_users.replaced` does."""
        self._passwords = passwords
        self._replaced = replaced

    def respond(self, message: bytes) -> Authenticated | BlockingCheck:
        """Check the user and password in the message."""
        user, password = user_and_password(message)
        expected = self._passwords.get(user)
        replaced = self._replaced
        credentials = None if expected is None else replaced(user)
        accepted = Authenticated(user, is_valid=lambda: replaced(user) == credentials)
        if credentials is not None:
            return BlockingCheck(partial(_checked, accepted, password, credentials))
        same = hmac.compare_digest(password, (expected or "").encode())
        if not (user and expected and same):  # as in Kafka, neither may be empty
            raise SaslFailed(UNKNOWN if expected is None else WRONG, user)
        return accepted


def _checked(accepted: Authenticated, password: bytes, credentials: Credentials) -> Authenticated:
    text = password.decode(errors="replace")
    for mechanism, keys in zip(ScramMechanism, credentials, strict=True):
        if keys is not None and text.encode() == password and matches(mechanism, text, keys):
            return accepted
    reason = "changed" if any(credentials) else "deleted"
    raise SaslFailed(
        f"the user was {reason} by a request, so KAFKA_CLIENT_PASSWORDS no longer counts",
        accepted.user,
    )
