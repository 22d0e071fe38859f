"""Answers the HTTP route `/can-stop`. If the broker's own container asks, it also reserves the stop
with the controller, so that two brokers do not stop at once."""

from collections.abc import Callable
from functools import partial
from typing import Final

from metadata.cluster.feature_levels import STOP_RESERVATIONS
from metadata.cluster.quorum.controller_operations import RESERVE_STOP
from metadata.rpc import RpcAnswer
from partitions.broker.assembly.broker import Broker
from partitions.broker.ops import stopping
from partitions.broker.replicas.redundancy import QUORUMS, RiskCause, StopRisk
from raftlog import tasks
from raftlog.cbor_schema import BOOL
from raftlog.tasks import Call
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

    async def judge() -> list[StopRisk]:
        ask = partial(broker.partitions.redundancy.risks, nodes, machine=machine)
        risks = await Call[list[StopRisk]](ask)
        has_level = broker.metadata.image.feature_level >= STOP_RESERVATIONS
        if ticket is None or not has_level or not stopping.can_stop(risks, query):
            return risks
        if not is_ticket_held(ticket):
            return [*risks, StopRisk(QUORUMS[METADATA_GROUP], 0, RiskCause.NO_TICKET)]
        if broker.control.has_caught_up():  # Or its registration would look like its return.
            reserve = partial(broker.control.client.call, RESERVE_STOP, [nodes, seen])
            answer = await Call[RpcAnswer](partial(reserve, timeout_us=RESERVE_US, answer=BOOL))
            if answer.error is None and answer.value:
                return risks
        return [*risks, StopRisk(QUORUMS[METADATA_GROUP], 0, RiskCause.NOT_RESERVED)]

    tasks.run(judge(), on_done)
