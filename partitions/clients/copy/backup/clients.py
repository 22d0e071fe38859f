"""Checks, before a restore, the consumer groups and delay topics that would use the restored
topics."""

from collections.abc import Callable, Collection, Iterator, Mapping

from msgspec.structs import replace

from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.cluster import copy_states, delay_topics, describing
from partitions.clients.copy.cluster.groups import positions_of
from partitions.clients.copy.findings import CopyFinding, FindingKind, notice, some_of
from partitions.clients.copy.model import ClusterDescription, CopiedGroup, CopyRefused
from partitions.clients.kafka import Client, ClientError, TopicPartition, results
from partitions.clients.kafka.groups import descriptions
from partitions.protocol.errors import ErrorCode

Matching = Callable[[str, Collection[str]], Collection[str]]
"""A function that takes a subscription's regular expression and topic names, and returns the names
that match."""


async def groups_to_restore(
    client: Client,
    plan: RestorePlan,
    planned: list[CopiedGroup],
    present: Collection[str],
    matching: Matching,
) -> tuple[list[CopiedGroup], list[CopyFinding]]:
    """Return the consumer groups to restore and findings, after checking those that have active
    members in the cluster.

    A coordinator accepts no offsets from outside for a group that has members. If those members
    would read a restored topic, they would repeat finished work, so this raises CopyRefused. If
    they would not read a topic that is restored under a new name, the group's offsets in that topic
    are dropped. `present` names the topics that an interrupted restore has already created.
    """
    live = await _with_members(client, [g.name for g in planned if g.offsets])
    active = [group for group in planned if group.name in live and present]
    positions = results(await client.gather({g.name: positions_of(client, g) for g in active}))
    groups, findings, obstacles = [], [], dict[str, set[str]]()
    for group in planned:
        if group.name not in live:
            groups.append(group)
            continue
        written = positions.get(group.name, {})
        lacking = {
            each.topic_id
            for each in group.offsets
            if (name := plan.topics[each.topic_id].name) not in present
            or TopicPartition(name, each.partition) not in written
        }
        unused = set()
        for topic in [plan.topics[id] for id in sorted(lacking)]:
            is_renamed = topic.name != plan.sources[topic.id].topic.name
            if _would_read(live[group.name], topic.name, is_renamed, matching):
                obstacles.setdefault(group.name, set()).add(topic.name)
            elif is_renamed:
                unused.add(topic.id)
                findings.append(notice(FindingKind.GROUP_ACTIVE, group.name, topic=topic.name))
        offsets = [each for each in group.offsets if each.topic_id not in unused]
        of_queue = [each for each in group.queue_topics or () if each not in unused]
        starts = {id: numbers for id, numbers in group.starts.items() if id not in unused}
        groups.append(replace(group, offsets=offsets, queue_topics=of_queue, starts=starts))
    if obstacles:
        raise CopyRefused(
            f"the members of group {some_of(obstacles)} would read "
            f"{some_of(set().union(*obstacles.values()))} without the group's offsets, and repeat "
            "finished work: stop them for the restore, or choose another name with --topic OLD=NEW"
        )
    return groups, findings


async def _with_members(client: Client, names: list[str]) -> dict[str, descriptions.DescribedGroup]:
    found: dict[str, descriptions.DescribedGroup] = {}
    for name, group in (await descriptions.describe_all(client, names)).items():
        if isinstance(group, ClientError):
            # The offsets of a denied group are refused too, which is named as a difference.
            if group.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
                raise group
        elif group and group.members:
            found[name] = group
    return found


def _would_read(
    group: descriptions.DescribedGroup, name: str, is_renamed: bool, matching: Matching
) -> bool:
    """Return whether the group's members would consume the topic `name` once it is restored.

    Members of classic and streams groups need not list a topic that does not exist. So they are
    assumed to read any topic that keeps the name under which the group consumed it.
    """
    if not is_renamed and group.kind in (
        descriptions.GroupProtocol.CLASSIC,
        descriptions.GroupProtocol.STREAMS,
    ):
        return True
    return name in group.source_topics or any(
        name in member.topics or (member.pattern and matching(member.pattern, [name]))
        for member in group.members
    )


def broken_links(
    plan: RestorePlan, restored: ClusterDescription, present: Mapping[str, describing.Entries]
) -> Iterator[CopyFinding]:
    """Report the delay topics and dead-letter topics that the restored topics have to do without.

    An existing delay topic identifies its target by topic id. A restored topic has a new id, so it
    receives nothing.
    """
    names = {topic.name for topic in restored.topics}
    for name, entries in sorted(present.items()):
        target = describing.delay_target(entries)
        if target in names and name not in names and not copy_states.text_in(entries):
            why = "its target was deleted, and is a new topic now"
            yield delay_topics.unbound(name, target, why)
    new_names = {plan.sources[t.id].topic.name: t.name for t in restored.topics}
    for delay in plan.points.base.description.topics:
        new = new_names.get(delay.delay_target)
        if new and delay.is_bound and offsets_of(delay) and delay.id not in plan.sources:
            if new != delay.delay_target or delay.name not in present:
                topic = delay.name if new == delay.delay_target else f"{delay.name}=delay.{new}"
                cure = "--topic", topic, "--config", f"{DELAY_TARGET}={new}"
                yield notice(FindingKind.DELAY_NOT_RESTORED, delay.name, cure, target=new)
    for group in restored.groups:
        dead = group.settings.get(DEAD_LETTERS)
        if dead and dead not in names and dead not in present:
            yield notice(FindingKind.NO_DEAD_LETTERS, group.name, ("--topic", dead), topic=dead)
