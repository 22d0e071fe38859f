"""Reports what has changed between the recovery points before and after the time of a restore.

A backup does not know when something changed between two points. So each finding names both times.
It is a difference if records may be missing, skipped or of the wrong topic, and otherwise a notice.
Offsets that advance are no change.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from metadata.cluster.acls import AclPermission
from metadata.cluster.settings import TOPIC_CONFIGS
from metadata.input.dates import iso
from partitions.clients.copy import entries
from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.backup.plan import Interval, RestorePlan
from partitions.clients.copy.backup.planned_groups import offsets_in, to_earliest
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.stored_copies import StoredCopy
from partitions.clients.copy.findings import (
    CopyFinding,
    Cure,
    FindingKind,
    command,
    config_options,
    difference,
    notice,
)
from partitions.clients.copy.model import (
    AclBinding,
    ClusterDescription,
    CopiedGroup,
    CopiedOffset,
    CopiedUser,
    CopySubject,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)
from partitions.clients.copy.retention import KEEP_EVERYTHING, config_of
from partitions.protocol.rolling import log_config

_SHARE_RESET: Final = "share.auto.offset.reset"
_Offsets = dict[SourcePartition, CopiedOffset]
_Topics = Mapping[str, SourceTopic]


async def of_plan(
    repository: Repository, plan: RestorePlan, groups: list[CopiedGroup], overrides: Collection[str]
) -> list[CopyFinding]:
    """Return a finding for each change around the plan's time that concerns what it restores.

    `overrides` names the settings from `--config`. The caller runs `of_cluster`, which needs the
    decrypted users.
    """
    restored, findings = {group.name: group for group in groups}, []
    known = {group.name for group in plan.points.base.description.groups if group.offsets}
    for interval in plan.intervals():
        before, after = interval.before.description, interval.after.description
        found = [
            *await _compacted_with_gaps(repository, plan, interval),
            *of_topics(before, after, interval.topics, plan.choice.topics, overrides),
            *of_offsets(before, after, interval.topics, restored, known),
        ]
        findings += between(before, after, found)
    if plan.points.after:
        before, after = plan.points.base.description, plan.points.after.description
        queues = {source.topic.name for source in plan.sources.values()}
        names = {*restored, *queues} if plan.choice.topics else None
        findings += between(before, after, of_group_settings(before, after, restored, names))
    return findings


def between(
    before: ClusterDescription, after: ClusterDescription, found: Iterable[CopyFinding]
) -> list[CopyFinding]:
    """Add the times of two recovery points to the findings of their comparison."""
    times = {"earlier": iso(before.taken_ms), "later": iso(after.taken_ms)}
    return [each._replace(facts={**each.facts, **times}) for each in found]


def _unseen_by(before: ClusterDescription, after: ClusterDescription) -> set[str]:
    """Return the ids of the later point's topics that the earlier one has not looked at."""
    names = {*before.left_out, *before.unreadable}
    return {topic.id for topic in after.topics if topic.name in names}


def _changed(old: Mapping[str, str], new: Mapping[str, str]) -> dict[str, str]:
    """Describe the change of each setting that differs, by its name."""
    return {
        key: f"{key} from {old.get(key, 'the default')} to {new.get(key, 'the default')}"
        for key in sorted(old.keys() | new.keys())
        if old.get(key) != new.get(key)
    }


# --- the cluster


def of_cluster(before: ClusterDescription, after: ClusterDescription) -> Iterator[CopyFinding]:
    """Compare the cluster's settings, ACLs, quotas and users, as far as both points saw them."""
    unseen = {*before.unseen, *after.unseen}
    if CopySubject.SETTING not in unseen and (changed := _changed(before.settings, after.settings)):
        yield notice(
            FindingKind.SETTINGS_CHANGED, "the cluster", changes=", ".join(changed.values())
        )
    earlier, later = entries.of_description(before), entries.of_description(after)
    for subject in (CopySubject.ACL, CopySubject.QUOTA, CopySubject.USER):
        if subject in unseen:
            continue
        old, new = earlier[subject], later[subject]
        for key in sorted(old.keys() | new.keys()):
            if old.get(key) == new.get(key):
                continue
            name, _, thing = old.get(key) or new[key]
            change = "removed" if key not in new else "changed" if key in old else "added"
            kind = FindingKind.ENTRY_CHANGED
            if isinstance(thing, AclBinding):
                allows = thing.permission == AclPermission.ALLOW
                loses_access = key in old if allows else key not in old
                kind = FindingKind.ACL_REVOKED if loses_access else kind
            elif isinstance(thing, CopiedUser) and key in old:
                kind = FindingKind.USER_REVOKED
            elif subject is CopySubject.QUOTA:
                values = " to ".join(each[key].value for each in (old, new) if key in each)
                change = f"{change} ({values})"
            yield notice(kind, name, change=change)


