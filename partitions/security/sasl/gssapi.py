"""GSSAPI (RFC 4752): clients prove with Kerberos who they are.

After the messages of Kerberos, both sides agree on how to protect what follows: not at all, as in
Kafka. TLS does this.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from partitions.security.sasl.exchange import Authenticated, BlockingCheck, SaslFailed

NO_PROTECTION: Final = b"\1\0\0\0"
"""The only choice, and the size of protected messages."""


class GssapiContext(Protocol):
    """One client's side of Kerberos. All methods may block, and raise SaslFailed."""

    complete: bool
    """Has the client proved who it is?"""

    def step(self, token: bytes) -> bytes:
        """The answer to the client's next token."""

    def principal(self) -> str:
        """Who the client is."""

    def wrap(self, message: bytes) -> bytes:
        """Sign a message."""

    def unwrap(self, message: bytes) -> bytes:
        """Check a message's signature."""


class GssapiExchange:
    """One authentication, which takes three or four messages."""

    def __init__(self, context: GssapiContext, user: Callable[[str], str | None]) -> None:
        """`user`: the name of a principal's user, None if it may not authenticate."""
        self._context = context
        self._user = user
        self._offered = False

    def respond(self, message: bytes) -> BlockingCheck:
        """The answer to the client's next message."""
        return BlockingCheck(lambda: self._proceed(message))

    def _proceed(self, message: bytes) -> bytes | Authenticated:
        if self._offered:
            return self._finish(self._context.unwrap(message))
        if not self._context.complete:
            answer = self._context.step(message)
            if answer or not self._context.complete:
                return answer
        elif message:
            raise SaslFailed("the message is malformed")
        self._offered = True
        return self._context.wrap(NO_PROTECTION)

    def _finish(self, choice: bytes) -> Authenticated:
        """The choice may also name another user, which is ignored, as in Kafka: clients send all
        kinds of names."""
        principal = self._context.principal()
        if len(choice) < len(NO_PROTECTION) or choice[0] != NO_PROTECTION[0]:
            raise SaslFailed("the client wants protected messages, use TLS instead", principal)
        try:
            user = self._user(principal)
        except TimeoutError:
            reason = "a pattern in sasl.kerberos.principal.to.local.rules takes too long"
            raise SaslFailed(reason, principal) from None
        if user is None:
            raise SaslFailed("no rule of sasl.kerberos.principal.to.local.rules fits", principal)
        return Authenticated(user, answer=None)
