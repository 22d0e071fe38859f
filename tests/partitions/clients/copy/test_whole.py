"""Backups, prunes and promotions know what they lack, and give no false alarm."""

import pytest
import trio

from metadata.store.host.copying import without_users
from metadata.store.state.machine import StoreMachine
from partitions.clients.copy.backup import (
    gaps,
    holdings,
    last_copies,
    layout,
    pruning,
    verification,
)
from partitions.clients.copy.backup.files import StoreBackup
from partitions.clients.copy.cluster.describing import HIDDEN_TOPICS, NO_ACLS
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.findings import FindingKind
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.model import TopicSelection
from partitions.clients.kafka import CONTROLLER, TopicPartition, offsets, topics, users
from partitions.protocol import wire
from tests.kits.clients.copies import ACLS, SECOND_US, mutate, show, tell, values
from tests.kits.clients.copy_stories import transaction

OPEN_ACLS = ACLS | {"allow.everyone.if.no.acl.found": "true"}
TOPIC, CLUSTER = 2, 4
ALL = 2


async def allow(site, user, name, kind=TOPIC):
    """The first ACL of a resource hides it from all other users."""
    acl = wire.create_acls.AclCreation(
        resource_type=kind,
        resource_name=name,
        resource_pattern_type=3,
        principal=f"User:{user}",
        host="*",
        operation=ALL,
        permission_type=3,
    )
    await site.old.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
    await site.sleep(SECOND_US)


async def verify(site):
    return await verification.verify(site.process().repository)


async def prune(site, **options):
    return await pruning.prune(site.process().repository, before_ms=None, **options)


# --- gaps


async def consumed_gap(site, settings, is_loss, is_full=False):
    """Offset 1 is consumed and deleted within the 10 s between two backups."""
    await site.check_retention_every(3_600_000)
    await site.topic("t", 1, settings)
    await site.write("t", b"saved")
    await site.backup()
    await site.write("t", b"missed")
    await offsets.commit(site.old, "g", {TopicPartition("t", 0): 2})
    await site.old.delete_records("t", 0, 2)
    await site.sleep(10 * SECOND_US)
    await site.write("t", bytes(1000))
    for expected in ([(1, 2)] * is_loss, []):
        writer = site.process().backup(is_full=is_full)
        assert (await writer.cycle()).faults == []
        assert [(each.start, each.end) for each in writer.target.gaps.unreported] == expected, "gap"
        assert writer.progress.faults == len(expected)
        await prune(site)
        found = await verify(site)
        assert (len(found.lacking), found.faults, found.differences) == (len(expected), [], [])


@pytest.mark.parametrize(
    ("settings", "is_loss"),
    [
        ({"retention.ms": "5000"}, True),
        ({"retention.ms": "60000"}, False),
        ({"retention.ms": "-1"}, False),
        ({"retention.bytes": "1000"}, True),
        ({"retention.bytes": "100000"}, False),
    ],
)
def test_a_gap_counts_once_if_retention_could_have_caused_it(settings, is_loss):
    tell(consumed_gap, settings, is_loss)


def test_a_full_backup_notices_a_gap_too():
    tell(consumed_gap, {"retention.ms": "5000"}, True, True)


@pytest.mark.parametrize(
    ("limit", "read_max", "small", "is_loss"),
    [
        ("1000", 10_000, 1, True),
        ("100000", 10_000, 1, False),
        ("100000", 10_000, 70, False),
        ("100000", 50, 1, True),
    ],
)
def test_a_deletion_that_overtakes_the_copy_is_judged_by_what_the_source_keeps(
    limit, read_max, small, is_loss, monkeypatch
):
    """Kafka Streams purges all that the backup has described, before any of it is read. The first
    read of the rest only gets a small record, which says nothing about the next. Many short
    reads, as of small segments, do not make a partition large."""
    monkeypatch.setattr("partitions.clients.copy.cluster.source.CHECK_BYTES", 100)
    monkeypatch.setattr("partitions.clients.copy.cluster.source.SIZE_BYTES_MAX", read_max)

    async def story(site):
        await site.check_retention_every(3_600_000)
        await site.topic("t", 1, {"retention.ms": "-1", "retention.bytes": limit})
        await site.backup()
        await site.write("t", b"described")
        writer = site.process().backup()
        describe = writer._describe

        async def describe_and_purge():
            description = await describe()
            await site.write("t", b"later")
            await offsets.commit(site.old, "g", {TopicPartition("t", 0): 2})
            await site.old.delete_records("t", 0, 2)
            for _ in range(small):
                await site.write("t", b"small")
            await site.write("t", bytes(1000))
            return description

        writer._describe = describe_and_purge
        assert (await writer.cycle()).faults == []
        assert len(writer.target.gaps.unreported) == is_loss

    tell(story)


