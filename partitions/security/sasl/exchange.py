"""The interface of SASL mechanisms."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

WRONG: Final = "wrong password"
UNKNOWN: Final = "there is no such user"
ACTS_AS: Final = "the client wants to act for another user, which is not supported"


class SaslFailed(Exception):
    """The client cannot authenticate. The text is for the broker's log: the client only learns that
    its credentials are not accepted."""

    def __init__(self, reason: str, user: str = "") -> None:
        """`user`: who the client claims to be, if it has said so."""
        super().__init__(reason)
        self.user = user


def always() -> bool:
    """For credentials that are valid as long as the broker runs."""
    return True


class NotReady(Exception):
    """The broker cannot check credentials at the moment: clients should connect again."""


class Authenticated(NamedTuple):
    """The client has proved who it is."""

    user: str
    answer: bytes | None = b""
    """The last message to the client; None if the mechanism ends with the client's message."""
    expires_ms: int | None = None
    """The wall-clock time at which its credentials expire."""
    is_valid: Callable[[], bool] = always
    """Would the same credentials still be accepted?"""


class BlockingCheck(NamedTuple):
    """A check that waits for others, such as an LDAP server: the host runs it in a thread."""

    run: Callable[[], bytes | Authenticated]
    """The answer to the client's message, or the result. Raises SaslFailed, NotReady."""


class Exchange(Protocol):
    """One authentication with one mechanism, from the first message to the result."""

    def respond(self, message: bytes) -> bytes | Authenticated | BlockingCheck:
        """The answer to the client's next message, or the result. Raises SaslFailed, NotReady."""
