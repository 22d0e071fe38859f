"""A backup as the target of a copy: a segment for each chunk, and a recovery point each round."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from partitions.copy.backup import layout
from partitions.copy.backup.encryption import Passphrase
from partitions.copy.backup.layout import Copy, Deleted, File, Point
from partitions.copy.backup.repository import Repository, cover
from partitions.copy.model import (
    Cause,
    Chunk,
    Damaged,
    Fault,
    Group,
    Kind,
    Place,
    Position,
    Refused,
    Span,
    Survey,
    Topic,
    Unavailable,
)

USERS: Final = "users"
STORE: Final = "store"
"""The names in `Point.files`."""


class OtherWriter(Unavailable):
    """Another writer has made a recovery point during this round. The next round builds on it."""


class Snapshot(NamedTuple):
    """The key-value store, for a recovery point."""

    data: bytes | None = None
    has_credentials: bool = False
    omitted: str | None = None
    """A sentence about what is missing."""
    has_failed: bool = False
    """The store could not be read, so the recovery point keeps the snapshot of the one before."""


async def _no_store() -> Snapshot:
    return Snapshot()


class BackupTarget:
    """Implements `Target`."""

    keeps_generations = True

    def __init__(
        self,
        repository: Repository,
        *,
        passphrase: Passphrase | None = None,
        store: Callable[[], Awaitable[Snapshot]] = _no_store,
        is_full: bool = False,
    ) -> None:
        """`is_full`: the first round copies everything anew."""
        self.key = ""
        """Of the newest recovery point, which `point` is if it could be read."""
        self.point: Point | None = None
        self.damage: list[str] = []
        """Why recovery points could not be built on."""
        self.store_failed = False
        """The last round could not read the key-value store."""
        self._repository = repository
        self._passphrase = passphrase
        self._store = store
        self._is_full = is_full
        self._point_key = ""
        self._digests: dict[str, tuple[bytes, File]] = {}
        """What this writer has stored last, so that the same is not stored again."""

    async def begin(self, survey: Survey, positions: dict[Place, Position]) -> dict[str, Cause]:
        """See `Target`."""
        if newer := await self._repository.points(self.key):
            await self._build_on(newer, survey.cluster_id)
            positions.clear()
        await self._claim(survey.cluster_id)
        spans = {place: span for topic in survey.topics for place, span in topic.spans()}
        unknown = [place for place in spans if place not in positions]
        if self._is_full:
            now_ms = self._repository.network.wall_ms()
            for place in unknown:
                if span := spans[place]:
                    positions[place] = Position(span.start, span.start, now_ms, generation=now_ms)
            self._is_full = False
            unknown = [place for place in unknown if place not in positions]
        known = positions_of(self.point) if self.point and unknown else {}
        found = await self._repository.each(
            partial(self._resumed, place, known.get(place), spans[place]) for place in unknown
        )
        positions |= {place: at for place, at in zip(unknown, found, strict=True) if at}
        return {}

    async def held(self) -> Collection[str]:
        """See `Target`."""
        return [topic.name for topic in self.point.survey.topics] if self.point else []

    async def _build_on(self, keys: list[str], cluster_id: str) -> None:
        point = None
        for key in reversed(keys):
            try:
                point = await self._repository.point(key)
                break
            except Damaged as error:
                self.damage.append(str(error))
        if point is not None:
            _check_cluster(point.survey.cluster_id, cluster_id)
            if not self.key:
                point = replace(point, deleted=[d for d in point.deleted if d.last_point in keys])
            self.point, self._point_key, self._digests = point, key, {}
        self.key = keys[-1]

    async def _claim(self, cluster_id: str) -> None:
        """Of two clusters that begin at an empty URL together, at most one goes on."""
        if self.point is not None:
            _check_cluster(self.point.survey.cluster_id, cluster_id)
            return
        own = layout.source_key(cluster_id)
        keys = [each.key for each in await self._repository.listed(layout.SOURCES)]
        if not keys:
            await self._repository.put(own, cluster_id.encode())
            keys = [each.key for each in await self._repository.listed(layout.SOURCES)]
            if keys != [own]:
                await self._repository.delete([own])
        if keys != [own]:
            raise Refused("another cluster has begun a backup at this URL: give each its own")

    async def _resumed(
        self, place: Place, known: Position | None, span: Span | None
    ) -> Position | None:
        """The position after the segments that a writer has left without a recovery point."""
        if span is None or (known and known.offset >= span.end) or span.start == span.end == 0:
            return known
        start = known.offset if known else span.start
        folder = layout.folder_of(place, known.generation if known else 0)
        segments = await self._repository.segments(folder, start if known else 0)
        chosen, missing = cover(segments, start, span.end)
        chosen = [each for each in chosen if not missing or each.end <= missing[0][0]]
        if not chosen:
            return known
        known = known or Position(start, start, min([each.modified_ms for each in chosen]))
        return known._replace(offset=chosen[-1].end, epoch=chosen[-1].epoch)

    async def write(
        self, chunks: Mapping[Place, Chunk], positions: Mapping[Place, Position]
    ) -> dict[Place, Cause]:
        """See `Target`."""

        async def put(place: Place, chunk: Chunk) -> None:
            folder = layout.folder_of(place, positions[place].generation)
            await self._repository.put(layout.segment_key(folder, chunk), chunk.batches)

        await self._repository.each(
            partial(put, place, chunk) for place, chunk in chunks.items() if chunk.end > chunk.start
        )
        return {}

    async def finish(
        self, survey: Survey, positions: Mapping[Place, Position], faults: list[Fault]
    ) -> None:
        """See `Target`."""
        taken_ms = max(survey.taken_ms, (layout.time_of(self.key) or 0) + 1)
        files, omitted = await self._files(survey, taken_ms)
        before = self.point.survey.topics if self.point else []
        earlier = {place: span for topic in before for place, span in topic.spans()}
        topics = [_as_copied(topic, positions, earlier) for topic in survey.topics]
        copies = {t.id: [_copy_of(positions.get(place)) for place, _ in t.spans()] for t in topics}
        hidden = {fault.topic for fault in faults if fault.kind is Kind.HIDDEN}
        if self.point and hidden:
            kept = {t.id: self.point.copies[t.id] for t in before if t.name in hidden}
            topics += [topic for topic in before if topic.id in kept]
            copies |= kept
            survey = replace(survey, groups=_with_offsets(survey.groups, self.point, kept))
        ids = {topic.id for topic in topics}
        deleted = [each for each in self.point.deleted if each.id not in ids] if self.point else []
        deleted += [Deleted(t.id, t.name, self._point_key) for t in before if t.id not in ids]
        point = Point(
            version=layout.VERSION,
            survey=replace(survey, taken_ms=taken_ms, topics=topics, users=[], omitted=omitted),
            copies=copies,
            files=files,
            deleted=deleted,
            faults=faults,
        )
        # After another writer's point, `prune` may have removed what this one has built on.
        if await self._repository.points(self.key):
            raise OtherWriter("another `quorate backup create` is writing to this URL")
        key, data = layout.encode_point(point)
        await self._repository.put(key, data)
        self.key, self._point_key, self.point = key, key, point

    async def _files(self, survey: Survey, taken_ms: int) -> tuple[dict[str, File], list[str]]:
        store = await self._store()
        wanted = {STORE: (store.data, store.has_credentials)}
        if survey.users:
            wanted[USERS] = msgspec.json.encode(survey.users), True
        files = {
            name: await self._file(name, data, taken_ms, is_secret=is_secret)
            for name, (data, is_secret) in wanted.items()
            if data is not None
        }
        self._digests = {name: self._digests[name] for name in files}
        self.store_failed = store.has_failed
        if store.has_failed and self.point and STORE in self.point.files:
            files[STORE] = self.point.files[STORE]
        return files, [*survey.omitted, *filter(None, [store.omitted])]

    async def _file(self, name: str, data: bytes, taken_ms: int, *, is_secret: bool) -> File:
        digest, last = sha256(data).digest(), self._digests.get(name)
        if last is not None and last[0] == digest:
            return last[1]
        if is_secret:
            if self._passphrase is None:
                raise Refused("credentials are only stored with a passphrase")
            data = self._passphrase.encrypt(data)
        file = File(layout.file_key(taken_ms, name, data), len(data), is_secret)
        await self._repository.put(file.key, data)
        self._digests[name] = digest, file
        return file


def positions_of(point: Point) -> dict[Place, Position]:
    """How far a recovery point has each partition."""
    return {
        place: Position(copy.first, span.end, copy.since_ms, copy.epoch, copy.generation)
        for topic in point.survey.topics
        for (place, span), copy in zip(topic.spans(), point.copies[topic.id], strict=True)
        if span and copy
    }


def _with_offsets(groups: list[Group], earlier: Point, topic_ids: Collection[str]) -> list[Group]:
    """The groups, with the offsets that an earlier recovery point has in these topics."""
    found = {group.name: group for group in groups}
    for group in earlier.survey.groups:
        if kept := [each for each in group.offsets if each.topic_id in topic_ids]:
            now = found.get(group.name, replace(group, offsets=[]))
            is_share = now.is_share if now.offsets else group.is_share
            found[group.name] = replace(now, is_share=is_share, offsets=[*now.offsets, *kept])
    return [found[name] for name in sorted(found)]


def _check_cluster(stored: str, given: str) -> None:
    if stored != given:
        raise Refused(
            f"this URL has the backup of cluster {stored}, and this is cluster {given}: "
            "give each its own URL"
        )


def _as_copied(
    topic: Topic, positions: Mapping[Place, Position], earlier: Mapping[Place, Span | None]
) -> Topic:
    """Records beyond the survey's ends may lack their schemas, so they are left out."""
    spans: list[Span | None] = []
    for place, surveyed in topic.spans():
        if (position := positions.get(place)) is None:
            spans.append(None)
            continue
        span = surveyed or earlier.get(place) or Span(position.first, position.first)
        end = max(position.first, min(position.offset, span.end))
        spans.append(Span(max(position.first, min(span.start, end)), end))
    return replace(topic, partitions=spans)


def _copy_of(at: Position | None) -> Copy | None:
    return None if at is None else Copy(at.generation, at.first, at.epoch, at.since_ms)
