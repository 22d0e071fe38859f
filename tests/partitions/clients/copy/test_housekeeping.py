"""A source's housekeeping is no loss. Each rule is tried beside a real loss that resembles it."""

from functools import partial

import pytest

from metadata.input.dates import iso
from partitions.clients.copy import batches, copier
from partitions.clients.copy.backup import expiry, history, verification
from partitions.clients.copy.backup.loss_warnings import Accidents
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.backup.resuming import BackupResumer
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.mirror.expiry import expiring_early
from partitions.clients.copy.mirror.following import Mirror, MirrorTarget
from partitions.clients.copy.mirror.opening import Opening
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import status
from partitions.clients.copy.model import CopyFaultKind, CopyRefused
from partitions.clients.copy.retention import FirstSegment
from partitions.clients.kafka import TopicPartition, offsets, topics
from partitions.protocol.records import Record
from partitions.testing.reading import bounds, latest, visible
from partitions.testing.transactions import SimCommitter
from tests.kits.clients import copies
from tests.kits.clients.copies import COMPACTED, SECOND_US, compact, mutate, snapshot, values
from tests.kits.clients.copy_stories import settings_of
from tests.partitions.clients.copy.cycles import cycles_of
from tests.partitions.clients.copy.pair import everything

T0 = TopicPartition("t", 0)
HOUR_MS = 3_600_000
BOTH = pytest.mark.parametrize("kind", ["backup", "mirror"])
tell = partial(copies.tell, settings=copies.BY_TIMESTAMPS)


def kinds(done):
    return [fault.kind for fault in done.faults]


# --- retention at a restore


async def old_topic(site, settings, is_lifted, is_nightly=False, **choice):
    """The topic keeps records for 10 hours. Its first record is older, its second expires 5 s after
    the backup, and its third is new."""
    await site.topic("t", 1, {"retention.ms": str(10 * HOUR_MS)} | settings)
    now_ms = site.now_ms()
    for age_ms in (11 * HOUR_MS, 10 * HOUR_MS - 5000, 0):
        await site.write("t", bytes(400), at_ms=now_ms - age_ms)
        if is_nightly or not age_ms:
            await site.backup()
    assert await bounds(site.old, "t") == (0, 3)
    assert (await site.restore(topics={"t": "fresh"})).differences == []
    assert (await settings_of(site.new, "fresh"))["retention.ms"] == str(10 * HOUR_MS)
    await site.sleep(6 * SECOND_US)
    differences = (await site.restore(**choice)).differences
    drill = f"can keep the value with `--topic t --config retention.ms={10 * HOUR_MS}`"
    assert [drill in each for each in differences] == [True] * is_lifted
    own = RestoreOptions(settings={"retention.ms": str(10 * HOUR_MS)})
    kept = await site.restore(topics={"t": "kept"}, options=own)
    await site.sleep(3 * SECOND_US)
    assert await bounds(site.new, "t") == (0, 3)
    has_lost = await bounds(site.new, "kept") != (0, 3)
    assert kept.differences == [] and bool(kept.notices) == has_lost
    assert has_lost == is_lifted or choice


BY_TIME, BY_SIZE = {"segment.ms": str(2 * HOUR_MS)}, {"segment.bytes": "1024"}


@pytest.mark.parametrize("is_nightly", [False, True])
@pytest.mark.parametrize(("settings", "is_lifted"), [({}, False), (BY_TIME, True), (BY_SIZE, True)])
def test_retention_is_lifted_only_if_it_would_delete_a_segment(settings, is_lifted, is_nightly):
    tell(old_topic, settings, is_lifted, is_nightly)


def test_all_records_lift_retention_for_any_old_record():
    tell(lambda site: old_topic(site, {}, True, all_records=True))


