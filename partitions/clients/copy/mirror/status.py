"""Reports how far a mirror has got, by comparing both clusters. It only reads, and needs no running
copier."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from enum import StrEnum
from itertools import compress
from typing import NamedTuple

from msgspec import json
from msgspec.structs import replace

from partitions.clients.copy.cluster import copy_states, registry_topic
from partitions.clients.copy.cluster.copy_states import CopyState
from partitions.clients.copy.cluster.describing import (
    HIDDEN_GROUPS,
    describe_cluster,
    hidden,
    user_names,
)
from partitions.clients.copy.cluster.journal import (
    COPIES,
    PROMOTED,
    PURGED,
    REFUSALS,
    SELECTIONS,
    MirrorJournal,
)
from partitions.clients.copy.comparison import (
    ComparedItem,
    CopyComparison,
    CopyVerdict,
    compare,
    is_purge,
    overtaken_text,
    purge_text,
)
from partitions.clients.copy.findings import CopyFinding, CopyOutcome, sentences, some_of
from partitions.clients.copy.mirror import groups, promoted
from partitions.clients.copy.mirror.tombstones import Doubts
from partitions.clients.copy.mirror.topic_settings import TopicSettings
from partitions.clients.copy.model import (
    DOUBT,
    ClusterDescription,
    CopyFaultKind,
    CopySubject,
    OffsetSpan,
    SourceTopic,
    TopicSelection,
    offsets_text,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets
from partitions.protocol.internal_topics import INTERNAL_TOPICS


class MirrorState(StrEnum):
    """Says how the copy of a partition compares with its source."""

    CURRENT = "current"
    BEHIND = "behind"
    STOPPED = "stopped"
    UNKNOWN = "unknown"
    """The source was not queried or is doubted, or a partition leader did not respond."""


class MirroredPartition(NamedTuple):
    """Compares the end of a mirrored partition with that of its source."""

    topic: str
    partition: int
    state: MirrorState
    end: int | None
    """The end offset of the copy, or None if its leader did not respond."""
    source_end: int | None = None
    """The last stable offset in the source, or None if it is unknown."""
    lag: int | None = None
    """The number of offsets that the copy lacks, including those held back by an open transaction
    in the source."""
    reason: str | None = None
    """The reason why the partition's mirroring has stopped, or None."""


class MirrorStatus(NamedTuple):
    """The state of a cluster's mirrored partitions, and how the cluster compares with its
    source."""

    partitions: list[MirroredPartition]
    description: ClusterDescription | None
    """The source cluster's topics, groups and settings, without the topics that are already
    promoted (opened to producers in the target). It is None if the source was not queried."""
    comparison: CopyComparison
    """The verdict on every topic, group, setting, ACL, quota and user of the source."""
    unmirrored: tuple[str, ...] = ()
    """The wanted topics of the source that the mirror was told to leave out."""

    def findings(self) -> list[CopyFinding]:
        """Return what keeps the mirror from being sound. Lag is not among it."""
        reasons = {each.topic: each.reason for each in self.partitions if each.reason}
        stopped = [f"{topic}: {reason}" for topic, reason in reasons.items()]
        return [
            *sentences(CopyOutcome.MIRROR_STOPPED, stopped),
            *sentences(CopyOutcome.MIRROR_DIFFERS, self.comparison.texts(CopyVerdict.DIFFERENT)),
        ]


