"""Who is behind a cookie. Sessions are only in memory, so a restart ends them all."""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field
from typing import Any, Final

from cli.servers.web.logins import WebUser

IDLE_S: Final = 3600.0
"""Pages that update themselves do not count as use."""
LIFETIME_S: Final = 12 * 3600.0
SESSIONS_MAX: Final = 100
"""Of one user; then the oldest ends."""


def secret() -> str:
    """For a cookie or a token."""
    return secrets.token_urlsafe(32)


@dataclass(eq=False)
class BrowserSession:
    """One browser of a user."""

    user: WebUser
    token: str = field(repr=False)
    """Forms have to send it. Foreign pages cannot read it."""
    began_s: float
    used_s: float
    cookie: str = field(default="", repr=False)
    """Empty unless the session is kept."""
    state: dict[str, Any] = field(default_factory=dict, repr=False)

    def is_over(self, now_s: float) -> bool:
        """Whether it has ended."""
        is_old = now_s > min(self.used_s + IDLE_S, self.began_s + LIFETIME_S)
        return is_old or self.user.is_refused


class BrowserSessions:
    """The sessions that are kept: after a login, or when a view has left something in one."""

    def __init__(self) -> None:
        self._by_cookie: dict[str, BrowserSession] = {}

    def find(self, cookie: str, now_s: float) -> BrowserSession | None:
        """None if there is none, or it is over."""
        session = self._by_cookie.get(cookie)
        return None if session is None or session.is_over(now_s) else session

    def keep(self, session: BrowserSession) -> None:
        """Give it a cookie."""
        own = [each for each in self._by_cookie.values() if each.user is session.user]
        if len(own) >= SESSIONS_MAX:
            self.end(own[0])
        session.cookie = secret()
        self._by_cookie[session.cookie] = session

    def end(self, session: BrowserSession) -> None:
        """Its cookie is of no further use."""
        self._by_cookie.pop(session.cookie, None)
        session.state.clear()

    def users(self, now_s: float) -> set[WebUser]:
        """Those who have a session. The sessions that are over are removed."""
        for session in [each for each in self._by_cookie.values() if each.is_over(now_s)]:
            self.end(session)
        return {each.user for each in self._by_cookie.values()}
