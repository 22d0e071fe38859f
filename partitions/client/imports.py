"""Fills topics with the batches of another log, and preserves their offsets.

A topic that is created with the setting SOURCE accepts `append` and refuses producers, until
`open_topics` is called. Retention deletes nothing from it meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from partitions import wire
from partitions.client import configs
from partitions.client.client import Client
from partitions.client.configs import ConfigOwnerType
from partitions.client.errors import ClientError
from partitions.client.routing import ANY, Destination, TopicPartition
from partitions.errors import ErrorCode, KafkaError
from partitions.records import parse_header
from partitions.records.imported import BATCHES_MAX, rest_of_batch
from raftlog.addresses import Address
from raftlog.types import Buffer

SOURCE: Final = "import.source"
"""This setting marks a topic as being imported. Its value is any text that names the source."""
_TOPICS_AT_ONCE: Final = 500


class ImportPiece(NamedTuple):
    """Holds all the batches that the source partition has at the offsets `offset` to `end` - 1."""

    offset: int
    """The piece starts here, which must not be beyond the target partition's end offset."""
    batches: Buffer
    """The batches are in order and have their original offsets, without transaction markers or
    aborted batches. Records below `offset` are skipped."""
    end: int
    log_start: int = 0
    """The target deletes its records below this offset, but not beyond the piece's end."""
    topic_id: bytes = bytes(16)
    """This is the target topic's id, so that no other topic of that name is filled. Zero matches
    any."""


class Filled(NamedTuple):
    """Holds a partition's log start offset and committed end offset after an import."""

    log_start: int
    end: int


async def require(client: Client) -> None:
    """Raise ClientError unless this cluster supports imports and this user may make them."""
    await client.request(ANY, wire.import_batches.ImportBatchesRequest(), idempotent=True)


async def append(
    client: Client, pieces: Mapping[TopicPartition, ImportPiece]
) -> dict[TopicPartition, Filled | ClientError]:
    """Append to each partition what it lacks of its piece, and wait for the commit. Repeating is
    safe."""
    left: dict[TopicPartition, ImportPiece] = {}
    found: dict[TopicPartition, Filled | ClientError] = {}

    def go_on(partition: TopicPartition, piece: ImportPiece, offset: int) -> None:
        try:
            left[partition] = _rest(piece, offset)
        except KafkaError as error:
            found[partition] = ClientError.of(error.code, error.message)

    async def send(
        address: Address, own: list[TopicPartition]
    ) -> dict[TopicPartition, Filled | ClientError]:
        return await _send(
            client, address, {partition: _first_part(left[partition]) for partition in own}
        )

    for partition, piece in pieces.items():
        go_on(partition, piece, piece.offset)
    while left:
        answers = await client.per_leader(left, send)
        is_stuck = all(found.get(partition) == answer for partition, answer in answers.items())
        found |= answers
        for partition, answer in answers.items():
            piece = left.pop(partition)
            if isinstance(answer, ClientError):
                continue
            if answer.end >= piece.end and answer.log_start >= min(piece.log_start, piece.end):
                continue
            if is_stuck:
                text = f"the import makes no progress: the log still ends at offset {answer.end}"
                found[partition] = ClientError.of(ErrorCode.UNKNOWN_SERVER_ERROR, text)
            else:
                go_on(partition, piece, min(answer.end, piece.end))
    return found


def _first_part(piece: ImportPiece) -> ImportPiece:
    """Cut a piece down to the number of batches that a broker takes from one request."""
    data, position = memoryview(piece.batches), 0
    try:
        for _ in range(BATCHES_MAX):
            header = parse_header(data, position)
            position += max(1, header.size)
    except KafkaError:  # that is all, or the broker will name the damage
        return piece
    if position >= len(data):
        return piece
    return piece._replace(batches=data[:position], end=min(header.next_offset, piece.end))


def _rest(piece: ImportPiece, offset: int) -> ImportPiece:
    """Return the part of a piece that a log ending at `offset` lacks. Bad batches raise
    KafkaError."""
    data: Buffer = memoryview(piece.batches)
    while data and (header := parse_header(data)).base_offset < offset:
        first, data = data[: header.size], data[max(1, header.size) :]
        if header.next_offset > offset:
            data = rest_of_batch(first, offset) + data
    return piece._replace(offset=max(piece.offset, offset), batches=data)


async def _send(
    client: Client, address: Address, pieces: Mapping[TopicPartition, ImportPiece]
) -> dict[TopicPartition, Filled | ClientError]:
    schema = wire.import_batches
    parts: dict[tuple[str, bytes], list[wire.import_batches.ImportPartition]] = {}
    for topic_partition, piece in pieces.items():
        parts.setdefault((topic_partition.topic, piece.topic_id), []).append(
            schema.ImportPartition(
                partition=topic_partition.partition,
                offset=piece.offset,
                end=piece.end,
                log_start=piece.log_start,
                records=piece.batches,
            )
        )
    topics = [
        schema.ImportTopic(name=name, topic_id=topic_id, partitions=own)
        for (name, topic_id), own in parts.items()
    ]
    request = schema.ImportBatchesRequest(timeout=client.broker_timeout_ms, topics=topics)
    response = await client.send(address, request)
    if response.error_code:
        raise ClientError.of(response.error_code, response.error_message, address)
    found: dict[TopicPartition, Filled | ClientError] = {}
    for asked, topic in zip(topics, response.topics, strict=False):
        for part in asked.partitions if topic.error_code else ():
            error = ClientError.of(topic.error_code, topic.error_message, address)
            found[TopicPartition(asked.name, part.partition)] = error
        for each in topic.partitions:
            found[TopicPartition(asked.name, each.partition)] = (
                ClientError.of(each.error_code, each.error_message, address)
                if each.error_code
                else Filled(each.log_start, each.end)
            )
    return found


async def sources(client: Client, names: Iterable[str], to: Destination = ANY) -> dict[str, str]:
    """Return the `import.source` of those of the named topics that are being imported."""
    wanted, found = list(names), {}
    for at in range(0, len(wanted), _TOPICS_AT_ONCE):
        some, gone = wanted[at : at + _TOPICS_AT_ONCE], [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        said = await configs.describe(client, ConfigOwnerType.TOPIC, some, [SOURCE], to, gone)
        for name, own in said.items():
            if SOURCE in own and (source := own[SOURCE].value):
                found[name] = source
    return found


async def open_topics(client: Client, names: Iterable[str]) -> None:
    """End the import of topics for good, and wait until all running brokers accept producers.

    The wait matters because a producer would not retry a refusal.
    """
    wanted = list(names)
    for at in range(0, len(wanted), _TOPICS_AT_ONCE):
        changes = {name: {SOURCE: None} for name in wanted[at : at + _TOPICS_AT_ONCE]}
        await configs.alter(client, ConfigOwnerType.TOPIC, changes)
    network = client.network
    give_up_s = network.now_s() + client.timeout_s
    behind = await client.brokers()
    while behind:
        told = await client.gather({n: sources(client, wanted, at) for n, at in behind.items()})
        running = await client.brokers()
        behind = {node: running[node] for node in behind if node in running and told[node]}
        if behind and network.now_s() >= give_up_s:
            text = f"the import has ended, but broker {min(behind)} may still refuse producers"
            raise ClientError.of(ErrorCode.REQUEST_TIMED_OUT, text)
        if behind:
            await network.sleep(client.retry.backoff_s)
