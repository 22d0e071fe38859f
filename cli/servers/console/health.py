"""Probe every broker, and judge the cluster's health as far as one user may see it.

Each broker is probed by a task of its own, and a page waits only a moment for these tasks. So a
broker that hangs delays no page: its last response counts until the probe times out.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from copy import copy
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

import trio

from cli.servers.console.cache import FRESH_S
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import Address, Client, ClientError, FailureStage
from partitions.clients.tools.admin import broker_views, cluster_description, health
from partitions.clients.tools.admin.broker_views import BrokerView
from partitions.clients.tools.admin.health import BrokerStatus, ClusterStatus
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

Partition = wire.metadata.MetadataResponsePartition

PATIENCE_S: Final = 0.5
SLOW_S: Final = 1.5
"""After a broker has been silent for this long, pages report that they are waiting for it."""
RETURNING_S: Final = 60.0
"""A broker that was down may take this long to serve clients, once the controller hears it."""
ADDRESSES_MAX: Final = 1000
DOWN: Final = "down"
"""The console reports the cluster's health with this word when no broker responds. The other words,
such as "degraded", are defined in `partitions.clients.tools.admin.health`."""


@dataclass(frozen=True)
class Health:
    """The cluster's health according to the latest response of each broker."""

    verdict: str
    summary: ClusterStatus | None
    """What `quorate cluster status` would report, or None while no broker responds."""
    views: tuple[BrokerView, ...]
    errors: dict[Address, ClientError]
    addresses: dict[int, Address]
    """By broker id, including the brokers that are down."""
    permissions: frozenset[AclOperation]
    """What the user may do on the cluster resource."""
    slow: tuple[Address, ...] = ()
    returning: frozenset[int] = frozenset()
    """The brokers that have lately been down, and that the controller hears again."""

    @property
    def is_quorate(self) -> bool:
        """Return whether the brokers run quorate, as opposed to Apache Kafka."""
        return any(map(health.is_quorate, self.views))

    @property
    def brokers(self) -> list[BrokerStatus]:
        """Return the status of each broker, or an empty list while no broker responds."""
        return self.summary["brokers"] if self.summary else []

    def corrected(self, topic: str, parts: Iterable[Partition]) -> list[Partition]:
        """Return a topic's partitions from a Metadata response, corrected by what other brokers
        know.

        Without a controller, a broker still names leaders that have lost their majority. And only a
        partition's leader knows which replicas lag.
        """
        if not self.summary or not (self.summary["leaderless"] or self.summary["behind"]):
            return list(parts)
        down, leaderless, behind = self._troubles
        found = []
        for given in parts:
            part, number = copy(given), given.partition_index
            has_majority = 2 * len(down.intersection(part.replica_nodes)) < len(part.replica_nodes)
            if f"{topic}-{number}" in leaderless and not has_majority:
                part.leader_id = -1
            lagging = behind.get((topic, number), ())
            part.isr_nodes = [node for node in part.isr_nodes if node not in lagging]
            found.append(part)
        return found

    @cached_property
    def _troubles(self) -> tuple[set[int | None], set[str], dict[tuple[str, int], set[int]]]:
        assert self.summary is not None
        running = set(self.summary["behind"])
        lags = [lag for view in self.views for lag in view.lagging or ()]
        return (
            {row["id"] for row in self.summary["brokers"] if row["reason"]},
            set(self.summary["leaderless"]),
            {(topic, number): running.intersection(nodes) for topic, number, nodes in lags},
        )


@dataclass
class _Probe:
    answer: BrokerView | ClientError | None = None
    is_running: bool = False
    began_s: float = -math.inf
    ended_s: float = -math.inf
    is_greeted: bool = False
    """Whether the broker has answered the first request of the probe that began at `began_s`."""
    was_quick: bool = True


