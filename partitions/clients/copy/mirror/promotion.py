"""Ends a mirror: copies the rest, compares both clusters, and opens the topics for producers."""

from collections.abc import Callable, Collection, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.clients.copy.batches import read_chunk
from partitions.clients.copy.cluster import copy_states, delay_topics, protection
from partitions.clients.copy.cluster.copy_states import CopyState
from partitions.clients.copy.cluster.describing import (
    BRIEF_RETRY_S,
    describe_cluster,
    group_positions,
    id_of,
)
from partitions.clients.copy.cluster.unauthorized import unauthorized_topics
from partitions.clients.copy.continuity import diverged, have_same_end
from partitions.clients.copy.findings import (
    DELIVERY_COUNTS,
    CopyFinding,
    CopyOutcome,
    sentences,
    some_of,
)
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.last_copy import LastCopy, unread, without_silent_brokers
from partitions.clients.copy.mirror.opening import (
    Opening,
    delay_topic_obstacles,
    split_delay_topics,
)
from partitions.clients.copy.mirror.status import (
    MirroredPartition,
    MirrorState,
    MirrorStatus,
    status,
    unmatched_patterns,
)
from partitions.clients.copy.model import (
    DOUBT,
    BackupMissing,
    ClusterDescription,
    CopyError,
    CopyUnavailable,
    SourceTopic,
    Unprotected,
    missing_groups_fault,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.groups import descriptions
from partitions.protocol.errors import ErrorCode, KafkaError

QUIET_S: Final = 2.0
"""Producers count as having stopped writing to the source cluster once none of its end offsets has
moved for this many seconds."""
_WITHOUT_MEMBERS: Final = ("empty", "dead")
_AT_ONCE: Final = 20
"""At most this many partitions are compared in depth at a time, because that takes memory."""


class PromotionOutcome(NamedTuple):
    """The result of an attempt to promote mirrored topics: whether they were opened to producers,
    and what stood in the way."""

    partitions: list[MirroredPartition]
    obstacles: list[str]
    """A message for each way in which the copy is not, or may not be, the source's final state."""
    is_open: bool = False
    notices: tuple[str, ...] = ()
    """Messages about harmless differences from the source, such as settings that were left out."""
    compared: Mapping[str, Mapping[str, int]] | None = None
    """The result of comparing both clusters, as counts by kind of item (such as topic or ACL) and
    by outcome (such as equal or different). It is None if the source could not be compared."""
    is_split: bool = False
    """A delay topic was selected without its target topic, or the reverse. Waiting does not cure
    that."""
    left_behind: tuple[str, ...] = ()
    """A message for each wanted thing that stays in the source. It keeps no topic closed."""

    @property
    def is_stopped(self) -> bool:
        """Return whether the mirror of any topic has stopped, so that waiting would not help."""
        return any(each.state is MirrorState.STOPPED for each in self.partitions)

    def findings(self, *, dry_run: bool) -> list[CopyFinding]:
        """Return the notices, the obstacles and what stays in the source."""
        if self.is_open:
            outcome = CopyOutcome.PROMOTION_FORCED
        elif self.is_split:
            outcome = CopyOutcome.PROMOTION_SPLIT
        elif dry_run or self.is_stopped:
            outcome = CopyOutcome.PROMOTION_UNEQUAL
        else:
            outcome = CopyOutcome.PROMOTION_LATE
        return [
            *sentences(CopyOutcome.WHOLE, self.notices),
            *sentences(outcome, self.obstacles),
            *sentences(CopyOutcome.LEFT_BEHIND, self.left_behind),
        ]


class Promotion:
    """Ends the mirroring of the topics that `wanted` selects, and opens them to producers. That is
    safe while a mirror process is still running."""

    def __init__(
        self,
        source: Client | None,
        target: Client,
        wanted: Callable[[str], bool],
        *,
        redelivers: bool = False,
        allows_unprotected: bool = False,
    ) -> None:
        """Prepare to end the mirroring of the `wanted` topics, and to open them to producers.
        `source` is None if its address is unknown. With `redelivers`, a delay topic delivers all
        its records if the mirror could not copy which of them were already delivered. Without
        `allows_unprotected`, a topic that is more open than in the source refuses even a forced
        promotion, which would otherwise leak its last records, or lose them."""
        self._allows_unprotected = allows_unprotected
        self._redelivers = redelivers
        self._description: ClusterDescription | None = None
        self._source = source
        self._target = target
        self._wanted = wanted
        self._network = target.network
        self._phase = Phase()
        self._mirror: Mirror | None = None
        self._waits_for = ""
        self._unread: list[str] = []
        """What a forced promotion could not copy, although it tried."""

    def sentence(self) -> str | None:
        """Return a text for the user about the present step, after the first obstacle that the
        promotion is waiting for, if there is one."""
        step = self._mirror.sentence() if self._mirror else self._phase.sentence()
        return f"waiting: {self._waits_for}; {step}" if self._waits_for else step

    async def run(
        self, wait_s: float, *, force: bool = False, dry_run: bool = False
    ) -> PromotionOutcome:
        """Wait up to `wait_s` until the copy equals the source, and then open the topics to
        producers.

        With `force`, what can be read is copied, and they are opened whatever one comparison finds.
        A `dry_run` only compares. Raises ClientError and CopyError.
        """
        if not force or self._source is None:
            return await self._run(wait_s, force=force, dry_run=dry_run)
        with closing(without_silent_brokers(self._source)) as self._source:
            return await self._run(0, force=force, dry_run=dry_run)

    async def _run(self, wait_s: float, *, force: bool, dry_run: bool) -> PromotionOutcome:
        self._phase.begin("reading the target's topics")
        mirrored = await copy_states.mirrored(self._target)
        names = set(filter(self._wanted, mirrored))
        if not names:
            raise BackupMissing(
                "this cluster has no such mirrored topics: they may be promoted already, or "
                "`quorate mirror run` has not copied them yet. To see them, this user needs "
                "DESCRIBE and DESCRIBE_CONFIGS on the topics"
            )
        if not force and (
            texts := await unmatched_patterns(self._target, self._source, self._wanted)
        ):
            raise BackupMissing(f"{texts[0]}, so nothing is promoted")
        try:
            if self._source is None:
                raise CopyError("the source cluster is unknown: its address is not given")
            if force and not dry_run:
                outcome = await self._copy_the_rest(self._source, mirrored)
            else:
                outcome = await self._wait(self._source, mirrored, wait_s, dry_run)
        except (ClientError, CopyError) as error:
            if not force or isinstance(error, Unprotected):
                raise
            outcome = await self._without_source(names, f"the source cannot be compared: {error}")
        if dry_run or (outcome.obstacles and not force):
            return outcome
        self._waits_for = ""
        opening = Opening(self._target, outcome.partitions, self._description, self._phase)
        await opening.run(
            self._source, redelivers=self._redelivers, is_forced=bool(outcome.obstacles)
        )
        return outcome._replace(
            is_open=True,
            obstacles=outcome.obstacles + opening.differences,
            notices=(*outcome.notices, *opening.notices),
        )

    async def _copy_the_rest(
        self, source: Client, mirrored: Mapping[str, CopyState]
    ) -> PromotionOutcome:
        """Copy what can be read, and compare the clusters once."""
        self._phase.begin("reading the source's topics")
        began_s = self._network.now_s()
        metadata = await source.metadata()
        cluster_id = metadata.cluster_id or "unknown"
        names = {n for n in filter(self._wanted, mirrored) if mirrored[n].cluster_id == cluster_id}
        ids = {id_of(topic) for topic in metadata.topics}
        if not any(mirrored[name].topic_id in ids for name in names):
            # It may be a new cluster at the source's address, whose ACLs must not be copied.
            return await self._wait(source, mirrored, 0, dry_run=False)
        self._mirror = mirror = LastCopy(
            source,
            self._target,
            names.__contains__,
            self._phase,
            allows_unprotected=self._allows_unprotected,
        )
        done = await mirror.run(began_s)
        self._unread = [str(fault) for fault in unread(done) if fault != DOUBT]
        if done.description.is_doubted:
            raise CopyUnavailable(DOUBT.text)
        if self._unread:  # It has had its timeout.
            self._source = source = source.retrying_briefly(BRIEF_RETRY_S)
        outcome = await self._compare(source, mirror, done.description, mirrored, names)
        return outcome._replace(obstacles=list(dict.fromkeys(self._unread + outcome.obstacles)))

    async def _wait(
        self, source: Client, mirrored: Mapping[str, CopyState], wait_s: float, dry_run: bool
    ) -> PromotionOutcome:
        give_up_s = self._network.now_s() + (0 if dry_run else wait_s)
        await self._wait_for_coordinators(source, give_up_s)
        before = await describe_cluster(source, self._wanted, with_users=False, phase=self._phase)
        names = {
            topic.name
            for topic in before.topics
            if topic.name in mirrored and mirrored[topic.name][:2] == (before.cluster_id, topic.id)
        }
        mirror = Mirror(
            source,
            self._target,
            wanted=names.__contains__,
            allows_unprotected=self._allows_unprotected,
            phase=self._phase,
        )
        self._mirror = mirror
        while True:
            mirror.target.differences.clear()
            if names and not dry_run:
                await mirror.cycle()
                mirror.target.refuse_exposed()
            try:
                outcome = await self._compare(source, mirror, before, mirrored, names)
            except CopyUnavailable as error:  # The source is doubted, and may recover.
                if self._network.now_s() >= give_up_s:
                    raise
                self._waits_for = str(error)
                continue
            is_lasting = outcome.is_stopped or outcome.is_split
            if not outcome.obstacles or is_lasting or self._network.now_s() >= give_up_s:
                return outcome
            assert self._description is not None
            before, self._waits_for = self._description, outcome.obstacles[0]

    async def _compare(
        self,
        source: Client,
        mirror: Mirror,
        before: ClusterDescription,
        mirrored: Collection[str],
        names: Collection[str],
    ) -> PromotionOutcome:
        """Compare the clusters after a pause, which shows whether the source has changed since
        `before`. Of the `mirrored` topics, `names` are to be opened."""
        self._phase.begin("watching for writes to the source")
        await self._network.sleep(QUIET_S)
        now = await status(self._target, source, self._wanted, self._phase)
        assert now.description is not None
        if now.description.is_doubted:
            raise CopyUnavailable(DOUBT.text)
        self._description = now.description
        obstacles = await self._obstacles(source, before, now) or mirror.target.doubts()
        if not self._allows_unprotected:
            obstacles += await self._exposed(mirror, now.description, names)
        notices = [
            *now.comparison.notices,
            *mirror.target.differences,
            *_of_queues(now),
            *_of_dead_letters(now, names, {*mirrored} - {*names}),
            *_of_delay_topics(now),
        ]
        left_behind = await unauthorized_topics(source, now.description, self._wanted)
        if now.unmirrored:
            left_behind.append(
                f"the mirror has left out {some_of(now.unmirrored)}: mirror and promote these "
                "topics too, or leave them out here with --topic or --exclude"
            )
        return PromotionOutcome(
            now.partitions,
            obstacles,
            notices=tuple(each for each in dict.fromkeys(notices) if each not in left_behind),
            left_behind=tuple(left_behind),
            compared=now.comparison.counts(),
            is_split=bool(obstacles) and await self._is_split(now),
        )

    async def _exposed(
        self, mirror: Mirror, there: ClusterDescription, names: Collection[str]
    ) -> list[str]:
        """Return an obstacle for each topic that is more open here. A dry run has had no cycle to
        find these, and access may have been revoked since the last one."""
        await mirror.target.journal.load(there.cluster_id)
        found = await protection.exposed(self._target, there, names, mirror.target.journal)
        return [f"{name}: {why}" for name, why in sorted(found.items())]

    async def _wait_for_coordinators(self, source: Client, give_up_s: float) -> None:
        """Raise an error unless all coordinators of the source answer before `give_up_s`, and it is
        not doubted.

        A source that lacks one has often lost its majority. Each step of a copy and a comparison
        would then take a whole timeout, while the clients are stopped.
        """
        while True:
            self._phase.begin("reading the source's groups")
            groups = await group_positions(source, phase=self._phase)
            if groups.missing is None and not groups.is_doubted:
                self._waits_for = ""
                return
            fault = DOUBT if groups.is_doubted else missing_groups_fault(groups.missing or ())
            if self._network.now_s() >= give_up_s:
                raise ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE, fault.text)
            self._waits_for = fault.text
            await self._network.sleep(QUIET_S)

    async def _is_split(self, now: MirrorStatus) -> bool:
        """Return whether the user has selected a delay topic for promotion without the topic that
        it delivers into, or the reverse.

        If both are selected and one is not mirrored yet, the result is False, because a running
        mirror may still create it.
        """
        assert now.description is not None
        split = await split_delay_topics(
            self._target, now.description, {each.topic for each in now.partitions}
        )
        return not all(map(self._wanted, [*split, *split.values()]))

    async def _without_source(self, names: Collection[str], why: str) -> PromotionOutcome:
        found = (await status(self._target, None, names.__contains__)).partitions
        lost = [
            f"{each.topic}-{each.partition}: "
            + (
                "its end is unknown"
                if each.end is None
                else f"offsets from {each.end} on may be missing"
            )
            for each in found
        ]
        repeats = "groups continue at their last mirrored offsets, and may read records again"
        unmatched = await unmatched_patterns(self._target, None, self._wanted)
        return PromotionOutcome(found, [why, *unmatched, *lost, *self._unread, repeats])

    # --- comparing

    async def _obstacles(
        self, source: Client, before: ClusterDescription, now: MirrorStatus
    ) -> list[str]:
        assert now.description is not None
        earlier = {
            (topic.name, number): span.end
            for topic in before.topics
            for number, span in enumerate(topic.partitions)
            if span
        }
        found = [
            f"{each.topic}-{each.partition}: {text}"
            for each in now.partitions
            if (text := _unfinished(each, earlier.get(each[:2])))
        ]
        current = [each for each in now.partitions if each.state is MirrorState.CURRENT]
        found += now.comparison.differences
        names = {each.topic for each in now.partitions}
        found += await delay_topic_obstacles(
            source, self._target, now.description, names, redelivers=self._redelivers
        )
        found += await self._of_groups(source, now.description)
        if not found:
            found += await self._tails(source, now.description, current)
        return list(dict.fromkeys(found))

    async def _tails(
        self, source: Client, there: ClusterDescription, partitions: list[MirroredPartition]
    ) -> list[str]:
        """Return the messages of `_tail`. Most partitions only need its first step, which runs for
        many at once."""
        topics, target, phase = (
            {topic.name: topic for topic in there.topics},
            self._target,
            self._phase,
        )

        async def is_same(each: MirroredPartition) -> bool:
            partition = TopicPartition(each.topic, each.partition)
            span = topics[each.topic].partitions[each.partition]
            assert span is not None
            reads = partial(read_chunk, source, partition), partial(read_chunk, target, partition)
            with suppress(KafkaError):
                return await have_same_end(*reads, span)
            return False

        async def in_depth(each: MirroredPartition) -> str | None:
            return await self._tail(source, topics[each.topic], each.partition)

        phase.begin("comparing the last records of partitions", len(partitions))
        verdicts = await for_each(target, partitions, is_same, phase)
        doubted = [each for each, same in zip(partitions, verdicts, strict=True) if not same]
        phase.begin("comparing earlier records of partitions", len(doubted))
        return list(
            filter(None, await for_each(target, doubted, in_depth, phase, at_once=_AT_ONCE))
        )

    async def _of_groups(self, source: Client, there: ClusterDescription) -> list[str]:
        """Return a reason to postpone the promotion for each consumer or share group that still has
        members in the source cluster, because they may have read more than they committed."""
        listed, failures = await descriptions.list_groups(source)
        if failures and there.missing_groups is None:  # Missing groups are an obstacle already.
            raise next(iter(failures.values()))
        active = {each.group for each in listed if each.state.lower() not in _WITHOUT_MEMBERS}
        reading = [group.name for group in there.groups if group.offsets and group.name in active]
        return [f"group {name} still has members in the source" for name in reading]

    async def _tail(self, source: Client, topic: SourceTopic, partition: int) -> str | None:
        """Return a message if a partition's last records differ between the clusters.

        Equal end offsets do not prove equal records: the source may have lost some, and received
        others. A running mirror checks that too, but only once per connection, and not in dry runs.
        """
        topic_partition, span = TopicPartition(topic.name, partition), topic.partitions[partition]
        assert span is not None

        async def source_end() -> int:
            return span.end

        try:
            cause = await diverged(
                partial(read_chunk, source, topic_partition),
                partial(read_chunk, self._target, topic_partition),
                span,
                is_compacted=topic.is_compacted,
                source_end=source_end,
            )
        except KafkaError:  # Records that cannot be decoded are copied, but not compared.
            return None
        return cause and f"{topic.name}-{partition}: {cause.text}"


