"""Finds the promoted topics in a mirror's target cluster: those that were mirrored once, and are
now open to producers."""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from partitions.clients.copy.cluster import copy_states, describing
from partitions.clients.copy.cluster.journal import COPIES, INHERITED, OPENED, MirrorJournal
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.in_use import InUse
from partitions.clients.copy.mirror import tails
from partitions.clients.copy.model import ClusterDescription, CopySubject, SourceTopic
from partitions.clients.kafka import Client


class OpenTopics(NamedTuple):
    """Summarizes the topics of a mirror's target that are open to producers."""

    promoted: dict[str, str]
    """Maps the id of each promoted topic in the target to its name."""
    has_any: bool
    """Whether a mirror's target cluster has any topic that is open to producers, whether or not it
    was once mirrored. The schema registry's topic does not count, because default settings do not
    affect it."""


async def open_topics(
    target: Client, journal: MirrorJournal, source: ClusterDescription
) -> OpenTopics:
    """Find the topics of a mirror's target that are open to producers, and among them the
    *promoted* ones, which were once mirrored from any source cluster.

    Call this after the description `source` was taken. If no topic is promoted by then, the
    description contains nothing that happened after a promotion.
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
    """Read from the target cluster what is needed to decide whether a mirror may change items of
    one kind (`subject`), such as ACLs. The result tells which of them the topics that are open to
    producers depend on."""
    promoted, has_any = await open_topics(target, journal, source)
    if not promoted or subject is CopySubject.SETTING:
        return InUse(promoted.values(), has_open_topics=has_any)
    if subject is CopySubject.GROUP_SETTING:
        positions = (await describing.group_positions(target)).complete()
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
    """Return an `InUse`, which tells which settings, ACLs, quotas and users the target's producers
    and consumers depend on. The ACLs and groups come from `here`, the description of the target
    cluster.

    The `presumed` topics count as promoted (once mirrored, now open to producers), although the
    mirror's journal does not record them.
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
    """Decides whether a topic that is open to producers in a mirror's target was once mirrored from
    the source and then promoted, or was created independently under the same name."""

    def __init__(self, source: Client, target: Client, journal: MirrorJournal) -> None:
        self._source = source
        self._target = target
        self._journal = journal
        self._copies_in_source: Mapping[str, list[str]] | None = None

    async def has(self, topic: SourceTopic, copy_id: str, partitions: int) -> bool:
        """Return whether the target's topic with the id `copy_id`, which is open to producers, was
        once mirrored from the source's `topic`, or from a deleted source topic with the same name.

        Normally the mirror's journal says so. A topic that an earlier release mirrored is not in
        the journal, and is recognized by having the source's last records.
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
        """Return whether the target's topic with the id `copy_id` was mirrored from another source
        topic than `topic`. Since both have the same name, the source must have deleted and
        recreated it."""
        copies = self._journal.section(COPIES)
        return topic.id not in copies and [copy_id] in copies.values()

    async def _is_original(self, topic_id: str) -> bool:
        """Return whether the target's topic with this id was earlier mirrored in the opposite
        direction, into what is now the source.

        That happens in a failback. Both topics then have equal records, although the target's is
        not a copy of the source's.
        """
        if self._copies_in_source is None:
            reverse = MirrorJournal(self._source)
            await reverse.load((await self._target.metadata([])).cluster_id or "")
            self._copies_in_source = reverse.section(COPIES)
        return topic_id in self._copies_in_source
