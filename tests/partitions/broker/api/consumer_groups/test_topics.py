"""Committed offsets in topics that are deleted, and perhaps made again."""

from dataclasses import replace

import pytest

from metadata.cluster.image import ImageDelta
from partitions.broker.api.consumer_groups.offsets import METADATA_WAIT_US
from partitions.broker.coordinators.groups import coordinator, coordinators
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot
from partitions.broker.coordinators.groups.offsets import OffsetCommitter
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    GroupValue,
    encode_group,
)
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.storage import TransactionEnd
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import (
    ask,
    commit_request,
    coordinating,
    fetched,
    go_on,
    offset_record,
    record,
)
from tests.kits.sim.stories import assert_catches


def read_topics(services: FakeServices) -> list[str]:
    """In which group `g` has offsets."""
    answer = ask(services, 9, 5, wire.offset_fetch.OffsetFetchRequest(group_id="g", topics=None))
    return [topic.name for topic in answer.topics]


def delete_topic(services: FakeServices, name: str) -> None:
    gone = (services.topics.pop(name),)
    services.refresh()
    delta = ImageDelta(services.image().position, False, (), (), gone, (), ())
    services.groups.image_changed(delta)
    go_on(services)


def create_again(services: FakeServices) -> None:
    """Delete topic `t`, and create it with another id."""
    former = services.topics["t"]
    services.topics["t"] = replace(former, topic_id=b"n" * 16)
    services.refresh()
    services.groups.image_changed(
        ImageDelta(services.image().position, False, (), (), (former,), (), ())
    )


def fetch_error(services: FakeServices) -> int:
    request = wire.offset_fetch.OffsetFetchRequest(group_id="g", topics=None)
    return ask(services, 9, 5, request).error_code


def with_pending_offset(*records):
    """An open transaction has written offset 50 of `t`-0 for group `g`."""
    services, replica = coordinating(*records)
    services.catching_up.pop()(True)
    add_pending(services, 50)
    return services, replica


def add_pending(services: FakeServices, offset: int) -> None:
    value = CommittedOffset(offset, -1, "", 1_000, topic_id=services.topics["t"].topic_id)
    offsets, answers = {("t", 0): value}, []
    services.groups.find("g").commit(
        "g", OffsetCommitter(), offsets, answers.append, Producer(7, 0)
    )
    go_on(services)
    assert answers == [ErrorCode.NONE]


def end_transaction(services: FakeServices, *, commits: bool = True) -> None:
    answers = []
    services.groups.find("g").end_transaction(TransactionEnd(7, 0, 0, commits), answers.append)
    go_on(services)
    (replica,) = [each for each in services.replicas.values() if each.ends]
    replica.ends.pop()[1](AppendOutcome(ErrorCode.NONE, 0, 0, 0))
    assert answers == [ErrorCode.NONE]


def deletion_of(group: str) -> wire.delete_groups.DeleteGroupsRequest:
    return wire.delete_groups.DeleteGroupsRequest(groups_names=[group])


def test_offsets_in_a_deleted_topic_go() -> None:
    services, _ = coordinating(offset_record("g", 0, 5), offset_record("g", 1, 6, topic="kept"))
    services.add_topic("kept")
    services.catching_up.pop()(True)
    delete_topic(services, "t")
    assert read_topics(services) == ["kept"]


def test_offsets_in_a_topic_that_was_deleted_without_a_coordinator_go() -> None:
    """But not before the image is known to have heard of all topics that there are."""
    records = [offset_record("g", n, 5, topic=topic) for n in range(3) for topic in ("t", "gone")]
    services, _ = coordinating(*records)
    services.add_topic("t", 3)
    assert read_topics(services) == ["gone", "t"]
    services.catching_up.pop()(False)
    go_on(services)
    assert read_topics(services) == ["gone", "t"]
    assert not services.catching_up
    services.reactor.advance(coordinators.CATCH_UP_AGAIN_US)
    services.catching_up.pop()(True)
    go_on(services)
    assert read_topics(services) == ["t"]
    services.reactor.advance(600_000_000)
    assert not services.catching_up, "once is enough"


