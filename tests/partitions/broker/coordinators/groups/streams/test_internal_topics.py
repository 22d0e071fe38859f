import pytest

from partitions.broker.coordinators.groups.streams import internal_topics
from partitions.broker.coordinators.groups.streams.internal_topics import (
    InternalTopicsPlan,
    check,
    plan,
)
from partitions.broker.coordinators.groups.streams.requests import StatusCode
from partitions.broker.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.protocol.errors import ErrorCode, KafkaError
from tests.partitions.broker.coordinators.groups.streams.application import COUNT, SPLIT, WORD_COUNT


def topology(*parts: Subtopology) -> Topology:
    return Topology(0, parts)


def code(found: InternalTopicsPlan) -> StatusCode | None:
    return None if found.problem is None else found.problem.code


def test_internal_topics_follow_from_the_sources() -> None:
    found = plan(WORD_COUNT, {"lines": 6})
    assert code(found) is StatusCode.MISSING_INTERNAL_TOPICS
    assert not found.tasks
    assert found.missing == (
        COUNT.changelogs[0]._replace(partitions=6),
        InternalTopic("words", 6),
    )
    assert plan(WORD_COUNT, {"lines": 6, "words": 6, "counts": 6}) == InternalTopicsPlan(
        {"0": 6, "1": 6}
    )


def test_topics_of_another_size_are_a_problem() -> None:
    for wrong in ({"words": 5}, {"counts": 5}):
        found = plan(WORD_COUNT, {"lines": 6, "words": 6, "counts": 6, **wrong})
        assert code(found) is StatusCode.INCORRECTLY_PARTITIONED_TOPICS
    assert code(plan(WORD_COUNT, {})) is StatusCode.MISSING_SOURCE_TOPICS


def test_the_application_may_choose_a_number() -> None:
    counting = COUNT._replace(repartition_sources=(InternalTopic("words", 9),))
    found = plan(topology(SPLIT, counting), {"lines": 6})
    assert {topic.name: topic.partitions for topic in found.missing} == {"counts": 9, "words": 9}


def join(*repartition: InternalTopic) -> Topology:
    """Topic `others` is joined with the words, by their keys."""
    joining = Subtopology(
        "1",
        source_topics=("others",),
        repartition_sources=repartition,
        copartitioned=(Copartitioned((0,), (), tuple(range(len(repartition)))),),
    )
    return topology(SPLIT, joining)


def test_copartitioned_topics_have_the_same_number() -> None:
    found = plan(join(InternalTopic("words")), {"lines": 6, "others": 2})
    assert found.missing == (InternalTopic("words", 2),)
    found = plan(join(InternalTopic("words", 3)), {"lines": 6, "others": 2})
    assert code(found) is StatusCode.INCORRECTLY_PARTITIONED_TOPICS


def test_subtopologies_may_read_from_each_other() -> None:
    first = Subtopology("0", ("lines",), repartition_sinks=("a",))
    first = first._replace(repartition_sources=(InternalTopic("b"),))
    second = Subtopology("1", repartition_sinks=("b",), repartition_sources=(InternalTopic("a"),))
    found = plan(topology(second, first), {"lines": 6})
    assert found.missing == (InternalTopic("a", 6), InternalTopic("b", 6))


ALONE = Subtopology("1", repartition_sinks=("b",), repartition_sources=(InternalTopic("b"),))


@pytest.mark.parametrize(
    "parts",
    [
        (SPLIT, SPLIT),
        (Subtopology("0"),),
        (COUNT,),
        (SPLIT, ALONE),
        (SPLIT._replace(changelogs=(InternalTopic("counts", 3),)),),
        (SPLIT._replace(copartitioned=(Copartitioned((1,)),)),),
        (SPLIT._replace(copartitioned=(Copartitioned((-1,)),)),),
    ],
)
def test_impossible_topologies(parts: tuple[Subtopology, ...]) -> None:
    with pytest.raises(KafkaError) as caught:
        check(topology(*parts))
    assert caught.value.code is ErrorCode.STREAMS_INVALID_TOPOLOGY


def test_a_group_reads_a_limited_number_of_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(internal_topics, "PARTITIONS_MAX", 10)
    sizes = {"lines": 6, "words": 6, "counts": 6}
    assert code(plan(WORD_COUNT, sizes)) is StatusCode.INCORRECTLY_PARTITIONED_TOPICS


def test_subtopologies_that_all_read_from_each_other_are_looked_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    names = [f"r{n}" for n in range(30)]
    topics = tuple([InternalTopic(name) for name in names])
    parts = tuple(
        [
            Subtopology(name, ("t",), repartition_sinks=(name,), repartition_sources=topics)
            for name in names
        ]
    )
    looks = 0

    def sources(part: Subtopology) -> list[str]:
        nonlocal looks
        looks += 1
        return ["t", *names]

    monkeypatch.setattr(Subtopology, "sources", property(sources))
    plan(Topology(0, parts), {"t": 1})
    assert looks <= 5 * len(parts)
