"""ShareGroupHeartbeat and ShareGroupDescribe: who is in a share group, and which partitions its
members read."""

from typing import Any

import pytest

from partitions.broker.api.consumer_groups import descriptions
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import ask, coordinating, go_on, group_record, offset_record
from tests.partitions.broker.api.share_groups.kit import heartbeat

TWO = {0, 1}


def partitions(answer: Any) -> set[int] | None:
    """The member's partitions of `t`; None if they have not changed."""
    assert answer.error_code == 0, answer
    if answer.assignment is None:
        return None
    return {n for topic in answer.assignment.topic_partitions for n in topic.partitions}


def describe(services: FakeServices, group: str) -> Any:
    body = wire.share_group_describe.ShareGroupDescribeRequest(group_ids=[group])
    (found,) = ask(services, 77, 1, body).groups
    return found


def test_a_description_of_large_groups_comes_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(descriptions, "DESCRIBED_BYTES_MAX", 1)
    services, _ = coordinating(topic_partitions=2)
    for group in "st":
        heartbeat(services, group, "a", 0, "t")
    body = wire.share_group_describe.ShareGroupDescribeRequest(group_ids=["s", "t"])
    errors = [found.error_code for found in ask(services, 77, 1, body).groups]
    assert errors == [0, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]


def test_members_share_partitions() -> None:
    services, _ = coordinating(topic_partitions=2)
    first = heartbeat(services, "s", "a", 0, "t")
    assert partitions(first) == TWO
    second = heartbeat(services, "s", "b", 0, "t")
    mine, other = partitions(heartbeat(services, "s", "a", first.member_epoch)), partitions(second)
    assert mine is not None
    assert other is not None
    assert mine | other == TWO
    assert mine.isdisjoint(other)
    for member in "cd":
        assert len(partitions(heartbeat(services, "s", member, 0, "t")) or ()) == 1
    found = describe(services, "s")
    assert (found.group_state, found.assignor_name, len(found.members)) == ("Stable", "simple", 4)


def test_a_member_that_leaves_or_is_silent() -> None:
    services, _ = coordinating(topic_partitions=2)
    heartbeat(services, "s", "a", 0, "t")
    heartbeat(services, "s", "b", 0, "t")
    assert heartbeat(services, "s", "a", -1).member_epoch == -1
    assert [member.member_id for member in describe(services, "s").members] == ["b"]
    services.reactor.advance(46_000_000)
    assert describe(services, "s").group_state == "Empty"
    assert heartbeat(services, "s", "b", 2).error_code == ErrorCode.UNKNOWN_MEMBER_ID


def test_the_next_coordinator_knows_the_group() -> None:
    services, replica = coordinating()
    epoch = heartbeat(services, "s", "a", 0, "t").member_epoch
    before = describe(services, "s")
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    services.reactor.settle()
    assert describe(services, "s") == before
    assert partitions(heartbeat(services, "s", "a", epoch)) is None


def test_other_groups_do_not_become_share_groups_nor_the_reverse() -> None:
    services, _ = coordinating(group_record("classic"), offset_record("offsets", 0, 5))
    for group in ("classic", "offsets"):
        answer = heartbeat(services, group, "a", 0, "t")
        assert answer.error_code == ErrorCode.GROUP_ID_NOT_FOUND
        assert "a classic group has this name until it is deleted" in answer.error_message
    heartbeat(services, "s", "a", 0, "t")
    consumer = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
        group_id="s",
        member_id="b",
        member_epoch=0,
        rebalance_timeout=1000,
        subscribed_topic_names=["t"],
        topic_partitions=[],
    )
    assert ask(services, 68, 1, consumer).error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_it_is_listed_and_deleted() -> None:
    services, replica = coordinating()
    heartbeat(services, "s", "a", 0, "t")
    m = wire.list_groups
    (group,) = ask(services, 16, 5, m.ListGroupsRequest(types_filter=["share"])).groups
    assert (group.group_id, group.group_type, group.group_state) == ("s", "share", "Stable")
    delete = wire.delete_groups.DeleteGroupsRequest(groups_names=["s"])
    (result,) = ask(services, 42, 2, delete).results
    assert result.error_code == ErrorCode.NON_EMPTY_GROUP
    heartbeat(services, "s", "a", -1)
    (result,) = ask(services, 42, 2, delete).results
    assert result.error_code == 0
    assert describe(services, "s").error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert replica.topic == CONSUMER_OFFSETS
    go_on(services)
    assert len(services.groups.at(0)) == 0


def test_a_member_that_joins_again_or_has_missed_an_answer_is_told_its_partitions() -> None:
    services, _ = coordinating(topic_partitions=2)
    epoch = 0
    for topics in ("t", "tu", "tuv"):
        epoch = heartbeat(services, "s", "a", epoch, *topics).member_epoch
    assert partitions(heartbeat(services, "s", "a", epoch)) is None
    for said in (0, epoch - 1):
        answer = heartbeat(services, "s", "a", said, *"tuv")
        assert (answer.member_epoch, partitions(answer)) == (epoch, TWO)


def test_requests_without_a_group_id() -> None:
    services, _ = coordinating()
    acknowledge = wire.share_acknowledge.ShareAcknowledgeRequest(group_id=None, member_id="one")
    assert ask(services, 79, 1, acknowledge).error_code == ErrorCode.INVALID_REQUEST
    delete = wire.delete_share_group_offsets.DeleteShareGroupOffsetsRequest(group_id="")
    assert ask(services, 92, 0, delete).error_code == ErrorCode.INVALID_GROUP_ID
