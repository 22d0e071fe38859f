"""The commands of backups and mirrors through a simulated month of ordinary work.

A day lasts a few seconds of virtual time, and the topics' retention is as much shorter.
"""

import re
from contextlib import nullcontext, suppress
from random import Random

import pytest

from cli.copying import backups, mirrors, running
from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.kafka import ClientError, TopicPartition, configs, offsets
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, ShareConsumer
from partitions.protocol.records import Record
from partitions.testing.reading import bounds, latest, visible
from partitions.testing.transactions import SimCommitter
from tests.kits.cli.runner import send_commands_to
from tests.kits.clients.copies import BY_TIMESTAMPS, COMPACTED, Site, committed, pause
from tests.kits.soak import first

DAY_MS = 5000
TOPICS = {
    "events": {"retention.ms": 7 * DAY_MS, "segment.ms": 3 * DAY_MS},
    "table": COMPACTED | {"delete.retention.ms": 3 * DAY_MS},
    "orders": {},
    "totals": {},
    "repartition": {},
    "jobs": {},
    "dlq.jobs": {"errors.deadletterqueue.group.enable": "true"},
}
WORKERS = {
    DEAD_LETTERS: "dlq.jobs",
    "errors.deadletterqueue.copy.record.enable": "true",
    "share.auto.offset.reset": "earliest",
}
PARTITIONS_OF_COORDINATORS = {
    f"{name}.num.partitions": "1"
    for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
}
BROKERS = PARTITIONS_OF_COORDINATORS | BY_TIMESTAMPS


def lifted(said):
    return re.findall(r"topic (\S+): retention.ms is -1", said)


class Month:
    def __init__(self, seed, quorate, monkeypatch):
        self.random, self.quorate, self.failures, self.said = Random(seed), quorate, [], ""
        self.site = site = Site(seed, nodes=3, settings=BROKERS)
        self.spare = site.source.neighbour([21, 22, 23], BROKERS)
        self.streams = site.source.transactional_producer("streams")
        process = site.process()
        self.mirror = Mirror(process.client(site.source), process.client(site.target))
        self.simulate_commands(monkeypatch)
        for name, settings in TOPICS.items():
            site.run(site.topic(name, 1, {key: str(value) for key, value in settings.items()}))
        site.run(configs.alter(site.old, configs.ConfigOwnerType.GROUP, {"jobs": WORKERS}))
        site.run(self.streams.start())
        site.run(self.work_through_a_backlog())
        # Only now, so that no check of retention falls between the first record and its marker.
        site.run(site.configure("totals", {"retention.ms": str(20 * DAY_MS)}))

    def simulate_commands(self, monkeypatch):
        site = self.site
        clusters = {each.bootstrap[0]: each for each in (site.source, site.target, self.spare)}

        async def without_progress(work, *others):
            for each in others:
                each.close()
            return await work

        def client_of(target, option=""):
            return nullcontext(site.process().client(clusters[target.bootstrap[0]]))

        def objects(location, creates=False):
            process = site.process()
            process.is_versioned = lambda key: without_progress(not_versioned())
            return process

        async def not_versioned():
            return False

        send_commands_to(site.source, monkeypatch)
        monkeypatch.setattr(running, "run", lambda work: site.run(work()))
        monkeypatch.setattr(running, "beside", without_progress)
        monkeypatch.setattr(running, "client_of", client_of)
        monkeypatch.setattr(backups, "open_objects", objects)
        monkeypatch.setattr(backups, "TrioSockets", lambda name: site.process())
        monkeypatch.setattr(mirrors, "trio", site.old.network)

    def command(self, line, cluster=None, code=0):
        where = ["-b", str(cluster.bootstrap[0])] if cluster else []
        result = self.quorate(*line.split(), *where)
        self.said += result.err
        if result.code != code:
            self.failures.append((line, result.code, result.err))
        return result

    async def produce(self):
        site, random = self.site, self.random
        await site.write("events", b"event")
        for key in (b"%d" % random.randrange(20), b"hot"):
            value = random.choice([None, bytes(300), bytes(300), bytes(300)])
            await site.write("table", Record(key=key, value=value))

    async def work_through_a_backlog(self):
        """Only the markers of these transactions are younger than the retention."""
        at_ms = self.site.now_ms() - 40 * DAY_MS
        await self.site.transact(self.streams, "totals", b"total", at_ms=at_ms)

    def mistake_retention(self):
        """Return the time of the last recovery point with the orders. It has the mistake too."""
        site = self.site
        self.orders = site.run(visible(site.old, "orders"))
        site.run(site.check_retention_every(100 * DAY_MS))
        site.run(site.configure("orders", {"retention.ms": "1"}))
        made = self.command("backup create backup --no-store", site.source)
        site.run(site.check_retention_every(1000))
        assert site.run(visible(site.old, "orders")) == []
        return made.out.split()[1]

    async def purge(self):
        """As Kafka Streams does with a repartition topic."""
        end = await self.site.write("repartition", b"record") + 1
        await self.streams.commit_offsets(SimCommitter("streams"), {("repartition", 0): end})
        await self.streams.end(commits=True)
        await self.site.old.delete_records("repartition", 0, end)

    async def work(self, *, fails):
        site = self.site
        end = await site.write("jobs", b"job") + 1
        worker = ShareConsumer(site.old, "jobs", "worker", "jobs", lambda error: None)
        dead = (await bounds(site.old, "dlq.jobs"))[1] + fails
        offset = -1
        while offset < end - 1:
            for message in await worker.fetch(10, 0.2):
                offset = message.record.offset
                outcome = REJECT if fails and offset == end - 1 else ACCEPT
                assert await worker.acknowledge(message, outcome) is None
        await worker.close()
        while (await bounds(site.old, "dlq.jobs"))[1] < dead:
            await site.sleep(50_000)

    async def change_leaders(self):
        cluster = self.site.source
        cluster.leader(self.random.choice([*TOPICS]), 0).kill()
        await self.site.sleep(500_000)
        cluster.start()
        await cluster.all_alive()

    async def follow(self):
        """One cycle of `mirror run`, which tries again after an error."""
        with suppress(ClientError):
            faults = (await self.mirror.cycle()).faults
            self.failures += [("mirror run", 1, str(each)) for each in faults]

    def live(self, day, *, loses=False):
        site = self.site
        night_ms = site.now_ms() + DAY_MS
        site.run(self.produce())
        site.run(site.write("orders", b"order"))
        site.run(self.work_through_a_backlog())
        site.run(self.purge())
        site.run(self.work(fails=day % 4 == 1))
        if day % 4 == 1:
            self.command("queue dead-letters jobs --replay")
        if loses:
            site.run(site.old.delete_records("events", 0))
        site.run(self.follow())
        if day % 5 == 2:
            site.run(self.change_leaders())
        site.run(self.produce())
        site.run(offsets.commit(site.old, "readers", {TopicPartition("events", 0): day}))
        site.run(pause(site.old, max(1, night_ms - site.now_ms()) / 1000))
        self.command("backup create backup --no-store", site.source)
        if day % 7 == 6:
            self.command(f"backup prune backup --older-than {10 * DAY_MS}ms")
            self.command("backup verify backup")
            self.command(f"mirror status --from {site.source.bootstrap[0]}", site.target)

    def end(self):
        site = self.site
        site.run(self.work(fails=False))
        time = self.mistake_retention()
        self.spare.start()
        site.run(self.spare.all_alive())
        # Just after a segment has expired, no other one expires between the backup and its restore.
        start = site.run(bounds(site.old, "events"))[0]
        while site.run(bounds(site.old, "events"))[0] == start:
            site.run(pause(site.old, 0.5))
        self.command("backup create backup --no-store", site.source)
        said = self.command("backup restore backup --no-store", self.spare, code=7).err
        assert lifted(said) == ["totals"] and f"orders was emptied after {time}" in said
        restore = "backup restore backup --topic"
        self.command(f"{restore} events=drill", self.spare)
        site.run(self.spare.client().delete_topic("drill"))
        said = self.command(f"{restore} orders=back --time {time}", self.spare, code=7).err
        assert lifted(said) == ["back"]
        self.command("backup verify backup")
        return self.command(f"mirror promote --from {site.source.bootstrap[0]}", site.target)


