from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from partitions.broker.coordinators.groups.assigned.records import ConsumerKey
from partitions.broker.coordinators.groups.assigned.requests import LEAVES, LEAVES_FOR_NOW
from partitions.broker.coordinators.groups.settings import StreamsGroupSettings
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.requests import (
    Located,
    StatusCode,
    StreamsAnswer,
    StreamsHeartbeat,
    TaskOffsets,
)
from partitions.broker.coordinators.groups.streams.tasks import TaskRole
from partitions.broker.coordinators.groups.streams.topology import Subtopology, Topology
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.partitions.broker.coordinators.groups.consumer.topics import FakeTopics
from tests.partitions.broker.coordinators.groups.streams.application import (
    NO_TASKS,
    WORD_COUNT,
    active,
    joining,
    tasks,
)

SETTINGS = StreamsGroupSettings(session_timeout_ms=10_000, initial_rebalance_delay_ms=0)
READY = {"lines": 2, "words": 2, "counts": 2}


class Group:
    """A group with a clock, whose topics all exist."""

    def __init__(self, sizes: dict[str, int] = READY, **settings: Any) -> None:
        self.topics = FakeTopics(**sizes)
        self.group = StreamsGroup("g", replace(SETTINGS, **settings))
        self.now_us = 0

    def send(self, request: StreamsHeartbeat) -> StreamsAnswer:
        answer = self.group.heartbeat(self.now_us, request, self.topics)
        assert isinstance(answer, StreamsAnswer)
        return answer

    def join(self, name: str, **fields: Any) -> StreamsAnswer:
        return self.send(joining(name, **fields))

    def beat(self, name: str, epoch: int, **fields: Any) -> StreamsAnswer:
        return self.send(StreamsHeartbeat(name, epoch, **fields))


def codes(answer: StreamsAnswer) -> list[StatusCode]:
    return [status.code for status in answer.statuses]


def test_a_member_gets_tasks_when_the_topics_are_there() -> None:
    group = Group({"lines": 2})
    first = group.join("a")
    assert codes(first) == [StatusCode.MISSING_INTERNAL_TOPICS]
    assert (first.epoch, first.assigned) == (2, NO_TASKS)
    assert [topic.name for topic in first.missing] == ["counts", "words"]
    assert group.group.state == "NotReady"
    group.topics.set(words=2, counts=2)
    second = group.beat("a", 2)
    assert (second.epoch, second.assigned) == (3, active("0", 0, 1) | active("1", 0, 1))
    assert not second.statuses
    assert group.group.state == "Stable"
    group.topics.delete("lines")
    assert codes(group.beat("a", 3)) == [StatusCode.MISSING_SOURCE_TOPICS]


def test_an_empty_group_waits_for_more_members() -> None:
    group = Group(initial_rebalance_delay_ms=3_000)
    waits = group.join("a")
    assert codes(waits) == [StatusCode.ASSIGNMENT_DELAYED]
    assert (waits.epoch, waits.assigned, waits.next_ms) == (1, NO_TASKS, 3_000)
    group.now_us += 2_000_000
    assert group.join("b").next_ms == 1_000
    group.now_us += 1_000_000
    found = group.beat("a", 1)
    assert len(found.assigned or ()) == 2, "half of the tasks"


def test_a_member_that_lost_the_answer_is_told_again() -> None:
    group = Group()
    everything = group.join("a").assigned
    assert everything == active("0", 0, 1) | active("1", 0, 1)
    told = group.beat("a", 2, owned=everything).assigned
    assert told == everything, "it may still be about to carry out an older answer"
    group.join("b")
    kept = group.beat("a", 2).assigned
    assert kept is not None and len(kept) == 2
    assert group.beat("a", 2).assigned == kept
    assert group.beat("a", 2, owned=everything).assigned == kept


def test_a_member_that_never_had_its_tasks_joins_again() -> None:
    """It does not say that it has given them up, because nothing has changed for it."""
    group = Group()
    group.join("a")
    group.join("b")
    assert group.beat("a", 2).assigned is not None, "it is told to give up half"
    with pytest.raises(KafkaError) as caught:
        group.beat("a", 2)
    assert caught.value.code is ErrorCode.FENCED_MEMBER_EPOCH
    assert len(group.join("a").assigned or ()) == 2
    assert len(group.beat("b", 3).assigned or ()) == 2


