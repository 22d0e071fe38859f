"""Reads what a backup has to know beyond the last stable offsets: the commit markers of records
that it has copied, and the offsets that transactions have committed in `__consumer_offsets`."""

from collections import deque
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from partitions.clients.copy.batches import commit_marker
from partitions.clients.copy.cluster.commit_bounds import Ends, latest_offsets
from partitions.clients.copy.model import (
    CommitMarker,
    CopiedOffset,
    LoggedCommit,
    LoggedCommits,
    TransactionPart,
)
from partitions.clients.kafka import (
    Client,
    ClientError,
    TopicPartition,
    offsets,
    results,
    transactions,
)
from partitions.clients.kafka.read_ends import MARKERS_S, SCAN_BYTES
from partitions.clients.kafka.records import fetch_all
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, iter_records, split_batches, whole
from partitions.protocol.wire import MalformedFrame, offset_records, record_keys
from partitions.protocol.wire.frames import decode_data

COMMITS_MAX: Final = 200_000
"""A backup cycle keeps this many commits of single offsets, the latest ones."""
_OFFSET_KEYS: Final = b"\0\0", b"\0\1"
_PAUSE_S: Final = 0.05
_EMPTY_FETCHES_MAX: Final = 20
Visit = Callable[[TopicPartition, BatchHeader, memoryview], object]
OnBytes = Callable[[int], Awaitable[None]]
"""A function of this type gets the size of each fetch. It may wait, or raise to end the read."""


async def _scan(
    client: Client,
    positions: Ends,
    visit: Visit,
    on_bytes: OnBytes,
    is_wanted: Callable[[TopicPartition], object] = lambda partition: True,
) -> bool:
    """Visit the batches from `positions`, which advance, up to the present high watermarks. Return
    whether each partition was read that far, or until it was no longer wanted."""
    stops, empty_fetches = await latest_offsets(client, filter(is_wanted, positions)), 0
    while asked := {p: positions[p] for p in stops if positions[p] < stops[p] and is_wanted(p)}:
        size = 0
        for at, part in (await fetch_all(client, asked, SCAN_BYTES, committed=False)).items():
            if isinstance(part, ClientError):
                del stops[at]
                continue
            size += len(part.records or b"")
            for header, batch in split_batches(whole(part.records or b"")):
                if header.next_offset > positions[at]:
                    visit(at, header, batch)
                    positions[at] = header.next_offset
        await on_bytes(size)
        if all(positions[at] == before for at, before in asked.items()):
            empty_fetches += 1  # A client that is over its quota gets nothing.
            if empty_fetches == _EMPTY_FETCHES_MAX:
                return False
            await client.network.sleep(_PAUSE_S)
    return all(at in stops for at in positions if is_wanted(at))


async def next_markers(
    client: Client,
    starts: Ends,
    producers: Mapping[TopicPartition, Collection[int]],
    on_bytes: OnBytes,
) -> dict[TopicPartition, dict[int, CommitMarker]]:
    """Return the first marker from `starts` on of each of these producers, by its id. One is left
    out if it cannot be read."""
    waiting = {at: set(producers[at]) for at in starts}
    found: dict[TopicPartition, dict[int, CommitMarker]] = {at: {} for at in starts}

    def visit(at: TopicPartition, header: BatchHeader, batch: memoryview) -> None:
        if header.control and header.producer_id in waiting[at]:
            waiting[at].remove(header.producer_id)
            if marker := commit_marker(header, batch):
                found[at][header.producer_id] = marker

    with suppress(ClientError, KafkaError):
        await _scan(client, dict(starts), visit, on_bytes, waiting.get)
    return found


async def starts_at(client: Client, time_ms: int, stable: Ends) -> Ends | None:
    """Return the partitions' offsets at this time, at most `stable`, or None if one is unknown."""
    with suppress(ClientError):
        found = results(await offsets.list_offsets(client, dict.fromkeys(stable, time_ms)))
        return {
            at: min(found[at].offset, end) if found[at].offset >= 0 else end
            for at, end in stable.items()
        }
    return None


async def read_commits(
    client: Client, starts: Ends, watermarks: Ends, topic_ids: Mapping[str, str], on_bytes: OnBytes
) -> LoggedCommits | None:
    """Read `__consumer_offsets` from `starts`, until each transaction below `watermarks` has its
    marker or is known to be undecided. Return None if that fails.

    `topic_ids` has the ids of the wanted topics by name.
    """
    with suppress(ClientError, KafkaError, MalformedFrame):
        earliest = await offsets.list_offsets(client, dict.fromkeys(starts, offsets.EARLIEST))
        log = _OffsetsLog(topic_ids, dict(starts))
        for at, start in earliest.items():
            if isinstance(start, ClientError):
                return None
            log.skip_to(at, start.offset)
        if not await _scan(client, log.positions, log.take, on_bytes):
            return None
        until_s = client.network.now_s() + MARKERS_S
        while producers := log.undecided_below(watermarks):
            states = await transactions.states_of(client, producers)
            # A state may be that of the producer's next transaction. Then the marker is written.
            if not await _scan(client, log.positions, log.take, on_bytes, log.is_open_in):
                return None
            left = log.undecided_below(watermarks)
            if all(states.get(each) not in (None, transactions.COMMITTING) for each in left):
                break
            if client.network.now_s() >= until_s:
                return None
            await client.network.sleep(_PAUSE_S)
        return log.commits()
    return None


