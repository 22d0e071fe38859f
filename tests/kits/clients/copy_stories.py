"""One story for each rule of the copier, on two simulated clusters of one broker."""

from copy import deepcopy

import pytest
from msgspec.structs import replace

from partitions.clients.copy.backup import layout, pruning, verification
from partitions.clients.copy.backup.cycles import BackupCycles
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.cluster import describing, schemas
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.model import (
    BackupDamaged,
    BackupMissing,
    CopyFaultKind,
    CopyRefused,
    Exists,
)
from partitions.clients.kafka import (
    CONTROLLER,
    ClientError,
    TopicPartition,
    configs,
    imports,
    offsets,
    topics,
)
from partitions.clients.kafka import users as credentials
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.groups import progress, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.protocol.records import Codec, Record
from partitions.protocol.schemas.records import SchemaReference
from partitions.testing.reading import bounds, latest, visible
from tests.kits.clients.copies import (
    COMPACTED,
    SCHEMAS,
    SECOND_US,
    committed,
    framed,
    secret,
    values,
)

T0 = TopicPartition("t", 0)
ACLS_ON = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
STORIES = []


def story(work):
    STORIES.append(work)
    return work


async def transaction(site, producer, value, *, commits):
    """With None it stays open."""
    await producer.add([T0])
    identity = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
    await site.write("t", value, client=producer, base_sequence=0, transactional=True, **identity)
    if commits is not None:
        await producer.end(commits=commits)


async def settings_of(client, name):
    found = await configs.describe(client, ConfigOwnerType.TOPIC, [name])
    return {key: entry.value for key, entry in found[name].items()}


async def names(client):
    return {topic.name for topic in (await client.metadata()).topics if not topic.is_internal}


@story
async def only_committed_records_come_back(site):
    await site.topic("t", 2)
    producer = site.source.transactional_producer("p")
    await producer.start()
    whole = Record(key=b"k", value=b"plain", headers=(("h", b"1"), ("h", None)))
    await site.write("t", whole, codec=Codec.ZSTD)
    for value, commits in ((b"aborted", False), (b"kept", True), (b"lost", False), (b"open", None)):
        await transaction(site, producer, value, commits=commits)
    await site.write("t", b"behind the open one")
    await offsets.commit(site.old, "eager", {T0: 9})
    await site.backup()
    restore = await site.restore()
    assert await visible(site.new, "t", committed=False) == await visible(site.old, "t")
    assert await values(site.new, "t") == [b"plain", b"kept"]
    assert await bounds(site.new, "t") == (0, 7)
    assert await committed(site.new, "eager") == {T0: 7}
    assert restore.differences[1:] == ["group eager in t-0 goes back from 9 to the end, 7"]
    assert "could not see all that had committed" in restore.differences[0]
    assert await site.write("t", b"next", client=site.new) == 7


@story
async def all_else_comes_back(site):
    await site.topic("t", 1, {"max.message.bytes": "5000"})
    await site.write("t", b"a", b"b", b"c")
    await configs.alter(site.old, ConfigOwnerType.BROKER, {"": {"log.retention.ms": "-1"}})
    await configs.alter(site.old, ConfigOwnerType.GROUP, {"q": {"share.delivery.count.limit": "3"}})
    await resets.set_offsets(site.old, "q", GroupProtocol.SHARE, {T0: 2})
    commit = offsets.commit_request("g", {T0: 1})
    commit.topics[0].partitions[0].committed_metadata = "kept"
    await site.old.request(site.source.bootstrap[0], commit)
    acl = wire.create_acls.AclCreation(
        resource_type=2, resource_name="t", resource_pattern_type=3, principal="User:a", host="*",
        operation=3, permission_type=3,
    )  # fmt: skip
    await site.old.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
    quotas = wire.alter_client_quotas
    entry = quotas.RequestEntryData(
        entity=[quotas.EntityData(entity_type="user", entity_name=None)],
        ops=[quotas.OpData(key="producer_byte_rate", value=1e9, remove=False)],
    )
    await site.old.request(CONTROLLER, quotas.AlterClientQuotasRequest(entries=[entry]))
    user = credentials.Credential("a", 1, 4096, b"salt" * 4, b"stored.." * 4, b"server.." * 4)
    await credentials.import_credentials(site.old, [user])

    assert "left out" in (await site.backup()).description.omitted[0]
    assert not site.keys(layout.FILES)
    await site.backup(passphrase="right")
    assert not any(
        b"c3RvcmVk" in data or b"stored" in data for data in site.bucket.objects.values()
    )
    for passphrase in (None, "wrong"):
        with pytest.raises(CopyRefused, match="passphrase"):
            await site.restore(options=RestoreOptions(passphrase=secret(passphrase)))
    assert not await names(site.new)
    assert (
        await site.restore(options=RestoreOptions(passphrase=secret("right")))
    ).differences == []

    old, new = [await ClusterSource(each, users=True).describe() for each in (site.old, site.new)]
    assert [g.offsets[0].metadata for g in new.groups] == ["kept", None]
    assert (await progress.positions(site.new, "q", GroupProtocol.SHARE))[T0].offset == 2
    assert [g.settings for g in new.groups] == [g.settings for g in old.groups]
    assert new.topics == [replace(old.topics[0], id=new.topics[0].id)]
    for part in ("acls", "quotas", "settings", "users"):
        assert getattr(new, part) == getattr(old, part) and getattr(old, part)