async def mistaken_setting(site, right, wrong):
    """Several recovery points have the mistake before the source's retention acts on it."""
    await site.check_retention_every(HOUR_MS)
    for _ in range(3):
        await site.backup()
    await site.topic("t", 1, right)
    await site.write("t", Record(key=b"k", value=b"v"), at_ms=site.now_ms() - 3 * HOUR_MS)
    await site.backup()
    await site.configure("t", wrong)
    for _ in range(5):
        last_ms = (await site.backup()).description.taken_ms
    await site.check_retention_every(1000)
    assert await values(site.old, "t") == []
    await site.backup()
    with pytest.raises(CopyRefused, match=f"t was emptied.*--time {iso(last_ms)}"):
        await site.restore()
    (difference,) = (await site.restore(time_ms=last_ms)).differences
    await site.check_retention_every(1000, site.new)
    assert "is -1, because" in difference and await values(site.new, "t") == [b"v"]


AN_HOUR = {"retention.ms": str(HOUR_MS)}


@pytest.mark.parametrize(
    "right, wrong",
    [
        ({}, AN_HOUR),
        ({"retention.ms": "-1"}, AN_HOUR),
        (AN_HOUR | {"cleanup.policy": "compact"}, {"cleanup.policy": "delete"}),
        ({}, {"retention.bytes": "0"}),
    ],
)
def test_a_restore_does_not_repeat_a_mistaken_retention(right, wrong):
    tell(mistaken_setting, right, wrong)


async def transactions(site, ages_h, settings=(), after_each=None):
    await site.topic("t", 1, dict(settings))
    producer = site.source.transactional_producer("p")
    await producer.start()
    for age_h in ages_h:
        await site.transact(producer, "t", b"v", at_ms=site.now_ms() - age_h * HOUR_MS)
        if after_each:
            await after_each()
    await site.configure("t", AN_HOUR)


async def segment_filled_by_markers(site, count, is_lifted):
    await transactions(site, [2] * count + [0], BY_SIZE, site.backup)
    await site.backup()
    assert len((await site.restore()).differences) == is_lifted
    await site.sleep(3 * SECOND_US)
    assert len(await values(site.new, "t")) == count + 1


@pytest.mark.parametrize("count, is_lifted", [(7, False), (8, True)])
def test_the_gaps_of_markers_count_towards_a_restored_segment(count, is_lifted):
    tell(segment_filled_by_markers, count, is_lifted)


async def limited_size(site, bytes_max, is_lifted):
    """Each of the three records has a segment of its own, far below `segment.bytes`."""
    await site.check_retention_every(HOUR_MS)
    limit = {"retention.bytes": str(bytes_max)}
    await site.topic("t", 1, BY_TIME | limit)
    for age_h in (6, 3, 0):
        await site.write("t", bytes(430), at_ms=site.now_ms() - age_h * HOUR_MS)
    await site.backup()
    assert len((await site.restore()).differences) == is_lifted
    await site.restore(topics={"t": "kept"}, options=RestoreOptions(settings=limit))
    await site.check_retention_every(1000, site.new)
    assert [await bounds(site.new, name) for name in ("t", "kept")] == [(0, 3), (is_lifted, 3)]


@pytest.mark.parametrize("bytes_max, is_lifted", [(1000, True), (1001, False)])
def test_a_size_limit_is_lifted_only_if_it_would_delete_a_segment(bytes_max, is_lifted):
    tell(limited_size, bytes_max, is_lifted)


async def cut_before_a_young_record(site):
    await site.topic("t", 1, {"retention.ms": "20000"})
    await site.write("t", b"a")
    time_ms = (await site.backup()).description.taken_ms + 1000
    await site.write("t", b"b")
    await site.sleep(10 * SECOND_US)
    await site.write("t", b"too late")
    await site.backup()
    await site.sleep(12 * SECOND_US)
    assert len((await site.restore(time_ms=time_ms)).differences) == 1


def test_records_after_the_restored_time_keep_no_segment_alive():
    tell(cut_before_a_young_record)


