"""What a target refuses stops nothing else, in restores and in mirrors."""

import pytest
from msgspec.structs import replace

from metadata.cluster.settings.consistency import DEAD_LETTER_PREFIX, DEAD_LETTERS
from partitions.clients.copy.backup.planned_points import RestoreSelection
from partitions.clients.copy.backup.restore import BackupRestore, RestoreOptions
from partitions.clients.copy.cluster import describing, security
from partitions.clients.copy.findings import FindingKind
from partitions.clients.copy.mirror.status import status
from partitions.clients.copy.model import (
    AclBinding,
    CopiedGroup,
    CopiedOffset,
    CopiedUser,
    Quota,
)
from partitions.clients.kafka import TopicPartition, configs, offsets, topics, users
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.testing.logs import quiet_logs
from tests.kits.clients.copies import SECOND_US, Site, committed, mutate, values
from tests.kits.clients.copy_stories import ACLS_ON
from tests.partitions.clients.copy.acls import create, delete

DENY, ALLOW = 2, 3
PREFIXED = 4
WRITE, ALTER = 4, 7
HOST_NAME = "app.example"


def acl(topic, permission=ALLOW, host="*", pattern_type=3):
    return AclBinding(2, topic, pattern_type, "User:app", host, 3, permission)


@pytest.fixture
def site():
    with quiet_logs():
        yield Site(settings=ACLS_ON)


async def prepared(site, options=None, **saved):
    """Return a restore of the topic `t`, whose backup also has what only Kafka would accept."""
    await site.topic("t", 2)
    (topic,) = (await site.backup()).description.topics
    process = site.process()
    client = process.client(site.target)
    restore = BackupRestore(
        process.repository, client, RestoreSelection(), options or RestoreOptions()
    )
    await restore.prepare()
    long, short = CopiedOffset(topic.id, 0, 0, "x" * 5000), CopiedOffset(topic.id, 1, 0)
    groups = [CopiedGroup("g", offsets=[long, short])] if "users" in saved else []
    restore.description = replace(restore.description, groups=groups, **saved)
    restore.copier._source._description = restore.description
    return restore


GOOD_ACLS = [acl(f"t{number:03}") for number in range(250)]
GOOD_QUOTA = Quota((("user", "b"),), "producer_byte_rate", 1.0)
REFUSABLE = {
    "acls": [acl("a", host=HOST_NAME), *GOOD_ACLS],
    "quotas": [Quota((("ip", HOST_NAME),), "connection_creation_rate", 1.0), GOOD_QUOTA],
}


def test_a_restore_names_each_refused_entry_once_and_writes_the_others(site):
    async def story():
        saved = [CopiedUser(name, 1, n, *[bytes(32)] * 3) for name, n in (("a", 1), ("b", 4096))]
        restore = await prepared(site, users=saved, **REFUSABLE)
        assert await restore.copy() == []
        assert [each.kind for each in restore.findings] == [FindingKind.REFUSED] * 4
        reasons = "t-0: not copied: offset metadata", "1 iterations", "not an IP", "neither an IP"
        assert all(map(str.__contains__, restore.differences, reasons, strict=False)), (
            restore.differences
        )
        written = restore.written
        assert await describing.list_acls(site.new) == written.acls == GOOD_ACLS
        assert await describing.quotas(site.new) == written.quotas == [GOOD_QUOTA]
        assert [each.user for each in await users.export_credentials(site.new)] == ["b"]
        assert written.users == saved[1:]
        assert await committed(site.new, "g") == {TopicPartition("t", 1): 0}

    site.run(story())


def test_a_dry_run_foresees_refusals_and_changes_nothing(site):
    async def story():
        restore = await prepared(site, settings={"log.retention.ms": "5000"}, **REFUSABLE)
        await restore.validate()
        assert [HOST_NAME in each for each in restore.differences] == [True, True]
        assert restore.written.acls == GOOD_ACLS
        here = await describing.describe_cluster(site.new, lambda name: True, with_users=False)
        assert not (here.acls or here.quotas or here.topics or "log.retention.ms" in here.settings)

    site.run(story())


def test_a_dry_run_accepts_dead_letters_under_the_prefix_that_it_would_restore(site):
    async def story():
        await configs.alter(site.old, ConfigOwnerType.BROKER, {"": {DEAD_LETTER_PREFIX: "dead-"}})
        await site.sleep(SECOND_US)
        await configs.alter(site.old, ConfigOwnerType.GROUP, {"q": {DEAD_LETTERS: "dead-q"}})
        await site.sleep(SECOND_US)
        await site.backup()
        process = site.process()
        client = process.client(site.target)
        restore = BackupRestore(process.repository, client, RestoreSelection(), RestoreOptions())
        await restore.prepare()
        await restore.validate()
        assert restore.differences == [] == (await site.restore()).differences

    site.run(story())


