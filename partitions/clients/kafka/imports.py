"""Copies record batches from another log into topics of this cluster, and preserves their offsets.

A topic that is created with the setting `import.source` is in import mode: it accepts batches from
`append` and refuses producers, until `open_topics` is called. Retention deletes nothing from it
meanwhile.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from partitions.clients.kafka import configs
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import ANY, Destination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import parse_header
from partitions.protocol.records.imported import BATCHES_MAX, rest_of_batch
from raftlog.addresses import Address
from raftlog.types import Buffer

SOURCE: Final = "import.source"
"""The setting that marks a topic as being imported. Its value is any text that names the source."""
_TOPICS_AT_ONCE: Final = 500


class ImportPiece(NamedTuple):
    """Holds a range of a source partition to copy into a target partition with its offsets
    preserved: all batches at the offsets `offset` to `end` - 1."""

    offset: int
    """The start of the range to import; at most the target partition's end offset."""
    batches: Buffer
    """In order, and with their original offsets. Transaction markers and aborted batches must be
    left out. Records below `offset` are skipped."""
    end: int
    log_start: int = 0
    """The import advances the target partition's log start offset to this, or to `end` if that is
    lower, which deletes the records before it."""
    topic_id: bytes = bytes(16)
    """Keeps a recreated topic of the same name from being written by mistake. All zeros match any
    topic."""


class Filled(NamedTuple):
    """Holds a partition's log start offset and committed end offset, after batches from another log
    were appended to it with their original offsets."""

    log_start: int
    end: int


async def require(client: Client) -> None:
    """Raise ClientError unless the cluster supports importing batches with their original offsets
    (the ImportBatches request), and the user is permitted to do so."""
    await client.request(ANY, wire.import_batches.ImportBatchesRequest(), idempotent=True)


async def append(
    client: Client, pieces: Mapping[TopicPartition, ImportPiece]
) -> dict[TopicPartition, Filled | ClientError]:
    """Append batches from another log to each partition with their original offsets, and wait until
    they are committed.

    Records that a partition already has are skipped, so the call is safe to repeat.
    """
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
    """Shorten a range of batches to import, so that it has no more batches than a broker accepts
    for a partition in one request."""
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
    """Return a range of batches to import without its records below `offset`, which the target log
    already has. Invalid batches raise KafkaError."""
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
        if topic.error_code:
            for part in asked.partitions:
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
    """Find which of the named topics are being filled from another log, and return the setting
    `import.source` of each, which names that source."""
    wanted, found = list(names), {}
    for at in range(0, len(wanted), _TOPICS_AT_ONCE):
        some, gone = wanted[at : at + _TOPICS_AT_ONCE], [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        said = await configs.describe(client, ConfigOwnerType.TOPIC, some, [SOURCE], to, gone)
        for name, own in said.items():
            if SOURCE in own and (source := own[SOURCE].value):
                found[name] = source
    return found


async def open_topics(client: Client, names: Iterable[str]) -> None:
    """Permanently end the import mode of topics that were filled from another log, so that ordinary
    producers may write to them.

    This waits until all running brokers know of the change, because a producer that one of them
    refused would not retry.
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