@dataclass
class _Batch:
    """A batch of `__consumer_offsets`, whose marker may still be to come."""

    partition: int
    part: TransactionPart
    gaps: int
    """How many gaps its partition had before it."""


@dataclass
class _OffsetsLog:
    """Collects the offsets that transactions commit, and later changes of the same offsets."""

    topic_ids: Mapping[str, str]
    positions: Ends
    _gaps: dict[TopicPartition, int] = field(default_factory=dict)
    _open: dict[TopicPartition, dict[int, list[_Batch]]] = field(default_factory=dict)
    _keys: dict[bytes, record_keys.OffsetKey] = field(default_factory=dict)
    """The keys that a transaction has written, without their type."""
    _groups: dict[TopicPartition, set[bytes]] = field(default_factory=dict)
    """The groups of those keys that are in wanted topics, encoded like the start of a key."""
    _records: deque[tuple[_Batch, bytes, bytes | None]] = field(
        default_factory=lambda: deque(maxlen=COMMITS_MAX)
    )

    def skip_to(self, at: TopicPartition, offset: int) -> None:
        if offset > self.positions[at]:
            self._gaps[at] = self._gaps.get(at, 0) + 1
            self.positions[at] = offset

    def is_open_in(self, at: TopicPartition) -> bool:
        return bool(self._open.get(at))

    def undecided_below(self, ends: Ends) -> set[int]:
        return {
            producer
            for at, by_producer in self._open.items()
            for producer, batches in by_producer.items()
            if batches[0].part.start < ends[at]
        }

    def take(self, at: TopicPartition, header: BatchHeader, data: memoryview) -> None:
        is_compacted = header.records_count < header.span
        self.skip_to(at, header.next_offset if is_compacted else header.base_offset)
        producer, offset, time_ms = header.producer_id, header.base_offset, header.max_timestamp
        if header.control:
            marker = commit_marker(header, data)
            for batch in self._open.get(at, {}).pop(producer, ()):
                batch.part = replace(batch.part, marker=marker)
            return
        if not header.records_count or not (
            header.transactional or self._may_change(at, header, data)
        ):
            return
        part = TransactionPart(producer, header.producer_epoch, offset, header.next_offset, time_ms)
        batch = _Batch(at.partition, part, self._gaps.get(at, 0))
        if header.transactional:
            self._open.setdefault(at, {}).setdefault(producer, []).append(batch)
        else:
            batch.part = replace(part, producer=-1, marker=CommitMarker(offset, -1, 0, time_ms))
        for record in iter_records(data, errors="replace"):
            if record.key and record.key.startswith(_OFFSET_KEYS):
                key = record.key[2:]
                if header.transactional and key not in self._keys:
                    self._keys[key] = decode_data(record_keys.OffsetKey, 0, record.key)
                if key in self._keys and self._keys[key].topic in self.topic_ids:
                    self._records.append((batch, key, record.value))
                    self._groups.setdefault(at, set()).add(key[: 2 + int.from_bytes(key[:2])])

    def _may_change(self, at: TopicPartition, header: BatchHeader, data: memoryview) -> bool:
        """Tell without decoding whether a batch may change an offset of a transaction."""
        groups = self._groups.get(at)
        if not groups or header.codec:
            return bool(groups)
        return any(map(bytes(data).__contains__, groups))

    def commits(self) -> LoggedCommits:
        is_truncated = len(self._records) == self._records.maxlen
        found, gaps = [], dict[bytes, int]()
        for batch, key, value in self._records:
            if batch.part.marker and (offset := self._offset(self._keys[key], value)):
                follows_gap = batch.gaps > gaps.get(key, -1 if is_truncated else 0)
                gaps[key] = batch.gaps
                group = self._keys[key].group
                found.append(LoggedCommit(batch.partition, batch.part, group, offset, follows_gap))
        return LoggedCommits(found, is_truncated)

    def _offset(self, key: record_keys.OffsetKey, data: bytes | None) -> CopiedOffset | None:
        """Decode a record, or return None if it is of an earlier topic with the same name."""
        topic_id = self.topic_ids[key.topic]
        if data is None:
            return CopiedOffset(topic_id, key.partition, -1)
        layout, version = offset_records.OffsetValue, int.from_bytes(data[:2])
        if version > layout.SCHEMA.last:
            raise MalformedFrame(f"a committed offset has the unknown version {version}")
        value = decode_data(layout, version, data)
        if value.topic_id and any(value.topic_id) and value.topic_id.hex() != topic_id:
            return None
        return CopiedOffset(topic_id, key.partition, value.offset, value.metadata)
