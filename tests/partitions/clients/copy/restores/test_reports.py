"""What a restore reports, where the simulation draws no such life or accepts several answers."""

from unittest.mock import AsyncMock, patch

import pytest

from metadata.input.dates import iso
from partitions.clients.copy.backup import (
    cutting,
    holdings,
    layout,
    older_copies,
    planned_groups,
    planned_points,
    pruning,
)
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.cluster import describing, schemas
from partitions.clients.copy.findings import FindingKind
from partitions.clients.kafka import (
    CoordinatorDestination,
    TopicPartition,
    configs,
    offsets,
    topics,
    users,
)
from partitions.clients.kafka.groups import progress, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.protocol.records import Record
from partitions.testing.reading import visible
from tests.kits.clients.copies import (
    COMPACTED,
    SCHEMAS,
    committed,
    compact,
    mutate,
    secret,
    snapshot,
    tell,
    values,
)
from tests.kits.clients.copy_stories import transaction

T0 = TopicPartition("t", 0)
GROUP = configs.ConfigOwnerType.GROUP
SHARE = GroupProtocol.SHARE
EARLIEST = {"share.auto.offset.reset": "earliest"}
LATEST = {"share.auto.offset.reset": "latest"}


async def moment(site):
    await site.sleep(5000)
    time_ms = site.now_ms()
    await site.sleep(5000)
    return time_ms


async def point(site, **options):
    return f"--time {iso((await site.backup(**options)).description.taken_ms)}"


async def recreate(site):
    await topics.delete(site.old, "t")
    await site.topic("t")


async def change_type(site):
    request = wire.delete_groups.DeleteGroupsRequest(groups_names=["g"])
    await site.old.request(CoordinatorDestination("g"), request)
    await resets.set_offsets(site.old, "g", GroupProtocol.SHARE, {T0: 2})


NOTICES = {
    "topic t was deleted": lambda site: topics.delete(site.old, "t"),
    "topic u appeared": lambda site: site.topic("u"),
    "topic t grew to 2": lambda site: topics.grow(site.old, "t", 2),
    "topic t changed retention.ms": lambda site: site.configure("t", {"retention.ms": "3600000"}),
    "topic t changed cleanup": lambda site: site.configure("t", {"cleanup.policy": "compact"}),
    "group g lost its offsets": lambda site: resets.delete_offsets(site.old, "g", [T0]),
    "group g changed share": lambda site: configs.alter(site.old, GROUP, {"g": EARLIEST}),
    "group h got its first offsets": lambda site: offsets.commit(site.old, "h", {T0: 1}),
    "the cluster changed log": lambda site: site.check_retention_every(5000),
}
DIFFERENCES = {
    "topic t was deleted and created again": recreate,
    "topic t changed retention.ms from": lambda site: site.configure("t", {"retention.ms": "-1"}),
    "group g went back in t": lambda site: offsets.commit(site.old, "g", {T0: 1}),
    "group g changed its type": change_type,
    "group s got its first offsets": lambda site: resets.set_offsets(site.old, "s", SHARE, {T0: 1}),
    "group q changed share": lambda site: configs.alter(site.old, GROUP, {"q": EARLIEST}),
}


@pytest.mark.parametrize("words", NOTICES | DIFFERENCES)
def test_a_change_between_two_points_is_reported_with_both_times(words):
    async def story(site):
        await configs.alter(site.old, GROUP, {"q": LATEST, "s": LATEST})
        await site.topic("t")
        await site.topic("other")
        await site.write("t", b"a", b"b")
        await offsets.commit(site.old, "g", {T0: 2})
        before = await point(site)
        await (NOTICES | DIFFERENCES)[words](site)
        time_ms = await moment(site)
        after = await point(site)
        done = await site.restore(time_ms=time_ms)
        (text,) = done.differences + done.notices
        assert text.startswith(words) and f"{before} and {after}" in text
        assert len(done.differences) == (words in DIFFERENCES)
        other = await site.restore(time_ms=time_ms, topics={"other": "alone"})
        assert other.differences + other.notices == []

    tell(story)


