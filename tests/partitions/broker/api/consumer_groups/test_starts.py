"""Where OffsetFetch sends a group in partitions without a commit."""

import struct
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from jepsen.mutants import MUTANTS
from metadata.cluster.feature_levels import GROUP_STARTS
from metadata.cluster.image import Partition, Topic
from metadata.cluster.records import ConfigResource, ConfigResourceType
from partitions.broker.coordinators.groups import start_records
from partitions.broker.coordinators.groups.memberships import NOTICE_MS
from partitions.broker.coordinators.groups.records import (
    TopicKey,
    decode,
    encode_key,
    is_as_written,
)
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.protocol import wire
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

F = wire.offset_fetch
HOUR_MS = 3_600_000


def reading(*records, enabled=True, empty=(), level=GROUP_STARTS):
    """A coordinator, and the topic `t`, whose two partitions have records unless they are empty."""
    services, _ = coordinating(*records)
    services.group_settings = CoordinatorSettings(retention_ms=None, reads_added_partitions=enabled)
    services.connected.add(services.brokers[1].replica)
    at_level(services, level)
    for number in {0, 1}.difference(empty):
        fill(services, number)
    for caught_up in services.catching_up:
        caught_up(True)
    go_on(services)
    return services


def replica_of(services, number):
    return services.replicas[services.topics["t"].topic_id, number]


def fill(services, number):
    replica = replica_of(services, number)
    replica.end_offset = replica.high_watermark = 10


def check(services, after_ms=0):
    """Run the coordinator's periodic check."""
    services.reactor.advance(after_ms * 1000)
    services.groups.at(0).expire()
    go_on(services)


def leave(services):
    ask(services, 13, 2, wire.leave_group.LeaveGroupRequest(group_id="g", member_id=MEMBER))


def delete_offsets(services, *numbers):
    schema = wire.offset_delete
    parts = [schema.OffsetDeleteRequestPartition(partition_index=each) for each in numbers]
    topics = [schema.OffsetDeleteRequestTopic(name="t", partitions=parts)]
    (topic,) = ask(services, 47, 0, schema.OffsetDeleteRequest(group_id="g", topics=topics)).topics
    assert not any(part.error_code for part in topic.partitions)


def member():
    return group_record("g", session_ms=10 * HOUR_MS)


def create_again(services, created_ms):
    """Replace `t` by a new topic, whose leaders are unknown."""
    nodes = services.topics["t"].partitions[0].replicas
    partitions = tuple(Partition(800 + number, nodes, 0) for number in range(2))
    services.topics["t"] = Topic(b"new".ljust(16), "t", partitions, created_ms)
    services.refresh()


def grow(services, total=4):
    topic = services.topics["t"]
    nodes = topic.partitions[0].replicas
    more = [Partition(900 + n, nodes, 0) for n in range(len(topic.partitions), total)]
    services.topics["t"] = replace(topic, partitions=(*topic.partitions, *more))
    services.refresh()


def starts(services, count=4):
    topics = [F.OffsetFetchRequestTopic(name="t", partition_indexes=list(range(count)))]
    (topic,) = ask(services, 9, 5, F.OffsetFetchRequest(group_id="g", topics=topics)).topics
    return [part.committed_offset for part in topic.partitions]


def committed_and_grown(**how):
    services = reading(**how)
    ask(services, 8, 8, commit_request("g", (0, 5)))
    grow(services)
    return services


def test_only_added_partitions_are_read_from_their_start():
    services = committed_and_grown()
    assert starts(services, 5) == [5, -1, 0, 0, -1]
    ask(services, 8, 8, commit_request("g", (0, 6), (2, 3)))
    assert starts(services) == [6, -1, 3, 0], "a later commit does not hide the growth"
    assert fetched(services, "g") == {0: 6, 2: 3}, "a list of all offsets has only commits"


@pytest.mark.parametrize(
    ("mutant", "found"),
    [
        ("start-added-partitions-at-their-end", [5, -1, -1, -1]),
        ("take-every-partition-for-added", [5, 0, 0, 0]),
    ],
)
def test_mutants(mutant, found, monkeypatch):
    MUTANTS[mutant].patch(monkeypatch)
    assert starts(committed_and_grown()) == found


def test_the_setting_brings_back_kafkas_answer():
    assert starts(committed_and_grown(enabled=False)) == [5, -1, -1, -1]


def test_offsets_of_an_earlier_release_count_from_when_they_are_loaded():
    services = reading(offset_record("g", 0, 5))
    grow(services)
    assert starts(services) == [5, -1, 0, 0]


@pytest.mark.parametrize("members", [[group_record("g")], consumer_group_records("g")])
def test_members_need_not_have_committed(members):
    services = reading(*members)
    assert starts(services, 2) == [-1, -1]
    grow(services)
    assert starts(services) == [-1, -1, 0, 0]


def test_members_that_never_commit_are_not_sent_back_for_ever():
    services = reading(member(), empty=[0, 1])
    check(services, 4 * NOTICE_MS)
    fill(services, 0)
    for after_ms, wanted in ((NOTICE_MS, [0, 0]), (NOTICE_MS - 1, [0, 0]), (1, [-1, 0])):
        check(services, after_ms)
        assert starts(services, 2) == wanted, "the time counts from a partition's first record"


def test_the_limit_also_holds_while_leaders_cannot_be_asked():
    services = reading(member(), level=GROUP_STARTS - 1, empty=[0, 1])
    grow(services)
    at_level(services, GROUP_STARTS - 1)
    assert starts(services) == [-1, -1, 0, 0]
    check(services, NOTICE_MS)
    assert starts(services) == [-1] * 4