def test_a_deletion_that_is_heard_of_late_takes_no_offsets_in_a_new_topic_of_the_name() -> None:
    """The former coordinator's image was ahead of this one's."""
    services, _ = coordinating(offset_record("g", 0, 5))
    create_again(services)
    services.catching_up.pop()(True)
    go_on(services)
    assert read_topics(services) == ["t"]


def test_offsets_in_a_topic_that_was_made_again_without_a_coordinator_go() -> None:
    """Its id tells it from the former one; of a record without an id only the name is known."""
    former, present = b"f" * 16, b"t".ljust(16, b"\0")
    ids = (former, present, b"")
    records = [offset_record("g", n, 5, topic_id=topic_id) for n, topic_id in enumerate(ids)]
    services, _ = coordinating(*records)
    assert services.topics["t"].topic_id == present
    services.add_topic("t", 3)
    services.catching_up.pop()(True)
    go_on(services)
    assert fetched(services, "g") == {1: 5, 2: 5}


def test_a_commit_on_its_way_outlives_the_former_topic_of_the_name() -> None:
    services, _ = coordinating(*[offset_record("g", n, 5, topic_id=b"f" * 16) for n in (0, 1)])
    client = Client(services)
    client.send(8, 8, commit_request("g", (1, 6)))
    services.catching_up.pop()(True)
    go_on(services)
    assert fetched(services, "g") == {1: 6}


@pytest.mark.parametrize("is_new", [False, True])
def test_a_new_coordinator_does_not_guess_whose_offset_it_has(is_new) -> None:
    """The topic id that it does not know may be a deleted topic's, or its successor's."""
    services, _ = coordinating(offset_record("g", 0, 5, topic_id=b"n" * 16))
    assert fetch_error(services) == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    if is_new:
        create_again(services)
    services.catching_up.pop()(True)
    assert fetched(services, "g") == ({0: 5} if is_new else {})


@pytest.mark.parametrize("controller", ["answers", "is ahead", "is silent"])
def test_a_fetch_waits_for_the_metadata_but_needs_no_controller(controller, monkeypatch) -> None:
    monkeypatch.setattr(FakeServices, "is_metadata_behind", lambda self: controller == "is ahead")
    services, _ = coordinating(offset_record("g", 0, 5))
    services.catching_up.pop()(True)
    services.behind, client = [], Client(services)
    client.send(9, 5, wire.offset_fetch.OffsetFetchRequest(group_id="g", topics=None))
    go_on(services)
    assert not client.receive()
    if controller == "answers":
        create_again(services)
        services.behind.pop()(True)
    services.reactor.advance(2 * METADATA_WAIT_US)
    ((_, answer),) = client.receive()
    assert (answer.error_code, len(answer.topics)) == {
        "answers": (0, 0),
        "is ahead": (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, 0),
        "is silent": (0, 1),
    }[controller]


def delete_offset(services: FakeServices) -> None:
    m = wire.offset_delete
    topic = m.OffsetDeleteRequestTopic(
        name="t", partitions=[m.OffsetDeleteRequestPartition(partition_index=0)]
    )
    answer = ask(services, 47, 0, m.OffsetDeleteRequest(group_id="g", topics=[topic]))
    assert (answer.error_code, answer.topics[0].partitions[0].error_code) == (0, 0)


def delete_group(services: FakeServices) -> None:
    assert ask(services, 42, 2, deletion_of("g")).results[0].error_code == 0


@pytest.mark.parametrize("stored", [[], [offset_record("g", 0, 5)]], ids=["only", "and committed"])
@pytest.mark.parametrize("delete", [create_again, delete_offset, delete_group])
def test_a_deletion_covers_pending_offsets(delete, stored) -> None:
    services, _ = with_pending_offset(*stored)
    delete(services)
    go_on(services)
    assert not services.groups.find("g").is_unstable("g", ("t", 0)), "still pending"
    end_transaction(services)
    assert not services.groups.find("g").offsets("g")


