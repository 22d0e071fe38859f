"""Map cookies to browser sessions. Sessions are kept only in memory, so a restart ends them all."""

import secrets
from dataclasses import dataclass, field
from typing import Any, Final

from cli.servers.console.oidc.flow import OidcLogin
from cli.servers.web.logins import WebUser

IDLE_S: Final = 3600.0
"""A session expires after this long without use. A page's automatic polling is not use."""
LIFETIME_S: Final = 12 * 3600.0
SESSIONS_MAX: Final = 100
"""When a user has this many sessions, a new one evicts the oldest."""


def secret() -> str:
    """Return an unguessable string for a cookie or a CSRF token."""
    return secrets.token_urlsafe(32)


@dataclass(eq=False)
class BrowserSession:
    """A session is the state of one user in one browser."""

    user: WebUser
    token: str = field(repr=False)
    """Every form must send this CSRF token, which other sites cannot read."""
    began_s: float
    used_s: float
    cookie: str = field(default="", repr=False)
    """The cookie is empty until `BrowserSessions.keep` stores the session."""
    state: dict[str, Any] = field(default_factory=dict, repr=False)
    oidc: OidcLogin | None = None
    """Set after a login by single sign-on."""
    principal: str = ""
    """The name that ACLs have for a user who has logged in with a token, such as `User:alice`. It
    is empty if the brokers have not told it."""

    @property
    def owner(self) -> WebUser | str:
        """Return what all sessions of one person have in common."""
        return self.user if self.oidc is None else self.oidc.subject

    def is_over(self, now_s: float) -> bool:
        """Return whether the session has expired, or its login is no longer accepted."""
        is_old = now_s > min(self.used_s + IDLE_S, self.began_s + LIFETIME_S)
        return is_old or self.user.is_refused


class BrowserSessions:
    """Sessions by cookie. One is stored after a login, or once a view puts state in it."""

    def __init__(self) -> None:
        self._by_cookie: dict[str, BrowserSession] = {}

    def find(self, cookie: str, now_s: float) -> BrowserSession | None:
        """Return the cookie's session, or None if it is unknown or has expired."""
        session = self._by_cookie.get(cookie)
        return None if session is None or session.is_over(now_s) else session

    def keep(self, session: BrowserSession) -> None:
        """Store a session and assign its cookie. At the limit, evict the user's oldest session."""
        own = [each for each in self._by_cookie.values() if each.owner == session.owner]
        if len(own) >= SESSIONS_MAX:
            self.end(own[0])
        session.cookie = secret()
        self._by_cookie[session.cookie] = session

    def end(self, session: BrowserSession) -> None:
        """Invalidate a session's cookie, and clear its state."""
        self._by_cookie.pop(session.cookie, None)
        session.state.clear()

    def users(self, now_s: float) -> set[WebUser]:
        """Remove the expired sessions, and return the users who still have one."""
        for session in [each for each in self._by_cookie.values() if each.is_over(now_s)]:
            self.end(session)
        return {each.user for each in self._by_cookie.values()}
