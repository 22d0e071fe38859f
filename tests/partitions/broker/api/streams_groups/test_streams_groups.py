"""Members of streams groups, and what operators see of them."""

from typing import Any

import pytest

from metadata.cluster.feature_levels import STREAMS_GROUPS
from metadata.cluster.image import EMPTY_IMAGE
from partitions.broker.api import ControllerReply, ItemOutcome
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, GroupEpoch, KeyKind
from partitions.broker.coordinators.groups.settings import CoordinatorSettings, StreamsGroupSettings
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.records import Assessed, encode_group
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.security import Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices
from tests.kits.broker.groups import (
    MEMBER,
    ask,
    at_level,
    commit_request,
    consumer_group_records,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
    record,
)
from tests.kits.broker.streams_groups import M, describe, heartbeat, topology
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics
from tests.partitions.broker.coordinators.groups.streams.application import joining

AT_ONCE = CoordinatorSettings(streams_groups=StreamsGroupSettings(initial_rebalance_delay_ms=0))


def running(*records: Any) -> FakeServices:
    services, _ = coordinating(*records)
    services.group_settings = AT_ONCE
    return services


def listed(services: FakeServices) -> dict[str, tuple[str, str]]:
    body = wire.list_groups.ListGroupsRequest(types_filter=["Streams"])
    groups = ask(services, 16, 5, body).groups
    return {group.group_id: (group.group_type, group.group_state) for group in groups}


def created(services: FakeServices) -> list[Any]:
    """The topics that the controller was asked for."""
    return [topic for _, arguments, _ in services.calls for topic in arguments["items"]]


def test_a_former_release_may_not_know_these_groups() -> None:
    services = running()
    at_level(services, STREAMS_GROUPS - 1)
    assert heartbeat(services, "app", "a", 0).error_code == ErrorCode.UNSUPPORTED_VERSION


def test_a_broker_without_metadata_lets_members_try_again() -> None:
    services = FakeServices()
    services.replace_image(EMPTY_IMAGE)
    assert ErrorCode(heartbeat(services, "app", "a", 0).error_code).retriable


def test_a_member_gets_its_tasks() -> None:
    services = running()
    answer = heartbeat(services, "app", "a", 0)
    assert (answer.member_id, answer.member_epoch) == ("a", 2)
    assert [(ids.subtopology_id, ids.partitions) for ids in answer.active_tasks] == [("0", [0, 1])]
    assert (answer.standby_tasks, answer.warmup_tasks, answer.status) == ([], [], [])
    again = heartbeat(services, "app", "a", 2)
    assert again.active_tasks == answer.active_tasks, "it has not reported them"
    owned = {"active_tasks": answer.active_tasks, "standby_tasks": [], "warmup_tasks": []}
    heartbeat(services, "app", "a", 2, **owned)
    assert heartbeat(services, "app", "a", 2).active_tasks is None
    nothing: dict[str, Any] = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
    again = heartbeat(services, "app", "a", 2, **nothing)
    assert [ids.partitions for ids in again.active_tasks] == [[0, 1]], "it has not got them yet"
    group = describe(services, "app")
    assert (group.group_state, group.group_epoch, group.assignment_epoch) == ("Stable", 2, 2)
    (part,), (member,) = group.topology.subtopologies, group.members
    assert (part.subtopology_id, part.source_topics) == ("0", ["t"])
    assert member.assignment.active_tasks[0].partitions == [0, 1]
    assert listed(services) == {"app": ("streams", "Stable")}


def test_internal_topics_are_created_once() -> None:
    services = running()
    words = topology("t", changelog="counts", sink="words")
    for member in "ab":
        answer = heartbeat(services, "app", member, 0, topology=words)
        assert [status.status_code for status in answer.status] == [3]
    assert [(topic["name"], topic["partitions"]) for topic in created(services)] == [
        ("counts", 2),
        ("words", 2),
    ]
    assert created(services)[0]["configs"] == {"cleanup.policy": "compact"}
    (_, _, replied), services.calls = services.calls[0], []
    failed = ItemOutcome(ErrorCode.INVALID_REPLICATION_FACTOR, "too few brokers")
    replied(ControllerReply(ErrorCode.NONE, None, (failed, ItemOutcome(ErrorCode.NONE))))
    (status,) = heartbeat(services, "app", "a", 2).status
    assert status.status_detail.endswith("cannot create counts: too few brokers")
    assert [topic["name"] for topic in created(services)] == ["words"], "it is not there yet"


