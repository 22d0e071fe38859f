"""What create, verify, prune and restore choose and say, on simulated clusters."""

from functools import wraps

import pytest
from msgspec.structs import replace

from bench.backup_history import generate
from metadata.cluster import scram_credentials
from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout, pruning, source, verification
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.groups import GroupWriter
from partitions.clients.copy.model import (
    BackupDamaged,
    CopyFault,
    CopyFaultKind,
    CopyRefused,
    Exists,
)
from partitions.clients.kafka import (
    Client,
    ClientError,
    TopicPartition,
    imports,
    offsets,
    topics,
    users,
)
from partitions.object_stores.seam import ObjectMissing, ObjectStoreDenied
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import imported
from partitions.testing.logs import quiet_logs
from partitions.testing.object_store import Fate
from tests.kits.clients.copies import SECOND_US, Site, secret, values
from tests.kits.growth import lines_run

DAY_MS = 86_400_000
SAVED = [b"0", b"1", b"2"]


@pytest.fixture
def site():
    with quiet_logs():
        site = Site()
        site.run(site.topic("t"))
        site.run(site.write("t", *SAVED))
        yield site


def simulated(test):
    @wraps(test)
    def run(site, **others):
        site.run(test(site, **others))

    return run


async def point(site, clock_error_ms=0, **options):
    """Make a recovery point, and return its time."""
    process = site.process()
    process.clock_error_ms = clock_error_ms
    return (await process.backup(**options).cycle()).description.taken_ms


def times(site):
    return [layout.time_of(key) for key in site.keys(layout.POINTS)]


@pytest.mark.parametrize("error_ms", [0, DAY_MS, -DAY_MS])
@simulated
async def test_the_time_of_a_point_gives_that_point_whatever_the_clocks(site, error_ms):
    event_ms, made = site.now_ms() - 2 * DAY_MS, []
    for own_error_ms in (0, error_ms, 0):
        made.append(await point(site, own_error_ms))
        await site.write("t", b"later", at_ms=event_ms)
    assert times(site) == made
    for number, time_ms in enumerate([*made, None]):
        await site.restore(topics={"t": f"t{number}"}, time_ms=time_ms)
        assert await values(site.new, f"t{number}") == SAVED + [b"later"] * min(number, 2)


@pytest.mark.parametrize("accident", ["deleted", "made anew", "emptied"])
@simulated
async def test_a_restore_of_the_accident_is_refused_or_named(site, accident):
    good = await point(site)
    await (
        site.old.delete_records("t", 0, 3)
        if accident == "emptied"
        else topics.delete(site.old, "t")
    )
    if accident == "made anew":
        await site.topic("t")
    for _ in range(3):
        await point(site)
    with pytest.raises(CopyRefused, match=f"no records.*--time {iso(good)}"):
        await site.restore()
    if accident != "deleted":
        await site.write("t", b"new")
        newest = await point(site)
        restore = await site.restore(topics={"t": "a"})
        text = [*restore.differences, *restore.notices][0]
        assert accident in text and iso(good) in text
        assert len(restore.differences) == (accident == "made anew")
        assert (await site.restore(topics={"t": "b"}, time_ms=newest)).differences == []
    assert (await site.restore(time_ms=good)).differences == []
    assert await values(site.new, "t") == SAVED


@simulated
async def test_a_backup_of_another_topic_in_between_hides_no_accident(site):
    await site.topic("other")
    good = await point(site)
    await point(site, topics=["other"])
    await site.old.delete_records("t", 0, 3)
    for names in ([], ["other"], []):  # The second one must not make it forget the accident.
        await point(site, topics=names)
        if not names:
            with pytest.raises(CopyRefused, match=f"t was emptied.*--time {iso(good)}"):
                await site.restore(topics={"t": None})


@simulated
async def test_a_backup_of_another_topic_in_between_hides_no_missed_tombstone(site):
    await site.topic("other")
    writer = site.process().backup()
    await writer.cycle()
    cycles = writer.target.cycles
    fault = CopyFault(
        kind=CopyFaultKind.TOMBSTONES, topic="t", partition=0, start=0, end=3, text="too slow"
    )
    await cycles.announce(cycles.point.description.cluster_id)
    await cycles.publish(replace(cycles.point, faults=[fault]))
    await point(site, topics=["other"])
    await point(site)
    assert (await site.restore()).differences == [str(fault)]


