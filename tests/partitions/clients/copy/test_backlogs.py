"""A mirror or backup that follows its source keeps other topics current during a large copy."""

import pytest

from partitions.clients.copy import copier
from partitions.clients.copy.backup import (
    cutting,
    holdings,
    layout,
    planned_findings,
    points,
    pruning,
    verification,
)
from partitions.clients.copy.backup.writer import BackupWriter
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.model import OffsetSpan
from partitions.clients.kafka import TopicPartition, offsets, topics
from partitions.testing.reading import bounds, visible
from tests.kits.clients.copies import SECOND_US, committed, mutate, tell, values

BOTH = pytest.mark.parametrize("kind", ["backup", "mirror"])


class Follower:
    """Copies about one record of the topic `large` in a second."""

    def __init__(self, site, kind, **options):
        self.site, self.process, self.cycles = site, site.process(), []
        self.copier = getattr(self.process, kind)(rate=1024, **options)
        site.source.spawn(self.copier.follow(1, self.cycles.append))

    async def next_cycle(self):
        count = len(self.cycles)
        while len(self.cycles) == count:
            await self.site.sleep(10_000)
        return self.cycles[-1]

    async def catch_up(self):
        now_ms = self.site.now_ms()
        while (self.copier.progress.current_ms or 0) < now_ms:
            assert (await self.next_cycle()).faults == []
        await self.process.kill()
        assert [fault for done in self.cycles for fault in done.faults] == []


async def fill(site, count, partitions=1):
    for number in range(count):
        await site.write("large", bytes(900), partition=number % partitions)


async def small_beside_large(site, kind, partitions=1, is_first=True, **options):
    await site.topic("large", partitions)
    if not is_first:
        await getattr(site.process(), kind)().cycle()
    await fill(site, 40, partitions)
    if options:
        await site.backup()
    follower = Follower(site, kind, **options)
    await site.sleep(SECOND_US)
    await site.topic("small", 2, {"retention.ms": "15000", "segment.ms": "1000"})
    sent = [b"%d" % number for number in range(25)]
    for value in sent:
        for number in (0, 1):
            await site.write("small", value, partition=number)
        await site.sleep(SECOND_US)
    assert follower.copier.progress.current_ms is None
    assert (await bounds(site.old, "small"))[0] > 0
    if options:
        assert (await site.restore(topics={"large": "whole"})).differences == []
    await follower.catch_up()
    assert [text for done in follower.cycles for text in done.notices] == []
    if kind == "backup":
        verified = await verification.verify(site.process().repository)
        assert verified.faults + verified.differences == []
        await site.restore(all_records=True)
        assert [await values(site.new, "small", number) for number in (0, 1)] == [sent] * 2
    assert {at.first for at in follower.copier.positions.values()} == {0}
    for number in range(partitions):
        assert await visible(site.new, "large", number) == await visible(site.old, "large", number)


@BOTH
@pytest.mark.parametrize(
    "partitions, is_first", [(1, True), (4, True), (40, True), (1, False), (40, False)]
)
def test_a_large_copy_starves_no_other_topic(kind, partitions, is_first):
    tell(small_beside_large, kind, partitions, is_first)


async def full_backup(site):
    await small_beside_large(site, "backup", is_full=True)


def test_a_full_backup_starves_no_topic_and_makes_no_worse_point():
    tell(full_backup)


async def small_behind_many_large(site):
    for name in [f"large{number}" for number in range(10)]:
        await site.topic(name)
        for _ in range(4):
            await site.write(name, bytes(1100))
    await site.topic("small")
    await site.write("small", b"v")
    await Follower(site, "mirror").next_cycle()
    assert await values(site.new, "small") == [b"v"] and (await bounds(site.new, "large0"))[1] < 4


def test_each_topic_is_read_in_each_cycle():
    tell(small_behind_many_large)


async def groups_beside_large(site):
    await site.topic("large")
    await fill(site, 20)
    await offsets.commit(site.old, "g", {TopicPartition("large", 0): 20})
    follower = Follower(site, "mirror")
    await follower.next_cycle()
    (offset,) = (await committed(site.new, "g")).values()
    assert offset <= (await bounds(site.new, "large"))[1] < 20
    await follower.catch_up()
    assert await committed(site.new, "g") == await committed(site.old, "g")


def test_a_group_is_not_ahead_of_a_postponed_partition():
    tell(groups_beside_large)


async def incomplete_point(site):
    await site.topic("large")
    await site.topic("small")
    await site.write("small", b"v")
    await site.backup()
    await fill(site, 20)
    time_ms = site.now_ms()
    follower = Follower(site, "backup")
    await follower.next_cycle()
    await follower.process.kill()
    assert (await site.restore(topics={"small": None})).differences == []
    for name, choice in ("newest", {}), ("between", {"time_ms": time_ms}):
        differences = (await site.restore(topics={"large": name}, **choice)).differences
        end = (await bounds(site.new, name))[1]
        text = f"large-0: offsets from {end} on are not copied yet"
        assert differences == [f"the backup is behind in {text}"]
    assert (await verification.verify(site.process().repository)).differences == [text]


