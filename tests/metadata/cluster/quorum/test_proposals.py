"""The controller's answers that need no entry: when they are certain, and what if they are not."""

from typing import Any

import pytest

from metadata.cluster.quorum.client import NOT_CONTROLLER
from metadata.cluster.quorum.controller import ITEMS_AT_ONCE
from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS, DELETE_TOPICS, HEARTBEAT
from metadata.rpc import UNREACHABLE, RpcAnswer
from raftlog.engine import Outcome
from tests.metadata.cluster.quorum.active import Rig

RIGHT, WRONG = [["set", "log.retention.ms", "5"]], [["set", "retention.ms", "5"]]
DELETE = {"items": [{"topic_id": b"t" * 16}]}


def alteration(changes: list[Any]) -> Any:
    """Of all brokers' settings."""
    item = {"type": 4, "name": "", "changes": changes, "replace": False}
    return {"items": [item], "validate_only": False}


def outcomes(answers: list[RpcAnswer]) -> list[str | None]:
    """The error of each answer, or else of its first item."""
    return [answer.error or answer.value[1][0][0] for answer in answers]


BASED_ON_IT = [
    pytest.param(ALTER_CONFIGS, alteration(RIGHT), None, id="same"),
    pytest.param(ALTER_CONFIGS, alteration(WRONG), "INVALID_CONFIG", id="refused"),
    pytest.param(DELETE_TOPICS, DELETE, "UNKNOWN_TOPIC_ID", id="unknown"),
]


@pytest.mark.parametrize(("operation", "arguments", "told"), BASED_ON_IT)
def test_an_answer_waits_for_the_proposals_that_it_rests_on(
    operation: str, arguments: Any, told: str | None
) -> None:
    """A client that asks again what was not answered must not be told that it is so, by a
    controller whose entry nobody else has."""
    for outcome, first, second in (
        (Outcome.DONE, None, told),
        (Outcome.UNKNOWN, UNREACHABLE, NOT_CONTROLLER),
    ):
        rig = Rig()
        proposed = rig.ask(ALTER_CONFIGS, alteration(RIGHT))
        resting = rig.ask(operation, arguments)
        assert (len(rig.app.group.proposed), proposed, resting) == (1, [], [])
        rig.settle(outcome)
        assert (outcomes(proposed), outcomes(resting)) == ([first], [second])
        assert not rig.app.group.reads, "the commit confirms the leadership"


@pytest.mark.parametrize(
    ("outcome", "told"), [(Outcome.DONE, "UNKNOWN_TOPIC_ID"), (Outcome.UNKNOWN, NOT_CONTROLLER)]
)
def test_with_nothing_under_way_a_majority_confirms_the_controller_first(
    outcome: Outcome, told: str
) -> None:
    rig = Rig()
    first, second = rig.ask(DELETE_TOPICS, DELETE), rig.ask(DELETE_TOPICS, DELETE)
    assert first == second == []
    rig.settle(outcome)
    assert outcomes(first + second) == [told, told]
    assert rig.app.group.reads == 2


def test_a_request_of_which_nothing_was_done_goes_to_the_next_controller_whole() -> None:
    """Clients need not know that the leadership is being transferred."""
    rig = Rig()
    rig.app.group.refuses = True
    items = [*alteration(RIGHT)["items"], *alteration(WRONG)["items"]]
    answers = rig.ask(ALTER_CONFIGS, {"items": items, "validate_only": False})
    rig.settle(Outcome.DONE)
    (answer,) = answers
    assert (answer.error, answer.message) == (NOT_CONTROLLER, "being transferred")


def test_heartbeats_are_answered_at_once() -> None:
    rig = Rig()
    (answer,) = rig.ask(HEARTBEAT, [1, 7, True])
    assert answer.error is not None
    assert not rig.app.group.reads


def test_large_requests_leave_time_for_heartbeats_and_keep_their_order() -> None:
    rig = Rig()
    items = [
        {"type": 4, "name": "", "changes": [["set", "log.retention.ms", str(n)]], "replace": False}
        for n in range(3 * ITEMS_AT_ONCE)
    ]
    large = rig.ask(ALTER_CONFIGS, {"items": items, "validate_only": False})
    small = rig.ask(ALTER_CONFIGS, alteration([["set", "log.retention.ms", "5"]]))
    proposed = rig.app.group.proposed
    assert len(proposed) == ITEMS_AT_ONCE
    rig.settle(Outcome.DONE)
    assert len(proposed) == len(items) + 1
    assert outcomes(large + small) == [None, None]
