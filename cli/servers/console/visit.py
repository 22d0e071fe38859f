"""Define `Visit`, the object that each of the console's HTTP handlers gets.

It gives access to the request, to the user's Kafka client, and to the cluster's cached data and
metrics, filtered by the user's permissions.
"""

import re
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from starlette.datastructures import QueryParams

from cli.servers.console import history, paging
from cli.servers.console.accounts import ConsoleAccount
from cli.servers.console.cache import FRESH_S
from cli.servers.console.health import Health
from cli.servers.console.paging import Paged
from cli.servers.console.plots import Plot
from cli.servers.console.routes import ViewRefused
from cli.servers.console.sessions import BrowserSession
from cli.servers.console.site import Site
from cli.servers.web.logins import WebUser
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import ANY, Client, ClientError, RetryPolicy
from partitions.clients.tools.admin import cluster_description
from partitions.clients.tools.admin.broker_metrics import TOKEN_VARIABLE
from partitions.clients.tools.target import Target
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.metrics.parsing import MetricSample

LARGEST: Final = 2**63 - 1
_KEYS_MAX: Final = 5000
"""One FindCoordinator request names at most this many groups."""


class Visit:
    """A visit is one HTTP request to the console, with access to the cluster as its user."""

    def __init__(
        self,
        site: Site,
        session: BrowserSession,
        query: QueryParams,
        form: QueryParams | None = None,
        cookies: Mapping[str, str] | None = None,
        session_cookie: str = "",
    ) -> None:
        """Wrap one HTTP request. `form` is the parsed body of a POST request, and None for a GET
        request."""
        self.site, self.session, self.query, self._form = site, session, query, form
        self.cookies = cookies or {}
        self.session_cookie = session_cookie
        """The cookie that the browser has sent, even if the page is public or its session over."""
        self.known_health: Health | None = None
        """The result of `health`, cached for the rest of this request."""

    @property
    def user(self) -> WebUser:
        """Return the request's user. Without authentication, all requests share one anonymous
        user."""
        return self.session.user

    @property
    def state(self) -> dict[str, Any]:
        """Return a dictionary in which views can keep data until the browser session ends."""
        return self.session.state

    @property
    def read_only(self) -> bool:
        """Return whether the console runs with `--read-only`, and so rejects changes."""
        return self.site.read_only

    @property
    def target(self) -> Target:
        """Return the cluster's addresses and the client settings from the command line."""
        return self.site.logins.target

    @property
    def account(self) -> ConsoleAccount:
        """Return the clients and the cache that all of the user's tabs share."""
        return self.site.account(self.user)

    @property
    def client(self) -> Client:
        """Return the user's Kafka client. For a GET request this is a client that retries only
        briefly, so that pages load quickly. POST requests get a separate one."""
        return self.account.reader if self._form is None else self.account.writer

    def new_client(self) -> Client:
        """Create a separate Kafka client for long operations, which would hold up the user's other
        pages on the shared client. The caller must close it."""
        return self.account.new_client(RetryPolicy(FRESH_S))

    # --- parameters

    def texts(self, name: str) -> list[str]:
        """Return all values of a form field, or else of the query parameter with that name."""
        return (self._form.getlist(name) if self._form else []) or self.query.getlist(name)

    def text(self, name: str, default: str = "") -> str:
        """Return the first value of a form field or query parameter, or `default` if it is
        absent."""
        return next(iter(self.texts(name)), default)

    def flag(self, name: str) -> bool:
        """Return whether a checkbox or a boolean query parameter is on."""
        return self.text(name).lower() not in ("", "0", "false", "off", "no")

    def number(self, name: str, default: int, low: int = 0, high: int = LARGEST) -> int:
        """Parse a field as an integer, or return `default` if it is empty. Raises ViewRefused."""
        if not (text := self.text(name).strip()):
            return default
        if not re.fullmatch("-?[0-9]{1,19}", text) or not low <= int(text) <= high:
            within = f"from {low:,}" + ("" if high == LARGEST else f" to {high:,}")
            raise ViewRefused(f"“{name}” must be a whole number {within}, not “{text[:40]}”.")
        return int(text)

    def sorts_by(self, *names: str) -> bool:
        """Return whether the query sorts by one of these fields, in either direction."""
        return self.text("sort").removeprefix("-") in names

    def ordered[T](self, rows: Sequence[T], keys: paging.Keys[T] | None = None) -> list[T]:
        """Sort rows by the field that the query parameter `sort` names."""
        return list(paging.ordered(rows, self.text("sort"), keys))

    def paged[T](
        self,
        rows: Sequence[T],
        size: int = paging.ROWS,
        parameter: str = "page",
        keys: paging.Keys[T] | None = None,
    ) -> Paged[T]:
        """Sort rows by the query parameter `sort`, and return the requested page."""
        return paging.paged(self.ordered(rows, keys), self.number(parameter, 1, 1), size, parameter)

    # --- what is shared

    async def shared[T](
        self, key: Hashable, work: Callable[[], Awaitable[T]], max_age_s: float = FRESH_S
    ) -> T:
        """Return the result of `work`, cached for all tabs of this user. Callers must not modify
        it."""
        return await self.account.cache.get(key, work, max_age_s)

    async def metadata(self) -> wire.metadata.MetadataResponse:
        """Return cached metadata with the running brokers and all topics that the user may
        describe."""
        return await self.shared("metadata", lambda: cluster_description.metadata(self.client))

    async def health(self, max_age_s: float | None = None) -> Health:
        """Return the cluster's health. Without `max_age_s`, a visit reuses its earlier result."""
        if self.known_health is None or max_age_s is not None:
            self.known_health = await self.account.watch.health(max_age_s or FRESH_S)
        return self.known_health

    async def topics(self) -> set[str]:
        """Return the names of the topics that the user's ACLs allow to describe. While no broker
        responds, return the last known names."""
        if views := (await self.health()).views:
            self.account.topics = {topic.name or "" for view in views for topic in view.topics}
        return self.account.topics

    async def groups(self) -> frozenset[str]:
        """Return the names of the consumer groups that appear in the brokers' metrics and that the
        user may describe.

        During an outage the last result is kept, so that a group's earlier lag does not vanish from
        plots.
        """
        metrics = self.site.metrics
        names = {name for _, name, _ in metrics.history.keys(history.LAG)}
        names |= {
            s.labels["group"] for x in metrics.latest.values() for s in x if "group" in s.labels
        }
        with suppress(ClientError):
            work = partial(_described, self.client, sorted(names))
            self.account.groups = await self.shared(("described", frozenset(names)), work)
        return self.account.groups

    async def metrics(self) -> Mapping[int, list[MetricSample]]:
        """Return, by broker id, the latest samples of the per-topic metrics that pages show
        (`metrics.FOR_PAGES`).

        Samples of topics and groups that the user may not describe are left out.
        """
        await self.site.scrape(self.account, await self.health())
        latest, topics = self.site.metrics.latest, await self.topics()
        has_groups = any("group" in each.labels for own in latest.values() for each in own)
        groups = {None, *(await self.groups() if has_groups else ())}
        return {
            broker: [
                s for s in own if s.labels["topic"] in topics and s.labels.get("group") in groups
            ]
            for broker, own in latest.items()
        }

    async def lag_plot(self, group: str | None = None, topic: str | None = None) -> Plot:
        """Plot the lag of one group, perhaps in one topic, or the sum of all groups, as far as the
        user may see them."""
        await self.site.scrape(self.account, await self.health())
        topics, past = await self.topics(), self.site.metrics.history
        groups = await self.groups() if past.keys(history.LAG) else frozenset()

        def is_wanted(name: str, own: str) -> bool:
            return name in groups and own in topics and topic in (None, own)

        if group is None:
            total = self.site.metrics.total_by_names(history.LAG, is_wanted)
            return self.plot("Lag", "records", {"all groups": total})
        lag = past.of_owner(history.LAG, group, partial(is_wanted, group))
        note = "The metrics have no lag of this group now." if lag and lag[-1] is None else ""
        return self.plot("Lag", "records", {"lag": lag}, note)

    def plot(
        self, title: str, unit: str, lines: Mapping[str, Sequence[float | None]], note: str = ""
    ) -> Plot:
        """Build a plot from series of the metric history. If metrics are missing, the reason
        replaces `note`."""
        metrics = self.site.metrics
        if not metrics.has_ports:
            note = "Plots need the metrics of quorate's admin ports, and none is known."
        elif metrics.problems:
            permissions = self.known_health.permissions if self.known_health else ()
            named = ", ".join(metrics.problems[:3])
            if len(metrics.problems) > 3:
                named += f" and {len(metrics.problems) - 3} more"
            shown = named if AclOperation.DESCRIBE in permissions else "some brokers"
            note = f"No metrics from {shown}."
        elif metrics.has_pseudonyms:
            note = (
                "Figures of single topics and groups are missing: the console needs the brokers' "
                f"admin.token in {TOKEN_VARIABLE}."
            )
        return Plot(title, unit, list(metrics.history.times_ms), lines, note)


async def _described(client: Client, names: list[str]) -> frozenset[str]:
    """Return those of the consumer groups `names` that the user may describe.

    FindCoordinator serves as the check, because brokers reject it for each group that the user may
    not describe.
    """
    allowed = set[str]()
    for start in range(0, len(names), _KEYS_MAX):
        keys = names[start : start + _KEYS_MAX]
        request = wire.find_coordinator.FindCoordinatorRequest(coordinator_keys=keys)
        found = (await client.send(ANY, request, version=range(4, 7))).coordinators
        known = (ErrorCode.NONE, ErrorCode.COORDINATOR_NOT_AVAILABLE)
        allowed.update(each.key for each in found if each.error_code in known)
    return frozenset(allowed)
