"""Scrape the brokers' admin ports, once for all users of the console.

ACLs do not apply to a scrape, so the samples must be filtered before a user sees them.
"""

import math
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final

import trio

from cli.servers.console import history
from cli.servers.console.history import MetricHistory
from partitions.broker.ops import names
from partitions.clients.kafka import Address, Client, Network, configs
from partitions.clients.tools.admin import broker_metrics
from partitions.clients.tools.admin_port import address_of
from raftlog.addresses import is_loopback
from raftlog.host.threads import in_thread
from raftlog.metrics.parsing import MetricSample, families

Read = Callable[[Address], Awaitable[list[MetricSample]]]
"""A function of this type scrapes one admin port and returns its samples, or raises OSError."""

WATCHED_S: Final = 5.0
UNWATCHED_S: Final = 30.0
"""Scrapes are `WATCHED_S` apart while a page shows metrics, and `UNWATCHED_S` otherwise."""
SHARE_OF_TIME: Final = 0.1
"""Large clusters are scraped less often, so that scraping takes at most this share of the time."""
LIMIT_S: Final = 4.0
FOR_PAGES: Final = frozenset(
    [
        "quorate_replica_lag_entries",
        "quorate_share_group_backoff_records",
        "quorate_share_group_locked_records",
        "quorate_share_group_redelivered_records",
    ]
)
"""Views get the latest raw samples of these metrics. Each has the label `topic`."""
_IDENTITY: Final = "quorate_build_info"
_WANTED: Final = history.METRICS | FOR_PAGES | {_IDENTITY}
_SETTING: Final = "admin.listener"


def reader(tls: Callable[[], ssl.SSLContext | None]) -> Read:
    """Return a function that scrapes a port in a thread, over HTTP or, if `tls` returns a context,
    also HTTPS."""

    def read(port: Address) -> list[MetricSample]:
        page = broker_metrics.get(port, "/metrics", time.monotonic() + LIMIT_S, tls()).body
        return parsed(page)

    return lambda port: in_thread(partial(read, port))


def parsed(page: bytes) -> list[MetricSample]:
    """Parse a page in Prometheus's text format, and return the samples that the console uses."""
    return [sample for family in families(page, _WANTED) for sample in family.samples()]


class Metrics:
    """Scrapes the brokers' metrics, and holds the latest samples and their history."""

    def __init__(self, network: Network, read: Read, given: Iterable[Address] = ()) -> None:
        """Prepare to scrape the brokers' metrics with the function `read`.

        `given` lists the admin ports to scrape. If it is empty, they are discovered from the
        brokers' settings. `network` is only used for its clock.
        """
        self._network, self._read = network, read
        self._given = tuple(given)
        self._named: dict[int, Address] = {}
        self._cluster_id: str | None = None
        self._scraping = trio.Lock()
        self._scraped_s, self._interval_s = -math.inf, WATCHED_S
        self.latest: dict[int, list[MetricSample]] = {}
        """The samples of the metrics in `FOR_PAGES`, by broker id."""
        self.history = MetricHistory()
        self.problems: list[str] = []
        """The admin ports that the last scrape could not read, and why."""
        self.has_pseudonyms = False
        """Whether a port did not know the console, and so has hidden the names from it."""

    @property
    def has_ports(self) -> bool:
        """Return whether the address of any admin port is known."""
        return bool(self._given or self._named)

    def total_by_names(self, kind: str, wanted: Callable[[str, str], bool]) -> list[float | None]:
        """Return the history's `total` of the series that are chosen by the names of topics or
        groups. It is unknown if the ports hide those names."""
        return [None if self.has_pseudonyms else each for each in self.history.total(kind, wanted)]

    async def find_ports(
        self, client: Client, cluster_id: str | None, brokers: Mapping[int, Address]
    ) -> None:
        """Look up each broker's `admin.listener`. The client's user needs DescribeConfigs for
        that."""
        self._cluster_id = cluster_id
        if not self._given:
            found = await client.gather({n: _port(client, n, at) for n, at in brokers.items()})
            kept = {n: port for n, port in self._named.items() if n in brokers}
            self._named = kept | {n: at for n, at in found.items() if isinstance(at, Address)}

    async def refresh(self) -> None:
        """Scrape all admin ports, unless a concurrent or recent scrape makes that unnecessary."""
        async with self._scraping:
            began_s = self._network.now_s()
            if self.has_ports and began_s >= self._scraped_s + self._interval_s:
                took_s = await self._scrape()
                self._scraped_s = self._network.now_s()
                self._interval_s = min(UNWATCHED_S, max(WATCHED_S, took_s / SHARE_OF_TIME))

    async def _scrape(self) -> float:
        """Scrape the metrics of all brokers' admin ports, and return how many seconds the fastest
        one took.

        The fastest is the measure of a scrape's cost, because a slow port may simply be hanging.
        """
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
        topics = (each.labels.get("topic", "") for own in found.values() for each in own)
        self.has_pseudonyms = any(topic.startswith(names.PREFIX) for topic in topics)
        return min(times_s, default=0.0)

    def _by_broker(self, samples: list[MetricSample]) -> dict[int, list[MetricSample]]:
        """Group the metric samples of one admin port by broker id. Several brokers on one machine
        can share an admin port.

        Raises ValueError if the port does not belong to this cluster.
        """
        own = next((each.labels for each in samples if each.metric == _IDENTITY), None)
        if own is None or self._cluster_id not in (None, own["cluster_id"]):
            raise ValueError("the address is not an admin port of this cluster")
        found: dict[int, list[MetricSample]] = {}
        for sample in samples:
            found.setdefault(int(sample.labels.get("broker", own["node_id"])), []).append(sample)
        return found


async def _port(client: Client, broker: int, address: Address) -> Address | None:
    """Look up the address of a broker's admin port in its settings. `address` is the broker's Kafka
    address, whose host is used if the admin port listens on all interfaces.

    Return None if the broker has no admin port, or if that port is unreachable because it listens
    only on the loopback interface of another machine.
    """
    kind = configs.ConfigOwnerType.BROKER
    found = await configs.describe(client, kind, [str(broker)], [_SETTING], address)
    setting = found.get(str(broker), {}).get(_SETTING)
    port = address_of(None if setting is None else setting.value)
    if port is not None and port.host in broker_metrics.ANYWHERE:
        return Address(address.host, port.port)
    is_remote = port is not None and is_loopback(port.host) and not is_loopback(address.host)
    return None if is_remote else port