def test_internal_topics_are_not_sized_by_an_outdated_image() -> None:
    services = running()
    services.behind = []
    joined = heartbeat(services, "app", "a", 0, topology=topology("t", changelog="counts"))
    services.add_topic("t", 5)
    services.behind.pop()(True)
    assert not services.calls
    services.behind = None
    heartbeat(services, "app", "a", joined.member_epoch)
    assert [topic["partitions"] for topic in created(services)] == [5]


def test_the_client_needs_the_permission_to_create_topics() -> None:
    services = running()
    denied = [(Operation.CREATE, name) for name in ("kafka-cluster", "counts")]
    services.authorizer = Denying(*denied)
    (status,) = heartbeat(
        services, "app", "a", 0, topology=topology("t", changelog="counts")
    ).status
    assert status.status_detail.endswith("the client may not create counts")
    assert not services.calls


@pytest.mark.parametrize(
    "wrong, code",
    [
        ({"topology": None}, ErrorCode.INVALID_REQUEST),
        ({"process_id": None}, ErrorCode.INVALID_REQUEST),
        ({"rebalance_timeout": -1}, ErrorCode.INVALID_REQUEST),
        ({"standby_tasks": None}, ErrorCode.INVALID_REQUEST),
        (
            {"active_tasks": [M.TaskIds(subtopology_id="0", partitions=[0])]},
            ErrorCode.INVALID_REQUEST,
        ),
        ({"topology": topology("__consumer_offsets")}, ErrorCode.STREAMS_INVALID_TOPOLOGY),
        ({"topology": topology("a/b")}, ErrorCode.STREAMS_INVALID_TOPOLOGY),
        ({"topology": topology()}, ErrorCode.STREAMS_INVALID_TOPOLOGY),
    ],
)
def test_requests_that_make_no_sense(wrong: dict[str, Any], code: ErrorCode) -> None:
    services = running()
    assert heartbeat(services, "app", "a", 0, **wrong).error_code == code
    assert heartbeat(services, "app", "a", 5).error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_expressions_are_refused() -> None:
    """No release of Kafka has them."""
    with_pattern = topology("t")
    with_pattern.subtopologies[0].source_topic_regex = ["t.*"]
    answer = heartbeat(running(), "app", "a", 0, topology=with_pattern)
    assert answer.error_code == ErrorCode.INVALID_REQUEST


def test_groups_without_members_change_their_kind() -> None:
    """So an application can be started again with the other protocol: it finds its offsets."""
    services = running(offset_record("app", 0, 7), group_record("busy"))
    assert heartbeat(services, "busy", "a", 0).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert heartbeat(services, "app", "a", 0).error_code == 0
    assert fetched(services, "app") == {0: 7}
    m = wire.join_group
    join = m.JoinGroupRequest(
        group_id="app",
        member_id="",
        session_timeout=10_000,
        rebalance_timeout=10_000,
        protocol_type="consumer",
        protocols=[m.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )
    assert ask(services, 11, 5, join).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert heartbeat(services, "app", "a", -1).error_code == 0
    assert listed(services) == {"app": ("streams", "Empty")}
    assert ask(services, 11, 5, join).error_code == ErrorCode.MEMBER_ID_REQUIRED
    assert fetched(services, "app") == {0: 7}
    assert not listed(services)


def test_a_change_of_the_kind_that_was_written_in_part() -> None:
    key = ConsumerKey("new", KeyKind.STREAMS_GROUP)
    rest = record(StateChange(key, encode_group(GroupEpoch(3), Assessed())))
    services = running(rest, *consumer_group_records("new"))
    assert not listed(services)
    describing = wire.consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=["new"])
    (group,) = ask(services, 69, 1, describing).groups
    assert [member.member_id for member in group.members] == [MEMBER]


