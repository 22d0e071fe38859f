"""Starves one broker or all, or drops their large packets, while clients write.

With one sick broker, writes must be quick again within half a minute, and no leadership may move
after that. With all of them sick, they must not take turns at handing over. One bad link, or a
bad tunnel between two sites, counts as one sick broker, and health must name it.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.lone_faults import PARTITIONS, TOPIC, produce
from partitions.clients.kafka import ClientError
from partitions.protocol.health_causes import HealthCause
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US
from raftlog.metrics.pauses import Pauses

STARVED, LOSES_PACKETS, LOSES_SENT_PACKETS = FAULTS = "starved", "mtu", "mtu-one-way"
BAD_LINK, BAD_TUNNEL = "mtu-link", "mtu-tunnel"
"""These hit the link between two of three brokers, or all links from two of five to the rest."""
PAUSE_US: Final = 800_000
PACKET_BYTES, RECORD_BYTES = 1400, 5000
CURED_S, WATCHED_S = 30, 45
"""The second is long enough for preferred replicas to get their leaderships back."""
QUICK_US: Final = 500_000


class SicknessDraw(NamedTuple):
    """Which fault hits which brokers, and how long after one another."""

    fault: str
    nodes: tuple[int, ...]
    apart_s: float

    @classmethod
    def draw(cls, random: Random) -> SicknessDraw:
        fault = random.choice((*FAULTS, BAD_LINK, BAD_TUNNEL))
        nodes = random.sample((1, 2, 3), random.choice((1, 1, 3)) if fault in FAULTS else 2)
        return cls(fault, tuple(nodes), random.choice((0, 0.3, 2)))

    @property
    def brokers(self) -> int:
        return 5 if self.fault == BAD_TUNNEL else 3


class SickBrokers:
    """A cluster in which each partition gets a record of several packets every second."""

    def __init__(self, seed: int, settings: Mapping[str, str], brokers: int = 3) -> None:
        cluster = SimCluster(seed, brokers, settings=dict(settings), whole_trace=False)
        self.cluster = cluster
        self.starved: set[int] = set()
        """These brokers are stopped for `PAUSE_US` of every second."""
        self.record_bytes = RECORD_BYTES
        self.hand_overs: list[int] = []
        """Has a broker's id for each time that it has begun to drain."""
        self._quick_since_us = dict.fromkeys(range(PARTITIONS), 0)
        self._written_us = dict.fromkeys(range(PARTITIONS), 0)
        cluster.start()
        cluster.run(cluster.all_alive())
        cluster.run(cluster.client().create_topic(TOPIC, PARTITIONS, brokers))
        cluster.run(settle(cluster, TOPIC, PARTITIONS))
        for node in cluster.brokers:
            cluster.spawn(self._attend(node))
        for partition in range(PARTITIONS):
            cluster.spawn(self._write(partition))
        self.wait(3)

    def run(self, draw: SicknessDraw, findings: Findings) -> None:
        """Add `unavailable-majority` or `flapping-leaders` to the findings if that happens."""
        for node in draw.nodes:
            if draw.fault == STARVED:
                self.starved.add(node)
                self.wait(draw.apart_s)
            else:
                others = self.cluster.brokers.keys() - draw.nodes
                spared = {BAD_LINK: others, BAD_TUNNEL: {*draw.nodes}}.get(draw.fault, set())
                both_ways = draw.fault != LOSES_SENT_PACKETS
                self.drop_large_packets(node, draw.apart_s, spared, both_ways=both_ways)
        self.wait(CURED_S)
        terms, is_alone = self.terms(), len(draw.nodes) < len(self.cluster.brokers)
        self.wait(WATCHED_S)
        causes = {w.cause for each in self.cluster.running() for w in each.broker.warnings()}
        if draw.fault not in FAULTS and HealthCause.BROKEN_LINK not in causes:
            findings.add("wrong-health", f"no broker names a link in {draw}")
        if is_alone and not self.were_writes_quick(WATCHED_S):
            findings.add("unavailable-majority", f"writes still wait {CURED_S} s after {draw}")
        if is_alone and terms != self.terms():
            findings.add("flapping-leaders", f"terms {terms} rose to {self.terms()} in {draw}")
        # Of several brokers with bad links, only one may have had entries to send.
        allowed = draw.nodes if is_alone or draw.fault != STARVED else ()
        if len(self.hand_overs) > 1 or not set(self.hand_overs) <= set(allowed):
            findings.add("flapping-leaders", f"brokers {self.hand_overs} drained in {draw}")
        self.starved.clear()
        self.cluster.heal()
        self.wait(CURED_S)
        if not self.were_writes_quick(3):
            findings.add("unavailable-majority", f"writes still wait after the end of {draw}")
        findings.checked["sick brokers"] += 1

    def wait(self, seconds: float) -> None:
        """Run the simulation for so long."""
        reactor = self.cluster.reactor
        reactor.run_until(reactor.now_us() + int(seconds * US))

    def drop_large_packets(
        self, node: int, apart_s: float, spared: Iterable[int] = (), *, both_ways: bool = True
    ) -> None:
        """Lower the MTU between `node` and each broker that is not `spared`, one by one."""
        for other in sorted(self.cluster.brokers.keys() - {node, *spared}):
            for ends in [(node, other), (other, node)] if both_ways else [(node, other)]:
                link = self.cluster.world.network.link(*ends)
                link.quality = replace(link.quality, mtu_bytes=PACKET_BYTES)
            self.wait(apart_s)

    def terms(self) -> list[int]:
        """Return the highest term of each partition."""
        replicas = [self.cluster.replicas(TOPIC, number).values() for number in range(PARTITIONS)]
        return [max(each.group_handle.node.term for each in own) for own in replicas]

    def were_writes_quick(self, seconds: int) -> bool:
        """Return whether all partitions take writes, and none has waited in the last `seconds`."""
        now_us = self.cluster.reactor.now_us()
        go_on = min(self._written_us.values()) > now_us - 2 * US
        return go_on and max(self._quick_since_us.values()) <= now_us - seconds * US

    async def _write(self, partition: int) -> None:
        client, now_us = self.cluster.client(), self.cluster.reactor.now_us
        while True:
            began_us = now_us()
            with suppress(ClientError):
                await produce(client, partition, self.record_bytes)
                self._written_us[partition] = now_us()
            if not began_us < self._written_us[partition] < began_us + QUICK_US:
                self._quick_since_us[partition] = now_us()
            await self.cluster.sleep(US + US // 10)  # out of step with the pauses

    async def _attend(self, node: int) -> None:
        """Starve a broker when that is wanted, and note when it begins to drain."""
        cluster, pauses, drained = self.cluster, Pauses(), False
        broker, process = cluster.brokers[node].broker, cluster.brokers[node].process
        assert process is not None
        broker.slowness.start(lambda: pauses.long(cluster.reactor.now_us()))
        while True:
            if node in self.starved:
                process.pause(end_us := cluster.reactor.now_us() + PAUSE_US)
                pauses.add(end_us, PAUSE_US)
            await cluster.sleep(US)
            if broker.draining.active and not drained:
                self.hand_overs.append(node)
            drained = broker.draining.active
