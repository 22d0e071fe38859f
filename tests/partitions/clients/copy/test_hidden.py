"""Copies by a user who may not describe every topic."""

import pytest

from partitions.clients.copy.backup import pruning
from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.comparison import compare
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.status import status
from partitions.clients.kafka import CONTROLLER, TopicPartition, offsets, topics
from partitions.clients.kafka.groups import descriptions
from partitions.protocol import wire
from tests.kits.clients.copies import ACLS, SECOND_US, Site, committed, pause, show, values

PLACE = TopicPartition("t", 0)
DENY_ALL = {"resource_type": 2, "principal": "User:ANONYMOUS", "host": "*", "operation": 2}


@pytest.fixture
def site():
    site = Site(settings={**ACLS, "allow.everyone.if.no.acl.found": "true"})
    for name in ("t", "seen"):
        site.run(site.topic(name))
        site.run(site.write(name, b"a", b"b"))
    site.run(offsets.commit(site.old, "g", {PLACE: 1}))
    return site


async def hide(site, **acl_fields):
    acl = wire.create_acls.AclCreation(
        **DENY_ALL | {"permission_type": 2} | acl_fields, resource_name="t", resource_pattern_type=3
    )
    await site.old.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
    await site.sleep(SECOND_US)


def test_a_user_without_permissions_is_told_that_topics_may_be_hidden():
    site = Site(settings=ACLS)
    assert describing.HIDDEN_TOPICS in site.run(site.backup()).description.omitted


def test_a_backup_keeps_a_topic_that_has_become_hidden(site):
    assert site.run(site.backup()).description.omitted == []
    site.run(hide(site))
    site.run(topics.delete(site.old, "seen"))
    for is_full in (False, True):
        done = site.run(site.backup(is_full=is_full))
        assert [(each.topic, each.kind) for each in done.faults] == [("t", "hidden")]
        assert describing.HIDDEN_TOPICS in done.description.omitted
    repository = site.process().repository
    newest = site.run(repository.point(site.run(repository.newest_points(1))[-1]))
    assert [each.name for each in newest.deleted] == ["seen"]
    site.run(pruning.prune(repository, before_ms=None))
    site.run(site.restore(topics={"t": None}, options=RestoreOptions(allows_unprotected=True)))
    assert site.run(values(site.new, "t")) == [b"a", b"b"]
    assert site.run(committed(site.new, "g")) == {PLACE: 1}
    site.run(show(site, site.old))
    done = site.run(site.backup())
    assert (done.faults, done.bytes) == ([], 0)


def test_a_backup_forgets_a_group_that_was_deleted_with_its_permission(site):
    site.run(offsets.commit(site.old, "t", {PLACE: 1}))
    site.run(site.backup())
    site.run(descriptions.delete(site.old, ["t"]))
    site.run(hide(site, resource_type=3))
    description = site.run(site.backup()).description
    assert ([each.name for each in description.groups], description.denied) == (["g"], [])


def test_a_mirror_counts_a_hidden_topic_as_stopped_until_it_is_shown(site):
    def new_mirror(**options):
        process = site.process()
        return Mirror(process.client(site.source), process.client(site.target), **options)

    first = new_mirror()
    site.run(first.cycle())
    site.run(site.write("t", b"c"))
    site.run(hide(site))
    for mirror in (new_mirror(), first):  # the first cycle here copies the ACL to the target
        done = site.run(mirror.cycle())
        assert [(each.topic, each.kind) for each in done.faults] == [("t", "hidden")]
        assert mirror.progress.stopped_topics == 1
        assert mirror.progress.current_ms != done.description.taken_ms
    assert site.run(new_mirror(wanted="seen".__eq__).cycle()).faults == []
    site.run(show(site, site.old))
    site.run(show(site, site.new))
    assert site.run(first.cycle()).faults == []
    assert site.run(values(site.new, "t")) == [b"a", b"b", b"c"]


@pytest.mark.parametrize(
    "denied, named",
    [
        ([(2, "t", 10)], "t: it is not copied, because this user lacks DESCRIBE_CONFIGS"),
        ([(3, "g", 2)], "may not read the group g"),
        ([(3, "*", 2), (4, "kafka-cluster", 2)], "groups may be hidden"),
    ],
)
def test_a_missing_permission_is_a_named_difference_and_the_rest_is_copied(site, denied, named):
    acls = [
        wire.create_acls.AclCreation(
            **DENY_ALL | {"resource_type": kind, "operation": operation},
            resource_name=name,
            resource_pattern_type=3,
            permission_type=permission,
        )
        for kind, name, denied_operation in denied
        for operation, permission in ((2, 3), (denied_operation, 2))
    ]
    site.run(site.old.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=acls)))
    site.run(pause(site.old, 1))
    done = site.run(site.backup())
    (difference,) = compare(done.description, done.description).differences
    assert named in difference and done.bytes


def test_the_status_of_a_target_alone_names_topics_whose_settings_are_hidden(site):
    def notices():
        return site.run(status(site.old, None, lambda name: True)).comparison.notices

    assert notices() == []
    site.run(hide(site, operation=3, permission_type=3))  # Now it may only read the topic.
    assert [each.rpartition(" lacks ")[2] for each in notices()] == ["DESCRIBE_CONFIGS on t"]
