"""Draws the life of a source cluster with its backups, and notes each moment in the model."""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from itertools import count

from metadata.cluster.acls import Acl, AclFilter
from partitions.clients.copy.backup import pruning
from partitions.clients.kafka import (
    CONTROLLER,
    CoordinatorDestination,
    TopicPartition,
    acls,
    offsets,
    topics,
    users,
)
from partitions.clients.kafka.groups import resets, share_consumer
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.protocol.records import Record
from partitions.testing import network
from partitions.testing.reading import bounds, visible
from raftlog.testing import reactor
from tests.partitions.clients.copy.restores.model import (
    SCHEMAS,
    Moment,
    Point,
    Schema,
    Topic,
    Transaction,
    Written,
)

HOUR_MS = 3_600_000
NAMES = ("orders", "prices", "events")
GROUPS = ("old-readers", "new-readers", "streams-app", "workers")
CLASSIC, CONSUMER, STREAMS, SHARE = GROUPS
SETTINGS = {
    "cleanup.policy": ["delete", "delete", "compact", "compact", "compact,delete"],
    "retention.ms": ["-1", str(30 * HOUR_MS), str(100 * HOUR_MS), str(1000 * HOUR_MS)],
    "retention.bytes": ["-1", "-1", "-1", "400"],
    "delete.retention.ms": [str(HOUR_MS), str(24 * HOUR_MS), str(10_000 * HOUR_MS)],
    "max.message.bytes": ["100000", "200000"],
}
PASSPHRASE = "secret"
EAGER_CLEANER = {"segment.ms": "1000", "min.cleanable.dirty.ratio": "0"}


def skip_time(duration_ms):
    """Set all wall clocks forward. That runs no timer, so a night costs nothing."""
    reactor.EPOCH_MS += duration_ms
    network.EPOCH_MS += duration_ms


async def clean(cluster):
    """Run retention and compaction, until no further compaction is due."""
    (broker,) = [each.broker for each in cluster.running()]
    skip_time(2000)
    broker.upkeep._enforce_retention(is_current=True)
    compactions = broker.upkeep.compactions
    for _ in range(2):  # The first look rolls the active segments.
        compactions.check()
        await cluster.sleep(30_000)
        while compactions._at_work:
            await cluster.sleep(10_000)


class CycleEnded(Exception):
    pass


