"""Logs users in through the identity provider, and keeps checking their logins."""

import hmac
import secrets
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import structlog
import trio

from cli.servers.console.oidc.errors import ProviderUnavailable, SignOnFailed, UnknownAttempt
from cli.servers.console.oidc.logouts import LogoutHints
from cli.servers.console.oidc.tokens import PAUSE_S, SessionTokens
from cli.servers.console.routes import ViewRefused
from cli.servers.web.logins import CHECKED_S, LoginRefused, Logins, UserToken, WebUser
from partitions.clients.kafka import ClientError
from raftlog.host.threads import in_thread

if TYPE_CHECKING:
    from cli.servers.console.oidc.provider import OpenIdProvider

log = structlog.get_logger()

ATTEMPT_S: Final = 900.0
"""A user has this long to log in at the provider."""
ATTEMPTS_MAX: Final = 10_000
REQUESTS_AT_ONCE: Final = 16
WAIT_S: Final = 30.0
"""A page that needs the provider waits for it at most this long."""
OPTIONAL_WAIT_S: Final = 2.0
"""A page waits this long for a refresh if the token is still valid, and for a revocation."""
REFUSED_S: Final = 300.0
"""A session ends once the brokers have refused its tokens for this long. They also refuse a good
token, until they have fetched the provider's new key."""
REPLACED_MAX: Final = 16
FAILURES_LOGGED_MAX: Final = 60
"""At most this many failed logins are logged in a minute, because anybody can cause them."""
NAME_CLAIMS: Final = ("preferred_username", "email", "name", "sub")
_BROKERS_REFUSE: Final = "the brokers do not accept your access token. Their log says why"
_OPAQUE: Final = (
    "the brokers do not accept your access token. It must be a JWT with their audience, but the "
    "provider has issued an opaque one"
)


class TokenUnusable(ViewRefused):
    """A session has no usable token at the moment. It may recover, and a new login may help."""

    def __init__(self, sentence: str) -> None:
        super().__init__(sentence, 503)


class _Attempt(NamedTuple):
    """A login for which a browser was sent to the provider."""

    cookie: str
    nonce: str
    verifier: str
    next_page: str
    began_s: float


@dataclass(eq=False)
class OidcLogin:
    """One browser's login through the provider.

    It shares no connection and no cached response with the same person's other browsers, whose
    tokens may have other groups, and end at other times.
    """

    user: WebUser
    subject: str
    tokens: SessionTokens
    refused_since_s: float | None = None
    replaced: list[SessionTokens] = field(default_factory=list)
    """The tokens of the same user's earlier logins in this browser."""

    def take_over(self, earlier: OidcLogin) -> None:
        """Replace the same user's earlier login, whose tokens are then revoked with this one's.

        They cannot be revoked now: Keycloak and others would revoke the new tokens with them.
        """
        self.replaced = [earlier.tokens, *earlier.replaced][:REPLACED_MAX]

    def revoke(self) -> None:
        """Invalidate all tokens, blocking."""
        for tokens in (self.tokens, *self.replaced):
            tokens.revoke()


