"""Two simulated clusters and a bucket on one clock, and processes that copy between them."""

from copy import deepcopy
from functools import partial
from random import Random

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.backup.writer import BackupWriter, cluster_id_of
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.model import TopicSelection
from partitions.clients.kafka import CONTROLLER, configs, topics
from partitions.clients.kafka.groups import progress
from partitions.clients.registry import topic as registry_topic
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.protocol.schemas import records as registry_records
from partitions.protocol.schemas.records import SchemaValue
from partitions.testing import Promise, SimCluster
from partitions.testing.command import SimCommand
from partitions.testing.logs import quiet_logs
from partitions.testing.object_store import MemoryBucket
from partitions.testing.reading import bounds, visible
from tests.kits.mutants import mutate  # noqa: F401

SECOND_US = 1_000_000
ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
SCHEMAS = "_schemas"
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1024"}
COMPACTED |= {"min.cleanable.dirty.ratio": "0.01"}


class Process(SimCommand):
    """One copier. Once it is killed, nothing returns to it."""

    def __init__(self, site: Site) -> None:
        super().__init__(site.source, site.bucket)
        self.before = {}
        """Runs once, before a request of an API or an operation of the object store."""
        self.requests = []
        self._site = site
        self.repository = Repository(self, self)

    async def if_alive(self):
        if self.is_killed:
            await Promise()

    async def calling(self, name):
        if hook := self.before.pop(name, None):
            await hook()
        await super().calling(name)
        if name.isupper():
            self.requests.append(name)

    def backup(self, *, passphrase=None, is_full=False, rate=None, **selection):
        client = self.client(self._site.source)
        source = ClusterSource(
            client, wanted=TopicSelection(**selection), users=passphrase is not None
        )
        target = BackupTarget(self.repository, passphrase=secret(passphrase), is_full=is_full)
        ask = partial(cluster_id_of, client)
        return BackupWriter(source, target, cluster_id=ask, network=self, bytes_per_second=rate)

    def mirror(self, rate=None):
        return Mirror(
            self.client(self._site.source), self.client(self._site.target), bytes_per_second=rate
        )

    async def restore(self, into=None, options=None, **choice):
        client = self.client(into or self._site.target)
        restore = BackupRestore(
            self.repository, client, RestoreSelection(**choice), options or RestoreOptions()
        )
        restore.faults = (await restore.run()).faults
        return restore


def secret(text):
    return None if text is None else Passphrase(text, Random(0).randbytes)


class Site:
    def __init__(self, seed=1, nodes=1, settings=None):
        settings = {"log.retention.check.interval.ms": "1000", **(settings or {})}
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            settings[f"{topic}.replication.factor"] = str(nodes)
        self.source = SimCluster(seed, nodes, settings=settings, whole_trace=False)
        self.target = target = self.source.neighbour(range(11, 11 + nodes), settings)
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
        return await self.process().backup(**options).cycle()

    async def restore(self, **choice):
        return await self.process().restore(**choice)

    async def topic(self, name, partitions=1, settings=None, client=None):
        await topics.create(client or self.old, name, partitions, self.nodes, settings)

    async def topic_on(self, name, *nodes):
        """One partition on these brokers, with the record `a`."""
        schema = wire.create_topics
        topic = schema.CreatableTopic(name=name, num_partitions=-1, replication_factor=-1)
        topic.assignments = [schema.CreatableReplicaAssignment(partition_index=0, broker_ids=nodes)]
        await self.old.request(CONTROLLER, schema.CreateTopicsRequest(topics=[topic]))
        await self.write(name, b"a")

    async def write(self, name, *values, partition=0, client=None, at_ms=None, **options):
        """One batch. A value may be a whole record."""
        written = [each if isinstance(each, Record) else Record(value=each) for each in values]
        batch = build_batch(written, base_timestamp=at_ms or self.now_ms(), **options)
        return await (client or self.old).produce(name, partition, bytes(batch))

    async def transact(self, producer, name, *values, at_ms=None):
        """One committed transaction."""
        await producer.add([(name, 0)])
        own = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
        own |= {"base_sequence": 0, "transactional": True}
        await self.write(name, *values, client=producer, at_ms=at_ms, **own)
        await producer.end(commits=True)

    async def configure(self, name, settings, client=None):
        await configs.alter(client or self.old, configs.ConfigOwnerType.TOPIC, {name: settings})

    async def check_retention_every(self, interval_ms, client=None):
        """Restores and mirrors copy this setting."""
        setting = {"log.retention.check.interval.ms": str(interval_ms)}
        await configs.alter(client or self.old, configs.ConfigOwnerType.BROKER, {"": setting})
        await self.sleep(2 * SECOND_US)

    async def register(self, subject, number, schema_id, text, client=None, **more):
        client = client or self.old
        await topics.create(client, SCHEMAS, 1, self.nodes, registry_topic.CONFIGS, exist_ok=True)
        value = text and SchemaValue(id=schema_id, schema=text, **more)
        await self.write(SCHEMAS, registry_records.schema(subject, number, value), client=client)

    def keys(self, folder):
        return sorted(
            [
                key
                for key in self.bucket.objects.keys() - {layout.VERSION_KEY}
                if key.startswith(folder)
            ]
        )


BY_TIMESTAMPS = {"log.retention.basis": "timestamp"}


def tell(story, *arguments, settings=None):
    with quiet_logs():
        site = Site(settings=settings)
        site.run(story(site, *arguments))


def framed(schema_id):
    return b"\0" + schema_id.to_bytes(4) + b"payload"


async def pause(client, seconds):
    await client.network.sleep(seconds)


async def values(client, name, partition=0):
    return [record.value for record in await visible(client, name, partition)]


async def committed(client, group):
    return {place: at.offset for place, at in (await progress.positions(client, group)).items()}


async def snapshot(site):
    """Return what puts the source back on its disk as that is now."""
    broker = site.source.brokers[1]
    await broker.stop()
    earlier = deepcopy(broker.disk)
    broker.start()

    async def rewind():
        await broker.stop()
        broker.disk = earlier
        broker.start()
        await bounds(site.old, "t")

    return rewind


async def compact(site, *keys):
    """Write these keys until compaction has removed all that the partition has of them now."""
    end = (await bounds(site.old, "t"))[1]
    while any(r.offset < end and r.key in keys for r in await visible(site.old, "t")):
        await site.write("t", *[Record(key=key, value=bytes(600)) for key in keys])
        await site.sleep(SECOND_US)


async def show(site, client):
    """Delete all ACLs."""
    every = wire.delete_acls.DeleteAclsFilter(
        resource_type_filter=1, resource_name_filter=None, pattern_type_filter=1,
        principal_filter=None, host_filter=None, operation=1, permission_type=1,
    )  # fmt: skip
    await client.request(CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=[every]))
    await site.sleep(SECOND_US)
