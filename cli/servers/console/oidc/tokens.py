"""Holds the tokens of one browser session, and refreshes them."""

import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import structlog

from cli.servers.console.oidc.errors import GrantRefused, RequestRefused, SignOnFailed

if TYPE_CHECKING:
    from cli.servers.console.oidc.provider import OpenIdProvider, TokenResponse
    from partitions.clients.kafka import Network

log = structlog.get_logger()

REFRESH_S: Final = 300.0
"""An access token is replaced after half of its lifetime, and at the latest after this time. So a
change of the user at the provider soon takes effect, even if tokens last for hours."""
PAUSE_S: Final = 5.0
"""A refresh that has failed is repeated after this time."""


class SessionTokens:
    """The tokens of one login.

    A refresh runs entirely in a thread, which stores the result. A browser that disconnects
    therefore cannot lose the new refresh token, after the provider has invalidated the old one.
    """

    def __init__(self, provider: OpenIdProvider, first: TokenResponse, clock: Network) -> None:
        self._provider, self._now_s, self._wall_ms = provider, clock.now_s, clock.wall_ms
        self._refreshing = threading.Lock()
        """Providers take a second use of a refresh token for theft, and revoke the login."""
        self._refresh_token = first.refresh_token or ""
        self._scopes = provider.settings.all_scopes
        self._is_revoked = False
        self._is_refused = False
        """Whether the provider has refused the last refresh."""
        self.id_token = ""
        """The newest ID token, which is only handed back to the provider."""
        self.failure = ""
        """Why the last refresh has failed, if it has."""
        self.received = 0
        """How many access tokens there have been."""
        self._keep(first, self._now_s())

    @property
    def is_due(self) -> bool:
        """Return whether the access token should be refreshed now."""
        return bool(self._refresh_token) and self._now_s() >= self._due_s

    @property
    def is_expired(self) -> bool:
        """Return whether the access token has expired. A refresh may still replace it."""
        return self._now_s() >= self._expires_s

    @property
    def has_ended(self) -> bool:
        """Return whether only a new login can give a valid token."""
        can_refresh = bool(self._refresh_token) and not self._is_refused
        return self._is_revoked or (self.is_expired and not can_refresh)

    def access_token(self) -> str:
        """Return a valid token for a connection to a broker, blocking. Raises OSError.

        Each page refreshes the token beforehand, but a long download can outlast it.
        """
        if self.is_expired:
            self.refresh()
        if self.is_expired or self._is_revoked:
            raise OSError(f"there is no valid token: {self.failure or 'the session has ended'}")
        return self._access_token

    def refresh(self) -> None:
        """Replace the access token if that is due, blocking.

        The provider's `invalid_grant` ends the login at once. Some providers use other errors for
        the same, so those end it with the access token. An outage or a wrong client secret does
        not, because the user could not log in again either.
        """
        # While the token is valid, nobody waits for another thread's refresh.
        if not self._refreshing.acquire(blocking=self.is_expired):
            return
        try:
            if self.is_due and not self._is_revoked:
                asked_s = self._now_s()
                self._keep(self._next_tokens(), asked_s)
        except GrantRefused as error:
            log.info("the provider has ended a session", reason=str(error))
            self._is_revoked = True
        except SignOnFailed as error:
            self._is_refused = isinstance(error, RequestRefused)
            if str(error) != self.failure:
                log.warning("cannot refresh the token of a session", reason=str(error))
            self.failure, self._due_s = str(error), self._now_s() + PAUSE_S
        finally:
            self._refreshing.release()

    def revoke(self) -> None:
        """Drop the tokens, and ask the provider to invalidate them, blocking."""
        self._is_revoked = True
        with self._refreshing:  # a refresh that is under way brings the token to revoke
            refresh_token, self._refresh_token, self._access_token = self._refresh_token, "", ""
        try:
            if refresh_token:
                self._provider.revoke(refresh_token)
        except SignOnFailed as error:
            log.warning("cannot revoke the token of a session", reason=str(error))

    def _next_tokens(self) -> TokenResponse:
        """Refresh with the scopes that were granted.

        Keycloak can grant a scope without naming it, and then leaves that scope's audience and
        groups out of the next token. So if something is missing, ask again without any scopes,
        which stands for the whole grant. That also serves providers that refuse scopes here.
        """
        try:
            tokens = self._exchange(self._scopes)
        except GrantRefused:
            raise
        except RequestRefused:
            return self._exchange([])
        has_unnamed_scopes = not set(self._provider.settings.all_scopes) <= set(self._scopes)
        lost = self._contents - tokens.contents
        if has_unnamed_scopes and lost:
            with suppress(RequestRefused):
                whole = self._exchange([])
                if self._contents - whole.contents < lost:
                    return whole
        return tokens

    def _exchange(self, scopes: list[str]) -> TokenResponse:
        tokens = self._provider.refresh(self._refresh_token, scopes)
        self._refresh_token = tokens.refresh_token or self._refresh_token
        return tokens

    def _keep(self, tokens: TokenResponse, asked_s: float) -> None:
        lifetime_s = tokens.lifetime_s(self._wall_ms())
        self._access_token = tokens.access_token
        self._contents = tokens.contents
        self.id_token = tokens.id_token or self.id_token
        self._scopes = tokens.scopes or self._scopes
        self._is_refused = False
        self.received += 1  # before the new times let the event loop go on without waiting
        self._expires_s = asked_s + lifetime_s
        self._due_s = asked_s + min(REFRESH_S, lifetime_s / 2)
        self.failure = ""
