"""Lets a backup process run safely beside other backup processes and `quorate backup prune`.

A *cycle* is one round of copying, which ends with a recovery point. This module gives each cycle
its number, and stores its recovery point unless a prune may delete data that the point needs.
"""

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.decisions import DecisionLog, Decisions
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.model import CopyRefused, CopyUnavailable


class Outdated(CopyUnavailable):
    """Another writer or a prune has changed the backup, so the current attempt must be repeated.

    The next cycle reuses the segments that are still valid.
    """


class BackupCycles:
    """Numbers the cycles (rounds of copying) of one backup process, and stores the recovery point
    that each cycle produces. Methods raise CopyError."""

    def __init__(self, repository: Repository) -> None:
        self.number = 0
        self.key = ""
        self.point: RecoveryPoint | None = None
        """The previous recovery point, from which the current backup cycle continues, and after
        `publish` the new one. `self.key` is its object key."""
        self.decided = Decisions()
        """What prunes may delete from the backup, and which copies `--full` has replaced, as read
        at the start of the current backup cycle."""
        self.damage: list[str] = []
        self.has_lost_objects = False
        """Set when objects have disappeared from the backup. The backup process must then discard
        its cached record of how far each partition is copied, and reset this flag."""
        self._repository = repository
        self._log = DecisionLog(repository)
        self._cluster_id: str | None = None
        self._markers: list[str] = []

    async def announce(self, cluster_id: str) -> None:
        """Begin a backup cycle: load the newest recovery point, choose a cycle number above all
        earlier ones, and store an empty object with that number, so that other backup processes see
        it."""
        newest = self.key if layout.number_of(self.key) else await self._newest()
        markers, keys = await self._since(layout.number_of(newest))
        self.decided = await self._log.read()
        # A prune only removes points before `oldest_point`. If a later one is missing, something
        # else has deleted objects.
        is_gone = layout.number_of(self.key) and self.key not in keys
        if is_gone and self.key >= self.decided.oldest_point:
            self._forget(f"the recovery point {self.key} has disappeared")
        if keys:
            newest = keys[-1]
        elif is_gone:
            newest = await self._newest()
        if newest != self.key:
            await self._build_on(newest)
        await self.claim(cluster_id)
        self.number = 1 + max(map(layout.number_of, [*markers, newest, self.decided.oldest_point]))
        self._markers = [*self._markers[-1:], layout.announcement_key(self.number)]
        await self._repository.put(self._markers[-1], b"")

    async def _newest(self) -> str:
        return max(await self._repository.newest_points(1), default="")

    async def _since(self, number: int) -> tuple[PackedList[str], list[str]]:
        """List the marker objects of backup cycles in progress, and the recovery points of finished
        ones, from cycle `number` on.

        A cycle only removes its markers after it has written its recovery point. The markers are
        listed first, so no cycle is missed.
        """
        markers = await self._repository.markers(number)
        return markers, [each.key for each in await self._repository.points(number or 1)]

    def _forget(self, reason: str) -> None:
        self.damage.append(f"{reason}, so what the backup lacks is copied again")
        self.key, self.point, self._cluster_id, self.has_lost_objects = "", None, None, True

    async def _build_on(self, key: str) -> None:
        found = await history.point_or_damage(self._repository, key) if key else None
        if isinstance(found, Exception):
            if key < (await self._log.read()).oldest_point:
                raise Outdated("the newest recovery point was pruned meanwhile")
            listed, oldest = await self._repository.points(), self.decided.oldest_point
            keys = self._repository.packed(
                str, (each.key for each in listed if oldest <= each.key <= key)
            )
            backup = history.RecoveryPoints(self._repository, keys)
            found = await backup.first_intact(reversed(range(len(keys))), self.damage.append)
            key = keys[found.index] if found else ""
        self.key, self.point = key, found

    async def claim(self, cluster_id: str) -> None:
        """Claim the backup's URL for this cluster, or raise CopyRefused if it belongs to another
        one.

        If two clusters begin at the same time, at most one continues.
        """
        owner = self.point.description.cluster_id if self.point else self._cluster_id
        if owner not in (None, cluster_id):
            raise CopyRefused(
                f"this URL has the backup of cluster {owner}, and this is cluster {cluster_id}: "
                "give each its own URL"
            )
        if owner is None:
            own = layout.source_key(cluster_id)
            keys = [each.key for each in await self._repository.listed(layout.SOURCES)]
            if not keys:
                # There are no conditional writes. So write the claim, list again, and withdraw
                # unless it is the only one. Of two rivals, the one that lists later sees both.
                await self._repository.put(own, cluster_id.encode())
                keys = [each.key for each in await self._repository.listed(layout.SOURCES)]
                if keys != [own]:
                    await self._repository.discard([own])
            if keys != [own]:
                raise CopyRefused(
                    "another cluster has begun a backup at this URL: give each its own"
                )
        if self._cluster_id is None:
            await self._repository.mark_version()
            self._cluster_id = cluster_id

    async def publish(self, point: RecoveryPoint) -> None:
        """Store the recovery point that completes this backup cycle. Raises Outdated if a
        concurrent `quorate backup prune` may delete an object that the point needs."""
        key, data = layout.encode_point(self.number, point)
        # The draft is written before the decisions are read, and a prune does the opposite. So
        # either the check below sees the prune's decisions, or the prune sees this draft and spares
        # what it needs.
        await self._repository.put(layout.draft_key(key), data)
        self._check(key, point, await self._log.read())
        if not await self._repository.exists(layout.VERSION_KEY):
            self._forget("objects have disappeared during the cycle")
            raise Outdated(self.damage[-1])
        await self._repository.put(key, data)
        self.key, self.point = key, point
        # The draft goes only after the point exists, so that a prune always finds one of them.
        markers, self._markers = [*self._markers, layout.draft_key(key)], []
        await self._repository.discard(markers)

    def _check(self, key: str, point: RecoveryPoint, decided: Decisions) -> None:
        if decided.full_generations != self.decided.full_generations:
            raise Outdated("another writer has made a full backup at this URL during this cycle")
        # Files are not condemned one by one: those of the base stay as long as the base does.
        has_old_files = any(layout.number_of(f.key) != self.number for f in point.files.values())
        if (self.key if has_old_files else key) < decided.oldest_point:
            raise Outdated("a concurrent prune has invalidated this backup cycle")
        for topic, partition, copy, span in point.partitions():
            if span.start < span.end and decided.condemns(partition, copy.generation, span.start):
                raise Outdated(
                    f"a prune marked records of {topic.name} for deletion during this cycle"
                )

    async def hand_over(self) -> bool:
        """Record in the backup that all backup processes must continue from the recovery point that
        this process has just made with `--full`, instead of from older copies of the partitions.

        Returns whether that point is still the newest. If not, only the points of later cycles are
        certain to use the new copies.
        """
        assert self.point is not None
        copies = self.point.partitions()
        generations = {
            layout.name_of(partition): copy.generation for _, partition, copy, _ in copies
        }
        await self._log.publish(Decisions(full_point=self.key, full_generations=generations))
        markers, keys = await self._since(self.number)
        own = {self.key, layout.draft_key(self.key), layout.announcement_key(self.number)}
        return own.issuperset([*markers, *keys])