@simulated
async def test_retention_and_purges_are_no_accidents(site):
    await site.topic("short", 1, {"retention.ms": "2000"})
    await site.write("short", b"a")
    await point(site)
    await offsets.commit(site.old, "g", {TopicPartition("t", 0): 3})
    await site.old.delete_records("t", 0, 3)
    while await values(site.old, "short"):
        await site.sleep(SECOND_US)
    await point(site)
    restore = await site.restore()
    (notice,) = restore.notices
    assert restore.differences == [] and notice.startswith("t was purged of 3 consumed offsets")


@simulated
async def test_a_damaged_point_is_passed_over_on_request(site):
    good = await point(site)
    await point(site)
    site.bucket.objects[site.keys(layout.POINTS)[-1]] = b"cut"
    with pytest.raises(BackupDamaged, match=f"--time {iso(good)}, or with --skip-damaged"):
        await site.restore()
    assert (await site.restore(topics={"t": "a"}, time_ms=good)).differences == []
    assert "is damaged" in (await site.restore(skips_damage=True)).differences[0]
    assert await values(site.new, "t") == await values(site.new, "a") == SAVED


@simulated
async def test_all_records_come_from_all_copies_and_gaps_are_named(site):
    await point(site)
    await site.old.delete_records("t", 0, 2)
    await point(site, is_full=True)
    assert (await site.restore(topics={"t": "a"}, all_records=True)).differences == []
    assert await values(site.new, "a") == SAVED
    await site.write("t", b"missed")
    await site.old.delete_records("t", 0, 4)
    await site.write("t", b"4")
    await point(site)
    restore = await site.restore(all_records=True)
    assert restore.differences == ["t-0: the backup does not have offset 3"]
    assert await values(site.new, "t") == [*SAVED, b"4"]


@simulated
async def test_a_partition_that_was_never_copied_is_named_by_all(site, monkeypatch):
    async def without_leaders(client, topics, settle=None):
        return {}

    writer = site.process().backup()
    with monkeypatch.context() as patched:
        patched.setattr(describing, "_spans", without_leaders)
        created = writer.compare(await writer.cycle())
    for found in (
        created,
        await verification.verify(site.process().repository),
        await site.restore(),
    ):
        assert "t-0" in found.differences[0]


@simulated
async def test_a_restore_reads_back_what_it_has_written(site, monkeypatch):
    async def forget(self, groups):
        pass

    await offsets.commit(site.old, "g", {TopicPartition("t", 0): 1})
    await point(site)
    monkeypatch.setattr(GroupWriter, "write", forget)
    assert "group g has no offset" in (await site.restore()).differences[0]


@pytest.mark.parametrize(
    ("why", "is_difference"),
    [("no passphrase", True), ("cannot export", False), ("as was asked", False)],
)
@simulated
async def test_missing_users_are_a_difference_if_they_were_wanted_and_could_be_saved(
    site, monkeypatch, why, is_difference
):
    async def export(client):
        if why == "cannot export":
            raise ClientError("it is Kafka", code=ErrorCode.UNSUPPORTED_VERSION)
        return [users.Credential("alice", 1, 4096, *[bytes(32)] * 3)]

    async def names(client):
        return ["alice"]

    with monkeypatch.context() as patched:
        patched.setattr(users, "export_credentials", export)
        patched.setattr(describing, "user_names", names)
        writer = site.process().backup(passphrase=None if why == "no passphrase" else "secret")
        assert writer.compare(await writer.cycle()).differences == []
    restore = await site.restore(options=RestoreOptions(without_credentials=why == "as was asked"))
    (text,) = restore.differences + restore.notices
    assert why in text and bool(restore.differences) == is_difference


@simulated
async def test_a_source_that_cannot_export_users_needs_no_passphrase(site, monkeypatch):
    async def like_kafka(client, *arguments):
        return {}

    await users.import_credentials(site.old, [users.Credential("a", 1, 4096, *[bytes(32)] * 3)])
    with monkeypatch.context() as patched:
        patched.setattr(Client, "_own_versions", like_kafka)
        await point(site)
    restore = await site.restore()
    assert restore.differences == [] and "cannot export" in restore.notices[0]


@simulated
async def test_topics_that_are_left_out_are_named_and_continued_later(site):
    await site.topic("other")
    await point(site, is_full=True)
    await point(site, excluded=["t*"])
    restore = await site.restore()
    assert restore.differences == [] and "on request: t" in restore.notices[-1]
    await site.restore(topics={"t": None})
    assert await values(site.new, "t") == SAVED
    assert (await site.backup()).bytes == 0


