"""Reads a live cluster, Kafka or quorate, as the source of a copy. It never writes there.

A partition's log can only lose records if its broker stops or its leader changes. So a copy is
compared with the source once for each connection to the leader, and only that connection may
continue it. An unclean leader election in Kafka may return to the same connection, but it shows in
the leader epochs.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from partitions.clients.copy.batches import fetched_chunk, last_batch_of
from partitions.clients.copy.cluster import commit_bounds
from partitions.clients.copy.cluster.commit_bounds import EndPasses, Ends
from partitions.clients.copy.cluster.current_broker import CurrentBroker
from partitions.clients.copy.cluster.describing import (
    HIDDEN_GROUPS,
    describe_cluster,
    group_positions,
    hidden,
    with_entries,
)
from partitions.clients.copy.cluster.registry_topic import RegistryFinder
from partitions.clients.copy.cluster.unauthorized import unauthorized
from partitions.clients.copy.comparison import is_purge, overtaken_text, purge_text
from partitions.clients.copy.continuity import diverged, have_same_end, truncated
from partitions.clients.copy.model import (
    ClusterDescription,
    CopiedGroup,
    CopyChunk,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    CopySubject,
    OffsetSpan,
    ReadBack,
    SourcePartition,
    SourceTopic,
    TopicSelection,
    WantedRange,
    offsets_text,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import (
    Address,
    Client,
    ClientConnection,
    ClientError,
    LeaderDestination,
    TopicPartition,
    by_topic,
    offsets,
    results,
)
from partitions.clients.kafka.pipeline import IN_FLIGHT_MAX
from partitions.clients.kafka.read_ends import await_final_records, worth_searching
from partitions.clients.kafka.records import fetch_all
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import parse_header, split_batches, whole
from raftlog.thresholds import threshold

PARTITION_BYTES = threshold(4 * 1024 * 1024, tiny=(2000,))
"""A fetch from the source cluster requests at most this many bytes per partition. The response only
exceeds that if a single batch is larger."""
WAIT_MS: Final = 250
CHECKS_AT_ONCE: Final = 16
"""At most this many partitions are compared in depth at a time, because that takes memory."""
CHECK_BYTES: Final = 1024 * 1024
SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""About this much is read at most to learn a partition's size."""
_RECONNECTED: Final = "the connection was replaced during the read"
_FETCH_VERSIONS: Final = range(4, 14)
Fetched = wire.fetch.PartitionData


