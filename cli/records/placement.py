"""Makes `quorate produce` follow the partitioner that a topic's records show.

Order only holds within a partition. So does compaction: a value or tombstone in another one
replaces nothing. Only a compacted topic is therefore refused if its partitioner is unknown.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final

from cli.records.parsing import RecordFields
from cli.records.partitioners import DEFAULT, PARTITIONERS, PlacedKey, best_fit, prevailing
from cli.terminal.output import note
from metadata.cluster.acls import AclOperation
from metadata.input.text import hint
from partitions.clients.kafka import (
    NO_RETRY,
    Client,
    ClientError,
    TopicPartition,
    authorized,
    offsets,
)
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.subjects import follow
from partitions.clients.tools.admin.topics import is_compacted
from partitions.clients.tools.errors import Denied, Failed
from partitions.clients.tools.target import Target, step_s
from partitions.protocol.errors import KafkaError

SAMPLE_S: Final = 1.0
"""At the default `--timeout`, a partition that takes longer to respond is left out of the sample,
if the others have keys."""
PARTITIONS_MAX: Final = 8
BRIEF_PARTITIONS_MAX: Final = 4
BRIEF_BYTES: Final = 32 << 10
"""Unless a topic is compacted, its sample is one small read at the end of a few partitions."""
OFFSETS_PER_READ: Final = 200
KEYS_PER_END: Final = 8
KEY_BYTES_PER_READ: Final = 32 << 10
_BATCH_BYTES_MAX: Final = 16 << 20
_NAME_ONE: Final = (
    "give the key's partition with --partition, or name the partitioner: -X partitioner="
    "consistent_random for librdkafka's, murmur2_random for Java's, or fnv1a_random for Sarama's"
)


def placed(
    lines: Iterator[RecordFields], topic: str, count: int, target: Target
) -> Iterator[RecordFields]:
    """Pass on the records for `topic`, which has `count` partitions. Give those with a key its
    partition, unless the user has chosen or librdkafka's default partitioner is right.

    Raises Failed before the first such record if a compacted topic's partitioner is unknown.
    """
    if any(name in ("partitioner", "topic.partitioner") for name, _ in target.client_settings):
        return lines
    return chain.from_iterable(_placed_runs(lines, topic, count, target))


def _placed_runs(
    lines: Iterator[RecordFields], topic: str, count: int, target: Target
) -> Iterator[Iterable[RecordFields]]:
    """Yield the records in runs, so that those which need no change pass no code of Python."""
    for first in lines:
        key, _, _, _, partition = first
        if key is not None and partition < 0:
            break
        yield (first,)
    else:
        return
    name, rest = connecting.run(target, _partitioner, topic, count), chain([first], lines)
    yield rest if name == DEFAULT else _hashed(rest, name, count)


def _hashed(lines: Iterable[RecordFields], name: str, count: int) -> Iterator[RecordFields]:
    import confluent_kafka

    def in_python(key: bytes, count: int) -> int:
        return PARTITIONERS[name](key) % count

    # librdkafka's function is many times faster, but older releases of its wrapper lack it.
    place: Callable[[bytes, int], int] = getattr(confluent_kafka, name, in_python)
    for key, value, headers, timestamp_ms, given in lines:
        partition = given if key is None or given >= 0 else place(key, count)
        yield key, value, headers, timestamp_ms, partition


async def _partitioner(client: Client, first_topic: str, count: int) -> str:
    """Return the name of the partitioner to use. A delay topic takes that of its target."""
    topic, may_ask = await follow(client, first_topic)
    if may_ask and not await is_compacted(client, topic):
        return await _of_ordinary_topic(client, topic, first_topic)
    total, may_read = await _size_and_permission(client, topic, first_topic)
    if total < 2 or not (may_ask or may_read):
        return DEFAULT
    if may_ask and topic != first_topic and total != count:
        raise Failed(
            f"the delay topic {first_topic} has fewer partitions than the compacted topic {topic}, "
            "so keys would miss their records",
            f"run {hint('quorate topic add-partitions', topic, options=f'--total {total}')}",
        )
    sample = await _sample(client, KeySample(topic, total, may_read))
    fit = best_fit(sample.keys, total)
    if not may_ask:  # The topic may be compacted, but an ordinary one must not be refused.
        return prevailing(sample.keys, total) if fit.missed else fit.name
    if sample.errors and not sample.keys:
        cause = connecting.failure(sample.errors[0], f"reading the keys of {topic}")
        raise type(cause)(cause.reason, _NAME_ONE)
    if sample.has_records and not may_read:
        text = f"to find the partitioner of the compacted topic {topic} takes the permission READ"
        raise Denied(text, _NAME_ONE)
    if fit.missed:
        raise Failed(
            f"no known partitioner has placed all keys of the compacted topic {topic}, as after "
            f"partitions were added: the nearest, {fit.name}, misses {fit.missed} of "
            f"{len(sample.keys)} sampled keys, whose values would not be replaced or deleted",
            _NAME_ONE,
        )
    return fit.name


async def _of_ordinary_topic(client: Client, topic: str, first_topic: str) -> str:
    """Return the partitioner of the newest keys. Nothing that fails here stops the command."""
    client.retry, client.timeout_s = NO_RETRY, step_s(SAMPLE_S, client.timeout_s)
    try:
        total, may_read = await _size_and_permission(client, topic, first_topic)
    except ClientError as error:
        _warn(topic, error)
        return DEFAULT
    sample = KeySample(topic, total, may_read, is_brief=True)
    if total > 1 and may_read:
        await sample.collect(client)
    if sample.errors and not sample.keys:
        _warn(topic, sample.errors[0])
    return prevailing(sample.keys, total)


def _warn(topic: str, error: ClientError) -> None:
    cause = f"could not check the partitioner of {topic}: {connecting.told(error)}"
    note(f"quorate: warning: {cause}; keys are hashed as in librdkafka")


async def _size_and_permission(client: Client, topic: str, first_topic: str) -> tuple[int, bool]:
    """Return the topic's number of partitions, or 0 if it is hidden, and whether it may be read."""
    # A hidden target is not asked for by name, which brokers would log as a denial.
    permissions = await authorized.on_topics(client, [topic] if topic == first_topic else None)
    total = len(permissions.described[topic].partitions) if permissions.allows(topic) else 0
    return total, permissions.allows(topic, AclOperation.READ)