@simulated
async def test_a_backup_of_one_topic_hides_no_other(site):
    async def prune():
        return await pruning.prune(site.process().repository, before_ms=None)

    await site.topic("extra")
    await site.write("extra", b"e")
    made = [await point(site, topics=names) for names in ([], [], ["extra"], ["extra"])]
    (difference,) = (await site.restore()).differences
    assert ": t;" in difference and f"--time {iso(made[1])}" in difference
    done = await prune()
    assert times(site) == made[1:] and done.topics == [] and "left t out" in done.notices[0]
    await site.restore(topics={"t": None})
    assert await values(site.new, "t") == SAVED
    await point(site, excluded=["t"])
    assert (await prune()).topics == ["t"] and len(times(site)) == 1


@simulated
async def test_topics_that_were_never_chosen_are_no_difference(site):
    await site.topic("other")
    for _ in range(2):
        await point(site, topics=["t"])
    assert (await site.restore()).differences == []
    assert (await pruning.prune(site.process().repository, before_ms=None)).points == 1


@pytest.mark.parametrize(("here", "given"), [("same", "same"), ("own", "own"), ("own", "same")])
@simulated
async def test_the_user_who_restores_may_have_the_saved_password(site, here, given):
    def credential(mechanism, password, salt):
        salted = scram_credentials.salted(mechanism, password, salt, 4096)
        keys = scram_credentials.credential(mechanism, salted, salt, 4096)
        return users.Credential("admin", mechanism, **keys._asdict())

    mechanisms = list(scram_credentials.ScramMechanism)
    await users.import_credentials(site.old, [credential(m, "same", b"a" * 16) for m in mechanisms])
    await users.import_credentials(site.new, [credential(mechanisms[0], here, b"b" * 16)])
    await point(site, passphrase="p")
    restore = await site.restore(
        options=RestoreOptions(passphrase=secret("p"), credentials=("admin", given))
    )
    assert len(restore.differences) == (here != "same")
    salts = [each.salt[:1] for each in await users.export_credentials(site.new)]
    assert sorted(salts) == [b"a"] * (here == "same") + [b"b"]


@pytest.mark.parametrize(
    "error", [ObjectStoreDenied("it has expired"), ObjectMissing("it is gone")]
)
@simulated
async def test_only_the_first_cycle_of_a_follower_ends_at_an_error_of_the_store(site, error):
    def fail(is_failing):
        site.bucket.fate = lambda *_: Fate(effect_us=None, error=error) if is_failing else Fate()

    fail(True)
    with pytest.raises((CopyRefused, BackupDamaged)):
        await site.process().backup().follow(0.1, pytest.fail)
    fail(False)
    process, results = site.process(), []
    writer = process.backup()
    await writer.cycle()
    fail(True)
    site.source.spawn(writer.follow(0.1, results.append))
    await site.sleep(20 * SECOND_US)
    assert [str(each) for each in results] == [str(error)] * 5  # after 0, 1, 2, 4 and 8 s
    assert writer.progress.failed_cycles == 5
    fail(False)
    await site.sleep(14 * SECOND_US)
    await process.kill()
    assert writer.progress.cycles > 2


@simulated
async def test_a_retained_object_stops_the_removal_of_no_other(site):
    async def delete(keys):
        for key in keys:
            if key in retained:
                raise ObjectStoreDenied("it is retained")
            site.bucket.objects.pop(key, None)

    for _ in range(3):
        await point(site, is_full=True)
    points, records = site.keys(layout.POINTS), site.keys(layout.RECORDS)
    process, retained = site.process(), {points[0], records[0]}
    process.delete = delete
    done = await pruning.prune(process.repository, before_ms=None)
    assert (done.points, done.objects, done.refused_objects) == (1, 1, 2)
    assert site.keys(layout.RECORDS) == [records[0], records[2]]
    verified = await verification.verify(process.repository)
    assert (verified.points, verified.faults) == (1, [])
    retained.clear()
    done = await pruning.prune(process.repository, before_ms=None)
    assert (done.points, done.objects, done.refused_objects) == (1, 1, 0)


@simulated
async def test_a_point_that_leaves_out_every_topic_is_an_accident(site):
    good = await point(site)
    await point(site, topics=["mistyped"])
    with pytest.raises(
        CopyRefused, match=f"no records, because .*(left|leaves) out.*--time {iso(good)}"
    ):
        await site.restore()


