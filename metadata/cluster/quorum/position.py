"""Lets a broker wait until its copy of the metadata is up to date, like a linearizable read with
Raft's ReadIndex.

The broker asks the controller for the index up to which the metadata log is committed and applied:

    metadata_position  []  ->  index

The controller confirms its leadership after the request arrives, so no broker had newer metadata
before the request. Once the broker has applied the log up to that index, anything missing in its
metadata was deleted or never existed.
"""

from collections.abc import Callable
from typing import Any

from metadata.cluster.quorum.client import NOT_CONTROLLER, ControllerClient
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, Int
from raftlog.engine import Outcome
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

POSITION = "metadata_position"
_TIMEOUT_US = 5_000_000


def serve_position(rpc: Rpc, app: MetadataReplica) -> None:
    """Register the handler that returns the metadata log's read index (Raft's ReadIndex). Only the
    controller responds with an index; other brokers respond with NOT_CONTROLLER."""

    def serve(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        def confirmed(outcome: Outcome) -> None:
            if outcome is Outcome.DONE:
                on_answer(RpcAnswer(app.applied))
            else:
                on_answer(RpcAnswer(error=NOT_CONTROLLER, message="the leadership was lost"))

        node = app.group.node
        if node.role is Role.LEADER and node.confirmed:
            app.group.read(confirmed)
        else:
            on_answer(RpcAnswer(error=NOT_CONTROLLER, message="this broker is not the controller"))

    rpc.serve(POSITION, ANYTHING, serve)


def catch_up(client: ControllerClient, on_done: Callable[[bool], None]) -> None:
    """Wait until this broker has applied all metadata that was committed before this call, and then
    call `on_done(True)`. After a timeout or an error, call `on_done(False)`."""

    def answered(answer: RpcAnswer) -> None:
        if answer.error is None:
            client.when_covered(answer.value, on_done)
        else:
            on_done(False)

    client.call(POSITION, [], answered, timeout_us=_TIMEOUT_US, answer=Int(0))


class CatchUps:
    """Batches calls of `catch_up`: one request to the controller serves all callers in one pass of
    the event loop."""

    def __init__(self, reactor: Reactor, client: ControllerClient) -> None:
        self._reactor = reactor
        self._client = client
        self._waiting: list[Callable[[bool], None]] = []

    def ask(self, on_done: Callable[[bool], None]) -> None:
        """Call `on_done` later: with True once this broker has applied all metadata committed
        before this call, or with False after a timeout."""
        self._waiting.append(on_done)
        if len(self._waiting) == 1:
            self._reactor.call_soon(self._send)

    def _send(self) -> None:
        waiting, self._waiting = self._waiting, []

        def caught_up(is_current: bool) -> None:
            for on_done in waiting:
                on_done(is_current)

        catch_up(self._client, caught_up)