def _of_delay_topics(now: MirrorStatus) -> list[str]:
    assert now.description is not None
    return [
        str(delay_topics.repeats(topic.name, topic.delay_target))
        for topic in now.description.topics
        if topic.may_repeat
    ]


def _of_queues(now: MirrorStatus) -> list[str]:
    """Return notices about what share groups lose when their consumers move to the mirror. Only
    their start offsets are mirrored, so delivery counts are lost, and records that were
    acknowledged beyond the start offset are delivered again."""
    assert now.description is not None
    topics, found = {topic.id: topic for topic in now.description.topics}, []
    for group in [each for each in now.description.groups if each.is_share]:
        for each in group.offsets:
            topic = topics[each.topic_id]
            if (span := topic.partitions[each.partition]) and each.offset < span.end:
                found.append(DELIVERY_COUNTS)
            if each.done:
                where = f"group {group.name} in {topic.name}-{each.partition}"
                found.append(f"{where}: {each.repeats_text}")
    return list(dict.fromkeys(found))


def _of_dead_letters(
    now: MirrorStatus, opened: Collection[str], closed: Collection[str]
) -> list[str]:
    """Return a notice for each share group whose topic is opened to producers (`opened`), while its
    dead-letter topic is still mirrored (`closed`) and so cannot be written to.

    A group that has not read anything yet has no offsets. It is matched by having the same name as
    the topic, as the group of a work queue does.
    """
    assert now.description is not None
    ids = {topic.id for topic in now.description.topics if topic.name in opened}
    return [
        f"group {group.name} can write no dead letters until {dead_letter_topic} is promoted too; "
        "until then they count towards its limit of records in flight"
        for group in now.description.groups
        if (dead_letter_topic := group.settings.get(DEAD_LETTERS)) in closed
        and (group.name in opened or any(each.topic_id in ids for each in group.offsets))
    ]


def _unfinished(partition: MirroredPartition, earlier_end: int | None) -> str | None:
    """Return why a mirrored partition cannot be opened to producers yet, or None. `earlier_end`
    is the source's end offset at the previous poll, which shows whether producers still write
    there."""
    if partition.state is MirrorState.STOPPED:
        return None
    if partition.state is MirrorState.UNKNOWN:
        return "a leader does not answer"
    if partition.source_end != earlier_end:
        return f"producers still write to the source; the copy ends at offset {partition.end}"
    if partition.state is MirrorState.BEHIND and partition.end == partition.source_end:
        return f"the source has an open transaction from offset {partition.end} on"
    return "the copy is behind" if partition.state is MirrorState.BEHIND else None