@pytest.mark.parametrize("lost", ["", layout.RECORDS, layout.POINTS])
@simulated
async def test_a_follower_notices_that_objects_have_disappeared(site, lost):
    writer = site.process().backup()
    await writer.cycle()
    for key in [key for key in site.bucket.objects if key.startswith(lost)]:
        del site.bucket.objects[key]
    await writer.cycle()
    assert writer.progress.faults == 1 and layout.VERSION_KEY in site.bucket.objects
    await site.restore()
    assert await values(site.new, "t") == SAVED


@simulated
async def test_single_runs_audit_a_long_history_in_turns(site):
    for _ in range(6):
        await site.write("t", b"more")
        await point(site)
    site.bucket.page_objects = 2
    del site.bucket.objects[site.keys(layout.RECORDS)[3]]
    assert [(await site.backup()).bytes > 0 for _ in range(4)] == [False, False, True, False]


@simulated
async def test_a_bucket_that_lets_nothing_be_deleted_or_replaced_takes_backups(site):
    def fate(operation, key, random):
        is_denied = operation == "delete" or (operation == "put" and key in site.bucket.objects)
        return (
            Fate(effect_us=None, error=ObjectStoreDenied("it is locked")) if is_denied else Fate()
        )

    site.bucket.fate = fate
    await site.old.network.gather([point(site), point(site)])
    await point(site, is_full=True)
    with pytest.raises(CopyRefused, match="locked"):
        await pruning.prune(site.process().repository, before_ms=None)
    verified = await verification.verify(site.process().repository)
    assert (verified.points, verified.faults, verified.damage) == (3, [], [])


@pytest.mark.parametrize("error_ms", [0, 400 * DAY_MS])
@simulated
async def test_prune_keeps_the_start_of_its_window_whatever_the_clocks(site, error_ms):
    made = [await point(site, each) for each in (0, DAY_MS, 0)]
    await site.sleep(10 * SECOND_US)
    made += [await point(site, each) for each in (-DAY_MS, 0, -DAY_MS, 0)]
    process = site.process()
    process.clock_error_ms = error_ms
    done = await pruning.prune(process.repository, before_ms=process.wall_ms() - 5000)
    assert times(site) == made[2:] and bool(done.notices) == bool(error_ms)


@simulated
async def test_damaged_decisions_are_named_and_replaced(site):
    repository = site.process().repository
    await point(site, is_full=True)
    site.bucket.objects[site.keys(layout.DECISIONS)[0]] = b""
    await point(site)
    assert "prune` replaces it" in (await verification.verify(repository)).damage[0]
    await pruning.prune(repository, before_ms=None, keep=9)
    assert (await verification.verify(repository)).damage == []


@simulated
async def test_a_batch_that_no_restore_takes_is_refused(site, monkeypatch):
    monkeypatch.setattr(imported, "BATCH_BYTES_MAX", 10)
    (fault,) = (await site.backup()).faults
    assert "a restore takes up to 10" in fault.text and not site.keys(layout.RECORDS)


@pytest.mark.parametrize("requests", range(1, 5))
@simulated
async def test_the_opening_of_topics_resumes(site, monkeypatch, requests):
    monkeypatch.setattr(imports, "_TOPICS_AT_ONCE", 1)
    await site.register("t-value", 1, 1, '"int"')
    for name in ("a", "b", "theirs"):
        await site.topic(name)
    await point(site, excluded=["theirs"])
    first = site.process()
    restore = BackupRestore(
        first.repository, first.client(site.target), RestoreSelection(), RestoreOptions()
    )
    await restore.prepare()
    await restore.copy()
    first.requests.clear()

    async def kill_later():
        first.before["INCREMENTAL_ALTER_CONFIGS"] = kill_later
        if first.requests.count("INCREMENTAL_ALTER_CONFIGS") == requests:
            await first.kill()

    await kill_later()
    site.source.spawn(restore.open())
    while not first.is_killed:
        await site.sleep(SECOND_US)
    if requests > 2:
        await site.write("a", b"early", client=site.new)
        with pytest.raises(Exists):
            await site.restore(topics={"a": None, "t": None})
    await point(site)
    assert (await site.restore()).differences == []
    assert await imports.sources(site.new, ["_schemas", "a", "b", "t"]) == {}


