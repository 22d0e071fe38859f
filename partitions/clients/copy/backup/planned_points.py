"""Selects the recovery points of a restore: for the cluster, and for each topic.

Usually a topic's settings and its groups' offsets come from the last point at or before the time,
and its records from the first point after it, cut at the time. The classes name the exceptions.
"""

from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.model import (
    BackupDamaged,
    BackupMissing,
    CopyRefused,
    SourcePartition,
    SourceTopic,
)


@dataclass(frozen=True, kw_only=True)
class RestoreSelection:
    """The user's choice of what to restore: which topics, and as of which time."""

    topics: Mapping[str, str | None] = field(default_factory=dict)
    """Maps the name or id of each chosen topic to its new name, or to None. Empty means the whole
    cluster."""
    time_ms: int | None = None
    all_records: bool = False
    """Also restore records that the source had already deleted at the chosen time, if the backup
    still has them."""
    skips_damage: bool = False
    """Leave a gap in the offsets where an object is missing or damaged, instead of failing."""


class ClusterPoints(NamedTuple):
    """The intact recovery points around the time of a restore."""

    base: NumberedPoint
    """Supplies the cluster's settings, ACLs, users and key-value store. It is the last point at or
    before the time, the newest if there is no time, and the first if `is_early`."""
    after: NumberedPoint | None
    """The first point after the time, if the time is between two points."""
    is_early: bool
    """The time is before the first point."""
    is_exact: bool
    """The time is that of a point. Then only what a single point has is restored of each topic."""
    damage: tuple[str, ...]
    """What is wrong with the nearer points that `--skip-damaged` has passed over."""
    after_by_name: Mapping[str, NumberedPoint] = {}
    """For the name of each topic that may be restored, the first point after the time that looked
    for it. That is `after`, unless it has left the topic out or could not read it."""

    def later(self) -> list[NumberedPoint]:
        """Return the points of `after_by_name`, each once."""
        return list({each.index: each for each in self.after_by_name.values()}.values())


@dataclass(frozen=True)
class TopicSource:
    """The recovery points around the time for one topic.

    With the cluster's points `base` and `after`, and an `older` one, the usual cases are:

        the topic is in    settings_from   offsets_from   latest   is_new
        base and after     base            base           after    no
        base only          base            base           base     no
        after only         after           base           after    yes
        older only         older           older          older    no

    Before the first point, `base` is that point, supplies everything, and all topics are new.
    The records may come from further points, which `cutting.choose_records` finds.
    """

    cluster: ClusterPoints
    topic: SourceTopic
    """The topic as `settings_from` has it."""
    settings_from: NumberedPoint
    """The last point at or before the time that has the topic. It is older than the cluster's
    `base` if the topic was deleted or left out. If there is none, it is the first that has it."""
    new_name: str
    searches: tuple[tuple[layout.Deleted, ClusterPoints], ...] = ()
    """The deleted or left-out topics that `--topic` matched, each with its last intact point."""

    @property
    def after(self) -> NumberedPoint | None:
        """Return the first point after the time that looked for the name, even if it found none."""
        return self.cluster.after_by_name.get(self.topic.name)

    @property
    def is_new(self) -> bool:
        """Return whether only points after the time have the topic."""
        return self.cluster.is_early or self.settings_from.index > self.cluster.base.index

    @property
    def offsets_from(self) -> NumberedPoint:
        """Return the point that supplies the offsets of groups. Where it has none, `planned_groups`
        may let a group of `after` start at the beginning."""
        return self.cluster.base if self.is_new else self.settings_from

    @property
    def position(self) -> int:
        """Return the index of the point from which the search for records begins. It is -1 if the
        time is before the first point."""
        return -1 if self.cluster.is_early else self.offsets_from.index

    @property
    def latest(self) -> NumberedPoint:
        """Return the point after the time that has the topic, or else `settings_from`."""
        later = filter(None, (self.after, self.cluster.after))
        return next((each for each in later if self.topic.id in each.copies), self.settings_from)

    def partitions(self) -> list[SourcePartition]:
        """Return the topic's partitions, including those that only `latest` has."""
        count = max(len(self.topic.partitions), len(self.latest.copies[self.topic.id]))
        return [SourcePartition(self.topic.id, number) for number in range(count)]

    def schemas_from(self, last: NumberedPoint) -> list[NumberedPoint]:
        """Return the points whose registries are replayed, if `last` has the last records."""
        first = self.offsets_from
        if first.index == last.index:
            return [first]
        times = range(first.description.taken_ms + 1, last.description.taken_ms)
        around = filter(None, (self.cluster.base, self.cluster.after))
        return [first, *[each for each in around if each.description.taken_ms in times], last]


# --- the cluster