@pytest.mark.parametrize("members", [[group_record("g")], consumer_group_records("g")])
def test_a_partition_that_was_empty_is_read_from_its_start(members):
    services = reading(*members, empty=[1])
    assert starts(services, 2) == [-1, 0]
    fill(services, 1)
    assert starts(services, 2) == [-1, 0]


@pytest.mark.parametrize("doubt", ["follower", "unheard"])
def test_only_a_sure_leader_can_say_that_its_partition_is_empty(doubt):
    services = reading(empty=[1])
    replica = replica_of(services, 1)
    replica.is_leader = doubt != "follower"
    services.alone = {replica.group} if doubt == "unheard" else set()
    ask(services, 8, 8, commit_request("g", (0, 5)))
    assert starts(services, 2) == [5, -1]
    replica.is_leader, services.alone = True, set()
    check(services)
    assert starts(services, 2) == [5, 0], "it is asked again"


def test_a_partition_of_a_copy_is_not_empty_before_it_is_filled():
    services = reading(empty=[1])
    configs = {ConfigResource(ConfigResourceType.TOPIC, "t"): {"import.source": "source"}}
    services.replace_image(replace(services.image(), configs=configs))
    ask(services, 8, 8, commit_request("g", (0, 5)))
    check(services)
    assert starts(services, 2) == [5, -1]


def test_a_group_without_offsets_may_restart_within_the_limit():
    services = reading(member(), empty=[0, 1])
    leave(services)
    check(services, NOTICE_MS - 1)
    assert (starts(services, 2), list(services.groups.at(0).ids())) == ([0, 0], ["g"])
    check(services, 1)
    check(services)
    assert (starts(services, 2), list(services.groups.at(0).ids())) == ([-1, -1], [])


def test_a_stopped_group_with_other_offsets_keeps_a_quiet_topic():
    services = reading(member(), offset_record("g", 0, 5, topic="__consumer_offsets"), empty=[0, 1])
    leave(services)
    fill(services, 0)
    for _ in range(3):
        check(services, NOTICE_MS)
    assert starts(services, 2) == [0, 0]


@pytest.mark.parametrize("members", [[member()], consumer_group_records("g")])
@pytest.mark.parametrize(
    ("age_ms", "wanted"), [(0, [0, 0]), (NOTICE_MS, [0, 0]), (NOTICE_MS + 1, [-1, -1])]
)
def test_a_topic_is_new_for_a_running_group_for_fifteen_minutes(members, age_ms, wanted):
    services = reading(*members)
    create_again(services, services.reactor.wall_ms())
    now_ms = services.reactor.wall_ms() + age_ms
    services.reactor.wall_ms = lambda: now_ms
    assert starts(services, 2) == wanted


def test_a_topic_from_before_the_members_is_not_new():
    services = reading(*consumer_group_records("g"))
    create_again(services, -1)
    assert starts(services, 2) == [-1, -1]


def test_a_deleted_offset_leaves_its_partition_to_the_client():
    services = committed_and_grown()
    ask(services, 8, 8, commit_request("g", (2, 3)))
    delete_offsets(services, 2)
    assert starts(services) == [5, -1, -1, 0]
    delete_offsets(services, 3)
    assert starts(services) == [5, -1, -1, -1], "a start can be deleted like a commit"


def test_so_does_an_expired_one():
    services = committed_and_grown()
    ask(services, 8, 2, commit_request("g", (2, 3), retention_time=1000))
    assert starts(services) == [5, -1, 3, 0]
    check(services, 1000)
    assert starts(services) == [5, -1, -1, 0]


def test_a_record_of_the_previous_release_is_read_and_completed():
    value = struct.pack(">h16si", 0, b"t".ljust(16, b"\0"), 2)
    stored = record(StateChange(TopicKey("g", "t"), value)), offset_record("g", 0, 5)
    services = reading(*stored, empty=[1], level=GROUP_STARTS - 1)
    assert starts(services, 2) == [5, -1]
    grow(services)
    assert starts(services) == [5, -1, 0, 0]
    check(services)
    assert starts(services) == [5, 0, 0, 0]


@given(st.integers(0, 2**70), st.booleans(), st.integers(-1, 2**62), st.integers(0, 2**70))
def test_the_stored_value(by_policy, is_examined, noticed_ms, due):
    topic = Topic(b"t" * 16, "t")
    start = start_records.TopicStart(topic.topic_id, by_policy, is_examined, noticed_ms, due)
    value = start_records.encode_start(start)
    assert start_records.decode_start(value, topic) == start
    _, _, size = struct.unpack_from(">h16si", value)
    assert not by_policy >> size, "0.13.0 sends the group to the start from this partition on"


def test_a_question_from_outside_begins_nothing():
    services = reading()
    assert starts(services, 2) == [-1, -1]
    grow(services)
    assert starts(services) == [-1] * 4


def test_a_deleted_group_starts_like_a_new_one():
    services = committed_and_grown()
    ask(services, 42, 2, wire.delete_groups.DeleteGroupsRequest(groups_names=["g"]))
    assert starts(services) == [-1] * 4


def test_so_does_one_whose_offsets_in_the_topic_are_deleted():
    services = committed_and_grown()
    delete_offsets(services, 0)
    assert starts(services) == [-1] * 4


def test_a_new_topic_of_the_same_name_has_no_added_partitions():
    services = committed_and_grown()
    services.topics["t"] = replace(services.topics["t"], topic_id=b"new".ljust(16))
    services.refresh()
    assert starts(services) == [-1] * 4


def test_the_stored_key():
    key = encode_key(TopicKey("g", "t"))
    assert key == b"\x52\x09\x00\x01g\x00\x01t"
    assert is_as_written(key)
    assert decode(key, b"x") == (TopicKey("g", "t"), b"x")
