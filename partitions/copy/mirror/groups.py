"""Lets the groups of a mirror's target follow those of the source."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from partitions.client import Client, ClientError
from partitions.client.groups.progress import Position
from partitions.copy.cluster import survey
from partitions.copy.cluster.groups import GroupWriter, Offsets, Positions, commit, positions_of
from partitions.copy.cluster.journal import OFFSETS, Journal
from partitions.copy.cluster.state import HAS_MEMBERS, StateWriter
from partitions.copy.model import Committed, Group, Survey, pages
from partitions.errors import ErrorCode

_NOT_THE_MIRRORS: Final = (*HAS_MEMBERS, ErrorCode.GROUP_AUTHORIZATION_FAILED)


def _key(group: Group, committed: Committed) -> str:
    return f"{committed.topic_id} {committed.partition} {group.name}"


def _own_offset(recorded: Sequence[str], present: Position | None, wanted: int) -> int:
    """Return the last offset that a group has committed in the target itself, or -1."""
    if present is None:
        return -1
    if str(present.offset) in recorded[1:] or (not recorded and present.offset == wanted):
        return int(recorded[0]) if recorded else -1
    return present.offset


class GroupFollower(GroupWriter):
    """Moves groups forward. It follows a reset too, but not below a commit in the target."""

    def __init__(
        self, client: Client, state: StateWriter, source: Client, journal: Journal
    ) -> None:
        super().__init__(client, state)
        self._source = source
        self._journal = journal

    def _recorded(self, group: Group, committed: Committed) -> list[str]:
        return self._journal.section(OFFSETS).get(_key(group, committed), [])

    async def _update(self, group: Group, wanted: Offsets) -> None:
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
        # Another copier may have had a later survey, so only the source can confirm a reset.
        latest = await positions_of(self._source, group) if ahead else {}
        changes, claims = {}, {}
        for place, each in wanted.items():
            key, here = _key(group, each), present.get(place)
            recorded = self._recorded(group, each)
            own = _own_offset(recorded, here, each.offset)
            offset = each.offset
            if here and here.offset > offset:
                offset = min(here.offset, max(own, latest.get(place, here).offset))
            if own > each.offset:
                self._state.differs(
                    f"group {group.name} has committed in this cluster, and is not set back"
                )
            has_new_metadata = (
                here and own < offset == each.offset and here.metadata != each.metadata
            )
            if here is None or here.offset != offset or has_new_metadata:
                changes[place] = Position(offset, each.metadata)
            if place in changes or not recorded:
                claims[key] = [str(own), str(here.offset if here else offset), str(offset)]
        await self._journal.record(OFFSETS, claims)
        changes = await _unless_moved(self._client, group, changes, present)
        await commit(self._client, group, changes)
        # From now on, a commit of the former offset is the group's own.
        written = [_key(group, wanted[place]) for place in changes]
        await self._journal.record(OFFSETS, {k: [claims[k][0], claims[k][-1]] for k in written})

    async def forget_deleted(self, source: Survey) -> None:
        """Drop the records of offsets that the source no longer has. The offsets stay."""
        ids = {topic.id for topic in source.topics}
        live = {_key(group, each) for group in source.groups for each in group.offsets}
        recorded = self._journal.section(OFFSETS)
        gone = [key for key in recorded if key not in live and key.partition(" ")[0] in ids]
        await self._journal.record(OFFSETS, dict.fromkeys(gone))


async def _unless_moved(
    client: Client, group: Group, changes: Positions, before: Positions
) -> Positions:
    """Kafka has no conditional commit, so this looks once more just before it."""
    now = await positions_of(client, group) if changes else {}
    return {
        place: change
        for place, change in changes.items()
        if place not in now or (place in before and now[place].offset == before[place].offset)
    }


async def renew(client: Client, topics: Collection[str]) -> None:
    """Commit the offsets in these topics once more. They do not expire while a topic is being
    filled, and would do so at once when it is opened."""

    async def of_group(group: Group) -> None:
        present = await positions_of(client, group)
        await commit(client, group, {p: at for p, at in present.items() if p.topic in topics})

    positions = (await survey.group_positions(client)).positions
    for some in pages([name for name, is_share in positions if not is_share]):
        for result in (
            await client.gather({name: of_group(Group(name)) for name in some})
        ).values():
            if isinstance(result, ClientError) and result.code not in _NOT_THE_MIRRORS:
                raise result
