"""What all visits of one console share."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from cli.dev.remote_control import RemoteControl
from cli.servers.console.accounts import ConsoleAccount
from cli.servers.console.health import PATIENCE_S, Health
from cli.servers.console.metrics import UNWATCHED_S, Metrics
from cli.servers.console.routes import ViewRefused
from cli.servers.console.sessions import BrowserSession, BrowserSessions, secret
from cli.servers.web.logins import Logins, WebUser
from metadata.cluster.acls import AclOperation

UNUSED_S: Final = 300.0
"""After this time without a page, a user's connections are closed."""
PORTS_S: Final = 30.0
"""How often the brokers are asked for their admin ports."""


@dataclass
class Site:
    """The state of a console. Its tasks run in `nursery`."""

    logins: Logins
    nursery: trio.Nursery
    metrics: Metrics
    read_only: bool = False
    dev: RemoteControl | None = None
    """The brokers' processes, in `quorate dev`."""
    patience_s: float = PATIENCE_S
    """How long a page waits for what it can do without."""
    base_path: str = ""
    """What all addresses begin with, such as `/kafka`."""
    sessions: BrowserSessions = field(default_factory=BrowserSessions)
    accounts: dict[WebUser, ConsoleAccount] = field(default_factory=dict)
    token: str = field(default_factory=secret, repr=False)
    """That of forms without a login."""

    def now_s(self) -> float:
        """The clock of sessions and caches."""
        return self.logins.anonymous.network.now_s()

    def session(self, user: WebUser, token: str = "") -> BrowserSession:
        """A new one, which is not kept yet."""
        return BrowserSession(user, token or self.token, self.now_s(), self.now_s())

    def account(self, user: WebUser) -> ConsoleAccount:
        """The user's, which counts as used."""
        if user not in self.accounts:
            self.accounts[user] = ConsoleAccount(
                user, self.logins.target, self.nursery, self.patience_s
            )
        self.accounts[user].used_s = self.now_s()
        return self.accounts[user]

    def leave(self, user: WebUser) -> None:
        """Close the user's connections, and without a session also forget the password."""
        if (account := self.accounts.pop(user, None)) is not None:
            account.close()
        if user not in self.sessions.users(self.now_s()):
            self.logins.forget(user)

    async def scrape(self, account: ConsoleAccount, health: Health) -> None:
        """Bring the metrics up to date, as far as that only takes a moment."""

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
        """Until cancelled: go on with the history, and remove what has ended."""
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
        """Close all connections."""
        for account in self.accounts.values():
            account.close()
        self.logins.close()