class Source:
    def __init__(self, site, random, log):
        self.site = site
        self.random = random
        self.log = log
        self.is_calm = random.random() < 0.2
        """Whether this life has no accidents."""
        self.topics = {}
        self.topics_ever = {}
        self.schemas = set()
        self.schemas_ever = []
        self.access = set()
        self.moments = []
        self.points = {}
        """Each recovery point that was ever written, with the moment at which it was taken."""
        self.prune_advice = []
        self._numbers = count()
        self._producer = site.source.transactional_producer("p", timeout_ms=2**31 - 1)
        self._transaction = Transaction()
        self._sequences = Counter()
        self._follower = site.process().backup(passphrase=PASSPHRASE)
        self._groups = random.sample(GROUPS, 2)

    async def live(self):
        random = self.random
        await self._producer.start()
        for _ in range(2):
            self.log("create", await self.create())
        for group in self._groups:
            await self._found(group)
        steps = {self.write: 8, self.transact: 2, self.end_transaction: 2, self.consume: 3}
        steps |= {self.nightly: 2, self.follow: 1.5, self.interrupted: 0.5, self.prune: 0.5}
        ordinary = [self.peek, self.register, self.change_access, self.excluding]
        steps |= dict.fromkeys(random.sample(ordinary, 2), 1.5)
        if self.is_calm:
            # A fresh copy after a compaction loses values.
            steps[random.choice([self.full, self.housekeeping])] = 2
        else:
            others = [self.create, self.delete, self.recreate, self.widen, self.trim, self.full]
            others += [self.configure, self.switch_policy, self.rewind, self.forget]
            steps |= dict.fromkeys([self.housekeeping, *random.sample(others, 4)], 2)
            steps |= random.choice([{}, {self.only_one: 3}, {self.register: 2, self.unregister: 2}])
        drawn = random.choices(list(steps), list(steps.values()), k=random.randint(12, 30))
        ending = [self.end_transaction] if self.is_calm or random.random() < 0.7 else []
        opening = [step for step in (self.change_access, self.register) if step in steps] * 2
        for step in [*opening, self.write, self.write, self.nightly, *drawn, *ending, self.nightly]:
            await self._take(step)

    async def _take(self, step):
        self.log(step.__name__, await step())
        skip_time(5)
        self.moments.append(self._now())
        skip_time(5)

    def _now(self):
        topics = {name: topic.snapshot() for name, topic in self.topics.items()}
        return Moment(self.site.now_ms(), topics, frozenset(self.schemas), frozenset(self.access))

    def _topic(self):
        return self.random.choice(list(self.topics.values()))

    def _partition(self):
        topic = self._topic()
        return topic, self.random.randrange(topic.partitions)

    # --- topics

    async def create(self, name=None):
        name = name or next((each for each in NAMES if each not in self.topics), None)
        if name is None:
            return None
        settings = {key: self.random.choice(values) for key, values in SETTINGS.items()}
        if self.is_calm:
            settings |= {"retention.ms": "-1", "retention.bytes": "-1"}
            settings["delete.retention.ms"] = SETTINGS["delete.retention.ms"][-1]
        partitions = self.random.choice([1, 1, 2])
        await self.site.topic(name, partitions, settings | EAGER_CLEANER)
        (listed,) = (await self.site.old.metadata([name])).topics
        topic = Topic(listed.topic_id.hex(), name, partitions, settings)
        self.topics[name] = self.topics_ever[topic.id] = topic
        return topic

    async def delete(self):
        return await self._delete() if len(self.topics) > 1 else None

    async def recreate(self):
        return await self.create(await self._delete())

    async def _delete(self):
        await self.end_transaction()
        name = self._topic().name
        await topics.delete(self.site.old, name)
        del self.topics[name]
        return name

    async def widen(self):
        topic = self._topic()
        if any(group == SHARE for group, _ in topic.offsets):
            topic.offsets[SHARE, topic.partitions] = 0
        topic.partitions += 1
        await topics.grow(self.site.old, topic.name, topic.partitions)
        return topic.name

    async def configure(self):
        key = self.random.choice([*SETTINGS, "retention.ms", "retention.ms"])
        return await self._set(self._topic(), {key: self.random.choice(SETTINGS[key])})

    async def switch_policy(self):
        topic = self._topic()
        policy = "compact" if topic.settings["cleanup.policy"] == "delete" else "delete"
        return await self._set(topic, {"cleanup.policy": policy})

    async def _set(self, topic, change):
        await self.site.configure(topic.name, change)
        topic.settings |= change
        return topic.name, change, await self.housekeeping()

    # --- records

    async def write(self):
        return await self._write(*self._partition(), Transaction(committed_ms=0))

    async def transact(self):
        topic, number = self._partition()
        await self._producer.add([(topic.name, number)])
        name, batch = await self._write(
            topic,
            number,
            self._transaction,
            client=self._producer,
            producer_id=self._producer.identity.producer_id,
            producer_epoch=self._producer.identity.epoch,
            base_sequence=self._sequences[topic.id, number],
            transactional=True,
        )
        self._sequences[topic.id, number] += len(batch)
        return name, batch

    async def _write(self, topic, number, transaction, **options):
        random = self.random
        records = [
            Record(
                key=b"%d" % random.randrange(4),
                value=b"%d" % next(self._numbers) if random.random() < 0.9 else None,
                timestamp=self.site.now_ms() + random.choice([0] * 20 + [-40 * HOUR_MS, 60_000]),
            )
            for _ in range(random.randint(1, 3))
        ]
        first = await self.site.write(topic.name, *records, partition=number, **options)
        batch = tuple(
            Written(number, offset, each.timestamp, each.key, each.value, transaction)
            for offset, each in enumerate(records, first)
        )
        topic.written += batch
        return topic.name, batch

    async def end_transaction(self):
        if not self._sequences:
            return None
        commits = self.random.random() < 0.6
        await self._producer.end(commits=commits)
        for topic_id, number in self._sequences:
            (replica,) = self.site.source.replicas(self.topics_ever[topic_id].name, number).values()
            while replica.last_stable_offset < replica.high_watermark:
                await self.site.sleep(5000)
        if commits:
            self._transaction.committed_ms = self.site.now_ms()
        self._transaction = Transaction()
        self._sequences.clear()
        return commits

    async def trim(self):
        topic, number = self._partition()
        if topic.settings["cleanup.policy"] == "compact":
            return None
        offset = self.random.randint(*await bounds(self.site.old, topic.name, number))
        await self.site.old.delete_records(topic.name, number, offset)
        topic.deleted |= {e for e in topic.written if e.partition == number and e.offset < offset}
        return topic.name, number, offset

    async def housekeeping(self):
        """The brokers decide what retention and compaction delete, and a consumer notes it."""
        await clean(self.site.source)
        for topic in self.topics.values():
            for number in range(topic.partitions):
                stable = range(max(await bounds(self.site.old, topic.name, number)))
                left = {each.offset for each in await visible(self.site.old, topic.name, number)}
                gone = {(number, offset) for offset in stable if offset not in left}
                topic.deleted |= {each for each in topic.written if each.position in gone}
        return {t.name: sorted(e.position for e in t.deleted) for t in self.topics.values()}

    # --- schemas and access

    async def register(self):
        if not self.schemas_ever:
            lasting = {"delete.retention.ms": SETTINGS["delete.retention.ms"][-1]}
            await self.site.topic(
                SCHEMAS, 1, {"cleanup.policy": "compact"} | lasting | EAGER_CLEANER
            )
        subject, number = f"{self._topic().name}-value", len(self.schemas_ever) + 1
        version = 1 + sum(each.subject == subject for each in self.schemas_ever)
        schema = Schema(subject, version, number, (await bounds(self.site.old, SCHEMAS))[1])
        text = f'{{"type":"fixed","name":"f","size":{number}}}'
        await self.site.register(subject, version, number, text)
        self.schemas.add(schema)
        self.schemas_ever.append(schema)
        return schema

    async def unregister(self):
        """Delete a version for good. Often it is compacted away, and copied anew, at once."""
        if not self.schemas:
            return None
        schema = self.random.choice([each for each in self.schemas_ever if each in self.schemas])
        await self.site.register(schema.subject, schema.version, schema.id, None)
        self.schemas.remove(schema)
        if self.random.random() < 0.5:
            await self._take(self.housekeeping)
            await self.full()
        return schema

    async def change_access(self):
        """Grant or revoke an ACL, or create or delete a user."""
        name = self.random.choice(["User:ann", "bob"])
        rule = (2, "orders", 3, name, "*", 3, 3)
        scram = wire.alter_user_scram_credentials
        self.access ^= {name}
        if name == "bob" and name in self.access:
            credential = users.Credential(name, 1, 4096, *[bytes(32)] * 3)
            await users.import_credentials(self.site.old, [credential])
            return self.access
        if name == "bob":
            deletion = scram.ScramCredentialDeletion(name=name, mechanism=1)
            request = scram.AlterUserScramCredentialsRequest(deletions=[deletion])
        elif name in self.access:
            request = acls.create_request([Acl(*rule)])
        else:
            request = acls.delete_request([AclFilter(*rule)])
        await self.site.old.request(CONTROLLER, request)
        return self.access

    # --- groups

    async def _found(self, group):
        """Give the group its type, by a member that joins and leaves, and its first offsets."""
        client = self.site.old
        for epoch in (0, -1):
            if group == SHARE:
                await share_consumer.heartbeat(client, group, "member", epoch, list(self.topics))
            elif group != CLASSIC:
                request = _heartbeat(group, epoch, list(self.topics))
                await client.request(CoordinatorDestination(group), request)
        if self.is_calm or self.random.random() < 0.5:
            for topic in self.topics.values():
                for number in range(topic.partitions):
                    await self._commit(group, topic, number, 0)

    async def consume(self):
        group = self.random.choice(self._groups)
        topic, number = self._partition()
        start, end = await bounds(self.site.old, topic.name, number)
        offset = max(topic.offsets.get((group, number), 0), start, end - self.random.randrange(3))
        return await self._commit(group, topic, number, offset)

    async def peek(self):
        """Somebody reads a partition once, with a group id that is never used again."""
        topic, number = self._partition()
        _, end = await bounds(self.site.old, topic.name, number)
        group = f"debug-{next(self._numbers)}"
        await offsets.commit(self.site.old, group, {TopicPartition(topic.name, number): end})
        return group, topic.name, number

    async def rewind(self):
        topic = self._topic()
        if not topic.offsets:
            return None
        group, number = max(topic.offsets, key=topic.offsets.get)
        start, _ = await bounds(self.site.old, topic.name, number)
        return await self._commit(group, topic, number, start)

    async def _commit(self, group, topic, number, offset):
        wanted = {TopicPartition(topic.name, number): offset}
        if group == SHARE:
            codes = await resets.set_offsets(self.site.old, group, GroupProtocol.SHARE, wanted)
            assert not any(codes.values()), codes
        else:
            await offsets.commit(self.site.old, group, wanted)
        topic.offsets[group, number] = offset
        return group, wanted

    async def forget(self):
        topic = self._topic()
        if not topic.offsets:
            return None
        group, _ = self.random.choice(list(topic.offsets))
        if group == SHARE:
            await resets.forget_topics(self.site.old, group, [topic.name])
        else:
            partitions = [TopicPartition(topic.name, n) for n in range(topic.partitions)]
            await resets.delete_offsets(self.site.old, group, partitions)
        topic.offsets = {key: offset for key, offset in topic.offsets.items() if key[0] != group}
        return group, topic.name

    # --- backups

    async def nightly(self):
        skip_time(25 * HOUR_MS)
        process = self.site.process()
        if self.random.random() < 0.3:
            process.before["FETCH"] = lambda: self._take(self.write)
        return await self._noting_points(process.backup(passphrase=PASSPHRASE).cycle())

    async def full(self):
        return await self._noting_points(self.site.backup(passphrase=PASSPHRASE, is_full=True))

    async def excluding(self):
        if len(self.topics) < 2:
            return None
        work = self.site.backup(passphrase=PASSPHRASE, excluded=[self._topic().name])
        return await self._noting_points(work)

    async def only_one(self):
        work = self.site.backup(passphrase=PASSPHRASE, topics=[self._topic().name])
        return await self._noting_points(work, is_mistake=True)

    async def follow(self):
        """One more cycle of a process that keeps running. After a backlog, its point is partial."""

        def pause(done):
            raise CycleEnded

        async def cycle():
            with suppress(CycleEnded):
                await self._follower.follow(60 if self.is_calm else 0, pause)

        return await self._noting_points(cycle())

    async def interrupted(self):
        process = self.site.process()
        process.killed_at_call = self.random.randint(25, 60)
        is_full = not self.is_calm and self.random.random() < 0.3
        writer = process.backup(passphrase=PASSPHRASE, is_full=is_full)

        async def until_killed():
            cycle = self.site.source.spawn(writer.cycle())
            while not (cycle.done or process.is_killed):
                await self.site.sleep(20_000)
            await self.site.sleep(100_000)  # Its last requests arrive.

        return await self._noting_points(until_killed())

    async def _noting_points(self, work, is_mistake=False):
        await work
        new = [key for key in self.site.keys("points") if key not in self.points]
        for key in new:
            point = Point(key, self.site.bucket.objects, is_mistake)
            earlier = [each for each in self.moments if each.time_ms <= point.time_ms]
            self.points[key] = point, replace(earlier[-1], time_ms=point.time_ms)
        return new

    async def prune(self):
        keep = self.random.randint(1, 4)
        done = await pruning.prune(self.site.process().repository, before_ms=None, keep=keep)
        # A prune's notices are only text. One kind has options for a restore, in backticks.
        self.prune_advice += [e.split("`")[1].split() for e in done.notices if "--config" in e]
        return done


def _heartbeat(group, epoch, names):
    member = {"group_id": group, "member_id": "member", "member_epoch": epoch}
    member["rebalance_timeout"] = 1000
    if group == CONSUMER:
        return wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            **member, subscribed_topic_names=names, topic_partitions=[]
        )
    streams = wire.streams_group_heartbeat
    parts = [streams.Subtopology(subtopology_id="0", source_topics=names)]
    return streams.StreamsGroupHeartbeatRequest(
        **member,
        process_id="process",
        topology=None if epoch else streams.Topology(epoch=0, subtopologies=parts),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
        user_endpoint=None,
        client_tags=None,
        task_offsets=None,
        task_end_offsets=None,
    )
