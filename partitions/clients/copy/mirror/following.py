"""Runs a mirror, which keeps a standby cluster up to date with its source."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import compress
from typing import Final

from msgspec import json
from msgspec.structs import replace

from partitions.clients.copy.cluster import copy_states, describing
from partitions.clients.copy.cluster.copy_states import CopyState
from partitions.clients.copy.cluster.creating import TopicToCreate
from partitions.clients.copy.cluster.current_broker import latest_metadata
from partitions.clients.copy.cluster.journal import (
    ARRIVALS,
    COPIES,
    CURRENT,
    DELAY_TOPICS,
    DENIED,
    FIRST_ENDS,
    INHERITED,
    OPENED,
    PURGED,
    SELECTIONS,
    STATELESS,
    MirrorJournal,
)
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.copier import Copier, CopyCycle, PartitionCopyTask, may_lack_tombstones
from partitions.clients.copy.entries import of_description
from partitions.clients.copy.mirror import promoted, resuming
from partitions.clients.copy.mirror.groups import GroupFollower
from partitions.clients.copy.mirror.quiet import QuietCheck
from partitions.clients.copy.mirror.status import is_purged
from partitions.clients.copy.mirror.tombstones import Doubts
from partitions.clients.copy.mirror.topic_settings import TopicSettings
from partitions.clients.copy.model import (
    JOURNAL,
    ClusterDescription,
    CopyChunk,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    CopyRefused,
    Exists,
    SourcePartition,
    SourceTopic,
    TopicSelection,
    Unprotected,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.copy.retention import counts_from_arrival
from partitions.clients.kafka import Client, ClientError, TopicPartition, configs, imports, offsets
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol.internal_topics import INTERNAL_TOPICS

STALE_MS: Final = 5000
"""If a round of mirroring takes longer than this, it rereads the source's ACLs and users before it
writes them, so that a revoked one does not come back."""
REST_S: Final = 30.0
"""While nothing changes, a running mirror replaces its cycles with a `QuietCheck` for this long."""


class NothingToMirror(Exists):
    """The target already has all of the source's topics, open to producers, as it does after a
    promotion."""


class MirrorTarget(ClusterTarget):
    """Writes to the standby cluster of a mirror.

    Unlike a restore's `ClusterTarget`, it records its writes in a journal topic, remembers the
    topics whose mirroring a fault has stopped, and leaves alone topics that are promoted (opened to
    producers).
    """

    def __init__(
        self,
        client: Client,
        *,
        source: Client,
        with_latest_entries: Callable[[ClusterDescription], Awaitable[ClusterDescription]],
        replication_factor: int | None,
        acting: Collection[str],
        wanted: Callable[[str], bool],
        allows_unprotected: bool,
        phase: Phase,
    ) -> None:
        """Prepare to mirror the topics that `wanted` accepts into the cluster of `client`. If
        `wanted` holds `--topic` and `--exclude` patterns, they are stored in that cluster, so that
        a status report knows which topics are meant to be mirrored."""
        self.journal = MirrorJournal(client)
        super().__init__(
            client,
            journal=self.journal,
            replication_factor=replication_factor,
            acting=acting,
            in_use=partial(promoted.in_use, client, self.journal),
            allows_unprotected=allows_unprotected,
            phase=phase,
        )
        self._groups: GroupFollower = GroupFollower(client, self.state, source, self.journal, phase)
        self._wanted = wanted
        self._promoted_topics = promoted.PromotedTopics(source, self._client, self.journal)
        self._settings = TopicSettings(self.journal)
        self._doubts = Doubts(self.journal)
        self._source = source
        self._with_latest_entries = with_latest_entries
        self._held: set[str] = set()
        self._is_copy: dict[tuple[str, bytes], bool] = {}
        """Caches whether a topic that is open to producers in the target cluster was formerly
        mirrored from a source topic. The key has the ids of the source topic and the target
        topic."""

    def obstacle(
        self, source: ClusterDescription, topic: SourceTopic, entries: describing.Entries
    ) -> CopyFaultCause | None:
        """Return why the target's existing topic with the settings `entries` cannot receive the
        mirror of `topic`, or None if it can.

        One reason is that an earlier fault has stopped its mirroring, which the setting
        `import.source` records. It has to be stored, because a truncated source may grow again and
        hide the loss from a restarted mirror.
        """
        copy_state = copy_states.decode(copy_states.text_in(entries))
        if (
            copy_state is not None
            and copy_state.stopped
            and copy_state[:2] == (source.cluster_id, topic.id)
        ):
            return CopyFaultCause(
                CopyFaultKind.DAMAGED,
                0,
                -1,
                f"{copy_state.stopped}; delete the copy to begin again",
            )
        if (
            copy_state
            and copy_state.topic_id != topic.id
            and copy_state == CopyState(source.cluster_id, copy_state.topic_id)
        ):
            text = "the source's topic was deleted and made anew; delete the copy to begin again"
            return CopyFaultCause(CopyFaultKind.RECREATED, 0, -1, text)
        return super().obstacle(source, topic, entries)

    async def begin(
        self, source: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> dict[str, CopyFaultCause]:
        """Create or update the target's copies of the source's topics. Returns, by topic id, the
        reason for each that cannot be written.

        If the target already has all the topics open to producers, as it does after a promotion,
        this raises NothingToMirror before it changes anything.
        """
        self.phase.begin("reading the target's topics and journal")
        await imports.require(self._client)
        present = {t.name: t for t in (await latest_metadata(self._client)).topics if t.name}
        filled = await imports.sources(
            self._client, [n for n in present if n not in INTERNAL_TOPICS and n != JOURNAL]
        )
        copies = {name: copy_states.decode(text) for name, text in filled.items()}
        own = {
            n: copy_state
            for n, copy_state in copies.items()
            if copy_state and copy_state.cluster_id == source.cluster_id
        }
        open_names = present.keys() - filled.keys()
        if not source.is_doubted and await self._has_ended(source, open_names, own):
            raise NothingToMirror(
                "there is nothing to mirror: the target cluster has all these topics "
                "already, and they are open for producers"
            )
        # An ACL that hides a topic in the source is copied, and may then hide it here too.
        self._held = {*await describing.hidden(self._client, self._held - present.keys()), *own}
        await self._load_journal(source, has_copies=bool(own))
        overtaken = [
            topic
            for topic in source.topics
            if (copy_state := own.get(topic.name)) and copy_state.topic_id == topic.id
            if copy_state.stopped_by is CopyFaultKind.OVERTAKEN and not source.is_doubted
        ]
        await for_each(self._client, overtaken, partial(self._go_on_if_purged, source))
        self.state.refusals.clear()
        deleted = self._deleted_copies(source, present) if source.is_doubted else {}
        wanted = [topic for topic in source.topics if topic.id not in deleted]
        refused = deleted | await super().begin(replace(source, topics=wanted), positions)
        await self.journal.record(COPIES, {id: [self._ids[id].hex()] for id in self._topics})
        await self._record_first_ends(positions)
        self._held |= {*self.exposed, *[topic.name for topic in self._topics.values()]}
        # An open registry gives out its own ids, so no records may follow it.
        open_names -= {source.registry}
        in_the_way = [t for t in source.topics if t.name in open_names and t.id in refused]
        verdicts = await for_each(
            self._client, in_the_way, lambda topic: self._is_promoted(topic, present[topic.name])
        )
        opened = {}
        for topic in compress(in_the_way, verdicts):
            refused[topic.id] = CopyFaultCause(CopyFaultKind.PROMOTED, 0, -1, "it is promoted")
            self.differs(f"topic {topic.name} is promoted, and no longer mirrored")
            opened[present[topic.name].topic_id.hex()] = [topic.name]
        await self.journal.record(OPENED, opened)
        return refused

    def _deleted_copies(
        self, source: ClusterDescription, present: Collection[str]
    ) -> dict[str, CopyFaultCause]:
        """Return a cause for each topic whose copy was deleted here, by id. A doubted source must
        not bring these back, because the cluster may have deleted them too."""
        text = "its copy was deleted, and is not made again while the source may be out of date"
        return {
            topic.id: CopyFaultCause(CopyFaultKind.UNAVAILABLE, 0, -1, text)
            for topic in source.topics
            if topic.name not in present and topic.id in self.journal.section(COPIES)
        }

    async def _has_ended(
        self, source: ClusterDescription, open_names: Collection[str], copies: Collection[str]
    ) -> bool:
        """Return whether the mirror has nothing left to do, because the target has all of the
        source's topics open to producers.

        If the source has no topics, it is taken for a new cluster, and the mirror continues. The
        exception is that the mirror's journal shows that topics from this source were promoted
        (opened to producers), and none is still mirrored.
        """
        if source.topics:
            return all(topic.name in open_names for topic in source.topics)
        await self.journal.load(source.cluster_id)
        found = await promoted.open_topics(self._client, self.journal, source)
        own = {*self.journal.section(OPENED)}.union(*self.journal.section(COPIES).values())
        names = [name for id, name in found.promoted.items() if id in own]
        return any(map(self._wanted, names)) and not any(map(self._wanted, copies))

    async def _load_journal(self, source: ClusterDescription, *, has_copies: bool) -> None:
        """Load or create the journal (the topic that records what mirrors have written to the
        target), and record this mirror's `--topic` and `--exclude` patterns in it.

        If the target has mirrored topics (`has_copies`) but no journal, an earlier release made
        them. All settings, ACLs, quotas and users that equal the source's then count as written by
        a mirror.
        """
        journal = self.journal
        await journal.load(source.cluster_id)
        if not journal.exists:
            await journal.create((await self.defaults())[1])
        if not journal.section(INHERITED):
            if has_copies:
                found = await promoted.open_topics(self._client, journal, source)
                await journal.record(OPENED, {id: [name] for id, name in found.promoted.items()})
            subjects = of_description(source) if has_copies else ()
            await journal.record(INHERITED, {key: [] for key in (*subjects, "")})
        if isinstance(selection := self._wanted, TopicSelection):
            key = json.encode(sorted(selection.topics)).decode()
            await journal.record(SELECTIONS, {key: sorted(selection.excluded)})

    async def _go_on_if_purged(self, source: ClusterDescription, topic: SourceTopic) -> None:
        """Resume mirroring a topic that was stopped because the source deleted records before they
        were copied, provided that all of the source's consumer groups have read past those records.

        Earlier releases also stopped in that harmless case, and groups may have advanced since the
        topic was stopped.
        """
        spans = {
            TopicPartition(topic.name, topic_partition.partition): span
            for topic_partition, span in topic.spans()
        }
        ends = await offsets.list_offsets(self._client, dict.fromkeys(spans, offsets.LATEST))
        for topic_partition, span in spans.items():
            if span is None or isinstance(end := ends[topic_partition], ClientError):
                return
            if end.offset < span.start and not is_purged(
                source, topic, topic_partition.partition, end.offset
            ):
                return
        change = {imports.SOURCE: copy_states.encode(self.copy_state(source, topic))}
        await configs.alter(self._client, ConfigOwnerType.TOPIC, {topic.name: change})

    async def _position(
        self, topic_partition: SourcePartition, filled: imports.Filled
    ) -> CopyPosition:
        """Return the position at which a restarted mirror continues a partition, given the end
        offset of its copy in `filled`.

        For a compacted topic, the position includes when the copy last caught up, which shows
        whether it may miss tombstones. That time comes from the mirror's journal, because record
        timestamps are set by producers and prove nothing.
        """
        position = await super()._position(topic_partition, filled)
        topic, partition = self._topics[topic_partition.topic_id], self._partition(topic_partition)
        if topic.tombstones_ms is None:
            return position._replace(
                last_batch=await resuming.last_batch(self._client, partition, filled)
            )
        recorded = self.journal.section(CURRENT).get(_key(topic_partition))
        if recorded is None:
            await self._doubts.add_precaution(*self._in_copy(topic_partition), filled.end)
        since_ms, end = map(int, recorded or ["0", "0"])
        if end <= filled.end and 0 <= position.since_ms - since_ms < topic.tombstones_ms / 2:
            return position._replace(since_ms=since_ms)
        return position._replace(since_ms=0)

    def _in_copy(self, topic_partition: SourcePartition) -> tuple[str, int]:
        return self._ids[topic_partition.topic_id].hex(), topic_partition.partition

    async def _record_first_ends(self, positions: dict[SourcePartition, CopyPosition]) -> None:
        """Record where the first copies of new partitions end. A partition that had no offsets then
        has caught up at 0, and gets that position."""
        known = self.journal.section(FIRST_ENDS)
        empty = {
            partition: ("{} {}".format(*self._in_copy(partition)), [str(span.end)])
            for topic in self._topics.values()
            for partition, span in topic.spans()
            if span and partition not in positions
        }
        await self.journal.record(
            FIRST_ENDS, {key: known.get(key, end) for key, end in empty.values()}
        )
        at_zero = CopyPosition(0, 0, self._client.network.wall_ms())
        positions |= {each: at_zero for each in empty if not self.is_first_copy(each, 0)}

    def is_first_copy(self, partition: SourcePartition, offset: int) -> bool:
        """Ask the journal, so that a restarted mirror, its status and a promotion agree."""
        return self.journal.is_first_copy(*self._in_copy(partition), offset)

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> dict[SourcePartition, CopyFaultCause]:
        """Write each partition's batches to the target cluster, at their original offsets.

        For compacted topics, the mirror's journal first records when a partition's copy began, and
        up to which offset it may have missed tombstones. A restarted mirror could not tell either
        from the records.
        """
        now_ms, begun, doubts = self._client.network.wall_ms(), {}, {}
        for partition, chunk in chunks.items():
            topic, at = self._topics[partition.topic_id], positions[partition]
            if topic.is_compacted and at.offset == at.first:
                begun[_key(partition)] = [str(at.since_ms), "0"]
            if may_lack_tombstones(topic, at, chunk, now_ms):
                doubts[self._in_copy(partition)] = chunk.end
        await self.journal.record(CURRENT, begun)
        await self._doubts.add(doubts)
        return await super().write(chunks, positions)

    async def compare_keys(
        self, positions: Mapping[SourcePartition, CopyPosition], skipped: Collection[str]
    ) -> list[tuple[SourceTopic, int, CopyFaultCause]]:
        """Look for record keys that the source has deleted but the mirror still has, in each
        compacted partition that may have missed tombstones and has caught up. Return the faults
        found. Topics in `skipped` are left out."""
        found = []
        for topic in [each for each in self._topics.values() if each.name not in skipped]:
            for topic_partition, span in topic.spans():
                copy_id, number = self._in_copy(topic_partition)
                end, at = self._doubts.end(copy_id, number), positions.get(topic_partition)
                if end is None or not span or not at or at.offset < max(end, span.end):
                    continue
                partition = self._partition(topic_partition)
                self.phase.begin(f"comparing the keys of {topic.name}-{number} with the source")
                if cause := await self._doubts.settle(
                    self._source, self._client, partition, copy_id
                ):
                    found.append((topic, number, cause))
        return found

    def doubts(self) -> list[str]:
        """Return a warning for each mirrored partition that may have missed tombstones, and has not
        been checked yet for record keys that the source has deleted."""
        return [
            text
            for id, topic in self._topics.items()
            for text in self._doubts.texts(topic.name, self._ids[id].hex(), len(topic.partitions))
        ]

    async def existing(self) -> dict[str, tuple[describing.Listed, describing.Entries]]:
        """Return the metadata and settings of the target cluster's topics, by name.

        The mirror's journal is read afterwards, so that settings which another mirror process has
        just written are not mistaken for an operator's.
        """
        found = await super().existing()
        await self.journal.catch_up()
        return found

    async def _creating(self, batch: Sequence[TopicToCreate], defaults: Mapping[str, str]) -> None:
        await self._settings.claim([(each.source, each.settings) for each in batch])
        arrivals: dict[str, list[str] | None] = {
            each.source.id: [] if counts_from_arrival({**defaults, **each.settings}) else None
            for each in batch
        }
        await self.journal.record(ARRIVALS, arrivals)

    async def _change_settings(
        self, topic: SourceTopic, own: Mapping[str, str], changes: Mapping[str, str | None]
    ) -> None:
        if changes:
            for text in self._settings.kept(topic, own).values():
                self.differs(text)
        await self._settings.follow(topic, own, changes, partial(self._alter, topic))

    async def _write_delay_topics(
        self, topics: list[SourceTopic], positions: Mapping[SourcePartition, CopyPosition]
    ) -> None:
        known = self.journal.section(DELAY_TOPICS)
        upgraded = [topic.id for topic in topics if any(topic.delay_states) and known.get(topic.id)]
        stateless = {t.id: [STATELESS] for t in topics if not t.delay_states and t.id not in known}
        await self.journal.record(DELAY_TOPICS, stateless | dict.fromkeys(upgraded))
        await super()._write_delay_topics(topics, positions)
        await self.journal.record(
            DELAY_TOPICS, {topic.id: [] for topic in topics if any(topic.delay_states)}
        )

    async def _record_times(self, positions: Mapping[SourcePartition, CopyPosition]) -> None:
        known, times = self.journal.section(CURRENT), {}
        for partition, at in positions.items():
            if (topic := self._topics.get(partition.topic_id)) and topic.tombstones_ms is not None:
                moved_ms = abs(at.since_ms - int(known.get(_key(partition), ["0"])[0]))
                if _key(partition) not in known or 0 < topic.tombstones_ms < 10 * moved_ms:
                    times[_key(partition)] = [str(at.since_ms), str(at.offset)]
        await self.journal.record(CURRENT, times)

    async def _is_promoted(self, topic: SourceTopic, here: describing.Listed) -> bool:
        key = topic.id, here.topic_id
        if key not in self._is_copy:
            try:
                found = await self._promoted_topics.has(
                    topic, here.topic_id.hex(), len(here.partitions)
                )
            except ClientError:  # the other topics go on, and the next cycle asks again
                return False
            if None in topic.partitions:
                return found
            self._is_copy[key] = found
        return self._is_copy[key]

    async def held(self) -> Collection[str]:
        """Return the names of the topics that the target mirrors from this source."""
        return [name for name in self._held if self._wanted(name)]

    async def finish(
        self,
        source: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """Complete a round of mirroring by writing group offsets, ACLs, quotas and users to the
        target cluster.

        If a topic was promoted (opened to producers) during the round, the target's group offsets
        in it are left unchanged. A doubted source changes nothing.
        """
        if source.is_doubted:
            return
        filled = await imports.sources(self._client, [t.name for t in self._topics.values()])
        self._topics = {id: each for id, each in self._topics.items() if each.name in filled}
        if self._topics or not source.topics:
            source = await self._with_fresh_entries(source)
            await super().finish(source, positions, faults)
            await self._groups.remove_deleted(source, self._topics)
            await self._record_times(positions)
            if self._groups.failure is not None:
                raise self._groups.failure

    async def _with_fresh_entries(self, source: ClusterDescription) -> ClusterDescription:
        await self.journal.catch_up()
        if self._client.network.wall_ms() - source.taken_ms > STALE_MS:
            source = await self._with_latest_entries(source)
        return source

    def refuse_exposed(self) -> None:
        """Raise Unprotected if the last cycle has held back a topic."""
        for name, why in self.exposed.items():
            raise Unprotected(f"nothing is promoted: topic {name} is not copied, because {why}")

    async def stop(self, source: ClusterDescription, topic_id: str, fault: CopyFault) -> None:
        """Stop mirroring a topic permanently, by storing the fault's message in the setting
        `import.source` of its copy."""
        if await imports.sources(self._client, [fault.topic]):
            reason = f"partition {fault.partition}: {fault.text}"
            copy_state = CopyState(source.cluster_id, topic_id, stopped=reason)
            change = {imports.SOURCE: copy_states.encode(copy_state)}
            await configs.alter(self._client, ConfigOwnerType.TOPIC, {fault.topic: change})


class Mirror(Copier):
    """Copies a live cluster to a cluster of quorate, cycle by cycle."""

    def __init__(
        self,
        source: Client,
        target: Client,
        *,
        wanted: Callable[[str], bool] = lambda name: True,
        replication_factor: int | None = None,
        acting: Collection[str] = (),
        bytes_per_second: int | None = None,
        allows_unprotected: bool = False,
        phase: Phase | None = None,
    ) -> None:
        """Mirror the topics whose names `wanted` accepts. Settings with side effects, such as the
        URL of an object store, are only copied if `acting` names them. With `allows_unprotected`,
        records are copied even if they are more open in the target."""
        phase = phase or Phase()
        cluster = ClusterSource(
            source, wanted=wanted, users=True, reads_back_cheaply=True, phase=phase
        )
        self.target = MirrorTarget(
            target,
            source=source,
            with_latest_entries=cluster.with_latest_entries,
            replication_factor=replication_factor,
            acting=acting,
            wanted=wanted,
            allows_unprotected=allows_unprotected,
            phase=phase,
        )
        super().__init__(
            cluster,
            self.target,
            network=target.network,
            bytes_per_second=bytes_per_second,
            phase=phase,
        )
        self._clients = source, target
        self._quiet = QuietCheck(source, target)
        self._idle: CopyCycle | None = None
        """The last cycle, if it had nothing to do, and nothing has changed since."""
        self._rests_until_s = 0.0
        self._idle_cycles = 0
        """How many whole cycles in a row have had nothing to do, without a rest between them."""

    async def _next_cycle(self) -> CopyCycle:
        """Run a cycle, unless it would find the same as the last, and again have nothing to do."""
        idle, self._idle = self._idle, None
        now_s, now_ms = self._network.now_s(), self._network.wall_ms()
        if (
            idle
            and now_s < self._rests_until_s
            and await self._quiet.is_unchanged(idle.description)
        ):
            if self.progress.current_ms == idle.description.taken_ms:
                self.progress.current_ms = now_ms
            self.progress.cycles += 1
            self._idle_cycles = 0
            self._idle = idle._replace(description=replace(idle.description, taken_ms=now_ms))
            return self._idle
        done = await self.cycle()
        if self._was_idle(done):
            # Only a cycle notes that a partition is up to date, which shows that it has missed no
            # tombstones.
            kept_s = [ms / 1000 for t in done.description.topics if (ms := t.tombstones_ms)]
            rest_s = min([REST_S, *[each / 10 for each in kept_s]])
            self._idle, self._rests_until_s = done, now_s + rest_s
        self._idle_cycles = self._idle_cycles + 1 if self._idle else 0
        return done

    def _was_idle(self, done: CopyCycle) -> bool:
        """Return whether the cycle has copied nothing, and left nothing to try again."""
        return (
            done.is_finished
            and not (done.bytes or done.purges or self._postponed or self.target.state.refusals)
            and all(fault.kind is not CopyFaultKind.UNAVAILABLE for fault in done.faults)
        )

    async def _pause(self, seconds: float) -> None:
        """Wait for the next cycle. An idle mirror also checks halfway, which makes up for the time
        from a check that finds a change until a cycle has read it.

        It does not while the checks keep finding changes that bring nothing to copy, such as the
        records of a stopped topic. That would double the cycles.
        """
        until_s = self._network.now_s() + seconds
        if self._idle and self._idle_cycles <= 1 and until_s < self._rests_until_s:
            await self._network.sleep(seconds / 2)
            if not await self._quiet.has_same_data(self._idle.description):
                self._idle = None
                return
        await self._network.sleep(max(0, until_s - self._network.now_s()))

    async def _copy(
        self,
        tasks: dict[SourcePartition, PartitionCopyTask],
        description: ClusterDescription,
        until_s: float,
    ) -> None:
        """Copy the outstanding records. Then, for compacted partitions that may have missed
        tombstones, compare the copy's keys with the source's. That must happen before the groups'
        offsets in these partitions are written."""
        await super()._copy(tasks, description, until_s)
        if description.is_doubted:
            return
        faulty = {fault.topic for fault in self._faults}
        for topic, partition, cause in await self.target.compare_keys(self.positions, faulty):
            self._report(topic, partition, cause)

    def _report(
        self,
        topic: SourceTopic,
        partition: int | None,
        cause: CopyFaultCause,
        *,
        is_copied_anew: bool = False,
    ) -> None:
        if (
            cause.kind is CopyFaultKind.TOMBSTONES
        ):  # Without the cure, a new copy may end in the same way.
            cure = "raise delete.retention.ms in the source above the time that a copy takes"
            cause = cause._replace(text=f"{cause.text}; {cure}")
        super()._report(topic, partition, cause, is_copied_anew=is_copied_anew)

    async def cycle(self) -> CopyCycle:
        """Run one round of mirroring, which copies all that the source has now.

        If a fault stops a partition's topic, the reason is stored in a setting of the topic's copy.
        So the topic stays stopped across restarts, and starts again when the copy is deleted.
        """
        if not self.progress.cycles and await _is_one_cluster(*self._clients):
            raise CopyRefused(
                "a cluster cannot be mirrored onto itself: the source is this cluster"
            )
        done = await super().cycle()

        async def stop(topic_id: str) -> None:
            await self.target.stop(done.description, topic_id, self.stopped[topic_id])
            del self.stopped[topic_id]

        stopped = [id for id, fault in self.stopped.items() if fault.partition is not None]
        await for_each(self._clients[1], stopped, stop)
        if not done.description.is_doubted:  # Otherwise the refused changes were not tried again.
            self.progress.refused_changes = len(self.target.state.refusals)
            await self.target.state.record_refusals()
        ids, journal = (
            {topic.name: topic.id for topic in done.description.topics},
            self.target.journal,
        )
        first_purges: dict[str, list[str]] = {}
        for purge, text in zip(done.purges, done.notices, strict=True):
            topic_id = ids.get(purge.topic, "")
            is_known = topic_id in journal.section(PURGED) or topic_id in first_purges
            is_first = bool(topic_id) and not is_known
            if is_first:
                first_purges[topic_id] = [text]
            if is_first or purge.kind is CopyFaultKind.OVERTAKEN:
                self.target.differs(text)
        await journal.record(PURGED, first_purges)
        if journal.is_denied:
            self.target.differs(DENIED)
        return done


def _key(topic_partition: SourcePartition) -> str:
    return f"{topic_partition.topic_id} {topic_partition.partition}"


async def _is_one_cluster(source: Client, target: Client) -> bool:
    """Return whether both clients are connected to the same cluster.

    Equal cluster ids are not enough, because two clusters may have been formatted with one id. They
    must also share a broker's address or, since one cluster can have several listeners, a topic id.
    """
    there, here = await source.metadata(), await target.metadata()
    addresses = [{(b.host, b.port) for b in each.brokers} for each in (there, here)]
    ids = [{t.topic_id for t in each.topics if any(t.topic_id)} for each in (there, here)]
    is_shared = addresses[0] & addresses[1] or ids[0] & ids[1]
    return there.cluster_id == here.cluster_id and bool(is_shared)
