"""The commit index of the metadata log, for brokers that must not use an outdated image.

    metadata_position  []  ->  index

The leader confirms its leadership after the request arrives, so the index covers every image that
any broker had before. Once an image covers the index, anything missing in it was deleted or never
existed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from metadata.quorum.client import NOT_CONTROLLER, ControllerClient
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, Int
from raftlog.engine import Outcome
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

POSITION = "metadata_position"
_TIMEOUT_US = 5_000_000


def serve_position(rpc: Rpc, app: MetadataReplica) -> None:
    """Serve POSITION on a voter; only the leader answers with an index."""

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
    """Call back with True once the image here covers everything committed before this call; with
    False after a time-out."""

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
