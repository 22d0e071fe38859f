"""Asks partitions' leaders for how long records have been waiting."""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address
from raftlog.time_slices import slices

POSITIONS_MAX: Final = 100
PAUSES_S: Final = (0.05, 0.25, 0.7)
"""A leader that is still reading is asked again after each of these pauses."""


class RecordPosition(NamedTuple):
    """An offset in a partition."""

    partition: TopicPartition
    offset: int


def oldest(ages: Collection[int | None]) -> int | None:
    """Return the highest age, or None if any is unknown."""
    return None if None in ages else max([each or 0 for each in ages], default=0)


async def ages_s(client: Client, positions: Iterable[RecordPosition]) -> dict[RecordPosition, int]:
    """Return the seconds since the first record from each position on has arrived, or 0 if there is
    none. A position is left out if that is unknown, as it always is with Apache Kafka."""
    wanted: dict[TopicPartition, set[RecordPosition]] = {}
    for each in positions:
        wanted.setdefault(each.partition, set()).add(each)
    found: dict[RecordPosition, int] = {}

    async def ask(leader: Address, led: list[TopicPartition]) -> dict[TopicPartition, None]:
        missing = sorted(each for partition in led for each in wanted[partition])
        missing = await _ask(client, leader, missing, found)
        for pause_s in PAUSES_S:
            if missing:
                await client.network.sleep(pause_s)
                missing = await _ask(client, leader, missing, found)
        return dict.fromkeys(led)  # An age is not worth the wait for another leader.

    if wanted:
        await client.per_leader(wanted, ask)
    return found


async def _ask(
    client: Client,
    leader: Address,
    positions: Collection[RecordPosition],
    found: dict[RecordPosition, int],
) -> list[RecordPosition]:
    """Add the known ages to `found`, and return the positions that the leader is still reading."""
    schema = wire.describe_record_ages

    async def ask(some: list[RecordPosition]) -> list[RecordPosition]:
        asked = [
            schema.RecordPosition(topic=at.topic, partition=at.partition, offset=offset)
            for at, offset in some
        ]
        response = await client.send(leader, schema.DescribeRecordAgesRequest(positions=asked))
        ages = list(zip(some, response.ages, strict=False))
        found.update({at: age.age_ms // 1000 for at, age in ages if age.age_ms >= 0})
        return [at for at, age in ages if age.error_code == ErrorCode.OFFSET_NOT_AVAILABLE]

    parts = dict(enumerate(slices(positions, POSITIONS_MAX)))
    answers = await client.gather({n: ask(some) for n, some in parts.items()}, until_error=True)
    return [at for each in answers.values() if not isinstance(each, ClientError) for at in each]
