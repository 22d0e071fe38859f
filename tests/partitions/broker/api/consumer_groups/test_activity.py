"""DescribeGroupActivity tells which members are still there."""

import pytest

from partitions.broker.api.consumer_groups.connections import MEMBERS_MAX, MemberConnections
from partitions.protocol import wire
from tests.kits.broker.client import Client
from tests.kits.broker.groups import (
    MEMBER,
    ask,
    consumer_group_records,
    coordinating,
    go_on,
    group_record,
)

CLASSIC = wire.heartbeat.HeartbeatRequest(group_id="g", member_id=MEMBER, generation_id=1)
CONSUMER = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
    group_id="g", member_id=MEMBER, member_epoch=1
)


def members(services):
    request = wire.describe_group_activity.DescribeGroupActivityRequest(
        group_id="g", include_members=True
    )
    found = ask(services, request.API_KEY, 1, request).members
    return [(each.member_id, list(each.topics), each.is_connected) for each in found]


@pytest.mark.parametrize(
    ("records", "heartbeat"),
    [([group_record("g")], CLASSIC), (consumer_group_records("g"), CONSUMER)],
)
def test_a_loaded_member_is_connected_from_its_first_heartbeat(records, heartbeat):
    services, _ = coordinating(*records)
    assert members(services) == [(MEMBER, ["t"], False)]
    Client(services).send(heartbeat.API_KEY, 1, heartbeat)
    go_on(services)
    assert members(services) == [(MEMBER, ["t"], True)]


def test_a_connection_has_its_newest_members_until_it_closes():
    connections, names = MemberConnections(), [str(number) for number in range(MEMBERS_MAX + 1)]
    for name in names:
        connections.add(1, "g", name)
    connections.add(2, "g", "1")
    assert connections.connected("g", names) == set(names[1:])
    assert connections.connected("other", names) == set()
    connections.disconnected(1)
    assert connections.connected("g", names) == {"1"}
