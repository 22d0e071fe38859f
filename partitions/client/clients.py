"""Asks a running broker for its clients and their traffic."""

from __future__ import annotations

from partitions import wire
from partitions.client.client import Client
from partitions.client.errors import unless_lacking
from partitions.client.routing import Destination


async def list_clients(
    client: Client, broker: Destination
) -> wire.list_clients.ListClientsResponse | None:
    """Return a broker's clients of the last minute, or None if it does not support ListClients."""
    return await unless_lacking(client.request(broker, wire.list_clients.ListClientsRequest()))
