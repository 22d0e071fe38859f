"""Two simulated clusters and a bucket on one clock, and processes that copy between them."""

from __future__ import annotations

import copy
from random import Random

from partitions.client import Client, Retry, TopicPartition, offsets, records, results, topics
from partitions.client.groups import progress
from partitions.copy.backup.encryption import Passphrase
from partitions.copy.backup.plan import Choice
from partitions.copy.backup.repository import Repository
from partitions.copy.backup.restore import Options, Restore
from partitions.copy.backup.target import BackupTarget
from partitions.copy.cluster.source import ClusterSource
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.copier import Copier
from partitions.object_stores.seam import BytesContent, ObjectStoreError
from partitions.records import Record, build_batch, iter_records, with_visibility
from partitions.registry import records as registry_records
from partitions.registry import topic as registry_topic
from partitions.registry.records import SchemaValue
from partitions.testing import Promise, SimBroker, SimCluster
from partitions.testing.network import SimConnection, SimNetwork, address_of
from partitions.testing.object_store import MemoryBucket, MemoryObjectStore
from partitions.testing.world import node_of

SECOND_US = 1_000_000
SCHEMAS = "_schemas"
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1024"}
COMPACTED |= {"min.cleanable.dirty.ratio": "0.01"}


class _Connection(SimConnection):
    async def request(self, request, version, timeout_s):
        process = self._network
        if hook := process.before.pop(request.API_KEY.name, None):
            await hook()
        await process.if_alive()
        process.requests.append(request.API_KEY.name)
        response = await super().request(request, version, timeout_s)
        await process.if_alive()
        return response


class Process(SimNetwork):
    """The network and the object store of one copier. Once it is killed, nothing returns to it."""

    def __init__(self, site: Site) -> None:
        super().__init__(site.source.world, site.source.new_address())
        self.before = {}
        """Runs once, before a request of an API or an operation of the object store."""
        self.requests = []
        self.is_killed = False
        self._site = site
        self._store = MemoryObjectStore(site.source.reactor, site.bucket)
        self._connections = []
        self.repository = Repository(self, self)

    async def kill(self):
        self.is_killed = True
        for connection in self._connections:
            connection.close()

    async def if_alive(self):
        if self.is_killed:
            await Promise()

    def connection(self, address):
        self._connections.append(_Connection(self, node_of(address.host)))
        return self._connections[-1]

    async def sleep(self, seconds):
        await super().sleep(seconds)
        await self.if_alive()

    async def _ask(self, operation, *arguments):
        if hook := self.before.pop(operation, None):
            await hook()
        await self.if_alive()
        answer = Promise()
        getattr(self._store, operation)(*arguments, answer.resolve)
        result = await answer
        await self.if_alive()
        if isinstance(result, ObjectStoreError):
            raise result
        return result

    async def put(self, key, data):
        await self._ask("put", key, BytesContent(data))

    async def get(self, key, length):
        return await self._ask("get", key, 0, length)

    async def list(self, folder, after):
        return await self._ask("list", folder, after)

    async def delete(self, keys):
        await self._ask("delete", keys)

    def client(self, cluster):
        return Client(self, cluster.bootstrap, timeout_s=3, retry=Retry(6, wait_for_cluster=True))

    def backup(self, *, passphrase=None, is_full=False, rate=None):
        source = ClusterSource(self.client(self._site.source), users=passphrase is not None)
        target = BackupTarget(self.repository, passphrase=secret(passphrase), is_full=is_full)
        return Copier(source, target, network=self, bytes_per_second=rate)

    def mirror(self):
        source = ClusterSource(self.client(self._site.source))
        target = ClusterTarget(self.client(self._site.target), follows=True)
        return Copier(source, target, network=self)

    async def restore(self, into=None, options=None, **choice):
        client = self.client(into or self._site.target)
        restore = Restore(self.repository, client, Choice(**choice), options or Options())
        await restore.prepare()
        restore.faults = await restore.copy()
        if not restore.faults:
            await restore.open()
        return restore


def secret(text):
    return None if text is None else Passphrase(text, Random(0).randbytes)


class Site:
    def __init__(self, seed=1, nodes=1, settings=None):
        settings = {"log.retention.check.interval.ms": "1000", **(settings or {})}
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            settings[f"{topic}.replication.factor"] = str(nodes)
        self.source = SimCluster(seed, nodes, settings=settings, whole_trace=False)
        self.target = target = copy.copy(self.source)
        target.world = copy.copy(self.source.world)
        target.world._leaders = {}
        target.brokers = {n: SimBroker(target.world, n, settings) for n in range(11, 11 + nodes)}
        target.bootstrap = [address_of(node) for node in target.brokers]
        target.new_address = self.source.new_address
        for broker in target.brokers.values():
            broker.format(list(target.brokers.values()))
        self.nodes = nodes
        self.bucket = MemoryBucket(self.source.reactor)
        self.run, self.sleep = self.source.run, self.source.sleep
        for cluster in (self.source, target):
            cluster.start()
        for cluster in (self.source, target):
            self.run(cluster.all_alive())
        self.old, self.new = self.source.client(), target.client()
        """Clients of the source and of the target."""

    def process(self):
        return Process(self)

    def now_ms(self):
        return self.old.network.wall_ms()

    async def backup(self, **options):
        return await self.process().backup(**options).round()

    async def restore(self, **choice):
        return await self.process().restore(**choice)

    async def topic(self, name, partitions=1, settings=None, client=None):
        await topics.create(client or self.old, name, partitions, self.nodes, settings)

    async def write(self, name, *values, partition=0, client=None, at_ms=None, **options):
        """One batch. A value may be a whole record."""
        written = [each if isinstance(each, Record) else Record(value=each) for each in values]
        batch = build_batch(written, base_timestamp=at_ms or self.now_ms(), **options)
        return await (client or self.old).produce(name, partition, bytes(batch))

    async def register(self, subject, number, schema_id, text, client=None, **more):
        client = client or self.old
        await topics.create(client, SCHEMAS, 1, self.nodes, registry_topic.CONFIGS, exist_ok=True)
        value = text and SchemaValue(id=schema_id, schema=text, **more)
        await self.write(SCHEMAS, registry_records.schema(subject, number, value), client=client)

    def keys(self, folder):
        return sorted([key for key in self.bucket.objects if key.startswith(folder)])


def framed(schema_id):
    return b"\0" + schema_id.to_bytes(4) + b"payload"


async def bounds(client, name, partition=0):
    place = TopicPartition(name, partition)
    found = []
    for time in (offsets.EARLIEST, offsets.LATEST):
        listed = await offsets.list_offsets(client, {place: time}, committed=True)
        found.append(results(listed)[place].offset)
    return tuple(found)


async def visible(client, name, partition=0, *, committed=True):
    """The records that a consumer sees."""
    at, end = await bounds(client, name, partition)
    found = []
    while at < end:
        part = await records.fetch(client, TopicPartition(name, partition), at, committed=committed)
        aborted = [(e.first_offset, e.producer_id) for e in part.aborted_transactions or ()]
        for header, batch, is_shown in with_visibility(part.records or b"", aborted):
            found += [each for each in iter_records(batch) if is_shown and each.offset >= at]
            at = max(at, header.next_offset)
    return found


async def values(client, name, partition=0):
    return [record.value for record in await visible(client, name, partition)]


def latest(found):
    """What a reader of a compacted topic knows at its end."""
    return {key: r for key, r in {r.key: r for r in found}.items() if r.value is not None}


async def committed(client, group):
    return {place: at.offset for place, at in (await progress.positions(client, group)).items()}
