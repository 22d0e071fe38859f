"""Members that join together share one run of the assignor."""

import pytest

from partitions.broker.coordinators.groups.assigned.members import NOTHING
from partitions.broker.coordinators.groups.assigned.requests import LEAVES
from partitions.broker.coordinators.groups.classic.messages import (
    HeartbeatRequest,
    JoinRequest,
    SyncRequest,
)
from partitions.broker.coordinators.groups.consumer import classic_members
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.protocol.errors import ErrorCode
from tests.partitions.broker.coordinators.groups.assigned_kit import Members, every_kind


@every_kind
@pytest.mark.parametrize("partitions, interval_ms", [(50, None), (500, 0)])
def test_a_small_group_does_not_wait_nor_one_with_interval_0(kind, partitions, interval_ms):
    members = Members(kind, partitions, interval_ms)
    for number in range(12):
        assert members.join(f"m{number}").epoch == members.group.epoch


@every_kind
def test_a_large_group_is_assigned_once_a_second(kind):
    members = Members(kind, 500)
    answers = [members.join(f"m{number}") for number in range(100)]
    assert len({each.epoch for each in answers}) == 9, "one run for each while the group was small"
    assert answers[-1].next_ms == 1000
    members.join("m99", at_ms=1000)
    group = members.group
    assert {len(group.target(each)) for each in group.members.values()} == {10}


@every_kind
def test_an_interval_that_is_set_holds_for_small_groups_too(kind):
    members = Members(kind, 2, 3000)
    first = members.join("a")
    second = members.join("b", at_ms=1000)
    assert (second.epoch, second.assigned, second.next_ms) == (first.epoch, NOTHING, 2000)
    assert members.join("b", at_ms=3000).epoch == first.epoch + 1


def test_the_first_member_of_an_empty_group_does_not_wait():
    members = Members(ConsumerGroup, 2, 3000)
    members.join("a")
    members.leave("a", LEAVES)
    assert len(members.join("b").assigned) == 4


@pytest.mark.parametrize("kind", [ConsumerGroup, ShareGroup])
def test_a_member_loses_an_unsubscribed_topic_without_waiting(kind):
    members = Members(kind, 1, 3000)
    members.join("a")
    answer = members.beat("a", topics=("lines",))
    assert answer.assigned == {(members.topics.ids["lines"], 0)}


def test_a_classic_member_rejoins_only_when_the_interval_is_over():
    members = Members(ConsumerGroup, 2, 3000)
    members.join("a")
    group, topics = members.group, members.topics
    protocols = (("range", b"\0\0\0\0\0\1\0\5lines\xff\xff\xff\xff"),)
    request = JoinRequest("b", "", None, "", "", 9000, 9000, "consumer", protocols)
    epoch = classic_members.join(group, 0, None, request, topics).generation_id
    assert not classic_members.sync(group, 0, None, SyncRequest(epoch, "b"), {}.get).error
    beat = HeartbeatRequest("b", epoch)
    assert classic_members.heartbeat(group, 2_999_000, beat) is ErrorCode.NONE
    assert classic_members.heartbeat(group, 3_000_000, beat) is ErrorCode.REBALANCE_IN_PROGRESS