def test_the_topology_is_that_of_all_members() -> None:
    group = Group({**READY, "other": 1})
    part = WORD_COUNT.subtopologies[0]
    other = Topology(0, (part._replace(source_topics=("other",), repartition_sinks=()),))
    group.join("a")
    with pytest.raises(KafkaError) as caught:
        group.join("b", topology=other)
    assert caught.value.code is ErrorCode.INVALID_REQUEST
    group.join("a", topology=other)
    assert group.group.topics == {"other"}, "the only member may bring a new one"
    newer = other._replace(epoch=1)
    group.join("a", topology=newer)
    assert codes(group.join("b", topology=other)) == [StatusCode.STALE_TOPOLOGY]


def test_offsets_are_committed_by_who_has_the_task() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    everything = active("0", 0, 1) | active("1", 0, 1)
    kept = group.beat("a", 2, owned=everything).assigned
    group.beat("a", 2, owned=kept)
    epoch = group.group.members["a"].position.epoch
    assert epoch == 3
    of_topic = {"0": "lines", "1": "words"}
    places = [(of_topic[work.subtopology], number) for work, number in everything]
    mine = [(of_topic[work.subtopology], number) for work, number in kept or ()]
    check = partial(group.group.check_commit, id_of=group.topics.ids.get)
    assert check("a", 3, places) is ErrorCode.NONE
    assert check("a", 2, mine) is ErrorCode.NONE, "sent before it heard of the new epoch"
    assert check("a", 2, places) is ErrorCode.STALE_MEMBER_EPOCH
    assert check("a", 1, mine) is ErrorCode.STALE_MEMBER_EPOCH
    assert check("a", 4, mine) is ErrorCode.STALE_MEMBER_EPOCH
    assert check("b", 2, mine) is not ErrorCode.NONE
    assert check("", -1, mine) is ErrorCode.UNKNOWN_MEMBER_ID
    committed: dict[ConsumerKey, bytes] = dict(group.group.changes())
    restored = StreamsGroup("g", SETTINGS).restore(committed, 0)
    assert restored.check_commit("a", 2, mine, group.topics.ids.get) is ErrorCode.NONE
    assert restored.check_commit("a", 1, mine, group.topics.ids.get) is ErrorCode.STALE_MEMBER_EPOCH


def test_members_know_where_to_ask_for_states() -> None:
    group = Group(standby_replicas=1)
    here, there = ("here", 80), ("there", 81)
    alone = group.join("a", endpoint=here)
    assert alone.endpoints == (Located(here, {"lines": [0, 1], "words": [0, 1]}, {}),)
    assert group.beat("a", 2, endpoints_epoch=alone.endpoints_epoch).endpoints is None
    group.join("b", endpoint=there)
    kept = group.beat("a", 2, owned=active("0", 0, 1) | active("1", 0, 1)).assigned or NO_TASKS
    group.beat("a", 2, owned=kept)
    told = group.beat("b", 3, owned=NO_TASKS, endpoints_epoch=alone.endpoints_epoch)
    found = {one.endpoint: one for one in told.endpoints or ()}
    assert found.keys() == {here, there}
    partitions = [number for one in found.values() for number in one.active.get("words", [])]
    assert sorted(partitions) == [0, 1]
    copies = [number for one in found.values() for number in one.standby.get("words", [])]
    assert sorted(copies) == [0, 1]


def test_a_failed_member_stops_the_application() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    assert StatusCode.SHUTDOWN_APPLICATION in codes(group.beat("a", 2, shuts_down=True))
    assert StatusCode.SHUTDOWN_APPLICATION in codes(group.beat("b", 3))
    for name in "ab":
        group.group.leave(group.now_us, StreamsHeartbeat(name, LEAVES, shuts_down=True))
    assert not group.join("c").statuses, "it has been started again"


def test_another_number_of_copies_begins_an_epoch() -> None:
    group = Group()
    group.join("a")
    group.join("b")
    group.group.settings = replace(SETTINGS, standby_replicas=1)
    group.beat("b", 3)
    target = frozenset().union(*map(group.group.target, group.group.members.values()))
    assert tasks(TaskRole.STANDBY, "1", 0, 1) <= target