@pytest.mark.parametrize("latest", ["streams", "consumer"])
def test_of_two_kinds_with_members_in_the_log_the_latest_one_stays(latest: str) -> None:
    group = StreamsGroup("app", AT_ONCE.streams_groups)
    group.heartbeat(0, joining("a"), FakeTopics())
    streams, consumer = list(map(record, group.changes())), consumer_group_records("app")
    services, replica = coordinating(
        *(consumer + streams if latest == "streams" else streams + consumer)
    )
    for _ in range(2):  # the second coordinator also reads the tombstones of the other kind
        (found,) = ask(services, 16, 5, wire.list_groups.ListGroupsRequest()).groups
        assert (
            found.group_type,
            len(services.groups.find("app").groups["app"].machine.members),
        ) == (latest, 1)
        services.reactor.advance(1_000_000)
        go_on(services)
        replica.leader_epoch += 1
        services.groups.leadership(replica)
        go_on(services)


def test_offsets_of_members() -> None:
    services = running()
    heartbeat(services, "app", "a", 0)

    def commit(member: str, epoch: int) -> int:
        request = commit_request(
            "app", (0, 5), member_id=member, generation_id_or_member_epoch=epoch
        )
        answer = ask(services, 8, 9, request)
        return int(answer.topics[0].partitions[0].error_code)

    assert commit("a", 2) == 0
    assert commit("a", 1) == ErrorCode.STALE_MEMBER_EPOCH
    assert commit("", -1) == ErrorCode.UNKNOWN_MEMBER_ID
    delete = wire.delete_groups.DeleteGroupsRequest(groups_names=["app"])
    assert ask(services, 42, 2, delete).results[0].error_code == ErrorCode.NON_EMPTY_GROUP
    heartbeat(services, "app", "a", -1)
    assert commit("", -1) == 0
    assert ask(services, 42, 2, delete).results[0].error_code == 0
    assert not listed(services)


def test_groups_without_members_and_offsets_are_deleted() -> None:
    services = running()
    services.groups.start()
    coordinator = services.groups.find("app")
    for group in ("app", "kept"):
        heartbeat(services, group, "a", 0)
        heartbeat(services, group, "a", -1)
    ask(services, 8, 8, commit_request("kept", (0, 5)))
    heartbeat(services, "busy", "a", 0)
    coordinator.expire()
    go_on(services)
    assert listed(services) == {"busy": ("streams", "Stable"), "kept": ("streams", "Empty")}


def test_static_members_come_back_to_their_tasks() -> None:
    services = running()
    static = {"instance_id": "one", "process_id": "p"}
    heartbeat(services, "app", "a", 0, **static)
    assert heartbeat(services, "app", "b", 0, **static).error_code == (
        ErrorCode.UNRELEASED_INSTANCE_ID
    )
    heartbeat(services, "app", "a", -2, instance_id="one")
    assert heartbeat(services, "app", "other", 0).active_tasks == [], "they are kept for it"
    (kept,) = heartbeat(services, "app", "b", 0, **static).active_tasks
    assert kept.partitions == [0], "the other one gets the rest"


def test_a_member_is_told_how_often_to_report_its_offsets() -> None:
    services, _ = coordinating()
    assert heartbeat(services, "g", "one", 0).task_offset_interval == 60_000
    assert heartbeat(services, "g", "one", -1).task_offset_interval == 0
    assert heartbeat(services, "g", "nobody", 5).status == []


def test_a_member_tries_again_while_the_last_classic_member_leaves() -> None:
    """GROUP_ID_NOT_FOUND would end the application."""
    services, _ = coordinating(group_record("g"))
    leave = wire.leave_group.LeaveGroupRequest(group_id="g", member_id=MEMBER)
    assert Client(services).ask(13, 2, leave).error_code == 0
    assert heartbeat(services, "g", "one", 0).error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert heartbeat(services, "g", "one", 0).error_code == 0


def test_operators_see_the_offsets_that_a_member_has_reported_last() -> None:
    def at(offset: int) -> list[Any]:
        return [M.TaskOffset(subtopology_id="0", partition=1, offset=offset)]

    services = running()
    joined = heartbeat(services, "app", "a", 0, task_offsets=at(3), task_end_offsets=at(9))
    heartbeat(services, "app", "a", joined.member_epoch, task_offsets=at(5))
    services.groups.find("app")._memory.limit = 0
    dropped = heartbeat(services, "app", "a", joined.member_epoch, task_offsets=at(7))
    assert dropped.error_code == 0
    (member,) = describe(services, "app").members
    assert [each.offset for each in (*member.task_offsets, *member.task_end_offsets)] == [5, 9]
