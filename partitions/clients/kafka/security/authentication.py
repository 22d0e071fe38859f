"""Runs SASL authentication over a connection, and implements PLAIN and OAUTHBEARER."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from partitions.clients.kafka import ClientError, FailureStage
from partitions.clients.kafka.security.interfaces import Authenticator, BlockingCaller, Exchange
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

VERSION: Final = 1
"""The client uses this version of SaslHandshake and SaslAuthenticate."""
MESSAGES_MAX: Final = 16


async def authenticate(
    send: Callable[[wire.Request[Any], int, float], Awaitable[Any]],
    authenticator: Authenticator,
    host: str,
    timeout_s: float,
    blocking: BlockingCaller,
) -> int:
    """Authenticate, and return the session's lifetime in ms, or 0 if unlimited.

    `send` works like `ClientConnection.request`, and `timeout_s` limits each of its responses. This
    raises ClientError, and whatever `send` raises.
    """
    exchange = authenticator.exchange(host)
    message = await blocking(partial(next, exchange))
    handshake = wire.sasl_handshake.SaslHandshakeRequest(mechanism=authenticator.mechanism)
    offer = await send(handshake, VERSION, timeout_s)
    if offer.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM:
        accepted = " or ".join(offer.mechanisms) or "another one"
        raise refused(
            f"the broker does not accept {authenticator.mechanism}: "
            f"set sasl.mechanism to {accepted}"
        )
    if offer.error_code:
        raise refused("this port has no authentication: set security.protocol to PLAINTEXT or SSL")
    for _ in range(MESSAGES_MAX):
        request = wire.sasl_authenticate.SaslAuthenticateRequest(auth_bytes=message)
        response = await send(request, VERSION, timeout_s)
        if response.error_code:
            raise _rejected(authenticator)
        reply = await blocking(partial(_reply, exchange, bytes(response.auth_bytes)))
        if reply is None:
            return int(response.session_lifetime)
        message = reply
    raise refused(f"the authentication is not complete after {MESSAGES_MAX} messages")


def _reply(exchange: Exchange, message: bytes) -> bytes | None:
    """Return the client's reply to a SASL message, or None if the authentication is complete."""
    try:
        return exchange.send(message)
    except StopIteration:
        return None


def refused(reason: str) -> ClientError:
    """Build the error for an authentication that cannot succeed with the current settings."""
    return ClientError(reason, FailureStage.SETTINGS)


class SecretRefused(ClientError):
    """An identity provider has refused the client's credentials, and gives it no token."""


def _rejected(authenticator: Authenticator) -> ClientError:
    if isinstance(authenticator, Bearer):
        authenticator.on_refusal()
    return ClientError(authenticator.refusal, FailureStage.SETTINGS, is_credential_rejected=True)


class Password(NamedTuple):
    """Authenticates with a user name and a password, by PLAIN or SCRAM."""

    mechanism: str
    user: str
    password: str

    @property
    def refusal(self) -> str:
        """Return the error message for when the broker rejects the password."""
        return (
            f"it does not accept the credentials of {self.user!r}: check sasl.username and "
            "sasl.password"
        )

    def exchange(self, host: str) -> Exchange:
        """Yield the client's PLAIN or SCRAM messages, and receive the broker's replies."""
        if self.mechanism == "PLAIN":
            yield f"\0{self.user}\0{self.password}".encode()
            return
        import secrets

        from metadata.cluster.scram_credentials import BY_TITLE
        from partitions.clients.kafka.security import scram

        nonce = secrets.token_urlsafe(24)
        try:
            yield from scram.authenticate(BY_TITLE[self.mechanism], self.user, self.password, nonce)
        except scram.FalseServer as error:
            raise refused(f"this server may be an impostor, because {error}") from error


def user_of(authenticator: Authenticator | None) -> str | None:
    """Return the name of the user, if the credentials are a password."""
    return authenticator.user if isinstance(authenticator, Password) else None


class Bearer:
    """Authenticates with OAUTHBEARER (RFC 7628)."""

    mechanism = "OAUTHBEARER"
    refusal = "it does not accept the token: its log says why; check sasl.oauthbearer.*"

    def __init__(
        self,
        token: Callable[[], str],
        extensions: Mapping[str, str],
        on_refusal: Callable[[], None] = lambda: None,
    ) -> None:
        self.token = token
        self.on_refusal = on_refusal
        self._extensions = extensions

    def exchange(self, host: str) -> Exchange:
        """Yield the client's only OAUTHBEARER message, which has the token.

        Raise ClientError if the broker's reply is not empty. That is how Apache Kafka rejects a
        token, instead of with an error code.
        """
        pairs = {"auth": f"Bearer {self.token()}", **self._extensions}
        fields = "".join(f"{name}={value}\1" for name, value in pairs.items())
        if (yield f"n,,\1{fields}\1".encode()):
            raise _rejected(self)