async def status(
    target: Client, source: Client | None, wanted: Callable[[str], bool], phase: Phase | None = None
) -> MirrorStatus:
    """Compare the target with the `wanted` topics of the source.

    The target is read first. So if a copy is ahead, the source must have lost records.
    """
    phase = phase or Phase()
    phase.begin("reading the target's topics")
    unreadable: list[str] = []
    mirrored = await copy_states.mirrored(target, unreadable.append)
    own = {name: copy_state for name, copy_state in mirrored.items() if wanted(name)}
    listed = (await target.metadata(own)).topics if own else []
    topic_partitions = [
        TopicPartition(t.name or "", n) for t in listed for n in range(len(t.partitions))
    ]
    found = await offsets.list_offsets(target, dict.fromkeys(topic_partitions, offsets.LATEST))
    ends = {p: None if isinstance(at, ClientError) else at.offset for p, at in found.items()}
    there, findings, reported = None, list[ComparedItem](), set[str]()
    unmirrored: tuple[str, ...] = ()
    reasons = {name: copy_state.stopped for name, copy_state in own.items()}
    if source is not None:
        audit = _Audit(source, target, wanted, mirrored)
        there, findings = await audit.run(phase)
        reasons |= audit.reasons
        unmirrored = audit.unmirrored
        reported = {n for n in audit.overtaken if mirrored[n].stopped_by is CopyFaultKind.OVERTAKEN}
    elif unknown := [name for name in unreadable if wanted(name) and name not in INTERNAL_TOPICS]:
        text = "mirrored topics may be missing, because this user lacks DESCRIBE_CONFIGS on "
        text += some_of(unknown)
        findings.append(ComparedItem(CopySubject.TOPIC, CopyVerdict.NOTICE, text))
    topics = {topic.name: topic for topic in there.topics} if there else {}
    for name in filter(wanted, reasons):
        # The copier may not have added new partitions yet.
        for number in range(len(topics[name].partitions) if name in topics else 1):
            ends.setdefault(TopicPartition(name, number), 0 if name in own else None)
    partitions = [_partition(p, ends[p], topics, reasons[p.topic]) for p in sorted(ends)]
    stopped = [
        ComparedItem(CopySubject.TOPIC, CopyVerdict.DIFFERENT, f"{n}: {why}")
        for n, why in reasons.items()
        if why and n not in reported
    ]
    for text in await unmatched_patterns(target, source, wanted):
        findings.append(ComparedItem(None, CopyVerdict.DIFFERENT, text))
    return MirrorStatus(partitions, there, CopyComparison(stopped + findings), unmirrored)


async def unmatched_patterns(
    target: Client, source: Client | None, wanted: Callable[[str], bool]
) -> list[str]:
    """Return a sentence for each pattern of `--topic` that matches nothing in either cluster."""
    if not isinstance(wanted, TopicSelection):
        return []
    names: list[str] = []
    for client in (target, source):
        if client is not None and wanted.unmatched(names):
            names += [topic.name or "" for topic in (await client.metadata()).topics]
    return wanted.unmatched(names)