@simulated
async def test_a_late_request_of_the_interrupted_restore_is_no_fault(site):
    await point(site)
    first, second = [
        BackupRestore(site.process().repository, site.new, RestoreSelection(), RestoreOptions())
        for _ in range(2)
    ]
    await first.prepare()
    await first.copy()
    open_topics = first.target.open

    async def open_late(names):
        await second.prepare()
        await open_topics(names)

    first.target.open = open_late
    await first.open()
    assert await second.copy() == []
    await second.open()
    assert second.differences == [] and await site.write("t", b"3", client=site.new) == 3


async def long_history(site, tmp_path, cycles):
    """Replace the backup by one with a cycle for each record of a new topic; return its name."""
    site.bucket.objects = {}
    await site.topic(name := f"t{cycles}")
    await site.write(name, *[b"old"] * cycles)
    writer = site.process().backup(topics=[name])
    await writer.cycle()
    generate(root := tmp_path / name, writer.target.cycles.point)
    site.bucket.objects = {str(f.relative_to(root)): f.read_bytes() for f in root.rglob("*.*")}
    return name


@simulated
async def test_a_cycle_and_the_newest_point_cost_the_same_after_a_long_history(site, tmp_path):
    site.bucket.page_objects, costs = 10, []
    for cycles in (35, 335):
        name = await long_history(site, tmp_path, cycles)
        await site.write(name, b"new")
        site.bucket.requests.clear()
        assert 0 < (await site.backup(topics=[name])).bytes < 100
        newest = await history.point_keys(site.process().repository, 1)
        assert [*newest] == site.keys(layout.POINTS)[-1:]
        costs.append(site.bucket.requests.total())
    assert costs[0] == costs[1]


def test_a_restore_and_a_prune_grow_no_faster_than_the_history(site, tmp_path, monkeypatch):
    site.bucket.page_objects = 10
    monkeypatch.setattr(source, "SEGMENTS_MAX", 10)

    def lines_of(work):
        return lines_run(lambda: site.run(work), "/partitions/clients/copy/")

    def costs(cycles):
        name = site.run(long_history(site, tmp_path, cycles))
        restore = lines_of(site.restore(topics={name: None}))
        assert len(site.run(values(site.new, name))) == cycles
        prune = lines_of(pruning.prune(site.process().repository, before_ms=None, keep=cycles // 2))
        assert len(site.keys(layout.POINTS)) == cycles // 2
        return restore, prune

    # Differences leave out the fixed costs, which would hide a small quadratic term.
    for short, medium, long in zip(costs(100), costs(200), costs(1000), strict=True):
        assert 0 < (long - medium) / 800 <= 1.1 * (medium - short) / 100


@simulated
async def test_the_newest_points_of_version_1_are_found_without_listing_all(site):
    site.bucket.page_objects, repository = 20, site.process().repository
    for age_ms, requests_max in (0, 3), (DAY_MS, 20), (400 * DAY_MS, 35), (-600_000, 6):
        last_ms = site.now_ms() - age_ms
        made = range(last_ms - 2000 * 20_000, last_ms, 20_000)
        keys = [f"points/{time_ms:015}_00000000.json.gz" for time_ms in made]
        site.bucket.objects = dict.fromkeys([*keys, layout.VERSION_KEY], b"")
        site.bucket.requests.clear()
        assert await repository.newest_points(1) == keys[-1:]
        assert site.bucket.requests.total() <= requests_max
        keys.append(f"{layout.cycle_prefix(layout.POINTS, 1)}_{0:015}_00000000.json.gz")
        site.bucket.objects[keys[-1]] = b""
        for count in (2, 19, 50, 5000):
            assert await repository.newest_points(count) == keys[-count:]


@pytest.mark.parametrize(
    ("later", "named"),
    [
        ([], None),
        ([(1, None, False)], "does not have version 1 of subject t-value"),
        ([(1, '"int"', True)], "version 1 of subject t-value stays deleted"),
        ([(1, '"int"', True), (2, '"int"', False)], None),
    ],
)
@simulated
async def test_merged_schemas_are_read_back(site, later, named):
    for client in (site.old, site.new):
        await site.register("t-value", 1, 1, '"int"', client)
    await point(site)
    restore = BackupRestore(
        site.process().repository, site.new, RestoreSelection(), RestoreOptions()
    )
    await restore.prepare()
    for number, text, is_deleted in later:
        await site.register("t-value", number, 1, text, site.new, deleted=is_deleted)
    assert await restore.copy() == []
    assert [named in each for each in restore.differences] == [True] * bool(named)