# --- permissions


@pytest.mark.parametrize(
    ("selection", "is_lacking"),
    [
        ({}, True),
        ({"topics": ["s*"]}, True),
        ({"topics": ["orders"]}, False),
        ({"topics": ["o*"]}, False),
        ({"excluded": ["salaries"]}, False),
    ],
)
def test_a_hidden_topic_counts_if_it_is_selected(selection, is_lacking):
    async def story(site):
        for name in ("orders", "salaries"):
            await site.topic(name)
        await allow(site, "alice", "salaries")
        said = (await site.backup(**selection)).description.unauthorized
        assert said == (await verify(site)).lacking
        assert bool(said) == is_lacking == ("salaries" in " ".join(said))

    tell(story, settings=OPEN_ACLS)


def test_the_acl_of_a_deleted_topic_hides_nothing():
    async def story(site):
        await allow(site, "alice", "gone")
        description = (await site.backup()).description
        assert HIDDEN_TOPICS in description.omitted and description.unauthorized == []

    tell(story, settings=OPEN_ACLS)


def test_the_rest_of_the_cluster_counts_unless_topics_are_named():
    async def story(site):
        await site.topic("t")
        await allow(site, "alice", "kafka-cluster", CLUSTER)
        assert {HIDDEN_TOPICS, NO_ACLS} <= {*(await site.backup()).description.unauthorized}
        assert (await site.backup(topics=["*"])).description.unauthorized == []

    tell(story, settings=OPEN_ACLS)


# --- prunes


async def unnamed_and_hidden(site):
    for name in ("orders", "salaries"):
        await site.topic(name)
    await site.backup()
    await allow(site, "alice", "salaries")
    for names in (["orders"], ["orders"], []):
        await site.backup(topics=names)
        assert (await prune(site)).topics == [], "pruned"
    await show(site, site.old)
    await topics.delete(site.old, "salaries")
    await site.backup(topics=["orders"])
    assert (await prune(site)).topics == ["salaries"]


def test_a_topic_that_is_hidden_is_not_pruned_as_deleted():
    tell(unnamed_and_hidden, settings=OPEN_ACLS)


async def users_left_out(site):
    await users.import_credentials(site.old, [users.Credential("a", 1, 4096, *[bytes(32)] * 3)])
    for passphrase in ("p", "p", None, None):
        await site.backup(passphrase=passphrase)
    done = await prune(site)
    assert (done.points, done.kept_points) == (1, 3), "pruned"
    assert "lack the users" in done.notices[0] and site.keys(layout.FILES)
    assert (await prune(site, drops_left_out=True)).kept_points == 1
    assert site.keys(layout.FILES) == []


def test_the_last_copy_of_the_users_is_only_pruned_on_request():
    tell(users_left_out)


def test_a_prune_reads_the_kept_points_once_if_the_users_were_never_saved():
    async def story(site):
        credential = users.Credential("a", 1, 4096, *[bytes(32)] * 3)
        await users.import_credentials(site.old, [credential])
        for _ in range(20):
            await site.backup()
        site.bucket.requests.clear()
        assert (await prune(site, keep=19)).points == 1
        assert 20 <= site.bucket.requests["get"] < 30

    tell(story)


def test_the_last_copy_of_the_acls_stays():
    async def story(site):
        await allow(site, "alice", "t")
        await site.backup()
        await allow(site, "alice", "kafka-cluster", CLUSTER)
        await site.backup()
        done = await prune(site)
        assert done.points == 0 and "lack the ACLs" in done.notices[0]

    tell(story, settings=OPEN_ACLS)


SAVED, LEFT_OUT, ABSENT = StoreBackup(b"keys"), StoreBackup(is_left_out=True), StoreBackup()


def without_keys(revision):
    machine = StoreMachine()
    machine.keys.revision = revision
    return StoreBackup(trio.run(without_users, machine))


