"""Makes the group offsets in a mirror's target cluster follow those of the source.

The mirror's journal, a topic in the target, has a list for each group and partition: the last
offset that the group committed in the target itself (or -1), and then the offsets that a mirror may
have written. For example, moving a group from 10 to 20 records [-1, 10, 20], commits 20, and
records [-1, 20]. Any other offset found in the target is the group's own commit, and the mirror
never goes below it.
"""

from collections.abc import Awaitable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.groups import (
    GroupWriter,
    Offsets,
    Positions,
    commit,
    positions_of,
)
from partitions.clients.copy.cluster.journal import OFFSETS, MirrorJournal
from partitions.clients.copy.cluster.state import HAS_MEMBERS, StateWriter
from partitions.clients.copy.comparison import ComparedItem, CopyVerdict
from partitions.clients.copy.model import (
    ClusterDescription,
    CopiedGroup,
    CopiedOffset,
    CopySubject,
    SourceTopic,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import Client, ClientError, TopicPartition, imports, offsets, results
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.progress import GroupPosition
from partitions.clients.kafka.groups.starts import GroupStarts
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

_NOT_THE_MIRRORS: Final = (*HAS_MEMBERS, ErrorCode.GROUP_AUTHORIZATION_FAILED)
_IN_USE: Final = (*HAS_MEMBERS, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
_NO_COORDINATOR: Final = (
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.NOT_COORDINATOR,
)


def _key(group: CopiedGroup, committed: CopiedOffset) -> str:
    return f"{committed.topic_id} {committed.partition} {group.name}"


def _own_offset(recorded: Sequence[str], present: GroupPosition | None, wanted: int) -> int:
    """Return the last offset that a group's own consumers have committed for a partition in the
    target cluster, or -1. Offsets that the mirror wrote, which its journal lists in `recorded`, do
    not count."""
    if present is None:
        return -1
    if str(present.offset) in recorded[1:] or (not recorded and present.offset == wanted):
        return int(recorded[0]) if recorded else -1
    return present.offset


class GroupFollower(GroupWriter):
    """Keeps the group offsets in a mirror's target cluster equal to the source's. It also follows
    offset resets and deletions, but never undoes a commit that consumers made in the target."""

    def __init__(
        self,
        client: Client,
        state: StateWriter,
        source: Client,
        journal: MirrorJournal,
        phase: Phase,
    ) -> None:
        super().__init__(client, state, phase)
        self._source = source
        self._journal = journal
        self._patient = client
        self.failure: ClientError | None = None
        """Why the last `write` has left out groups whose coordinators do not work."""

    async def write(self, groups: list[tuple[CopiedGroup, Offsets]]) -> None:
        """Commit the offsets of all groups whose coordinators work, and set `failure` if there are
        others. Only the first of those is waited for, until all work again."""
        self.failure = None
        await super().write(groups)
        if self.failure is None:
            self._client = self._patient

    async def _write(self, group: CopiedGroup, wanted: Offsets) -> None:
        await self._if_coordinated(super()._write(group, wanted))

    async def _write_starts(self, group: str, wanted: GroupStarts) -> None:
        await self._if_coordinated(super()._write_starts(group, wanted))

    async def _if_coordinated(self, work: Awaitable[None]) -> None:
        try:
            await work
        except ClientError as error:
            if error.code not in _NO_COORDINATOR:
                raise
            self.failure = error
            self._client = self._patient.retrying_briefly(describing.BRIEF_RETRY_S)

    def _recorded(self, group: CopiedGroup, committed: CopiedOffset) -> list[str]:
        return self._journal.section(OFFSETS).get(_key(group, committed), [])

    async def _update(self, group: CopiedGroup, wanted: Offsets) -> None:
        present = await positions_of(self._client, group)
        if any(
            str(at.offset) not in self._recorded(group, wanted[p])
            for p, at in present.items()
            if p in wanted
        ):
            await self._journal.catch_up()  # another copier may have committed that
        ahead = [
            p for p, each in wanted.items() if p in present and present[p].offset > each.offset
        ]
        # Another copier may have had a later description, so only the source can confirm a reset.
        read = partial(describing.positions_by_name, self._source, group.name, group.is_share)
        latest = await read() if ahead else {}
        implied = await self._implied(group, wanted, present)
        changes, claims = {}, {}
        for partition, each in wanted.items():
            key = _key(group, each)
            here = None if partition in implied else present.get(partition)
            recorded = self._recorded(group, each)
            own = _own_offset(recorded, here, each.offset)
            offset = each.offset
            if here and here.offset > offset:
                # The coordinator that has answered may be more out of date than the description.
                confirmed = max(offset, latest.get(partition, here).offset)
                offset = min(here.offset, max(own, confirmed))
            if own > each.offset:
                self._state.differs(
                    f"group {group.name} has committed in this cluster, and is not set back"
                )
            has_new_metadata = (
                here and own < offset == each.offset and here.metadata != each.metadata
            )
            if here is None or here.offset != offset or has_new_metadata:
                changes[partition] = GroupPosition(offset, each.metadata)
            if partition in changes or not recorded:
                claims[key] = [str(own), str(here.offset if here else offset), str(offset)]
        # Both the old and the new offset are recorded before the commit, so that neither is
        # mistaken for the group's own after a crash.
        await self._journal.record(OFFSETS, claims)
        changes = await _unless_moved(self._client, group, changes, present)
        committed = await self._commit(group, changes)
        # From now on, a commit of the former offset is the group's own.
        written = [_key(group, wanted[partition]) for partition in committed]
        await self._journal.record(OFFSETS, {k: [claims[k][0], claims[k][-1]] for k in written})

    async def _implied(
        self, group: CopiedGroup, wanted: Offsets, present: Positions
    ) -> set[TopicPartition]:
        """Return the partitions in which a share group's offset in the target is nobody's commit.

        For an added partition that no member has read, a broker reports the log start offset.
        """
        unknown = [
            partition
            for partition, each in wanted.items()
            if group.is_share and partition in present
            if str(present[partition].offset) not in self._recorded(group, each)
        ]
        if not unknown:
            return set()
        starts = await offsets.list_offsets(self._client, dict.fromkeys(unknown, offsets.EARLIEST))
        return {p for p, start in results(starts).items() if present[p].offset == start.offset}

    async def remove_deleted(
        self, source: ClusterDescription, topics: Mapping[str, SourceTopic]
    ) -> None:
        """Delete the mirrored offsets that the source no longer has in `topics`, which are keyed by
        id.

        Offsets that a group has committed in the target itself stay. So do all, until every
        coordinator of the source answers.
        """
        if source.missing_groups is not None:
            return
        live = {_key(group, each) for group in source.groups for each in group.offsets}
        missing: dict[str, dict[TopicPartition, str]] = {}
        for key in self._journal.section(OFFSETS):
            topic_id, number, name = key.split(" ", 2)
            if key not in live and topic_id in topics:
                partition = TopicPartition(topics[topic_id].name, int(number))
                missing.setdefault(name, {})[partition] = key
        if not missing:
            return
        listed, failures = await descriptions.list_groups(self._client)
        if failures:  # the next cycle tries again
            return
        shared = {each.group for each in listed if each.type == descriptions.GroupProtocol.SHARE}

        async def remove(name: str) -> None:
            work = self._remove(CopiedGroup(name, name in shared), missing[name])
            await self._state.attempt(f"the deletion of group {name}", work)

        self._phase.begin("deleting the offsets of groups", len(missing))
        await for_each(self._client, missing, remove, self._phase)

    async def _remove(self, group: CopiedGroup, keys: Mapping[TopicPartition, str]) -> None:
        """Delete a group's mirrored offsets, once its coordinator in the source confirms that they
        are deleted. A listing of groups may be incomplete."""
        try:
            in_source = await describing.positions_by_name(self._source, group.name, group.is_share)
        except ClientError:  # The offsets stay, and `status` names them.
            return
        filled = await imports.sources(self._client, {partition.topic for partition in keys})
        gone = {p: key for p, key in keys.items() if p not in in_source and p.topic in filled}
        present = await positions_of(self._client, group)
        recorded = self._journal.section(OFFSETS)
        partitions = {
            partition
            for partition, at in present.items()
            if partition in gone and _is_the_mirrors(recorded.get(gone[partition], ()), at.offset)
        }
        try:
            await _delete(self._client, group, partitions, present)
        except ClientError as error:
            if error.code not in _IN_USE:  # else the offsets are those of its members now
                raise
        await self._journal.record(OFFSETS, dict.fromkeys(gone.values()))


def _is_the_mirrors(recorded: Sequence[str], offset: int) -> bool:
    """Return whether a group's `offset` in the target cluster was written by a mirror, and the
    group's own consumers have never committed there. `recorded` is the journal's entry for the
    group and partition."""
    return str(offset) in recorded[1:] and recorded[0] == "-1"


async def _delete(
    client: Client, group: CopiedGroup, partitions: Collection[TopicPartition], present: Positions
) -> None:
    """Delete a group's offsets in `partitions`. A share group's offsets can only be deleted for a
    whole topic, so they stay if the group also has offsets (`present`) in other partitions of that
    topic."""
    codes: Collection[int] = ()
    if group.is_share:
        names = {p.topic for p in partitions} - {p.topic for p in present if p not in partitions}
        if names:
            codes = (await resets.forget_topics(client, group.name, sorted(names))).values()
    elif partitions:
        codes = (await resets.delete_offsets(client, group.name, sorted(partitions))).values()
    for code in filter(None, codes):
        raise ClientError.of(code, api=ApiKey.OFFSET_DELETE)


def surplus(
    source: ClusterDescription, copy: ClusterDescription, journal: MirrorJournal
) -> Iterator[ComparedItem]:
    """Yield a finding for each group offset that a mirrored topic has in the target, but not in the
    source. That cannot be told while groups are missing there."""
    if source.missing_groups is not None:
        return
    by_name = {topic.name: topic for topic in source.topics}
    topics = {each.id: by_name[each.name] for each in copy.topics if each.name in by_name}
    live = {_key(group, each) for group in source.groups for each in group.offsets}
    for group in copy.groups:
        for each in [each for each in group.offsets if each.topic_id in topics]:
            topic = topics[each.topic_id]
            if (key := _key(group, replace(each, topic_id=topic.id))) in live:
                continue
            text = f"group {group.name} has offset {each.offset} in {topic.name}-{each.partition}"
            if _is_the_mirrors(journal.section(OFFSETS).get(key, ()), each.offset):
                yield ComparedItem(
                    CopySubject.GROUP, CopyVerdict.DIFFERENT, f"{text}; the source lists none"
                )
            else:
                yield ComparedItem(
                    CopySubject.GROUP, CopyVerdict.NOTICE, f"{text} only here, and keeps it"
                )


async def _unless_moved(
    client: Client, group: CopiedGroup, changes: Positions, before: Positions
) -> Positions:
    """Read a group's offsets again, and drop from `changes` each partition for which somebody has
    committed another offset since `before` was read. Kafka has no conditional commit, so the mirror
    checks this just before it commits."""
    now = await positions_of(client, group) if changes else {}
    return {
        partition: change
        for partition, change in changes.items()
        if partition not in now
        or (partition in before and now[partition].offset == before[partition].offset)
    }


async def renew(client: Client, topics: Collection[str], phase: Phase) -> None:
    """Commit the consumer groups' current offsets in these topics again, to restart their retention
    time.

    Offsets do not expire while a topic is being mirrored. Without this, old ones would expire as
    soon as the topic is opened to producers.
    """

    async def of_group(group: CopiedGroup) -> None:
        try:
            present = await positions_of(client, group)
            own = {p: at for p, at in present.items() if p.topic in topics}
            for error in (await commit(client, group, own)).values():
                raise error
        except ClientError as error:
            if error.code not in _NOT_THE_MIRRORS:
                raise

    phase.begin("reading the target's groups")
    positions = (await describing.group_positions(client, phase=phase)).complete()
    groups = [CopiedGroup(name) for name, is_share in positions if not is_share]
    phase.begin("renewing the offsets of groups", len(groups))
    await for_each(client, groups, of_group, phase)