async def _sample(client: Client, sample: KeySample) -> KeySample:
    """Fill `sample`. Wait for unavailable partitions only if no other has a key."""
    patience = client.retry, client.timeout_s
    client.retry, client.timeout_s = NO_RETRY, step_s(SAMPLE_S, client.timeout_s)
    await sample.collect(client)
    client.retry, client.timeout_s = patience
    if sample.errors and not sample.keys:
        sample.errors.clear()
        await sample.collect(client)
    return sample


@dataclass
class KeySample:
    """Some keys of a topic."""

    topic: str
    partition_count: int
    may_read: bool
    is_brief: bool = False
    has_records: bool = False
    keys: set[PlacedKey] = field(default_factory=set)
    errors: list[ClientError] = field(default_factory=list)
    """The errors of the partitions that could not be read."""

    async def collect(self, client: Client) -> None:
        """Read the newest keys of a few partitions. Unless the sample is brief, read the oldest
        too, which show whether partitions have been added since."""
        partitions = [TopicPartition(self.topic, number) for number in range(self.partition_count)]
        ends = await self._offsets(client, partitions, offsets.LATEST)
        starts = await self._offsets(client, list(ends), offsets.EARLIEST)
        filled = [each for each, start in starts.items() if start < ends[each]]
        self.has_records = bool(filled)
        if not self.may_read:
            return
        chosen = filled[: BRIEF_PARTITIONS_MAX if self.is_brief else PARTITIONS_MAX]
        positions = [(each, max(starts[each], ends[each] - OFFSETS_PER_READ)) for each in chosen]
        if not self.is_brief:
            positions += [(each, starts[each]) for each in chosen]
        read = await client.gather({at: self._read(client, *at) for at in dict.fromkeys(positions)})
        self.errors += [each for each in read.values() if isinstance(each, ClientError)]

    async def _offsets(
        self, client: Client, partitions: list[TopicPartition], when: int
    ) -> dict[TopicPartition, int]:
        found = await offsets.list_offsets(client, dict.fromkeys(partitions, when))
        self.errors += [each for each in found.values() if isinstance(each, ClientError)]
        return {each: one.offset for each, one in found.items() if isinstance(one, offsets.Offset)}

    async def _read(self, client: Client, partition: TopicPartition, offset: int) -> None:
        from partitions.clients.kafka import (
            records,  # It slows the start, and only keys need a sample.
        )

        max_bytes = BRIEF_BYTES if self.is_brief else records.FETCH_BYTES
        fetched = await records.fetch(client, partition, offset, max_bytes=max_bytes)
        found = islice(_keys_in(memoryview(fetched.records or b"")), 2 * OFFSETS_PER_READ)
        keys = list(dict.fromkeys(found))
        size = 0
        for key in keys[-KEYS_PER_END:] + keys[:KEYS_PER_END]:
            if size < KEY_BYTES_PER_READ:
                self.keys.add((key, partition.partition))
                size += len(key)


def _keys_in(batches: memoryview) -> Iterator[bytes]:
    """Yield some keys of each batch. Tombstones are left out: they may have missed their keys."""
    from partitions.protocol.records import HEADER_BYTES, crc_matches, iter_records, parse_header

    with suppress(KafkaError):
        while len(batches) >= HEADER_BYTES:
            header = parse_header(batches)
            if not HEADER_BYTES <= header.size <= len(batches):  # Kafka may cut the last batch.
                return
            batch = batches[: header.size]
            batches = batches[header.size :]
            if header.control or not crc_matches(batch, header):
                continue
            found = iter_records(batch, max_bytes=_BATCH_BYTES_MAX, errors="replace")
            for record in islice(found, OFFSETS_PER_READ):
                if record.key and record.value is not None:
                    yield bytes(record.key)