class _Audit:
    """Sorts the source's topics into mirrored, promoted, left out and stopped ones, and compares
    the mirrored ones with their copies."""

    def __init__(
        self,
        source: Client,
        target: Client,
        wanted: Callable[[str], bool],
        mirrored: Mapping[str, CopyState],
    ) -> None:
        self.reasons: dict[str, str | None] = {}
        """Maps a topic's name to the reason why its mirroring has stopped, or to None."""
        self.overtaken: set[str] = set()
        """The topics that have a finding about records which were lost before they were copied."""
        self.unmirrored: tuple[str, ...] = ()
        self._source = source
        self._target = target
        self._wanted = wanted
        self._mirrored = mirrored
        self._journal = MirrorJournal(target)
        self._promoted = promoted.PromotedTopics(source, target, self._journal)

    async def run(self, phase: Phase) -> tuple[ClusterDescription, list[ComparedItem]]:
        """Compare a mirror's source and target clusters. Return a description of the source,
        without the topics that are already promoted (opened to producers), and the result for each
        compared item. Nothing is compared with a doubted source."""
        here = await describe_cluster(
            self._target, TopicSelection(), with_users=True, phase=phase, role="target"
        )
        there = await describe_cluster(self._source, self._wanted, with_users=True, phase=phase)
        if there.is_doubted:
            doubt = ComparedItem(None, CopyVerdict.DIFFERENT, str(DOUBT))
            return _with_topics(there, []), [doubt]
        phase.begin(f"comparing {len(there.topics):,} topics and {len(there.groups):,} groups")
        await self._journal.load(there.cluster_id)
        moved = {topic.name for topic in there.topics if self._has_moved(topic)}
        there = self._as_asked_for(there)
        self.unmirrored = tuple(n for n in there.left_out if self._wanted(n) and n not in moved)
        findings = [*_of_registry(there, here), *await self._of_unexported_users(there)]
        topics, copies = ({topic.name: topic for topic in each.topics} for each in (there, here))
        for name, copy_state in self._mirrored.items():
            if self._wanted(name) or name in topics:
                self.reasons[name] = _why_stopped(copy_state, there, topics.get(name))
        promoted_names = await self._promoted_among(there.topics, copies)
        presumed: list[SourceTopic] = []
        for topic in there.topics:
            if (copy := copies.get(topic.name)) is None:
                continue
            if topic.name in self._mirrored:
                findings += self._of_deleted_records(there, topic, copy)
            elif topic.name not in promoted_names:
                self.reasons[topic.name] = (
                    "this cluster has its own topic of this name: delete it, or --exclude it"
                )
            elif self._promoted.is_made_anew(topic, copy.id):
                findings.append(_of_promoted_and_made_anew(topics.pop(topic.name)))
            else:
                if topic.id not in self._journal.section(COPIES):
                    presumed.append(topic)
                findings.append(self._of_promoted(topics.pop(topic.name)))
        findings += _of_presumed_copies(_with_topics(there, presumed), here)
        unseen = await self._unseen(topics.keys() - copies.keys(), here)
        findings += unseen.values()
        going = _with_topics(
            there, [t for n, t in topics.items() if not self.reasons.get(n) and n not in unseen]
        )
        findings += await self._compare(going, here, [topic.name for topic in presumed])
        return _with_topics(there, list(topics.values())), findings

    def _has_moved(self, topic: SourceTopic) -> bool:
        """Return whether the journal shows that a topic was promoted with all its records."""
        is_promoted = topic.id in self._journal.section(PROMOTED)
        return is_promoted and self._of_promoted(topic).verdict is CopyVerdict.EQUAL

    async def _promoted_among(
        self, topics: list[SourceTopic], copies: Mapping[str, SourceTopic]
    ) -> set[str]:
        """Return the names of the source's `topics` whose `copies` are promoted."""

        async def is_promoted(topic: SourceTopic) -> bool:
            copy = copies[topic.name]
            return await self._promoted.has(topic, copy.id, len(copy.partitions))

        opened = [t for t in topics if t.name in copies and t.name not in self._mirrored]
        verdicts = await for_each(self._target, opened, is_promoted)
        return {topic.name for topic in compress(opened, verdicts)}

    async def _unseen(
        self, missing: Collection[str], here: ClusterDescription
    ) -> dict[str, ComparedItem]:
        """Return a finding for each `missing` topic that may only be hidden in the target."""
        lacked = {name: "DESCRIBE_CONFIGS" for name in here.unreadable if name in missing}
        lacked |= dict.fromkeys(await hidden(self._target, missing), "DESCRIBE")
        return {
            name: ComparedItem(
                CopySubject.TOPIC,
                CopyVerdict.DIFFERENT,
                f"{name}: it cannot be compared, because this user lacks {permission} on the topic "
                "in the target",
            )
            for name, permission in lacked.items()
        }

    async def _compare(
        self, there: ClusterDescription, here: ClusterDescription, presumed: list[str]
    ) -> list[ComparedItem]:
        """Compare the source (`there`) with the target cluster (`here`), and return a finding for
        each item that is still mirrored.

        A difference that the mirror is not allowed to remove, such as a setting that an operator
        changed in the target, is only a notice.
        """
        journal, copies = self._journal, {topic.name: topic for topic in here.topics}
        in_use = await promoted.in_use_as_described(self._target, journal, there, here, presumed)
        findings, topics = list(groups.surplus(there, here, journal)), []
        for topic in there.topics:
            kept: dict[str, str] = {}
            if copy := copies.get(topic.name):
                kept = TopicSettings(journal).kept(topic, copy.settings)
                findings += [
                    ComparedItem(CopySubject.TOPIC, CopyVerdict.NOTICE, t) for t in kept.values()
                ]
                doubts = Doubts(journal).texts(topic.name, copy.id, len(copy.partitions))
                findings += [
                    ComparedItem(CopySubject.PARTITION, CopyVerdict.BEHIND, t) for t in doubts
                ]
            followed = {key: value for key, value in topic.settings.items() if key not in kept}
            topics.append(replace(topic, settings=followed))
        made = {subject: journal.section(subject) for subject in CopySubject}
        refused = {name: " ".join(texts) for name, texts in journal.section(REFUSALS).items()}
        comparison = compare(replace(there, topics=topics), here, made, in_use, refused)
        return findings + comparison.items

    def _as_asked_for(self, there: ClusterDescription) -> ClusterDescription:
        """Return the source's description, with the topics that were never meant to be mirrored
        moved to `left_out`, so that they are not reported as missing.

        These are the topics that none of the mirror commands recorded in the journal has selected,
        unless the current command's `--topic` names them.
        """
        runs = [
            TopicSelection(json.decode(patterns), excluded)
            for patterns, excluded in self._journal.section(SELECTIONS).items()
        ]
        names_topics = isinstance(self._wanted, TopicSelection) and bool(self._wanted.topics)

        def is_left_out(name: str) -> bool:
            if not runs or name in self._mirrored or (names_topics and self._wanted(name)):
                return False
            return all(
                run.excludes(name) if name == there.registry else not run(name) for run in runs
            )

        left_out = set(filter(is_left_out, [*[t.name for t in there.topics], *there.unreadable]))
        return replace(
            there,
            topics=[topic for topic in there.topics if topic.name not in left_out],
            unreadable=[name for name in there.unreadable if name not in left_out],
            left_out=[*there.left_out, *sorted(left_out)],
        )

    def _of_deleted_records(
        self, there: ClusterDescription, topic: SourceTopic, copy: SourceTopic
    ) -> Iterator[ComparedItem]:
        """Yield findings about records that the source deleted before the mirror had copied them.
        They are a difference, unless they were purged, or a first copy is about to skip them."""
        for text in self._journal.section(PURGED).get(topic.id, ()):
            yield ComparedItem(CopySubject.PARTITION, CopyVerdict.NOTICE, text)
        for number, (span, copied) in enumerate(
            zip(topic.partitions, copy.partitions, strict=False)
        ):
            if not (span and copied and copied.end < span.start):
                continue
            if self._journal.is_first_copy(copy.id, number, copied.end):
                continue
            if is_purged(there, topic, number, copied.end):
                text = f"{topic.name}-{number}: {purge_text(copied.end, span.start)}"
                yield ComparedItem(CopySubject.PARTITION, CopyVerdict.NOTICE, text)
            else:
                self.overtaken.add(topic.name)
                text = overtaken_text(copied.end, span.start)
                yield ComparedItem(
                    CopySubject.PARTITION, CopyVerdict.DIFFERENT, f"{topic.name}-{number}: {text}"
                )

    def _of_promoted(self, topic: SourceTopic) -> ComparedItem:
        ends = map(int, self._journal.section(PROMOTED).get(topic.id, ()))
        for number, (span, end) in enumerate(zip(topic.partitions, ends, strict=False)):
            if span and 0 <= end < span.end:
                text = (
                    f"{topic.name}-{number}: it was promoted without {offsets_text(end, span.end)} "
                    "of the source; save those records, and --exclude it"
                )
                return ComparedItem(CopySubject.TOPIC, CopyVerdict.DIFFERENT, text)
        return ComparedItem(CopySubject.TOPIC, CopyVerdict.EQUAL)

    async def _of_unexported_users(self, there: ClusterDescription) -> list[ComparedItem]:
        """Return a notice for each user that the target lacks and that cannot be copied. Kafka
        lists its users' names, but does not export their credentials."""
        lacking: Collection[str] = ()
        if CopySubject.USER in there.unseen:
            with suppress(ClientError):  # the cluster description has said that they are left out
                lacking = await user_names(self._source) - await user_names(self._target)
        texts = [f"user {name} cannot be copied: create it here" for name in sorted(lacking)]
        return [ComparedItem(CopySubject.USER, CopyVerdict.NOTICE, text) for text in texts]


