"""Whatever a topic's settings are, a restore or promotion keeps its records or names the setting.

The settings are drawn from the table of all, and the target's brokers show what they delete.
"""

from contextlib import suppress
from random import Random

import pytest

from metadata.cluster.settings import TOPIC_CONFIGS
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.retention import retention_ms
from partitions.clients.kafka import ClientError, TopicPartition, configs, offsets
from partitions.protocol.records import Record
from partitions.testing.logs import quiet_logs
from partitions.testing.reading import bounds, visible
from tests.kits.clients.copies import SECOND_US, Site, committed
from tests.kits.soak import first

HOUR_MS = 3_600_000
POLICY, LIMITS = "cleanup.policy", ("retention.ms", "retention.bytes")
KEYS = sorted(key for key, definition in TOPIC_CONFIGS.items() if definition.copied)
TIMERS = ("log.retention.check.interval.ms", "log.cleaner.backoff.ms")
TIERING = {"remote.log.storage.url": "s3://bucket", "remote.log.manager.task.interval.ms": "300"}


def draw(random, key):
    """Return a value on the scale of the records, whose ages are whole hours."""
    if key.endswith(".ms"):
        return str(random.randrange(12) * HOUR_MS + HOUR_MS // 2)
    if key.endswith(".bytes"):
        return str(random.randrange(1024, 20_000))
    words = getattr(TOPIC_CONFIGS[key].values.rule, "words", ())
    if words:
        return random.choice([*words, ",".join(words)])
    return random.choice(["true", "false", "0", "1"])


class Accident:
    def __init__(self, site, seed):
        self.site, self.random = site, Random(seed)
        self.settings, self.times = {}, []

    async def housekeeping_every(self, interval_ms, client):
        timers = dict.fromkeys(TIMERS, str(interval_ms))
        await configs.alter(client, configs.ConfigOwnerType.BROKER, {"": timers})
        await self.site.sleep(3 * SECOND_US)

    async def change(self, key):
        with suppress(ClientError):  # The value is invalid, or contradicts another setting.
            change = {key: draw(self.random, key)}
            await self.site.configure("t", change)
            self.settings |= change

    async def write(self, age_h):
        record = Record(key=b"%d" % (len(self.times) % 3), value=self.random.randbytes(900))
        await self.site.write("t", record, at_ms=self.site.now_ms() - age_h * HOUR_MS)
        await self.site.sleep(10_000)
        self.times.append(self.site.now_ms())
        await self.site.sleep(10_000)

    async def happen(self):
        """The source deletes nothing, because its housekeeping is not due."""
        site, random = self.site, self.random
        await self.housekeeping_every(HOUR_MS, site.old)
        await self.housekeeping_every(300, site.new)
        # A change of a topic's settings would start a compaction at once.
        site.source.brokers[1].broker.upkeep.compactions._compact = lambda partition: None
        await site.topic("t")
        for age_h in sorted(random.choices(range(12), k=8), reverse=True) + [0] * 10:
            await self.write(age_h)
        await offsets.commit(site.old, "g", {TopicPartition("t", 0): 18})
        for key in random.sample(KEYS, len(KEYS) // 2):
            await self.change(key)
        self.was_compacted = "compact" in self.settings.get(POLICY, "")

    async def mistake(self):
        before_ms = retention_ms(self.settings)
        await self.change(self.random.choice(self.random.choice([KEYS, [POLICY, *LIMITS]])))
        after_ms = retention_ms(self.settings)
        self.is_shortened = after_ms >= 0 and not 0 <= before_ms <= after_ms
        self.is_compacted = "compact" in self.settings.get(POLICY, "")

    async def check_records(self, count, said, *, may_compact):
        await self.housekeeping_every(300, self.site.new)
        start, end = await bounds(self.site.new, "t")
        assert end == count, "records that the backup has are not restored"
        assert start == 0 or any(f"{key}=" in said for key in LIMITS), (
            "retention deletes in silence"
        )
        kept = {record.offset for record in await visible(self.site.new, "t")}
        wanted = range(start, end)[-3:] if may_compact else range(start, end)
        assert kept >= {*wanted}, "compaction deletes in silence"
        assert [*(await committed(self.site.new, "g")).values()] == [end]

    async def back_up(self):
        """Return the times of the recovery points. Only the first is from before the mistake."""
        site, cycles, process = self.site, [], self.site.process()
        writer = process.backup(rate=1024)
        site.source.spawn(writer.follow(1, cycles.append))
        await site.sleep(SECOND_US)
        await self.mistake()
        has_rival = self.random.random() < 0.3
        if has_rival:
            await site.backup(rate=3000)
        while len(cycles) < 2 or not (has_rival or writer.progress.current_ms):
            await site.sleep(SECOND_US // 10)
        await process.kill()
        return [each.description.taken_ms for each in cycles]

    async def restore(self):
        site, random = self.site, self.random
        points = await self.back_up()
        time_ms = random.choice([None, None, points[1] + 1, random.choice(self.times[8:])])
        all_records = random.random() < 0.3

        async def restore(name, settings):
            # At this rate, the brokers' timers run between any two writes.
            options = RestoreOptions(settings=settings, acting=self.settings, bytes_per_second=900)
            return await site.restore(
                topics={"t": name}, time_ms=time_ms, all_records=all_records, options=options
            )

        done = await restore("t", {})
        notices, differences = " ".join(done.notices), " ".join(done.differences)
        count = sum(time_ms is None or each <= time_ms for each in self.times)
        await self.check_records(count, "", may_compact=self.was_compacted or POLICY in notices)
        assert "behind" not in differences, "restored records are said to be missing"
        has_switched = self.is_compacted > self.was_compacted and time_ms not in self.times
        is_named = POLICY in (differences if all_records else notices)
        assert is_named == has_switched, "a switch to compaction, and only that, must be named"
        # With --all-records, one expired record lifts the limit. Compaction may shrink a log first.
        exact = LIMITS[:1] if self.was_compacted or self.is_compacted else LIMITS
        for key in [key for key in exact if f"{key} is -1" in differences and not all_records]:
            value = done.plan.points.base.description.topics[0].effective[key]
            # From arrival, a shortened retention is lifted too, although it only deletes later.
            basis = {"retention.basis": "timestamp"} if self.is_shortened else {}
            await restore(key, dict.fromkeys(LIMITS, "-1") | {key: value} | basis)
            await site.sleep(3 * SECOND_US)
            if not (await bounds(site.new, key))[0]:
                # Unless compaction has removed the expired records first.
                assert (await visible(site.new, key))[0].offset, f"{key} deletes nothing"

    async def promote(self):
        """A mirror compacts as its source does, long before the promotion."""
        site, has_source = self.site, self.random.random() < 0.5
        await self.mistake()
        await site.process().mirror().cycle()
        promotion = Promotion(site.old if has_source else None, site.new, lambda name: True)
        outcome = await promotion.run(0, force=True)
        said = " ".join(text for text in outcome.notices if "may delete records at once" in text)
        await self.check_records(18, said, may_compact=self.is_compacted)
        assert not said or self.is_compacted or (await bounds(site.new, "t"))[0]


@pytest.mark.sim
@pytest.mark.parametrize("seed", first(16, dict.fromkeys([45, 113, 145, 170, *range(400)])))
def test_records_stay_or_the_setting_is_named(seed):
    with quiet_logs():
        site = Site(seed, settings=TIERING)
        accident = Accident(site, seed)
        site.run(accident.happen())
        site.run(accident.restore() if seed % 4 else accident.promote())