@dataclass
class HealthWatch:
    """Probes the brokers on demand, when a page needs the cluster's health."""

    client: Client
    """The client for the probes must not retry, so that a broker's failure shows at once."""
    nursery: trio.Nursery
    on_answer: Callable[[Address, BrokerView | ClientError], None]
    patience_s: float = PATIENCE_S
    _probes: dict[Address, _Probe] = field(default_factory=dict)
    _addresses: dict[int, Address] = field(default_factory=dict)
    _permissions: frozenset[AclOperation] = frozenset()
    _changed: trio.Event = field(default_factory=trio.Event)
    _health: Health | None = None
    _unheard_s: dict[int, float] = field(default_factory=dict)
    """When each broker was last seen to be down, and not heard by the controller."""

    async def health(self, max_age_s: float = FRESH_S) -> Health:
        """Return the cluster's health, after querying again each broker whose last response is more
        than `max_age_s` seconds old."""
        now_s = self.client.network.now_s
        stale_s, deadline = now_s() - max_age_s, trio.current_time() + self.patience_s
        while True:
            self._start(stale_s)
            running = [each for each in self._probes.values() if each.is_running]
            # Wait without a deadline only while no broker has responded and some first probe is
            # still running. Otherwise wait up to `patience_s`, and only for brokers that were quick
            # last time.
            is_unknown = not self._views() and any(each.answer is None for each in running)
            is_worth = any(p.was_quick and now_s() < p.began_s + self.patience_s for p in running)
            if not is_unknown and not (is_worth and trio.current_time() < deadline):
                break
            with trio.move_on_at(math.inf if is_unknown else deadline):
                await self._changed.wait()
        self._health = self._health or self._judge()
        return replace(self._health, slow=tuple(self._slow()))

    def expire(self) -> None:
        """Mark every broker's response as stale, so that the next call of `health` probes again."""
        for probe in self._probes.values():
            probe.ended_s = -math.inf

    def _views(self) -> dict[Address, BrokerView]:
        return {at: p.answer for at, p in self._probes.items() if isinstance(p.answer, BrokerView)}

    def _slow(self) -> Iterator[Address]:
        since_s = self.client.network.now_s() - SLOW_S
        for address, probe in self._probes.items():
            is_silent = probe.is_running and not probe.is_greeted and probe.began_s < since_s
            if is_silent and not isinstance(probe.answer, ClientError):
                yield address

    def _start(self, stale_s: float) -> None:
        wanted = dict.fromkeys([*self.client.routes.bootstrap, *self._addresses.values()])
        for address in self._probes.keys() - wanted:
            del self._probes[address]
        for address in list(wanted)[:ADDRESSES_MAX]:
            probe = self._probes.setdefault(address, _Probe())
            if not probe.is_running and probe.ended_s < stale_s:
                probe.is_running, probe.is_greeted = True, False
                probe.began_s = self.client.network.now_s()
                self.nursery.start_soon(self._ask, address, probe)

    async def _ask(self, address: Address, probe: _Probe) -> None:
        try:
            probe.answer = await self._view(address, probe)
            self._addresses |= probe.answer.brokers
        except ClientError as error:
            probe.answer = error
        except Exception as error:  # an answer that makes no sense must not end the process
            reason = f"its response cannot be used: {error!r}"
            probe.answer = ClientError(reason, FailureStage.NO_RESPONSE, address=address)
        probe.is_running, probe.ended_s = False, self.client.network.now_s()
        probe.was_quick = probe.ended_s - probe.began_s < self.patience_s
        self.on_answer(address, probe.answer)
        self._health = None
        self._changed.set()
        self._changed = trio.Event()

    async def _view(self, address: Address, probe: _Probe) -> BrokerView:
        permissions = self._permissions = await _permissions(self.client, address)
        probe.is_greeted = True
        if AclOperation.DESCRIBE in permissions:
            return await broker_views.view_of(self.client, address)
        # The other questions would only be refused, and fill the audit log.
        answer = await cluster_description.metadata(self.client, address)
        listed = {each.node_id: Address(each.host, each.port) for each in answer.brokers}
        levels = await cluster_description.levels(self.client, address)
        topics = tuple(answer.topics)
        return BrokerView(
            answer.cluster_id, None, listed, topics, None, levels=levels, is_denied=True
        )

    def _judge(self) -> Health:
        views, probes = self._views(), self._probes.items()
        errors = {at: p.answer for at, p in probes if isinstance(p.answer, ClientError)}
        verdict, summary, now_s = DOWN, None, self.client.network.now_s()
        heard = frozenset([node for view in views.values() for node in view.heard])
        self._unheard_s = {n: s for n, s in self._unheard_s.items() if now_s < s + RETURNING_S}
        returning = heard.intersection(self._unheard_s)
        if views:
            listed = {address for view in views.values() for address in view.brokers.values()}
            closed = {at for at, error in errors.items() if error.is_closed_at_once}
            closing = frozenset([n for n, at in self._addresses.items() if at in closed - listed])
            # If a returning broker counted as heard, its silence would be blamed on a firewall.
            views = {
                at: replace(view, closing=closing, heard=view.heard - returning)
                for at, view in views.items()
            }
            # Only errors of listed brokers count. An unlisted broker has either been removed, or
            # the summary already reports its id as missing.
            summary = health.summarize({**views, **{a: errors[a] for a in errors.keys() & listed}})
            verdict = health.verdict(summary)
            ids = {row["id"] for row in summary["brokers"]}
            self._addresses = {node: at for node, at in self._addresses.items() if node in ids}
            down = [row["id"] for row in summary["brokers"] if row["reason"]]
            self._unheard_s |= {n: now_s for n in down if n is not None and n not in heard}
        return Health(
            verdict,
            summary,
            tuple(views.values()),
            errors,
            dict(self._addresses),
            self._permissions,
            returning=returning,
        )


async def _permissions(client: Client, address: Address) -> frozenset[AclOperation]:
    request = wire.describe_cluster.DescribeClusterRequest(
        include_cluster_authorized_operations=True
    )
    try:
        bits = (await client.request(address, request)).cluster_authorized_operations
    except ClientError as error:
        if error.code not in (
            ErrorCode.UNSUPPORTED_VERSION,
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ):
            raise
        return frozenset()
    return frozenset([each for each in AclOperation if bits >> each & 1])
