"""What another broker answers as the controller is checked before it is believed."""

from collections.abc import Callable
from typing import Any

import pytest

from metadata.rpc import UNREADABLE, RpcAnswer
from partitions.broker.api.framework.services import ControllerReply, ProducerIdReply, QuorumReply
from partitions.broker.assembly.controller_access import ControllerAccess, ProducerIds
from partitions.protocol.errors import ErrorCode
from raftlog.cbor_schema import CborSchema
from tests.kits.broker.fakes import ManualReactor


class FakeClient:
    """A controller that answers the same thing always."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def call(
        self,
        operation: str,
        arguments: Any,
        on_answer: Callable[[RpcAnswer], None],
        *,
        timeout_us: int,
        answer: CborSchema,
    ) -> None:
        if self.value is None:
            on_answer(RpcAnswer(error=UNREADABLE, message="unreadable"))
        else:
            on_answer(RpcAnswer(answer.unpack(self.value)))

    def when_covered(self, index: int, on_done: Callable[[bool], None]) -> None:
        on_done(True)


class FakeLife:
    epoch = 1


def test_no_producer_ids_from_an_unreadable_answer() -> None:
    replies: list[ProducerIdReply] = []
    ids = ProducerIds(FakeClient(None), FakeLife(), 1)  # type: ignore[arg-type]
    ids.take(replies.append)
    ids.take(replies.append)
    assert [reply.error for reply in replies] == [ErrorCode.COORDINATOR_NOT_AVAILABLE] * 2


@pytest.mark.parametrize(
    ("value", "error"),
    [
        ([5, [[None, None, {}]]], ErrorCode.NONE),
        (None, ErrorCode.UNKNOWN_SERVER_ERROR),
        ([5, []], ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_outcomes_of_other_items_than_those_asked_for(value: Any, error: ErrorCode) -> None:
    controller = ControllerAccess.__new__(ControllerAccess)
    controller._client = FakeClient(value)  # type: ignore[assignment]
    controller._reactor = ManualReactor()
    replies: list[ControllerReply] = []
    controller.call("delete_topics", {"items": [{}]}, replies.append)
    assert [reply.error for reply in replies] == [error]


@pytest.mark.parametrize(
    ("value", "error"),
    [([1, 7, 9, [], []], ErrorCode.NONE), (None, ErrorCode.UNKNOWN_SERVER_ERROR)],
)
def test_a_description_of_the_quorum(value: Any, error: ErrorCode) -> None:
    controller = ControllerAccess.__new__(ControllerAccess)
    controller._client = FakeClient(value)  # type: ignore[assignment]
    replies: list[QuorumReply] = []
    controller.describe_quorum(replies.append)
    assert [(reply.error, reply.view is None) for reply in replies] == [(error, error != 0)]
