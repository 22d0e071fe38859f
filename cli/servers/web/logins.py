"""Turn a web user's Kafka credentials into a client of the cluster that acts as that user.

The brokers check the credentials: logging in here means authenticating to a broker. That is
repeated after every minute of use, so that a changed or deleted password stops working here too.
"""

import hmac
import math
import secrets
from base64 import b64decode
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Final

import trio

from partitions.clients.kafka import NO_RETRY, Client, ClientError, Network
from partitions.clients.kafka.security import Authenticator, Security
from partitions.clients.kafka.security.authentication import Bearer, Password
from partitions.clients.kafka.trio_sockets import TrioSockets
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.target import Target, step_s

CHECKED_S: Final = 60.0
GREETING_S: Final = 3.0
"""Each response of a login may take this long before the next broker is tried."""
USERS_MAX: Final = 1000
LOGINS_AT_ONCE: Final = 8
CREDENTIAL_CHARACTERS_MAX: Final = 32 * 1024
PASSWORDS: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")
TOKENS: Final = "OAUTHBEARER"
_NEEDS_TOKEN: Final = (
    "This server needs its token, as the password or as a bearer token. It has printed the token "
    "at its start, unless it has a --token-file."
)


class LoginRefused(Exception):
    """Credentials are missing or wrong. The message is a sentence for the user."""


@dataclass(eq=False)
class WebUser:
    """A user whose credentials the brokers have accepted, with a client that uses them.

    Without authentication, one anonymous user stands for everybody.
    """

    name: str
    """The Kafka user, or the name from single sign-on. It is empty for the anonymous user, and for
    one who has only given a token."""
    network: Network
    client: Client
    authenticator: Authenticator | None = field(default=None, repr=False)
    checked_s: float = 0.0
    is_refused: bool = False
    """Set when the brokers no longer accept the credentials."""
    reconnects: int = 0
    """How often the user's connections had to end, so that the brokers read its groups again."""
    login_s: float = 0.0
    """How long it last took to connect and authenticate to a broker."""

    def with_login(self, limit_s: float) -> float:
        """Return a time limit for a request that may need a new connection, however far it goes."""
        return limit_s + 2 * self.login_s


class UserPassword(Password):
    """A web user's password, which is in no client setting that a refusal could point to."""

    @property
    def refusal(self) -> str:
        return f"it does not accept the password of {self.user!r}"


class UserToken(Bearer):
    """A web user's token, which is in no client setting that a refusal could point to."""

    refusal = "it does not accept the token: its log says why"


def network(
    target: Target, security: Security | None = None, client_id: str = connecting.CLIENT_ID
) -> Network:
    """Return a `Network` on trio's sockets, with `security` or else the target's TLS and SASL.
    `client_id` applies unless the target's settings have one."""
    return TrioSockets(
        dict(target.client_settings).get("client.id", client_id),
        connecting.security(target) if security is None else security,
        lookup_s=target.timeout_s,
        doubts_settings=True,
    )


_sockets = network


