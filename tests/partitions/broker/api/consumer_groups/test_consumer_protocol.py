"""Groups whose partitions the broker assigns, as clients see them."""

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from metadata.cluster.feature_levels import CONSUMER_GROUPS
from partitions.broker.coordinators.groups.classic.consumer_metadata import (
    decode_assignment,
    encode_assignment,
)
from partitions.broker.coordinators.groups.epoch_times import EpochTimes
from partitions.broker.coordinators.groups.settings import (
    ConsumerGroupSettings,
    CoordinatorSettings,
)
from partitions.broker.security import Operation, Resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import AllowNothing, FakeServices
from tests.kits.broker.groups import (
    MEMBER,
    SESSION_MS,
    ask,
    at_level,
    commit_request,
    consumer_group_records,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
)
from tests.kits.broker.transactions import (
    OPEN,
    coordinate,
    transaction_record,
    transaction_requests,
)
from tests.partitions.broker.api.consumer_groups.heartbeats import beat_request, join_request

DAY_US = 24 * 3600 * 1_000_000


def partitions(answer: Any) -> list[int]:
    return [n for topic in answer.assignment.topic_partitions for n in topic.partitions]


def listed(services: FakeServices, **filters: Any) -> list[tuple[str, str, str]]:
    answer = ask(services, 16, 5, wire.list_groups.ListGroupsRequest(**filters))
    return [(g.group_id, g.group_state, g.group_type) for g in answer.groups]


def test_a_member_is_told_its_partitions_when_they_are_committed() -> None:
    services, replica = coordinating()
    client = Client(services)
    client.send(68, 1, join_request())
    services.reactor.settle()
    assert client.receive() == []
    replica.commit()
    ((_, answer),) = client.receive()
    assert (answer.error_code, answer.member_id, answer.member_epoch) == (0, "one", 1)
    assert partitions(answer) == [0, 1]
    assert answer.heartbeat_interval == 5_000


def test_a_heartbeat_that_changes_nothing_writes_nothing() -> None:
    services, replica = coordinating(*consumer_group_records("new"))
    told = ask(services, 68, 1, beat_request(1)).assignment  # notices partition 1
    before = replica.end_offset
    report = beat_request(2)
    report.topic_partitions = told.topic_partitions
    assert not Client(services).ask(68, 1, report).error_code
    answer = Client(services).ask(68, 1, beat_request(2))
    assert (answer.error_code, answer.assignment) == (0, None)
    assert replica.end_offset == before


def test_a_change_that_is_refused_is_written_later() -> None:
    services, replica = coordinating()
    replica.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "no")
    answer = ask(services, 68, 1, join_request())
    assert answer.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    replica.refusal = None
    services.reactor.advance(1_000_000)
    go_on(services)
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    go_on(services)
    assert listed(services) == [("new", "Stable", "consumer")]


def test_a_deposed_coordinator_says_so() -> None:
    services, replica = coordinating()
    client = Client(services)
    client.send(68, 1, join_request())
    services.reactor.settle()
    replica.is_leader = False
    services.groups.leadership(replica)
    ((_, answer),) = client.receive()
    assert answer.error_code == ErrorCode.NOT_COORDINATOR
    assert services.reactor.armed == 0


@pytest.mark.parametrize(
    "change",
    [
        {"group_id": ""},
        {"member_id": ""},
        {"instance_id": ""},
        {"rack_id": ""},
        {"member_epoch": -3},
        {"member_epoch": -2},
        {"rebalance_timeout": -1},
        {"topic_partitions": None},
        {"subscribed_topic_names": None},
        {"instance_id": "i" * 5_000},
    ],
    ids=str,
)
def test_what_is_not_valid(change: dict[str, Any]) -> None:
    services, _ = coordinating()
    answer = Client(services).ask(68, 1, join_request(**change))
    assert answer.error_code == ErrorCode.INVALID_REQUEST
    assert listed(services) == []


def test_the_broker_names_members_of_the_first_version() -> None:
    services, _ = coordinating()
    answer = ask(services, 68, 0, join_request(member=""))
    assert (answer.error_code, len(answer.member_id)) == (0, 36)


