"""What a consumer group answers to its members, and when it puts them out."""

import pytest

from partitions.broker.coordinators.groups.assigned.members import Assignment, MemberState
from partitions.broker.coordinators.groups.assigned.requests import (
    LEAVES,
    LEAVES_FOR_NOW,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.broker.coordinators.groups.settings import GroupTimeouts
from partitions.protocol.errors import ErrorCode
from tests.partitions.broker.coordinators.groups.consumer.group import (
    SECOND_US,
    SESSION_MS,
    SETTINGS,
    Group,
    described,
    refused,
)


def told(answer: HeartbeatAnswer) -> tuple[str, int, Assignment | None]:
    return answer.member_id, answer.epoch, answer.assigned


def test_a_partition_moves_when_its_owner_has_given_it_up() -> None:
    group = Group()
    assert told(group.join("a")) == ("a", 1, group.t(0, 1, 2, 3))
    new = group.join("b")
    assert told(new) == ("b", 2, group.t()), "it has nothing yet"
    assert group.group.state == "Reconciling"
    asked = group.beat("a", 1)
    assert asked.epoch == 1
    assert asked.assigned is not None
    assert len(asked.assigned) == 2
    assert group.beat("b", 2).assigned is None, "the other has not answered"
    assert told(group.beat("a", 1)) == told(asked), "it still reads them all"
    assert group.beat("a", 1, owned=asked.assigned).epoch == 2
    assert group.beat("b", 2).assigned == group.t(0, 1, 2, 3) - asked.assigned
    assert group.group.state == "Stable"


def test_who_is_not_concerned_goes_on() -> None:
    group = Group()
    group.topics.set(u=1)
    group.beat("a", 1, owned=group.join("a", topics=("u",)).assigned)
    group.join("b")
    group.join("c")
    assert group.beat("a", 1).assigned is None


def test_a_group_can_have_times_of_its_own() -> None:
    own = {"g": GroupTimeouts(session_timeout_ms=2_000, heartbeat_interval_ms=700)}
    group = Group(own_times=own.get)
    assert group.join("a").next_ms == 700
    own.clear()
    group.wait(1.9)
    assert group.beat("a", 1).next_ms == 5_000, "a change is noticed with the next heartbeat"
    group.wait(9.9)
    assert group.group.members
    own["g"] = GroupTimeouts(2_000, 700)
    group.beat("a", 1)
    group.wait(2)
    assert not group.group.members


def test_members_that_wait_send_heartbeats_more_often() -> None:
    group = Group()
    assert group.join("a").next_ms == 5_000
    assert group.join("b").next_ms == 1_000


def test_an_answer_that_was_lost_is_repeated() -> None:
    group = Group()
    first = group.join("a")
    assert group.join("a") == first
    group.beat("a", 1, topics=("t", "v"))
    again = group.beat("a", 1, topics=("t", "v"), rebalance_timeout_ms=1, owned=first.assigned)
    assert (again.epoch, again.assigned) == (2, first.assigned)


def test_other_epochs_are_fenced() -> None:
    group = Group()
    group.join("a")
    group.beat("a", 1, topics=("t", "v"))
    group.beat("a", 2, topics=("t",))
    for epoch in (1, 4):
        refused(ErrorCode.FENCED_MEMBER_EPOCH, group.beat, "a", epoch, owned=frozenset())
    refused(ErrorCode.FENCED_MEMBER_EPOCH, group.beat, "a", 2, owned=group.t(0, 7))
    refused(ErrorCode.UNKNOWN_MEMBER_ID, group.beat, "b", 1)
    refused(ErrorCode.UNKNOWN_MEMBER_ID, group.leave, "b")


@pytest.mark.parametrize("instance", [None, "static"])
def test_a_member_joins_again_and_has_its_partitions_at_once(instance: str | None) -> None:
    group = Group()
    group.join("a", instance_id=instance)
    group.beat("a", 1, topics=("t", "v"))
    group.beat("a", 2, topics=("t",))
    for _ in range(2):
        assert told(group.join("a", instance_id=instance)) == ("a", 3, group.t(0, 1, 2, 3))


def test_a_member_that_joins_again_has_given_up_what_others_wait_for() -> None:
    group = Group()
    group.join("a")
    group.beat("a", 1, topics=("t", "v"))
    group.join("b")
    kept = group.beat("a", 2).assigned
    assert told(group.join("a", topics=("t", "v"))) == ("a", 3, kept)
    assert group.beat("b", 3).assigned == group.t(0, 1, 2, 3) - kept


def test_a_silent_member_is_removed() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    group.wait(SESSION_MS / 1000 - 1)
    group.beat("b", 2)
    group.wait(1)
    assert list(group.group.members) == ["b"]
    assert group.beat("b", 2).assigned == group.t(0, 1, 2, 3)


def test_a_member_that_keeps_what_it_has_to_give_up_is_removed() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    group.beat("a", 1)
    group.wait(2)
    group.beat("a", 1)
    assert "a" in group.group.members
    group.wait(1)
    refused(ErrorCode.UNKNOWN_MEMBER_ID, group.beat, "a", 1)


def test_a_static_member_that_restarts_finds_its_partitions() -> None:
    group = Group()
    group.join("a", instance_id="one")
    refused(ErrorCode.UNRELEASED_INSTANCE_ID, group.join, "b", instance_id="one")
    group.join("c")
    kept = group.beat("a", 1, instance_id="one").assigned
    group.beat("a", 1, instance_id="one", owned=kept)
    group.leave("a", LEAVES_FOR_NOW, "one")
    assert group.beat("c", 2).assigned == group.t(0, 1, 2, 3) - (kept or group.t())
    assert told(group.join("b", instance_id="one")) == ("b", 2, kept)
    refused(ErrorCode.FENCED_INSTANCE_ID, group.beat, "a", 2, instance_id="one")
    refused(ErrorCode.FENCED_INSTANCE_ID, group.leave, "a", LEAVES, "one")
    refused(ErrorCode.UNKNOWN_MEMBER_ID, group.beat, "b", 2, instance_id="two")
    group.leave("b", LEAVES_FOR_NOW, "one")
    group.wait(SESSION_MS / 1000)
    assert "b" not in group.group.members


def test_a_full_group_takes_no_more() -> None:
    group = Group(max_size=1)
    group.join("a")
    refused(ErrorCode.GROUP_MAX_SIZE_REACHED, group.join, "b")
    assert group.join("a").epoch == 1


def test_new_partitions_are_assigned() -> None:
    group = Group()
    group.join("a")
    group.topics.set(u=3)
    assert group.beat("a", 1).epoch == 1, "no member reads this topic"
    group.topics.set(t=5)
    assert told(group.beat("a", 1)) == ("a", 2, group.t(0, 1, 2, 3, 4))


def test_a_deleted_topic_is_given_up() -> None:
    group = Group()
    group.join("a")
    group.topics.delete("t")
    assert group.beat("a", 1).assigned == frozenset()
    assert group.beat("a", 1, owned=frozenset()).epoch == 2


def test_most_members_choose_the_assignor() -> None:
    group = Group()
    assert group.group.assignor == "uniform"
    group.join("a", assignor="range")
    assert group.group.assignor == "range"
    group.join("b", assignor="uniform")
    group.join("c", assignor="uniform")
    assert group.group.assignor == "uniform"


def test_a_regular_expression_finds_new_topics_after_a_while() -> None:
    group = Group(partitions=1)
    refused(ErrorCode.INVALID_REGULAR_EXPRESSION, group.join, "a", topics=None, pattern="(")
    assert not group.group.members
    group.beat("a", 1, owned=group.join("a", topics=None, pattern="[tu]").assigned)
    group.topics.set(u=1, v=1)
    assert group.beat("a", 1).assigned is None
    group.topics.time_ms += 10_000
    found = frozenset([(group.topics.ids[name], 0) for name in "tu"])
    assert group.beat("a", 1).assigned == found
    assert group.group.topics == {"t", "u"}
    group.beat("a", 2, pattern="", topics=())
    assert group.group.topics == frozenset()


def test_who_may_commit() -> None:
    group = Group()
    check, first, third = group.check_commit, [("t", 0)], [("t", 2)]
    assert check("", -1, first) is ErrorCode.NONE, "an operator, without members"
    group.join("a")
    assert check("", -1, first) is ErrorCode.UNKNOWN_MEMBER_ID
    assert check("a", 1, first) is ErrorCode.NONE
    group.join("b")
    group.beat("a", 1, owned=group.t(0, 1))
    assert check("a", 2, third) is ErrorCode.NONE
    assert check("a", 1, first) is ErrorCode.NONE, "it was sent before the new epoch"
    assert check("a", 1, third) is ErrorCode.STALE_MEMBER_EPOCH, "it is somebody else's now"
    assert check("a", 3, first) is ErrorCode.STALE_MEMBER_EPOCH
    group.group = ConsumerGroup("g", SETTINGS).restore(dict(group.group.changes()), 0)
    group.beat("a", 2)
    assert group.check_commit("a", 1, first) is ErrorCode.NONE
    assert group.check_commit("a", 1, third) is ErrorCode.STALE_MEMBER_EPOCH


def test_a_new_coordinator_goes_on() -> None:
    group = Group()
    group.join("a", pattern="u*", instance_id="one", assignor="range", rack_id="r")
    group.join("b")
    group.beat("a", 1, instance_id="one")
    committed = {key: value for key, value in group.group.changes() if value is not None}
    restored = ConsumerGroup("g", SETTINGS).restore(committed, SECOND_US)
    assert described(restored) == described(group.group)
    assert restored.held_bytes == group.group.held_bytes
    assert restored.members["a"].position.state is MemberState.UNREVOKED_PARTITIONS
    assert not restored.has_changes
    group.group = restored
    group.now_us = SECOND_US
    assert told(group.beat("b", 2)) == ("b", 2, group.t())
    assert not restored.has_changes, "the topics are the same as before"


def test_what_was_deleted_in_part_is_deleted_by_the_next_coordinator() -> None:
    group = Group()
    group.join("a", pattern="t*")
    committed = {key: value for key, value in group.group.changes() if value is not None}
    group.leave("a")
    group.group.erase()
    gone = [key for key, _ in group.group.changes()]
    for end in range(len(gone)):
        left = {key: value for key, value in committed.items() if key not in gone[:end]}
        restored = ConsumerGroup("g", SETTINGS).restore(left, 0)
        if restored.members:
            restored.leave(0, MemberHeartbeat("a", LEAVES))
        restored.erase()
        assert left.keys() <= {key for key, value in restored.changes() if value is None}


def test_of_an_erased_group_nothing_is_left() -> None:
    group = Group()
    group.join("a", pattern="t*")
    group.join("b")
    committed = dict(group.group.changes())
    group.leave("a")
    group.leave("b")
    group.group.erase()
    committed.update(group.group.changes())
    assert set(committed.values()) == {None}
    assert group.group.held_bytes == 0


def test_another_assignor_begins_an_epoch() -> None:
    group = Group()
    group.join("a")
    assert group.beat("a", 1, assignor="uniform").epoch == 1, "the default"
    assert group.beat("a", 1, assignor="range").epoch == 2


def test_a_member_keeps_its_epoch_until_it_has_nothing_to_revoke() -> None:
    group = Group(6)
    group.join("a")
    group.join("b")
    kept = group.beat("a", 1).assigned
    group.join("c")
    assert told(group.beat("a", 1, owned=kept)) == ("a", 1, group.t(0, 1))


def test_a_new_coordinator_accepts_an_older_epoch_before_any_heartbeat() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    assert group.beat("a", 1, owned=group.t(0, 1)).epoch == 2
    stored = {key: value for key, value in group.group.changes() if value is not None}
    group.group = ConsumerGroup("g", SETTINGS).restore(stored, 0)
    assert group.check_commit("a", 1, [("t", 0)]) is ErrorCode.NONE
    assert group.check_commit("a", 1, [("t", 3)]) is ErrorCode.STALE_MEMBER_EPOCH


def test_a_member_that_takes_over_another_instance_id_releases_its_own() -> None:
    group = Group()
    group.join("a", instance_id="x")
    group.join("b", instance_id="y")
    group.leave("b", LEAVES_FOR_NOW, "y")
    group.join("a", instance_id="y")
    group.leave("a")
    assert group.join("c", instance_id="x").assigned == group.t(0, 1, 2, 3)
