"""Saturates throttled disks with small batches, and injects a fault whenever a broker starts or
stops writing them by reference (`raftlog.engine.references`). No acknowledged batch may be lost."""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.ledgers import read_whole
from jepsen.simulated.swarm.lone_faults import PARTITIONS, TOPIC
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import settle
from partitions.testing.network import US
from raftlog.testing.reactor import steady_disk
from raftlog.testing.throttled_disk import DiskThrottle

PRODUCERS, RECORD_BYTES = 15, 12_000
FAULTS: Final = ("power", "kill", "failed-sync", "cut")
SWITCH_US: Final = 6 * US
"""The longest wait for a broker to switch."""


class ThrottledDisks:
    """A cluster whose brokers choose by themselves which batches get references."""

    def __init__(self, seed: int, random: Random, bytes_per_s: int) -> None:
        self._cluster = SimCluster(seed, whole_trace=False)
        self._random, self._bytes_per_s = random, bytes_per_s
        self._acknowledged: list[dict[bytes, int]] = [{} for _ in range(PARTITIONS)]
        self._is_paused = False
        for broker in self._cluster.brokers.values():
            del broker.settings["wal.reference.min.bytes"]
            broker.settings["wal.part.bytes"] = str(1024 * 1024)

    def run(self, findings: Findings) -> None:
        """Add `lost-write` to the findings if that happens."""
        cluster, client = self._cluster, self._cluster.client()
        cluster.start()
        cluster.run(cluster.all_alive())
        cluster.run(client.create_topic(TOPIC, PARTITIONS, 3, {"segment.bytes": "500000"}))
        for number in range(PRODUCERS):
            cluster.spawn(self._write(number % PARTITIONS))
        for fault in self._random.sample(FAULTS, len(FAULTS)):
            victim = self._random.choice(cluster.running())
            findings.checked["faults at a switch of references"] += self._await_switch(victim)
            cluster.run(self._inject(fault, victim))
        cluster.run(settle(cluster, TOPIC, PARTITIONS))
        for partition, acknowledged in enumerate(self._acknowledged):
            expected = list(acknowledged.items())
            found = {r.offset: r.value for r in cluster.run(read_whole(client, TOPIC, partition))}
            if lost := [offset for value, offset in expected if found.get(offset) != value]:
                findings.add("lost-write", f"{TOPIC}-{partition} lacks the offsets {lost}")

    def _await_switch(self, victim: SimBroker) -> bool:
        """Run until references start or, half of the time, until a slower disk stops them again.
        Return whether that has happened."""
        reactor, limit = self._cluster.reactor, victim.broker.engine.references.limit
        for broker in self._cluster.running():
            broker.slow(DiskThrottle(broker.disk, self._bytes_per_s))
        self._is_paused = False
        if not reactor.run_until(lambda: limit.files > 0, limit_us=reactor.now_us() + SWITCH_US):
            return False
        if self._random.random() < 0.5:
            return True
        victim.slow(DiskThrottle(victim.disk, self._bytes_per_s // 4, syncs_per_s=10))
        return reactor.run_until(lambda: not limit.files, limit_us=reactor.now_us() + SWITCH_US)

    async def _inject(self, fault: str, victim: SimBroker) -> None:
        """Inject the fault, and then cut the power of all brokers, which shows what was durable."""
        cluster = self._cluster
        await cluster.sleep(self._random.randrange(US // 2))
        if fault == "kill":
            victim.kill()
        elif fault == "failed-sync":
            victim.disk.fail_sync(self._random.randint(1, 4))
        elif fault == "cut":  # It will have to truncate the logs that it leads.
            cluster.cut_off(victim.node)
        if fault != "power":
            await cluster.sleep(2 * US)
            victim.disk.faults.pending.clear()
            cluster.heal()
            cluster.start()
            await cluster.sleep(self._random.randrange(2 * US))
        self._is_paused = True
        for broker in cluster.running():
            broker.crash()
            broker.slow(steady_disk)
        cluster.start()
        await settle(cluster, TOPIC, PARTITIONS)

    async def _write(self, partition: int) -> None:
        client = self._cluster.client()
        while True:
            while self._is_paused:
                await self._cluster.sleep(US // 10)
            value = self._random.randbytes(RECORD_BYTES)
            batch = build_batch([Record(value=value)], base_timestamp=client.network.wall_ms())
            with suppress(ClientError):
                offset = await client.produce(TOPIC, partition, bytes(batch))
                self._acknowledged[partition][value] = offset