class Logins:
    """Authenticates web users against one cluster, and caches a Kafka client for each."""

    def __init__(
        self,
        target: Target,
        network: Callable[[Security], Network] | None = None,
        *,
        access_token: str = "",
        client_id: str = connecting.CLIENT_ID,
    ) -> None:
        """Prepare to authenticate web users against the cluster `target`.

        Each user's Kafka client will use the TLS settings and the SASL mechanism in `target`'s
        client settings. Raises Invalid if those are invalid or unsupported.

        Without SASL, all who have the `access_token` are the anonymous user.
        """
        self.target = target
        self.access_token = access_token
        self._network = network or partial(_sockets, target, client_id=client_id)
        settings = dict(target.client_settings)
        protocol = settings.get("security.protocol", "").lower()
        self.required = protocol.startswith("sasl_")
        given = settings.get("sasl.mechanism", settings.get("sasl.mechanisms", ""))
        self.mechanism = given.upper() or PASSWORDS[0]
        if self.required:
            if self.mechanism not in (*PASSWORDS, TOKENS):
                text = f"users can log in here with {', '.join(PASSWORDS)} or {TOKENS}"
                raise Invalid(f"client setting sasl.mechanism: {text}")
            settings["security.protocol"] = protocol.removeprefix("sasl_")
        without_sasl = replace(target, client_settings=tuple(settings.items()))
        self._security = connecting.security(connecting.long_running(without_sasl))
        self.anonymous = self.new_user("", None)
        self._known: dict[bytes, WebUser] = {}
        """Users are cached by a keyed digest of their credentials, least recently used first."""
        self._key = secrets.token_bytes(32)
        self._turns = trio.Semaphore(LOGINS_AT_ONCE)

    @property
    def tls(self) -> Security:
        """Return the TLS settings for connecting to the brokers, without any SASL credentials."""
        return self._security

    def own(self) -> Client:
        """Create a client that authenticates with the server's own credentials, and not a
        user's."""
        return self._client(self._network(self._own_security))

    @cached_property
    def _own_security(self) -> Security:
        return connecting.security(connecting.long_running(self.target))

    def close(self) -> None:
        """Close the connections of all users."""
        for user in (self.anonymous, *self._known.values()):
            user.client.close()

    def forget(self, user: WebUser) -> None:
        """Drop the user's credentials and connections."""
        user.client.close()
        self._known = {key: each for key, each in self._known.items() if each is not user}

    async def of_header(self, authorization: str | None) -> WebUser:
        """Return the user of a Basic or Bearer Authorization header. Raises the errors of
        `log_in`."""
        if not (self.required or self.access_token):
            return self.anonymous
        scheme, _, text = (authorization or "").partition(" ")
        if scheme.lower() == "bearer":
            return await self._logged_in(TOKENS, "", text.strip())
        try:
            name, colon, password = b64decode(text, validate=True).decode().partition(":")
        except ValueError:
            colon = ""
        if scheme.lower() != "basic" or not colon:
            if self.access_token:
                raise LoginRefused(_NEEDS_TOKEN)
            raise LoginRefused("Log in with the name and the password of your Kafka user.")
        return await self._with_password(name, password)

    async def log_in(self, name: str, password: str) -> WebUser:
        """Authenticate a user to the brokers. With OAUTHBEARER, `password` is the token.

        Raises LoginRefused for wrong credentials, and ClientError if no broker responds.
        """
        began_s = self.anonymous.network.now_s()
        user = await self._with_password(name, password)
        if user.checked_s < began_s:  # It is cached, and the password may have changed since.
            user.checked_s = -math.inf
            await self.check(user)
        return user

    async def _with_password(self, name: str, password: str) -> WebUser:
        return await self._logged_in(
            self.mechanism, "" if self.mechanism == TOKENS else name, password
        )

    async def check(self, user: WebUser) -> None:
        """Authenticate a user again if that is due, and raise LoginRefused if the brokers refuse.

        While no broker responds, the user stays logged in.
        """
        now_s = user.network.now_s()
        if (
            user.authenticator is not None
            and not user.is_refused
            and now_s > user.checked_s + CHECKED_S
        ):
            user.checked_s = now_s
            with suppress(ClientError):
                user.is_refused = not await self.is_accepted(user)
                if user.authenticator.mechanism == "PLAIN":
                    # A connection keeps the groups that LDAP named when it was opened.
                    user.reconnects += 1
                    user.client.close()
        if user.is_refused:
            user.client.close()
            raise LoginRefused("The brokers no longer accept this login.")

    async def _logged_in(self, mechanism: str, name: str, secret: str) -> WebUser:
        if self.access_token:
            if not hmac.compare_digest(secret.encode(errors="replace"), self.access_token.encode()):
                raise LoginRefused(_NEEDS_TOKEN)
            return self.anonymous
        both = f"{name}{secret}"
        # NUL separates the fields of PLAIN and of the digest below, and \x01 those of OAUTHBEARER.
        if not secret or len(both) > CREDENTIAL_CHARACTERS_MAX or "\0" in both or "\1" in both:
            raise _refusal(mechanism)
        key = hmac.digest(self._key, f"{mechanism}\0{name}\0{secret}".encode(), "sha256")
        user = self._known.pop(key, None)
        if user is None or user.is_refused:
            is_token = mechanism == TOKENS
            authenticator = (
                UserToken(lambda: secret, {}) if is_token else UserPassword(mechanism, name, secret)
            )
            user = self.new_user(name, authenticator)
            if not await self.is_accepted(user):
                raise _refusal(mechanism)
        user = self._known.setdefault(key, user)
        if len(self._known) > USERS_MAX:
            self._known.pop(next(iter(self._known))).client.close()
        await self.check(user)
        return user

    def new_user(self, name: str, authenticator: Authenticator | None) -> WebUser:
        """Create a user with these credentials, without checking or caching them."""

        def renew() -> Security:
            return Security(self._security.current().tls, authenticator)

        # Only the certificate is renewed. A refusal is not retried: it logs the user out.
        renews = self._security.renew is not None
        security = Security(self._security.tls, authenticator, renew=renew if renews else None)
        own = self._network(security)
        return WebUser(name, own, self._client(own), authenticator, own.now_s())

    def _client(self, own: Network) -> Client:
        return Client(own, self.target.bootstrap, timeout_s=self.target.timeout_s)

    async def is_accepted(self, user: WebUser) -> bool:
        """Return whether the cluster accepts the user's credentials, by authenticating to the first
        broker that responds.

        After a rejection no other broker is tried, because each would count another failed login.
        Raises ClientError if no broker responds.
        """
        errors, addresses = [], user.client.routes.in_turn()
        limit_s = self.target.timeout_s
        if len(addresses) > 1:
            limit_s = step_s(GREETING_S, limit_s)
        async with self._turns:
            for address in addresses:
                client = Client(user.network, [address], timeout_s=limit_s, retry=NO_RETRY)
                began_s = user.network.now_s()
                try:
                    with closing(client):
                        await client.connect(address)
                except ClientError as error:
                    if error.is_credential_rejected:
                        return False
                    errors.append(error)
                    user.client.routes.rotate()
                else:
                    user.login_s = user.network.now_s() - began_s
                    return True
        raise ClientError.of_all(errors)


def _refusal(mechanism: str) -> LoginRefused:
    what = "token" if mechanism == TOKENS else "name and password"
    return LoginRefused(f"The brokers do not accept this {what}.")
