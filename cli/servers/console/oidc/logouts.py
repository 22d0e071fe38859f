"""Remembers ID tokens between a logout from the console and that from the identity provider."""

from typing import Final, NamedTuple

HINT_S: Final = 3600.0
HINTS_MAX: Final = 1000


class _Hint(NamedTuple):
    id_token: str
    expires_s: float


class LogoutHints:
    """The ID tokens of sessions that were logged out, by the cookie that their browsers still have.

    So no page needs to contain a token, and any tab of that browser can offer the logout.
    """

    def __init__(self) -> None:
        self._by_cookie: dict[str, _Hint] = {}
        """Oldest first."""

    def keep(self, cookie: str, id_token: str, now_s: float) -> None:
        """Remember a session's ID token. At the limit, drop the oldest."""
        valid = [item for item in self._by_cookie.items() if now_s < item[1].expires_s]
        valid.append((cookie, _Hint(id_token, now_s + HINT_S)))
        self._by_cookie = dict(valid[-HINTS_MAX:])

    def has(self, cookie: str, now_s: float) -> bool:
        """Return whether there is an ID token for this browser."""
        return cookie in self._by_cookie and now_s < self._by_cookie[cookie].expires_s

    def take(self, cookie: str, now_s: float) -> str:
        """Return this browser's ID token, only once, and otherwise ""."""
        return self._by_cookie.pop(cookie).id_token if self.has(cookie, now_s) else ""
