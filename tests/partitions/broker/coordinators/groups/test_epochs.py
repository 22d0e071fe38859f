"""Groups outlive the 32 bits of their epoch."""

from dataclasses import replace

import pytest

from partitions.broker.coordinators.groups.assigned.members import NOTHING
from partitions.broker.coordinators.groups.assigned.records import GroupEpoch
from partitions.broker.coordinators.groups.assigned.requests import LEAVES, LEAVES_FOR_NOW
from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.epochs import EMPTY_EPOCH_MAX, EPOCH_MAX
from partitions.broker.coordinators.groups.settings import ClassicGroupSettings
from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.streams.group import Endpoints, StreamsGroup
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.partitions.broker.coordinators.groups.assigned_kit import Members, every_kind
from tests.partitions.broker.coordinators.groups.classic.transcript import Stage

LAST = 2**31 - 1


def aged(kind, epoch, **fields):
    """A group that was loaded with this epoch, and whose member `a` has everything."""
    members = Members(kind)
    members.join("a", **fields)
    group = members.group
    group._epoch, group._target_epoch = GroupEpoch(epoch, group._epoch.topics_hash), epoch
    members.beat("a", owned=group.members["a"].position.assigned, **fields)
    members.fail_over()
    assert (members.group.epoch, members.epochs["a"]) == (epoch, epoch)
    return members


@every_kind
@pytest.mark.parametrize("epoch", [EMPTY_EPOCH_MAX, EPOCH_MAX, LAST])
def test_a_group_starts_again_when_its_last_member_leaves(kind, epoch):
    members = aged(kind, epoch)
    members.leave("a", LEAVES)
    members.fail_over()
    assert (members.group.epoch, members.group.is_erased) == (1, False)
    answer = members.join("b")
    assert (answer.epoch, len(answer.assigned)) == (2, 4)


@every_kind
def test_an_old_empty_group_of_an_earlier_release_starts_again_with_its_next_member(kind):
    members = aged(kind, 5)
    members.leave("a", LEAVES)
    members.group._epoch, members.group._target_epoch = GroupEpoch(LAST), LAST
    members.fail_over()
    answer = members.join("b")
    assert (answer.epoch, len(answer.assigned)) == (2, 4)


@pytest.mark.parametrize("kind, kept", [(ShareGroup, "first_sizes"), (StreamsGroup, "topology")])
def test_a_group_that_starts_again_keeps_everything_else(kind, kept):
    members = aged(kind, LAST)
    before = getattr(members.group, kept)
    members.leave("a", LEAVES)
    members.fail_over()
    assert getattr(members.group, kept) == before != getattr(Members(kind).group, kept)


@every_kind
def test_members_are_not_fenced_before_the_end_is_near(kind):
    members = aged(kind, EPOCH_MAX - 1)
    assert members.join("b").epoch == EPOCH_MAX
    assert len(members.beat("a").assigned) == 2


@every_kind
@pytest.mark.parametrize("epoch", [EPOCH_MAX, LAST])
def test_a_group_near_the_end_fences_its_members(kind, epoch):
    members = aged(kind, epoch)
    first = members.join("b")
    assert first.epoch == 2
    assert kind is ShareGroup or not first.assigned, "a may still be reading"
    members.fail_over()
    with pytest.raises(KafkaError) as caught:
        members.beat("a", owned=NOTHING)
    assert caught.value.code is ErrorCode.FENCED_MEMBER_EPOCH
    members.join("a")
    members.beat("b", owned=NOTHING)
    assert [len(each.position.assigned) for each in members.group.members.values()] == [2, 2]
    assert members.group.state == "Stable"
    late = members.group.check_commit("a", epoch, [("lines", 0)], members.topics.ids.get)
    assert late is ErrorCode.STALE_MEMBER_EPOCH


def test_the_member_whose_heartbeat_begins_the_new_epochs_is_never_told_epoch_0():
    """Its next heartbeat would be an invalid request to join."""
    members = aged(ConsumerGroup, LAST)
    answer = members.beat("a", topics=("lines",))
    assert (answer.epoch, len(answer.assigned)) == (1, 2)
    assert members.beat("a", owned=answer.assigned).epoch == 2


def test_a_static_member_that_has_left_for_now_comes_back_after_the_epochs_have_restarted():
    members = aged(ConsumerGroup, LAST, instance_id="one")
    members.leave("a", LEAVES_FOR_NOW, instance_id="one")
    members.join("b")
    members.fail_over()
    answer = members.join("a2", instance_id="one")
    assert (answer.epoch, len(answer.assigned)) == (2, 2)


def test_the_epoch_of_the_endpoints_wraps_without_becoming_that_of_a_new_member():
    endpoints = Endpoints()
    endpoints.epoch = LAST
    endpoints.changed()
    assert endpoints.epoch == 1


def classic(generation, *names):
    """A classic group that was loaded with this generation, and with these members."""
    stage = Stage(ClassicGroupSettings(initial_rebalance_delay_ms=0))
    snapshot = GroupSnapshot("consumer", generation, None, None, ())
    if names:
        stage.play(f"settle {' '.join(names)}")
        snapshot = replace(stage.group.snapshot(), generation=generation)
    stage.group = ClassicGroup.restored("g", stage.settings, snapshot, stage.now_us)
    for name in names:
        stage.clients[name].generation = generation
    return stage


@pytest.mark.parametrize(
    "generation, then", [(EMPTY_EPOCH_MAX - 1, EMPTY_EPOCH_MAX), (EMPTY_EPOCH_MAX, 1), (LAST, 1)]
)
def test_a_classic_group_starts_again_when_its_last_member_leaves(generation, then):
    stage = classic(generation, "a")
    stage.play("leave a")
    assert stage.group.snapshot() == GroupSnapshot("consumer", then, None, None, ())


def test_an_old_empty_classic_group_of_an_earlier_release_starts_again():
    stage = classic(LAST)
    stage.play("settle a")
    assert stage.group.snapshot().generation == 2


@pytest.mark.parametrize("generation", [EPOCH_MAX, LAST])
def test_a_classic_group_near_the_end_fences_its_members(generation):
    stage = classic(generation, "a", "b")
    old_id = stage.clients["a"].member_id
    stage.play("join a")
    assert sum("UNKNOWN_MEMBER_ID" in line for line in stage.play("join b")) == 2
    assert stage.group.snapshot().generation == 1
    for line in ("commit", "restart a", "settle a"):
        stage.play(line)
    assert (stage.group.state.value, stage.group.generation) == ("Stable", 2)
    assert stage.group.check_commit(0, old_id, None, generation) is ErrorCode.UNKNOWN_MEMBER_ID