def is_purged(source: ClusterDescription, topic: SourceTopic, partition: int, copied: int) -> bool:
    """Return whether the records from `copied` to the source's log start offset were purged. It is
    False if groups may be hidden from this user."""
    span = topic.partitions[partition]
    if span is None or source.denied or HIDDEN_GROUPS in source.omitted:
        return False
    committed = [(group.name, each) for group in source.groups for each in group.offsets]
    own = {name: e for name, e in committed if (e.topic_id, e.partition) == (topic.id, partition)}
    return is_purge(topic.name, own, range(copied, span.start))


def _with_topics(source: ClusterDescription, topics: list[SourceTopic]) -> ClusterDescription:
    ids = {topic.id for topic in topics}
    own = [
        replace(group, offsets=[each for each in group.offsets if each.topic_id in ids])
        for group in source.groups
    ]
    return replace(source, topics=topics, groups=own)


def _of_promoted_and_made_anew(topic: SourceTopic) -> ComparedItem:
    """Return the status message for a topic that is already promoted (open to producers in the
    target), but was then recreated in the source, for example by a client that still uses the
    source."""
    text = f"{topic.name} is promoted, and the source has made a new topic of this name"
    if any(span and span.start < span.end for span in topic.partitions):
        text += ", whose records are not copied; save them, and delete it there or --exclude it"
        return ComparedItem(CopySubject.TOPIC, CopyVerdict.DIFFERENT, text)
    return ComparedItem(CopySubject.TOPIC, CopyVerdict.NOTICE, f"{text}, which is not mirrored")


