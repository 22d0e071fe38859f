"""A live cluster, Kafka or quorate, as the source of a copy. It only reads."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

from partitions import wire
from partitions.client import (
    Address,
    Client,
    ClientError,
    Leader,
    TopicPartition,
    by_topic,
    offsets,
    records,
)
from partitions.copy.batches import chunk_of, fingerprint, whole
from partitions.copy.cluster.registry_topic import RegistryFinder
from partitions.copy.cluster.survey import HIDDEN_GROUPS, group_positions, hidden, survey
from partitions.copy.comparison import is_purge, overtaken_text, purge_text
from partitions.copy.model import (
    Cause,
    Chunk,
    Kind,
    Place,
    Position,
    Survey,
    Topic,
    Wanted,
    offsets_text,
)
from partitions.errors import ErrorCode, KafkaError
from partitions.records import parse_header, split_batches
from raftlog.thresholds import threshold

PARTITION_BYTES = threshold(4 * 1024 * 1024, tiny=(2000,))
"""The size of a chunk, unless one batch is larger."""
WAIT_MS: Final = 250
_FETCH_VERSIONS: Final = range(4, 14)
Fetched = wire.fetch.PartitionData


class ClusterSource:
    """Implements `Source`."""

    def __init__(
        self,
        client: Client,
        *,
        wanted: Callable[[str], bool] = lambda name: True,
        users: bool = False,
    ) -> None:
        """`wanted` chooses topics by name. `users`: export their credentials."""
        self._client = client
        self._wanted = wanted
        self._users = users
        self._topics: dict[str, Topic] = {}
        self._finder = RegistryFinder(client)
        self._sees_all_groups = False

    async def survey(self) -> Survey:
        """See `Source`."""
        found = await survey(
            self._client, self._wanted, with_users=self._users, finder=self._finder
        )
        self._sees_all_groups = HIDDEN_GROUPS not in found.omitted
        self._topics = {topic.id: topic for topic in found.topics}
        return found

    async def hidden(self, names: Collection[str]) -> list[str]:
        """See `Source`."""
        return await hidden(self._client, filter(self._wanted, names))

    async def read(
        self, wanted: Mapping[Place, Wanted], bytes_max: int
    ) -> dict[Place, Chunk | Cause]:
        """See `Source`. One fetch from each leader."""
        places = {TopicPartition(self._topics[p.topic_id].name, p.partition): p for p in wanted}

        async def fetch(
            leader: Address, own: list[TopicPartition]
        ) -> dict[TopicPartition, Fetched | ClientError]:
            asked = {each: (places[each], wanted[places[each]].position.offset) for each in own}
            return await self._fetch(leader, asked, max(1, bytes_max * len(own) // len(places)))

        found: dict[Place, Chunk | Cause] = {}
        for partition, fetched in (await self._client.per_leader(places, fetch)).items():
            want = wanted[places[partition]]
            try:
                if result := await self._result(partition, want, fetched):
                    found[places[partition]] = result
            except (ClientError, KafkaError) as error:
                kind = Kind.UNAVAILABLE if isinstance(error, ClientError) else Kind.DAMAGED
                start = want.position.offset
                text = f"{offsets_text(start, want.end)} cannot be read: {error}"
                found[places[partition]] = Cause(kind, start, want.end, text)
        return found | await self._purges(found)

    async def _purges(self, read: Mapping[Place, Chunk | Cause]) -> dict[Place, Cause]:
        """Find the deletions that no group suffers from. The survey's offsets are too old for that,
        because an application commits just before it purges."""
        overtaken = {
            place: cause
            for place, cause in read.items()
            if isinstance(cause, Cause) and cause.kind is Kind.OVERTAKEN
        }
        if not overtaken or not self._sees_all_groups:
            return {}
        groups, found = await group_positions(self._client), {}
        for place, (_, start, end, _) in overtaken.items():
            partition = TopicPartition(self._topics[place.topic_id].name, place.partition)
            readers = [
                own[partition].offset for own in groups.positions.values() if partition in own
            ]
            if is_purge(readers, end) and not groups.denied:
                found[place] = Cause(Kind.PURGED, start, end, purge_text(start, end))
        return found

    async def _fetch(
        self, leader: Address, asked: Mapping[TopicPartition, tuple[Place, int]], bytes_max: int
    ) -> dict[TopicPartition, Fetched | ClientError]:
        names = {bytes.fromhex(place.topic_id): each.topic for each, (place, _) in asked.items()}
        ids = {name: topic_id for topic_id, name in names.items()}
        topics = [
            wire.fetch.FetchTopic(
                topic=name,
                topic_id=ids[name],
                partitions=[
                    wire.fetch.FetchPartition(
                        partition=number,
                        fetch_offset=asked[TopicPartition(name, number)][1],
                        partition_max_bytes=min(PARTITION_BYTES, bytes_max),
                    )
                    for number in numbers
                ],
            )
            for name, numbers in by_topic(asked).items()
        ]
        request = wire.fetch.FetchRequest(
            max_wait=WAIT_MS, min_bytes=1, max_bytes=bytes_max, isolation_level=1, topics=topics
        )
        response = await self._client.send(leader, request, version=_FETCH_VERSIONS)
        if response.error_code:
            raise ClientError.of(response.error_code, address=leader)
        # A client that is over its quota gets no partitions.
        found: dict[TopicPartition, Fetched | ClientError] = {
            each: Fetched(partition_index=each.partition, records=b"") for each in asked
        }
        for topic in response.responses:
            for part in topic.partitions:
                place = TopicPartition(topic.topic or names[topic.topic_id], part.partition_index)
                code = part.error_code
                found[place] = ClientError.of(code, address=leader) if code else part
        return found

    async def _result(
        self, partition: TopicPartition, wanted: Wanted, fetched: Fetched | ClientError
    ) -> Chunk | Cause | None:
        position = wanted.position
        if isinstance(fetched, ClientError):
            if fetched.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise fetched
            return await self._out_of_range(partition, position.offset)
        data = whole(fetched.records or b"")
        if data and (cause := await self._diverged(partition, position, data)):
            return cause
        if position.offset >= wanted.end:
            is_there = fetched.high_watermark >= position.offset
            empty = Chunk(position.offset, position.offset, b"", position.epoch)
            return empty if is_there else await self._out_of_range(partition, position.offset)
        aborted = [(e.first_offset, e.producer_id) for e in fetched.aborted_transactions or ()]
        chunk = chunk_of(data, position.offset, wanted.end, aborted, position.epoch)
        return chunk if chunk.end > chunk.start else None

    async def _out_of_range(self, partition: TopicPartition, offset: int) -> Cause | None:
        """None if the partition has the offset after all."""
        start = await self._offset(partition, offsets.EARLIEST)
        if offset < start:
            return Cause(Kind.OVERTAKEN, offset, start, overtaken_text(offset, start))
        end = await self._offset(partition, offsets.LATEST)
        return _truncated(end, offset) if offset > end else None

    async def _offset(self, partition: TopicPartition, time: int) -> int:
        found = (await offsets.list_offsets(self._client, {partition: time}))[partition]
        if isinstance(found, ClientError):
            raise found
        return found.offset

    async def _diverged(
        self, partition: TopicPartition, position: Position, data: memoryview
    ) -> Cause | None:
        """Has the source lost copied records, and given their offsets to others (KIP-320)?"""
        if position.last_batch is not None:
            return await self._compared(partition, *position.last_batch, position.offset)
        if position.epoch < 0 or position.epoch == parse_header(data).leader_epoch:
            return None
        schema = wire.offset_for_leader_epoch
        part = schema.OffsetForLeaderPartition(
            partition=partition.partition, leader_epoch=position.epoch
        )
        request = schema.OffsetForLeaderEpochRequest(
            replica_id=-1,
            topics=[schema.OffsetForLeaderTopic(topic=partition.topic, partitions=[part])],
        )
        response = await self._client.request(Leader(*partition), request)
        ends = [each.end_offset for topic in response.topics for each in topic.partitions]
        if ends and 0 <= ends[0] < position.offset:
            return _truncated(ends[0], position.offset)
        if parse_header(data).leader_epoch < position.epoch:
            return _truncated(position.offset - 1, position.offset)
        return None

    async def _compared(
        self, partition: TopicPartition, offset: int, expected: int, end: int
    ) -> Cause | None:
        """Compare the last copied batch with the source's, if that still has it as it was."""
        try:
            fetched = await records.fetch(self._client, partition, offset, max_bytes=1)
        except ClientError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
            return None
        for header, batch in split_batches(whole(fetched.records or b""))[:1]:
            is_cut = header.base_offset < offset and header.base_offset < fetched.log_start_offset
            if not is_cut and fingerprint(batch) != expected:
                return _truncated(offset, end)
        return None


def _truncated(start: int, end: int) -> Cause:
    text = f"the source was truncated: it has lost {offsets_text(start, end)}, which the copy has"
    return Cause(Kind.TRUNCATED, start, end, text)
