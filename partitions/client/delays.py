"""Waiting rooms: what waits in their partitions, and cancelling it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import Leader

PAGE_RECORDS: Final = 1000
"""Brokers list or cancel so many records for one request."""


async def describe(
    client: Client,
    topic: str,
    partition: int,
    max_records: int = 0,
    after: tuple[int, int] = (-1, -1),
) -> wire.describe_delays.DescribeDelaysResponse:
    """The state of a partition, with a page of the records behind `after`, a due time and an
    offset. Raises ClientError with INVALID_TOPIC_EXCEPTION if the topic is no waiting room."""
    request = wire.describe_delays.DescribeDelaysRequest(
        topic=topic,
        partition=partition,
        max_records=max_records,
        after_due_time=after[0],
        after_offset=after[1],
    )
    return await client.request(Leader(topic, partition), request)


async def cancel(client: Client, topic: str, partition: int, offsets: Sequence[int]) -> list[int]:
    """The offsets that are cancelled, and never arrive. The others do not wait any more."""
    cancelled: list[int] = []
    for at in range(0, len(offsets), PAGE_RECORDS):
        request = wire.cancel_delayed.CancelDelayedRequest(
            topic=topic, partition=partition, offsets=offsets[at : at + PAGE_RECORDS]
        )
        response = await client.request(Leader(topic, partition), request, idempotent=True)
        cancelled += response.cancelled
    return cancelled