def test_an_assignor_that_there_is_not() -> None:
    services, _ = coordinating()
    answer = Client(services).ask(68, 1, join_request(server_assignor="best"))
    assert answer.error_code == ErrorCode.UNSUPPORTED_ASSIGNOR


def test_a_former_release_may_not_know_these_groups() -> None:
    services, _ = coordinating()
    at_level(services, CONSUMER_GROUPS - 1)
    assert Client(services).ask(68, 1, join_request()).error_code == ErrorCode.UNSUPPORTED_VERSION


class _Only(AllowNothing):
    """Everything, except topics with other names."""

    def __init__(self, *topics: str) -> None:
        self._topics = topics

    def authorize(self, caller: Any, operation: Operation, resource: Resource) -> bool:
        return resource.kind.name != "TOPIC" or resource.name in self._topics


def test_topics_that_the_member_may_not_describe() -> None:
    services, _ = coordinating()
    services.add_topic("t2", 1)
    services.add_topic("secret", 1)
    services.authorizer = _Only("t", "t2")
    refused = Client(services).ask(68, 1, join_request(subscribed_topic_names=["secret"]))
    assert refused.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    request = join_request(subscribed_topic_names=None, subscribed_topic_regex=".*")
    answer = ask(services, 68, 1, request)
    assert partitions(answer) == [0, 1, 0], "of t and t2"
    services.authorizer = _Only("t")
    (group,) = describe(services)
    assert group.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert group.members == []


def describe(services: FakeServices, group: str = "new") -> Any:
    request = wire.consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=[group])
    return ask(services, 69, 1, request).groups


def test_groups_are_described_and_listed() -> None:
    services, _ = coordinating(*consumer_group_records("new"), group_record("g"))
    (group,) = describe(services)
    assert (group.group_state, group.group_epoch, group.assignment_epoch) == ("Stable", 1, 1)
    assert group.assignor_name == "uniform"
    (member,) = group.members
    assert (member.member_id, member.member_epoch, member.member_type) == (MEMBER, 1, 1)
    for assignment in (member.assignment, member.target_assignment):
        assert [(t.topic_name, t.partitions) for t in assignment.topic_partitions] == [("t", [0])]
    assert describe(services, "g")[0].error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert listed(services, types_filter=["Consumer"]) == [("new", "Stable", "consumer")]
    assert listed(services, types_filter=["classic"]) == [("g", "Stable", "classic")]
    assert listed(services, states_filter=["assigning"]) == []
    classic = wire.describe_groups.DescribeGroupsRequest(groups=["new"])
    assert ask(services, 15, 6, classic).groups[0].error_code == ErrorCode.GROUP_ID_NOT_FOUND


def committed(services: FakeServices, epoch: int, member: str = MEMBER) -> int:
    request = commit_request("new", (0, 5), member_id=member, generation_id_or_member_epoch=epoch)
    answer = ask(services, 8, 9, request)
    return int(answer.topics[0].partitions[0].error_code)


def test_offsets_are_committed_and_fetched_in_the_present_epoch() -> None:
    services, _ = coordinating(*consumer_group_records("new"))
    assert committed(services, 1) == 0
    assert committed(services, 0) == ErrorCode.STALE_MEMBER_EPOCH
    assert committed(services, -1, "") == ErrorCode.UNKNOWN_MEMBER_ID
    m = wire.offset_fetch

    def fetch(member: str | None, epoch: int) -> int:
        group = m.OffsetFetchRequestGroup(
            group_id="new", member_id=member, member_epoch=epoch, topics=None
        )
        return int(ask(services, 9, 9, m.OffsetFetchRequest(groups=[group])).groups[0].error_code)

    assert fetch(MEMBER, 1) == 0
    assert fetch(None, -1) == 0
    assert fetch(MEMBER, 2) == ErrorCode.STALE_MEMBER_EPOCH
    assert fetch("other", 1) == ErrorCode.UNKNOWN_MEMBER_ID


