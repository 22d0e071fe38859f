"""Warns if `quorate produce` would send a compacted topic's keys to other partitions than theirs.

Compaction works within a partition, so a value or tombstone in another one replaces nothing. The
check only advises: if it fails, the records are sent without it.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, TypeVar

from cli.records.parsing import Outgoing
from cli.records.partitioners import PlacedKey, fnv1a, misplaced, murmur2
from cli.terminal.output import note
from metadata.cluster.acls import AclOperation
from partitions.client import (
    NO_RETRY,
    Client,
    ClientError,
    TopicPartition,
    authorized,
    configs,
    offsets,
    records,
)
from partitions.errors import KafkaError
from partitions.records import HEADER_BYTES, crc_matches, iter_records, parse_header
from partitions.tools.admin import connecting
from partitions.tools.errors import Failed, TimedOut, Unreachable
from partitions.tools.target import Target, step_s

T = TypeVar("T")
SAMPLE_S: Final = 1.0
"""The longest wait for each response while keys are sampled, at the default `--timeout`."""
PARTITIONS_MAX: Final = 8
OFFSETS_PER_PARTITION: Final = 200
KEYS_PER_PARTITION: Final = 16
KEY_BYTES_MAX: Final = 2048
_BATCH_BYTES_MAX: Final = 16 << 20
_POLICY: Final = "cleanup.policy"
_TIERED: Final = "remote.storage.enable"
_OTHER_PARTITIONERS: Final = {"murmur2_random": murmur2, "fnv1a_random": fnv1a}


@dataclass
class KeySample:
    """Some keys of a compacted topic."""

    topic: str
    partition_count: int = 0
    keys: list[PlacedKey] = field(default_factory=list)
    errors: list[ClientError] = field(default_factory=list)
    """The errors of the partitions that could not be read."""

    async def collect(self, client: Client) -> None:
        """Read recent keys of a few partitions, unless the topic is not compacted."""
        topic = self.topic
        permissions = await authorized.on_topics(client, [topic])
        may_read = permissions.allows(topic, AclOperation.DESCRIBE_CONFIGS, AclOperation.READ)
        if not may_read or not await is_compacted(client, topic):
            return
        self.partition_count = len(permissions.described[topic].partitions)
        partitions = [TopicPartition(topic, number) for number in range(self.partition_count)]
        ends = await self._offsets(client, partitions, offsets.LATEST)
        starts = await self._offsets(client, list(ends), offsets.EARLIEST)
        filled = [each for each, start in starts.items() if start < ends[each]]
        read = await client.gather(
            {
                each: self._read(
                    client, each, max(starts[each], ends[each] - OFFSETS_PER_PARTITION)
                )
                for each in filled[:PARTITIONS_MAX]
            }
        )
        self.errors += [each for each in read.values() if isinstance(each, ClientError)]

    async def _offsets(
        self, client: Client, partitions: list[TopicPartition], when: int
    ) -> dict[TopicPartition, int]:
        found = await offsets.list_offsets(client, dict.fromkeys(partitions, when))
        self.errors += [each for each in found.values() if isinstance(each, ClientError)]
        return {each: one.offset for each, one in found.items() if isinstance(one, offsets.Offset)}

    async def _read(self, client: Client, partition: TopicPartition, offset: int) -> None:
        fetched = await records.fetch(client, partition, offset)
        keys = dict.fromkeys(_keys_in(memoryview(fetched.records or b"")))
        self.keys.extend([(key, partition.partition) for key in list(keys)[-KEYS_PER_PARTITION:]])

    def warning(self) -> str | None:
        """Return what to tell the user, or None if librdkafka's default partitioner fits."""
        keys = set(self.keys)
        missed = misplaced(zlib.crc32, keys, self.partition_count)
        if not missed:
            return None
        misses = {
            name: misplaced(key_hash, keys, self.partition_count)
            for name, key_hash in _OTHER_PARTITIONERS.items()
        }
        best = min(misses, key=lambda name: len(misses[name]))
        by_hand = "find a key's partition with `quorate consume`, and give it with --partition"
        if not misses[best]:
            advice = f"Add -X partitioner={best}, which fits all of them"
        elif misses[best].isdisjoint(missed) or 2 * len(misses[best]) < len(missed):
            fitting = len(keys) - len(misses[best])
            advice = (
                f"-X partitioner={best} fits {fitting} of the {len(keys)}; to be sure, {by_hand}"
            )
        else:
            advice = f"No known partitioner fits, as after partitions were added: {by_hand}"
        return (
            f"{len(missed)} of {len(keys)} sampled keys of the compacted topic {self.topic} are in "
            "other partitions than this command's partitioner chooses, so new values and "
            f"tombstones would not replace them. {advice}"
        )


def warn_of_partitioner(
    lines: Iterator[Outgoing], topic: str, target: Target
) -> Iterator[Outgoing]:
    """Pass the records on, and check the topic before the default partitioner places a key."""
    if not any(name in ("partitioner", "topic.partitioner") for name, _ in target.client_settings):
        for record in lines:
            is_hashed = record.key is not None and record.partition < 0
            if is_hashed and (warning := _sample(topic, target).warning()):
                note(f"quorate: warning: {warning}")
            yield record
            if is_hashed:
                break
    yield from lines


def _sample(topic: str, target: Target) -> KeySample:
    """Return the keys that can be read: none, if the user may not read."""
    sample, check = KeySample(topic), f"whether the partitioner fits the keys of {topic}"
    ask_briefly(target, sample.collect, SAMPLE_S, check)
    for error in sample.errors:
        if _note_if_unanswered(connecting.failure(error), f"in all partitions {check}"):
            break
    return sample


def ask_briefly(
    target: Target, question: Callable[[Client], Coroutine[Any, Any, T]], limit_s: float, check: str
) -> T | None:
    """Return the result of `question`, or None if it fails. Each response may take `limit_s`.

    If a broker does not respond, the user is told that `check`, such as "whether ...", is skipped.
    """
    try:
        with connecting.connected(target) as client:
            client.retry = NO_RETRY
            client.timeout_s = step_s(limit_s, target.timeout_s)
            connecting.complete(connecting.greet(client))
            return connecting.complete(question(client))
    except Failed as error:
        _note_if_unanswered(error, check)
        return None


def _note_if_unanswered(error: Failed, check: str) -> bool:
    is_unanswered = isinstance(error, TimedOut | Unreachable)
    if is_unanswered:
        note(f"quorate: warning: could not check {check}: {error.message}")
    return is_unanswered


async def is_compacted(client: Client, topic: str) -> bool:
    """Return whether the topic is compacted. A tiered one never is, even if it shows the brokers'
    default of `compact`."""
    kind = configs.ConfigOwnerType.TOPIC
    found = await configs.describe(client, kind, [topic], [_POLICY, _TIERED])
    settings = {name: each.value or "" for name, each in found.get(topic, {}).items()}
    return "compact" in settings.get(_POLICY, "") and settings.get(_TIERED) != "true"


def _keys_in(batches: memoryview) -> Iterator[bytes]:
    """Yield some keys of each batch. Tombstones are left out: they may have missed their keys."""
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
            for record in islice(found, OFFSETS_PER_PARTITION):
                if record.key and record.value is not None and len(record.key) <= KEY_BYTES_MAX:
                    yield bytes(record.key)
