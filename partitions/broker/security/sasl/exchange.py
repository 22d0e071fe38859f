"""The interface that all SASL mechanisms implement, with its results and errors."""

from collections.abc import Callable, Hashable
from typing import Final, NamedTuple, Protocol

WRONG: Final = "wrong password"
UNKNOWN: Final = "there is no such user"
ACTS_AS: Final = "the client wants to act for another user, which is not supported"


class SaslFailed(Exception):
    """The client has failed to authenticate. The message is for the broker's log; the client only
    learns that its credentials are not accepted."""

    def __init__(self, reason: str, user: str = "") -> None:
        """`user` is the name that the client claims, or empty if it has not sent one."""
        super().__init__(reason)
        self.user = user


class KeyAwaited(SaslFailed):
    """A token's key is unknown, but the issuer's keys are being fetched. `wait` blocks briefly
    until they have arrived."""

    def __init__(self, reason: str, wait: Callable[[], object]) -> None:
        super().__init__(reason)
        self.wait = wait


def always() -> bool:
    """Return True. This is the validity check for credentials that cannot be revoked while the
    broker runs."""
    return True


class NotReady(Exception):
    """The broker cannot check credentials at the moment, so the client should connect again
    later."""


class Authenticated(NamedTuple):
    """The result of a successful exchange: the client has proved that it is `user`."""

    user: str
    answer: bytes | None = b""
    """The last message to the client, or None if the mechanism ends with the client's message."""
    expires_ms: int | None = None
    """The client's credentials expire at this wall-clock time. None means that they do not
    expire."""
    is_valid: Callable[[], bool] = always
    """Returns whether the credentials that the client used would still be accepted."""
    groups: frozenset[str] = frozenset()
    """The user's groups, if the mechanism has a source for them."""
    recheck: Recheck | None = None
    """How to find out later whether the user still exists, if only a blocking check can tell."""


class BlockingCheck(NamedTuple):
    """A step that blocks, for example on an LDAP server, and therefore runs in a thread."""

    run: Callable[[], bytes | Authenticated]
    """Returns the next challenge or the authenticated user, or raises SaslFailed or NotReady."""


class Recheck(NamedTuple):
    """A check that is repeated while a connection is open. It returns the user with their present
    groups, or raises SaslFailed if they are gone."""

    key: Hashable
    """Connections with equal keys share one check."""
    check: BlockingCheck


Done = Callable[[bytes | Authenticated | SaslFailed | NotReady], None]
"""Gets the result or the error of a BlockingCheck."""


class Exchange(Protocol):
    """An exchange is one authentication with one SASL mechanism, from the first message to the
    result."""

    def respond(self, message: bytes) -> bytes | Authenticated | BlockingCheck:
        """Process the client's next message, and return a challenge, the authenticated user, or a
        check to run in a thread. Raise SaslFailed or NotReady on failure."""
