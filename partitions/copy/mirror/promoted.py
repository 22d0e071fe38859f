"""Finds the promoted topics of a mirror's target."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from partitions.client import Client
from partitions.copy.cluster import copy_states, describing
from partitions.copy.cluster.journal import COPIES, INHERITED, OPENED, MirrorJournal
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.in_use import InUse
from partitions.copy.mirror import tails
from partitions.copy.model import ClusterDescription, CopySubject, SourceTopic


class OpenTopics(NamedTuple):
    """Summarizes the topics of a mirror's target that are open to producers."""

    promoted: dict[str, str]
    """Maps the id of each promoted topic in the target to its name."""
    has_any: bool
    """Whether the target has any open topic, promoted or not. The schema registry's topic does not
    count, because default settings do not affect it."""


async def open_topics(
    target: Client, journal: MirrorJournal, source: ClusterDescription
) -> OpenTopics:
    """Find the target's open topics, and the promoted ones among them, from any source cluster.

    Call this after `source` was described. If no topic is promoted by then, the description
    contains nothing that happened after a promotion.
    """
    present = await ClusterTarget(target).existing()
    await journal.catch_up()
    texts = {name: copy_states.text_in(entries) for name, (_, entries) in present.items()}
    ids = {listed.topic_id.hex(): name for name, (listed, _) in present.items()}
    opened = dict(journal.of_all_sources(OPENED))
    copies = {*opened, *[id for _, own in journal.of_all_sources(COPIES) for id in own]}
    others = {id for id, name in ids.items() if not texts[name] and name != source.registry}
    if not journal.section(INHERITED) and any(
        copy_state and copy_state.cluster_id == source.cluster_id
        for copy_state in map(copy_states.decode, texts.values())
    ):
        copies |= others  # A mirror has run without a journal, and may have promoted any of them.
    promoted = {id: name for id, name in ids.items() if id in copies and not texts[name]}
    # A topic that an ACL hides from this user is not deleted.
    unlisted = {name: id for id, own in opened.items() if id not in ids for name in own}
    promoted |= {unlisted[name]: name for name in await describing.hidden(target, unlisted)}
    return OpenTopics(promoted, bool(others))


async def in_use(
    target: Client, journal: MirrorJournal, source: ClusterDescription, subject: CopySubject
) -> InUse:
    """Return which entries of one subject the target's open topics depend on, reading only what
    that subject needs."""
    promoted, has_any = await open_topics(target, journal, source)
    if not promoted or subject is CopySubject.SETTING:
        return InUse(promoted.values(), has_open_topics=has_any)
    if subject is CopySubject.GROUP_SETTING:
        positions = (await describing.group_positions(target)).positions
        groups = {name: [each.topic for each in own] for (name, _), own in positions.items()}
        return InUse(promoted.values(), groups=groups)
    return InUse(promoted.values(), acls=await describing.acls_if_readable(target))


async def in_use_as_described(
    target: Client,
    journal: MirrorJournal,
    source: ClusterDescription,
    here: ClusterDescription,
    presumed: Collection[str],
) -> InUse:
    """Return which entries the target's open topics depend on, judged from its description `here`.

    The `presumed` topics count as promoted although the journal does not record them.
    """
    promoted, has_any = await open_topics(target, journal, source)
    names = {topic.id: topic.name for topic in here.topics}
    groups = {
        g.name: [names[each.topic_id] for each in g.offsets] for g in here.groups if g.offsets
    }
    return InUse(
        {*promoted.values(), *presumed}, has_open_topics=has_any, acls=here.acls, groups=groups
    )


class PromotedTopics:
    """Distinguishes the promoted copies among a target's open topics from topics that were created
    there."""

    def __init__(self, source: Client, target: Client, journal: MirrorJournal) -> None:
        self._source = source
        self._target = target
        self._journal = journal
        self._copies_in_source: Mapping[str, list[str]] | None = None

    async def has(self, topic: SourceTopic, copy_id: str, partitions: int) -> bool:
        """Return whether the open topic `copy_id` is a promoted copy of `topic`, or of a deleted
        source topic with the same name.

        A topic that an earlier release promoted is not in the journal. It is recognized by having
        the source's last records.
        """
        if recorded := self._journal.section(COPIES).get(topic.id):
            return recorded == [copy_id]
        if self.is_made_anew(topic, copy_id):
            return not await self._is_original(copy_id)
        return (
            partitions >= len(topic.partitions)
            and await tails.has_the_last_records(self._source, self._target, topic)
            and not await self._is_original(copy_id)
        )

    def is_made_anew(self, topic: SourceTopic, copy_id: str) -> bool:
        """Return whether the source has recreated `topic` since the open topic `copy_id` was copied
        from its predecessor."""
        copies = self._journal.section(COPIES)
        return topic.id not in copies and [copy_id] in copies.values()

    async def _is_original(self, topic_id: str) -> bool:
        """Return whether the target's topic is the original, and the source's is its copy. That
        happens in a failback, and also makes their records equal."""
        if self._copies_in_source is None:
            reverse = MirrorJournal(self._source)
            await reverse.load((await self._target.metadata([])).cluster_id or "")
            self._copies_in_source = reverse.section(COPIES)
        return topic_id in self._copies_in_source