@pytest.mark.parametrize("seed", first(1, [pytest.param(0, marks=pytest.mark.guard), 1, 2, 3]))
def test_no_command_fails_in_a_month_without_a_loss(seed, quorate, quiet, monkeypatch):
    month = Month(seed, quorate, monkeypatch)
    site = month.site
    for day in range(30):
        month.live(day)
    promoted = month.end()
    assert month.failures == [] and lifted(promoted.err) == ["totals"]
    for name in ("dlq.jobs", "repartition"):
        assert f"{name}-0: the source has purged" in month.said
    assert site.run(bounds(site.old, "events"))[0] > 0 and len(site.keys("points")) < 20
    assert len(site.run(visible(site.old, "table"))) < 60
    site.run(pause(site.old, 2))  # Each cluster checks retention by itself.
    assert len(month.orders) == 30 and len(site.run(visible(site.old, "totals"))) == 31
    assert site.run(visible(month.spare.client(), "back")) == month.orders
    for copy in (site.new, month.spare.client()):
        for name in TOPICS:
            old, new = [site.run(visible(each, name)) for each in (site.old, copy)]
            assert latest(old) == latest(new) if name == "table" else old == new, name
        for group in ("readers", "streams"):
            assert site.run(committed(copy, group)) == site.run(committed(site.old, group))


@pytest.mark.guard
def test_one_real_loss_fails_the_commands(quorate, quiet, monkeypatch):
    month = Month(0, quorate, monkeypatch)
    for day in range(30):
        assert day > 25 or month.failures == []
        month.live(day, loses=day == 25)
    month.end()
    failed = [line.split()[1] for line, _, _ in month.failures]
    assert failed.count("create") == 1 and {*failed} == {
        "create",
        "verify",
        "run",
        "status",
        "promote",
    }
    assert all("the source has deleted offset" in said for _, _, said in month.failures)
