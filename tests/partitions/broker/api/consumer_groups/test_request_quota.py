"""A request quota's pause is as long as the shortened heartbeat interval, which librdkafka also
uses as its timeout. So a member under such a quota keeps the configured interval, except in a
streams group, which librdkafka cannot join."""

import pytest

from metadata.cluster.decisions.quotas import PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE
from metadata.cluster.records import QuotaEntity
from partitions.broker.coordinators.groups.assigned.group import AssignedGroup
from partitions.broker.security.quotas import QuotaWindows
from partitions.protocol import wire
from tests.kits.broker.groups import ask, coordinating
from tests.kits.broker.streams_groups import heartbeat_request

JOINS = {
    "consumer": (
        1,
        wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id="new",
            member_id="one",
            member_epoch=0,
            rebalance_timeout=60_000,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        ),
    ),
    "share": (
        1,
        wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
            group_id="new", member_id="one", subscribed_topic_names=["t"]
        ),
    ),
    "streams": (0, heartbeat_request("new", "one", 0)),
}


@pytest.mark.parametrize("kind", JOINS)
@pytest.mark.parametrize("quota", [PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE])
def test_a_waiting_member_keeps_its_interval_under_a_request_quota(kind, quota, monkeypatch):
    is_short = quota != REQUEST_PERCENTAGE or kind == "streams"
    monkeypatch.setattr(AssignedGroup, "assignment_wait_ms", lambda *given: 1)
    services, _ = coordinating()
    services.quotas.update({(QuotaEntity(""), quota): "100"}, QuotaWindows())
    version, request = JOINS[kind]
    answer = ask(services, request.API_KEY, version, request)
    assert (answer.error_code, answer.heartbeat_interval) == (0, 1000 if is_short else 5000)
