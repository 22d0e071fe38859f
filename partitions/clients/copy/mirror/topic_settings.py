"""Distinguishes the topic settings that a mirror has written in its target cluster from those that
an operator has changed there.

The mirror records the settings that it has written in its journal, a topic in the target. During a
change, that has both the old and the new ones. Any other value of a setting is the operator's, and
so is its removal.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from msgspec import json

from metadata.cluster.settings import TOPIC_CONFIGS
from metadata.cluster.settings.topics import INHERITED_RETENTION
from partitions.clients.copy.cluster import settings
from partitions.clients.copy.cluster.journal import TOPIC_SETTINGS, MirrorJournal
from partitions.clients.copy.model import SourceTopic

Settings = Mapping[str, str]


class TopicSettings:
    """Makes the settings of mirrored topics follow the source, except those that an operator has
    changed in the target."""

    def __init__(self, journal: MirrorJournal) -> None:
        self._journal = journal

    def kept(self, topic: SourceTopic, own: Settings) -> dict[str, str]:
        """Find the settings of a mirrored topic that an operator has changed in the target, and
        that differ from the source's. Returns a message for each, by setting name. `own` has the
        copy's current settings."""
        theirs = topic.effective
        return {
            key: f"topic {topic.name}: {key} stays {own.get(key, 'unset')}, as it is in this "
            f"cluster; the source has {theirs.get(key, 'none')}"
            for key in sorted(self.foreign(topic, own))
            if key != INHERITED_RETENTION  # It goes when an operator sets `retention.ms`.
            and (settings.follows_source(key) or key in topic.settings)
            and not _is_same(key, own.get(key), theirs.get(key))
        }

    async def claim(self, copies: Iterable[tuple[SourceTopic, Settings]]) -> None:
        """Record in the mirror's journal that a mirror may have written these settings to each
        topic's copy, so that they are not mistaken for an operator's. What other mirror processes
        have recorded is kept."""
        claims = {}
        for topic, given in copies:
            copied = {key: given[key] for key in filter(_is_copied, given)}
            claims[topic.id] = list(_by_text([*self._recorded(topic), copied]))
        await self._journal.record(TOPIC_SETTINGS, claims)

    async def follow(
        self,
        topic: SourceTopic,
        own: Settings,
        changes: Mapping[str, str | None],
        write: Callable[[Mapping[str, str | None]], Awaitable[bool]],
    ) -> None:
        """Apply `changes` to a mirrored topic's settings, except to those that an operator has
        changed in the target.

        `own` has the topic's current settings. `write` sends the changes, and returns whether the
        cluster accepted them.
        """
        if len(self._recorded(topic)) == 1 and changes.keys() <= self.foreign(topic, own):
            return
        await self._journal.catch_up()
        foreign, last = self.foreign(topic, own), self._made(topic, own)[-1]
        before = {k: v for k, v in own.items() if k not in foreign and _is_copied(k)}
        before |= {key: last[key] for key in foreign if key in last}
        changes = {key: value for key, value in changes.items() if key not in foreign}
        if not changes:
            await self._record(topic, [before])
            return
        after = {key: value for key, value in {**before, **changes}.items() if value is not None}
        # Old and new settings are recorded before the write, so that after a crash neither is
        # mistaken for the operator's.
        claimed = await self._record(topic, [*self._recorded(topic), before, after])
        is_accepted = await write(changes)
        await self._journal.catch_up()
        # If another copier has changed the record meanwhile, its write may still land, so nothing
        # is dropped from it.
        if self._recorded(topic) != claimed:
            await self.claim([(topic, after)])
        else:  # From now on, the former value would be the operator's.
            await self._record(topic, [after if is_accepted else before])

    def foreign(self, topic: SourceTopic, own: Settings) -> set[str]:
        """Return the names of the settings that an operator has changed in the topic's copy."""
        made = self._made(topic, own)
        return {
            key
            for key in filter(_is_copied, {*own}.union(*made))
            if not any(_is_same(key, own.get(key), each.get(key)) for each in made)
        }

    def _made(self, topic: SourceTopic, own: Settings) -> list[Settings]:
        """Return the sets of settings that mirrors may have given this topic's copy, according to
        the mirror's journal.

        Earlier releases recorded none. In that case, each current setting (`own`) that equals the
        source's counts as written by a mirror.
        """
        if recorded := self._recorded(topic):
            return recorded
        theirs = topic.effective
        return [{key: value for key, value in own.items() if _is_same(key, value, theirs.get(key))}]

    def _recorded(self, topic: SourceTopic) -> list[Settings]:
        texts = self._journal.section(TOPIC_SETTINGS).get(topic.id, ())
        return [json.decode(text, type=dict[str, str]) for text in texts]

    async def _record(self, topic: SourceTopic, made: Iterable[Settings]) -> list[Settings]:
        texts = _by_text(made)
        await self._journal.record(TOPIC_SETTINGS, {topic.id: list(texts)})
        return list(texts.values())


def _by_text(made: Iterable[Settings]) -> dict[str, Settings]:
    return {json.encode(each, order="sorted").decode(): each for each in made}


def _is_copied(key: str) -> bool:
    """Return whether a topic setting is configuration that can be copied, rather than state such as
    `import.source`."""
    return key not in TOPIC_CONFIGS or TOPIC_CONFIGS[key].copied


def _is_same(key: str, one: str | None, other: str | None) -> bool:
    if one == other or one is None or other is None or key not in TOPIC_CONFIGS:
        return one == other
    return settings.is_same(key, one, other)