def test_deleted_topics_share_the_reading_of_their_last_point():
    async def story(site):
        for name in "tuv":
            await site.topic(name)
            await site.write(name, b"a")
        await site.backup()
        for name in "tuv":
            await topics.delete(site.old, name)
        await site.backup()
        process = site.process()
        get = process.repository.get = AsyncMock(wraps=process.repository.get)
        await process.restore(topics=dict.fromkeys("tuv"))
        keys = [call.args[0] for call in get.call_args_list]
        assert keys.count(site.keys(layout.POINTS)[0]) == 1

    tell(story)


def test_the_nearest_later_point_without_compaction_is_named():
    async def story(site):
        others = [f"other{number}" for number in range(5)]
        for name in others:
            await site.topic(name)
        await site.topic("t", settings=COMPACTED)
        await site.write("t", Record(key=b"k", value=b"v"))
        await site.backup()
        time_ms = await moment(site)
        await site.configure("t", {"cleanup.policy": "delete"})
        later = [await point(site, excluded=others[count:]) for count in range(6)]
        done = await site.restore(time_ms=time_ms)
        (found,) = [each for each in done.findings if each.kind is FindingKind.BECAME_COMPACTED]
        assert f"--time {found.facts['time']}" == later[0]

    tell(story)


def test_a_point_that_leaves_a_topic_out_does_not_hide_its_successor():
    async def story(site):
        await site.topic("t")
        await site.backup()
        await recreate(site)
        await site.write("t", b"new")
        time_ms = await moment(site)
        await site.backup(excluded=["t"])
        (new,) = (await site.backup()).description.topics
        (text,) = (await site.restore(time_ms=time_ms)).differences
        assert f"`--topic {new.id}` restores its successor" in text
        assert (await site.restore(time_ms=time_ms, topics={new.id: "new"})).differences == []
        assert await values(site.new, "new") == [b"new"]

    tell(story)


def test_a_point_that_cannot_read_a_topic_does_not_hide_its_successor():
    async def story(site):
        await site.topic("t")
        await site.backup()
        await recreate(site)
        await site.write("t", b"new")
        time_ms = await moment(site)
        with patch.object(describing, "_topic_settings", AsyncMock(return_value={})):
            assert (await site.backup()).description.unreadable == ["t"]
        (new,) = (await site.backup()).description.topics
        differences = (await site.restore(time_ms=time_ms)).differences
        assert any(f"`--topic {new.id}` restores its successor" in text for text in differences)

    tell(story)


def test_a_mutant_takes_an_unreadable_topic_for_unchanged(monkeypatch):
    mutate(monkeypatch, planned_points.choose_points, ", *point.description.unreadable", "")
    with pytest.raises(AssertionError):
        test_a_point_that_cannot_read_a_topic_does_not_hide_its_successor()


def test_a_setting_that_the_user_overrides_is_no_change():
    async def story(site):
        await site.topic("t")
        await site.write("t", b"a")
        await site.backup()
        await site.configure("t", {"retention.ms": "-1"})
        time_ms = await moment(site)
        await site.backup()
        options = RestoreOptions(settings={"retention.ms": "3600000"})
        done = await site.restore(time_ms=time_ms, options=options)
        assert done.differences + done.notices == []

    tell(story)


def test_the_groups_of_a_topic_that_was_created_between_two_points_start_at_its_beginning():
    async def story(site):
        await site.backup()
        await site.topic("t")
        await configs.alter(site.old, GROUP, {"t": EARLIEST})
        await site.write("t", b"a", b"b")
        time_ms = await moment(site)
        await offsets.commit(site.old, "g", {T0: 2})
        await resets.set_offsets(site.old, "q", GroupProtocol.SHARE, {T0: 2})
        await site.backup()
        assert (await site.restore(time_ms=time_ms)).differences == []
        assert await committed(site.new, "g") == {T0: 0}
        assert (await progress.positions(site.new, "q", GroupProtocol.SHARE))[T0].lag == 2
        settings = (await configs.describe(site.new, GROUP, ["t"]))["t"]
        assert settings["share.auto.offset.reset"].value == "earliest"

    tell(story)


def test_a_partition_that_a_point_could_not_read_does_not_count_as_empty():
    """Its records may be older than the group, which then did not start at the beginning."""

    async def story(site):
        await site.topic("t")
        await site.backup()
        await site.write("t", b"a", b"b")
        with patch.object(describing, "_spans", AsyncMock(return_value={})):
            assert "no leader" in (await site.backup()).faults[0].text
        time_ms = await moment(site)
        await offsets.commit(site.old, "g", {T0: 2})
        await site.backup()
        restore = await site.restore(time_ms=time_ms)
        assert await values(site.new, "t") == [b"a", b"b"]
        assert await committed(site.new, "g") == {}
        assert FindingKind.GROUP_STARTED in {each.kind for each in restore.reported}

    tell(story)