@story
async def a_second_backup_reads_only_the_news(site):
    await site.topic("t")
    await site.write("t", b"a")
    await site.backup()
    again = site.process()
    assert (await again.backup().cycle()).bytes == 0
    assert again.requests.count("FETCH") == 1  # the last batch, which shows that it is the same log
    await site.write("t", b"b")
    assert 0 < (await site.backup()).bytes < 100
    await site.restore()
    assert await values(site.new, "t") == [b"a", b"b"]


@story
async def a_killed_backup_keeps_what_it_has_written(site):
    await site.topic("t")
    for number in range(8):
        await site.write("t", b"%d" % number * 800)
    first = site.process()
    site.source.spawn(first.backup(rate=1024).cycle())
    await site.sleep(3 * SECOND_US)
    await first.kill()
    assert 2 <= len(site.keys(layout.RECORDS)) < 8
    with pytest.raises(BackupMissing, match="not finished"):
        await site.restore()
    assert (await site.backup()).bytes < 6 * 900
    await site.restore()
    assert await visible(site.new, "t") == await visible(site.old, "t")


@story
async def a_deleted_topic_comes_back_beside_its_successor(site):
    await site.topic("t")
    await site.write("t", b"old")
    await offsets.commit(site.old, "g", {T0: 1})
    old_id = (await site.backup()).description.topics[0].id
    await topics.delete(site.old, "t")
    await site.backup()
    await site.restore(topics={"t": None})
    await site.topic("t")
    await site.write("t", b"new")
    await site.backup()
    await site.restore(into=site.source, topics={old_id: "before"})
    assert [await values(site.new, "t"), await values(site.old, "before")] == [[b"old"]] * 2
    assert await committed(site.old, "g") == {TopicPartition("before", 0): 1}
    assert await values(site.old, "t") == [b"new"]


@story
async def nothing_is_overwritten(site):
    for name in ("a", "t"):
        await site.topic(name)
        await site.write(name, b"saved")
    await site.backup()
    await site.topic("t", client=site.new)
    objects = dict(site.bucket.objects)
    with pytest.raises(Exists, match="never overwrites"):
        await site.restore()
    assert await names(site.new) == {"t"}
    await site.restore(topics={"a": None})
    with pytest.raises(Exists):
        await site.restore(topics={"a": None})
    assert site.bucket.objects == objects


@story
async def an_interrupted_restore_goes_on_from_its_own_recovery_point(site):
    await site.topic("t")
    await site.write("t", b"a")
    await offsets.commit(site.old, "g", {T0: 1})
    await site.backup()
    first = site.process()
    first.before["OFFSET_COMMIT"] = first.kill
    site.source.spawn(first.restore())
    await site.sleep(5 * SECOND_US)
    with pytest.raises(ClientError, match="POLICY_VIOLATION"):
        await site.write("t", b"early", client=site.new)
    await site.write("t", b"b")
    await site.backup()
    assert (await site.restore()).differences == []
    assert (await values(site.new, "t"), await committed(site.new, "g")) == ([b"a"], {T0: 1})


