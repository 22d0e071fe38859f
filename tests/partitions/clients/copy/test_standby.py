"""A mirror accounts for all that its source has, and changes only what it made."""

from copy import deepcopy
from unittest.mock import patch

import pytest

from metadata.cluster.acls import AclOperation
from partitions.clients.copy import comparison, entries, refusals
from partitions.clients.copy.cluster import describing, journal
from partitions.clients.copy.cluster.security import SecurityWriter, refusal
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.cluster.target import RECHECK_S, ClusterTarget
from partitions.clients.copy.mirror import groups, tombstones
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import status
from partitions.clients.copy.model import JOURNAL, BackupMissing, CopyFaultKind, TopicSelection
from partitions.clients.kafka import ClientError, configs, imports, offsets, topics, users
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from partitions.protocol.schemas import records as registry_records
from partitions.testing.reading import visible
from tests.kits.clients.copies import COMPACTED, committed, mutate, show, values
from tests.partitions.clients.copy.pair import PLACE, everything
from tests.partitions.clients.copy.standby import SECURE, Standby


def test_a_topic_that_is_not_mirrored_blocks_unless_it_is_left_out():
    pair = Standby()
    for name, client in ("late", pair.old), ("taken", pair.old), ("taken", pair.new):
        pair.run(pair.topic(name, client=client))
    done = pair.promote(600)
    assert [text.split(":")[0] for text in done.obstacles] == ["taken", "late"]
    assert done.is_stopped and not pair.is_open()
    pair.run(Mirror(*pair.clients(), wanted=TopicSelection(excluded=["late"])).cycle())
    assert pair.differences(TopicSelection(["late"])) == ["late: the topic is not copied"]
    done = pair.promote(wanted=TopicSelection(excluded=["taken"]))
    assert done.is_open and done.compared["topics"] == {"equal": 1, "left_out": 2}


def test_records_that_the_source_gets_after_a_promotion_are_named():
    pair = Standby()
    assert pair.promote().is_open and pair.differences() == []
    pair.run(pair.write("t", b"stranded"))
    assert "promoted without offset 4" in pair.differences()[0]


def test_a_group_follows_a_reset_but_not_below_its_own_commit():
    pair = Standby()
    for in_source, in_target, expected in (
        (1, None, 1),
        (1, 2, 2),
        (2, 3, 3),
        (4, None, 4),
        (1, None, 3),
    ):
        pair.commit(in_source)
        if in_target:
            pair.commit(in_target, pair.new)
        pair.cycle()
        assert pair.offset() == expected
    done = pair.promote()
    assert done.is_open and pair.offset() == 3
    assert "group g has offset 3 in t-0, and 1 in the source" in done.notices


def test_a_slow_copier_does_not_undo_a_faster_one():
    pair = Standby()
    pair.run(pair.write("t", b"e"))
    process = pair.process()

    async def overtake():
        await offsets.commit(pair.old, "g", {PLACE: 5})
        await pair.mirror.cycle()

    process.before["IMPORT_BATCHES"] = overtake
    pair.run(process.mirror().cycle())
    assert pair.offset() == 5


def after_two_copiers_added_a_user():
    pair = Standby(SECURE)
    pair.add_user(pair.old, "app", b"1")
    write = SecurityWriter.users

    async def write_and_be_overtaken(writer, changes, removals):
        await write(writer, changes, removals)
        if [each.thing.salt for each in changes] == [b"1"]:
            (credential,) = await users.export_credentials(pair.old)
            await users.import_credentials(pair.old, [credential._replace(salt=b"2")])
            await pair.new_mirror().cycle()

    with patch.object(SecurityWriter, "users", write_and_be_overtaken):
        pair.cycle()
    assert pair.passwords() == [("app", b"2")]
    return pair


def test_a_password_that_a_faster_copier_wrote_is_still_revoked():
    pair = after_two_copiers_added_a_user()
    pair.drop_user("app")
    pair.cycle()
    assert pair.passwords() == []


def test_a_user_that_two_copiers_added_stays_deleted_beside_a_promoted_topic():
    pair = after_two_copiers_added_a_user()
    pair.run(pair.topic("u"))
    pair.cycle()
    assert pair.promote(wanted=TopicSelection(["t"])).is_open
    pair.drop_user("app", pair.new)
    pair.cycle()
    assert pair.passwords() == []


