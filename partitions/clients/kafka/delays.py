"""Sends the requests for delay topics, which hold records until they are due and then deliver them
to a target topic. It lists, cancels and retries records, and exports and imports which were
delivered.

A *kept* record is one that the target topic has refused. It stays until it is retried or dropped.
"""

import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import cbor2

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import LeaderDestination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.cbor_schema import Int, Items, Text, tuple_of
from raftlog.untrusted_cbor import decode_stored

PAGE_RECORDS: Final = 1000
"""Brokers list or cancel at most this many delayed records per request."""
_RETRIED_AT_ONCE: Final = 100
_CANCELLED_PER_PAGE: Final = 10_000
_UNBOUNDED: Final = 2**63 - 1
_STATE_BYTES_MAX: Final = 64 * 1024 * 1024
_NUMBER: Final = Int(0, _UNBOUNDED)
_STATE: Final = tuple_of(
    version=Int(1, 1),
    progress=Items(tuple_of(horizon=_NUMBER, due_ms=Int(), offset=_NUMBER), 64),
    cancelled_due_times=Items(_NUMBER, 2**20),
    cancelled_offsets=Items(_NUMBER, 2**20),
    refused=Items(
        tuple_of(offset=_NUMBER, due_ms=Int(), reason=Text(2000), stored_at=_NUMBER), 2**20
    ),
)
"""A backup's format, in compressed CBOR, for the delivery state of a delay topic's partition: which
records are delivered, cancelled, or refused by the target topic."""


async def describe(
    client: Client,
    topic: str,
    partition: int,
    max_records: int = 0,
    after: tuple[int, int] = (-1, -1),
) -> wire.describe_delays.DescribeDelaysResponse:
    """Describe a delay topic's partition, with up to `max_records` of its waiting records.

    The listing starts after `after`, a due time and an offset. If the topic is not a delay topic,
    raise ClientError with INVALID_TOPIC_EXCEPTION.
    """
    request = wire.describe_delays.DescribeDelaysRequest(
        topic=topic,
        partition=partition,
        max_records=max_records,
        after_due_time=after[0],
        after_offset=after[1],
    )
    return await client.request(LeaderDestination(topic, partition), request)


async def cancel(client: Client, topic: str, partition: int, offsets: Sequence[int]) -> list[int]:
    """Cancel delayed records, and return the offsets of those that will never be delivered.

    The records at the other offsets were not waiting any more.
    """
    cancelled: list[int] = []
    for at in range(0, len(offsets), PAGE_RECORDS):
        request = wire.cancel_delayed.CancelDelayedRequest(
            topic=topic, partition=partition, offsets=offsets[at : at + PAGE_RECORDS]
        )
        response = await client.request(
            LeaderDestination(topic, partition), request, idempotent=True
        )
        cancelled += response.cancelled
    return cancelled


async def cancelled(client: Client, topic: str, partition: int) -> set[int]:
    """Return the offsets of a partition's cancelled records that are not due yet."""
    return set((await _cancellations(client, topic, partition))[1])


async def _cancellations(
    client: Client, topic: str, partition: int
) -> tuple[list[int], list[int], wire.describe_room_state.DescribeRoomStateResponse]:
    """Return the due times and the offsets of the cancelled records, and the last response."""
    times: list[int] = []
    offsets: list[int] = []
    request = wire.describe_room_state.DescribeRoomStateRequest(topic=topic, partition=partition)
    while True:
        page = await client.request(LeaderDestination(topic, partition), request)
        times += page.cancelled_due_times
        offsets += page.cancelled_offsets
        if not page.has_more:
            return times, offsets, page
        request.after_due_time, request.after_offset = times[-1], offsets[-1]


# --- records that the target has refused


async def refused(
    client: Client,
    topic: str,
    partition: int,
    *,
    with_contents: bool = False,
    limit: int | None = None,
) -> list[wire.list_refused.KeptRecord]:
    """Return the records that a partition of the delay topic `topic` could not deliver when they
    were due, because its target topic refused them. They are in offset order."""
    found: list[wire.list_refused.KeptRecord] = []
    while limit is None or len(found) < limit:
        request = wire.list_refused.ListRefusedRequest(
            topic=topic,
            partition=partition,
            after_offset=found[-1].offset if found else -1,
            with_contents=with_contents,
        )
        if not (
            page := (await client.request(LeaderDestination(topic, partition), request)).records
        ):
            break
        found += page
    return found[:limit]


async def retry(
    client: Client, topic: str, partition: int, offsets: Sequence[int]
) -> dict[int, str]:
    """Make the delay topic `topic` try again to deliver the records at `offsets`, which its target
    topic refused when they were due.

    The result maps each offset to "" if its record was delivered, and otherwise to the reason why
    not. Offsets without a refused record are left out.
    """
    obstacles: dict[int, str] = {}
    for at in range(0, len(offsets), _RETRIED_AT_ONCE):
        request = wire.retry_refused.RetryRefusedRequest(
            topic=topic, partition=partition, offsets=offsets[at : at + _RETRIED_AT_ONCE]
        )
        response = await client.request(
            LeaderDestination(topic, partition), request, idempotent=True
        )
        obstacles |= dict.fromkeys(response.delivered, "")
        obstacles |= {each.offset: each.reason for each in response.kept}
    return obstacles


