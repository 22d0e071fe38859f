"""Asks a running broker for the problems that it has detected."""

from __future__ import annotations

from partitions import wire
from partitions.client.client import Client
from partitions.client.errors import unless_lacking
from partitions.client.routing import Destination


async def describe(
    client: Client, broker: Destination
) -> wire.describe_health.DescribeHealthResponse | None:
    """Return a broker's own health report, or None if it does not support DescribeHealth."""
    return await unless_lacking(
        client.request(broker, wire.describe_health.DescribeHealthRequest())
    )