def test_a_refused_copier_leaves_the_claim_of_a_faster_one():
    pair, name = Standby(SECURE), "consumer.session.timeout.ms"
    write = StateWriter._write_settings

    def set_in(client, value):
        return configs.alter(client, ConfigOwnerType.GROUP, {"g": {name: value}})

    async def be_overtaken_and_refused(writer, kind, changes, removals):
        if [each.value for each in changes] != ["50001"]:
            await write(writer, kind, changes, removals)
            return
        await set_in(pair.old, "50002")
        await pair.new_mirror().cycle()
        error = ClientError.of(ErrorCode.GROUP_AUTHORIZATION_FAILED, "denied")
        writer.refused(refusal(refusals.of_entry(changes[0]), error))

    pair.run(set_in(pair.old, "50001"))
    with patch.object(StateWriter, "_write_settings", be_overtaken_and_refused):
        pair.cycle()
    assert pair.run(describing.group_settings(pair.new)) == {"g": {name: "50002"}}
    pair.run(set_in(pair.new, None))
    pair.cycle()
    assert pair.run(describing.group_settings(pair.new)) == {}


def test_offsets_last_on_a_standby_and_for_a_whole_retention_after_it():
    pair = Standby({"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "500"})
    pair.wait(70)
    assert pair.run(Promotion(None, pair.new, everything).run(0, force=True)).is_open
    pair.wait(50)
    assert pair.offset() == 2
    pair.wait(20)
    assert pair.offset() is None


def test_only_copied_users_and_acls_follow_the_source():
    pair = Standby(SECURE)
    pair.add_user(pair.new, "admin", b"o", mechanism=2)
    pair.allow(pair.new, "both")
    for name in ("admin", "changed", "gone", "taken-over"):
        pair.add_user(pair.old, name, b"1")
    for name in ("both", "copied"):
        pair.allow(pair.old, name)
    assert len(pair.differences()) == 4
    pair.cycle()
    assert pair.differences() == []
    pair.add_user(pair.old, "changed", b"2")
    pair.add_user(pair.new, "taken-over", b"o")
    for name in ("admin", "gone", "taken-over"):
        pair.drop_user(name)
    pair.run(show(pair, pair.old))
    assert pair.differences() == [
        "user changed has changed in the source",
        "user gone is revoked in the source",
        "the ACL that allows User:app ALL on topic copied is revoked in the source",
    ]
    assert pair.promote().is_open
    assert pair.passwords() == [("admin", b"o"), ("changed", b"2"), ("taken-over", b"o")]
    assert pair.allowed() == ["both"]


def test_what_the_mirror_may_no_longer_see_stays():
    pair = Standby(SECURE)
    pair.add_user(pair.old, "app", b"1")
    pair.allow(pair.old, "kafka-cluster", kind=4)
    pair.cycle()
    broker = pair.source.brokers[1]
    pair.run(broker.stop())
    broker.settings = broker.settings | {"super.users": "User:other"}
    broker.start()
    assert describing.NO_ACLS in pair.cycle().description.omitted
    assert (pair.passwords(), pair.allowed()) == ([("app", b"1")], ["kafka-cluster"])


def test_a_mirror_without_a_journal_is_continued():
    pair = Standby(SECURE)
    pair.allow(pair.old, "copied")
    pair.cycle()
    pair.run(topics.delete(pair.new, JOURNAL))
    pair.allow(pair.new, "own")
    pair.commit(3, pair.new)
    pair.cycle()
    pair.run(show(pair, pair.old))
    assert pair.promote().is_open
    assert (pair.allowed(), pair.offset()) == (["own"], 3)


@pytest.mark.parametrize("denied", ["ALL", "CREATE", "READ", "WRITE", "DESCRIBE_CONFIGS"])
def test_a_user_without_permissions_on_the_journal_goes_on(denied):
    pair = Standby(SECURE | {"super.users": "User:other"})
    pair.run(topics.delete(pair.new, JOURNAL))
    pair.deny_in_target(JOURNAL, AclOperation[denied])
    pair.deny_in_target("kafka-cluster", AclOperation.CREATE, kind=4)
    pair.run(offsets.commit(pair.new, "local", {PLACE: 1}))
    pair.deny_in_target("local", AclOperation.READ, kind=3)
    own, mirror = pair.allowed(), pair.new_mirror()
    pair.allow(pair.old, "copied")
    pair.commit(3, pair.new)
    assert pair.run(mirror.cycle()).faults == [] and "copied" in pair.allowed()
    pair.run(show(pair, pair.old))
    pair.run(mirror.cycle())
    pair.run(pair.write("t", b"e"))
    done = pair.promote()
    assert (done.is_open, done.obstacles, pair.allowed(), pair.offset()) == (True, [], own, 3)
    assert (journal.DENIED in done.notices) == (denied != "DESCRIBE_CONFIGS")
    assert pair.run(values(pair.new, "t"))[-1] == b"e"


def test_a_forced_promotion_does_not_depend_on_the_journal():
    pair = Standby()
    pair.run(configs.alter(pair.new, ConfigOwnerType.TOPIC, {JOURNAL: {"max.message.bytes": "70"}}))
    done = pair.run(Promotion(None, pair.new, everything).run(0, force=True))
    assert pair.is_open() and f"not recorded in {JOURNAL}" in done.obstacles[-1]


def test_what_the_target_has_lost_comes_back():
    pair = Standby(SECURE)
    broker = pair.target.brokers[11]
    pair.run(broker.stop())
    earlier = deepcopy(broker.disk)
    broker.start()
    pair.run(pair.write("t", b"e"))
    pair.commit(5)
    pair.allow(pair.old, "copied")
    pair.run(pair.mirror.cycle())
    pair.run(broker.stop())
    broker.disk = earlier
    broker.start()
    pair.wait(RECHECK_S)
    assert len(pair.differences()) == 3
    pair.run(pair.mirror.cycle())
    assert pair.differences() == []


def test_a_purge_blocks_nothing_once_all_groups_are_past_it():
    pair = Standby()
    pair.run(pair.write("t", b"e", b"f"))
    process = pair.process()

    async def purge():
        await offsets.commit(pair.old, "g", {PLACE: 5})
        await pair.old.delete_records("t", 0, 5)

    process.before["IMPORT_BATCHES"] = purge
    done = pair.run(process.mirror().cycle())
    assert done.faults == [] and "purged offset 4" in done.notices[0]
    pair.run(pair.write("t", b"g", b"h"))
    pair.run(offsets.commit(pair.old, "fast", {PLACE: 8}))
    pair.run(pair.old.delete_records("t", 0, 7))
    assert [fault.kind for fault in pair.cycle().faults] == [CopyFaultKind.OVERTAKEN]
    assert pair.promote().is_stopped
    pair.commit(7)
    pair.cycle()
    promoted = pair.promote()
    assert promoted.is_open and done.notices[0] in promoted.notices
    assert (pair.run(values(pair.new, "t")), pair.offset()) == ([b"h"], 7)


def test_a_loss_just_after_a_purge_stops_the_topic():
    pair = Standby()
    pair.run(pair.write("t", b"e", b"f", b"g"))
    pair.commit(5)
    process = pair.process()

    async def purge():
        await pair.old.delete_records("t", 0, 5)
        process.before["LIST_GROUPS"] = lambda: pair.old.delete_records("t", 0, 6)

    process.before["IMPORT_BATCHES"] = purge
    done = pair.run(process.mirror().cycle())
    assert done.purges and [fault.kind for fault in done.faults] == [CopyFaultKind.OVERTAKEN]


def pause_beside_compaction(*, deletes, written_ms):
    pair = Standby()
    pair.run(pair.topic("table", 1, COMPACTED | {"delete.retention.ms": "1000"}))
    pair.run(pair.write("table", Record(key=b"k", value=b"1"), at_ms=pair.now_ms() + written_ms))
    pair.run(pair.write("table", Record(key=b"kept", value=b"1")))
    pair.cycle()
    pair.run(pair.write("table", Record(key=b"k") if deletes else Record(key=b"other", value=b"")))
    while any(record.offset == 2 for record in pair.run(visible(pair.old, "table"))):
        pair.run(pair.write("table", Record(key=b"other", value=bytes(1000))))
        pair.wait(1)
    return [fault.kind for fault in pair.cycle().faults]


def test_old_timestamps_stop_no_compacted_topic():
    assert pause_beside_compaction(deletes=False, written_ms=-(10**10)) == []


def test_future_timestamps_hide_no_missed_tombstone():
    assert pause_beside_compaction(deletes=True, written_ms=600_000) == [CopyFaultKind.TOMBSTONES]


@pytest.mark.parametrize("settings", [{"schema.registry.topic": "_registry"}, {}])
def test_the_registry_may_have_any_topic(settings):
    pair = Standby(settings)
    pair.run(pair.topic("_registry", 1, {"cleanup.policy": "compact"}))
    schema = registry_records.SchemaValue(id=1, schema='"long"')
    pair.run(pair.write("_registry", registry_records.schema("t-value", 1, schema)))
    assert pair.differences(TopicSelection(["t"])) == ["_registry: the topic is not copied"]
    pair.run(Mirror(*pair.clients(), wanted=TopicSelection(["t"])).cycle())
    assert pair.promote(wanted=TopicSelection(["t"])).is_open
    assert list(pair.run(imports.sources(pair.new, ["t", "_registry"]))) == ["_registry"]


def test_failing_back_and_becoming_a_standby_again():
    pair = Standby()
    pair.run(pair.write("t", b"stranded"))
    pair.run(Promotion(None, pair.new, everything).run(0, force=True))
    for source, target, end in (pair.new, pair.old, 5), (pair.old, pair.new, 6):
        pair.run(pair.write("t", b"new", client=source))
        pair.commit(end, source)
        pair.run(topics.delete(target, "t"))
        assert pair.run(Mirror(source, target).cycle()).faults == []
        assert pair.run(Promotion(source, target, everything).run(0)).is_open
        assert pair.run(visible(target, "t")) == pair.run(visible(source, "t"))
        assert pair.run(committed(target, "g")) == {PLACE: end}


@pytest.mark.parametrize("has_journal", [True, False])
def test_failing_back_does_not_take_an_idle_original_for_a_promoted_copy(has_journal):
    pair = Standby()
    pair.run(Promotion(None, pair.new, everything).run(0, force=True))
    pair.commit(4, pair.new)
    pair.run(pair.topic("busy", client=pair.new))
    if not has_journal:
        pair.run(topics.delete(pair.new, JOURNAL))
    pair.run(Mirror(pair.new, pair.old).cycle())
    outcome = pair.run(Promotion(pair.new, pair.old, everything).run(0))
    assert not outcome.is_open
    assert ("its own topic" if has_journal else "and 4 in the source") in outcome.obstacles[0]


def test_a_mistyped_topic_is_named():
    pair, wanted, text = Standby(), TopicSelection(["t", "typo"]), "--topic typo matches no topic"
    assert pair.run(status(pair.new, pair.old, wanted)).comparison.differences == [text]
    with pytest.raises(BackupMissing, match=text):
        pair.run(Promotion(pair.old, pair.new, wanted).run(600))
    forced = pair.run(Promotion(None, pair.new, wanted).run(0, force=True))
    assert forced.is_open and text in forced.obstacles


MUTANTS = [
    (groups._own_offset, "return present.offset", "return -1", "a_group_follows"),
    (groups.GroupFollower._update, "latest.get(partition, here)", "each", "a_slow_copier"),
    (StateWriter._reconcile, "[*dict.fromkeys(own), *others]", "own", "a_password_that"),
    (StateWriter._reconcile, "*dict.fromkeys(own)", "*own", "a_user_that_two"),
    (StateWriter._reconcile, "made[key] if key in refused", "own if key in refused", "a_refused"),
    (groups.renew, "p.topic in topics", "False", "offsets_last"),
    (entries.foreign, "each.value not in made.get(key, ())", "False", "only_copied"),
    (StateWriter._reconcile, "subject in source.unseen", "False", "what_the_mirror_may"),
    (ClusterTarget._recheck, "del positions[partition]", "pass", "what_the_target"),
    (comparison.is_purge, "min(", "max(", "a_purge"),
    (tombstones.deleted_keys, "return len(keys)", "return 0", "future_timestamps"),
]


@pytest.mark.guard
@pytest.mark.parametrize("function, right, wrong, name", MUTANTS, ids=[each[3] for each in MUTANTS])
def test_mutant_is_caught(function, right, wrong, name, monkeypatch):
    (test,) = [each for key, each in globals().items() if key.startswith(f"test_{name}")]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        test()
