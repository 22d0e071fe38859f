"""Calls to the coordinators of groups and transactional ids, on this broker or another."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from metadata.rpc import UNSUPPORTED, Rpc, RpcAnswer
from partitions.coordinators.runtime.coordinators import Coordinators, Leaders
from partitions.coordinators.runtime.state import Done
from partitions.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import CborSchema, OneOf

TIMEOUT_US = 5_000_000
"""share.coordinator.write.timeout.ms, and the same for the others."""
_ERROR = OneOf(ErrorCode)


class CoordinatorCalls:
    """Calls the coordinators of one kind."""

    def __init__(
        self,
        rpc: Rpc,
        leaders: Leaders,
        coordinators: Coordinators[Any],
        answer: CborSchema = _ERROR,
    ) -> None:
        """`answer`: the schema of their answers."""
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
        unsupported: Callable[[], None] | None = None,
    ) -> None:
        """Call the coordinator of the group or transactional id `name`. One of `done` and `failed`
        is called: with the answer, or the reason why there is none. `unsupported` takes their
        place if the coordinator's release lacks the operation."""

        def answered(answer: RpcAnswer) -> None:
            if answer.error is None:
                done(answer.value)
            elif answer.error == UNSUPPORTED and unsupported is not None:
                unsupported()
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
