"""What one broker finds wrong while it still works."""

from __future__ import annotations

from partitions import wire
from partitions.client.client import Client
from partitions.client.errors import unless_lacking
from partitions.client.routing import Destination


async def describe(
    client: Client, broker: Destination
) -> wire.describe_health.DescribeHealthResponse | None:
    """Ask a broker. Returns None if it lacks the request."""
    return await unless_lacking(
        client.request(broker, wire.describe_health.DescribeHealthRequest())
    )
