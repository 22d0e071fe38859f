"""Performs the last step of a promotion: opens the topics to producers, and lets the delay topics
deliver."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from msgspec.structs import replace

from metadata.cluster.settings.topics import BY_TIMESTAMP, RETENTION_BASIS
from partitions.clients.copy.cluster import copy_states, delay_topics, describing
from partitions.clients.copy.cluster.copy_states import CopyState
from partitions.clients.copy.cluster.current_broker import latest_metadata
from partitions.clients.copy.cluster.journal import (
    ARRIVALS,
    DELAY_TOPICS,
    OPENED,
    PROMOTED,
    STATELESS,
    MirrorJournal,
)
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.mirror import groups
from partitions.clients.copy.mirror.expiry import exceeded_limits, expiring_early
from partitions.clients.copy.mirror.status import MirroredPartition
from partitions.clients.copy.mirror.tombstones import Doubts
from partitions.clients.copy.mirror.topic_settings import TopicSettings
from partitions.clients.copy.model import JOURNAL, ClusterDescription, CopyError
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.copy.retention import lifted_text
from partitions.clients.kafka import (
    Client,
    ClientError,
    TopicPartition,
    configs,
    delays,
    offsets,
    results,
)


async def _delay_topic_targets(target: Client) -> dict[str, str]:
    """Map the name of each delay topic that is being mirrored or restored into the cluster `target`
    to the topic that is to receive its due records."""
    present = await ClusterTarget(target).existing()
    found = {
        n: describing.delay_target(own)
        for n, (_, own) in present.items()
        if copy_states.text_in(own)
    }
    return {name: topic for name, topic in found.items() if topic}


async def split_delay_topics(
    target: Client, there: ClusterDescription, names: Collection[str]
) -> dict[str, str]:
    """Find the mirrored delay topics that would be separated from the topic they deliver into,
    because only one of the two is among the `names` to open to producers. Returns a map from each
    such delay topic to its target topic."""
    unbound = {topic.name for topic in there.topics if not topic.is_bound}
    return {
        delay_topic: topic
        for delay_topic, topic in (await _delay_topic_targets(target)).items()
        if (delay_topic in names) != (topic in names) and delay_topic not in unbound
    }


async def delay_topic_obstacles(
    source: Client,
    target: Client,
    there: ClusterDescription,
    names: Collection[str],
    *,
    redelivers: bool,
) -> list[str]:
    """Return a message for each reason why delayed records would be lost if these topics were
    promoted now."""
    found = [
        f"{delay_topic} delivers into {topic}, so the two must be promoted together"
        for delay_topic, topic in (await split_delay_topics(target, there, names)).items()
    ]
    stateless = [
        t for t in there.topics if t.delay_target and not t.delay_states and not redelivers
    ]
    partitions = [TopicPartition(t.name, n) for t in stateless for n in range(len(t.partitions))]
    described = await for_each(source, partitions, lambda each: delays.describe(source, *each))
    counts = Counter[str]()
    for partition, said in zip(partitions, described, strict=True):
        counts[partition.topic] += said.waiting
    for name, waiting in counts.items():
        if waiting:
            found.append(
                f"{waiting} record(s) wait in {name}, and the source is too old to say "
                "which: wait for them, upgrade the source, or give --redeliver"
            )
    return found


class Opening:
    """Opens mirrored topics to producers at the end of a promotion. It is safe to repeat after a
    crash."""

    def __init__(
        self,
        target: Client,
        partitions: list[MirroredPartition],
        source: ClusterDescription | None,
        phase: Phase,
    ) -> None:
        self.differences: list[str] = []
        """A warning for each thing, such as the delivery of delayed records, that will not continue
        exactly as in the source cluster once the mirrored topics are open to producers."""
        self.notices: list[str] = []
        """A message for each topic whose retention was lifted, or deletes records at once."""
        self._target = target
        self._phase = phase
        self._originals = {topic.id: topic for topic in source.topics} if source else {}
        self._journals: dict[str, MirrorJournal] = {}
        """The journals that could be read, by the id of their source cluster."""
        self._unbound = {t.name for t in source.topics if not t.is_bound} if source else set()
        self._exported = {t.name for t in source.topics if t.delay_states} if source else set()
        self._has_state: dict[str, bool] = {}
        """Maps a delay topic's name to whether its copy knows which records were already delivered,
        according to the mirror's journal. A topic that the journal does not mention is absent."""
        self._ends: dict[str, list[int]] = {}
        for each in partitions:
            self._ends.setdefault(each.topic, []).append(-1 if each.end is None else each.end)

    async def run(self, source: Client | None, *, redelivers: bool, is_forced: bool) -> None:
        """Open the mirrored topics to producers.

        Before that, this records the promotion in the mirror's journal, restarts the retention time
        of the groups' offsets, decides which records the delay topics will deliver, and lifts any
        retention that would delete too much. `is_forced` means that the comparison with the source
        found differences, or was impossible.
        """
        self._phase.begin(f"recording the promotion of {len(self._ends):,} topics")
        copies = {
            n: m for n, m in (await copy_states.mirrored(self._target)).items() if n in self._ends
        }
        with self._unless_forced(f"the promotion is not recorded in {JOURNAL}", is_forced):
            await self._update_journal(copies)
        with self._unless_forced("the offsets of idle groups may expire early", is_forced):
            await groups.renew(self._target, copies, self._phase)
        delivering = (await _delay_topic_targets(self._target)).items()
        pairs = [(delay_topic, topic) for delay_topic, topic in delivering if delay_topic in copies]
        prepare = partial(self._prepare, redelivers=redelivers, is_forced=is_forced)
        self._phase.begin("preparing delay topics", len(pairs))
        reasons = await for_each(self._target, pairs, lambda pair: prepare(*pair), self._phase)
        targets = {}
        for (delay_topic, topic), why in zip(pairs, reasons, strict=True):
            if topic not in copies or delay_topic in self._unbound:
                why = "its target is not promoted with it"
            if why:
                self.differences.append(str(delay_topics.unbound(delay_topic, topic, why)))
            else:
                targets[delay_topic] = topic
        self._phase.begin(f"checking the retention of {len(copies):,} topics")
        with self._unless_forced("retention may delete records that the source keeps", is_forced):
            await self._lift_retention(source, copies)
        self._phase.begin(f"opening {len(copies):,} topics to producers")
        self.differences += map(str, await delay_topics.open_topics(self._target, copies, targets))

    async def _lift_retention(self, source: Client | None, states: Mapping[str, CopyState]) -> None:
        """Set `retention.ms` to -1 where it may at once delete records that the source keeps,
        unless an operator has set it in the target. Name the limits that still delete records."""
        copies, originals, key = {}, {}, "retention.ms"
        described = await describing.describe_topics(self._target, states.__contains__)
        opened = {}
        for copy in described:
            state = states[copy.name]
            if original := self._originals.get(state.topic_id):
                originals[copy.name] = original
            journal = self._journals.get(state.cluster_id)
            topic = original or replace(copy, id=state.topic_id)
            opened[copy.name] = copy
            if not journal or state.topic_id not in journal.section(ARRIVALS):
                # Records that were copied below feature level 12 have only their timestamps.
                settings = copy.settings | {RETENTION_BASIS: BY_TIMESTAMP}
                opened[copy.name] = replace(copy, settings=settings)
            if not journal or key not in TopicSettings(journal).foreign(topic, copy.settings):
                copies[copy.name] = opened[copy.name]

        async def lift(name: str) -> None:
            await configs.alter(self._target, configs.ConfigOwnerType.TOPIC, {name: {key: "-1"}})
            effect = "may at once delete records that the source keeps"
            self.notices.append(lifted_text(name, key, copies[name].effective[key], effect))
            opened[name] = replace(opened[name], settings=opened[name].settings | {key: "-1"})

        expiring = await expiring_early(self._target, copies, source, originals)
        await for_each(self._target, expiring, lift)
        self.notices += await exceeded_limits(self._target, opened)

    @contextmanager
    def _unless_forced(self, effect: str, is_forced: bool) -> Iterator[None]:
        """Wrap one step of opening the topics. If `is_forced`, an error in the step is reported as
        a warning that begins with `effect`, instead of being raised: after a disaster, nothing may
        keep the topics closed to producers."""
        try:
            yield
        except (ClientError, CopyError) as error:
            if not is_forced:
                raise
            self.differences.append(f"{effect}: {error}")

    async def _update_journal(self, copies: Mapping[str, CopyState]) -> None:
        """Record in the mirror's journal that these topics are being promoted (opened to
        producers), with their end offsets.

        It also reads from the journal which delay topics have a copied delivery state, and warns
        about partitions that may have missed tombstones.
        """
        listed = (await latest_metadata(self._target)).topics
        ids = {topic.name: topic.topic_id.hex() for topic in listed}
        for cluster_id in sorted({copy_state.cluster_id for copy_state in copies.values()}):
            journal = MirrorJournal(self._target)
            await journal.load(cluster_id)
            self._journals[cluster_id] = journal
            names = {m.topic_id: name for name, m in copies.items() if m.cluster_id == cluster_id}
            for topic_id, value in journal.section(DELAY_TOPICS).items():
                if topic_id in names:
                    self._has_state[names[topic_id]] = STATELESS not in value
            own = {ids[name]: name for name in names.values() if name in ids}
            for copy_id, name in own.items():
                self.differences += Doubts(journal).texts(name, copy_id, len(self._ends[name]))
            if journal.exists:
                await journal.record(OPENED, {copy_id: [name] for copy_id, name in own.items()})
                ends = {id: [*map(str, self._ends[name])] for id, name in names.items()}
                await journal.record(PROMOTED, ends)

    async def _prepare(
        self, delay_topic: str, topic: str, *, redelivers: bool, is_forced: bool
    ) -> str | None:
        """Decide which records a mirrored delay topic will deliver to `topic` once it is opened to
        producers. Returns None if it may deliver, or the reason why it must deliver nothing for
        now."""
        has_state = self._has_state.get(delay_topic) if is_forced else delay_topic in self._exported
        if has_state or (has_state is None and await self._has_progress(delay_topic)):
            if is_forced:
                self.differences.append(str(delay_topics.repeats(delay_topic, topic)))
        elif has_state is None and not redelivers:
            return "it is not known which of them have arrived already"
        else:
            await self._without_state(delay_topic, redelivers=redelivers, is_forced=is_forced)
        return None

    def _topic_partitions(self, delay_topic: str) -> list[TopicPartition]:
        return [
            TopicPartition(delay_topic, number) for number in range(len(self._ends[delay_topic]))
        ]

    async def _has_progress(self, delay_topic: str) -> bool:
        """Return whether the target's brokers have any record of this delay topic marked as
        delivered or cancelled, which shows that its delivery state was copied.

        The brokers are asked, so that records which are not due yet are still delivered if the
        mirror's journal was lost.
        """
        states = results(
            await delays.export_state(self._target, self._topic_partitions(delay_topic))
        )
        return any(state != delays.all_done(0) for state in states.values())

    async def _without_state(self, delay_topic: str, *, redelivers: bool, is_forced: bool) -> None:
        """Handle a mirrored delay topic for which it was never copied which records are already
        delivered. With `redelivers` it will deliver them all again, and otherwise all are marked as
        delivered.

        Unless `is_forced`, the source has confirmed that no record is still waiting for delivery,
        so none is lost.
        """
        if redelivers or is_forced:
            self.differences.append(str(delay_topics.stateless(delay_topic, redelivers=redelivers)))
        if not redelivers:
            partitions = self._topic_partitions(delay_topic)
            ends = await offsets.list_offsets(
                self._target, dict.fromkeys(partitions, offsets.LATEST)
            )
            states = {
                partition: delays.all_done(end.offset) for partition, end in results(ends).items()
            }
            await delay_topics.write_states(self._target, states)
