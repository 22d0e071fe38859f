"""Requests, lists and cancels the long-running operations that the controller carries out by
itself, such as decommissioning or replacing a broker."""

from collections.abc import Sequence

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.cluster import describe_quorum
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import CONTROLLER
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode


async def request(client: Client, action: str, broker: int, successor: int = -1) -> None:
    """Ask the controller to start a long-running operation on a broker. `action` is one of these:

    - `decommission` moves all replicas off the broker.
    - `replace` gives its replicas to the broker `successor`.
    - `refill` copies its lost replicas back to it.
    - `recreate` starts the partitions anew whose only replica it has lost.
    """
    body = wire.alter_wishes.AlterWishesRequest(
        action=action, broker_id=broker, successor_id=successor
    )
    await _request(client, body, idempotent=True)


async def cancel(client: Client, broker: int = -1, topic: str = "", partition: int = -1) -> None:
    """Cancel the pending operations of a broker or a partition, or raise RESOURCE_NOT_FOUND."""
    body = wire.alter_wishes.AlterWishesRequest(
        action="cancel", broker_id=broker, topic=topic, partition=partition
    )
    await _request(client, body)


async def listed(client: Client) -> Sequence[wire.list_wishes.PendingOperation]:
    """Return the controller's pending operations, and the reassignments that cannot complete."""
    return (await _request(client, wire.list_wishes.ListWishesRequest())).pending_operations


async def _request[R: wire.Response](
    client: Client, body: wire.Request[R], *, idempotent: bool = False
) -> R:
    """Send a request to the controller, normally through any broker. If that broker's release is
    too old to forward the request, look up the controller and send it there directly."""
    try:
        return await client.request(CONTROLLER, body, idempotent=idempotent)
    except ClientError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        quorum, brokers = await describe_quorum(client), await client.brokers()
        for each in [part for topic in quorum.topics for part in topic.partitions]:
            if not each.error_code and each.leader_id in brokers:
                return await client.request(brokers[each.leader_id], body, idempotent=idempotent)
        raise