class SingleSignOn:
    """The two halves of a login, before and after the user's visit to the provider."""

    def __init__(self, provider: OpenIdProvider, logins: Logins) -> None:
        self.provider, self._logins = provider, logins
        self._clock = logins.anonymous.network
        self._attempts: dict[str, _Attempt] = {}
        """The attempts by their `state`, oldest first."""
        self.hints = LogoutHints()
        self._failures_s = deque[float](maxlen=FAILURES_LOGGED_MAX)
        """The times of the latest failed logins that were logged."""
        # Anybody can begin a login, so logins must not take the threads of existing sessions.
        self._login_threads = trio.CapacityLimiter(REQUESTS_AT_ONCE)
        self._session_threads = trio.CapacityLimiter(REQUESTS_AT_ONCE)

    @property
    def is_tls(self) -> bool:
        """Return whether browsers use HTTPS, which a proxy may end before the console."""
        return self.provider.settings.redirect_url.startswith("https:")

    async def begin(self, cookie: str, next_page: str) -> str:
        """Return the provider's URL for the browser that has `cookie`. Raises SignOnFailed."""
        state, nonce, verifier = [secrets.token_urlsafe(32) for _ in range(3)]
        url = await self._ask(partial(self.provider.authorization_url, state, nonce, verifier))
        if len(self._attempts) >= ATTEMPTS_MAX:
            del self._attempts[next(iter(self._attempts))]
        self._attempts[state] = _Attempt(cookie, nonce, verifier, next_page, self._clock.now_s())
        return url

    async def finish(self, cookie: str, query: Mapping[str, str]) -> tuple[OidcLogin, str]:
        """Check the provider's redirect, and return the login and the page to go to.

        Raises SignOnFailed, and ClientError if no broker responds.
        """
        attempt = self._take(query.get("state", ""), cookie)
        if "error" in query or not query.get("code"):
            said = ": ".join(filter(None, map(query.get, ("error", "error_description"))))
            raise SignOnFailed(f"the provider has not logged you in ({said[:300] or 'no code'})")
        provider = self.provider
        redeem = partial(provider.redeem, query["code"], attempt.verifier, query.get("iss"))
        response = await self._ask(redeem)
        tokens = SessionTokens(provider, response, self._clock)
        validate = partial(provider.identity, response, attempt.nonce, self._clock.wall_ms())
        claims = await self._ask(validate)
        names = [claims.get(claim) for claim in NAME_CLAIMS]
        name = next((name for name in names if isinstance(name, str) and name), "")
        user = self._logins.new_user(name, UserToken(tokens.access_token, {}))
        if not await self._logins.is_accepted(user):
            if response.access_claims is None:
                raise SignOnFailed(_OPAQUE)
            raise SignOnFailed(f"{_BROKERS_REFUSE}. It must have their issuer and audience")
        return OidcLogin(user, str(claims["sub"]), tokens), attempt.next_page

    def _take(self, state: str, cookie: str) -> _Attempt:
        """Return the attempt of this state, only once, and only to the browser that began it.

        Otherwise somebody could send a link that logs the victim in as the sender.
        """
        attempt = self._attempts.pop(state, None)
        if (
            attempt is None
            or not hmac.compare_digest(attempt.cookie.encode(), cookie.encode())
            or self._clock.now_s() > attempt.began_s + ATTEMPT_S
        ):
            raise UnknownAttempt("this login has expired, was used, or began in another browser")
        return attempt

    def log_failure(self, reason: str) -> None:
        """Tell the administrator why a login has failed."""
        times_s, now_s = self._failures_s, self._clock.now_s()
        if len(times_s) < FAILURES_LOGGED_MAX or now_s > times_s[0] + 60:
            times_s.append(now_s)
            log.warning("single sign-on has failed", reason=reason)

    async def _ask[T](self, request: Callable[[], T]) -> T:
        with trio.move_on_after(WAIT_S):
            return await in_thread(request, self._login_threads)
        raise ProviderUnavailable(f"no response from the provider within {WAIT_S:g} s")

    async def check(self, login: OidcLogin) -> None:
        """Refresh the login's token if that is due.

        Raises LoginRefused if the login has ended, and TokenUnusable while it cannot be used.
        """
        tokens = login.tokens
        if tokens.is_due:
            with trio.move_on_after(WAIT_S if tokens.is_expired else OPTIONAL_WAIT_S):
                await in_thread(tokens.refresh, self._session_threads)
        login.user.reconnects = tokens.received  # a new token may have other groups
        if tokens.has_ended:
            login.user.is_refused = True
            raise LoginRefused("Your session at the identity provider has ended.")
        if tokens.is_expired:
            reason = tokens.failure or "the identity provider does not respond"
            raise TokenUnusable(f"Your token has expired, and cannot be refreshed: {reason}.")
        await self._check_brokers(login)

    async def _check_brokers(self, login: OidcLogin) -> None:
        user, now_s = login.user, self._clock.now_s()
        if now_s > user.checked_s + (CHECKED_S if login.refused_since_s is None else PAUSE_S):
            user.checked_s = now_s
            with suppress(ClientError):
                if await self._logins.is_accepted(user):
                    login.refused_since_s = None
                elif login.refused_since_s is None:
                    log.warning("the brokers refuse the token of a session", user=user.name)
                    login.refused_since_s = now_s
                else:
                    user.is_refused = now_s > login.refused_since_s + REFUSED_S
        if user.is_refused:
            raise LoginRefused("The brokers no longer accept this login.")
        if login.refused_since_s is not None:
            raise TokenUnusable(f"At the moment, {_BROKERS_REFUSE}.")

    async def revoke(self, login: OidcLogin) -> None:
        """Invalidate the login's tokens. If the provider is slow, that goes on in a thread."""
        with trio.move_on_after(OPTIONAL_WAIT_S):
            await in_thread(login.revoke, self._session_threads)
