"""Keeps a cluster a copy of another one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from partitions.client import Client, configs, imports
from partitions.client.configs import ResourceType
from partitions.copy.cluster import survey
from partitions.copy.cluster.source import ClusterSource
from partitions.copy.cluster.target import ClusterTarget
from partitions.copy.copier import Copier, Round
from partitions.copy.mirror import marks
from partitions.copy.mirror.marks import Mark
from partitions.copy.model import Cause, Exists, Fault, Kind, Place, Position, Survey, Topic


class NothingToMirror(Exists):
    """The target has all topics of the source, open for producers: as after a promotion."""


class MirrorTarget(ClusterTarget):
    """A target that remembers its stopped topics, and leaves promoted ones alone."""

    def __init__(
        self, client: Client, *, replication_factor: int | None, acting: Collection[str]
    ) -> None:
        super().__init__(client, follows=True, replication_factor=replication_factor, acting=acting)

    def obstacle(self, source: Survey, topic: Topic, entries: survey.Entries) -> Cause | None:
        """A source that was truncated may grow again, so a stop outlasts the process."""
        entry = entries.get(imports.SOURCE)
        mark = marks.parse(None if entry is None else entry.value)
        if mark is not None and mark.stopped and mark[:2] == (source.cluster_id, topic.id):
            return Cause(Kind.DAMAGED, 0, -1, f"{mark.stopped}; delete the copy to begin again")
        return super().obstacle(source, topic, entries)

    async def begin(self, source: Survey, positions: dict[Place, Position]) -> dict[str, Cause]:
        """See `Target`. After a promotion, not even the cluster's settings are written."""
        await imports.require(self._client)
        names = {topic.name for topic in source.topics}
        present = {topic.name for topic in (await survey.latest_metadata(self._client)).topics}
        if names and names <= present and not await imports.sources(self._client, names):
            raise NothingToMirror(
                "the target has all these topics already, and they are open for producers"
            )
        return await super().begin(source, positions)

    async def finish(
        self, source: Survey, positions: Mapping[Place, Position], faults: list[Fault]
    ) -> None:
        """See `Target`. The groups of a topic that was promoted during this round keep their
        offsets."""
        filled = await imports.sources(self._client, [t.name for t in self._topics.values()])
        self._topics = {id: each for id, each in self._topics.items() if each.name in filled}
        if self._topics or not source.topics:
            await super().finish(source, positions, faults)

    async def stop(self, source: Survey, topic_id: str, fault: Fault) -> None:
        """Write to a topic's mark why it is not continued."""
        if await imports.sources(self._client, [fault.topic]):
            reason = f"partition {fault.partition}: {fault.text}"
            change = {imports.SOURCE: str(Mark(source.cluster_id, topic_id, reason))}
            await configs.alter(self._client, ResourceType.TOPIC, {fault.topic: change})


class Mirror(Copier):
    """The copier between two clusters."""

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
        """`wanted` chooses topics by name. `acting`: the settings to copy although they act."""
        self.target = MirrorTarget(target, replication_factor=replication_factor, acting=acting)
        super().__init__(
            ClusterSource(source, wanted=wanted, users=True),
            self.target,
            network=target.network,
            bytes_per_second=bytes_per_second,
        )

    async def round(self) -> Round:
        """See `Copier`. A stop moves from memory to the topic's mark, so it ends when the copy is
        deleted."""
        done = await super().round()
        for topic_id, fault in list(self.stopped.items()):
            if fault.partition is not None:
                await self.target.stop(done.survey, topic_id, fault)
                del self.stopped[topic_id]
        return done
