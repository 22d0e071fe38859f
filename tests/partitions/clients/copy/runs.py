"""Whole runs in which the source, the target, the object store and the copiers fail at any point.

    python -m tests.partitions.clients.copy.runs [SEEDS [FIRST]]

An even seed backs up with two writers and a pruner, and restores; an odd one mirrors.
"""

import sys
from contextlib import suppress
from itertools import count
from random import Random
from unittest.mock import patch

from partitions.clients.copy import copier
from partitions.clients.copy.backup import layout, pruning, verification
from partitions.clients.copy.backup import source as backup_source
from partitions.clients.copy.backup.repository import cover
from partitions.clients.copy.cluster import schemas, source
from partitions.clients.copy.model import CopyError, CopyFaultKind, CopyUnavailable, Exists
from partitions.clients.kafka import ClientError, TopicPartition, imports, offsets, topics
from partitions.object_stores.seam import ObjectInfo, ObjectStoreUnavailable
from partitions.protocol.records import Codec, Record, iter_records, split_batches
from partitions.protocol.schemas.state import RegistryState
from partitions.testing import Promise
from partitions.testing.logs import quiet_logs
from partitions.testing.network import BREAK_CHANCES
from partitions.testing.object_store import Fate
from partitions.testing.reading import bounds, latest, visible
from tests.kits.clients.copies import COMPACTED, SCHEMAS, SECOND_US, Site, committed, framed

PARTITIONS = {"plain": 2, "txn": 1, "table": 1}
FAULTS_US = 8 * SECOND_US
PLAIN = TopicPartition("plain", 0)


