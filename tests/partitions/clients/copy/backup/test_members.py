"""A restore into a running cluster looks at the members of the groups whose offsets it brings."""

import pytest

from partitions.clients.copy.backup.restore import RestoreOptions
from partitions.clients.copy.model import CopyRefused
from partitions.clients.kafka import CoordinatorDestination, TopicPartition, offsets
from partitions.clients.kafka.groups import resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.testing.logs import quiet_logs
from tests.kits.clients.copies import Site
from tests.kits.clients.copy_stories import names

PLACE = TopicPartition("t", 0)


async def join_classic(client, topics):
    layout = wire.consumer_protocol_subscription.ConsumerProtocolSubscription
    protocol = wire.join_group.JoinGroupRequestProtocol(
        name="range", metadata=bytes(2) + wire.encode_data(layout(topics=topics), 0)
    )
    request = wire.join_group.JoinGroupRequest(
        group_id="g",
        session_timeout=60_000,
        rebalance_timeout=60_000,
        member_id="",
        protocol_type="consumer",
        protocols=[protocol],
    )
    joined = await client.request(CoordinatorDestination("g"), request, version=3, idempotent=True)
    sync = wire.sync_group.SyncGroupRequest(
        group_id="g", generation_id=joined.generation_id, member_id=joined.member_id
    )
    await client.request(CoordinatorDestination("g"), sync, version=2)


async def join(client, kind, topics):
    if kind is GroupProtocol.CLASSIC:
        return await join_classic(client, topics)
    own = {"group_id": "g", "member_id": "member", "member_epoch": 0}
    if kind is GroupProtocol.SHARE:
        request = wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
            **own, subscribed_topic_names=topics
        )
    else:
        request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            **own,
            rebalance_timeout=60_000,
            subscribed_topic_regex="|".join(topics),
            topic_partitions=[],
        )
    return await client.request(CoordinatorDestination("g"), request, idempotent=True)


@pytest.mark.parametrize(
    ("kind", "subscribed", "name", "outcome"),
    [
        *[
            (kind, "t", "t", "refused")
            for kind in (GroupProtocol.SHARE, GroupProtocol.CONSUMER, GroupProtocol.CLASSIC)
        ],
        *[
            (kind, "t", "old", "notice")
            for kind in (GroupProtocol.SHARE, GroupProtocol.CONSUMER, GroupProtocol.CLASSIC)
        ],
        *[
            (kind, "old", "old", "refused")
            for kind in (GroupProtocol.SHARE, GroupProtocol.CONSUMER, GroupProtocol.CLASSIC)
        ],
        (GroupProtocol.CLASSIC, "other", "t", "refused"),
        (GroupProtocol.SHARE, "other", "t", "difference"),
    ],
)
def test_members_never_repeat_finished_work(kind, subscribed, name, outcome):
    async def story():
        await site.topic("t")
        await site.write("t", b"done")
        if kind is GroupProtocol.SHARE:
            await resets.set_offsets(site.old, "g", kind, {PLACE: 1})
        else:
            await offsets.commit(site.old, "g", {PLACE: 1})
        await site.backup()
        await join(site.new, kind, [subscribed])
        options = RestoreOptions(matching=lambda pattern, names: {pattern} & {*names})
        if outcome == "refused":
            with pytest.raises(CopyRefused, match=f"members of group g would read {name}"):
                await site.restore(topics={"t": name}, options=options)
            assert not await names(site.new)
            return
        restore = await site.restore(topics={"t": name}, options=options)
        assert bool(restore.differences) == (outcome == "difference")
        assert any("group g" in text for text in restore.notices) == (outcome == "notice")

    with quiet_logs():
        site = Site()
        site.run(story())