class ClusterSource:
    """Implements `CopySource` for a live cluster, by fetching with `read_committed`."""

    def __init__(
        self,
        client: Client,
        *,
        wanted: Callable[[str], bool] = lambda name: True,
        users: bool = False,
        reads_back_cheaply: bool = False,
        phase: Phase | None = None,
        patience_s: float | None = None,
        is_thorough: bool = True,
    ) -> None:
        """Copy the topics whose names `wanted` accepts. With `users`, SCRAM credentials are
        exported too. `reads_back_cheaply` means that the copy's last records can be read without
        loading whole segments, and so for many partitions at once. With `patience_s`, a description
        waits so long for open transactions that hold back final records. Unless it `is_thorough`,
        it only looks for those near the start of each transaction."""
        self._is_thorough = is_thorough
        self.held_back: dict[TopicPartition, int] = {}
        """The ends of the partitions for which the last description has waited in vain."""
        self.unsearched: set[TopicPartition] = set()
        """The partitions that may have committed records after the last description's ends."""
        self.expects_transactions: bool | None = None
        """Whether the source is known to have transactions. With None, `passes` are never read."""
        self.passes: EndPasses | None = None
        """What the last description has read, unless the source cannot have transactions."""
        self.offsets_partitions: list[TopicPartition] = []
        self.began_ms = 0
        """When the last description began."""
        self.client = client
        self._patience_s = patience_s
        self.phase = phase or Phase()
        self._reads_back_cheaply = reads_back_cheaply
        self._wanted = wanted
        self._users = users
        self._topics: dict[str, SourceTopic] = {}
        self._groups: dict[str, CopiedGroup] = {}
        self._saved_groups: Collection[CopiedGroup] = ()
        self._lacks_groups = False
        self._broker = CurrentBroker(client)
        self._finder = RegistryFinder(self._broker.client)
        self._sees_all_groups = False
        self._checked: dict[SourcePartition, tuple[ClientConnection, int, int]] = {}
        """Remembers for which partitions the source was verified to still have the copied records.
        The result only holds for one connection to the leader, so each entry has that connection,
        the copy's generation (number) and its end offset."""

    def expect(self, groups: Collection[CopiedGroup]) -> None:
        """Ask for these groups by name in the next description, so that they only count as deleted
        if their coordinators say so."""
        self._saved_groups = groups

    async def describe(self) -> ClusterDescription:
        """Describe the cluster's current topics, groups, settings, ACLs, quotas and users."""
        self.began_ms = self.client.network.wall_ms()
        found = await describe_cluster(
            self.client,
            self._wanted,
            with_users=self._users,
            broker=self._broker,
            finder=self._finder,
            known=self._groups.values(),
            saved=self._saved_groups,
            waits_for_groups=not self._lacks_groups,
            phase=self.phase,
            read_watermarks=self._read_watermarks,
            settle=self._settle,
        )
        if held_back := by_topic(self.held_back):
            topics = [replace(t, held_back=sorted(held_back.get(t.name, ()))) for t in found.topics]
            found = replace(found, topics=topics)
        missing = set(self._groups if found.is_doubted else found.missing_groups or ())
        self._groups = {name: group for name, group in self._groups.items() if name in missing}
        self._groups |= {
            group.name: group for group in found.groups if group.offsets or group.starts
        }
        self._lacks_groups = found.missing_groups is not None or found.is_doubted
        self._sees_all_groups = HIDDEN_GROUPS not in found.omitted
        self._topics = {topic.id: topic for topic in found.topics}
        self._checked = {p: c for p, c in self._checked.items() if p.topic_id in self._topics}
        if isinstance(selection := self._wanted, TopicSelection):
            return replace(found, unnamed=[n for n in found.left_out if not selection.excludes(n)])
        return found

    async def _read_watermarks(
        self, metadata: wire.metadata.MetadataResponse, partitions: list[TopicPartition]
    ) -> Ends:
        client, expects = self._broker.client, self.expects_transactions
        may_have = commit_bounds.may_have_transactions(metadata, logs_in=self.client.logs_in)
        if expects is None or not (expects or may_have):
            self.passes = None
            return await commit_bounds.latest_offsets(client, partitions)
        self.offsets_partitions = commit_bounds.offsets_partitions(metadata)
        self.passes = await commit_bounds.read_passes(client, partitions, self.offsets_partitions)
        return {at: self.passes.watermarks[at] for at in partitions if at in self.passes.watermarks}

    async def _settle(self, watermarks: Ends, ends: Ends) -> Ends:
        self.unsearched = {at for at, end in ends.items() if end < watermarks.get(at, 0)}
        if self._patience_s is None:
            return ends
        wanted = {partition: range(high) for partition, high in watermarks.items()}
        if not self._is_thorough:
            chosen = await worth_searching(self.client, ends, wanted)
            wanted = {partition: wanted[partition] for partition in chosen}
        found = await await_final_records(
            self.client,
            ends,
            wanted,
            self._patience_s,
            on_step=partial(self.phase.begin, "waiting for open transactions"),
        )
        self.held_back = {partition: found.ends[partition] for partition in found.held_back}
        self.unsearched = self.unsearched - wanted.keys() | found.unknown
        return found.ends

    async def with_hidden(
        self, description: ClusterDescription, saved: set[str]
    ) -> ClusterDescription:
        """Return the last description, with what ACLs hide from a backup.

        A `saved` topic that this user cannot see is not known to be deleted. So it counts as left
        out, like one that no pattern matches.
        """
        wanted, client = self._wanted, self.client
        absent = saved - {*[topic.name for topic in description.topics], *description.left_out}
        if isinstance(wanted, TopicSelection):
            absent = {name for name in absent if not wanted.excludes(name)}
        unreadable = absent.intersection(description.unreadable)
        unseen = [*await hidden(client, absent - unreadable), *sorted(unreadable)]
        return replace(
            description,
            unauthorized=await unauthorized(client, description, wanted),
            left_out=[*description.left_out, *[name for name in unseen if not wanted(name)]],
            unnamed=[*description.unnamed, *unseen],
        )

    async def with_latest_entries(self, description: ClusterDescription) -> ClusterDescription:
        """Return the last description, with the settings, ACLs, quotas and users read again. If the
        source has become doubted meanwhile, its ACLs, quotas and users count as unseen."""
        latest = await with_entries(self._broker.client, description, with_users=self._users)
        if not self._broker.is_doubted:
            return latest
        unseen = [*description.unseen, CopySubject.ACL, CopySubject.QUOTA, CopySubject.USER]
        return replace(description, acls=[], quotas=[], users=[], unseen=unseen)

    async def hidden(self, names: Collection[str]) -> list[str]:
        """Return the wanted topics among `names` that this user may not describe."""
        return await hidden(self.client, filter(self._wanted, names))

    async def measure_bytes(
        self, wanted: Collection[SourcePartition]
    ) -> dict[SourcePartition, float]:
        """Return how many bytes each partition has now. Those that are too large to be read for
        that, or that cannot be read, are left out."""
        client, sizes = self.client, dict[SourcePartition, float]()

        async def measure(each: SourcePartition) -> None:
            partition, size = self._partition(each), 0
            with suppress(ClientError, KafkaError):
                starts = await offsets.list_offsets(client, {partition: offsets.EARLIEST})
                position, asked, end = results(starts)[partition].offset, -1, None
                while asked < position and size < SIZE_BYTES_MAX:
                    asked = position
                    parts = await fetch_all(
                        client, {partition: position}, CHECK_BYTES, committed=False
                    )
                    part = results(parts)[partition]
                    if end is None:
                        end = part.high_watermark
                    for header, _batch in split_batches(whole(part.records or b"")):
                        size += header.size
                        position = header.next_offset
                    if position >= end:
                        sizes[each] = size
                        return

        await for_each(client, wanted, measure, at_once=CHECKS_AT_ONCE)
        return sizes

    async def read(
        self, wanted: Mapping[SourcePartition, WantedRange], bytes_max: int
    ) -> dict[SourcePartition, CopyChunk | CopyFaultCause]:
        """Read the next chunk of each wanted partition, with one fetch request to each leader."""
        partitions = {
            self._partition(topic_partition): topic_partition for topic_partition in wanted
        }
        connections: dict[TopicPartition, ClientConnection] = {}

        async def fetch(
            leader: Address, own: list[TopicPartition]
        ) -> dict[TopicPartition, Fetched | ClientError]:
            asked = {
                each: (partitions[each], wanted[partitions[each]].position.offset) for each in own
            }
            connection = await self.client.connect(leader)
            fetched = await self._fetch(
                leader, asked, max(1, bytes_max * len(own) // len(partitions)), WAIT_MS
            )
            if connection is not await self.client.connect(leader):
                raise ClientError(_RECONNECTED, address=leader)
            connections.update(dict.fromkeys(own, connection))
            return fetched

        async def examine(partition: TopicPartition) -> CopyChunk | CopyFaultCause | None:
            want = wanted[partitions[partition]]
            try:
                return await self._result(partition, want, answers[partition])
            except (ClientError, KafkaError) as error:
                kind = (
                    CopyFaultKind.UNAVAILABLE
                    if isinstance(error, ClientError)
                    else CopyFaultKind.DAMAGED
                )
                text = f"{offsets_text(want.position.offset, want.end)} cannot be read: {error}"
                return CopyFaultCause(kind, want.position.offset, want.end, text)

        answers = await self.client.per_leader(partitions, fetch)
        # After a change of leaders or a trim, each partition needs requests of its own.
        examined = await for_each(self.client, answers, examine)
        found: dict[SourcePartition, CopyChunk | CopyFaultCause] = {}
        for partition, result in zip(answers, examined, strict=True):
            topic_partition = partitions[partition]
            at = wanted[topic_partition].position
            if isinstance(result, CopyFaultCause):
                found[topic_partition] = result
            # A chunk from a connection on which the copy was not verified is dropped. The copier
            # checks the partition, and reads again.
            elif result and self._is_checked(topic_partition, at, connections[partition]):
                found[topic_partition] = result
                # After a compacted gap, no epoch can show a truncation: compare the copy again.
                if result.epoch >= 0 or result.last_batch:
                    self._checked[topic_partition] = (
                        connections[partition],
                        at.generation,
                        result.end,
                    )
        return found | await self._purges(found)

    async def _purges(
        self, read: Mapping[SourcePartition, CopyChunk | CopyFaultCause]
    ) -> dict[SourcePartition, CopyFaultCause]:
        """Find the partitions in `read` whose records were deleted in the source before they were
        copied, but in a purge (see `is_purge`). Return a harmless cause (PURGED) for each.

        The groups' offsets are fetched again, because an application commits just before it deletes
        records. The offsets from the start of this round of copying would be too old. They must be
        stable, because Kafka Streams may purge before its transaction's markers are written.

        While a coordinator's groups are missing, a purge cannot be told from a loss. The partitions
        are then UNAVAILABLE, and a later round decides.
        """
        overtaken = {
            topic_partition: cause
            for topic_partition, cause in read.items()
            if isinstance(cause, CopyFaultCause) and cause.kind is CopyFaultKind.OVERTAKEN
        }
        if not overtaken or not self._sees_all_groups:
            return {}
        if self._lacks_groups:
            return {partition: _undecided(cause) for partition, cause in overtaken.items()}
        stable_in = [self._partition(each) for each in overtaken]
        known = self._groups.values()
        groups = await group_positions(self.client, known, stable_in, broker=self._broker)
        if groups.missing is not None or groups.is_doubted:
            return {partition: _undecided(cause) for partition, cause in overtaken.items()}
        found = {}
        for topic_partition, (_, start, end, _) in overtaken.items():
            partition = self._partition(topic_partition)
            readers = {
                name: own[partition]
                for (name, _), own in groups.positions.items()
                if partition in own
            }
            if is_purge(partition.topic, readers, range(start, end)) and not groups.denied:
                found[topic_partition] = CopyFaultCause(
                    CopyFaultKind.PURGED, start, end, purge_text(start, end)
                )
        return found

    async def _fetch(
        self,
        leader: Address,
        asked: Mapping[TopicPartition, tuple[SourcePartition, int]],
        bytes_max: int,
        wait_ms: int,
    ) -> dict[TopicPartition, Fetched | ClientError]:
        names = {
            bytes.fromhex(partition.topic_id): each.topic for each, (partition, _) in asked.items()
        }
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
            max_wait=wait_ms, min_bytes=1, max_bytes=bytes_max, isolation_level=1, topics=topics
        )
        response = await self.client.send(leader, request, version=_FETCH_VERSIONS)
        if response.error_code:
            raise ClientError.of(response.error_code, address=leader)
        # A client that is over its quota gets no partitions.
        found: dict[TopicPartition, Fetched | ClientError] = {
            each: Fetched(partition_index=each.partition, records=b"") for each in asked
        }
        for topic in response.responses:
            for part in topic.partitions:
                partition = TopicPartition(
                    topic.topic or names[topic.topic_id], part.partition_index
                )
                code = part.error_code
                error = ClientError.of(code, address=leader, api=request.API_KEY) if code else None
                found[partition] = error or part
        return found

    async def _result(
        self, partition: TopicPartition, wanted: WantedRange, fetched: Fetched | ClientError
    ) -> CopyChunk | CopyFaultCause | None:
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
            empty = CopyChunk(position.offset, position.offset, b"", position.epoch)
            empty = empty._replace(last_batch=position.last_batch)
            return empty if is_there else await self._out_of_range(partition, position.offset)
        chunk = fetched_chunk(fetched, position.offset, wanted.end, position.epoch)
        return chunk if chunk.end > chunk.start else None

    async def _out_of_range(self, partition: TopicPartition, offset: int) -> CopyFaultCause | None:
        """Return why the source lacks `offset` (deleted or truncated), or None if it has the offset
        after all."""
        start = await self._offset(partition, offsets.EARLIEST)
        if offset < start:
            return CopyFaultCause(
                CopyFaultKind.OVERTAKEN, offset, start, overtaken_text(offset, start)
            )
        end = await self._offset(partition, offsets.LATEST)
        return truncated(end, offset) if offset > end else None

    async def _offset(
        self, partition: TopicPartition, time: int, *, committed: bool = False
    ) -> int:
        listed = await offsets.list_offsets(self.client, {partition: time}, committed=committed)
        found = listed[partition]
        if isinstance(found, ClientError):
            raise found
        return found.offset

    async def _diverged(
        self, partition: TopicPartition, position: CopyPosition, data: memoryview
    ) -> CopyFaultCause | None:
        """Return a fault if the leader epochs show that the source lost copied records and reused
        their offsets (KIP-320)."""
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
        response = await self.client.request(LeaderDestination(*partition), request)
        ends = [each.end_offset for topic in response.topics for each in topic.partitions]
        if ends and 0 <= ends[0] < position.offset:
            return truncated(ends[0], position.offset)
        if parse_header(data).leader_epoch < position.epoch:
            return truncated(position.offset - 1, position.offset)
        return None

    # --- the check of a copy's end

    async def check(
        self, positions: Mapping[SourcePartition, CopyPosition], read_back: ReadBack
    ) -> dict[SourcePartition, CopyPosition | CopyFaultCause]:
        """Check that the source cluster has not lost or replaced the last records that were copied
        from each partition. A partition is skipped if that was already checked on the current
        connection to its leader."""
        partitions = {self._partition(p): p for p, at in positions.items() if at.first < at.offset}

        async def connect(
            leader: Address, own: list[TopicPartition]
        ) -> dict[TopicPartition, ClientConnection]:
            return dict.fromkeys(own, await self.client.connect(leader))

        found: dict[SourcePartition, CopyPosition | CopyFaultCause] = {}
        doubted = []
        for partition, connection in (await self.client.per_leader(partitions, connect)).items():
            topic_partition = partitions[partition]
            if isinstance(connection, ClientError):
                found[topic_partition] = _unchecked(positions[topic_partition], connection)
            elif not self._is_checked(topic_partition, positions[topic_partition], connection):
                doubted.append(topic_partition)

        async def check(
            partition: SourcePartition, in_depth: bool = False
        ) -> CopyPosition | CopyFaultCause | None:
            return await self._check(partition, positions[partition], read_back, in_depth)

        for work, at_once in (
            (check, IN_FLIGHT_MAX),
            (partial(check, in_depth=True), CHECKS_AT_ONCE),
        ):
            if doubted := [each for each in doubted if each not in found]:
                self.phase.begin("comparing the ends of partitions with the source", len(doubted))
                checked = await for_each(self.client, doubted, work, self.phase, at_once=at_once)
                found |= {p: own for p, own in zip(doubted, checked, strict=True) if own}
        return found

    def _is_checked(
        self, partition: SourcePartition, at: CopyPosition, connection: ClientConnection
    ) -> bool:
        is_empty = at.first == at.offset
        return is_empty or self._checked.get(partition) == (connection, at.generation, at.offset)

    async def _check(
        self,
        topic_partition: SourcePartition,
        at: CopyPosition,
        read_back: ReadBack,
        in_depth: bool,
    ) -> CopyPosition | CopyFaultCause | None:
        partition = self._partition(topic_partition)

        async def attempt(
            leader: Address, own: list[TopicPartition]
        ) -> dict[TopicPartition, CopyPosition | CopyFaultCause | None]:
            connection = await self.client.connect(leader)
            result = await self._compared(leader, topic_partition, at, read_back, in_depth)
            if connection is not await self.client.connect(leader):
                raise ClientError(_RECONNECTED, address=leader)
            if isinstance(result, CopyPosition):
                self._checked[topic_partition] = connection, at.generation, at.offset
            return {partition: result}

        try:
            result = (await self.client.per_leader([partition], attempt))[partition]
        except KafkaError as error:
            return _unchecked(at, error)
        return _unchecked(at, result) if isinstance(result, ClientError) else result

    async def _compared(
        self,
        leader: Address,
        topic_partition: SourcePartition,
        at: CopyPosition,
        read_back: ReadBack,
        in_depth: bool,
    ) -> CopyPosition | CopyFaultCause | None:
        """Check that a partition in the source still has the records that were copied, up to the
        position `at`. Returns the position if so, and otherwise the fault.

        If the source still has the last copied batch unchanged, that is proof enough. Otherwise
        single records are compared. If that takes much memory, the result is None unless `in_depth`
        is set.
        """
        partition = self._partition(topic_partition)
        fetched = await self._fetch_one(leader, topic_partition, at.offset - 1, 1)
        batches = split_batches(whole(fetched.records or b"")) if fetched else []
        last_batch = last_batch_of(batches[0][1], at.offset) if batches else None
        if last_batch and last_batch == at.last_batch:
            return at
        if (end := await self._offset(partition, offsets.LATEST)) < at.offset:
            return truncated(end, at.offset)
        common = OffsetSpan(
            max(at.first, await self._offset(partition, offsets.EARLIEST)), at.offset
        )
        reads = partial(self._read_one, leader, topic_partition), read_back(topic_partition, at)
        if not in_depth:
            is_cheap = self._reads_back_cheaply or common.start >= common.end
            is_same = is_cheap and await have_same_end(*reads, common)
            return at._replace(last_batch=last_batch) if is_same else None
        cause = await diverged(
            *reads,
            common,
            is_compacted=self._topics[topic_partition.topic_id].is_compacted,
            source_end=partial(self._offset, partition, offsets.LATEST, committed=True),
        )
        return cause or at._replace(last_batch=last_batch)

    async def _fetch_one(
        self, leader: Address, partition: SourcePartition, offset: int, bytes_max: int
    ) -> Fetched | None:
        """Fetch from one partition, and return None if the offset is out of range."""
        asked = {self._partition(partition): (partition, offset)}
        (fetched,) = (await self._fetch(leader, asked, bytes_max, 0)).values()
        # A fetch that may wait cannot overlap with others.
        if not isinstance(fetched, ClientError) and not fetched.records:
            (fetched,) = (await self._fetch(leader, asked, bytes_max, WAIT_MS)).values()
        if not isinstance(fetched, ClientError):
            return fetched
        if fetched.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
            raise fetched
        return None

    async def _read_one(
        self, leader: Address, partition: SourcePartition, start: int, end: int
    ) -> CopyChunk | CopyFaultCause:
        if fetched := await self._fetch_one(leader, partition, start, CHECK_BYTES):
            if (chunk := fetched_chunk(fetched, start, end)).end > start:
                return chunk
        elif cause := await self._out_of_range(self._partition(partition), start):
            return cause
        raise ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE, address=leader)

    def _partition(self, topic_partition: SourcePartition) -> TopicPartition:
        return TopicPartition(
            self._topics[topic_partition.topic_id].name, topic_partition.partition
        )


def _undecided(overtaken: CopyFaultCause) -> CopyFaultCause:
    text = (
        f"the source has deleted {offsets_text(overtaken.start, overtaken.end)}; the copy goes on "
        "when all coordinators can say whether their groups had read that far"
    )
    return CopyFaultCause(CopyFaultKind.UNAVAILABLE, overtaken.start, -1, text)


def _unchecked(at: CopyPosition, error: ClientError | KafkaError) -> CopyFaultCause:
    kind = CopyFaultKind.UNAVAILABLE if isinstance(error, ClientError) else CopyFaultKind.DAMAGED
    text = f"its copy, which ends before offset {at.offset}, cannot be compared with it: {error}"
    return CopyFaultCause(kind, at.offset, -1, text)