@story
async def a_time_cuts_inside_a_batch(site):
    await site.topic("t")
    now = site.now_ms()
    await site.write("t", Record(timestamp=now + 60_000, value=b"a clock that is ahead"))
    await offsets.commit(site.old, "g", {T0: 1})
    await site.backup()
    await site.sleep(10 * SECOND_US)
    times = [now + 1000 * second for second in (3, 4, 6, 2)]
    await site.write("t", *[Record(timestamp=at, value=b"v") for at in times], codec=Codec.GZIP)
    await offsets.commit(site.old, "g", {T0: 5})
    await site.old.delete_records("t", 0, 1)
    await site.backup()
    await site.restore(time_ms=now + 5000)
    assert [r.timestamp for r in await visible(site.new, "t")] == [now + 60_000, *times[:2]]
    assert await committed(site.new, "g") == {T0: 1}
    with pytest.raises(CopyRefused, match="no records of that time"):
        await site.restore(time_ms=now - 1, topics={"t": "early"})


@story
async def damage_at_the_time_can_be_skipped(site):
    await site.topic("t")
    await site.write("t", b"0")
    await site.backup()
    now = site.now_ms()
    await site.sleep(10 * SECOND_US)
    await site.write("t", *[Record(timestamp=now + ms, value=b"v") for ms in (4000, 6000)])
    await site.backup()
    key = site.keys(layout.RECORDS)[1]
    site.bucket.objects[key] = (7).to_bytes(8) + site.bucket.objects[key][8:]
    with pytest.raises(BackupDamaged):
        await site.restore(time_ms=now + 5000)
    (difference,) = (await site.restore(time_ms=now + 5000, skips_damage=True)).differences
    assert difference.startswith("t-0 may end too early: offsets 1")
    assert await values(site.new, "t") == [b"0"]


@story
async def trimmed_records_only_come_back_on_request(site):
    await site.topic("t")
    await site.write("t", b"0", b"1", b"2", b"3", codec=Codec.LZ4)
    await site.old.delete_records("t", 0, 1)
    await site.backup()
    await site.old.delete_records("t", 0, 3)
    await site.backup()
    await site.restore()
    assert await visible(site.new, "t") == await visible(site.old, "t")
    assert await bounds(site.new, "t") == (3, 4)
    await site.restore(topics={"t": "all"}, all_records=True)
    assert await values(site.new, "all") == [b"1", b"2", b"3"]


@story
async def old_records_do_not_expire(site):
    await site.topic("t", 1, {"retention.ms": "5000", "retention.basis": "timestamp"})
    await site.write("t", b"a")
    await site.backup()
    await site.sleep(6 * SECOND_US)
    (difference,) = (await site.restore()).differences
    assert "retention.ms is -1" in difference
    await site.sleep(4 * SECOND_US)
    assert await values(site.new, "t") == [b"a"]


@story
async def inherited_settings_are_kept_and_acting_ones_are_not(site):
    wanted = {"log.retention.ms": "-1", "leader.replication.throttled.rate": "1000"}
    await configs.alter(site.old, ConfigOwnerType.BROKER, {"": wanted})
    await site.topic("t")
    await site.backup()
    await site.topic("theirs", client=site.new)
    differences = (await site.restore()).differences
    assert ["side effects" in each for each in differences] == [True, False]
    assert await describing.cluster_settings(site.new) == {}
    assert await settings_of(site.new, "t") == await settings_of(site.old, "t")


@story
async def retention_that_overtakes_is_an_error(site):
    await site.topic("t")
    await site.write("t", b"0")
    await site.backup()
    mirror = site.process().mirror()
    await mirror.cycle()
    for value in (b"1", b"2", b"3"):
        await site.write("t", value)
    await site.old.delete_records("t", 0, 3)
    for done in (await site.backup(), await mirror.cycle()):
        (fault,) = done.faults
        assert fault.kind is CopyFaultKind.OVERTAKEN and "offsets 1 to 2" in str(fault)
    assert await values(site.new, "t") == [b"0"]
    assert (await site.backup()).faults == []
    assert len((await verification.verify(site.process().repository)).faults) == 1
    await site.restore(topics={"t": "u"})
    assert await visible(site.new, "u") == await visible(site.old, "t")


