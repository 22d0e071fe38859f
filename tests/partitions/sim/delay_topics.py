"""A cluster with a delay topic."""

from partitions.clients.kafka import configs, delays
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.consumer import visible
from tests.kits.waiting import run_until

SECOND_US = 1_000_000
DELAY_TOPIC = {"delay.target.topic": "t"}
QUICK = {"log.retention.check.interval.ms": "1000", "log.cleaner.backoff.ms": "1000"}


def after(delay: str, value: bytes, key: bytes | None = b"k") -> Record:
    return Record(key=key, value=value, headers=(("deliver-after", delay.encode()),))


class Scene:
    """A cluster with the delay topic `r` and its target `t`."""

    def __init__(self, seed=1, target=None, delay_topic=None, settings=None) -> None:
        self.cluster = SimCluster(seed, settings=QUICK | (settings or {}))
        self.cluster.start()
        self.client = self.cluster.client()
        self.run = self.cluster.run
        self.run(self.cluster.all_alive())
        self.run(self.client.create_topic("t", 1, 3, target or {}))
        self.run(self.client.create_topic("r", 1, 3, DELAY_TOPIC | (delay_topic or {})))

    def batch(self, *records: Record, **options) -> bytes:
        return bytes(build_batch(records, base_timestamp=self.client.network.wall_ms(), **options))

    def send(self, *records: Record, topic: str = "r", **options) -> int:
        return self.run(self.client.produce(topic, 0, self.batch(*records, **options)))

    def wait(self, seconds: float) -> None:
        async def sleep() -> None:
            await self.cluster.sleep(int(seconds * SECOND_US))

        self.run(sleep())

    def until(self, condition) -> None:
        run_until(self.cluster, condition)

    def records(self, topic: str = "t", start: int = 0) -> list[Record]:
        found: list[Record] = []
        while data := self.run(self.client.fetch(topic, 0, start)).records:
            found += visible(data, ())
            start = found[-1].offset + 1
        return found

    def values(self, topic: str = "t", start: int = 0) -> list[bytes]:
        return [each.value for each in self.records(topic, start)]

    def state(self):
        return self.run(delays.describe(self.client, "r", 0, 100))

    def cancel(self, *offsets: int) -> list[int]:
        return self.run(delays.cancel(self.client, "r", 0, offsets))

    def alter(self, topic: str, settings: dict[str, str | None]) -> None:
        self.run(configs.alter(self.client, configs.ConfigOwnerType.TOPIC, {topic: settings}))

    def restart(self) -> None:
        for broker in self.cluster.running():
            broker.crash()
        self.cluster.start()

    def warnings(self) -> set[str]:
        return {w.cause.value for each in self.cluster.running() for w in each.broker.warnings()}

    def leading(self, topic: str):
        self.until(lambda: self.cluster.leader(topic, 0) is not None)
        return self.cluster.replicas(topic, 0)[self.cluster.leader(topic, 0).node]
