"""Where OffsetFetch sends a group in partitions without a commit."""

from dataclasses import replace

import pytest

from jepsen.mutants import MUTANTS
from metadata.cluster.image import Partition
from partitions.broker.coordinators.groups.first_sizes import NOTICE_MS
from partitions.broker.coordinators.groups.records import (
    TopicKey,
    decode,
    encode_key,
    is_as_written,
)
from partitions.broker.coordinators.groups.settings import CoordinatorSettings
from partitions.protocol import wire
from tests.kits.broker.groups import (
    ask,
    commit_request,
    consumer_group_records,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
)

F = wire.offset_fetch
HOUR_MS = 3_600_000


def reading(*records, enabled=True):
    services, _ = coordinating(*records)
    services.group_settings = CoordinatorSettings(retention_ms=None, reads_added_partitions=enabled)
    for caught_up in services.catching_up:
        caught_up(True)
    go_on(services)
    return services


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
    services, _ = coordinating(*members)
    services.group_settings = CoordinatorSettings(reads_added_partitions=True)
    assert starts(services, 2) == [-1, -1]
    grow(services)
    assert starts(services) == [-1, -1, 0, 0]


def test_members_that_never_commit_are_not_sent_back_for_ever():
    services = reading(group_record("g", session_ms=HOUR_MS))
    grow(services)
    for wanted in ([-1, -1, 0, 0], [-1] * 4):
        services.groups.at(0).expire()
        go_on(services)
        assert starts(services) == wanted
        services.reactor.advance(NOTICE_MS * 1000)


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
    services.groups.at(0).delete_offsets("g", [("t", 0)], lambda error: None)
    go_on(services)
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