@story
async def a_missed_tombstone_does_not_bring_its_key_back(site):
    await site.topic("t", 1, COMPACTED | {"delete.retention.ms": "1000"})
    await site.write("t", Record(key=b"gone", value=b"1"))
    await site.write("t", Record(key=b"kept", value=b"1"))
    await site.backup()
    await site.write("t", Record(key=b"gone"))
    while any(record.key == b"gone" for record in await visible(site.old, "t")):
        await site.write("t", Record(key=b"other", value=bytes(1000)))
        await site.sleep(SECOND_US)
    (fault,) = (await site.backup()).faults
    assert (fault.kind, fault.start, fault.is_cured) == (CopyFaultKind.TOMBSTONES, 2, True)
    await site.restore()
    assert latest(await visible(site.new, "t")) == latest(await visible(site.old, "t"))


@story
async def a_mirror_that_has_copied_only_a_gap_needs_no_tombstone(site):
    await site.topic("t", 1, COMPACTED)
    await site.process().mirror().cycle()
    while not (found := await visible(site.old, "t")) or found[0].offset < 2:
        await site.write("t", Record(key=b"k", value=bytes(1000)))
        await site.sleep(SECOND_US)
    await imports.append(site.new, {TopicPartition("t", 0): imports.ImportPiece(0, b"", 1)})
    assert (await site.process().mirror().cycle()).faults == []
    assert latest(await visible(site.new, "t")) == latest(await visible(site.old, "t"))


@story
async def a_topic_that_keeps_no_tombstones_is_still_saved(site):
    await site.topic("t", 1, COMPACTED | {"delete.retention.ms": "0"})
    for key in (b"a", b"b", b"c", b"c", b"d", b"e"):
        await site.write("t", Record(key=key, value=bytes(900)))
    await site.sleep(3 * SECOND_US)
    assert {fault.kind for fault in (await site.backup(rate=1024)).faults} == {
        CopyFaultKind.TOMBSTONES
    }
    await site.restore()
    assert await visible(site.new, "t") == await visible(site.old, "t")


@story
async def a_copy_that_may_have_deleted_keys_says_so_until_it_is_replaced(site):
    async def doubts(name):
        verified = await verification.verify(site.process().repository)
        restored = await site.restore(topics={"t": name})
        return ["deleted keys" in each for each in (*verified.differences, *restored.differences)]

    await site.topic("t", 1, COMPACTED | {"delete.retention.ms": "500"})
    for key in (b"a", b"b", b"c", b"c", b"d", b"d", b"e", b"f"):
        await site.write("t", Record(key=key, value=bytes(900)))
    await site.sleep(3 * SECOND_US)
    faults = (await site.backup(rate=1024)).faults
    assert [fault.is_copied_anew for fault in faults] == [True, True, False]
    assert (await site.backup()).faults == []
    assert await doubts("slow") == [True, True]
    await site.backup(is_full=True)
    assert await doubts("fast") == []


async def _lose_the_last_records(site, copy, last=None):
    """The source's broker goes back to a stale copy of its disk, and takes other records. Both logs
    have the batch `last` after their first new record."""
    broker = site.source.brokers[1]
    await site.topic("t")
    await site.write("t", b"kept")
    await broker.stop()
    earlier = deepcopy(broker.disk)
    broker.start()
    await site.write("t", b"lost")
    if last:
        await site.write("t", last, at_ms=1)
    await copy()
    await broker.stop()
    broker.disk = earlier
    for _ in range(2):  # an epoch that the lost log never had
        broker.start()
        await bounds(site.old, "t")
        await broker.stop()
    broker.start()
    await site.write("t", b"other")
    if last:
        await site.write("t", last, at_ms=1)
    await site.write("t", b"more")


@story
async def a_truncated_source_is_copied_anew(site):
    """Only the leader epochs show it, because the last copied batch was produced again."""
    await _lose_the_last_records(site, site.backup, b"again")
    (fault,) = (await site.backup()).faults
    assert (fault.kind, fault.start, fault.end) == (CopyFaultKind.TRUNCATED, 1, 3)
    await site.restore()
    assert await values(site.new, "t") == [b"kept", b"other", b"again", b"more"]


@story
async def a_truncated_source_stops_a_new_mirror(site):
    await _lose_the_last_records(site, site.process().mirror().cycle)
    (fault,) = (await site.process().mirror().cycle()).faults
    assert fault.kind is CopyFaultKind.TRUNCATED
    assert await values(site.new, "t") == [b"kept", b"lost"]


