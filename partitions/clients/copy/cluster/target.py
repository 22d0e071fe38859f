"""Writes to a quorate cluster as the target of a copy.

Each topic is created closed to producers, as *being filled*, with a copy state that names its
source. Only a topic with the matching copy state is ever written to. So nothing is overwritten, and
an interrupted copy resumes at the topic's end offsets.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from metadata.cluster.feature_levels import RECORDED_QUEUES
from metadata.cluster.settings import ConfigSource, topic_definition
from metadata.cluster.settings.consistency import DEAD_LETTER_PREFIX, DEAD_LETTERS
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.topics import INHERITED_RETENTION
from partitions.clients.copy import refusals
from partitions.clients.copy.batches import read_chunk
from partitions.clients.copy.cluster import (
    copy_states,
    creating,
    delay_topics,
    describing,
    protection,
    settings,
)
from partitions.clients.copy.cluster.copy_states import CopyState, RestoreScope
from partitions.clients.copy.cluster.current_broker import latest_metadata
from partitions.clients.copy.cluster.groups import GroupWriter, Offsets
from partitions.clients.copy.cluster.journal import MirrorJournal
from partitions.clients.copy.cluster.queues import QueueWriter
from partitions.clients.copy.cluster.security import refusal
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.comparison import CopyComparison, compare
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference
from partitions.clients.copy.in_use import InUse
from partitions.clients.copy.model import (
    JOURNAL,
    ClusterDescription,
    CopiedGroup,
    CopyChunk,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    CopySubject,
    Read,
    SourcePartition,
    SourceTopic,
    offsets_text,
    pages,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import (
    CONTROLLER,
    Client,
    ClientError,
    TopicPartition,
    cluster,
    configs,
    delays,
    imports,
    results,
    topics,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from raftlog.thresholds import threshold

CALL_BYTES = threshold(8 * 1024 * 1024, tiny=(2000,))
RECHECK_S: Final = 10.0
"""A copier verifies its cached view of the target cluster again this many seconds after the end
of the cycle that last did so."""
ACL_LAG_S: Final = (0.1, 0.4, 1.5)
"""The pauses after which a topic that seems too open is checked again, because the broker that was
asked may not have applied the latest ACLs."""
_TOO_NEW: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)


class ClusterTarget:
    """Implements `CopyTarget` for a quorate cluster, which imports batches at their original
    offsets."""

    keeps_generations = False

    def __init__(
        self,
        client: Client,
        *,
        journal: MirrorJournal | None = None,
        replication_factor: int | None = None,
        acting: Collection[str] = (),
        restore: RestoreScope | None = None,
        in_use: Callable[[ClusterDescription, CopySubject], Awaitable[InUse]] | None = None,
        allows_unprotected: bool = False,
        phase: Phase | None = None,
    ) -> None:
        """Prepare to mirror or restore into the cluster that `client` is connected to.

        - `journal` is a mirror's record of what it has written. With it, those settings, ACLs,
          quotas and users follow changes in the source, unless `in_use` says that the target's
          clients depend on them.
        - `acting` names the settings that are copied although they have side effects.
        - `restore` has a restore's arguments. They are stored in each topic's setting
          `import.source`, so that different restores of one topic are told apart.
        - With `allows_unprotected`, records are copied even if they are more open here.
        """
        self.exposed: dict[str, str] = {}
        """Why each topic that is held back would be more open here than in the source, by name."""
        self._allows_unprotected = allows_unprotected
        self._journal = journal
        self.differences: dict[str, CopyFinding] = {}
        """Each way in which the target differs from the source, by its message."""
        self.phase = phase or Phase()
        self._client = client
        self._replication_factor = replication_factor
        self._minimum_factor = 1
        """The target's `min.replication.factor`, which `defaults` finds out."""
        self._restore = restore
        self.state = StateWriter(
            client, journal, acting=acting, differs=self.differs, in_use=in_use
        )
        self._groups = GroupWriter(client, self.state, self.phase)
        self._queues = QueueWriter(client, self.state)
        self._marks_inherited = False
        """Whether the cluster's feature level allows `retention.inherited.ms`."""
        self._recheck_s = 0.0
        self._is_rechecking = False
        self._topics: dict[str, SourceTopic] = {}
        """The source topics that are currently being copied into this cluster, keyed by their id in
        the source."""
        self._ids: dict[str, bytes] = {}
        """Maps a topic's id in the source to the id of its copy in the target."""
        self._delay_topics: set[str] = set()
        """The source ids of the topics whose copies are delay topics."""
        self._delay_states: dict[SourcePartition, bytes] = {}
        self._starts: dict[SourcePartition, int] = {}

    def differs(self, found: CopyFinding | str) -> None:
        """Record a way in which the target differs from the source."""
        if isinstance(found, str):
            found = difference(FindingKind.UNEQUAL, text=found)
        self.differences.setdefault(str(found), found)

    def copy_state(self, source: ClusterDescription, topic: SourceTopic) -> CopyState:
        """Return the marker for the copy of `topic`, which is stored in its setting
        `import.source`. It names the source cluster and topic, and for a restore also the restore's
        arguments."""
        return CopyState(source.cluster_id, topic.id, self._restore)

    async def open(self, names: Collection[str]) -> None:
        """End the copying into these topics, and open them to producers. Delay topics among them
        start delivering their due records."""
        targets = {
            t.name: t.delay_target
            for t in self._topics.values()
            if t.id in self._delay_topics and t.is_bound
        }
        self.phase.begin(f"opening {len(names):,} topics to producers")
        for finding in await delay_topics.open_topics(self._client, names, targets):
            self.differs(finding)

    async def compare(self, source: ClusterDescription) -> CopyComparison:
        """Describe the target cluster, and compare it with `source`."""
        names = {topic.name for topic in source.topics}
        here = await describing.describe_cluster(
            self._client, names.__contains__, with_users=True, phase=self.phase, role="target"
        )
        return compare(source, here, refused=self.state.refusals)

    async def validate(self, source: ClusterDescription) -> None:
        """Report the settings, users, quotas and ACLs that a copy would not write, without changing
        anything. This target cannot write them afterwards."""
        self.phase.begin("checking the settings, quotas and ACLs")
        self.state.validate_only = True
        await self._write_cluster_settings(source, await self.existing())
        if DEAD_LETTER_PREFIX in source.settings:
            # The cluster would check these names against the prefix that it has before the copy.
            source = replace(source, groups=list(map(_without_dead_letters, source.groups)))
        await self._queues.note_new(source)
        await self.state.group_settings(source)
        await self.state.security(source)

    # --- topics

    async def existing(self) -> dict[str, tuple[describing.Listed, describing.Entries]]:
        """Return the metadata and settings of the target cluster's topics by name, without internal
        topics and `__mirror_journal`, in which mirrors record their writes."""

        async def attempt() -> dict[str, tuple[describing.Listed, describing.Entries]]:
            metadata = await latest_metadata(self._client)
            listed = {
                t.name: t
                for t in metadata.topics
                if t.name and t.name not in {*INTERNAL_TOPICS, JOURNAL}
            }
            entries = await describing.described(self._client, ConfigOwnerType.TOPIC, listed)
            deleted = {name for name, own in entries.items() if not own}
            return {n: (listed[n], entries.get(n, {})) for n in listed if n not in deleted}

        return await self._client.retrying(attempt)

    def obstacle(
        self, source: ClusterDescription, topic: SourceTopic, entries: describing.Entries
    ) -> CopyFaultCause | None:
        """Return why an existing topic with the settings `entries` cannot receive the copy of
        `topic`, or None if it can."""
        found = copy_states.text_in(entries)
        copy_state = copy_states.decode(found)
        if copy_state and copy_state._replace(opening="") == self.copy_state(source, topic):
            return None
        text = (
            f"it is being filled from {found}" if found else "the target has a topic of this name"
        )
        if not entries:
            text += ", which may be the copy: this user lacks DESCRIBE_CONFIGS on it"
        return CopyFaultCause(CopyFaultKind.EXISTS, 0, -1, text)

    async def begin(
        self, source: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> dict[str, CopyFaultCause]:
        """Prepare the target cluster for a round of copying: write the cluster-wide settings,
        create or update the topics, and set `positions` from the end offsets that they already
        have.

        Returns, by source topic id, the reason for each topic that cannot be written. Raises
        Unprotected if the source has ACLs or logins, and the target does not.
        """
        self.phase.begin("reading the target's topics")
        await imports.require(self._client)
        await self._require_protection(source)
        present = await self.existing()
        if not source.is_doubted:
            await self._write_cluster_settings(source, present)
        defaults, brokers = await self.defaults()
        absent = [topic for topic in source.topics if topic.name not in present]
        causes = await self.create(source, absent, defaults, brokers)
        refused = {t.id: self._refused(t, causes[t.name].text) for t in absent if t.name in causes}
        if created := {topic.name for topic in absent} - causes.keys():
            present = await creating.once_listed(self._client, created, self.existing)
        self._topics, self._delay_topics = {}, set()

        async def update(topic: SourceTopic) -> CopyFaultCause | None:
            if topic.name not in present:
                return CopyFaultCause(CopyFaultKind.UNAVAILABLE, 0, -1, "it is not created yet")
            listed, entries = present[topic.name]
            cause = self.obstacle(source, topic, entries) or await self._grow(topic, listed)
            if cause is None:
                self._adopt(topic, listed, positions)
                if not source.is_doubted:
                    await self._follow_settings(topic, entries, defaults)
            return cause

        others = [topic for topic in source.topics if topic.id not in refused]
        self.phase.begin("updating topics", len(others))
        outcomes = await for_each(self._client, others, update, self.phase)
        for topic, cause in zip(others, outcomes, strict=True):
            if cause is None:
                self._topics[topic.id] = topic
            else:
                refused[topic.id] = cause
        if self._client.network.now_s() >= self._recheck_s:
            await self._recheck(positions)
        for topic_id, error in (await self._find(positions)).items():
            topic = self._topics.pop(topic_id)
            refused[topic_id] = self._refused(topic, f"it cannot be written: {error}")
        return refused | await self._hold_back_exposed(source)

    async def _require_protection(self, source: ClusterDescription) -> None:
        if not self._allows_unprotected:
            await protection.require_protection(self._client, source)

    async def _hold_back_exposed(self, source: ClusterDescription) -> dict[str, CopyFaultCause]:
        """Return a cause for each topic that is more open here than in the source, by id, and leave
        it out of this cycle. Users and ACLs normally follow the records, but come first if that may
        close a topic."""
        names = [topic.name for topic in self._topics.values()]
        found = await protection.exposed(self._client, source, names, self._journal)
        if found and not source.is_doubted:
            source = await self._with_fresh_entries(source)
            await self.state.security(source, with_quotas=False)
            if self._allows_unprotected:
                return {}
            for pause_s in (0, *ACL_LAG_S):
                await self._client.network.sleep(pause_s)
                found = await protection.exposed(self._client, source, names, self._journal)
                if found.keys() <= self.exposed.keys():
                    break
        self.exposed = {} if self._allows_unprotected else found
        held = [topic for topic in self._topics.values() if topic.name in self.exposed]
        for topic in held:
            del self._topics[topic.id]
        return {t.id: self._refused(t, f"it is not copied, because {found[t.name]}") for t in held}

    async def _with_fresh_entries(self, source: ClusterDescription) -> ClusterDescription:
        """Return `source`. A mirror overrides this, because its source may have changed."""
        return source

    async def _write_cluster_settings(
        self,
        source: ClusterDescription,
        present: Mapping[str, tuple[describing.Listed, describing.Entries]],
    ) -> None:
        others = [name for name, (_, own) in present.items() if self._is_other(source, own)]
        await self.state.cluster_settings(source, has_others=bool({*others} - {source.registry}))

    def _refused(self, topic: SourceTopic, text: str) -> CopyFaultCause:
        """Note that the cluster has refused a topic, which the next cycle tries again."""
        self.state.refusals[refusals.of_topic(topic.name)] = f"{topic.name}: {text}"
        return CopyFaultCause(CopyFaultKind.UNAVAILABLE, 0, -1, text)

    async def _grow(self, topic: SourceTopic, listed: describing.Listed) -> CopyFaultCause | None:
        """Add the partitions that a topic's copy lacks, or return why that is refused."""
        if len(listed.partitions) < len(topic.partitions):
            try:
                await topics.grow(self._client, topic.name, len(topic.partitions), idempotent=True)
            except ClientError as error:
                if error.retriable or error.unknown:
                    raise
                if error.code is not ErrorCode.INVALID_PARTITIONS:  # it has them already
                    return self._refused(topic, f"it cannot get more partitions: {error.reason}")
        return None

    def _is_other(self, source: ClusterDescription, entries: describing.Entries) -> bool:
        """Return whether the target's topic with the settings `entries` is not part of this mirror
        or restore: it is an ordinary topic, or is being filled from another source or by another
        restore."""
        copy_state = copy_states.decode(copy_states.text_in(entries))
        return not copy_state or (copy_state.cluster_id, copy_state.restore) != (
            source.cluster_id,
            self._restore,
        )

    async def held(self) -> Collection[str]:
        """Return the topics that earlier rounds of copying have written, of which a restore has
        none.

        The copier uses them to notice topics that vanish from the source. A restore copies in a
        single round, so that cannot happen.
        """
        return ()

    def is_first_copy(self, partition: SourcePartition, offset: int) -> bool:
        """Return False, because a restore never skips records."""
        return False

    async def defaults(self) -> tuple[dict[str, str], int]:
        """Return the settings that a new topic would get in the target, and the number of
        brokers."""
        trial = wire.create_topics.CreatableTopic(
            name="quorate-copy-defaults", num_partitions=1, replication_factor=1
        )
        request = wire.create_topics.CreateTopicsRequest(
            topics=[trial], timeout=self._client.broker_timeout_ms, validate_only=True
        )
        accept = [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.TOPIC_ALREADY_EXISTS]
        response = await topics.request_with_minimum(self._client, request, accept, idempotent=True)
        self._minimum_factor = trial.replication_factor
        if not self._marks_inherited:
            self._marks_inherited = await cluster.feature_level(self._client) >= RECORDED_QUEUES
        entries = [entry for topic in response.topics for entry in topic.configs or ()]
        describe = wire.describe_cluster.DescribeClusterRequest(include_fenced_brokers=True)
        brokers = len((await self._client.request(CONTROLLER, describe)).brokers)
        return {entry.name: entry.value for entry in entries if entry.value is not None}, brokers

    def settings_of(self, topic: SourceTopic, defaults: Mapping[str, str]) -> dict[str, str]:
        """Return the settings for a topic's copy, and report those that are left out."""
        wanted = settings.of_topic(topic, defaults)
        if not self._marks_inherited:
            wanted.pop(INHERITED_RETENTION, None)
        return self.state.accepted(f"topic {topic.name}", wanted, topic_definition)

    def replicas_of(self, topic: SourceTopic, brokers: int) -> int:
        """Return the replication factor for a topic's copy: the requested one, or else the
        source's, limited to the number of brokers and raised to the target's minimum."""
        if self._replication_factor is not None:
            return self._replication_factor
        if topic.replication_factor > brokers:
            wanted = topic.replication_factor
            self.differs(
                difference(FindingKind.FEWER_REPLICAS, topic.name, replicas=brokers, wanted=wanted)
            )
        return max(min(topic.replication_factor, brokers), self._minimum_factor)

    async def create(
        self,
        source: ClusterDescription,
        absent: Sequence[SourceTopic],
        defaults: Mapping[str, str],
        brokers: int,
        *,
        validate_only: bool = False,
    ) -> dict[str, CopyFaultCause]:
        """Create the topics' copies, unless topics of these names exist. Returns the cause for each
        that the cluster refuses, by name."""

        def copy_of(topic: SourceTopic) -> creating.TopicToCreate:
            copy_state = copy_states.encode(self.copy_state(source, topic))
            given = self.settings_of(topic, defaults) | {imports.SOURCE: copy_state}
            return creating.TopicToCreate(topic, self.replicas_of(topic, brokers), given)

        async def send(batch: list[creating.TopicToCreate]) -> dict[str, ClientError]:
            await self._creating(batch, defaults)
            return await creating.create(self._client, batch, validate_only=validate_only)

        self.phase.begin("checking topics" if validate_only else "creating topics", len(absent))
        errors: dict[str, ClientError] = {}
        for batch in creating.in_batches(map(copy_of, absent)):
            errors |= await send(batch)
            # Each of these becomes a delay topic when the feature level allows that.
            too_new = [
                topic
                for topic, _, _ in batch
                if topic.delay_target and topic.name in errors
                if errors[topic.name].code is ErrorCode.UNSUPPORTED_VERSION
            ]
            for topic in too_new:
                del errors[topic.name]
            errors |= await send([copy_of(_without_delay(topic)) for topic in too_new])
            self.phase.advance(len(batch))
        return {
            name: CopyFaultCause(
                CopyFaultKind.UNAVAILABLE, 0, -1, f"it cannot be created: {error.reason}"
            )
            for name, error in errors.items()
        }

    async def _creating(
        self, batch: Sequence[creating.TopicToCreate], defaults: Mapping[str, str]
    ) -> None:
        """Do nothing. This hook runs just before these copies are created, and a mirror overrides
        it to record that it wrote their settings."""

    def _adopt(
        self,
        topic: SourceTopic,
        listed: describing.Listed,
        positions: dict[SourcePartition, CopyPosition],
    ) -> None:
        """Take the target's topic `listed` as the copy of `topic`."""
        if self._ids.get(topic.id) != listed.topic_id:  # a copy that was deleted begins again
            self._ids[topic.id] = listed.topic_id
            for partition, _ in topic.spans():
                positions.pop(partition, None)
                self._delay_states.pop(partition, None)

    async def _follow_settings(
        self, topic: SourceTopic, entries: describing.Entries, defaults: Mapping[str, str]
    ) -> None:
        """Update an existing topic in the target cluster, so that it has the settings that the
        source's `topic` has now."""
        wanted = self.settings_of(topic, defaults)
        own = describing.values_of(entries, ConfigSource.DYNAMIC_TOPIC)
        changes = {
            key: wanted.get(key)
            for key in sorted({*own, *wanted})
            if own.get(key) != wanted.get(key) and (key in wanted or settings.follows_source(key))
        }
        await self._change_settings(topic, own, changes)
        is_refused = refusals.of_topic_settings(topic.name) in self.state.refusals
        if topic.delay_target and (DELAY_TARGET in own or not is_refused):
            self._delay_topics.add(topic.id)

    async def _change_settings(
        self, topic: SourceTopic, own: Mapping[str, str], changes: Mapping[str, str | None]
    ) -> None:
        """Apply `changes` to the settings of a topic's copy, whose current values are `own`. None
        removes a setting.

        A mirror overrides this, so that it does not overwrite settings that an operator has changed
        in the target.
        """
        if changes:
            await self._alter(topic, changes)

    async def _alter(self, topic: SourceTopic, changes: Mapping[str, str | None]) -> bool:
        """Change the settings of a topic's copy, and return whether the cluster accepted the
        changes."""
        change = configs.alter(self._client, ConfigOwnerType.TOPIC, {topic.name: changes})
        return await self.state.attempt(refusals.of_topic_settings(topic.name), change)

    async def _recheck(self, positions: dict[SourcePartition, CopyPosition]) -> None:
        """Discard what is cached about the target cluster, and remove each entry of `positions`
        that no longer matches its partition's end offset there.

        Other clients may have changed the target cluster, and the forced recovery of a partition
        after a lost majority may have dropped records there.
        """
        self.state.forget()
        self._groups.forget()
        self._queues.forget()
        self._delay_states = {}
        partitions = [p for t in self._topics.values() for p, _ in t.spans() if p in positions]
        for some in pages(partitions, 1000):
            ends = await self._append(dict.fromkeys(some, imports.ImportPiece(0, b"", 0)))
            for partition, filled in ends.items():
                if isinstance(filled, imports.Filled) and filled.end != positions[partition].offset:
                    del positions[partition]
        self._recheck_s = self._client.network.now_s() + RECHECK_S
        self._is_rechecking = True

    async def _find(self, positions: dict[SourcePartition, CopyPosition]) -> dict[str, ClientError]:
        """Add to `positions` the partitions that it lacks and that the target cluster already has
        records of. Their end offsets come from the responses to import requests without batches.

        Returns the errors of the topics that a mirror may not write, by id.
        """
        partitions = [p for t in self._topics.values() for p, _ in t.spans() if p not in positions]
        all_denied: dict[str, ClientError] = {}
        self.phase.begin("finding the ends of the copied partitions", len(partitions))
        for some in pages(partitions, 1000):
            found = await self._append(dict.fromkeys(some, imports.ImportPiece(0, b"", 0)))
            ends, denied = self._filled(found)
            all_denied |= denied
            begun = {partition: filled for partition, filled in ends.items() if filled.end}
            self.phase.advance(len(some) - len(begun))
            resumed = await for_each(
                self._client, begun.items(), lambda each: self._position(*each), self.phase
            )
            positions.update(zip(begun, resumed, strict=True))
        return all_denied

    def _filled(
        self, found: Mapping[SourcePartition, imports.Filled | ClientError]
    ) -> tuple[dict[SourcePartition, imports.Filled], dict[str, ClientError]]:
        """Split the results of an import from the errors of the topics that a mirror may not write.

        Other errors are raised. So are all of a restore, which cannot finish without the topic.
        """
        denied = {
            partition.topic_id: result
            for partition, result in found.items()
            if isinstance(result, ClientError) and self._restore is None
            if result.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
        }
        return results({p: each for p, each in found.items() if p.topic_id not in denied}), denied

    async def _position(self, partition: SourcePartition, filled: imports.Filled) -> CopyPosition:
        return CopyPosition(filled.log_start, filled.end, self._client.network.wall_ms())

    # --- records

    def _partition(self, topic_partition: SourcePartition) -> TopicPartition:
        return TopicPartition(
            self._topics[topic_partition.topic_id].name, topic_partition.partition
        )

    async def _append(
        self, pieces: Mapping[SourcePartition, imports.ImportPiece]
    ) -> dict[SourcePartition, imports.Filled | ClientError]:
        """Send each partition's batches to the target cluster in an import request, which stores
        them at their original offsets. Returns each partition's result or error.

        A partition is retried until the timeout if it is so new that its broker does not know it
        yet.
        """
        network, found = self._client.network, dict[SourcePartition, imports.Filled | ClientError]()
        deadline_s = network.now_s() + self._client.timeout_s
        while True:
            partitions = {
                self._partition(topic_partition): topic_partition for topic_partition in pieces
            }
            sent = {
                partition: pieces[topic_partition]._replace(
                    topic_id=self._ids[topic_partition.topic_id]
                )
                for partition, topic_partition in partitions.items()
            }
            for partition, result in (await imports.append(self._client, sent)).items():
                found[partitions[partition]] = result
                if not isinstance(result, ClientError):
                    self._starts[partitions[partition]] = result.log_start
            pieces = {
                topic_partition: piece
                for topic_partition, piece in pieces.items()
                if isinstance(error := found[topic_partition], ClientError)
                and error.code in _TOO_NEW
            }
            if not pieces or network.now_s() > deadline_s:
                return found
            await network.sleep(self._client.retry.backoff_s)

    def read_back(self, partition: SourcePartition, position: CopyPosition) -> Read:
        """Return a function that reads batches back from the partition's copy in the target
        cluster."""
        return partial(read_chunk, self._client, self._partition(partition))

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> dict[SourcePartition, CopyFaultCause]:
        """Append each partition's batches to the target cluster at their original offsets, and
        return a fault for each partition that failed."""
        calls: list[dict[SourcePartition, imports.ImportPiece]] = []
        size = CALL_BYTES
        for partition, chunk in chunks.items():
            if (size := size + len(chunk.batches)) > CALL_BYTES or not calls:
                calls.append({})
                size = len(chunk.batches)
            # A copy's first chunk also moves the empty partition's log start offset to where the
            # source's records begin.
            is_first = chunk.start == positions[partition].first
            calls[-1][partition] = imports.ImportPiece(
                offset=0 if is_first else chunk.start,
                batches=chunk.batches,
                end=chunk.end,
                log_start=chunk.start if is_first else 0,
            )
        failed = {}
        for found in await self._client.network.gather([self._append(each) for each in calls]):
            for partition, result in found.items():
                if isinstance(result, ClientError):
                    failed[partition] = _unwritten(chunks[partition], result)
                    self._recheck_s = 0.0
        return failed

    # --- all else

    async def finish(
        self,
        source: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """Complete a round of copying by writing everything other than records to the target
        cluster: the delivery state of delay topics, log start offsets, group settings and offsets,
        users, quotas and ACLs."""
        stopped = {fault.topic for fault in faults if fault.kind is not CopyFaultKind.UNAVAILABLE}
        self._topics = {id: each for id, each in self._topics.items() if each.name not in stopped}
        self.phase.begin("writing the states of delay topics, trims and the settings of groups")
        await self._write_delay_topics(
            [t for t in source.topics if t.id in self._delay_topics and t.id in self._topics],
            positions,
        )
        trims = {
            partition: imports.ImportPiece(at.offset, b"", at.offset, span.start)
            for topic in self._topics.values()
            for partition, span in topic.spans()
            if span and (at := positions.get(partition))
            if self._starts.get(partition, 0) < span.start <= at.offset
        }
        if trims:
            _, denied = self._filled(await self._append(trims))
            for topic_id, error in denied.items():
                self.state.refused(refusal(refusals.of_topic(self._topics[topic_id].name), error))
        await self._queues.note_new(source)
        await self.state.group_settings(source)
        offsets_by_group = [(group, self._offsets(group, positions)) for group in source.groups]
        await self._groups.write(offsets_by_group)
        names = {id: each.name for id, each in self._topics.items()}
        await self._groups.write_starts(source, names)
        await self._queues.write(source, names)
        counts = len(source.users), len(source.quotas), len(source.acls)
        self.phase.begin("writing {:,} credentials, {:,} quotas and {:,} ACLs".format(*counts))
        await self.state.security(source)
        # However long the check of all groups takes, cycles without it follow.
        if self._is_rechecking and self._recheck_s:
            self._recheck_s = self._client.network.now_s() + RECHECK_S
        self._is_rechecking = False

    async def _write_delay_topics(
        self, topics: list[SourceTopic], positions: Mapping[SourcePartition, CopyPosition]
    ) -> None:
        """Tell the target cluster which records of the delay topics are already delivered or
        cancelled, where that has changed. If a backup lacks this information for a topic, all its
        records are marked as delivered."""
        states = {}
        for topic in topics:
            for topic_partition in [
                topic_partition
                for topic_partition, _ in topic.spans()
                if topic_partition in positions
            ]:
                if not topic.delay_states and self._restore:
                    states[topic_partition] = delays.all_done(positions[topic_partition].offset)
                elif (
                    topic.delay_states
                    and (state := topic.delay_states[topic_partition.partition])
                    and state.data
                ):
                    states[topic_partition] = state.data
        new = {
            self._partition(p): own for p, own in states.items() if self._delay_states.get(p) != own
        }
        await delay_topics.write_states(self._client, new)
        self._delay_states = states

    def _offsets(
        self, group: CopiedGroup, positions: Mapping[SourcePartition, CopyPosition]
    ) -> Offsets:
        """Return the offsets to commit for `group` in the target cluster. Each is capped at the end
        of the records that were copied of its partition."""
        found = {}
        for each in group.offsets:
            partition = SourcePartition(each.topic_id, each.partition)
            if each.topic_id in self._topics and partition in positions:
                found[self._partition(partition)] = replace(
                    each, offset=min(each.offset, positions[partition].offset), done=0
                )
        return found


def _without_delay(topic: SourceTopic) -> SourceTopic:
    return replace(topic, settings={k: v for k, v in topic.settings.items() if k != DELAY_TARGET})


def _without_dead_letters(group: CopiedGroup) -> CopiedGroup:
    return replace(group, settings={k: v for k, v in group.settings.items() if k != DEAD_LETTERS})


def _unwritten(chunk: CopyChunk, error: ClientError) -> CopyFaultCause:
    text = f"the target does not take {offsets_text(chunk.start, chunk.end)}: {error}"
    return CopyFaultCause(CopyFaultKind.UNAVAILABLE, chunk.start, chunk.end, text)
