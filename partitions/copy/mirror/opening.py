"""The last step of a promotion: opens the topics, and lets the waiting rooms deliver."""

from __future__ import annotations

from collections.abc import Collection

from partitions.client import Client, TopicPartition, delays, offsets, results
from partitions.copy.cluster import marks, rooms, survey
from partitions.copy.cluster.journal import PROMOTED, ROOMS, Journal
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.mirror import groups
from partitions.copy.mirror.status import Partition
from partitions.copy.model import Survey


async def _room_targets(target: Client) -> dict[str, str]:
    """Return the target of each room that is being filled, by name."""
    present = await ClusterTarget(target).existing()
    found = {n: survey.room_target(own) for n, (_, own) in present.items() if marks.text_in(own)}
    return {name: topic for name, topic in found.items() if topic}


async def room_obstacles(
    source: Client, target: Client, there: Survey, names: Collection[str], *, redelivers: bool
) -> list[str]:
    """Say why records that wait would be lost if these topics were opened."""
    unbound = {topic.name for topic in there.topics if not topic.is_bound}
    found = [
        f"{room} delivers into {topic}, so the two must be promoted together"
        for room, topic in (await _room_targets(target)).items()
        if (room in names) != (topic in names) and room not in unbound
    ]
    for room in [t for t in there.topics if t.room_target and not t.rooms and not redelivers]:
        numbers = range(len(room.partitions))
        if waiting := sum([(await delays.describe(source, room.name, n)).waiting for n in numbers]):
            found.append(
                f"{waiting} record(s) wait in {room.name}, and the source is too old to say which: "
                "wait for them, upgrade the source, or give --redeliver"
            )
    return found


class Opening:
    """Opens the mirrored topics that have these partitions. It can be repeated if it is killed."""

    def __init__(self, target: Client, partitions: list[Partition], source: Survey | None) -> None:
        self.differences: list[str] = []
        """A sentence for each room that does not go on exactly where its source was."""
        self._target = target
        self._unbound = {t.name for t in source.topics if not t.is_bound} if source else set()
        self._ends: dict[str, list[int]] = {}
        for each in partitions:
            self._ends.setdefault(each.topic, []).append(-1 if each.end is None else each.end)

    async def run(self, *, redelivers: bool, is_forced: bool) -> None:
        """`is_forced` means that the comparison has found something, or was not possible."""
        copies = {n: m for n, m in (await marks.mirrored(self._target)).items() if n in self._ends}
        journal, with_state = Journal(self._target), set[str]()
        for cluster_id in sorted({mark.cluster_id for mark in copies.values()}):
            await journal.load(cluster_id)
            own = {n: mark.topic_id for n, mark in copies.items() if mark.cluster_id == cluster_id}
            with_state |= {name for name, id in own.items() if id in journal.section(ROOMS)}
            if journal.exists:
                await journal.record(
                    PROMOTED, {id: [*map(str, self._ends[n])] for n, id in own.items()}
                )
        targets = {
            n: topic for n, topic in (await _room_targets(self._target)).items() if n in copies
        }
        for room, topic in list(targets.items()):
            if room not in with_state and not await self._has_progress(room):
                await self._without_state(room, redelivers=redelivers, is_forced=is_forced)
            elif is_forced:
                self.differences.append(rooms.repeats_text(room, topic))
            if topic not in copies or room in self._unbound:
                del targets[room]
                self.differences.append(
                    rooms.unbound_text(room, topic, "its target is not promoted with it")
                )
        await groups.renew(self._target, copies)
        self.differences += await rooms.open_topics(self._target, copies, targets)

    def _places(self, room: str) -> list[TopicPartition]:
        return [TopicPartition(room, number) for number in range(len(self._ends[room]))]

    async def _has_progress(self, room: str) -> bool:
        """The journal may be lost, and that must not cost the records that wait."""
        states = results(await delays.export_state(self._target, self._places(room)))
        return any(state != delays.all_done(0) for state in states.values())

    async def _without_state(self, room: str, *, redelivers: bool, is_forced: bool) -> None:
        """Unless the promotion is forced, the source has said that no record waits."""
        if redelivers or is_forced:
            self.differences.append(rooms.stateless_text(room, redelivers=redelivers))
        if not redelivers:
            places = self._places(room)
            ends = await offsets.list_offsets(self._target, dict.fromkeys(places, offsets.LATEST))
            states = {place: delays.all_done(end.offset) for place, end in results(ends).items()}
            await rooms.write_states(self._target, states)
