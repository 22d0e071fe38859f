"""How far share groups are: shown, set and forgotten."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from partitions.broker.coordinators.groups.share.group import ShareGroup
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import ask, go_on
from tests.partitions.broker.api.share_groups.kit import (
    GROUP,
    Member,
    alteration,
    heartbeat,
    offsets,
    sharing,
    spans,
)


@pytest.fixture
def services() -> FakeServices:
    """GROUP is at offset 4 of 10, and has done two later records. Its member has left."""
    found, _ = sharing()
    member = Member(found, "a", 1)
    member.fetch()
    member.fetch((0, 3, AcknowledgeType.ACCEPT), (6, 7, AcknowledgeType.ACCEPT), wait=0)
    member.client.session.close()
    heartbeat(found, GROUP, "any", -1)
    return found


def alter(services: FakeServices, start: int) -> Any:
    return ask(services, 91, 0, alteration(start))


def test_they_are_shown(services: FakeServices) -> None:
    assert offsets(services) == {("t", 0): (4, 4)}
    topic = wire.describe_share_group_offsets.DescribeShareGroupOffsetsRequestTopic
    wanted = [topic(topic_name="t", partitions=[0]), topic(topic_name="no", partitions=[3])]
    assert offsets(services, wanted) == {("t", 0): (4, 4), ("no", 3): (-1, -1)}


def test_coordinators_are_asked_about_few_groups_at_once(
    services: FakeServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    m = wire.describe_share_group_offsets
    names = [f"g{number}" for number in range(25)]
    groups = [m.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None) for name in names]
    asked: list[Any] = []
    states = services.share_groups.states
    monkeypatch.setattr(states, "of_group", lambda name, done: asked.append((name, done)))
    client = Client(services)
    client.send(90, 1, m.DescribeShareGroupOffsetsRequest(groups=groups))
    go_on(services)
    assert [name for name, _ in asked] == names[:10]
    for number in range(25):
        assert client.receive() == []
        asked[number][1](ErrorCode.NONE, {})
        go_on(services)
        services.reactor.advance(0)
        assert len(asked) == min(25, 11 + number)
    ((_, answer),) = client.receive()
    assert [(each.group_id, each.error_code) for each in answer.groups] == [(n, 0) for n in names]


@pytest.mark.parametrize("count", [2, 25])
def test_several_groups_are_answered_without_asking_anybody(
    services: FakeServices, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    m = wire.describe_share_group_offsets
    names = [f"g{number}" for number in range(count)]
    groups = [m.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None) for name in names]
    states = services.share_groups.states
    monkeypatch.setattr(states, "of_group", lambda name, done: done(ErrorCode.NONE, {}))
    client = Client(services)
    client.send(90, 1, m.DescribeShareGroupOffsetsRequest(groups=groups))
    go_on(services)
    assert client.receive() == [], "the sockets have a turn first"
    services.reactor.advance(0)
    ((_, answer),) = client.receive()
    assert [(each.group_id, each.error_code) for each in answer.groups] == [(n, 0) for n in names]


def test_they_are_set(services: FakeServices) -> None:
    answer = alter(services, 2)
    assert (answer.error_code, answer.responses[0].partitions[0].error_code) == (0, 0)
    assert offsets(services) == {("t", 0): (2, 8)}
    assert Member(services, "b", 2).fetch() == [(2, 9)]


def test_they_are_set_for_a_new_group(services: FakeServices) -> None:
    delete = wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP])
    Client(services).send(42, 2, delete)
    for _ in range(3):
        go_on(services)
    client = Client(services)
    client.send(91, 0, alteration(3))
    for _ in range(3):
        go_on(services)
    ((_, answer),) = client.receive()
    assert (answer.error_code, answer.responses[0].partitions[0].error_code) == (0, 0)
    assert offsets(services) == {("t", 0): (3, 7)}


def test_not_while_there_are_members(services: FakeServices) -> None:
    heartbeat(services, GROUP, "b", 0, "t")
    assert alter(services, 2).error_code == ErrorCode.NON_EMPTY_GROUP


def delete_offsets(services):
    m = wire.delete_share_group_offsets
    topic = m.DeleteShareGroupOffsetsRequestTopic(topic_name="t")
    body = m.DeleteShareGroupOffsetsRequest(group_id=GROUP, topics=[topic])
    (answer,) = ask(services, 92, 0, body).responses
    assert answer.error_code == 0


def test_they_are_forgotten(services: FakeServices) -> None:
    delete_offsets(services)
    assert offsets(services) == {}


def test_requests_for_consumer_groups_do_not_delete_them(services: FakeServices) -> None:
    m = wire.offset_delete
    part = m.OffsetDeleteRequestPartition(partition_index=0)
    topic = m.OffsetDeleteRequestTopic(name="t", partitions=[part])
    answer = ask(services, 47, 0, m.OffsetDeleteRequest(group_id=GROUP, topics=[topic]))
    assert (answer.error_code, answer.topics) == (ErrorCode.GROUP_ID_NOT_FOUND, [])


def test_a_new_group_with_the_name_of_a_deleted_one_begins_anew(services: FakeServices) -> None:
    client = Client(services)
    client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP]))
    for _ in range(3):
        go_on(services)
    ((_, answer),) = client.receive()
    (result,) = answer.results
    assert result.error_code == 0
    heartbeat(services, GROUP, "b", 0, "t")
    assert Member(services, "b", 2).fetch() == [(0, 9)]


def test_nothing_is_deleted_after_the_deletion_has_timed_out(services: FakeServices) -> None:
    before, client = offsets(services), Client(services)
    client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP]))
    services.reactor.advance(6_000_000)  # the listing of the states waits for a majority
    ((_, answer),) = client.receive()
    assert answer.results[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    for _ in range(3):
        go_on(services)
    assert offsets(services) == before != {}


def test_a_state_that_could_not_be_loaded_is_not_taken_for_none(services: FakeServices) -> None:
    (coordinator,) = services.share_states.all()
    coordinator.state = CoordinatorState.FAILED
    m = wire.describe_share_group_offsets
    group = m.DescribeShareGroupOffsetsRequestGroup(group_id=GROUP, topics=None)
    (found,) = ask(services, 90, 1, m.DescribeShareGroupOffsetsRequest(groups=[group])).groups
    assert found.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    client = Client(services)
    client.send(42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=[GROUP]))
    for _ in range(3):
        go_on(services)
    ((_, answer),) = client.receive()
    assert answer.results[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_changes_are_audited(services: FakeServices) -> None:
    m = wire.delete_share_group_offsets
    topics = [m.DeleteShareGroupOffsetsRequestTopic(topic_name="t")]
    with capture_logs() as lines:
        alter(services, 2)
        ask(services, 92, 0, m.DeleteShareGroupOffsetsRequest(group_id=GROUP, topics=topics))
    audited = [line for line in lines if line["event"] == "administrative request"]
    assert [(line["api"], line["resource"], line["outcome"]) for line in audited] == [
        ("ALTER_SHARE_GROUP_OFFSETS", f"offset:{GROUP} t-0", "NONE"),
        ("DELETE_SHARE_GROUP_OFFSETS", f"offset:{GROUP} t", "NONE"),
    ]


@pytest.fixture
def at_latest():
    """GROUP starts at the end. It has got `t` with one partition, and its member has left."""
    services, _ = sharing(first_age_ms=0)
    heartbeat(services, GROUP, "any", -1)
    return services


def add_partition(services):
    """Afterwards, `t` has two partitions with three records each."""
    for replica in services.add_topic("t", 2):
        for _ in range(3):
            replica.store()


def fail_over(services):
    replica = services.replicas[services.topics[CONSUMER_OFFSETS].topic_id, 0]
    former = services.groups.find(GROUP)
    replica.leader_epoch += 1
    services.groups.leadership(replica)
    go_on(services)
    assert services.groups.find(GROUP) is not former


def delivered(services, group=GROUP):
    """What a new member gets from each of the two partitions."""
    assert heartbeat(services, group, "new", 0, "t").error_code == 0
    members = [Member(services, f"m{n}", n, group, partition=n) for n in range(2)]
    for member in members:
        member.send_fetch()
    for _ in range(4):
        go_on(services)
    services.reactor.advance(600_000)
    return [spans(member.receive()) for member in members]


def test_an_added_partition_counts_as_lag_and_is_read_from_its_start(at_latest):
    add_partition(at_latest)
    fail_over(at_latest)
    at_latest.connected.clear()  # The fake follower would never tell where its log starts.
    assert offsets(at_latest) == {("t", 1): (0, 3)}
    assert delivered(at_latest) == [[], [(0, 2)]]


def test_a_new_group_replays_nothing(at_latest):
    add_partition(at_latest)
    assert delivered(at_latest, "later") == [[], []]


def test_a_group_whose_offsets_were_deleted_replays_nothing(at_latest):
    add_partition(at_latest)
    delete_offsets(at_latest)
    fail_over(at_latest)
    assert delivered(at_latest) == [[], []]


def test_a_group_of_an_earlier_release_replays_nothing(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(ShareGroup, "remember_topics", lambda self, sizes: None)
        services, _ = sharing(first_age_ms=0)
    add_partition(services)
    fail_over(services)
    assert delivered(services) == [[], []]


def test_a_group_also_gets_a_topic_when_its_offsets_are_set(at_latest):
    delete_offsets(at_latest)
    alter(at_latest, 1)
    add_partition(at_latest)
    fail_over(at_latest)
    assert delivered(at_latest) == [[(1, 2)], [(0, 2)]]


def test_a_group_forgets_only_deleted_topics(at_latest):
    coordinator = at_latest.groups.find(GROUP)
    coordinator.know_topics()
    for expected in (1, 0):
        coordinator.expire()
        go_on(at_latest)
        assert len(coordinator.first_sizes(GROUP)) == expected
        at_latest.topics.pop("t", None)
        at_latest.refresh()