@pytest.mark.parametrize(
    "member, epoch, code",
    [
        (MEMBER, 1, ErrorCode.NONE),
        ("", -1, ErrorCode.NONE),
        (MEMBER, 0, ErrorCode.ILLEGAL_GENERATION),
        ("other", 1, ErrorCode.UNKNOWN_MEMBER_ID),
    ],
)
def test_offsets_in_a_transaction(member: str, epoch: int, code: ErrorCode) -> None:
    """Producers know no other codes than those of classic groups, and need not name a member."""
    services, _ = coordinating(*consumer_group_records("new"))
    coordinate(services, transaction_record(OPEN))
    request = transaction_requests(28)[28]()
    request.group_id, request.member_id = "new", member
    request.generation_id_or_member_epoch = epoch
    ((answer,),) = (topic.partitions for topic in ask(services, 28, 3, request).topics)
    assert answer.error_code == code


def leave(services: FakeServices) -> None:
    assert ask(services, 68, 1, beat_request(-1)).error_code == 0


def delete(services: FakeServices, group: str = "new") -> int:
    request = wire.delete_groups.DeleteGroupsRequest(groups_names=[group])
    return int(ask(services, 42, 2, request).results[0].error_code)


def test_a_group_without_members_is_deleted_with_its_offsets() -> None:
    services, replica = coordinating(*consumer_group_records("new"), offset_record("new", 0, 5))
    assert delete(services) == ErrorCode.NON_EMPTY_GROUP
    leave(services)
    assert listed(services) == [("new", "Empty", "consumer")]
    assert delete(services) == 0
    assert fetched(services, "new") == {}
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    go_on(services)
    assert listed(services) == []
    assert services.groups.held.used == 0


def test_offsets_of_subscribed_topics_stay() -> None:
    services, replica = coordinating(
        *consumer_group_records("new"),
        offset_record("new", 0, 5),
        offset_record("new", 0, 9, topic="left"),
    )
    services.group_settings = CoordinatorSettings(
        retention_ms=DAY_US // 1000,
        consumer_groups=ConsumerGroupSettings(session_timeout_ms=3_600_000),
    )
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    services.groups.start()
    go_on(services)
    m = wire.offset_delete
    places = [m.OffsetDeleteRequestPartition(partition_index=0)]
    topics = [m.OffsetDeleteRequestTopic(name="t", partitions=places)]
    answer = ask(services, 47, 0, m.OffsetDeleteRequest(group_id="new", topics=topics))
    (part,) = answer.topics[0].partitions
    assert part.error_code == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC
    ask(services, 68, 1, beat_request(1))
    for _ in range(3 * 24 * 2):
        services.reactor.advance(1_800_000_000)
        assert Client(services).ask(68, 1, beat_request(2)).error_code == 0
    go_on(services)
    answer = ask(services, 9, 5, wire.offset_fetch.OffsetFetchRequest(group_id="new", topics=None))
    assert [topic.name for topic in answer.topics] == ["t"]
    leave(services)
    for _ in range(3):
        services.reactor.advance(DAY_US)
        go_on(services)
    assert listed(services) == [], "nothing is left of the group"


@pytest.mark.parametrize("fails_over", [False, True])
@pytest.mark.parametrize("times_out", [False, True])
def test_offsets_expire_a_retention_after_the_last_member_has_left(times_out, fails_over) -> None:
    services, replica = coordinating(*consumer_group_records("new"), offset_record("new", 0, 5))

    def offsets_on(day: int) -> dict[int, int]:
        services.reactor.wall_ms = lambda: day * DAY_US // 1000
        if fails_over:
            replica.leader_epoch += 1
            services.groups.leadership(replica)
            go_on(services)
        services.groups.at(0).expire()
        go_on(services)
        return fetched(services, "new")

    assert offsets_on(10) == {0: 5}
    if times_out:
        services.reactor.advance(60_000_000)
        go_on(services)
    else:
        leave(services)
    assert offsets_on(10) == offsets_on(16) == {0: 5}, "expired early"
    assert offsets_on(17) == {}


