"""Tests that automatic re-replication after the loss of a broker does not fill the remaining disks,
and so make a working cluster refuse writes.

One of four brokers is lost permanently, and the disks of the others are too small to take all its
replicas.
"""

from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.commands import newest_image
from jepsen.simulated.swarm.healing import SETTINGS
from jepsen.simulated.swarm.lone_faults import TOPIC, failed_writes, produce
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation, settle
from partitions.testing.network import US

PARTITIONS: Final = 24
BATCH_BYTES: Final = 50_000
BATCHES: Final = 3
WAL_SEGMENT_BYTES: Final = 64 * 1024
"""WAL segments are small here, because a broker keeps free space for at least two of them."""
OWN_SETTINGS: Final = {
    "auto.replica.rebalance.disk.percent.max": "90",
    "log.dirs.free.bytes.min": str(2 * WAL_SEGMENT_BYTES),
    "log.scrub.interval.ms": "3600000",
    "wal.max.bytes": "0",
}
QUIET_US: Final = 2 * US
REPAIR_US: Final = 60 * US


class TightRepair:
    """Tests, on a cluster of its own, that automatic repair after a lost broker does not fill the
    remaining disks."""

    def __init__(self, seed: int, random: Random) -> None:
        self._random = random
        self._cluster = SimCluster(
            seed, 4, voters=(1, 2, 3), settings=SETTINGS | OWN_SETTINGS, whole_trace=False
        )
        for broker in self._cluster.brokers.values():
            broker.unchecked_settings["wal.part.bytes"] = WAL_SEGMENT_BYTES
        self._lost = random.choice(sorted(self._cluster.brokers))

    def run(self, findings: Findings) -> None:
        """Crash one broker permanently, and let the cluster re-replicate. Add the anomaly
        `harmful-repair` to the findings if that fills a disk over 90%, or if a write fails
        afterwards."""
        self._cluster.start()
        self._cluster.run(self._story(findings), limit_us=3 * REPAIR_US)

    async def _story(self, findings: Findings) -> None:
        cluster, client = self._cluster, self._cluster.client()
        await cluster.all_alive()
        await client.create_topic(TOPIC, PARTITIONS, 3)
        for number in [*range(PARTITIONS)] * BATCHES:
            await produce(client, number, BATCH_BYTES)
        await settle(cluster, TOPIC, PARTITIONS)
        await cluster.sleep(US)
        for broker in cluster.running():
            percent = self._random.randrange(76, 86)
            broker.disk.capacity_bytes = broker.disk.root.used_bytes() * 100 // percent
        cluster.brokers[self._lost].crash()
        has_ended = await until(cluster, self._is_over, REPAIR_US)
        await cluster.sleep(QUIET_US)
        findings.checked["repairs with little space"] += 1
        disks = [each.disk for each in cluster.running()]
        if any(10 * disk.free_bytes() < disk.total_bytes() for disk in disks):
            findings.add("harmful-repair", f"the loss of broker {self._lost} fills a disk over 90%")
        elif failures := await failed_writes(cluster):
            findings.add("harmful-repair", f"after the loss of broker {self._lost}: {failures[0]}")
        elif not has_ended:
            raise Violation(
                "unsettled",
                "the repair of a lost broker's replicas lacks disk space, and neither finishes "
                "nor reports the lack of space",
            )

    def _is_over(self) -> bool:
        """Return whether the automatic repair has come to an end. No reassignment may be running,
        and either all replicas have left the lost broker and the controller reports no problem, or
        some remain and it reports that it is stuck."""
        topic = newest_image(self._cluster).topic(TOPIC)
        assert topic is not None
        is_left = any(r.node == self._lost for each in topic.partitions for r in each.replicas)
        is_reported = any(b.broker.control.reconciler.stuck() for b in self._cluster.running())
        return not any(each.former for each in topic.partitions) and is_left == is_reported
