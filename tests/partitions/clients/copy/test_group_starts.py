"""In a partition without a commit, a copied group starts where it would have in the source."""

import pytest

from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.kafka import CoordinatorDestination, TopicPartition, offsets, topics
from partitions.clients.kafka.groups import descriptions, resets, starts
from partitions.protocol import wire
from tests.kits.clients.copies import Site, pause

SETTINGS = {"offsets.topic.num.partitions": "1", "offsets.retention.check.interval.ms": "500"}
HOUR_MS = 3_600_000


async def begin(site):
    """`g` has committed in `t`-0. It began when `t`-1 had a record, and `t`-2 and `quiet` had none.
    `idle` has no offsets at all."""
    await site.topic("t", 3)
    await site.topic("quiet")
    for number in (0, 1):
        await site.write("t", b"old", partition=number)
    await offsets.commit(site.old, "g", {TopicPartition("t", 0): 1})
    for group in ("g", "idle"):
        await read(site, group, ["quiet"])
    await topics.grow(site.old, "t", 4)
    for number in range(4):
        await site.write("t", b"new", partition=number)
    await site.write("quiet", b"new")


async def read(site, group, names):
    """A member asks for its offsets, and leaves."""
    to = CoordinatorDestination(group)
    subscription = wire.consumer_protocol_subscription.ConsumerProtocolSubscription(topics=names)
    metadata = bytes(2) + wire.encode_data(subscription, 0)
    join = wire.join_group.JoinGroupRequest(
        group_id=group,
        session_timeout=10_000,
        rebalance_timeout=1000,
        protocol_type="consumer",
        protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=metadata)],
    )
    joined = await site.old.request(to, join, version=3, idempotent=True)
    member = {"group_id": group, "member_id": joined.member_id}
    sync = wire.sync_group.SyncGroupRequest(**member, generation_id=joined.generation_id)
    await site.old.request(to, sync, version=3)
    await offsets.committed(site.old, group, [TopicPartition(name, 0) for name in names])
    await site.old.request(to, wire.leave_group.LeaveGroupRequest(**member), version=2)


def positions(site, client, group, name="t", count=4):
    partitions = [TopicPartition(name, number) for number in range(count)]
    found = site.run(offsets.committed(client, group, partitions))
    return [found[each].offset for each in partitions]


def all_positions(site, client):
    quiet = [positions(site, client, group, "quiet", 1) for group in ("g", "idle")]
    return [positions(site, client, "g"), *quiet]


def promote(site):
    assert site.run(Promotion(site.old, site.new, lambda name: True).run(0)).is_open


def skip_an_hour(site):
    site.run(pause(site.old, 1))
    site.source.reactor.skipped_ms += HOUR_MS
    site.run(pause(site.old, 1))


@pytest.fixture
def site():
    site = Site(settings=SETTINGS)
    site.run(begin(site))
    return site


@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_a_copy_answers_like_its_source(site, kind):
    site.run(topics.trim(site.old, {TopicPartition("t", 3): 1}))
    if kind == "backup":
        site.run(site.backup())
        assert site.run(site.restore()).differences == []
    else:
        site.run(Mirror(site.old, site.new).cycle())
        promote(site)
    wanted = [[1, -1, 0, 1], [0], [0]]
    assert all_positions(site, site.new) == all_positions(site, site.old) == wanted
    skip_an_hour(site)
    wanted[2] = [-1]  # A group that never commits is not sent back for ever.
    assert all_positions(site, site.new) == all_positions(site, site.old) == wanted


def test_a_restore_under_another_name_and_to_a_later_time(site):
    site.run(site.backup())
    site.run(topics.grow(site.old, "t", 5))
    site.run(site.write("t", b"added", partition=4))
    site.run(pause(site.old, 1))
    time_ms = site.now_ms()
    site.run(pause(site.old, 1))
    site.run(site.backup())
    site.run(site.restore(topics={"t": "again"}, time_ms=time_ms))
    assert positions(site, site.new, "g", "again", 5) == [1, -1, 0, 0, 0]


def test_a_mirror_follows_deleted_starts(site):
    mirror = Mirror(site.old, site.new)
    site.run(mirror.cycle())
    site.run(resets.delete_offsets(site.old, "g", [TopicPartition("t", 2)]))
    site.run(descriptions.delete(site.old, ["idle"]))
    site.run(mirror.cycle())
    assert all_positions(site, site.new) == [[1, -1, -1, 0], [0], [-1]]


def test_starts_do_not_lapse_while_the_topic_is_mirrored(site):
    site.run(Mirror(site.old, site.new).cycle())
    skip_an_hour(site)
    assert all_positions(site, site.new) == [[1, -1, 0, 0], [0], [0]]


def test_starts_cannot_be_set_in_an_open_topic(site):
    site.run(starts.copy(site.old, "g", {"t": [1]}))
    assert positions(site, site.old, "g") == [1, -1, 0, 0]