async def rolled_for_compaction(site, ages_h, lag_h, is_nightly):
    await site.check_retention_every(HOUR_MS)
    own = {"cleanup.policy": "compact,delete", "max.compaction.lag.ms": str(lag_h * HOUR_MS)}
    await site.topic("t", 1, own | {"retention.ms": str(10 * HOUR_MS)})
    for age_h in ages_h:
        await site.write("t", Record(key=b"%d" % age_h), at_ms=site.now_ms() - age_h * HOUR_MS)
        if is_nightly:
            await site.backup()
    await site.backup()
    assert len((await site.restore()).differences) == (is_nightly or ages_h[0] - ages_h[1] > lag_h)


@pytest.mark.parametrize("case", [([11, 9], 1, False), ([11, 9], 5, False), ([11, 9], 5, True)])
def test_the_compaction_lag_rolls_by_timestamps_and_between_writes_by_the_clock(case):
    tell(rolled_for_compaction, *case)


def test_a_restore_does_not_repeat_a_mistaken_compaction(monkeypatch):
    async def story(site):
        for _ in range(3):
            await site.backup()
        for name, own in ("t", AN_HOUR), ("table", COMPACTED):
            await site.topic(name, 1, own)
            await site.write(name, Record(key=b"k", value=b"v"))
        when = iso((await site.backup()).description.taken_ms)
        await site.configure("t", COMPACTED)
        for _ in range(5):
            await site.backup()

        async def restore(topic, name, given, all_records=True):
            options = RestoreOptions(settings=given)
            done = await site.restore(
                topics={topic: name}, all_records=all_records, options=options
            )
            own = await settings_of(site.new, name)
            keys = "cleanup.policy", "retention.ms", "retention.bytes"
            return [own.get(key) for key in keys], done.differences, done.notices

        own, (difference,), _ = await restore("t", "all", {})
        assert own == ["delete", "-1", "-1"] and difference.endswith(
            "`quorate topic alter all --config cleanup.policy=compact "
            f"--config retention.ms={HOUR_MS} --config retention.bytes=-1`"
        )
        own, differences, (notice,) = await restore("t", "plain", {}, all_records=False)
        assert (own[0], differences) == ("compact", []) and f"--time {when}" in notice
        assert (await restore("t", "limited", AN_HOUR))[0] == ["delete", str(HOUR_MS), "-1"]
        for topic, given in ("t", COMPACTED), ("table", {}):
            own, differences, notices = await restore(topic, topic, given)
            assert (own[0], differences, notices) == ("compact", [], [])

    monkeypatch.setattr(history, "SAMPLES", 1)
    tell(story)


# --- retention at a promotion


async def promote(site, has_source=True):
    """Return whether the retention is lifted, after the target's retention has run."""
    promotion = Promotion(site.old if has_source else None, site.new, everything)
    outcome = await promotion.run(0, force=not has_source)
    assert outcome.is_open and bool(outcome.obstacles) != has_source
    await site.check_retention_every(1000, site.new)
    is_lifted = (await settings_of(site.new, "t"))["retention.ms"] == "-1"
    back = f"quorate topic alter t --config retention.ms={HOUR_MS}"
    assert sum(back in text for text in outcome.notices) == is_lifted
    return is_lifted


