"""Implements RPCs between brokers that run on the leader of a given partition, whichever broker
that is. Their arguments and replies have this form:

    operation  [topic id, *arguments]  ->  [error, message, *results]
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from metadata.cluster.image import Topic
from metadata.rpc import FRAME_BYTES_MAX, OnAnswer, Rpc, RpcAnswer
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.replicas.interface import AppendOutcome
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import Bytes, CborSchema, Id, Int, OneOf, Text, tuple_of
from raftlog.types import ReplicaId

BATCH_BYTES_MAX: Final = FRAME_BYTES_MAX - 1024
APPEND: Final = tuple_of(topic_id=Id(16), partition=Int(0, 2**31 - 1), batch=Bytes(BATCH_BYTES_MAX))
"""The arguments of an RPC that asks a partition's leader to append a batch."""

Reply = Callable[[Sequence[int] | KafkaError], None]
"""A callback for the leader's reply."""


class LeaderOperation:
    """Both sides of one broker-to-broker RPC that runs on a partition's leader.

    It never retries a call, because only the caller knows whether that is safe.
    """

    def __init__(
        self,
        name: str,
        *,
        rpc: Rpc,
        leadership: PartitionLeadership,
        arguments: CborSchema,
        results: Sequence[str] = (),
        timeout_us: int,
        serve: Callable[..., None],
    ) -> None:
        """Register the RPC `name`, which brokers send to a partition's leader.
        `serve(reply, topic_id, *arguments)` handles it on the leader, and may raise KafkaError
        instead of replying. `results` names the integers in its reply."""
        self._name = name
        self._rpc = rpc
        self._leadership = leadership
        self._results = results
        numbers = dict.fromkeys(results, Int(0))
        self._answer = tuple_of(error=OneOf(ErrorCode), message=Text(10_000), **numbers)
        self._timeout_us = timeout_us
        self._serve = serve
        rpc.serve(name, arguments, self._called)

    def leader_of(self, topic: Topic, partition: int) -> int:
        """Return the leader's node id, or raise LEADER_NOT_AVAILABLE."""
        leader = self._leadership.current_leader(topic, partition)
        if leader is None:
            text = f"topic {topic.name} has a partition without a leader"
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, text)
        return leader.node

    def call(self, topic: Topic, partition: int, arguments: Sequence[object], done: Reply) -> None:
        """Send this RPC to the broker that leads the partition, and call `done` once with the
        results or a KafkaError, immediately or within the RPC's timeout.

        After an error, the RPC may still take effect on the leader.
        """

        def answered(answer: RpcAnswer) -> None:
            failure = (ErrorCode.LEADER_NOT_AVAILABLE, answer.message)
            code, message, *results = answer.value if answer.error is None else failure
            done(results if code is ErrorCode.NONE else KafkaError(code, message))

        try:
            node = self.leader_of(topic, partition)
        except KafkaError as error:
            done(error)
            return
        sent = [topic.topic_id, *arguments]
        self._rpc.call(
            node, self._name, sent, answered, self._timeout_us, self._answer, expires_here=True
        )

    def _called(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        try:
            self._serve(partial(self._reply, on_answer), *arguments)
        except KafkaError as error:
            self._reply(on_answer, error)

    def _reply(self, on_answer: OnAnswer, result: Sequence[int] | KafkaError) -> None:
        if isinstance(result, KafkaError):
            on_answer(RpcAnswer([int(result.code), result.message, *[0 for _ in self._results]]))
        else:
            on_answer(RpcAnswer([int(ErrorCode.NONE), "", *result]))


def appended(outcome: AppendOutcome, *results: int) -> Sequence[int] | KafkaError:
    """Return the reply for an RPC that has tried to append a batch on a partition's leader:
    `results` if the append succeeded, and otherwise a KafkaError."""
    if outcome.error:
        return KafkaError(outcome.error, outcome.message or outcome.error.name)
    return results