async def drop(client: Client, topic: str, partition: int, offsets: Sequence[int]) -> list[int]:
    """Discard the records at `offsets` that a delay topic keeps because its target topic refused
    them. Return the offsets at which there was such a record."""
    dropped: list[int] = []
    for at in range(0, len(offsets), PAGE_RECORDS):
        request = wire.drop_refused.DropRefusedRequest(
            topic=topic, partition=partition, offsets=offsets[at : at + PAGE_RECORDS]
        )
        dropped += (
            await client.request(LeaderDestination(topic, partition), request, idempotent=True)
        ).dropped
    return dropped


# --- the state for backups and mirrors


async def export_state(
    client: Client, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, bytes | ClientError]:
    """Export the delivery state of partitions of delay topics, as bytes: which records are
    delivered, cancelled, or refused by the target topic.

    A record whose delivery is in flight counts as not delivered. Equal states give equal bytes.
    """
    return await client.gather({partition: _export(client, *partition) for partition in partitions})


async def import_state(
    client: Client, states: Mapping[TopicPartition, bytes]
) -> dict[TopicPartition, ClientError | None]:
    """Mark records of copied delay topics as delivered, cancelled or refused, as the results of
    `export_state` for the original partitions say.

    The topics must still be in import mode, and only the records that they already have are marked.
    It is safe to repeat this, or to import an older state after a newer one.
    """
    return await client.gather(
        {partition: _import(client, partition, state) for partition, state in states.items()}
    )


def all_done(end: int) -> bytes:
    """Build the delivery state of a delay topic's partition, in the format of `export_state`, in
    which no record below the offset `end` waits for delivery."""
    return _encode_state([(end, _UNBOUNDED, _UNBOUNDED)] if end else [], [], [], [])


def includes(state: bytes, other: bytes) -> bool:
    """Compare two exported delivery states of a delay topic's partition. Return whether `state`
    accounts for every record that `other` marks as delivered, cancelled or refused.

    Comparing bytes is not enough, because a merged state may encode the same facts differently.
    """
    (progress, _, cancelled, kept), theirs = _decode_state(state), _decode_state(other)

    def is_done(below: int, *key: int) -> bool:
        return not below or any(step[0] >= below and tuple(step[1:]) >= key for step in progress)

    known = set(cancelled)
    return (
        all(is_done(*step) for step in theirs[0])
        and all(
            at in known or is_done(at + 1, due_ms, at)
            for due_ms, at in zip(theirs[1], theirs[2], strict=True)
        )
        and {row[0] for row in kept} >= {row[0] for row in theirs[3]}
    )


async def _export(client: Client, topic: str, partition: int) -> bytes:
    """Read which records of a delay topic's partition are delivered, cancelled or refused, in
    several requests, and encode that as bytes.

    Deliveries go on meanwhile. As they advance, the broker forgets the cancellations that they have
    passed, and may add refused records. So the delivery position is read after the cancellations
    and before the refused records, and the result misses neither.
    """
    times, offsets, page = await _cancellations(client, topic, partition)
    kept = await refused(client, topic, partition) if page.refused_count else []
    progress = [(each.horizon, each.due_time, each.offset) for each in page.progress]
    rows = [(each.offset, each.due_time, each.reason, each.stored_at) for each in kept]
    return _encode_state(progress, times, offsets, rows)


def _encode_state(*fields: Sequence[object]) -> bytes:
    return zlib.compress(cbor2.dumps([1, *fields]))


def _decode_state(state: bytes) -> Any:
    try:
        plain = zlib.decompressobj().decompress(state, _STATE_BYTES_MAX)
        return _STATE.unpack(decode_stored(plain, depth_max=4))[1:]
    except (ValueError, zlib.error) as error:
        text = f"this is not the state of a delay topic: {error}"
        raise ClientError.of(ErrorCode.CORRUPT_MESSAGE, text) from None


async def _import(client: Client, partition: TopicPartition, state: bytes) -> None:
    for request in _pages(partition, state):
        await client.request(LeaderDestination(*partition), request, idempotent=True)


def _pages(
    partition: TopicPartition, state: bytes
) -> Iterator[wire.import_room_state.ImportRoomStateRequest]:
    schema = wire.import_room_state
    progress, times, offsets, rows = _decode_state(state)
    refused_from, is_last = 0, False
    while not is_last:
        refused_below = rows[PAGE_RECORDS][0] if len(rows) > PAGE_RECORDS else _UNBOUNDED
        is_last = len(rows) <= PAGE_RECORDS and len(offsets) <= _CANCELLED_PER_PAGE
        yield schema.ImportRoomStateRequest(
            topic=partition[0],
            partition=partition[1],
            progress=[
                schema.ImportedProgress(horizon=horizon, due_time=due_ms, offset=offset)
                for horizon, due_ms, offset in progress
            ],
            is_last=is_last,
            cancelled_due_times=times[:_CANCELLED_PER_PAGE],
            cancelled_offsets=offsets[:_CANCELLED_PER_PAGE],
            refused=[
                schema.ImportedRefusal(offset=at, due_time=due_ms, reason=reason, stored_at=stored)
                for at, due_ms, reason, stored in rows[:PAGE_RECORDS]
            ],
            refused_from=refused_from,
            refused_below=refused_below,
        )
        times, offsets = times[_CANCELLED_PER_PAGE:], offsets[_CANCELLED_PER_PAGE:]
        rows, refused_from = rows[PAGE_RECORDS:], refused_below
