"""`Site` holds the state that all requests to one console share."""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from cli.dev.remote_control import RemoteControl
from cli.servers.console.accounts import ConsoleAccount
from cli.servers.console.health import PATIENCE_S, Health
from cli.servers.console.metrics import UNWATCHED_S, Metrics
from cli.servers.console.oidc.flow import SingleSignOn
from cli.servers.console.routes import ViewRefused
from cli.servers.console.sessions import BrowserSession, BrowserSessions, secret
from cli.servers.web.logins import Logins, WebUser
from metadata.cluster.acls import AclOperation

UNUSED_S: Final = 300.0
"""A user's connections to the brokers are closed after this long without a request."""
PORTS_S: Final = 30.0
"""The addresses of the brokers' admin ports are looked up again after this time."""


@dataclass
class Site:
    """What all requests share: browser sessions, users' Kafka clients, and the brokers' metrics.

    Background tasks run in `nursery`.
    """

    logins: Logins
    nursery: trio.Nursery
    metrics: Metrics
    read_only: bool = False
    dev: RemoteControl | None = None
    """Controls the brokers' processes under `quorate dev`; otherwise None."""
    patience_s: float = PATIENCE_S
    """A page waits at most this long for optional data, such as metrics."""
    base_path: str = ""
    """All URLs of the console begin with this prefix, such as `/kafka`."""
    sign_on: SingleSignOn | None = None
    sessions: BrowserSessions = field(default_factory=BrowserSessions)
    accounts: dict[WebUser, ConsoleAccount] = field(default_factory=dict)
    token: str = field(default_factory=secret, repr=False)
    """The CSRF token of all sessions that did not go through the login form, as when the cluster
    needs no authentication. A login creates a token of its own."""

    def now_s(self) -> float:
        """Return the time in seconds on the clock that sessions and caches use."""
        return self.logins.anonymous.network.now_s()

    def session(self, user: WebUser, token: str = "") -> BrowserSession:
        """Create a session for the user, without storing it or giving it a cookie."""
        return BrowserSession(user, token or self.token, self.now_s(), self.now_s())

    def is_login(self, session: BrowserSession) -> bool:
        """Return whether a session has begun with a login, or with the link that has a token."""
        return session.token != self.token

    def account(self, user: WebUser) -> ConsoleAccount:
        """Return the user's account, which is created if necessary, and mark it as used now."""
        if user not in self.accounts:
            self.accounts[user] = ConsoleAccount(
                user, self.logins.target, self.nursery, self.patience_s
            )
        self.accounts[user].used_s = self.now_s()
        return self.accounts[user]

    async def check(self, session: BrowserSession) -> None:
        """Raise LoginRefused if the session's login has ended, and TokenUnusable while single
        sign-on has no usable token for it."""
        if self.sign_on is None or session.oidc is None:
            await self.logins.check(session.user)
        else:
            await self.sign_on.check(session.oidc)
        if (account := self.accounts.get(session.user)) is not None:
            account.reconnect_if_due()

    def leave(self, user: WebUser) -> None:
        """Close the user's connections. If the user has no session left, also forget the
        password."""
        if (account := self.accounts.pop(user, None)) is not None:
            account.close()
        if user not in self.sessions.users(self.now_s()):
            self.logins.forget(user)

    async def scrape(self, account: ConsoleAccount, health: Health) -> None:
        """Scrape the brokers' metrics again, but wait for at most `patience_s` seconds. A scrape
        that takes longer continues in the background."""

        async def find() -> None:
            listed = {n: at for view in health.views for n, at in view.brokers.items()}
            brokers = health.addresses | listed
            assert health.summary is not None  # A broker has responded.
            await self.metrics.find_ports(account.reader, health.summary["cluster_id"], brokers)

        async def both() -> None:
            if AclOperation.DESCRIBE_CONFIGS in health.permissions and health.views:
                await account.cache.get(("admin ports", len(health.views)), find, PORTS_S)
            await self.metrics.refresh()

        with trio.move_on_after(self.patience_s), suppress(ViewRefused):
            await account.cache.get("metrics", both, 0)

    async def keep(self) -> None:
        """Keep scraping metrics and removing expired sessions and accounts, until cancelled."""
        known, has_asked = set[WebUser](), False
        while True:
            if not (self.logins.required or self.metrics.has_ports or has_asked):
                account = self.account(self.logins.anonymous)
                health = await account.watch.health()
                has_asked = bool(health.views)
                await self.scrape(account, health)
            await self.metrics.refresh()
            users = self.sessions.users(self.now_s())
            unused = {u for u, a in self.accounts.items() if self.now_s() > a.used_s + UNUSED_S}
            for user in unused | (known - users - self.accounts.keys()):
                self.leave(user)
            known = users
            await trio.sleep(UNWATCHED_S)

    def close(self) -> None:
        """Close all of the console's connections to the brokers."""
        for account in self.accounts.values():
            account.close()
        self.logins.close()
