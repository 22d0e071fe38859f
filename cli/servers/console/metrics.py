"""Reads the brokers' admin ports, once for all users. These ports have no logins, so what is
read here must be filtered before a user sees it."""

from __future__ import annotations

import math
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final

import trio

from cli.servers.console import history
from cli.servers.console.history import MetricHistory
from partitions.client import Address, Client, Network, configs
from partitions.tools.admin import broker_metrics
from partitions.tools.admin_port import address_of
from raftlog.addresses import is_loopback
from raftlog.host.threads import in_thread
from raftlog.metrics.parsing import MetricSample, families

Read = Callable[[Address], Awaitable[list[MetricSample]]]
"""The samples of an admin port. Raises OSError."""

WATCHED_S: Final = 5.0
UNWATCHED_S: Final = 30.0
"""The times between two scrapes, with and without a page that shows metrics."""
SHARE_OF_TIME: Final = 0.1
"""Large clusters are asked less often, so that scrapes take at most this share of the time."""
LIMIT_S: Final = 4.0
FOR_PAGES: Final = frozenset(
    [
        "quorate_replica_lag_entries",
        "quorate_share_group_backoff_records",
        "quorate_share_group_locked_records",
        "quorate_share_group_redelivered_records",
    ]
)
"""The metrics that views get as they are. Each has the label `topic`."""
_IDENTITY: Final = "quorate_build_info"
_WANTED: Final = history.METRICS | FOR_PAGES | {_IDENTITY}
_SETTING: Final = "admin.listener"


def reader(tls: ssl.SSLContext | None) -> Read:
    """Reads over HTTP, or with `tls` also over HTTPS, in a thread."""

    def read(port: Address) -> list[MetricSample]:
        page = broker_metrics.get(port, "/metrics", time.monotonic() + LIMIT_S, tls).body
        return parsed(page)

    return lambda port: in_thread(partial(read, port))


def parsed(page: bytes) -> list[MetricSample]:
    """The samples that the console uses."""
    return [sample for family in families(page, _WANTED) for sample in family.samples()]


class Metrics:
    """The latest samples, and the history."""

    def __init__(self, network: Network, read: Read, given: Iterable[Address] = ()) -> None:
        """`network` only gives the time. `given` ports replace those that brokers name."""
        self._network, self._read = network, read
        self._given = tuple(given)
        self._named: dict[int, Address] = {}
        self._cluster_id: str | None = None
        self._scraping = trio.Lock()
        self._scraped_s, self._interval_s = -math.inf, WATCHED_S
        self.latest: dict[int, list[MetricSample]] = {}
        """By broker."""
        self.history = MetricHistory()
        self.problems: list[str] = []
        """Why ports could not be read."""

    @property
    def has_ports(self) -> bool:
        """Whether any admin port is known."""
        return bool(self._given or self._named)

    async def find_ports(
        self, client: Client, cluster_id: str | None, brokers: Mapping[int, Address]
    ) -> None:
        """Ask the brokers for their admin ports, as a user who may read their settings."""
        self._cluster_id = cluster_id
        if not self._given:
            found = await client.gather({n: _port(client, n, at) for n, at in brokers.items()})
            kept = {n: port for n, port in self._named.items() if n in brokers}
            self._named = kept | {n: at for n, at in found.items() if isinstance(at, Address)}

    async def refresh(self) -> None:
        """Scrape, unless that is being done or was done a moment ago."""
        async with self._scraping:
            began_s = self._network.now_s()
            if self.has_ports and began_s >= self._scraped_s + self._interval_s:
                took_s = await self._scrape()
                self._scraped_s = self._network.now_s()
                self._interval_s = min(UNWATCHED_S, max(WATCHED_S, took_s / SHARE_OF_TIME))

    async def _scrape(self) -> float:
        """Returns the time that the quickest port took: a slow one may only hang."""
        found: dict[int, list[MetricSample]] = {}
        problems, times_s, began_s = [], [], self._network.now_s()
        now_ms = self._network.wall_ms()

        async def scrape(port: Address) -> None:
            try:
                found.update(self._by_broker(await self._read(port)))
                times_s.append(self._network.now_s() - began_s)
            except (OSError, KeyError, ValueError) as error:
                reason = error.strerror if isinstance(error, OSError) else None
                problems.append(f"{port} ({(reason or str(error) or 'no response').lower()})")

        async with trio.open_nursery() as nursery:
            for port in dict.fromkeys(self._given or self._named.values()):
                nursery.start_soon(scrape, port)
        self.history.add(now_ms, found)
        self.latest = {n: [s for s in own if s.metric in FOR_PAGES] for n, own in found.items()}
        self.problems = sorted(problems)
        return min(times_s, default=0.0)

    def _by_broker(self, samples: list[MetricSample]) -> dict[int, list[MetricSample]]:
        """The port of a machine with workers has several brokers. Raises ValueError."""
        own = next((each.labels for each in samples if each.metric == _IDENTITY), None)
        if own is None or self._cluster_id not in (None, own["cluster_id"]):
            raise ValueError("it is no admin port of this cluster")
        found: dict[int, list[MetricSample]] = {}
        for sample in samples:
            found.setdefault(int(sample.labels.get("broker", own["node_id"])), []).append(sample)
        return found


async def _port(client: Client, broker: int, address: Address) -> Address | None:
    """None if it has none, or only on the loopback interface of another machine."""
    kind = configs.ConfigOwnerType.BROKER
    found = await configs.describe(client, kind, [str(broker)], [_SETTING], address)
    setting = found.get(str(broker), {}).get(_SETTING)
    port = address_of(None if setting is None else setting.value)
    if port is not None and port.host in broker_metrics.ANYWHERE:
        return Address(address.host, port.port)
    is_remote = port is not None and is_loopback(port.host) and not is_loopback(address.host)
    return None if is_remote else port