def test_a_mutant_takes_an_unread_partition_for_empty(monkeypatch):
    mutate(monkeypatch, planned_groups._add_first_offsets, " and topic.name not in behind", "")
    with pytest.raises(AssertionError):
        test_a_partition_that_a_point_could_not_read_does_not_count_as_empty()


def test_records_behind_an_open_transaction_are_named_until_the_backup_has_them():
    async def story(site):
        await site.topic("t")
        await site.backup()
        producer = site.source.transactional_producer("p")
        await producer.start()
        await transaction(site, producer, b"aborted", commits=None)
        await site.write("t", b"behind")
        time_ms = await moment(site)
        await site.backup()
        early = await site.restore(time_ms=time_ms, topics={"t": "early"})
        await producer.end(commits=False)
        await site.write("t", b"too late, whatever its timestamp", at_ms=time_ms)
        await site.backup()
        done = await site.restore(time_ms=time_ms)
        assert done.differences + done.notices == []
        assert await values(site.new, "t") == [b"behind"], "records are missing"
        assert early.differences == [] and "transaction was still open" in early.notices[0]

    tell(story)


def test_a_mutant_ends_at_the_last_stable_offset(monkeypatch):
    mutate(monkeypatch, holdings._extend_from_later, "other.watermark", "0")
    with pytest.raises(AssertionError, match=r"^records are missing"):
        test_records_behind_an_open_transaction_are_named_until_the_backup_has_them()


@pytest.mark.parametrize("skips_damage", [False, True])
@pytest.mark.parametrize("commits", [False, True])
def test_a_fresh_copy_shows_whether_an_open_transaction_held_records_back(commits, skips_damage):
    async def story(site):
        await two_values(site, {})
        await site.backup()
        producer = site.source.transactional_producer("p")
        await producer.start()
        await transaction(site, producer, b"open", commits=None)
        time_ms = await moment(site)
        await site.backup()
        await producer.end(commits=commits)
        await site.old.delete_records("t", 0, 1)
        await site.backup(is_full=True)
        done = await site.restore(time_ms=time_ms, skips_damage=skips_damage)
        assert await values(site.new, "t") == [b"1", b"2"]
        assert ["copied anew" in text for text in done.differences] == [True] * commits

    tell(story)


@pytest.mark.parametrize("doubt", [None, "may be damaged", "starts later"])
def test_a_fresh_copy_replaces_the_old_one_only_without_doubt(doubt):
    async def story(site):
        await site.topic("t", 1, {"cleanup.policy": "compact,delete"})
        await site.write("t", Record(key=b"k", value=b"1"))
        await site.backup()
        await site.write("t", Record(key=b"k", value=b"2"))
        time_ms = await moment(site)
        if doubt == "starts later":
            await site.old.delete_records("t", 0, 1)
        await site.backup(is_full=True)
        done = await site.restore(time_ms=time_ms, skips_damage=doubt == "may be damaged")
        assert await values(site.new, "t") == ([b"1"] if doubt else [b"1", b"2"])
        assert ["copied anew" in text for text in done.differences] == ([True] if doubt else [])

    tell(story)


async def full_backup_of_another_log(site, is_later=False):
    await site.topic("t")
    rewind = await snapshot(site)
    await site.write("t", b"old")
    before = await point(site)
    time_ms = await moment(site)
    await rewind()
    for _ in range(2):
        await site.write("t", b"new", at_ms=time_ms + 1 if is_later else time_ms)
    after = await point(site, is_full=True)
    done = await site.restore(time_ms=time_ms)
    assert await values(site.new, "t") == [b"old"], "another log is restored"
    assert before in done.differences[0] and after in done.differences[0]
    newest = await site.restore(topics={"t": "newest"}, all_records=True)
    assert newest.differences == [] and before in newest.notices[0]


@pytest.mark.parametrize("is_later", [False, True])
def test_a_fresh_copy_of_another_log_neither_replaces_nor_completes_the_old_one(is_later):
    tell(full_backup_of_another_log, is_later)


