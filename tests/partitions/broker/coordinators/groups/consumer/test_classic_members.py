"""Members of the classic protocol in a consumer group."""

from dataclasses import replace
from typing import Any

from partitions.broker.coordinators.groups.classic.consumer_metadata import decode_assignment
from partitions.broker.coordinators.groups.classic.messages import (
    GroupSnapshot,
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    MemberSnapshot,
    SyncRequest,
)
from partitions.broker.coordinators.groups.consumer import classic_members
from partitions.broker.coordinators.groups.consumer.group import ConsumerGroup
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.partitions.broker.coordinators.groups.consumer.group import (
    SETTINGS,
    Group,
    described,
    refused,
)

EVERYTHING = [("t", 0), ("t", 1), ("t", 2), ("t", 3)]


class Mixed(Group):
    """A group that both protocols may join."""

    def classic(self, name: str, *owned: int, protocol: str = "range", **fields: Any) -> JoinAnswer:
        types = wire.consumer_protocol_subscription
        reads = [types.TopicPartition(topic="t", partitions=list(owned))]
        said = types.ConsumerProtocolSubscription(topics=["t"], owned_partitions=reads)
        data = b"\0\1" + wire.encode_data(said, 1)
        values = {
            "member_id": name,
            "new_member_id": "new",
            "group_instance_id": None,
            "client_id": "client",
            "client_host": "/host",
            "session_timeout_ms": 6_000,
            "rebalance_timeout_ms": 3_000,
            "protocol_type": "consumer",
            "protocols": ((protocol, data),),
            **fields,
        }
        request = JoinRequest(**values)
        return classic_members.join(self.group, self.now_us, "ticket", request, self.topics)

    def assigned(self, name: str, generation: int) -> list[tuple[str, int]] | ErrorCode:
        names = {topic_id: name for name, topic_id in self.topics.ids.items()}
        request = SyncRequest(generation, name)
        answer = classic_members.sync(self.group, self.now_us, "ticket", request, names.get)
        return answer.error or decode_assignment(answer.assignment)

    def alive(self, name: str, generation: int, instance: str | None = None) -> ErrorCode:
        request = HeartbeatRequest(name, generation, instance)
        return classic_members.heartbeat(self.group, self.now_us, request)


def upgrade(group: Mixed, generation: GroupSnapshot, *assignors: str) -> ConsumerGroup:
    protocols = {
        each.member_id: tuple((name, each.subscription) for name in assignors)
        for each in generation.members
    }
    return classic_members.upgrade("g", SETTINGS, generation, protocols, group.topics, 0)


def test_partitions_move_between_the_protocols() -> None:
    group = Mixed()
    group.join("new")
    assert group.classic("old").generation_id == 2
    assert group.assigned("old", 2) == []
    assert group.alive("old", 2) is ErrorCode.NONE, "the other has not given up any"
    kept = group.beat("new", 1).assigned
    group.beat("new", 1, owned=kept)
    assert group.alive("old", 2) is ErrorCode.REBALANCE_IN_PROGRESS
    assert group.classic("old").generation_id == 2
    assert len(group.assigned("old", 2)) == 2  # type: ignore[arg-type]
    group.leave("new")
    assert group.alive("old", 2) is ErrorCode.REBALANCE_IN_PROGRESS
    assert group.assigned("old", 2) is ErrorCode.REBALANCE_IN_PROGRESS
    assert group.classic("old").generation_id == 3
    assert group.assigned("old", 3) == EVERYTHING


def test_a_member_that_reads_on_has_to_join_twice() -> None:
    group = Mixed()
    group.classic("old")
    group.join("new")
    assert group.classic("old", 0, 1, 2, 3).generation_id == 1
    kept = group.assigned("old", 1)
    assert isinstance(kept, list)
    assert len(kept) == 2
    assert group.alive("old", 1) is ErrorCode.REBALANCE_IN_PROGRESS
    assert group.classic("old", *[number for _, number in kept]).generation_id == 2


def test_a_member_that_does_not_join_again_is_removed() -> None:
    group = Mixed()
    group.classic("old")
    group.join("new")
    for _ in range(3):
        assert group.alive("old", 1) is ErrorCode.REBALANCE_IN_PROGRESS
        group.wait(1)
    assert group.alive("old", 1) is ErrorCode.UNKNOWN_MEMBER_ID