def without_revoked(before: ClusterDescription, after: ClusterDescription) -> ClusterDescription:
    """Return `before` without the access that `after` has taken away: the ALLOWs and users that are
    gone, the passwords that were replaced, and what new DENYs forbid."""
    acls, users, unseen = before.acls, before.users, {*before.unseen, *after.unseen}
    if CopySubject.ACL not in unseen:
        denials = {acl for acl in (*acls, *after.acls) if acl.permission != AclPermission.ALLOW}
        acls = sorted(denials | ({*acls} & {*after.acls}))
    if CopySubject.USER not in unseen:
        names = {each.user for each in users}
        users = [each for each in after.users if each.user in names]
    return replace(before, acls=acls, users=users)


# --- topics


async def _compacted_with_gaps(
    repository: Repository, plan: RestorePlan, interval: Interval
) -> list[CopyFinding]:
    found = []
    for later in interval.after.description.topics:
        topic = interval.topics.get(later.id)
        if topic and later.is_compacted and not topic.is_compacted:
            saved = {at: span.end for at, span in plan.sources[topic.id].topic.spans() if span}
            for at, span in topic.spans():
                stored = StoredCopy(repository, plan.ranges[at].segments)
                if span and await stored.has_gaps(OffsetSpan(saved.get(at, span.start), span.end)):
                    found.append(difference(FindingKind.COMPACTED_UNSEEN, later.name))
                    break
    return found


def of_topics(
    before: ClusterDescription,
    after: ClusterDescription,
    restored: _Topics,
    chosen: Collection[str],
    overrides: Collection[str],
) -> Iterator[CopyFinding]:
    """Compare the ids, partitions and settings of the `restored` topics, which are by id.

    `chosen` has the names and ids from `--topic`.
    """
    earlier = {topic.id: topic for topic in before.topics}
    later = {topic.name: topic for topic in after.topics}
    unseen = _unseen_by(before, after)
    for topic in restored.values():
        # Only the schemas of the registry's topic are restored, and not its settings.
        is_registry = topic.name == before.registry
        if (old := earlier.get(topic.id)) is None:
            if not offsets_of(topic) and not is_registry and topic.id not in unseen:
                yield notice(FindingKind.TOPIC_APPEARED, topic.name)
        elif (new := later.get(old.name)) and new.id == old.id:
            if not is_registry:
                yield from _of_topic(old, new, topic, overrides)
        elif new and old.id not in chosen:
            # Timestamps cannot decide: a topic is often recreated to be filled with old events.
            yield difference(FindingKind.RECREATED, old.name, ("--topic", new.id))
        else:
            yield notice(FindingKind.TOPIC_DELETED, old.name)


def _of_topic(
    old: SourceTopic, new: SourceTopic, topic: SourceTopic, overrides: Collection[str]
) -> Iterator[CopyFinding]:
    if (count := len(topic.partitions)) < len(new.partitions):
        yield notice(FindingKind.TOPIC_GREW, old.name, count=len(new.partitions), restored=count)
    # An upgrade of the source adds and removes inherited settings.
    known = {*old.settings, *new.settings, *(old.inherited.keys() & new.inherited.keys())}
    changed = {
        key: text
        for key, text in _changed(old.effective, new.effective).items()
        if key in known and key not in overrides
        if key not in TOPIC_CONFIGS or TOPIC_CONFIGS[key].copied
    }
    later = {key: value for key, value in new.effective.items() if key in changed}
    factors = [{"the replication factor": str(each.replication_factor)} for each in (old, new)]
    if not (changes := ", ".join((changed | _changed(*factors)).values())):
        return
    keeping = _keeping_as_much(topic.effective, topic.effective | later)
    if keeping and offsets_of(topic):
        # Compaction ends retention too, but a restore to before that switch is the usual cure.
        report = notice if new.is_compacted and not old.is_compacted else difference
        cure = command("topic alter", topic.name, *config_options(keeping))
        yield report(FindingKind.DELETES_SOONER, old.name, cure, changes=changes)
    else:
        yield notice(FindingKind.SETTINGS_CHANGED, f"topic {old.name}", changes=changes)


def _keeping_as_much(earlier: Mapping[str, str], later: Mapping[str, str]) -> dict[str, str]:
    """Return the changes with which the `earlier` settings delete nothing that `later` keep.

    They lift limits and never set one, because by now the later limit may delete records too.
    """
    old = config_of(earlier)
    new = config_of(later)
    if old.compacts and not new.compacts:
        return KEEP_EVERYTHING
    limits = {
        "retention.ms": (log_config(old).retention_ms, log_config(new).retention_ms),
        "retention.bytes": (log_config(old).retention_bytes, log_config(new).retention_bytes),
    }
    return {key: "-1" for key, (was, now) in limits.items() if was >= 0 and not 0 <= now <= was}


# --- groups


def _paired(
    before: ClusterDescription, after: ClusterDescription, restored: Mapping[str, CopiedGroup]
) -> Iterator[tuple[CopiedGroup, CopiedGroup, CopiedGroup]]:
    """Yield each group of either point as it was before, as it was after, and as it is restored."""
    earlier = {group.name: group for group in before.groups}
    later = {group.name: group for group in after.groups}
    for name in sorted(earlier.keys() | later.keys()):
        absent = CopiedGroup(name)
        yield earlier.get(name, absent), later.get(name, absent), restored.get(name, absent)