def test_a_recovery_point_names_what_was_postponed():
    tell(incomplete_point)


async def two_incomplete_points(site):
    """Return a time between them."""
    await fill(site, 30)
    follower = Follower(site, "backup")
    time_ms = (await follower.next_cycle()).description.taken_ms + 1
    await follower.next_cycle()
    await follower.process.kill()
    return time_ms


def test_a_restore_between_incomplete_points_names_only_what_it_lacks():
    async def story(site):
        await site.topic("large")
        (text,) = (await site.restore(time_ms=await two_incomplete_points(site))).differences
        assert f"from {(await bounds(site.new, 'large'))[1]} on" in text

    tell(story)


async def pruned_while_incomplete(site):
    await site.topic("large")
    await site.backup()
    await site.write("large", b"v")
    await site.backup()
    time_ms = layout.time_of(site.keys(layout.POINTS)[-1])
    await site.old.delete_records("large", 0, 1)
    await two_incomplete_points(site)
    pruned = await pruning.prune(site.process().repository, before_ms=None)
    assert (pruned.points, pruned.kept_points, len(pruned.notices)) == (1, 3, 1)
    await site.restore(time_ms=time_ms)
    assert await values(site.new, "large") == [b"v"]
    await site.backup()
    assert (await pruning.prune(site.process().repository, before_ms=None)).kept_points == 1


def test_a_prune_keeps_the_last_complete_point_of_a_topic():
    tell(pruned_while_incomplete)


def test_a_prune_does_not_wait_for_a_first_copy():
    async def story(site):
        await site.backup()
        await site.topic("large")
        await two_incomplete_points(site)
        assert (await pruning.prune(site.process().repository, before_ms=None)).kept_points == 1

    tell(story)


async def restored_bounds(site, name, partitions=1, **choice):
    done = await site.restore(topics={"large": name}, **choice)
    return [await bounds(site.new, name, n) for n in range(partitions)], done.differences


async def time_before_partial_points(site, is_first):
    """Records that arrive after the next point are too late, although their timestamps are old."""
    await site.topic("large")
    if not is_first:
        await site.backup()
    await fill(site, 20)
    await offsets.commit(site.old, "g", {TopicPartition("large", 0): 20})
    time_ms = site.now_ms() - 1
    follower = Follower(site, "backup")
    listed_ms = (await follower.next_cycle()).description.taken_ms
    (copied,) = [at.offset for at in follower.copier.positions.values()]
    await site.write("large", b"late", at_ms=time_ms)
    await follower.catch_up()
    assert await restored_bounds(site, "all", time_ms=time_ms) == ([(0, 20)], [])
    assert (await restored_bounds(site, "part", time_ms=listed_ms))[0] == [(0, copied)]
    assert (await committed(site.new, "g"))["part", 0] == copied < 20


@pytest.mark.parametrize("is_first", [True, False])
def test_only_a_listed_time_stops_at_a_partial_point(is_first):
    tell(time_before_partial_points, is_first)


def test_a_topic_may_grow_before_its_backlog_is_copied():
    async def story(site):
        await site.topic("large")
        await site.backup()
        await fill(site, 20)
        time_ms = site.now_ms()
        follower = Follower(site, "backup")
        await follower.next_cycle()
        await topics.grow(site.old, "large", 2)
        await follower.catch_up()
        done = await site.restore(time_ms=time_ms)
        (topic,) = done.description.topics
        assert topic.partitions == [OffsetSpan(0, 20)] and done.differences == []

    tell(story)


def test_findings_have_the_order_of_the_partitions_whichever_is_listed_first():
    async def story(site):
        await site.topic("large", 2)
        await fill(site, 40, 2)
        follower = Follower(site, "backup")
        await follower.next_cycle()
        await follower.process.kill()
        process = site.process()
        segments = process.repository.segments

        async def slow_for_the_first(folder):
            if "/0_" in folder:
                await site.sleep(SECOND_US)
            return await segments(folder)

        process.repository.segments = slow_for_the_first
        done = await process.restore()
        assert [each.facts["partition"] for each in done.findings] == [0, 1]

    tell(story)


async def replaced_while_partial(site, is_recreated):
    await site.topic("large")
    time_ms = await two_incomplete_points(site)
    before, _ = await restored_bounds(site, "before", time_ms=time_ms)
    if is_recreated:
        await topics.delete(site.old, "large")
        await site.topic("large")
        await fill(site, 30)
    await site.backup(is_full=True)
    after, differences = await restored_bounds(site, "after", time_ms=time_ms)
    assert after == before and len(differences) == 1


@pytest.mark.parametrize("is_recreated", [True, False])
def test_a_restore_stays_within_one_topic_id_and_generation(is_recreated):
    tell(replaced_while_partial, is_recreated)


