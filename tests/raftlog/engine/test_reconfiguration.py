"""Which step a leader takes towards the voters that are wanted."""

from itertools import combinations, product
from types import SimpleNamespace
from typing import Any, cast

import pytest

from raftlog.core.node import Node
from raftlog.engine.reconfiguration import next_step
from raftlog.types import Configuration, ReplicaId


def replicas(text: str) -> tuple[ReplicaId, ...]:
    """`12c`: nodes 1 and 2, and a second directory of node 3."""
    return tuple(
        [
            ReplicaId(int(c), b"old") if c.isdigit() else ReplicaId(ord(c) - ord("a") + 1, b"new")
            for c in text
        ]
    )


def leader(voters: str, learners: str = "", *, away: str = "", behind: str = "") -> Node:
    """Node 1 leads. Who is away does not answer; who is behind has not caught up."""
    configuration = Configuration(replicas(voters), (), replicas(learners))
    members = {*configuration.voters, *configuration.learners}
    heard = members - set(replicas(away))
    node: Any = SimpleNamespace(
        me=replicas("1")[0],
        configuration=configuration,
        configuration_index=7,
        commit=7,
        hears=heard.__contains__,
        caught_up=(heard - set(replicas(behind))).__contains__,
        progress={member: SimpleNamespace(match=1) for member in members},
    )
    return cast(Node, node)


@pytest.mark.parametrize(
    ("node", "wanted", "step"),
    [
        (leader("123"), "123", None),
        # who is new learns, then votes
        (leader("1"), "123", ("1", "23")),
        (leader("1", "23", behind="3"), "123", ("12", "3")),
        (leader("123", "4"), "124", ("124", "")),
        # one that is away holds up nobody
        (leader("123", "4", away="4"), "1234", None),
        (leader("123", "45", away="4"), "12345", ("1235", "4")),
        # who is to go stands in for those who are to come
        (leader("123", "456", behind="456"), "456", None),
        (leader("123", "456", behind="56"), "456", ("412", "56")),
        (leader("123", "456", away="56"), "456", ("412", "56")),
        (leader("123", "4", away="4"), "124", None),
        (leader("123", "4", away="3", behind="4"), "124", None),
        (leader("123", "4", behind="4"), "4", None),
        (leader("123", "4"), "4", ("4", "")),
        (leader("123", "4", away="3"), "124", ("124", "")),
        (leader("123", "45", behind="25"), "145", ("143", "5")),
        (leader("123", "456"), "456", ("456", "")),
        # never without a majority that answers
        (leader("123", away="3"), "13", None),
        (leader("123", behind="3"), "13", None),
        (leader("123", away="3"), "12", ("12", "")),
        (leader("123", "4", away="3"), "134", ("134", "")),
        # an old directory of the same node goes first
        (leader("123", away="3"), "12c", ("12", "c")),
        (leader("12", "c"), "12c", ("12c", "")),
        # learners that are not wanted any more
        (leader("123", "4"), "123", ("123", "")),
    ],
)
def test_next_step(node: Node, wanted: str, step: tuple[str, str] | None) -> None:
    expected = step and Configuration(replicas(step[0]), (), replicas(step[1]))
    assert next_step(node, replicas(wanted)) == expected


@pytest.mark.parametrize(
    ("node", "wanted", "observers", "step"),
    [
        (leader("123"), "123", "4", ("123", "4")),
        (leader("123", "4"), "123", "4", None),
        (leader("123", "4"), "123", "45", ("123", "45")),
        (leader("123", "4"), "123", "", ("123", "")),
        # a voter that loses its vote remains as a learner
        (leader("123", "4"), "124", "3", ("124", "3")),
        # another directory of a voter's node has to wait until the voter is removed
        (leader("123"), "123", "c", None),
    ],
)
def test_members_without_a_vote_stay_learners(
    node: Node, wanted: str, observers: str, step: tuple[str, str] | None
) -> None:
    expected = step and Configuration(replicas(step[0]), (), replicas(step[1]))
    assert next_step(node, replicas(wanted), replicas(observers)) == expected


def test_one_change_at_a_time() -> None:
    open_change = leader("1")
    cast(Any, open_change).commit = 6
    assert next_step(open_change, replicas("12")) is None
    joint = leader("12")
    cast(Any, joint).configuration = Configuration(replicas("12"), replicas("1"))
    assert next_step(joint, replicas("1")) is None


def test_no_more_voters_leave_than_enter_before_the_last_step_whoever_is_silent() -> None:
    def subsets(text: str) -> list[str]:
        return ["".join(some) for size in range(5) for some in combinations(text, size)]

    for wanted, away, behind in product(subsets("12345")[1:], subsets("2345"), subsets("2345")):
        new = "".join(sorted(set(wanted) - set("123")))
        step = next_step(leader("123", new, away=away, behind=behind), replicas(wanted))
        if step is not None and set(step.voters) != set(replicas(wanted)):
            assert len(step.voters) >= 3, (wanted, away, behind)