async def promoted_transactions(site, ages_h, settings, is_lifted, has_source=True, start=0):
    await transactions(site, ages_h, settings)
    mirror = site.process().mirror()
    await mirror.cycle()
    await site.old.delete_records("t", 0, start)
    await mirror.cycle()
    assert await promote(site, has_source) == is_lifted
    kept = [b"v"] * (len(ages_h) - start // 2)
    assert await values(site.new, "t") == await values(site.old, "t") == kept


@pytest.mark.parametrize("has_source", [True, False])
@pytest.mark.parametrize(
    "ages_h, settings, start, is_lifted",
    [
        ([2, 2], {}, 0, True),
        ([0, 2], {}, 0, False),
        ([2, 0], {}, 0, False),
        ([2] * 8 + [0], BY_SIZE, 0, True),
        ([2] * 8 + [0], BY_SIZE, 8, True),
    ],
)
def test_a_promotion_keeps_what_markers_keep(ages_h, settings, start, is_lifted, has_source):
    tell(promoted_transactions, ages_h, settings, is_lifted, has_source, start)


async def overdue_segment(site, has_source):
    await site.check_retention_every(HOUR_MS)
    await site.topic("t", 1, AN_HOUR | BY_TIME)
    for age_h in (3, 0):
        await site.write("t", b"v", at_ms=site.now_ms() - age_h * HOUR_MS)
    await site.process().mirror().cycle()
    assert await promote(site, has_source) != has_source
    assert [await bounds(each, "t") for each in (site.old, site.new)] == [(0, 2), (has_source, 2)]


@pytest.mark.parametrize("has_source", [True, False])
def test_a_promotion_lifts_nothing_if_it_sees_that_the_source_would_delete_too(has_source):
    tell(overdue_segment, has_source)


async def retention_of_the_target(site, has_source):
    await transactions(site, [2])
    await site.process().mirror().cycle()
    await site.configure("t", {"retention.ms": "60000"}, site.new)
    assert not await promote(site, has_source)
    assert await values(site.new, "t") == []


@pytest.mark.parametrize("has_source", [True, False])
def test_a_promotion_keeps_a_retention_that_was_set_in_the_target(has_source):
    tell(retention_of_the_target, has_source)


def test_a_promotion_names_a_purge_once_and_a_group_beyond_the_end():
    async def story(site):
        await site.topic("t")
        await site.write("t", b"0")
        await site.process().mirror().cycle()
        await site.write("t", b"1")
        await offsets.commit(site.old, "g", {T0: 9})
        await site.old.delete_records("t", 0, 2)
        outcome = await Promotion(site.old, site.new, everything).run(0)
        assert outcome.obstacles == [] and outcome.notices == (
            "t-0: the source has purged offset 1, consumed but not copied",
            "group g has offset 2 in t-0, and 9 in the source, which is beyond the partition's end",
        )

    tell(story)


# --- compaction


async def cycle_after_compaction(site, copy):
    """The source compacts the last record away after the cycle has noted its end."""
    begin = copy.target.begin

    async def compact_first(*arguments):
        copy.target.begin = begin
        await compact(site, b"hot")
        return await begin(*arguments)

    copy.target.begin = compact_first
    assert (await copy.cycle()).faults == []
    assert [(at.offset, at.last_batch) for at in copy.positions.values()] == [(2, None)]


async def gap_at_the_end(site, kind):
    await site.topic("t", 1, COMPACTED)
    await site.write("t", Record(key=b"cold", value=b"1"))
    await snapshot(site)  # The restart begins a new leader epoch.
    await site.write("t", Record(key=b"hot", value=b"1"))
    copy = getattr(site.process(), kind)()
    await cycle_after_compaction(site, copy)
    assert (await copy.cycle()).faults == []
    if kind == "backup":
        await site.restore()
    assert latest(await visible(site.new, "t")) == latest(await visible(site.old, "t"))


@BOTH
def test_a_compacted_gap_is_no_truncation(kind):
    tell(gap_at_the_end, kind)


async def truncated_after_a_gap(site, kind):
    """As after an unclean election in Kafka, the connection does not show that the log is new."""
    await site.topic("t", 1, COMPACTED)
    rewind = await snapshot(site)
    await site.write("t", Record(key=b"lost", value=b"1"))
    await site.write("t", Record(key=b"hot", value=b"1"))
    copy = getattr(site.process(), kind)()
    await cycle_after_compaction(site, copy)
    await rewind()
    for key in (b"a", b"b", b"c"):
        await site.write("t", Record(key=key, value=b"1"))
    source = copy._source
    connection = await source.client.connect(site.source.bootstrap[0])
    source._checked = {at: (connection, *rest) for at, (_, *rest) in source._checked.items()}
    assert kinds(await copy.cycle()) == [CopyFaultKind.TRUNCATED]


@BOTH
def test_a_truncation_after_a_compacted_gap_is_found(kind):
    tell(truncated_after_a_gap, kind)


# --- purges


async def purge_in_a_transaction(site, kind, commits):
    """The copier asks for the group's offset while the transaction that commits it is undecided."""
    await site.topic("t")
    await site.write("t", b"0")
    await offsets.commit(site.old, "streams", {T0: 1})
    copy = cycles_of(site, kind, True)
    await copy()
    await site.write("t", b"1", b"2")
    producer = site.source.transactional_producer("streams")
    await producer.start()
    await producer.commit_offsets(SimCommitter("streams"), {T0: 3})
    await site.old.delete_records("t", 0, 3)

    async def end():
        await site.sleep(2 * SECOND_US)
        await producer.end(commits=commits)

    if commits is not None:
        site.source.spawn(end())
    done = await copy()
    assert (kinds(done), len(done.notices)) == (([], 1) if commits else (["overtaken"], 0))


@BOTH
@pytest.mark.parametrize("commits", [True, False, None])
def test_a_purge_is_judged_by_stable_offsets(kind, commits):
    tell(purge_in_a_transaction, kind, commits)


async def losses_in_two_partitions(site):
    await site.topic("t", 2)
    mirror = site.process().mirror()
    for is_lost in (False, True):
        for number in (0, 1):
            await site.write("t", b"v", partition=number)
            await site.old.delete_records("t", number, 2 * is_lost)
        await mirror.cycle()
    found = await status(site.new, site.old, everything)
    assert [each.state for each in found.partitions] == ["stopped"] * 2
    assert found.comparison.differences == [
        f"t-{n}: the source has deleted offset 1 before they were copied" for n in (0, 1)
    ]
    assert len((await status(site.new, None, everything)).comparison.differences) == 1


def test_the_status_names_each_loss_once():
    tell(losses_in_two_partitions)


# --- first copies


async def slow_copy(site, kind, trims, **options):
    """Run a cycle that reads one record at a time. Whenever it has read, the source deletes the
    next record too, `trims` times."""
    process = site.process()
    if kind == "backup":
        copy = process.backup(rate=1024, **options)
    else:
        clients = process.client(site.source), process.client(site.target)
        copy = Mirror(*clients, bytes_per_second=1024)
    read, left = copy._source.read, [trims]

    async def trimming(wanted, bytes_max):
        for at, _ in wanted.values():
            if left[0] and at.offset > at.first:
                left[0] -= 1
                await site.old.delete_records("t", 0, at.offset + 1)
        return await read(wanted, bytes_max)

    copy._source.read = trimming
    return await copy.cycle()


async def fill(site, count=30):
    for _ in range(count):
        await site.write("t", bytes(900))


async def overtaken_first_copy(site, kind, trims):
    await site.topic("t")
    await fill(site)
    done = await slow_copy(site, kind, trims)
    assert kinds(done) == ["overtaken"] * (trims > copier.SKIPS_MAX)
    assert len(done.notices) == min(trims, copier.SKIPS_MAX)
    assert done.notices[0].startswith("t-0: the source has deleted offset 1 before they were")
    if done.faults:
        return
    if kind == "backup":
        verified = await verification.verify(site.process().repository)
        assert verified.faults + verified.differences + (await site.restore()).differences == []
    else:
        outcome = await Promotion(site.old, site.new, everything).run(0)
        assert outcome.is_open and done.notices[0] in outcome.notices
    assert await visible(site.new, "t") == await visible(site.old, "t")


@BOTH
@pytest.mark.parametrize("trims", [1, copier.SKIPS_MAX, copier.SKIPS_MAX + 1])
def test_a_first_copy_skips_ahead_a_few_times(kind, trims):
    tell(overtaken_first_copy, kind, trims)


async def overtaken_later_copy(site, kind, saved, **options):
    await site.topic("t")
    await fill(site, saved)
    await cycles_of(site, kind, False)()
    await fill(site, 6)
    done = await slow_copy(site, kind, 1, **options)
    assert (kinds(done), done.notices) == (["overtaken"], [])


@BOTH
@pytest.mark.parametrize("saved", [0, 1])
def test_a_partition_that_has_caught_up_is_no_first_copy(kind, saved):
    tell(overtaken_later_copy, kind, saved)


async def overtaken_while_empty(site, kind, start):
    await site.topic("t")
    await fill(site, start)
    await site.old.delete_records("t", 0, start)
    await cycles_of(site, kind, False)()
    await fill(site, 3)
    await site.old.delete_records("t", 0, start + 2)
    if kind == "mirror":
        assert (await status(site.new, site.old, everything)).comparison.texts("different")
    assert kinds(await cycles_of(site, kind, False)()) == ["overtaken"]


@BOTH
@pytest.mark.parametrize("start", [0, 2])
def test_an_empty_partition_has_caught_up_whatever_its_offset(kind, start):
    tell(overtaken_while_empty, kind, start)


def test_a_full_backup_is_no_first_copy():
    tell(lambda site: overtaken_later_copy(site, "backup", 1, is_full=True))


async def interrupted_first_copy(site):
    await site.topic("t")
    await fill(site, 6)
    for _ in range(2):  # A copy that was deleted is a first copy again.
        process = site.process()
        clients = process.client(site.source), process.client(site.target)
        site.source.spawn(Mirror(*clients, bytes_per_second=1024).cycle())
        await site.sleep(2 * SECOND_US)
        await process.kill()
        end = (await bounds(site.new, "t"))[1]
        await site.old.delete_records("t", 0, end + 1)
        found = (await status(site.new, site.old, everything)).comparison
        assert end and [each.verdict for each in found.items if each.text][-1:] == ["behind"]
        assert not found.texts("different")
        done = await site.process().mirror().cycle()
        assert done.faults == [] and f"offset {end} " in done.notices[0]
        assert await values(site.new, "t") == await values(site.old, "t")
        await fill(site, 8)
        await site.old.delete_records("t", 0, (await bounds(site.new, "t"))[1] + 1)
        found = (await status(site.new, site.old, everything)).comparison
        assert "different" in [each.verdict for each in found.items]
        await topics.delete(site.new, "t")


def test_a_restarted_mirror_knows_its_first_copies():
    tell(interrupted_first_copy)


MUTANTS = [
    (expiry._add, "segment.rolls_when_idle", "False", (rolled_for_compaction, [11, 9], 5, True)),
    (FirstSegment.rolls, "self.size + size", "size", (old_topic, BY_SIZE, True)),
    (FirstSegment.rolls, "self._first_ms", "-1", (old_topic, BY_TIME, True)),
    (expiry._add, "or is_cut", "", (cut_before_a_young_record,)),
    (expiry._expires, "(False, True)", "(False,)", (segment_filled_by_markers, 8, True)),
    (Accidents._as_of, "while low < high", "while False", (mistaken_setting, {}, AN_HOUR)),
    (expiring_early, "here[at] <= there[at]", "True", (promoted_transactions, [2], {}, True)),
    (expiring_early, " or is_alike", "", (overdue_segment, True)),
    (Opening._lift_retention, "not journal", "True", (retention_of_the_target, True)),
    (
        MirrorTarget._record_first_ends,
        "not self.is_first_copy(each, 0)",
        "False",
        (overtaken_while_empty, "mirror", 0),
    ),
    (batches.chunk_of, "end, -1, None", "end, epoch, None", (gap_at_the_end, "mirror")),
    (ClusterSource.read, "result.epoch >= 0", "True", (truncated_after_a_gap, "mirror")),
    (
        describing.positions_by_name,
        "stable=True",
        "stable=False",
        (purge_in_a_transaction, "mirror", True),
    ),
    (
        copier.Copier._skips_ahead,
        "task.skips += 1",
        "pass",
        (overtaken_first_copy, "mirror", copier.SKIPS_MAX + 1),
    ),
    (BackupResumer._first_ends, "in saved)", "in ())", (overtaken_later_copy, "backup", 1)),
    (
        MirrorTarget._record_first_ends,
        "known.get(key, end)",
        "end",
        (overtaken_later_copy, "mirror", 0),
    ),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, story", MUTANTS, ids=[each[1] for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, story, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        tell(*story)