class Run:
    def __init__(self, seed):
        self.random = Random(f"copy/{seed}")
        self.site = Site(seed, nodes=3)
        self.is_mirror = seed % 2 == 1
        self.is_stormy = True
        self.processes = []
        self.points = 0

    async def pause(self, at_most_s):
        await self.site.sleep(1 + self.random.randrange(round(at_most_s * SECOND_US)))

    async def while_stormy(self, step, at_most_s):
        while self.is_stormy:
            with suppress(ClientError):
                await step()
            await self.pause(at_most_s)

    # --- clients of the source

    def load(self):
        site, random, ids = self.site, self.random, count(1)
        producer = site.source.transactional_producer("p", timeout_ms=5000)
        plain, table, group = (site.source.client() for _ in range(3))

        async def write_plain():
            schema_id = next(ids)
            await site.register("plain-value", schema_id, schema_id, f'"{schema_id}"', client=plain)
            record = Record(key=b"k", value=framed(schema_id), headers=(("h", b"v"),))
            options = {"partition": random.randrange(2), "codec": random.choice(list(Codec))}
            await site.write("plain", *[record] * random.randint(1, 3), client=plain, **options)

        async def write_table():
            value = random.choice([None, random.randbytes(150), random.randbytes(150)])
            await site.write(
                "table", Record(key=b"%d" % random.randrange(6), value=value), client=table
            )

        async def transact():
            await producer.start()
            await producer.add([("txn", 0)])
            commits = random.random() < 0.6
            own = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
            for sequence in range(random.randint(1, 3)):
                options = own | {"base_sequence": sequence, "transactional": True}
                await site.write("txn", b"%r" % commits, client=producer, **options)
                await self.pause(0.2)
            await producer.end(commits=commits)

        async def consume():
            await offsets.commit(group, "readers", {PLAIN: (await bounds(group, "plain"))[1]})

        steps = [(write_plain, 0.2), (write_table, 0.2), (transact, 0.2), (consume, 0.5)]
        return [site.source.spawn(self.while_stormy(*each)) for each in steps]

    # --- faults

    async def fail_a_broker(self):
        cluster = self.random.choice([self.site.source, self.site.target])
        cluster = cluster if self.is_mirror else self.failing
        victims = self.random.sample(cluster.running(), self.random.choice([1, 1, 1, 2, 3]))
        if self.random.random() < 0.25:
            cluster.cut_off(victims[0].node)
        else:
            for broker in victims:
                self.random.choice([broker.kill, broker.crash])()
        await self.pause(1.5)
        cluster.heal()
        cluster.start()

    def fate(self, operation, key, random):
        if not self.is_stormy or self.random.random() > 0.03:
            return Fate(self.random.randrange(1000, 30_000))
        effect_us = self.random.choice([None, 500, 2 * SECOND_US])
        return Fate(effect_us=effect_us, error=ObjectStoreUnavailable("it has failed"))

    async def killed_soon(self, work, at_most_s):
        """Run a process until it ends or is killed; returns whether it has ended well."""
        process, ended = self.site.process(), Promise()
        process.break_chance = self.random.choice(BREAK_CHANCES) if self.is_stormy else 0

        async def main():
            try:
                await work(process)
            except ClientError, CopyUnavailable:
                ended.resolve(False)
            ended.resolve(True)

        async def kill():
            await self.pause(self.random.choice([0.1, 1, 1]) * at_most_s)
            ended.resolve(False)

        for task in (main(), kill()):
            self.site.source.spawn(task)
        is_done = await ended
        await process.kill()
        return is_done

    async def copy(self):
        def on_cycle(done):
            assert {fault.kind for fault in getattr(done, "faults", ())} <= {
                CopyFaultKind.UNAVAILABLE
            }, done

        def work(process):
            is_full = self.random.random() < 0.1
            own = process.mirror() if self.is_mirror else process.backup(is_full=is_full)
            return own.follow(0.3, on_cycle)

        await self.killed_soon(work, 3)

    async def prune(self):
        async def work(process):
            with suppress(CopyError):  # there is no recovery point yet
                await pruning.prune(
                    process.repository, before_ms=None, keep=self.random.randint(1, 3)
                )

        await self.killed_soon(work, 1)

    # --- what is true at every moment

    def check_point(self, key, data):
        """A recovery point has all its records, their schemas, and its groups' offsets."""
        if data is None or not layout.is_point(key) or key in self.site.bucket.objects:
            return
        point, objects = layout.decode_point(key, data), self.site.bucket.objects
        if any(each > key for each in self.site.keys(layout.POINTS)):
            return  # it was written after its writer had given it up
        self.points += 1
        found = {}
        for topic in point.description.topics:
            for (place, span), copy in zip(topic.spans(), point.copies[topic.id], strict=True):
                keys = (
                    self.site.keys(layout.folder_of(place, copy.generation) + "/") if copy else []
                )
                segments = filter(None, [layout.segment_of(ObjectInfo(key, 0, 0)) for key in keys])
                chosen = [*cover(segments, span.start, span.end)] if span else []
                assert all(each.key for each in chosen), (key, topic.name, chosen)
                found.setdefault(topic.name, []).extend(
                    record
                    for segment in chosen
                    for _, batch in split_batches(objects[segment.key])
                    for record in iter_records(batch)
                    if record.offset < span.end
                )
        state = RegistryState()
        for record in found.get(SCHEMAS, ()):
            state.apply(record)
        assert {int.from_bytes(r.value[1:5]) for r in found.get("plain", ())} <= {*state.schemas}
        assert {record.value for record in found.get("txn", ())} <= {b"True"}

    async def check_target(self):
        client = self.site.target.client()
        client.patience_us = SECOND_US
        with suppress(CopyUnavailable):
            offset = (await committed(client, "readers")).get(PLAIN, 0)
            assert offset <= (await bounds(client, "plain"))[1]
            used = {int.from_bytes(each.value[1:5]) for each in await visible(client, "plain")}
            assert not used or used <= (await schemas.read_registry(client)).schemas.keys()

    # --- the run

    async def storm(self, *steps, others=()):
        self.is_stormy = True
        steps = [*steps, (self.fail_a_broker, 3)]
        tasks = [*others, *[self.site.source.spawn(self.while_stormy(*each)) for each in steps]]
        await self.site.sleep(FAULTS_US)
        self.is_stormy = False
        for task in tasks:
            await task
        await self.site.sleep(7 * SECOND_US)

    def has_open_transaction(self):
        replicas = self.site.source.replicas("txn", 0).values()
        return any(each.last_stable_offset < each.high_watermark for each in replicas)

    async def main(self):
        site = self.site
        for name, partitions in PARTITIONS.items():
            await site.topic(name, partitions, COMPACTED if name == "table" else None)
        await site.write("plain", framed(0), framed(0))
        await site.old.delete_records("plain", 0, 2)
        await site.register("plain-value", 0, 0, '"0"')
        site.bucket.fate, site.bucket.on_change = self.fate, self.check_point
        site.bucket.page_objects = 7
        self.failing = site.source
        more = [(self.check_target, 1)] if self.is_mirror else [(self.copy, 4), (self.prune, 2)]
        await self.storm((self.copy, 0.3), *more, others=self.load())
        while self.has_open_transaction():  # its timeout may take longer after a failover
            await site.sleep(SECOND_US)
        await topics.grow(site.old, "txn", 2)
        await site.write("txn", b"True", partition=1)
        await (self.end_mirror() if self.is_mirror else self.restore())
        await self.compare()

    async def end_mirror(self):
        assert (await self.site.process().mirror().cycle()).faults == []
        await imports.open_topics(self.site.new, [*PARTITIONS, SCHEMAS])

    async def restore(self):
        site, restores = self.site, []
        assert (await site.backup()).faults == []
        verified = await verification.verify(site.process().repository)
        assert (verified.faults, verified.damage) == ([], [])

        async def work(process):
            with suppress(Exists):  # an earlier one has opened the topics
                restores.append(await process.restore())

        self.failing = site.target
        await self.storm((lambda: self.killed_soon(work, 1.5), 0.3), (self.check_target, 1))
        await work(site.process())
        lasting = [
            f for each in restores for f in each.faults if f.kind is not CopyFaultKind.UNAVAILABLE
        ]
        assert not lasting, lasting
        assert not [text for each in restores for text in each.differences]

    async def compare(self):
        old, new = self.site.old, self.site.new
        for name, partitions in (PARTITIONS | {"txn": 2, SCHEMAS: 1}).items():
            for number in range(partitions):
                view = latest if name in ("table", SCHEMAS) else list
                copied = await visible(new, name, number, committed=False)
                assert view(copied) == view(await visible(old, name, number)), (name, number)
                start, end = await bounds(old, name, number)
                assert await bounds(new, name, number) == (start, end), (name, number)
                record = Record(key=b"k", value=b"v")
                assert await self.site.write(name, record, partition=number, client=new) >= end
        assert await committed(new, "readers") == await committed(old, "readers")


def run_seed(seed):
    """Reads and objects are small, so that each partition has many."""
    with (
        quiet_logs(),
        patch.object(source, "PARTITION_BYTES", 500),
        patch.object(backup_source, "CHUNK_BYTES", 500),
        patch.object(copier, "READ_BYTES", 1500),
        patch.object(copier, "READ_PARTITIONS", 3),
    ):
        run = Run(seed)
        run.site.run(run.main(), limit_us=600 * SECOND_US)
        assert not run.site.source.world.endings
        return run


if __name__ == "__main__":
    seeds, first = [*map(int, sys.argv[1:]), *(300, 0)[len(sys.argv) - 1 :]]
    failed = []
    for seed in range(first, first + seeds):
        try:
            run_seed(seed)
        except Exception as error:
            failed.append(seed)
            print(f"seed {seed}: {error!r}"[:500], flush=True)
            if seeds == 1:
                raise
    print(f"{seeds - len(failed)} of {seeds} seeds have passed")
    sys.exit(bool(failed))
