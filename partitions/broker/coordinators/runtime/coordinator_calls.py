"""Calls the coordinator of a group or a transactional id, on this broker or another."""

from collections.abc import Callable, Sequence
from typing import Any

from metadata.rpc import Rpc, RpcAnswer
from partitions.broker.coordinators.runtime.coordinators import Coordinators, Leaders
from partitions.broker.coordinators.runtime.state import Done
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import CborSchema, OneOf

TIMEOUT_US = 5_000_000
"""A call to any coordinator times out after this long, the default of Kafka's
share.coordinator.write.timeout.ms."""
_ERROR = OneOf(ErrorCode)


class CoordinatorCalls:
    """Routes calls between brokers to the coordinators of one internal topic."""

    def __init__(
        self,
        rpc: Rpc,
        leaders: Leaders,
        coordinators: Coordinators[Any],
        answer: CborSchema = _ERROR,
    ) -> None:
        """`answer` is the schema of the responses; by default a bare error code."""
        self._rpc = rpc
        self._leaders = leaders
        self._coordinators = coordinators
        self._answer = answer

    def call(
        self,
        name: str,
        operation: str,
        arguments: Sequence[object],
        done: Callable[[Any], None],
        failed: Done,
    ) -> None:
        """Call the coordinator of the group or transactional id `name`.

        Either `done` gets the response, or `failed` gets the reason why there is none.
        """

        def answered(answer: RpcAnswer) -> None:
            if answer.error is None:
                done(answer.value)
            else:
                failed(ErrorCode.COORDINATOR_NOT_AVAILABLE)

        try:
            node = self._coordinators.node_of(name, self._leaders)
        except KafkaError as error:
            failed(error.code)
            return
        if node is None:
            failed(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        else:
            self._rpc.call(node, operation, arguments, answered, TIMEOUT_US, self._answer)