async def choose_points(backup: RecoveryPoints, choice: RestoreSelection) -> ClusterPoints:
    """Select the points around the chosen time. Raises BackupDamaged."""
    keys, time_ms = backup.keys, choice.time_ms
    index = len(keys) - 1 if time_ms is None else history.index_at(keys, time_ms)
    points = await _around(backup, index, time_ms, skips_damage=choice.skips_damage)
    if points.after is None:
        return points
    waiting = _names_to_follow(points.base, points.after, choice)
    found: dict[str, NumberedPoint] = {}
    for later in range(points.after.index, len(keys)):
        if waiting and (point := await backup.read(later)):
            seen = waiting - {*point.description.left_out, *point.description.unreadable}
            found |= dict.fromkeys(seen, point)
            waiting -= seen
    return points._replace(after_by_name=found)


async def _around(
    backup: RecoveryPoints, index: int, time_ms: int | None, *, skips_damage: bool
) -> ClusterPoints:
    keys, after = backup.keys, None
    damage: list[str] = []
    before = await backup.first_intact(range(index, -1, -1), damage.append)
    is_exact = before is not None and layout.time_of(keys[index]) == time_ms
    if time_ms is not None and not is_exact:
        after = await backup.first_intact(range(index + 1, len(keys)), damage.append)
    if (base := before or after) is None:
        raise BackupDamaged(f"{damage[0]}, and no other recovery point can be read")
    if damage and not skips_damage:
        raise BackupDamaged(
            f"{damage[0]}; the nearest intact recovery point is of {base.time}: restore it with "
            f"--time {base.time}, or with --skip-damaged"
        )
    return ClusterPoints(base, after if before else None, before is None, is_exact, tuple(damage))


def _names_to_follow(
    base: NumberedPoint, after: NumberedPoint, choice: RestoreSelection
) -> set[str]:
    """Return the names of the topics that may be restored. An unknown id may mean any of them."""
    present = {topic.name: topic for point in (after, base) for topic in point.description.topics}
    if not choice.topics:
        return {*present}
    name_of = {each.id: each.name for each in base.deleted}
    name_of |= {topic.id: name for name, topic in present.items()}
    names = {*name_of.values(), *base.description.left_out, *after.description.left_out}
    chosen = {name_of.get(each, each) for each in choice.topics}
    return chosen if chosen <= names else names


# --- topics


async def choose_sources(
    backup: RecoveryPoints, points: ClusterPoints, choice: RestoreSelection
) -> dict[str, TopicSource]:
    """Select the points of each chosen topic, and return them by its id. Raises CopyError."""
    # If a topic was deleted and created again between the two points, its name means the former.
    by_name = {
        topic.name: TopicSource(points, topic, point, topic.name)
        for point in filter(None, (points.after, points.base))
        for topic in point.description.topics
    }
    present = [by_name[name] for name in sorted(by_name)]
    chosen = [] if choice.topics else present
    for wanted, new_name in choice.topics.items():
        found = (each for each in present if wanted in (each.topic.name, each.topic.id))
        source = next(found, None) or await _find_absent(backup, points, wanted, choice)
        chosen.append(replace(source, new_name=new_name or source.topic.name))
    sources: dict[str, TopicSource] = {}
    for source in chosen:
        if source.topic.id in sources:
            raise CopyRefused(f"the topic {source.topic.name} is chosen twice")
        sources[source.topic.id] = source
    # A topic that `base` has left out and a later point has again only seems new. So use its last
    # point before that: the later one lacks the records deleted since, and has later group offsets.
    for gone in points.base.deleted:
        if (new := sources.get(gone.id)) and new.is_new and new.after:
            if last := await backup.with_key(gone.last_point):
                (topic,) = [each for each in last.description.topics if each.id == gone.id]
                sources[gone.id] = replace(new, topic=topic, settings_from=last)
    return sources


async def _find_absent(
    backup: RecoveryPoints, points: ClusterPoints, wanted: str, choice: RestoreSelection
) -> TopicSource:
    """Find a topic that the points around the time lack, by its name or id: the one that was last
    deleted or left out, or else one in a later point. Raises BackupMissing if there is none."""
    searches = []
    for gone in reversed(points.base.deleted):
        if wanted in (gone.name, gone.id) and gone.last_point >= backup.keys[0]:
            index = bisect_right(backup.keys, gone.last_point) - 1
            last = await _around(backup, index, None, skips_damage=choice.skips_damage)
            searches.append((gone, last))
            for topic in last.base.description.topics:
                if topic.id == gone.id:
                    return TopicSource(points, topic, last.base, topic.name, tuple(searches))
    for point in points.later():
        for topic in point.description.topics:
            after = points.after_by_name.get(topic.name)
            if wanted in (topic.name, topic.id) and after and after.index == point.index:
                return TopicSource(points, topic, point, topic.name, tuple(searches))
    raise BackupMissing(
        f"the backup has no topic {wanted}: `quorate backup list --topics` shows them"
    )
