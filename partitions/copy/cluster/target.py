"""A cluster of quorate as the target of a copy.

A topic is created as one that is being filled, with a mark that names its source. Only a topic with
this mark is ever written to, so nothing is overwritten, and a copy goes on where it has ended.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from msgspec.structs import replace

from metadata.settings import ConfigSource, topic_definition
from partitions import wire
from partitions.client import (
    CONTROLLER,
    Client,
    ClientError,
    TopicPartition,
    configs,
    imports,
    offsets,
    records,
    results,
    topics,
)
from partitions.client.configs import ResourceType
from partitions.copy.batches import fingerprint
from partitions.copy.cluster import marks, settings, survey
from partitions.copy.cluster.marks import CopyMark, RestoreScope
from partitions.copy.cluster.state import Offsets, StateWriter
from partitions.copy.model import (
    SCHEMAS,
    Cause,
    Chunk,
    Fault,
    Group,
    Kind,
    Place,
    Position,
    Survey,
    Topic,
    offsets_text,
    pages,
)
from partitions.errors import ErrorCode
from partitions.internal_topics import INTERNAL_TOPICS
from partitions.records import split_batches
from raftlog.thresholds import threshold

CALL_BYTES = threshold(8 * 1024 * 1024, tiny=(2000,))
_TOO_NEW: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)


class ClusterTarget:
    """Implements `Target`."""

    keeps_generations = False

    def __init__(
        self,
        client: Client,
        *,
        follows: bool = False,
        replication_factor: int | None = None,
        acting: Collection[str] = (),
        restore: RestoreScope | None = None,
    ) -> None:
        """`follows`: changes of the source replace what is here. `acting`: the settings to copy
        although they act. `restore` goes into the marks, which tells copies of one topic apart."""
        self.differences: dict[str, None] = {}
        """A sentence for each thing that is not as in the source, in order."""
        self._client = client
        self._follows = follows
        self._replication_factor = replication_factor
        self._acting = acting
        self._restore = restore
        self._state = StateWriter(client, follows=follows, acting=acting, differs=self.differs)
        self._topics: dict[str, Topic] = {}
        """Those that are being filled, by the source's id."""
        self._ids: dict[str, bytes] = {}
        """The ids that they have here."""
        self._starts: dict[Place, int] = {}

    def differs(self, text: str) -> None:
        """Note that something is not as in the source."""
        self.differences[text] = None

    def mark(self, source: Survey, topic: Topic) -> CopyMark:
        """Return the mark that the copy of a topic has."""
        return CopyMark(source.cluster_id, topic.id, self._restore)

    async def open(self, names: Collection[str]) -> None:
        """End the filling of these topics: producers may write to them."""
        await imports.open_topics(self._client, list(names))

    # --- topics

    async def existing(self) -> dict[str, tuple[survey.Listed, survey.Entries]]:
        """The topics that the cluster has, with their settings."""

        async def attempt() -> dict[str, tuple[survey.Listed, survey.Entries]]:
            metadata = await survey.latest_metadata(self._client)
            listed = {
                t.name: t for t in metadata.topics if t.name and t.name not in INTERNAL_TOPICS
            }
            entries = await survey.described(self._client, ResourceType.TOPIC, listed)
            return {name: (listed[name], entries[name]) for name in listed if entries.get(name)}

        return await self._client.retrying(attempt)

    def obstacle(self, source: Survey, topic: Topic, entries: survey.Entries) -> Cause | None:
        """Why the topic with these settings, which has the name of `topic`, cannot be filled."""
        found = marks.text_in(entries)
        mark = marks.decode(found)
        if mark == self.mark(source, topic):
            return None
        if self._follows and mark and mark == CopyMark(source.cluster_id, mark.topic_id):
            text = "the source's topic was deleted and made anew; delete the copy to begin again"
            return Cause(Kind.RECREATED, 0, -1, text)
        text = (
            f"it is being filled from {found}" if found else "the target has a topic of this name"
        )
        return Cause(Kind.EXISTS, 0, -1, text)

    async def begin(self, source: Survey, positions: dict[Place, Position]) -> dict[str, Cause]:
        """See `Target`."""
        await imports.require(self._client)
        present = await self.existing()
        own = {SCHEMAS, *[topic.name for topic in source.topics]}
        await self._state.cluster_settings(source.settings, has_others=bool(present.keys() - own))
        defaults, brokers = await self.defaults()
        refused: dict[str, Cause] = {}
        absent = [topic for topic in source.topics if topic.name not in present]
        for topic in absent:
            if cause := await self.create(source, topic, defaults, brokers):
                refused[topic.id] = cause
        if absent:
            present = await self.existing()
        self._topics = {}
        for topic in source.topics:
            if topic.id in refused:
                continue
            if topic.name not in present:
                refused[topic.id] = Cause(Kind.UNAVAILABLE, 0, -1, "it is not created yet")
            elif cause := self.obstacle(source, topic, present[topic.name][1]):
                refused[topic.id] = cause
            else:
                await self._adopt(topic, *present[topic.name], defaults, positions)
        await self._find(positions)
        return refused

    async def held(self) -> Collection[str]:
        """See `Target`. A restore has one round only."""
        return ()

    async def defaults(self) -> tuple[dict[str, str], int]:
        """The settings that a new topic would have, and the number of brokers."""
        trial = wire.create_topics.CreatableTopic(
            name="quorate-copy-defaults", num_partitions=1, replication_factor=1
        )
        request = wire.create_topics.CreateTopicsRequest(
            topics=[trial], timeout=self._client.broker_timeout_ms, validate_only=True
        )
        accept = [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.TOPIC_ALREADY_EXISTS]
        response = await self._client.request(CONTROLLER, request, accept=accept, idempotent=True)
        entries = [entry for topic in response.topics for entry in topic.configs or ()]
        describe = wire.describe_cluster.DescribeClusterRequest(include_fenced_brokers=True)
        brokers = len((await self._client.request(CONTROLLER, describe)).brokers)
        return {entry.name: entry.value for entry in entries if entry.value is not None}, brokers

    def settings_of(self, topic: Topic, defaults: Mapping[str, str]) -> dict[str, str]:
        """The settings that its copy gets."""
        return settings.accepted(
            settings.of_topic(topic, defaults),
            topic_definition,
            self._acting,
            lambda text: self.differs(f"topic {topic.name}: {text}"),
        )

    def replicas_of(self, topic: Topic, brokers: int) -> int:
        """The replication factor that its copy gets."""
        if self._replication_factor is not None:
            return self._replication_factor
        if topic.replication_factor > brokers:
            self.differs(
                f"topic {topic.name}: the replication factor is {brokers} in place of "
                f"{topic.replication_factor}, because there are no more brokers"
            )
        return min(topic.replication_factor, brokers)

    async def create(
        self,
        source: Survey,
        topic: Topic,
        defaults: Mapping[str, str],
        brokers: int,
        *,
        validate_only: bool = False,
    ) -> Cause | None:
        """Create a topic's copy, unless there is a topic of its name. Returns why it is refused."""
        mark = marks.encode(self.mark(source, topic))
        given = self.settings_of(topic, defaults) | {imports.SOURCE: mark}
        sizes = len(topic.partitions), self.replicas_of(topic, brokers)
        try:
            await topics.create(
                self._client, topic.name, *sizes, given, exist_ok=True, validate_only=validate_only
            )
        except ClientError as error:
            if error.retriable or error.unknown:
                raise
            return Cause(Kind.UNAVAILABLE, 0, -1, f"it cannot be created: {error.reason}")
        return None

    async def _adopt(
        self,
        topic: Topic,
        listed: survey.Listed,
        entries: survey.Entries,
        defaults: Mapping[str, str],
        positions: dict[Place, Position],
    ) -> None:
        """Give a copy the partitions and settings that its source has now."""
        if self._ids.get(topic.id) != listed.topic_id:  # a copy that was deleted begins again
            self._ids[topic.id] = listed.topic_id
            for place, _ in topic.spans():
                positions.pop(place, None)
        if len(listed.partitions) < len(topic.partitions):
            try:
                await topics.grow(self._client, topic.name, len(topic.partitions))
            except ClientError as error:
                if error.code is not ErrorCode.INVALID_PARTITIONS:  # it has them already
                    raise
        wanted = self.settings_of(topic, defaults)
        own = survey.values_of(entries, ConfigSource.DYNAMIC_TOPIC)
        changes = {
            key: wanted.get(key)
            for key in sorted({*own, *wanted})
            if own.get(key) != wanted.get(key) and (key in wanted or settings.follows_source(key))
        }
        if changes:
            change = configs.alter(self._client, ResourceType.TOPIC, {topic.name: changes})
            await self._state.attempt(f"the settings of topic {topic.name}", change)
        self._topics[topic.id] = topic

    async def _find(self, positions: dict[Place, Position]) -> None:
        """Ask where the copies end that are not known."""
        places = [p for t in self._topics.values() for p, _ in t.spans() if p not in positions]
        for some in pages(places, 1000):
            ends = results(await self._append(dict.fromkeys(some, imports.Piece(0, b"", 0))))
            begun = {place: filled for place, filled in ends.items() if filled.end}
            works = {place: self._position(place, filled) for place, filled in begun.items()}
            positions |= results(await self._client.gather(works))

    async def _position(self, place: Place, filled: imports.Filled) -> Position:
        """The source's epochs and times are not stored here, so the last records stand for them."""
        position = Position(filled.log_start, filled.end, self._client.network.wall_ms())
        if not self._follows or filled.end == filled.log_start:
            return position
        partition = self._partition(place)
        if self._topics[place.topic_id].tombstones_ms is not None:
            asked = {partition: offsets.MAX_TIMESTAMP}
            latest = results(await offsets.list_offsets(self._client, asked))[partition]
            if latest.timestamp < 0 and await self._has_only_gaps(partition, filled):
                return position
            return position._replace(since_ms=min(position.since_ms, latest.timestamp))
        for offset in range(filled.end - 1, max(filled.log_start, filled.end - 2) - 1, -1):
            fetched = await records.fetch(self._client, partition, offset, max_bytes=1)
            for header, batch in split_batches(fetched.records or b"")[:1]:
                if header.records_count:  # the last offset may be that of a marker
                    return position._replace(last_batch=(header.base_offset, fingerprint(batch)))
        return position

    async def _has_only_gaps(self, partition: TopicPartition, filled: imports.Filled) -> bool:
        """A copy without records has no key that a missed tombstone would have deleted."""
        fetched = await records.fetch(self._client, partition, filled.log_start)
        headers = [header for header, _ in split_batches(fetched.records or b"")]
        is_whole = bool(headers) and headers[-1].next_offset >= filled.end
        return is_whole and not any(header.records_count for header in headers)

    # --- records

    def _partition(self, place: Place) -> TopicPartition:
        return TopicPartition(self._topics[place.topic_id].name, place.partition)

    async def _append(
        self, pieces: Mapping[Place, imports.Piece]
    ) -> dict[Place, imports.Filled | ClientError]:
        """A new topic or partition takes a moment to be known to all brokers."""
        network, found = self._client.network, dict[Place, imports.Filled | ClientError]()
        deadline_s = network.now_s() + self._client.timeout_s
        while True:
            places = {self._partition(place): place for place in pieces}
            sent = {
                partition: pieces[place]._replace(topic_id=self._ids[place.topic_id])
                for partition, place in places.items()
            }
            for partition, result in (await imports.append(self._client, sent)).items():
                found[places[partition]] = result
                if not isinstance(result, ClientError):
                    self._starts[places[partition]] = result.log_start
            pieces = {
                place: piece
                for place, piece in pieces.items()
                if isinstance(error := found[place], ClientError) and error.code in _TOO_NEW
            }
            if not pieces or network.now_s() > deadline_s:
                return found
            await network.sleep(self._client.retry.backoff_s)

    async def write(
        self, chunks: Mapping[Place, Chunk], positions: Mapping[Place, Position]
    ) -> dict[Place, Cause]:
        """See `Target`."""
        calls: list[dict[Place, imports.Piece]] = []
        size = CALL_BYTES
        for place, chunk in chunks.items():
            if (size := size + len(chunk.batches)) > CALL_BYTES or not calls:
                calls.append({})
                size = len(chunk.batches)
            is_first = chunk.start == positions[place].first
            calls[-1][place] = imports.Piece(
                offset=0 if is_first else chunk.start,
                batches=chunk.batches,
                end=chunk.end,
                log_start=chunk.start if is_first else 0,
            )
        failed = {}
        for found in await self._client.network.gather([self._append(each) for each in calls]):
            for place, result in found.items():
                if isinstance(result, ClientError):
                    failed[place] = _unwritten(chunks[place], result)
        return failed

    # --- all else

    async def finish(
        self, source: Survey, positions: Mapping[Place, Position], faults: list[Fault]
    ) -> None:
        """See `Target`."""
        stopped = {fault.topic for fault in faults if fault.kind is not Kind.UNAVAILABLE}
        self._topics = {id: each for id, each in self._topics.items() if each.name not in stopped}
        trims = {
            place: imports.Piece(at.offset, b"", at.offset, span.start)
            for topic in self._topics.values()
            for place, span in topic.spans()
            if span and (at := positions.get(place))
            if self._starts.get(place, 0) < span.start <= at.offset
        }
        if trims:
            results(await self._append(trims))
        await self._state.group_settings(source.groups)
        offsets_by_group = [(group, self._offsets(group, positions)) for group in source.groups]
        await self._state.offsets(offsets_by_group)
        await self._state.security(source)

    def _offsets(self, group: Group, positions: Mapping[Place, Position]) -> Offsets:
        """A group is never ahead of the records that are here."""
        found = {}
        for each in group.offsets:
            place = Place(each.topic_id, each.partition)
            if each.topic_id in self._topics and place in positions:
                found[self._partition(place)] = replace(
                    each, offset=min(each.offset, positions[place].offset), done=0
                )
        return found


def _unwritten(chunk: Chunk, error: ClientError) -> Cause:
    kind = Kind.DAMAGED if error.code is ErrorCode.OFFSET_OUT_OF_RANGE else Kind.UNAVAILABLE
    text = f"the target does not take {offsets_text(chunk.start, chunk.end)}: {error}"
    return Cause(kind, chunk.start, chunk.end, text)
