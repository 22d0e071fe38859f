"""Lists, retries and discards the records that delay topics could not deliver.

A delay topic holds records until they are due, and then produces them to a target topic. If the
target topic refuses a record, the delay topic keeps it.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, TypedDict

from partitions.clients.kafka import Client, delays
from partitions.clients.tools.admin.delays import DelayedRecord

DELIVERED: Final = "delivered"
DROPPED: Final = "dropped"
STAYS: Final = "still kept"
NOT_KEPT: Final = "is not kept"


class Kept(NamedTuple):
    """A record that a delay topic could not deliver when it was due, because the target topic
    refused it.

    The delay topic keeps such records. `record.offset` is the offset at which it was first produced
    there, and `stored_at` is the offset at which it is stored now.
    """

    record: DelayedRecord
    reason: str
    stored_at: int


class RefusedOutcome(TypedDict):
    """The result of retrying or discarding one record that a delay topic could not deliver to its
    target topic."""

    delay_topic: str
    partition: int
    reason: str | None
    offset: int
    outcome: str


async def listed(
    client: Client, partitions: Iterable[tuple[str, int]], limit: int, *, with_contents: bool = True
) -> list[Kept]:
    """Return up to `limit` records that these partitions of delay topics could not deliver, because
    their target topics refused them."""
    found: list[Kept] = []
    for delay_topic, partition in partitions:
        for each in await delays.refused(
            client, delay_topic, partition, with_contents=with_contents, limit=limit - len(found)
        ):
            headers = [(header.key, header.value) for header in each.headers]
            record = DelayedRecord(
                each.due_time, delay_topic, partition, each.offset, each.key, each.value, headers
            )
            found.append(Kept(record, each.reason, each.stored_at))
    return found


async def offsets_in(client: Client, delay_topic: str, partition: int) -> list[int]:
    """Return the offsets of the records that a delay topic's partition could not deliver because
    its target topic refused them, ordered by their due times."""
    found = await delays.refused(client, delay_topic, partition)
    return [each.offset for each in sorted(found, key=lambda each: each.due_time)]


async def retry(
    client: Client, delay_topic: str, partition: int, offsets: Sequence[int]
) -> list[RefusedOutcome]:
    """Make `delay_topic` try again to deliver the records at `offsets`, which its target topic
    refused when they were due. Return the outcome for each offset."""
    obstacles = await delays.retry(client, delay_topic, partition, offsets)
    outcomes = {offset: STAYS if obstacle else DELIVERED for offset, obstacle in obstacles.items()}
    rows = rows_of(delay_topic, partition, offsets, outcomes)
    return [row | {"reason": obstacles.get(row["offset"]) or None} for row in rows]


async def drop(
    client: Client, delay_topic: str, partition: int, offsets: Sequence[int]
) -> list[RefusedOutcome]:
    """Permanently discard the records at `offsets` that a delay topic keeps because its target
    topic refused them. Return the outcome for each offset."""
    dropped = await delays.drop(client, delay_topic, partition, offsets)
    return rows_of(delay_topic, partition, offsets, dict.fromkeys(dropped, DROPPED))


def rows_of(
    delay_topic: str, partition: int, offsets: Sequence[int], outcomes: dict[int, str]
) -> list[RefusedOutcome]:
    """Build an output row for each offset that the user wanted to retry or discard in a delay
    topic. An offset that is missing from `outcomes` is reported as having no undelivered record."""
    return [
        {
            "delay_topic": delay_topic,
            "partition": partition,
            "reason": None,
            "offset": at,
            "outcome": outcomes.get(at, NOT_KEPT),
        }
        for at in offsets
    ]