async def hidden_by_partial_points(site, partitions=1, start=0, more=0):
    """Another writer completes a point that the follower never builds on."""
    await site.topic("large", partitions)
    await fill(site, 120, partitions)
    follower = Follower(site, "backup")
    await follower.next_cycle()
    await site.backup(rate=10_000)
    for number in range(partitions):
        await site.old.delete_records("large", number, start)
    await fill(site, more)
    for _ in range(2):
        await follower.next_cycle()
    await follower.process.kill()
    assert (await verification.verify(site.process().repository)).differences
    for name in ("newest", "pruned"):
        found, differences = await restored_bounds(site, name, partitions)
        assert found == [(start, 120 // partitions)] * partitions and len(differences) == more
        await pruning.prune(site.process().repository, before_ms=None)


@pytest.mark.parametrize("case", [(1, 0, 0), (1, 3, 0), (1, 0, 1), (40, 0, 0)], ids=str)
def test_partial_points_hide_no_records_of_another_writer(case):
    tell(hidden_by_partial_points, *case)


async def trimmed_while_postponed(site):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(copier, "READ_PARTITIONS", 1)
        await hidden_by_partial_points(site, 24, start=3)


def test_another_writer_revives_no_trimmed_record():
    tell(trimmed_while_postponed)


async def pruned_after_a_deletion(site):
    await hidden_by_partial_points(site)
    await topics.delete(site.old, "large")
    await site.backup()
    await pruning.prune(site.process().repository, before_ms=None, keep=2)
    assert await restored_bounds(site, "deleted") == ([(0, 120)], [])


def test_a_prune_keeps_what_the_restore_of_a_kept_point_reads():
    tell(pruned_after_a_deletion)


async def overtaken_between_cycles(site, kind, is_first):
    await site.topic("large")
    if not is_first:
        await getattr(site.process(), kind)().cycle()
    await fill(site, 30)
    for _ in range(2):
        follower = Follower(site, kind)
        await follower.next_cycle()
        await follower.process.kill()
    await site.old.delete_records("large", 0, 25)
    done = await getattr(site.process(), kind)().cycle()
    assert (len(done.notices), len(done.faults)) == (is_first, not is_first)


@BOTH
@pytest.mark.parametrize("is_first", [True, False])
def test_a_first_copy_outlasts_cycles_and_restarts(kind, is_first):
    tell(overtaken_between_cycles, kind, is_first)


async def overtaken_in_each_cycle(site):
    await site.topic("large")
    await fill(site, 80)
    follower = Follower(site, "mirror")
    for _ in range(copier.SKIPS_MAX + 1):
        assert (await follower.next_cycle()).faults == []
        await site.old.delete_records("large", 0, (await bounds(site.new, "large"))[1] + 1)
    assert [fault.kind for fault in (await follower.next_cycle()).faults] == ["overtaken"]


def test_the_skips_of_a_first_copy_are_counted_across_cycles():
    tell(overtaken_in_each_cycle)


def test_a_cycle_with_many_small_partitions_runs_to_its_end(monkeypatch):
    async def story(site):
        await site.topic("wide", 40)
        await site.backup()
        for number in range(40):
            await site.write("wide", bytes(100), partition=number)
        writer, cycles = site.process().backup(rate=3000), []
        write = writer.target.write

        async def slow_write(*arguments):
            await site.sleep(SECOND_US)
            return await write(*arguments)

        writer.target.write = slow_write
        site.source.spawn(writer.follow(1, cycles.append))
        while not cycles:
            await site.sleep(SECOND_US)
        key = site.keys(layout.POINTS)[1]
        assert layout.decode_point(key, site.bucket.objects[key]).faults == []

    monkeypatch.setattr(copier, "READ_PARTITIONS", 1)
    tell(story)


MUTANTS = [
    (holdings._extend_from_later, "not own.is_bounded", "True", (time_before_partial_points, True)),
    (
        cutting.choose_records,
        "not points.is_exact",
        "True",
        (time_before_partial_points, False),
    ),
    (
        holdings.extend_from_earlier,
        "max(own.start, other.start)",
        "other.start",
        (hidden_by_partial_points, 1, 3),
    ),
    (Copier._postpone, "task.start <=", "0 <=", (trimmed_while_postponed,)),
    (pruning._Prune._with_suppliers, "return lowest", "return index", (pruned_after_a_deletion,)),
    (Copier.follow, "max(interval_s, COPY_S)", "inf", (small_beside_large, "mirror")),
    (Copier._postpone, "is_served and", "", (small_behind_many_large,)),
    (Copier._advance_time, "task.reading.offset < span.end", "False", (groups_beside_large,)),
    (Copier._cycle, "self.positions, lacking", "self.positions, []", (incomplete_point,)),
    (Copier._tasks, "begun.skips", "0", (overtaken_in_each_cycle,)),
    (planned_findings._of_partition, "held.is_partial", "False", (incomplete_point,)),
    (pruning._Prune._with_complete_points, "at < index", "False", (pruned_while_incomplete,)),
    (BackupWriter._may_finish, ">= saved[p].offset", ">= 0", (full_backup,)),
    (
        points.first_ends_of,
        "< span.end",
        "<= span.end",
        (overtaken_between_cycles, "backup", False),
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, story", MUTANTS, ids=[each[1] for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, story, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        tell(*story)