@story
async def a_mirror_follows_and_stops_at_a_topic_made_anew(site):
    mirror = site.process().mirror()
    await site.topic("t")
    await mirror.cycle()
    await topics.grow(site.old, "t", 2)
    await configs.alter(site.old, ConfigOwnerType.TOPIC, {"t": {"retention.ms": "-1"}})
    await site.write("t", b"a", b"b", partition=1)
    await offsets.commit(site.old, "g", {TopicPartition("t", 1): 5})
    assert (await mirror.cycle()).faults == []
    await site.old.delete_records("t", 1, 1)
    await mirror.cycle()
    assert await values(site.new, "t", 1) == [b"b"]
    assert await committed(site.new, "g") == {TopicPartition("t", 1): 2}
    assert (await settings_of(site.new, "t"))["retention.ms"] == "-1"
    await topics.delete(site.old, "t")
    await site.topic("t")
    await site.write("t", b"other")
    assert [fault.kind for fault in (await mirror.cycle()).faults] == [CopyFaultKind.RECREATED]
    assert await values(site.new, "t") == []


async def _three_objects(site):
    await site.topic("t")
    for value in (b"0", b"1", b"2"):
        await site.write("t", value)
        await site.backup()
    return site.keys(layout.RECORDS)


@story
async def a_missing_object_is_named(site):
    del site.bucket.objects[(await _three_objects(site))[1]]
    (fault,) = (await verification.verify(site.process().repository)).faults
    assert (fault.start, fault.end) == (1, 2)
    with pytest.raises(BackupDamaged, match="t-0: offset 1"):
        await site.restore()
    assert not await names(site.new)
    assert "offset 1" in (await site.restore(skips_damage=True)).differences[0]
    assert await values(site.new, "t") == [b"0", b"2"]
    await site.backup(is_full=True)
    await pruning.prune(site.process().repository, before_ms=None)
    assert (await verification.verify(site.process().repository)).faults == []
    assert len(site.keys(layout.RECORDS)) == 1


@story
async def a_damaged_object_is_named(site):
    key = (await _three_objects(site))[1]
    # A batch's own checksum does not cover its offset.
    site.bucket.objects[key] = (7).to_bytes(8) + site.bucket.objects[key][8:]
    (fault,) = (await verification.verify(site.process().repository)).faults
    assert (fault.start, fault.end) == (1, 2)
    (fault,) = (await site.restore()).faults
    assert (fault.kind, fault.start, fault.end) == (CopyFaultKind.DAMAGED, 1, 2)
    with pytest.raises(ClientError, match="POLICY_VIOLATION"):
        await site.write("t", b"early", client=site.new)


@story
async def a_damaged_recovery_point_is_built_around(site):
    await _three_objects(site)
    site.bucket.objects[site.keys(layout.POINTS)[-1]] = b""
    with pytest.raises(BackupDamaged):
        await site.restore()
    with pytest.raises(BackupDamaged, match="nothing is removed"):
        await pruning.prune(site.process().repository, before_ms=None)
    assert (await site.backup()).bytes == 0
    await site.restore()
    assert await values(site.new, "t") == [b"0", b"1", b"2"]


@story
async def prune_keeps_what_is_needed(site):
    await site.topic("gone")
    await site.write("gone", b"x")
    await _three_objects(site)
    await topics.delete(site.old, "gone")
    await site.old.delete_records("t", 0, 1)
    await site.backup()
    site.bucket.objects["records/theirs"] = b""
    await site.topic("new")
    await site.write("new", b"y")
    writer, repository = site.process(), site.process().repository

    async def prune():
        writer.before["list"] = prune  # the last listing is that before the recovery point
        if len(site.keys(layout.RECORDS)) == 6:
            assert (await pruning.prune(repository, before_ms=None, dry_run=True)).objects == 2
            assert (await pruning.prune(repository, before_ms=None)).topics == ["gone"]

    await prune()
    await writer.backup().cycle()
    assert (len(site.keys(layout.RECORDS)), len(site.keys(layout.POINTS))) == (4, 2)
    await site.restore()
    assert [await values(site.new, name) for name in ("t", "new")] == [[b"1", b"2"], [b"y"]]


@story
async def a_writer_does_not_build_on_what_another_has_pruned(site):
    await _three_objects(site)
    await site.write("t", b"3")
    slow = site.process()

    async def other():
        await site.backup(is_full=True)
        await pruning.prune(site.process().repository, before_ms=None)

    slow.before["FETCH"] = other
    await slow.backup().cycle()
    assert (await verification.verify(slow.repository)).faults == []


