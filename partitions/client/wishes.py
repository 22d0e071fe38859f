"""States, lists and takes back the wishes that the controller works towards."""

from __future__ import annotations

from collections.abc import Sequence

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import CONTROLLER


async def state(client: Client, action: str, broker: int, successor: int = -1) -> None:
    """Wish to `decommission`, `replace` or `refill` a broker, or `recreate` what it has lost."""
    request = wire.alter_wishes.AlterWishesRequest(
        action=action, broker_id=broker, successor_id=successor
    )
    await client.request(CONTROLLER, request, idempotent=True)


async def cancel(client: Client, broker: int = -1, topic: str = "", partition: int = -1) -> None:
    """Take back the wishes for a broker or a partition. RESOURCE_NOT_FOUND if there is none."""
    request = wire.alter_wishes.AlterWishesRequest(
        action="cancel", broker_id=broker, topic=topic, partition=partition
    )
    await client.request(CONTROLLER, request)


async def listed(client: Client) -> Sequence[wire.list_wishes.Wish]:
    """All wishes, and the moves that cannot end."""
    return (await client.request(CONTROLLER, wire.list_wishes.ListWishesRequest())).wishes