def test_a_mutant_that_counts_the_retention_from_the_commit_is_caught(monkeypatch) -> None:
    monkeypatch.setattr(EpochTimes, "of", lambda self, key, default: -1)
    with pytest.raises(AssertionError, match="expired early"):
        test_offsets_expire_a_retention_after_the_last_member_has_left(False, True)


def classic_join(member: str = "") -> Any:
    m = wire.join_group
    subscription = b"\0\0" + b"\0\0\0\1\0\1t" + b"\xff" * 4
    return m.JoinGroupRequest(
        group_id="new",
        member_id=member,
        session_timeout=SESSION_MS,
        rebalance_timeout=SESSION_MS,
        protocol_type="consumer",
        protocols=[m.JoinGroupRequestProtocol(name="range", metadata=subscription)],
    )


def test_an_empty_group_changes_its_kind_with_its_first_member() -> None:
    services, replica = coordinating(group_record("new"), offset_record("new", 0, 5))

    def everywhere(check: Callable[[], None]) -> None:
        """Here, and at the next coordinator."""
        check()
        replica.leader_epoch += 1
        services.groups.leadership(replica)
        go_on(services)
        check()

    services.reactor.advance(2 * SESSION_MS * 1000)
    go_on(services)
    assert ask(services, 68, 1, join_request()).error_code == 0
    everywhere(lambda: _is(services, "consumer"))
    assert ask(services, 68, 1, beat_request(-1, "one")).error_code == 0
    (joined,) = _joined(services, classic_join())
    _sync(services, joined, {})
    everywhere(lambda: _is(services, "classic"))


def _is(services: FakeServices, kind: str) -> None:
    assert listed(services) == [("new", "Stable", kind)]
    assert fetched(services, "new") == {0: 5}


def test_what_members_may_have_a_broker_keep_is_bounded() -> None:
    services, _ = coordinating()
    services.groups.held.limit = 100_000
    names = [f"{number:0200}" for number in range(50)]
    codes = [
        ask(
            services, 68, 1, join_request(member=f"m{number}", subscribed_topic_names=names)
        ).error_code
        for number in range(12)
    ]
    many = [f"{number}" for number in range(3_000)]
    too_long = ask(services, 68, 1, join_request("other", subscribed_topic_names=many))
    assert too_long.error_code == ErrorCode.POLICY_VIOLATION
    assert codes == [0] * 6 + [ErrorCode.GROUP_MAX_SIZE_REACHED] * 6


def test_a_group_with_members_changes_its_kind_if_it_may() -> None:
    """Its member goes on with the classic protocol, and its generation."""
    services, replica = coordinating()
    (joined,) = _joined(services, classic_join())
    _sync(services, joined, {joined.member_id: {"t": [0, 1]}})
    assert ask(services, 68, 1, join_request()).assignment.topic_partitions == []
    assert listed(services) == [("new", "Reconciling", "consumer")]
    types = {each.member_id: each.member_type for each in describe(services)[0].members}
    assert types == {joined.member_id: 0, "one": 1}
    beat = wire.heartbeat.HeartbeatRequest(
        group_id="new", generation_id=joined.generation_id, member_id=joined.member_id
    )
    assert Client(services).ask(12, 4, beat).error_code == ErrorCode.REBALANCE_IN_PROGRESS
    (again,) = _joined(services, classic_join(joined.member_id))
    assert again.generation_id == joined.generation_id + 1
    assert _sync(services, again, {}) == {"t": 1}
    assert ask(services, 68, 1, beat_request(-1, "one")).error_code == 0
    for _ in range(2):
        assert listed(services) == [("new", "PreparingRebalance", "classic")]
        replica.leader_epoch += 1
        services.groups.leadership(replica)
        go_on(services)


def _joined(services: FakeServices, request: Any) -> list[Any]:
    client = Client(services)
    client.send(11, 2, request)
    services.reactor.advance(4_000_000)
    go_on(services)
    return [answer for _, answer in client.receive()]