@story
async def another_clusters_backup_is_left_alone(site):
    await site.topic("t")
    late = site.process()
    late.before["put"] = lambda: BackupCycles(site.process().repository).announce("other")
    with pytest.raises(CopyRefused, match="another cluster"):
        await late.backup().cycle()
    assert site.keys(layout.SOURCES) == [layout.source_key("other")]
    site.bucket.objects.clear()
    await site.backup()
    objects = dict(site.bucket.objects)
    with pytest.raises(CopyRefused, match="backup of cluster simulated"):
        await BackupCycles(site.process().repository).announce("other")
    assert site.bucket.objects == objects


@story
async def a_schema_registered_during_a_description_is_not_missed(site):
    await site.register("t-value", 1, 1, '"int"')
    await site.topic("t")
    process = site.process()

    async def meanwhile():
        schema_id = len(await values(site.old, SCHEMAS)) + 1
        await site.register("t-value", schema_id, schema_id, f'"v{schema_id}"')
        await site.write("t", framed(schema_id))
        process.before["LIST_OFFSETS"] = meanwhile

    await meanwhile()
    await process.backup().cycle()
    await site.restore()
    known = (await schemas.read_registry(site.new)).schemas
    assert {int.from_bytes(each[1:5]) for each in await values(site.new, "t")} <= known.keys()


@story
async def schemas_are_added_unless_their_ids_clash(site):
    await site.register("shared", 1, 2, '"base"')
    await site.register("named", 1, 3, '"own"', references=(SchemaReference("b", "shared", 1),))
    await site.register("clash-value", 1, 1, '"ours"')
    await site.register("theirs", 1, 4, '"hidden"')
    for name, schema_ids in (("t", [3, 4]), ("clash", [1]), ("plain", [])):
        await site.topic(name)
        await site.write(name, b"text", *map(framed, schema_ids))
    await site.register("named", 1, 3, None)
    await site.backup()
    await site.register("theirs", 1, 1, '"theirs"', client=site.new)
    for choice in ({}, {"clash": None}):
        with pytest.raises(CopyRefused, match="schema id 1"):
            await site.restore(topics=choice)
    assert await names(site.new) == {SCHEMAS}
    (difference,) = (await site.restore(topics={"t": "u", "plain": None})).differences
    assert "subject theirs" in difference
    state = await schemas.read_registry(site.new)
    texts = {schema_id: each.value.schema for schema_id, each in state.schemas.items()}
    assert texts == {1: '"theirs"', 2: '"base"', 3: '"own"', 4: '"hidden"'}
    assert [each.schema.id for each in state.versions("theirs")] == [1]


@story
async def the_id_of_a_deleted_schema_clashes_too(site):
    await site.topic("t")
    await site.register("t-value", 1, 1, '"ours"')
    await site.write("t", framed(1))
    await site.register("t-value", 1, 1, None)
    await site.backup()
    await site.register("theirs", 1, 1, '"theirs"', client=site.new)
    with pytest.raises(CopyRefused, match="schema id 1"):
        await site.restore()


@story
async def a_setting_that_acts_comes_back_on_request(site):
    url, tiered = "remote.log.storage.url", "remote.storage.enable"
    await configs.alter(site.old, ConfigOwnerType.BROKER, {"": {url: "s3://bucket"}})
    await site.topic("t", 1, {tiered: "true"})
    await site.write("t", b"a")
    await site.backup()
    assert len((await site.restore()).differences) == 2
    assert (await settings_of(site.new, "t"))[tiered] == "false"
    await topics.delete(site.new, "t")
    assert (await site.restore(options=RestoreOptions(acting=[url, tiered]))).differences == []
    assert await settings_of(site.new, "t") == await settings_of(site.old, "t")
    assert await values(site.new, "t") == [b"a"]


@story
async def a_time_keeps_the_schemas_of_its_records(site):
    await site.topic("t")
    now = site.now_ms()
    await site.sleep(SECOND_US)
    await site.register("t-value", 1, 1, '"int"')
    await site.write("t", framed(1), at_ms=now)
    await site.register("t-value", 1, 1, None)
    await site.backup()
    await site.restore(time_ms=now)
    assert await values(site.new, "t") == [framed(1)]
    assert list((await schemas.read_registry(site.new)).schemas) == [1]
