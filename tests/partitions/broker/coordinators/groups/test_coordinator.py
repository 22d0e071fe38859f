"""Which offsets a group coordinator deletes by itself, and what it logs at its limits."""

import pytest
from structlog.testing import capture_logs

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.kinds import FILLING
from partitions.broker.coordinators.groups import coordinator
from partitions.protocol import wire
from tests.kits.broker.client import Client
from tests.kits.broker.groups import (
    MEMBER,
    ask,
    commit_request,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
)
from tests.partitions.broker.api.ordinary import group_request


def test_the_offsets_of_a_standby_do_not_expire(monkeypatch):
    services, _ = coordinating(offset_record("g", 0, 5))
    services.reactor.wall_ms = lambda: 10**15

    def after_expiry(settings):
        monkeypatch.setattr(MetadataImage, "topic_config", lambda self, topic: settings)
        services.groups.at(0).expire()
        go_on(services)
        return fetched(services, "g")

    assert after_expiry({FILLING.setting: "another cluster"}) == {0: 5}
    assert after_expiry({}) == {}


def test_a_topic_that_is_deleted_during_a_deletion_loses_its_offsets_after_it():
    services, replica = coordinating(offset_record("g", 0, 5), offset_record("g", 0, 5, "u"))
    services.add_topic("u")
    owner = services.groups.at(0)
    owner.know_topics()
    for name in "tu":
        del services.topics[name]
        services.refresh()
        owner.topics_deleted()
        services.reactor.settle()
    assert replica.end_offset == 3, "one deletion at a time"
    go_on(services)
    assert (replica.end_offset, owner.offsets("g")) == (4, {})


@pytest.mark.parametrize("limit, unit", [("GROUPS_MAX", "groups"), ("LIVE_BYTES_MAX", "bytes")])
def test_a_full_partition_logs_once_which_limit_it_has_reached(limit, unit, monkeypatch):
    services, _ = coordinating(offset_record("g", 0, 5))
    monkeypatch.setattr(coordinator, limit, 1)
    with capture_logs() as lines:
        for group in "new", "g", "new":
            ask(services, 8, 8, commit_request(group, (0, 6)))
    (line,) = lines
    assert unit in line["reason"]


def test_a_classic_group_that_is_too_large_to_store_is_logged():
    services, replica = coordinating(group_record("g"))
    joined = ask(services, 11, 5, group_request(11, 5, b""))
    large = wire.sync_group.SyncGroupRequestAssignment(
        member_id=MEMBER, assignment=bytes(replica.max_message_bytes)
    )
    request = wire.sync_group.SyncGroupRequest(
        group_id="g", generation_id=joined.generation_id, member_id=MEMBER, assignments=[large]
    )
    with capture_logs() as lines:
        Client(services).send(14, 3, request)
    assert [line["group"] for line in lines if "too large" in line["event"]] == ["g"]
