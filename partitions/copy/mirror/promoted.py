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
    """The topics of a target that take producers."""

    promoted: dict[str, str]
    """Their names, by their ids in the target."""
    has_any: bool
    """There is one, promoted or not. The registry's own topic does not count: defaults do not
    reach it."""


async def open_topics(
    target: Client, journal: MirrorJournal, source: ClusterDescription
) -> OpenTopics:
    """Ask after the source was described: if no topic is promoted then, the cluster description has
    nothing that happened after a promotion. The promoted topics of all sources count."""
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
    """Read as much of the target as is needed to judge the changes of one subject."""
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
    """`here` is a cluster description of the target. The `presumed` topics are promoted, but not
    recorded."""
    promoted, has_any = await open_topics(target, journal, source)
    names = {topic.id: topic.name for topic in here.topics}
    groups = {
        g.name: [names[each.topic_id] for each in g.offsets] for g in here.groups if g.offsets
    }
    return InUse(
        {*promoted.values(), *presumed}, has_open_topics=has_any, acls=here.acls, groups=groups
    )


class PromotedTopics:
    """Tells the promoted copies among a target's open topics from its own ones."""

    def __init__(self, source: Client, target: Client, journal: MirrorJournal) -> None:
        self._source = source
        self._target = target
        self._journal = journal
        self._copies_in_source: Mapping[str, list[str]] | None = None

    async def has(self, topic: SourceTopic, copy_id: str, partitions: int) -> bool:
        """Is the open topic with this id the copy of `topic`, or of a deleted one of its name? One
        that an earlier release has promoted is not in the journal, and must have the source's last
        records."""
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
        """Is the open topic with this id the copy of another topic that the source once had?"""
        copies = self._journal.section(COPIES)
        return topic.id not in copies and [copy_id] in copies.values()

    async def _is_original(self, topic_id: str) -> bool:
        """When failing back, the records may be equal because the source has the copy."""
        if self._copies_in_source is None:
            reverse = MirrorJournal(self._source)
            await reverse.load((await self._target.metadata([])).cluster_id or "")
            self._copies_in_source = reverse.section(COPIES)
        return topic_id in self._copies_in_source
