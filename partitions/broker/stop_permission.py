"""Answers the HTTP route `/can-stop`. If the broker's own container asks, it also reserves the stop
with the controller, so that two brokers do not stop at once."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from metadata.cluster.feature_levels import STOP_RESERVATIONS
from metadata.quorum.controller_operations import RESERVE_STOP
from metadata.rpc import RpcAnswer
from partitions.broker.broker import Broker
from partitions.ops import stopping
from partitions.replicas.redundancy import QUORUMS, RiskCause, StopRisk
from raftlog.cbor_schema import BOOL
from raftlog.types import METADATA_GROUP

RESERVE_US: Final = 2_000_000


def ask_to_stop(
    broker: Broker,
    is_ticket_held: Callable[[int], bool],
    query: str,
    on_done: Callable[[list[StopRisk]], None],
) -> None:
    """Call `on_done` with the partitions and quorums that could become unwritable if this broker
    stopped now. `query` is the query string of the HTTP request.

    With `reserve=`, the query also asks the controller to reserve the stop, so that two brokers do
    not stop at once. A refusal is reported as one more risk. Raises ValueError for a malformed
    query.
    """
    nodes, ticket = stopping.nodes_of(broker.me.node, query), stopping.ticket_of(query)
    machine = stopping.nodes_of(broker.me.node, query, [stopping.WORKER])
    seen = broker.metadata.image.stop_reservation.number

    def judged(risks: list[StopRisk]) -> None:
        def refuse(cause: RiskCause) -> None:
            on_done([*risks, StopRisk(QUORUMS[METADATA_GROUP], 0, cause)])

        def answered(answer: RpcAnswer) -> None:
            if answer.error is None and answer.value:
                on_done(risks)
            else:
                refuse(RiskCause.NOT_RESERVED)

        has_level = broker.metadata.image.feature_level >= STOP_RESERVATIONS
        if ticket is None or not has_level or not stopping.can_stop(risks, query):
            on_done(risks)
        elif not is_ticket_held(ticket):
            refuse(RiskCause.NO_TICKET)
        elif not broker.control.has_caught_up():  # Its registration would look like its return.
            refuse(RiskCause.NOT_RESERVED)
        else:
            broker.control.client.call(
                RESERVE_STOP, [nodes, seen], answered, timeout_us=RESERVE_US, answer=BOOL
            )

    broker.partitions.redundancy.risks(nodes, judged, machine=machine)