def test_tasks_that_a_member_cannot_have_are_not_remembered() -> None:
    group = Group()
    group.join("a")
    group.beat("a", 2, owned=active("0", *range(1000)))
    assert group.group.members["a"].reported == active("0", 0, 1)


def test_a_topic_that_is_named_twice_is_located_once() -> None:
    group = Group({"lines": 2, "few": 1})
    topology = Topology(0, (Subtopology("0", source_topics=("few", "lines", "few")),))
    answer = group.join("a", topology=topology, endpoint=("host", 1))
    assert answer.endpoints == (Located(("host", 1), {"lines": [0, 1], "few": [0]}, {}),)


def test_members_that_start_together_get_the_tasks_that_they_report() -> None:
    group = Group(initial_rebalance_delay_ms=1)
    group.join("a", offsets=TaskOffsets({("1", 1): 7}))
    group.join("b", offsets=TaskOffsets({("1", 0): 7}))
    group.now_us = 1_000
    assert group.beat("a", 1).assigned == active("0", 0) | active("1", 1)
    for name in "ab":
        group.group.leave(0, StreamsHeartbeat(name, LEAVES))
    assert group.group.held_bytes == WORD_COUNT.size - Topology().size


def test_a_task_is_in_every_response_while_it_changes_its_role() -> None:
    group = Group(standby_replicas=1)
    alone = group.join("a")
    group.join("b")
    demoted = active("0", 0) | active("1", 0) | tasks(TaskRole.STANDBY, "1", 1)
    assert group.beat("a", alone.epoch, owned=alone.assigned).assigned == demoted
    epoch = group.beat("a", alone.epoch, owned=demoted).epoch
    group.group.leave(0, StreamsHeartbeat("b", LEAVES))
    assert group.beat("a", epoch).assigned == alone.assigned
    assert group.beat("a", epoch, owned=demoted).assigned == alone.assigned, "a response was lost"


def test_a_standby_stays_until_the_active_task_is_released() -> None:
    group = Group({"lines": 1, "words": 1, "counts": 1}, standby_replicas=1)
    first, second = group.join("a"), group.join("b")
    standby = tasks(TaskRole.STANDBY, "1", 0)
    assert second.assigned == standby
    group.group.assign = lambda: {"a": active("0", 0), "b": active("1", 0)}  # type: ignore[method-assign]
    group.join("c")
    waiting = group.beat("b", second.epoch, owned=standby)
    assert waiting.assigned == standby
    group.beat("a", first.epoch, owned=active("0", 0))
    assert group.beat("b", waiting.epoch).assigned == active("1", 0)


@pytest.mark.parametrize("known_epoch", range(6))
def test_a_new_coordinator_sends_its_endpoints_whatever_epoch_a_member_has(known_epoch) -> None:
    group = Group()
    epoch = group.join("a", endpoint=("host", 1)).epoch
    stored = {key: value for key, value in group.group.changes() if value is not None}
    group.group = StreamsGroup("g", SETTINGS).restore(stored, 0)
    answer = group.beat("a", epoch, endpoints_epoch=known_epoch)
    assert answer.endpoints
    assert group.beat("a", epoch, endpoints_epoch=answer.endpoints_epoch).endpoints is None


def test_the_endpoints_follow_a_source_that_grows_without_new_tasks() -> None:
    group = Group({"large": 2, "small": 1})
    merging = Topology(0, (Subtopology("0", source_topics=("large", "small")),))
    first = group.join("a", topology=merging, endpoint=("host", 1))
    group.topics.set(small=2)
    answer = group.beat("a", first.epoch, endpoints_epoch=first.endpoints_epoch)
    assert answer.endpoints == (Located(("host", 1), {"large": [0, 1], "small": [0, 1]}, {}),)


def test_a_static_member_does_not_inherit_an_endpoint() -> None:
    group = Group()
    group.join("a", instance_id="i", process_id="p", endpoint=("host", 1))
    group.group.leave(0, StreamsHeartbeat("a", LEAVES_FOR_NOW, "i"))
    assert group.join("b", instance_id="i", process_id="p").endpoints == ()