def of_offsets(
    before: ClusterDescription,
    after: ClusterDescription,
    topics: _Topics,
    groups: Mapping[str, CopiedGroup],
    known: Collection[str] = (),
) -> Iterator[CopyFinding]:
    """Compare the offsets of groups in the restored `topics`. `groups` are the restored ones.

    Between the points, a group may have changed its type, started to read a partition, gone back in
    one, or lost its offsets. The `known` groups are not new, even if `before` is so old that it
    lacks them.
    """
    ids = topics.keys() & {topic.id for topic in after.topics}
    spans = {at: span for topic_id in ids for at, span in topics[topic_id].spans() if span}
    # In a partition that is restored without records, a group can neither skip nor repeat any.
    filled = {at: span for at, span in spans.items() if span.start < span.end}
    # A group that reads only what the earlier point could not see looks like a new one there.
    unseen = {topic.id for topic in after.topics} if before.denied else _unseen_by(before, after)
    for old, new, restored in _paired(before, after, groups):
        later = offsets_in(new, ids)
        read = {at: each for at, each in later.items() if at in filled}
        if read and old.offsets and old.is_share != new.is_share:
            # The offsets of a consumer group and of a share group cannot be compared.
            again = _share_reset(old.name) if new.is_share else to_earliest(old.name, read, topics)
            delete = command("group delete", old.name)
            yield difference(FindingKind.GROUP_CHANGED_TYPE, old.name, delete, again)
            continue
        may_be_old = bool(old.offsets or old.name in known or offsets_in(new, unseen))
        yield from _started(restored, new, read, topics, may_be_old=may_be_old)
        yield from _went_back(restored, read, filled, topics)
        # If the later point was denied anything, the offsets that it lacks may still exist.
        if not after.denied and (gone := offsets_in(old, ids).keys() - later.keys()):
            yield notice(FindingKind.OFFSETS_DELETED, old.name, topics=_names(gone, topics))


def _started(
    restored: CopiedGroup, new: CopiedGroup, read: _Offsets, topics: _Topics, *, may_be_old: bool
) -> Iterator[CopyFinding]:
    """Report the partitions that a group has `read` by the later point, but gets no offset in."""
    first = read.keys() - offsets_in(restored, topics).keys()
    first = {at for at in first if at.partition not in restored.starts.get(at.topic_id, ())}
    starts_early = new.is_share and restored.settings.get(_SHARE_RESET, "earliest") == "earliest"
    if first and not starts_early:
        # For a group that does not exist, `reset-offsets` would create a consumer group.
        is_absent = new.is_share and not restored.offsets
        cure = _share_reset(new.name) if is_absent else to_earliest(new.name, first, topics)
        # Tools and short-lived consumers make new groups all day.
        report = difference if may_be_old or new.is_share else notice
        yield report(FindingKind.GROUP_STARTED, new.name, cure, topics=_names(first, topics))


def _went_back(
    group: CopiedGroup, read: _Offsets, spans: Mapping[SourcePartition, OffsetSpan], topics: _Topics
) -> Iterator[CopyFinding]:
    """Report the partitions in which a restored group would skip records that it `read` again."""
    given = {at: each.offset for at, each in offsets_in(group, topics).items() if at in read}
    back = [at for at, offset in given.items() if max(read[at].offset, spans[at].start) < offset]
    # Kafka's start offset of a queue can trail what is done, and then seems to go back.
    certain = [at for at in back if read[at].offset + read[at].done < given[at]]
    if named := certain or back:
        report, cure = difference if certain else notice, to_earliest(group.name, named, topics)
        yield report(FindingKind.GROUP_WENT_BACK, group.name, cure, topics=_names(named, topics))


def _names(partitions: Iterable[SourcePartition], topics: _Topics) -> str:
    return ", ".join(sorted({topics[at.topic_id].name for at in partitions}))


def _share_reset(group: str, value: str = "earliest") -> Cure:
    return command("config set", f"{_SHARE_RESET}={value}", "--group", group)


def of_group_settings(
    before: ClusterDescription,
    after: ClusterDescription,
    groups: Mapping[str, CopiedGroup],
    names: Collection[str] | None = None,
) -> Iterator[CopyFinding]:
    """Compare the settings of the groups with these `names`, or of all."""
    if CopySubject.GROUP_SETTING in (*before.unseen, *after.unseen):
        return
    for old, new, group in _paired(before, after, groups):
        changed = _changed(old.settings, new.settings)
        if not changed or (names is not None and old.name not in names):
            continue
        changes, reset = ", ".join(changed.values()), new.settings.get(_SHARE_RESET, "earliest")
        starts_late = group.settings.get(_SHARE_RESET, "earliest") != "earliest"
        if old.name in groups and group.settings == new.settings:
            yield notice(FindingKind.GROUP_APPEARED, old.name)
        elif _SHARE_RESET in changed and reset != "latest" and starts_late and not group.offsets:
            cure = _share_reset(old.name, reset)
            yield difference(FindingKind.GROUP_STARTS_LATE, old.name, cure, changes=changes)
        else:
            yield notice(FindingKind.SETTINGS_CHANGED, f"group {old.name}", changes=changes)
