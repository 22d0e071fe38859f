"""Keeps a cluster a copy of another one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from partitions.client import Client, ClientError, configs, imports
from partitions.client.configs import ResourceType
from partitions.copy.cluster import marks, survey
from partitions.copy.cluster.marks import CopyMark
from partitions.copy.cluster.source import ClusterSource
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.copier import Copier, Round
from partitions.copy.mirror import tails
from partitions.copy.model import (
    SCHEMAS,
    Cause,
    Exists,
    Fault,
    Kind,
    Place,
    Position,
    Refused,
    Survey,
    Topic,
)
from partitions.internal_topics import INTERNAL_TOPICS


class NothingToMirror(Exists):
    """The target has all topics of the source, open for producers: as after a promotion."""


class MirrorTarget(ClusterTarget):
    """A target that remembers its stopped topics, and leaves promoted ones alone."""

    def __init__(
        self,
        client: Client,
        *,
        source: Client,
        replication_factor: int | None,
        acting: Collection[str],
    ) -> None:
        super().__init__(client, follows=True, replication_factor=replication_factor, acting=acting)
        self._source = source
        self._held: set[str] = set()
        self._is_copy: dict[tuple[str, bytes], bool] = {}
        """Remembers whether an open topic was promoted, by its ids in the source and here."""

    def obstacle(self, source: Survey, topic: Topic, entries: survey.Entries) -> Cause | None:
        """Refuse a topic whose mark says that it was stopped. A source that was truncated may grow
        again, so a stop has to outlast the process."""
        mark = marks.decode(marks.text_in(entries))
        if mark is not None and mark.stopped and mark[:2] == (source.cluster_id, topic.id):
            return Cause(Kind.DAMAGED, 0, -1, f"{mark.stopped}; delete the copy to begin again")
        return super().obstacle(source, topic, entries)

    async def begin(self, source: Survey, positions: dict[Place, Position]) -> dict[str, Cause]:
        """Create or update the copies of the topics, and return why some cannot be written. After
        a promotion of all, this raises NothingToMirror before it changes even a setting."""
        await imports.require(self._client)
        names = {topic.name for topic in source.topics}
        present = {t.name: t for t in (await survey.latest_metadata(self._client)).topics if t.name}
        filled = await imports.sources(
            self._client, [n for n in present if n not in INTERNAL_TOPICS]
        )
        if names and names <= present.keys() and not names & filled.keys():
            raise NothingToMirror(
                "the target has all these topics already, and they are open for producers"
            )
        copies = {name: marks.decode(text) for name, text in filled.items()}
        # A rule that hides a topic in the source is copied, and may then hide it here too.
        self._held = {
            *await survey.hidden(self._client, self._held - present.keys()),
            *[
                name
                for name, mark in copies.items()
                if mark and mark.cluster_id == source.cluster_id
            ],
        }
        refused = await super().begin(source, positions)
        self._held |= {topic.name for topic in self._topics.values()}
        for topic in source.topics:
            # An open registry gives out its own ids, so no records may follow it.
            is_open = topic.name in present and topic.name not in filled and topic.name != SCHEMAS
            if (
                is_open
                and topic.id in refused
                and await self._is_promoted(topic, present[topic.name])
            ):
                refused[topic.id] = Cause(Kind.PROMOTED, 0, -1, "it is promoted")
                self.differs(f"topic {topic.name} is promoted, and no longer mirrored")
        return refused

    async def _is_promoted(self, topic: Topic, here: survey.Listed) -> bool:
        """A promotion leaves no mark. So this process must have filled the open topic, or that
        must have the source's last records."""
        if self._ids.get(topic.id) == here.topic_id:
            return True
        if None in topic.partitions or len(here.partitions) < len(topic.partitions):
            return False
        key = topic.id, here.topic_id
        if key not in self._is_copy:
            try:
                found = await tails.has_the_last_records(self._source, self._client, topic)
            except ClientError:  # the other topics go on, and the next round asks again
                return False
            self._is_copy[key] = found
        return self._is_copy[key]

    async def held(self) -> Collection[str]:
        """Return the names of the topics that the target mirrors from this source."""
        return self._held

    async def finish(
        self, source: Survey, positions: Mapping[Place, Position], faults: list[Fault]
    ) -> None:
        """Write the groups, rules, quotas and users. The groups of a topic that was promoted during
        this round keep the offsets that they have here."""
        filled = await imports.sources(self._client, [t.name for t in self._topics.values()])
        self._topics = {id: each for id, each in self._topics.items() if each.name in filled}
        if self._topics or not source.topics:
            await super().finish(source, positions, faults)

    async def stop(self, source: Survey, topic_id: str, fault: Fault) -> None:
        """Write to a topic's mark why it is not continued."""
        if await imports.sources(self._client, [fault.topic]):
            reason = f"partition {fault.partition}: {fault.text}"
            mark = CopyMark(source.cluster_id, topic_id, stopped=reason)
            change = {imports.SOURCE: marks.encode(mark)}
            await configs.alter(self._client, ResourceType.TOPIC, {fault.topic: change})


class Mirror(Copier):
    """Copies a live cluster to a cluster of quorate, round by round."""

    def __init__(
        self,
        source: Client,
        target: Client,
        *,
        wanted: Callable[[str], bool] = lambda name: True,
        replication_factor: int | None = None,
        acting: Collection[str] = (),
        bytes_per_second: int | None = None,
    ) -> None:
        """`wanted` chooses topics by name. Settings that act, such as the URL of an object store,
        are only copied if `acting` names them."""
        self.target = MirrorTarget(
            target, source=source, replication_factor=replication_factor, acting=acting
        )
        super().__init__(
            ClusterSource(source, wanted=wanted, users=True),
            self.target,
            network=target.network,
            bytes_per_second=bytes_per_second,
        )
        self._clients = source, target

    async def round(self) -> Round:
        """Copy all that the source has now. The reason why a topic is stopped is written to its
        mark, so the stop ends when the copy is deleted."""
        if not self.progress.rounds and await _is_one_cluster(*self._clients):
            raise Refused("a cluster cannot be mirrored onto itself: the source is this cluster")
        done = await super().round()
        for topic_id, fault in list(self.stopped.items()):
            if fault.partition is not None:
                await self.target.stop(done.survey, topic_id, fault)
                del self.stopped[topic_id]
        return done


async def _is_one_cluster(source: Client, target: Client) -> bool:
    """Two clusters may have been formatted with one id, and one cluster has several listeners."""
    there, here = await source.metadata(), await target.metadata()
    addresses = [{(b.host, b.port) for b in each.brokers} for each in (there, here)]
    ids = [{t.topic_id for t in each.topics if any(t.topic_id)} for each in (there, here)]
    is_shared = addresses[0] & addresses[1] or ids[0] & ids[1]
    return there.cluster_id == here.cluster_id and bool(is_shared)