def _of_presumed_copies(
    there: ClusterDescription, here: ClusterDescription
) -> Iterator[ComparedItem]:
    """Yield a finding for each group whose offsets in the target lag behind or differ from the
    source's.

    It is used for topics that are open to producers, and are only assumed to be former mirror
    topics because their last records equal the source's. That does not prove that the groups'
    offsets were copied too.
    """
    if there.topics:
        for each in compare(there, here).items:
            if each.subject is CopySubject.GROUP and each.verdict in (
                CopyVerdict.BEHIND,
                CopyVerdict.DIFFERENT,
            ):
                text = (
                    f"{each.text}; an open topic is not mirrored: set the offset, or --exclude it"
                )
                yield ComparedItem(CopySubject.GROUP, CopyVerdict.DIFFERENT, text)


def _of_registry(there: ClusterDescription, here: ClusterDescription) -> Iterator[ComparedItem]:
    if there.registry != here.registry and any(t.name == there.registry for t in there.topics):
        has_others = any(topic.name == here.registry for topic in here.topics)
        text = (
            f"the schemas are in {there.registry}, but this cluster looks for them in "
            f"{here.registry}: set {registry_topic.SETTING}={there.registry}"
        )
        yield ComparedItem(
            CopySubject.TOPIC, CopyVerdict.DIFFERENT if has_others else CopyVerdict.NOTICE, text
        )


def _why_stopped(
    copy_state: CopyState, source: ClusterDescription, topic: SourceTopic | None
) -> str | None:
    if copy_state.stopped:
        return copy_state.stopped
    if source.cluster_id != copy_state.cluster_id:
        return f"it is the mirror of cluster {copy_state.cluster_id}, not of {source.cluster_id}"
    if topic is None:
        return "the source no longer has this topic, or this user lacks DESCRIBE on it"
    return (
        None if topic.id == copy_state.topic_id else "the source's topic was deleted and made anew"
    )


def _partition(
    topic_partition: TopicPartition,
    end: int | None,
    topics: Mapping[str, SourceTopic],
    reason: str | None,
) -> MirroredPartition:
    spans = topics[topic_partition.topic].partitions if topic_partition.topic in topics else []
    span: OffsetSpan | None = (
        spans[topic_partition.partition] if topic_partition.partition < len(spans) else None
    )
    if reason is not None:
        return MirroredPartition(*topic_partition, MirrorState.STOPPED, end, reason=reason)
    if span is None or end is None:
        return MirroredPartition(
            *topic_partition, MirrorState.UNKNOWN, end, None if span is None else span.end
        )
    if end > span.end:
        reason = f"the source ends at offset {span.end}, before the copy: it has lost records"
        return MirroredPartition(
            *topic_partition, MirrorState.STOPPED, end, span.end, reason=reason
        )
    watermark = topics[topic_partition.topic].watermarks.get(topic_partition.partition, span.end)
    state = MirrorState.CURRENT if end == watermark else MirrorState.BEHIND
    return MirroredPartition(
        *topic_partition, state, end, span.end, watermark - max(end, span.start)
    )