def test_a_mutant_restores_another_log(monkeypatch):
    mutate(monkeypatch, cutting.best_copy, "await old.contradicts(new, saved)", "False")
    with pytest.raises(AssertionError, match=r"^another log is restored"):
        tell(full_backup_of_another_log)


@pytest.mark.parametrize("policy", ["compact", "delete"])
def test_a_fresh_copy_that_has_lost_a_key_does_not_replace_the_old_one(policy):
    async def story(site):
        await site.topic("t", 1, COMPACTED | {"cleanup.policy": policy})
        await site.write("t", Record(key=b"k", value=b"old"))
        await site.backup()
        await site.write("t", Record(key=b"x", value=b"x"))
        time_ms = await moment(site)
        await site.configure("t", COMPACTED)
        await compact(site, b"k")
        await site.configure("t", {"cleanup.policy": policy})
        await site.backup(is_full=True)
        done = await site.restore(time_ms=time_ms)
        assert await values(site.new, "t") == [b"old"], "a key is lost"
        assert [each.kind for each in done.findings if each.is_difference] == [
            FindingKind.NOT_CONTINUED
        ]

    tell(story)


@pytest.mark.parametrize("policy", ["compact", "delete"])
def test_a_mutant_takes_a_copy_that_has_lost_a_key(policy, monkeypatch):
    mutate(monkeypatch, cutting.best_copy, "if has_lost:", "if False:")
    with pytest.raises(AssertionError, match=r"^a key is lost"):
        test_a_fresh_copy_that_has_lost_a_key_does_not_replace_the_old_one(policy)


@pytest.mark.parametrize("chosen", [{}, {"t": None}])
@pytest.mark.parametrize("deleted", [1, 2])
def test_a_time_has_the_schemas_that_a_fresh_copy_has_lost(deleted, chosen):
    async def story(site):
        await site.topic(SCHEMAS, 1, COMPACTED)
        await site.register("t-value", 1, 1, '"int"')
        await site.backup()
        await site.topic("t")
        await site.write("t", b"a")
        await site.register("t-value", 2, 2, '"long"')
        time_ms = await moment(site)
        await site.register("t-value", deleted, deleted, None)
        while any(each.offset == deleted - 1 for each in await visible(site.old, SCHEMAS)):
            await site.register("other", 1, 3, '"string"' + " " * 600)
            await site.sleep(1_000_000)
        await site.backup(is_full=True)
        done = await site.restore(time_ms=time_ms, topics=chosen)
        found = (await schemas.read_registry(site.new)).subjects["t-value"]
        assert sorted(found) == [1, 2][: 3 - deleted]
        kinds = [each.kind for each in done.findings if each.subject == "t-value"]
        assert kinds == [FindingKind.SCHEMA_LOST] * (deleted == 2)

    tell(story)


def test_a_later_schema_that_the_source_still_has_is_not_named_as_restored():
    async def story(site):
        await site.topic("t")
        await site.backup()
        time_ms = await moment(site)
        await site.register("t-value", 1, 1, '"int"')
        await site.backup()
        await topics.delete(site.old, "t")
        for cluster, count in (site.source, 0), (site.target, 1):
            done = await site.restore(into=cluster, time_ms=time_ms, topics={"t": None})
            assert [each.kind for each in done.findings].count(FindingKind.SCHEMA_ADDED) == count

    tell(story)


@pytest.mark.parametrize(
    ("chosen", "subjects"), [({}, ["other-value", "t-value"]), ({"t": "new"}, ["new-value"])]
)
def test_a_time_names_the_restored_schemas_that_were_registered_after_it(chosen, subjects):
    async def story(site):
        await site.topic("t")
        await site.register("t-value", 1, 1, '"int"')
        before = await point(site)
        await site.register("t-value", 2, 2, '"long"')
        time_ms = await moment(site)
        await site.register("t-value", 3, 3, '"float"')
        await site.register("other-value", 3, 4, '"string"')
        after = await point(site)
        done = await site.restore(time_ms=time_ms, topics=chosen)
        assert done.differences == []
        assert sorted(each.subject for each in done.findings) == subjects
        for text in map(str, done.findings):
            assert text.startswith("version 3 of") and f"{before} and {after}" in text

    tell(story)