@pytest.mark.parametrize(
    ("history", "kept"),
    [
        ([SAVED, SAVED, LEFT_OUT, LEFT_OUT], 3),
        ([SAVED, LEFT_OUT, SAVED], 1),
        ([SAVED, ABSENT, LEFT_OUT], 1),
        ([SAVED, ABSENT], 1),
        ([without_keys(1), LEFT_OUT], 1),
        ([without_keys(3), LEFT_OUT], 2),
    ],
)
def test_the_store_stays_unless_a_later_backup_has_looked_for_it(history, kept):
    async def story(site):
        for store in history:

            async def read(store=store):
                return store

            writer = site.process().backup()
            writer.target._store = read
            await writer.cycle()
        assert (await prune(site)).kept_points == kept

    tell(story)


# --- restores


async def behind_a_transaction(site, is_thorough, is_behind=True):
    await site.topic("t")
    await site.write("t", b"saved")
    producer = site.source.transactional_producer("p")
    await producer.start()
    await transaction(site, producer, b"open", commits=None)
    if is_behind:
        other = site.source.transactional_producer("bank")
        await other.start()
        await site.transact(other, "t", b"committed")
        await site.sleep(SECOND_US)
    writer = site.process().backup()
    writer._cluster._patience_s, writer._cluster._is_thorough = 1, is_thorough
    time_ms = (await writer.cycle()).description.taken_ms
    assert len((await verify(site)).lacking) == is_behind
    for name, when in ("newest", None), ("exact", time_ms), ("later", time_ms + 1):
        done = await site.restore(topics={"t": name}, time_ms=when)
        kinds = [each.kind for each in done.findings if each.is_difference]
        assert kinds == [FindingKind.HELD_BACK] * is_behind, "half"
        assert await values(site.new, name) == [b"saved"]
    await producer.end(commits=False)
    await site.sleep(SECOND_US)
    await writer.cycle()
    assert (await verify(site)).lacking == []
    for name, when in ("whole", None), ("completed", time_ms + 1):
        assert (await site.restore(topics={"t": name}, time_ms=when)).differences == []
        assert await values(site.new, name) == [b"saved"] + [b"committed"] * is_behind


@pytest.mark.parametrize("is_behind", [True, False])
@pytest.mark.parametrize("is_thorough", [True, False])
def test_a_restore_names_committed_records_that_a_transaction_held_back(is_thorough, is_behind):
    tell(behind_a_transaction, is_thorough, is_behind)


# --- promotions


async def promotion(site, **selection):
    return await Promotion(site.old, site.new, TopicSelection(**selection)).run(0)


@pytest.mark.parametrize(
    ("selection", "is_named"),
    [({}, True), ({"excluded": ["b"]}, False), ({"topics": ["a"]}, False)],
)
def test_a_promotion_names_a_wanted_topic_that_is_not_mirrored(selection, is_named):
    async def story(site):
        for name in "ab":
            await site.topic(name)
        await Mirror(site.old, site.new, wanted=TopicSelection(["a"])).cycle()
        done = await promotion(site, **selection)
        assert done.is_open and done.obstacles == []
        assert ["has left out b:" in text for text in done.left_behind] == [True] * is_named

    tell(story)


def test_a_topic_that_was_promoted_earlier_is_not_left_behind():
    async def story(site):
        for name in "ab":
            await site.topic(name)
        await Mirror(site.old, site.new, wanted=TopicSelection()).cycle()
        assert (await promotion(site, topics=["a"])).is_open
        await Mirror(site.old, site.new, wanted=TopicSelection(excluded=["a"])).cycle()
        done = await promotion(site)
        assert done.is_open and done.left_behind == ()

    tell(story)


def test_a_promotion_names_a_hidden_topic():
    async def story(site):
        for name in ("orders", "salaries"):
            await site.topic(name)
        await allow(site, "alice", "salaries")
        await site.process().mirror().cycle()
        done = await promotion(site)
        assert done.is_open and "salaries" in done.left_behind[-1]

    tell(story, settings=OPEN_ACLS)


@pytest.mark.guard
@pytest.mark.parametrize(
    ("function", "right", "wrong", "story"),
    [
        (gaps.retention_gaps, "if causes:", "if False:", (consumed_gap, {"retention.ms": "1"}, 1)),
        (gaps.retention_gaps, " <= reached", "", (consumed_gap, {}, 0)),
        (holdings.holdings_in, "in topic.held_back", "in ()", (behind_a_transaction, True)),
        (last_copies.last_copies, "found[name] = key", "pass", (users_left_out,)),
        (ClusterSource.with_hidden, ".unnamed, *unseen", ".unnamed", (unnamed_and_hidden,)),
    ],
)
def test_mutant_is_caught(function, right, wrong, story, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError, match=r"^(gap|half|pruned)"):
        tell(*story, settings=OPEN_ACLS)