def _sync(
    services: FakeServices, joined: Any, assignments: dict[str, dict[str, list[int]]]
) -> dict[str, int]:
    """Number of assigned partitions by topic."""
    m = wire.sync_group
    request = m.SyncGroupRequest(
        group_id="new",
        generation_id=joined.generation_id,
        member_id=joined.member_id,
        assignments=[
            m.SyncGroupRequestAssignment(member_id=name, assignment=encode_assignment(places))
            for name, places in assignments.items()
        ],
    )
    answer = ask(services, 14, 2, request)
    assert answer.error_code == 0
    return dict(Counter([topic for topic, _ in decode_assignment(answer.assignment)]))


@pytest.mark.parametrize(
    "rebalancing, settings, error",
    [
        (True, {}, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
        (False, {"may_upgrade": False}, ErrorCode.GROUP_ID_NOT_FOUND),
        (False, {"max_size": 0}, ErrorCode.GROUP_ID_NOT_FOUND),
    ],
)
def test_a_group_that_keeps_its_kind(
    rebalancing: bool, settings: dict[str, Any], error: ErrorCode
) -> None:
    services, _ = coordinating()
    (joined,) = _joined(services, classic_join())
    if not rebalancing:
        _sync(services, joined, {})
    services.group_settings = CoordinatorSettings(consumer_groups=ConsumerGroupSettings(**settings))
    assert Client(services).ask(68, 1, join_request()).error_code == error


@pytest.mark.parametrize("joins_before_refusal", [True, False])
def test_a_deletion_that_is_refused_spares_a_new_group_of_the_same_name(
    joins_before_refusal: bool,
) -> None:
    services, replica = coordinating(*consumer_group_records("new"))
    leave(services)
    replica.refusal = KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, "no")
    deletion, member = Client(services, connection_id=1), Client(services, connection_id=2)
    deletion.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=["new"]))
    if joins_before_refusal:
        member.send(68, 1, join_request())
    services.reactor.settle()
    replica.refusal = None
    assert ask(services, 68, 1, join_request()).error_code == 0
    for _ in range(3):
        services.reactor.advance(1_000_000)
        go_on(services)
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    go_on(services)
    assert listed(services) == [("new", "Stable", "consumer")]


def description(services: FakeServices, group: str = "new") -> Any:
    request = wire.consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=[group])
    return ask(services, 69, 1, request).groups[0]


def test_a_member_is_described_with_partitions_that_it_has_not_given_up() -> None:
    services, _ = coordinating()
    for request in (join_request(), join_request(member="two"), beat_request(1, "one")):
        ask(services, 68, 1, request)
    one = description(services).members[0]
    assert (partitions(one), one.subscribed_topic_regex) == ([0, 1], "")
    assert len(one.target_assignment.topic_partitions[0].partitions) == 1


def test_an_empty_group_waits_for_no_assignment() -> None:
    services, _ = coordinating(*consumer_group_records("new"))
    ask(services, 68, 1, beat_request(-1))
    found = description(services)
    assert (found.group_epoch, found.assignment_epoch) == (2, 2)
    assert listed(services, states_filter=[" empty"]) == [("new", "Empty", "consumer")]
    assert description(services, "").error_code == ErrorCode.INVALID_GROUP_ID


def test_a_member_cannot_commit_in_a_version_without_member_epochs() -> None:
    services, _ = coordinating(*consumer_group_records("new"))
    request = commit_request("new", (0, 5), member_id=MEMBER, generation_id_or_member_epoch=1)
    found = [
        ask(services, 8, version, request).topics[0].partitions[0].error_code for version in (8, 9)
    ]
    assert found == [ErrorCode.UNSUPPORTED_VERSION, 0]


def test_a_classic_member_of_a_consumer_group_is_told_of_a_wrong_generation() -> None:
    """After ILLEGAL_GENERATION a client rejoins, while GROUP_ID_NOT_FOUND ends it."""
    services, _ = coordinating()
    ask(services, 68, 1, join_request())
    (joined,) = _joined(services, classic_join())
    request = commit_request(
        "new", (0, 5), member_id=joined.member_id, generation_id_or_member_epoch=1
    )
    (topic,) = ask(services, 8, 9, request).topics
    assert topic.partitions[0].error_code == ErrorCode.ILLEGAL_GENERATION
