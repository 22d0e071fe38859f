"""Transfers leaderships on request, by a call to whichever broker leads.

    hand_over  [[group, node], ...]  ->  [[error or null, sentence or null], ...]

The leader starts the possible transfers and answers at once. The result is visible in the leader
table; a transfer that fails is aborted after an election timeout, and the leader continues.
Replicas that are disconnected, offline or far behind do not get leaderships.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from metadata.rpc import TEXT, UNREACHABLE, OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.preferred_leaders import obstacle
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import Int, Items, Maybe, Struct, tuple_of
from raftlog.engine import Engine
from raftlog.types import ReplicaId

HAND_OVER = "hand_over"
MOVES_PER_CALL_MAX = 1_000
"""One RPC to a broker requests at most this many leadership transfers. That bounds the size of the
messages, and the work in one iteration of the event loop."""
CALL_TIMEOUT_US = 5_000_000


class LeadershipTransfer(NamedTuple):
    """A request to make the broker `node` the leader of the Raft group `group`."""

    group: int
    node: int


_MOVES = Items(
    Struct(LeadershipTransfer, (("group", Int(0)), ("node", Int(0)))), MOVES_PER_CALL_MAX
)
_RESULTS = Items(tuple_of(error=Maybe(TEXT), message=Maybe(TEXT)), MOVES_PER_CALL_MAX)


class Refusal(NamedTuple):
    """The reason why a requested leadership transfer was not started, as a Kafka error code and a
    message."""

    error: ErrorCode
    message: str


Begun = tuple[Refusal | None, ...]
"""For each requested transfer in order, None if it was started, or else why not."""


class LeadershipTransfers:
    """Asks other brokers to transfer the leaderships of given partitions, and carries out such
    requests for the partitions that this broker leads."""

    def __init__(self, rpc: Rpc, engine: Engine, replicas: Mapping[int, PartitionReplica]) -> None:
        """`replicas` are this broker's replicas, by group."""
        self._rpc = rpc
        self._engine = engine
        self._replicas = replicas
        rpc.serve(HAND_OVER, _MOVES, self._serve)

    # --- sending requests

    def ask(
        self, leader: int, moves: Sequence[LeadershipTransfer], on_done: Callable[[Begun], None]
    ) -> None:
        """Ask `leader` to start at most MOVES_PER_CALL_MAX transfers; `on_done` runs once, at once
        or within CALL_TIMEOUT_US."""

        def answered(answer: RpcAnswer) -> None:
            on_done(_begun(answer, leader, len(moves)))

        if not self._engine.reachability.is_up_node(leader):
            on_done(_all(len(moves), _unreachable(leader)))
            return
        wanted = [list(move) for move in moves]
        self._rpc.call(leader, HAND_OVER, wanted, answered, CALL_TIMEOUT_US, _RESULTS)

    # --- handling requests

    def _serve(
        self, sender: ReplicaId, moves: Sequence[LeadershipTransfer], on_answer: OnAnswer
    ) -> None:
        on_answer(RpcAnswer([self._begin(move) for move in moves]))

    def _begin(self, move: LeadershipTransfer) -> list[str | None]:
        try:
            self._transfer(move)
        except KafkaError as error:
            return [error.code.name, error.message]
        return [None, None]

    def _transfer(self, move: LeadershipTransfer) -> None:
        replica = self._replicas.get(move.group)
        if replica is None or not replica.is_leader:
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                "the broker no longer leads the partition; retry",
            )
        node, group = replica.group_handle.node, replica.group_handle
        voters = {voter.node: voter for voter in node.configuration.voters}
        target = voters.get(move.node)
        if target == node.me:
            return
        why = "it does not vote" if target is None else obstacle(self._engine, group, target)
        if target is None or why is not None:
            raise KafkaError(
                ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
                f"the replica on node {move.node} cannot lead now: {why}",
            )
        refusal = group.try_transfer(target)
        if refusal is not None:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, str(refusal))


def _begun(answer: RpcAnswer, leader: int, count: int) -> Begun:
    """Convert the leader's answer into a result for each of the `count` requested transfers."""
    if answer.error == UNREACHABLE:
        return _all(count, _unreachable(leader))
    if answer.error is not None or len(answer.value) != count:
        return _all(count, _unreadable(leader))
    return tuple([None if error is None else _refusal(error, why) for error, why in answer.value])


def _refusal(error: str, message: str | None) -> Refusal:
    code = ErrorCode.__members__.get(error, ErrorCode.UNKNOWN_SERVER_ERROR)
    return Refusal(code, message or "")


def _all(count: int, refusal: Refusal) -> Begun:
    return (refusal,) * count


def _unreachable(leader: int) -> Refusal:
    return Refusal(ErrorCode.REQUEST_TIMED_OUT, f"the leader, node {leader}, does not respond")


def _unreadable(leader: int) -> Refusal:
    text = f"the response of the leader, node {leader}, is unreadable: does it run another release?"
    return Refusal(ErrorCode.UNKNOWN_SERVER_ERROR, text)