@pytest.mark.parametrize("selection", [{"topics": ["other"]}, {"excluded": ["t"]}])
def test_a_time_reports_a_topic_that_is_left_out(selection):
    async def story(site):
        async def restore(time_ms):
            done = await site.restore(time_ms=time_ms)
            for topic in done.description.topics:
                await topics.delete(site.new, topic.name)
            return done.findings

        for name in ("t", "other"):
            await site.topic(name)
            await site.write(name, b"a")
        whole = await point(site)
        times = [await moment(site), (await site.backup(**selection)).description.taken_ms]
        times.append(await moment(site))
        await site.backup(**selection)
        for time_ms in times:
            (found,) = await restore(time_ms)
            assert (found.subject, found.is_difference) == ("t", "topics" in selection)
            assert whole.split()[1] in str(found) or not found.is_difference
        await topics.grow(site.old, "t", 2)
        await site.write("t", b"b", partition=1)
        time_ms = await moment(site)
        await site.old.delete_records("t", 0, 1)
        await site.backup()
        assert (await site.restore(time_ms=time_ms)).findings == []
        assert [await values(site.new, "t", number) for number in (0, 1)] == [[b"a"], [b"b"]]

    tell(story)


@pytest.mark.parametrize("later", ["same", "another", None])
def test_a_later_point_whose_users_cannot_be_read_is_a_notice(later):
    async def story(site):
        await users.import_credentials(site.old, [users.Credential("a", 1, 4096, *[bytes(32)] * 3)])
        await site.backup(passphrase="same")
        time_ms = await moment(site)
        await site.backup(passphrase=later)
        options = RestoreOptions(passphrase=secret("same"))
        done = await site.restore(time_ms=time_ms, options=options)
        found = [(each.kind, each.is_difference) for each in done.findings]
        assert found == [(FindingKind.USERS_UNKNOWN, False)] * (later != "same")

    tell(story)


async def two_values(site, settings):
    await site.topic("t", 1, settings)
    await site.write("t", Record(key=b"k", value=b"1"), Record(key=b"k", value=b"2"))


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("is_set_back", [False, True])
def test_an_older_copy_with_more_is_a_difference_if_it_precedes_compaction(policy, is_set_back):
    async def story(site):
        await two_values(site, COMPACTED | {"cleanup.policy": policy})
        before = await point(site)
        await site.configure("t", COMPACTED)
        await compact(site, b"k")
        if is_set_back:
            await site.configure("t", {"cleanup.policy": "delete"})
        for _ in range(2):
            await site.backup(is_full=True)
        done = await site.restore(all_records=True)
        said = done.differences if policy == "delete" else done.notices
        assert f"`--topic t {before} --all-records" in " ".join(said), "the copy is not named"
        assert bool(done.differences) == (policy == "delete")

    tell(story)


def test_a_mutant_overlooks_an_older_copy(monkeypatch):
    mutate(monkeypatch, older_copies._with_more, "await stored.has_more_than(planned, span)", "0")
    with pytest.raises(AssertionError, match=r"^the copy is not named"):
        test_an_older_copy_with_more_is_a_difference_if_it_precedes_compaction("delete", False)


def test_damage_in_an_older_copy_does_not_stop_a_restore():
    async def story(site):
        await two_values(site, {})
        await site.backup()
        (key,) = site.keys(layout.RECORDS)
        site.bucket.objects[key] = b"cut"
        await site.backup(is_full=True)
        done = await site.restore(all_records=True)
        assert done.differences + done.notices == []
        assert await values(site.new, "t") == [b"1", b"2"]

    tell(story)


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_only_the_prune_that_hides_a_switch_to_compaction_names_it(policy):
    async def story(site):
        async def prune(keep):
            repository = site.process().repository
            return (await pruning.prune(repository, before_ms=None, keep=keep)).notices

        await two_values(site, {"cleanup.policy": policy})
        for each in (policy, policy, "compact", "compact"):
            await site.configure("t", {"cleanup.policy": each})
            await site.write("t", Record(key=b"k", value=b"3"))
            await site.backup()
        assert await prune(keep=3) == []
        advice = "`--topic t --config cleanup.policy=delete --config retention.ms=-1"
        assert [advice in text for text in await prune(keep=2)] == [True] * (policy == "delete")
        assert await prune(keep=1) == []
        done = await site.restore(all_records=True)
        assert done.differences + done.notices == []

    tell(story)