def test_refusals() -> None:
    group = Mixed()
    group.join("new")
    answer = group.classic("")
    assert (answer.error, answer.member_id) == (ErrorCode.MEMBER_ID_REQUIRED, "new")
    group.classic("old", group_instance_id="one")
    refused(ErrorCode.FENCED_INSTANCE_ID, group.classic, "other", group_instance_id="one")
    for fields in ({"protocol": "sticky"}, {"protocol_type": "connect"}, {"protocols": ()}):
        refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, group.classic, "other", **fields)
    bad = (("range", b"\0\1\0"),)
    refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, group.classic, "other", protocols=bad)
    assert group.alive("new", 1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert group.alive("old", 1) is ErrorCode.ILLEGAL_GENERATION
    assert group.alive("other", 2, "one") is ErrorCode.FENCED_INSTANCE_ID
    assert group.check_commit("old", 1, [("t", 0)]) is ErrorCode.ILLEGAL_GENERATION
    assert classic_members.leave(group.group, LeaveRequest("x")) is ErrorCode.UNKNOWN_MEMBER_ID
    assert classic_members.leave(group.group, LeaveRequest("", "one")) is ErrorCode.NONE


def test_a_classic_group_changes_its_kind_and_back() -> None:
    group = Mixed()
    group.classic("a", group_instance_id="one")
    group.classic("b")
    group.classic("a", 0, 1, group_instance_id="one")
    names = {topic_id: name for name, topic_id in group.topics.ids.items()}
    before = classic_members.downgrade(group.group, names.get)
    assert before is not None
    assert (before.generation, before.protocol, before.leader) == (2, "range", "a")
    upgraded = upgrade(group, before, "range")
    assert classic_members.downgrade(upgraded, names.get) == before
    committed = {key: value for key, value in upgraded.changes() if value is not None}
    restored = ConsumerGroup("g", SETTINGS).restore(committed, 0)
    assert described(restored) == described(upgraded)
    group.group = restored
    group.join("new")
    assert classic_members.downgrade(restored, names.get) is None


def test_the_names_of_protocols_take_memory_too() -> None:
    group = Mixed()
    group.classic("old", protocol="p" * 10_000)
    assert group.group.held_bytes > 10_000


def test_a_group_becomes_classic_in_the_generation_that_its_members_know() -> None:
    group = Mixed()
    group.join("new")
    known = group.classic("old").generation_id
    group.leave("new")
    generation = classic_members.downgrade(group.group, lambda _: "t")
    assert generation is not None
    assert generation.generation == known < group.group.epoch


def generation_with(assignor: str, user_data: bytes) -> GroupSnapshot:
    subscription = wire.consumer_protocol_subscription.ConsumerProtocolSubscription(topics=["t"])
    assignment = wire.consumer_protocol_assignment.ConsumerProtocolAssignment(user_data=user_data)
    member = MemberSnapshot(
        member_id="old",
        group_instance_id=None,
        client_id="client",
        client_host="/host",
        rebalance_timeout_ms=3_000,
        session_timeout_ms=6_000,
        subscription=bytes(2) + wire.encode_data(subscription, 0),
        assignment=bytes(2) + wire.encode_data(assignment, 0),
    )
    return GroupSnapshot("consumer", 1, assignor, "old", (member,))


def test_a_group_whose_assignor_sends_its_own_data_is_not_upgraded() -> None:
    refused(ErrorCode.GROUP_ID_NOT_FOUND, upgrade, Mixed(), generation_with("own", b"x"), "own")
    for assignor, data in (("own", b""), ("cooperative-sticky", b"x")):
        assert upgrade(Mixed(), generation_with(assignor, data), assignor).size == 1


def test_an_upgrade_keeps_all_assignors_of_a_member() -> None:
    group = Mixed()
    group.group = upgrade(group, generation_with("range", b""), "range", "sticky")
    assert group.classic("other", protocol="sticky").error is ErrorCode.NONE


def test_a_member_that_only_the_record_names_is_upgraded_with_the_chosen_assignor() -> None:
    group, generation = Mixed(), generation_with("range", b"")
    group.group = classic_members.upgrade("g", SETTINGS, generation, {}, group.topics, 0)
    assert [name for name, _ in group.group.members["old"].subscription.classic.protocols] == [
        "range"
    ]


def test_no_further_classic_member_joins_if_migration_is_disabled() -> None:
    group = Mixed()
    group.join("static", instance_id="i")
    group.classic("old")
    group.group.settings = replace(SETTINGS, may_upgrade=False, may_downgrade=False)
    refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, group.classic, "other")
    refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, group.classic, "", group_instance_id="i")
    assert group.classic("old").error is ErrorCode.NONE
