"""Tests `can-stop`, the check whether a broker can be stopped safely: if it approves a broker,
writes must still succeed after that broker has stopped.

Up to two of the three brokers have a fault, such as a full disk. Nothing is written while the
faults begin, so `can-stop` cannot rely on replica lag to detect them. A broker that has `moved` was
restarted at a new address, which some peers do not know yet.
"""

from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.lone_faults import PARTITIONS, TOPIC, failed_writes
from partitions.broker.replicas.draining.slow_disk import SLOW_AFTER_US
from partitions.broker.replicas.redundancy import StopRisk
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US
from partitions.testing.tasks import Promise

FAULTS: Final = ("disk-full", "disk-low", "disk-hang", "drained", "kill", "cut", "moved")
NOTICE_US: Final = 3 * US // 2
"""A broker notices a full disk within this time, because it checks its disk once a second."""
REJOIN_US: Final = 5 * US
"""A restarted broker has connected to its peers and caught up within this time."""


class StopScript:
    """Tests that writes go on after stopping a broker for which `can-stop`, the check before a
    shutdown, has said that this is safe.

    The test has a cluster of its own, in which nothing else holds up a write.
    """

    def __init__(self, seed: int, random: Random, faults: tuple[str, ...] | None = None) -> None:
        """Prepare a test cluster in which each of `faults`, such as a full disk, will hit a
        different broker. With None, choose up to two faults at random."""
        self._random = random
        self._cluster = SimCluster(seed, 3, whole_trace=False)
        names = random.choices(FAULTS, k=random.randrange(3)) if faults is None else faults
        if faults is None and "moved" in names and random.random() < 0.5:
            names = ("moved", "moved")  # as in a rolling restart
        victims = random.sample(sorted(self._cluster.brokers), len(names))
        self._faults = dict(zip(victims, names, strict=True))

    def run(self, findings: Findings) -> None:
        """Inject the faults, and stop the first broker that `can-stop` approves, if any. Add the
        anomaly `unsafe-stop` to the findings if a write then fails."""
        for node, name in self._faults.items():
            if name == "drained":
                self._cluster.brokers[node].settings["broker.drain.enable"] = "true"
        self._cluster.start()
        self._cluster.run(self._story(findings))

    async def _story(self, findings: Findings) -> None:
        cluster = self._cluster
        await cluster.all_alive()
        await cluster.client().create_topic(TOPIC, PARTITIONS, 3)
        await settle(cluster, TOPIC, PARTITIONS)
        for node, name in self._faults.items():
            if name == "moved":
                await self._move(cluster.brokers[node])
        for node, name in self._faults.items():
            self._begin(name, cluster.brokers[node])
        await cluster.sleep(NOTICE_US + SLOW_AFTER_US * ("disk-hang" in self._faults.values()))
        # The healthy brokers come first, since the cluster is likelier to need them.
        for broker in sorted(cluster.running(), key=lambda each: each.node in self._faults):
            findings.checked["questions before a stop"] += 1
            if await self._risks(self._random.choice(cluster.running()), broker.node):
                continue
            if self._faults.get(broker.node) == "disk-hang":
                broker.kill()  # Its last sync would never end.
            else:
                await broker.stop()
            findings.checked["permitted stops"] += 1
            if failures := await failed_writes(cluster):
                detail = f"broker {broker.node} could stop beside {self._faults}: {failures[0]}"
                findings.add("unsafe-stop", detail)
            return

    async def _move(self, broker: SimBroker) -> None:
        """Restart a broker, which one peer then cannot reach: another one that moves, if any."""
        peers = [node for node in self._cluster.brokers if node != broker.node]
        moving = [node for node in peers if self._faults.get(node) == "moved"]
        await broker.stop()
        self._cluster.cut_link(broker.node, self._random.choice(moving or peers))
        broker.start()
        await self._cluster.sleep(REJOIN_US)

    def _begin(self, name: str, broker: SimBroker) -> None:
        if name in ("disk-full", "disk-low"):
            free = broker.broker.manager.disk.minimum() * (1 if name == "disk-full" else 3) // 4
            broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free
        elif name == "disk-hang":
            broker.hang_disk()
        elif name == "kill":
            broker.kill()
        elif name == "cut":
            self._cluster.cut_off(broker.node)

    def _risks(self, asked: SimBroker, node: int) -> Promise[list[StopRisk]]:
        found: Promise[list[StopRisk]] = Promise()
        redundancy = asked.broker.partitions.redundancy
        asked.broker.engine.reactor.call_soon(lambda: redundancy.risks([node], found.resolve))
        return found
