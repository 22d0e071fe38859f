"""Handing over leaderships: what asks and answers of other brokers may be."""

from collections.abc import Callable
from typing import Any

import pytest

from metadata.rpc import UNREACHABLE, OnAnswer, RpcAnswer
from partitions.broker.replicas.leadership_transfers import (
    HAND_OVER,
    Begun,
    LeadershipTransfer,
    LeadershipTransfers,
)
from partitions.protocol.errors import ErrorCode
from raftlog.cbor_schema import CborSchema
from raftlog.types import ReplicaId

PEER = ReplicaId(2, b"2" * 16)


class FakeRpc:
    """Another broker that answers the same thing always."""

    def __init__(self, answer: RpcAnswer) -> None:
        self.answer = answer
        self.asked: list[tuple[int, Any]] = []
        self.handler: Callable[[ReplicaId, Any, OnAnswer], None]

    def serve(
        self,
        operation: str,
        arguments: CborSchema,
        handler: Callable[[ReplicaId, Any, OnAnswer], None],
    ) -> None:
        assert operation == HAND_OVER
        self.handler = handler

    def call(
        self,
        node: int,
        operation: str,
        arguments: Any,
        on_answer: OnAnswer,
        timeout_us: int,
        answer: CborSchema,
    ) -> None:
        self.asked.append((node, arguments))
        on_answer(self.answer)


class FakeEngine:
    """Connected to node 2 and to nobody else."""

    @property
    def reachability(self) -> FakeEngine:
        return self

    def is_up_node(self, node: int) -> bool:
        return node == 2


def rig(answer: RpcAnswer) -> tuple[FakeRpc, LeadershipTransfers]:
    rpc = FakeRpc(answer)
    return rpc, LeadershipTransfers(rpc, FakeEngine(), {})  # type: ignore[arg-type]


def ask(answer: RpcAnswer, leader: int = 2) -> list[tuple[str, ...]]:
    """Names of the errors of two moves, "" where it was begun; per call of `on_done`."""
    _, handover = rig(answer)
    answers: list[Begun] = []
    handover.ask(leader, [LeadershipTransfer(7, 1), LeadershipTransfer(8, 1)], answers.append)
    return [tuple(each.error.name if each else "" for each in begun) for begun in answers]


def test_a_leader_that_is_not_connected_is_not_asked() -> None:
    assert ask(RpcAnswer([[None, None]] * 2), leader=3) == [("REQUEST_TIMED_OUT",) * 2]


@pytest.mark.parametrize(
    ("answer", "errors"),
    [
        (
            RpcAnswer([[None, None], ["NOT_LEADER_OR_FOLLOWER", "x"]]),
            ("", "NOT_LEADER_OR_FOLLOWER"),
        ),
        (RpcAnswer([[None, None], ["NO_SUCH_CODE", None]]), ("", "UNKNOWN_SERVER_ERROR")),
        (RpcAnswer([[None, None]]), ("UNKNOWN_SERVER_ERROR",) * 2),
        (RpcAnswer(error="UNSUPPORTED_VERSION"), ("UNKNOWN_SERVER_ERROR",) * 2),
        (RpcAnswer(error=UNREACHABLE), ("REQUEST_TIMED_OUT",) * 2),
    ],
)
def test_every_move_has_an_outcome_whatever_the_leader_answers(
    answer: RpcAnswer, errors: tuple[str, ...]
) -> None:
    assert ask(answer) == [errors]


def test_a_partition_that_is_not_led_here() -> None:
    rpc, _ = rig(RpcAnswer())
    answers: list[RpcAnswer] = []
    rpc.handler(PEER, (LeadershipTransfer(7, 1),), answers.append)
    ((row,),) = [answer.value for answer in answers]
    assert ErrorCode[row[0]] is ErrorCode.NOT_LEADER_OR_FOLLOWER