def test_the_refusal_of_a_whole_request_is_one_finding():
    site = Site()
    restore = site.run(prepared(site, RestoreOptions(allows_unprotected=True), acls=GOOD_ACLS))
    site.run(restore.copy())
    (text,) = restore.differences
    assert text.startswith("the ACLs: not copied: no authorizer") and restore.written.acls == []


@pytest.mark.parametrize(
    ("removals", "others", "refused", "needed"),
    [
        ([acl("t", DENY), acl("t")], [], acl("t"), [acl("t", DENY)]),
        ([acl("t"), acl("t", host="::1")], [], acl("t"), [acl("t")]),
        ([acl("t")], [acl("t", host="::1")], acl("t"), []),
        ([acl("t")], [acl("*")], acl("t"), []),
        ([acl("t", DENY)], [acl("t")], acl("u"), []),
        ([acl("tv", DENY)], [acl("tv")], acl("t", pattern_type=PREFIXED), [acl("tv", DENY)]),
        ([acl("*", DENY)], [acl("*")], acl("t"), [acl("*", DENY)]),
    ],
)
def test_a_resource_with_a_refused_acl_keeps_its_denials_and_its_last_acl(
    removals, others, refused, needed
):
    refused = replace(refused, host=HOST_NAME)
    assert security.still_needed(removals, [refused], removals + others) == {*needed}


def test_a_mirror_goes_on_past_a_refused_acl_and_its_status_gives_the_reason(site, monkeypatch):
    list_acls, of_kafka = describing.list_acls, [acl("t", DENY, HOST_NAME)]

    async def as_on_kafka(client):
        is_source = (await client.brokers()).keys() == {1}
        return await list_acls(client) + (of_kafka if is_source else [])

    async def differences():
        await mirror.cycle()
        await site.sleep(SECOND_US)
        return (await status(site.new, site.old, lambda name: True)).comparison.differences

    async def story():
        await site.topic("t")
        await create(site.old, acl("t", DENY), acl("t"), acl("revoked"))
        assert await differences() == []
        monkeypatch.setattr(describing, "list_acls", as_on_kafka)
        await delete(site.old, acl("t", DENY), acl("revoked"))
        await create(site.old, acl("new"))
        found = await differences()
        assert acl("t", DENY) in await list_acls(site.new), "a denial is lost"
        refused, kept = found
        assert "neither an IP address" in refused
        assert await list_acls(site.new) == [acl("new"), acl("t", DENY), acl("t")]
        assert "not removed" in kept and mirror.progress.refused_changes == 2
        # The mirror has given up its claim, so this one is the operator's.
        await create(site.new, acl("revoked"))
        of_kafka.clear()
        assert await differences() == []
        assert await list_acls(site.new) == [acl("new"), acl("revoked"), acl("t")]
        assert not mirror.target.journal.section("refusals")

    mirror = site.process().mirror()
    site.run(story())


def test_a_mutant_removes_a_denial_whose_successor_is_refused(site, monkeypatch):
    mutate(monkeypatch, security.still_needed, "== AclPermission.DENY", "is None")
    with pytest.raises(AssertionError, match=r"^a denial is lost"):
        test_a_mirror_goes_on_past_a_refused_acl_and_its_status_gives_the_reason(site, monkeypatch)


@pytest.mark.parametrize(("operation", "reason"), [(ALTER, "partitions"), (WRITE, "be written")])
def test_a_topic_that_a_mirror_may_not_change_stops_no_other(operation, reason):
    site = Site(settings=ACLS_ON | {"super.users": "", "allow.everyone.if.no.acl.found": "true"})
    everybody = AclBinding(2, "t", 3, "User:*", "*", 2, ALLOW)

    async def story():
        await site.topic("t")
        await site.topic("other")
        await site.process().mirror().cycle()
        await create(site.new, everybody, replace(everybody, operation=operation, permission=DENY))
        await topics.grow(site.old, "t", 2)
        await site.write("other", b"a")
        await offsets.commit(site.old, "g", {TopicPartition("other", 0): 1})
        (fault,) = (await site.process().mirror().cycle()).faults
        assert reason in str(fault) and await values(site.new, "other") == [b"a"]
        assert await committed(site.new, "g") == {TopicPartition("other", 0): 1}
        await site.write("t", b"a")
        found = await status(site.new, site.old, lambda name: True)
        assert any(reason in text for text in found.comparison.differences)

    site.run(story())


def test_the_throttled_replicas_of_a_past_reassignment_are_a_notice(site):
    async def story():
        await site.topic("t", 1, {"leader.replication.throttled.replicas": "0:1"})
        await site.backup()
        (found,) = (await site.restore()).findings
        assert "throttled.replicas=0:1 is left out" in str(found) and not found.is_difference

    site.run(story())
