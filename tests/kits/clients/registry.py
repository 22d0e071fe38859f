"""Instances of the registry on simulated brokers, which a test can interrupt and kill."""

from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial

from jepsen.clients.schemas import text_of
from partitions.clients.kafka import Client, TopicPartition, records
from partitions.clients.registry import changes, topic
from partitions.clients.registry.checks import SchemaDraft
from partitions.clients.registry.registry import RegistryInstance
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.network import SimConnection, SimNetwork
from partitions.testing.tasks import Promise

SECOND_US = 1_000_000
TOPIC = "_schemas"
DAY_S = 86_400.0
COMPACTED_SOON = {
    "segment.bytes": "1024",
    "delete.retention.ms": "4000",
    "min.cleanable.dirty.ratio": "0.01",
}


class Killed(Exception):
    """The instance's process is gone."""


class SimLock:
    def __init__(self) -> None:
        self._turns: deque[Promise[None]] = deque()

    async def __aenter__(self) -> None:
        self._turns.append(turn := Promise())
        if len(self._turns) > 1:
            await turn

    async def __aexit__(self, *exception: object) -> None:
        self._turns.popleft()
        if self._turns:
            self._turns[0].resolve(None)


class _Connection(SimConnection):
    def __init__(self, instance: Instance, node: int) -> None:
        super().__init__(instance, node)
        self._instance = instance

    async def request(self, request, version, timeout_s, alone=False):
        instance, name = self._instance, request.API_KEY.name
        if hook := instance.before.pop(name, None):
            await hook()
        instance.check_alive()
        response = await super().request(request, version, timeout_s, alone)
        if hook := instance.after.pop(name, None):
            await hook()
        instance.check_alive()
        return response


class Instance(SimNetwork):
    """It is its own network and host. `before` and `after` run once, around a request of an API."""

    def __init__(self, cluster: SimCluster, tombstones_s: float = DAY_S) -> None:
        super().__init__(cluster.world, cluster.new_address())
        self.before: dict[str, Callable[[], Awaitable[object]]] = {}
        self.after: dict[str, Callable[[], Awaitable[object]]] = {}
        self.is_killed = False
        connect = partial(Client, self, cluster.bootstrap)
        self.registry = RegistryInstance(connect, self, TOPIC, tombstones_s)
        self.reader, self.write = self.registry.reader, self.registry.writer.write

    def connection(self, address):
        self.check_alive()
        return _Connection(self, super().connection(address)._node)

    async def gather(self, works):
        return [await work for work in works]

    def lock(self) -> SimLock:
        return SimLock()

    async def blocking(self, work, *, is_check=False):
        await self.sleep(0.002)
        return work()

    def check_alive(self) -> None:
        if self.is_killed:
            raise Killed

    async def kill(self) -> None:
        self.is_killed = True
        self.registry.close()

    async def register(self, subject: str, schema: int | str) -> int:
        text = schema if isinstance(schema, str) else text_of(schema)
        return (await self.registry.register(subject, SchemaDraft(text))).schema.id

    async def delete(self, subject: str) -> None:
        for permanent in False, True:
            await self.write(partial(changes.delete_subject, subject=subject, permanent=permanent))

    async def ids(self, subject: str) -> list[int]:
        return [each.schema.id for each in (await self.reader.current()).versions(subject)]


def started(seed: int = 1, configs: dict[str, str] | None = None) -> SimCluster:
    """Three brokers with the topic."""
    cluster = SimCluster(seed, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic(TOPIC, 1, 3, topic.CONFIGS | (configs or {})))
    return cluster


async def mirror(cluster: SimCluster, *written: Record) -> None:
    """Write to the topic without a transaction, as MirrorMaker does."""
    batch = bytes(build_batch(written, base_timestamp=cluster.network().wall_ms()))
    await records.produce(cluster.client(), TopicPartition(TOPIC, 0), batch)
