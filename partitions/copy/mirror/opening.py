"""The last step of a promotion: opens the topics, and lets the waiting rooms deliver."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager

from partitions.client import Client, ClientError, TopicPartition, delays, offsets, results
from partitions.copy.cluster import marks, rooms, survey
from partitions.copy.cluster.journal import OPENED, PROMOTED, ROOMS, STATELESS, Journal
from partitions.copy.cluster.marks import CopyMark
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.mirror import groups
from partitions.copy.mirror.status import Partition
from partitions.copy.mirror.tombstones import Doubts
from partitions.copy.model import JOURNAL, CopyError, Survey


async def _room_targets(target: Client) -> dict[str, str]:
    """Return the target of each room that is being filled, by name."""
    present = await ClusterTarget(target).existing()
    found = {n: survey.room_target(own) for n, (_, own) in present.items() if marks.text_in(own)}
    return {name: topic for name, topic in found.items() if topic}


async def split_rooms(target: Client, there: Survey, names: Collection[str]) -> dict[str, str]:
    """Return the rooms, with their targets, where only one of the two is among these topics."""
    unbound = {topic.name for topic in there.topics if not topic.is_bound}
    return {
        room: topic
        for room, topic in (await _room_targets(target)).items()
        if (room in names) != (topic in names) and room not in unbound
    }


async def room_obstacles(
    source: Client, target: Client, there: Survey, names: Collection[str], *, redelivers: bool
) -> list[str]:
    """Say why records that wait would be lost if these topics were opened."""
    found = [
        f"{room} delivers into {topic}, so the two must be promoted together"
        for room, topic in (await split_rooms(target, there, names)).items()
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
        """A sentence for each thing that does not go on exactly as in the source."""
        self._target = target
        self._unbound = {t.name for t in source.topics if not t.is_bound} if source else set()
        self._exported = {t.name for t in source.topics if t.rooms} if source else set()
        self._has_state: dict[str, bool] = {}
        """Says for the rooms that are in the journal whether their copies have got a state."""
        self._ends: dict[str, list[int]] = {}
        for each in partitions:
            self._ends.setdefault(each.topic, []).append(-1 if each.end is None else each.end)

    async def run(self, *, redelivers: bool, is_forced: bool) -> None:
        """`is_forced` means that the comparison has found something, or was not possible."""
        copies = {n: m for n, m in (await marks.mirrored(self._target)).items() if n in self._ends}
        with self._unless_forced(f"the promotion is not recorded in {JOURNAL}", is_forced):
            await self._update_journal(copies)
        with self._unless_forced("the offsets of idle groups may expire early", is_forced):
            await groups.renew(self._target, copies)
        targets = {}
        for room, topic in (await _room_targets(self._target)).items():
            if room not in copies:
                continue
            why = await self._prepare(room, topic, redelivers=redelivers, is_forced=is_forced)
            if topic not in copies or room in self._unbound:
                why = "its target is not promoted with it"
            if why:
                self.differences.append(rooms.unbound_text(room, topic, why))
            else:
                targets[room] = topic
        self.differences += await rooms.open_topics(self._target, copies, targets)

    @contextmanager
    def _unless_forced(self, effect: str, is_forced: bool) -> Iterator[None]:
        """After a disaster, a step that fails must not keep the topics closed."""
        try:
            yield
        except (ClientError, CopyError) as error:
            if not is_forced:
                raise
            self.differences.append(f"{effect}: {error}")

    async def _update_journal(self, copies: Mapping[str, CopyMark]) -> None:
        """Learn what the journal knows about rooms and tombstones, and record the promotion."""
        journal = Journal(self._target)
        listed = (await survey.latest_metadata(self._target)).topics
        ids = {topic.name: topic.topic_id.hex() for topic in listed}
        for cluster_id in sorted({mark.cluster_id for mark in copies.values()}):
            await journal.load(cluster_id)
            names = {m.topic_id: name for name, m in copies.items() if m.cluster_id == cluster_id}
            for topic_id, value in journal.section(ROOMS).items():
                if topic_id in names:
                    self._has_state[names[topic_id]] = STATELESS not in value
            own = {ids[name]: name for name in names.values() if name in ids}
            for copy_id, name in own.items():
                self.differences += Doubts(journal).texts(name, copy_id, len(self._ends[name]))
            if journal.exists:
                await journal.record(OPENED, {copy_id: [name] for copy_id, name in own.items()})
                ends = {id: [*map(str, self._ends[name])] for id, name in names.items()}
                await journal.record(PROMOTED, ends)

    async def _prepare(
        self, room: str, topic: str, *, redelivers: bool, is_forced: bool
    ) -> str | None:
        """Settle which records a room will deliver, or return why it has to hold them all."""
        has_state = self._has_state.get(room) if is_forced else room in self._exported
        if has_state or (has_state is None and await self._has_progress(room)):
            if is_forced:
                self.differences.append(rooms.repeats_text(room, topic))
        elif has_state is None and not redelivers:
            return "it is not known which of them have arrived already"
        else:
            await self._without_state(room, redelivers=redelivers, is_forced=is_forced)
        return None

    def _topic_partitions(self, room: str) -> list[TopicPartition]:
        return [TopicPartition(room, number) for number in range(len(self._ends[room]))]

    async def _has_progress(self, room: str) -> bool:
        """The journal may be lost, and that must not cost the records that wait."""
        states = results(await delays.export_state(self._target, self._topic_partitions(room)))
        return any(state != delays.all_done(0) for state in states.values())

    async def _without_state(self, room: str, *, redelivers: bool, is_forced: bool) -> None:
        """Unless the promotion is forced, the source has said that no record waits."""
        if redelivers or is_forced:
            self.differences.append(rooms.stateless_text(room, redelivers=redelivers))
        if not redelivers:
            partitions = self._topic_partitions(room)
            ends = await offsets.list_offsets(
                self._target, dict.fromkeys(partitions, offsets.LATEST)
            )
            states = {
                partition: delays.all_done(end.offset) for partition, end in results(ends).items()
            }
            await rooms.write_states(self._target, states)
