"""Simulated brokers with a tiered topic."""

from collections.abc import Callable, Coroutine
from typing import Any

from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin import broker_views, health
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol.records import Record, build_batch
from partitions.testing.cluster import LIMIT_US, SimCluster
from partitions.testing.consumer import SimConsumer
from partitions.testing.logs import quiet_logs
from partitions.testing.network import US
from partitions.testing.tiering import folder_of

TOPIC = "t"
ON = {"remote.storage.enable": "true", "segment.bytes": "1024", "local.retention.bytes": "1"}
OFF = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
GONE = ObjectStoreUnavailable("the store does not respond")
AFTER_A_START_US = 5 * US // 2
"""Longer than a cluster waits before it writes, and then before it removes."""


class Rig:
    """Each record fills a segment."""

    def __init__(self, nodes: int = 1, **more: str) -> None:
        settings = {
            "offsets.topic.replication.factor": str(min(nodes, 3)),
            "remote.log.storage.url": "s3://bucket",
            "remote.log.manager.task.interval.ms": "100",
            "remote.log.storage.request.timeout.ms": "100",
            **{name.replace("_", "."): value for name, value in more.items()},
        }
        self.cluster = SimCluster(1, nodes, settings=settings, whole_trace=False)
        self.bucket = self.cluster.world.bucket
        self.client = self.cluster.client()
        self.cluster.start()

    def run(self, story: Coroutine[Any, Any, None], limit_us: int = LIMIT_US) -> None:
        with quiet_logs():
            self.cluster.run(story, limit_us=limit_us)

    async def create(self, own: dict[str, str] = ON, partitions: int = 1) -> None:
        await self.client.create_topic(TOPIC, partitions, len(self.cluster.brokers), own)
        self.folder = folder_of(self.cluster, TOPIC)

    async def write(self, count: int, partition: int = 0) -> None:
        for _ in range(count):
            now_ms = self.cluster.reactor.wall_ms()
            batch = build_batch([Record(value=bytes(1000))], base_timestamp=now_ms)
            await self.client.produce(TOPIC, partition, bytes(batch))

    async def alter(self, changes: dict[str, str]) -> None:
        await configs.alter(self.client, ConfigOwnerType.TOPIC, {TOPIC: changes})

    async def until(self, is_done: Callable[[], object]) -> None:
        while not is_done():
            await self.cluster.sleep(US // 50)

    async def offsets(self) -> list[int]:
        consumer = SimConsumer(self.client, TOPIC, 1)
        await consumer.read_to_end()
        return [offset for offset, value in enumerate(consumer.values[0]) if value is not None]

    async def reasons(self) -> list[str]:
        return list(health.summarize(await broker_views.ask_brokers(self.client))["reasons"])

    @property
    def leader(self) -> PartitionReplica:
        broker = self.cluster.leader(TOPIC, 0)
        assert broker is not None
        return self.cluster.replicas(TOPIC, 0)[broker.node]

    def keys(self, suffix: str = "") -> list[str]:
        found = [key for key in self.bucket.objects if key.startswith(self.folder)]
        return sorted(key for key in found if key.endswith(suffix))