def test_an_open_transaction_keeps_its_offsets_and_its_group_from_expiring() -> None:
    empty = GroupValue(GroupSnapshot("consumer", 1, None, None, ()), 1_000)
    group = record(StateChange(GroupKey("g"), encode_group(empty)))
    for stored in [offset_record("g", 0, 5)], []:
        services, _ = with_pending_offset(group, offset_record("g", 1, 6), *stored)
        services.reactor.wall_ms = lambda: 10**15
        for _ in range(2):
            services.groups.find("g").expire()
            go_on(services)
        assert fetched(services, "g") == ({0: 5} if stored else {})
        assert services.groups.find("g").find("g").protocol_type == "consumer"
        end_transaction(services)
        assert fetched(services, "g") == {0: 50}


@pytest.mark.parametrize("topic_id", [b"t".ljust(16, b"\0"), b""])
def test_a_refused_tombstone_shows_no_offset_and_is_written_later(topic_id) -> None:
    services, replica = with_pending_offset(offset_record("g", 1, 5, topic_id=topic_id))
    owner = services.groups.find("g")
    replica.refusal = KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full")
    create_again(services)
    go_on(services)
    replica.refusal = None
    end_transaction(services)
    assert len(owner.offsets("g")) == 2
    assert fetched(services, "g") == {}, "revived offset"
    services.reactor.wall_ms = lambda: 1_000
    owner.expire()
    go_on(services)
    assert not owner.offsets("g")


@pytest.mark.parametrize("commits", [False, True])
def test_a_late_tombstone_spares_a_pending_offset_of_the_successor(commits) -> None:
    services, _ = coordinating(offset_record("g", 0, 5, topic_id=b"f" * 16))
    add_pending(services, 50)
    services.catching_up.pop()(True)
    go_on(services)
    end_transaction(services, commits=commits)
    assert fetched(services, "g") == ({0: 50} if commits else {})


def test_mutants_are_caught() -> None:
    for delete in create_again, delete_offset, delete_group:
        story = test_a_deletion_covers_pending_offsets
        assert_catches("overlook-pending-offsets", "still pending", story, delete, [])
    story = test_a_refused_tombstone_shows_no_offset_and_is_written_later
    assert_catches("know-topics-by-name-alone", "revived offset", story, b"")


@pytest.mark.parametrize("topic_id", [b"t".ljust(16, b"\0"), b""])
def test_a_long_deletion_shows_no_old_offset_and_takes_no_new_one(monkeypatch, topic_id) -> None:
    """The topic is made again at once, and `g` is the last group that the deletion reaches."""
    monkeypatch.setattr(coordinator, "SLICE_GROUPS", 1)
    groups = [*[f"g{each}" for each in range(20)], "g"]
    records = [offset_record(group, n, 5, topic_id=topic_id) for group in groups for n in (0, 1)]
    services, _ = coordinating(*records)
    owner = services.groups.find("g")
    owner.know_topics()
    create_again(services)
    assert fetched(services, "g") == {}
    ask(services, 8, 8, commit_request("g", (1, 6)))
    assert fetched(services, "g") == {1: 6}
    assert len(owner.offsets("g")) == 2, "the deletion is still going on"
    assert ask(services, 42, 2, deletion_of("g19")).results[0].error_code == 0
    for _ in groups:
        go_on(services)
    assert [group for group in groups if owner.offsets(group)] == ["g"]
    assert list(owner.offsets("g")) == [("t", 1)]
    assert "g19" not in owner.ids()


def test_commits_say_which_topic_of_the_name() -> None:
    services, _ = coordinating()
    ask(services, 8, 8, commit_request("g", (0, 5)))
    (offset,) = services.groups.find("g").offsets("g").values()
    assert offset.topic_id == services.topics["t"].topic_id


def test_the_end_of_a_coordinator_ends_its_interest_in_topics() -> None:
    services, replica = coordinating(offset_record("g", 0, 5, topic="gone"))
    services.catching_up[0](False)
    replica.lose()
    services.groups.leadership(replica)
    services.catching_up.pop()(True)
    services.reactor.advance(coordinators.CATCH_UP_AGAIN_US)
    assert not services.catching_up
    go_on(services)
    assert len(replica.batches) == 1


def test_a_group_can_be_deleted_after_its_only_topic() -> None:
    services, _ = coordinating(offset_record("g", 0, 5))
    services.catching_up.pop()(True)
    delete_topic(services, "t")
    assert ask(services, 42, 2, deletion_of("g")).results[0].error_code == 0
