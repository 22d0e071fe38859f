"""The SASL mechanism GSSAPI (RFC 4752), with which clients authenticate by Kerberos.

After the Kerberos tokens, both sides negotiate a security layer for the rest of the connection. As
in Kafka the broker offers none, and leaves protection to TLS.
"""

from collections.abc import Callable
from typing import Final, Protocol

from partitions.broker.security.sasl.exchange import Authenticated, BlockingCheck, SaslFailed

NO_PROTECTION: Final = b"\1\0\0\0"
"""The only security layer on offer (RFC 4752): none, with a maximum message size of 0."""


class GssapiContext(Protocol):
    """The broker's Kerberos context for one client.

    All methods may block, and raise SaslFailed on errors.
    """

    complete: bool
    """Whether the client has proved its identity."""

    def step(self, token: bytes) -> bytes:
        """Process the client's next Kerberos token, and return the token to send back, which may be
        empty."""

    def principal(self) -> str:
        """Return the client's Kerberos principal. Call this only after the exchange of GSSAPI
        tokens has completed."""

    def wrap(self, message: bytes) -> bytes:
        """Sign a message for the client, without encrypting it."""

    def unwrap(self, message: bytes) -> bytes:
        """Verify the signature of a client's message, and return its content."""


class GssapiExchange:
    """One Kerberos authentication, which takes three or four messages."""

    def __init__(self, context: GssapiContext, user: Callable[[str], str | None]) -> None:
        """`user` maps a Kerberos principal to a user name, or to None if the principal may not
        authenticate."""
        self._context = context
        self._user = user
        self._offered = False

    def respond(self, message: bytes) -> BlockingCheck:
        """Return a job that the caller must run in a thread to process the client's next message,
        since Kerberos calls may block."""
        return BlockingCheck(lambda: self._proceed(message))

    def _proceed(self, message: bytes) -> bytes | Authenticated:
        if self._offered:
            return self._finish(self._context.unwrap(message))
        if not self._context.complete:
            answer = self._context.step(message)
            if answer or not self._context.complete:
                return answer
        elif message:
            raise SaslFailed("the client's GSSAPI message is malformed")
        self._offered = True
        return self._context.wrap(NO_PROTECTION)

    def _finish(self, choice: bytes) -> Authenticated:
        """Validate the client's choice of security layer, and map its Kerberos principal to a user.

        An authorization id in the choice is ignored, as in Kafka, because clients send all kinds of
        names there.
        """
        principal = self._context.principal()
        if len(choice) < len(NO_PROTECTION) or choice[0] != NO_PROTECTION[0]:
            raise SaslFailed("the client wants protected messages, use TLS instead", principal)
        try:
            user = self._user(principal)
        except TimeoutError:
            reason = "a pattern in sasl.kerberos.principal.to.local.rules takes too long"
            raise SaslFailed(reason, principal) from None
        if user is None:
            raise SaslFailed("no rule of sasl.kerberos.principal.to.local.rules matches", principal)
        return Authenticated(user, answer=None)
