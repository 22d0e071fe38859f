"""Verifies a backup, and removes what no recovery point needs."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from partitions.copy.backup import layout
from partitions.copy.backup.encryption import Passphrase
from partitions.copy.backup.layout import File, Point, Segment
from partitions.copy.backup.repository import AT_ONCE, Repository, cover
from partitions.copy.backup.source import absent, read_segment
from partitions.copy.model import Cause, Damaged, Fault, Kind, Place, Refused, Span, pages
from partitions.copy.pace import Pace

UNCLAIMED_MS: Final = 3_600_000
"""An object that no recovery point has ever named may be part of a round that is under way. It is
only removed if it is this much older than all recovery points, by whatever clock."""


class _Needs:
    """What some recovery points refer to."""

    def __init__(self) -> None:
        self.spans: dict[str, set[Span]] = {}
        """By folder."""
        self.owners: dict[str, tuple[str, int]] = {}
        """The topic and the partition of each folder."""
        self.names: dict[str, str] = {}
        """Of the topics, by id."""
        self.files: dict[str, File] = {}

    def add(self, point: Point) -> None:
        self.files |= {file.key: file for file in point.files.values()}
        self.names |= {topic.id: topic.name for topic in point.survey.topics}
        for folder, name, place, span in _copies(point):
            self.spans[folder] = set(_joined([*self.spans.get(folder, ()), span]))
            self.owners[folder] = name, place.partition


def _copies(point: Point) -> Iterator[tuple[str, str, Place, Span]]:
    for topic in point.survey.topics:
        for (place, span), copy in zip(topic.spans(), point.copies[topic.id], strict=True):
            if span and copy:
                yield layout.folder_of(place, copy.generation), topic.name, place, span


def _joined(spans: Sequence[Span]) -> list[Span]:
    joined: list[Span] = []
    for span in sorted(spans, key=lambda each: each.start):
        if joined and span.start <= joined[-1].end:
            joined[-1] = Span(joined[-1].start, max(joined[-1].end, span.end))
        else:
            joined.append(span)
    return joined


async def each_point(
    repository: Repository, keys: Sequence[str], visit: Callable[[str, Point | Damaged], None]
) -> None:
    """Read recovery points in order, with few of them in memory."""

    async def read(key: str) -> Point | Damaged:
        try:
            return await repository.point(key)
        except Damaged as error:
            return error

    for some in pages(keys, AT_ONCE):
        found = await repository.each(partial(read, key) for key in some)
        for key, point in zip(some, found, strict=True):
            visit(key, point)


# --- verify


class Verified(NamedTuple):
    """What `verify` has read, and found."""

    points: int
    objects: int
    bytes: int
    faults: list[Fault]
    """Offsets that cannot be restored."""
    damage: list[str]
    """What is wrong with other objects."""


async def verify(
    repository: Repository,
    *,
    passphrase: Passphrase | None = None,
    bytes_per_second: int | None = None,
    on_progress: Callable[[int], None] = lambda size: None,
) -> Verified:
    """Read all that any recovery point needs. `on_progress` gets the bytes so far."""
    keys = await repository.required_points()
    needs, faults, damage = _Needs(), list[Fault](), list[str]()

    def visit(key: str, point: Point | Damaged) -> None:
        if isinstance(point, Damaged):
            damage.append(str(point))
            return
        needs.add(point)
        if key != keys[0]:  # records that were missed between two recovery points
            faults.extend([each for each in point.faults if each.kind is Kind.OVERTAKEN])

    await each_point(repository, keys, visit)
    pace, count, size = Pace(repository.network, bytes_per_second), 0, 0

    async def check(segment: Segment) -> Cause | None:
        nonlocal count, size
        read = await read_segment(repository, segment, segment.start, segment.end)
        count, size = count + 1, size + segment.size
        on_progress(size)
        cause = read if isinstance(read, Cause) else None
        del read
        await pace.pay(segment.size)
        return cause

    for folder, spans in needs.spans.items():
        (name, partition), segments = needs.owners[folder], await repository.segments(folder)
        for span in sorted(spans, key=lambda each: each.start):
            chosen, missing = cover(segments, span.start, span.end)
            causes = await repository.each(partial(check, each) for each in chosen)
            for cause in sorted([*filter(None, causes), *[absent(*each) for each in missing]]):
                faults.append(Fault(topic=name, partition=partition, **cause._asdict()))
    damage += await _check_files(repository, list(needs.files.values()), passphrase)
    return Verified(len(keys), count + len(needs.files), size, faults, damage)


async def _check_files(
    repository: Repository, files: list[File], passphrase: Passphrase | None
) -> list[str]:
    """The passphrase is tried on the newest credentials: earlier ones may have had another."""
    damage, sealed = [], None
    for file in sorted(files, key=lambda each: each.key):
        try:
            data = await repository.get(file.key, file.size)
        except Damaged as error:
            damage.append(str(error))
        else:
            sealed = data if file.is_encrypted else sealed
    if passphrase is not None and sealed is not None:
        try:
            passphrase.decrypt(sealed)
        except Refused as error:
            damage.append(str(error))
    return damage


# --- prune


class Pruned(NamedTuple):
    """What `prune` removes."""

    points: int
    kept_points: int
    objects: int
    bytes: int
    topics: list[str]
    """Deleted topics, which cannot be restored any more."""


async def prune(
    repository: Repository, *, before_ms: int | None, keep: int = 1, dry_run: bool = False
) -> Pruned:
    """Remove the recovery points before a time, or at any time, except the newest `keep`. Then
    remove the objects that no other one needs."""
    keys = await repository.required_points()
    count = sum([before_ms is None or (layout.time_of(key) or 0) < before_ms for key in keys])
    count = max(0, min(count, len(keys) - max(1, keep)))
    kept, removed = _Needs(), _Needs()

    def keeps(key: str, point: Point | Damaged) -> None:
        if isinstance(point, Damaged):
            raise Damaged(f"{point}; what it needs is not known, so nothing is removed")
        kept.add(point)

    def removes(key: str, point: Point | Damaged) -> None:
        if isinstance(point, Point):
            removed.add(point)

    await each_point(repository, keys[count:], keeps)
    await each_point(repository, keys[:count], removes)
    unclaimed_ms = (layout.time_of(keys[count]) or 0) - UNCLAIMED_MS
    doomed = [
        each
        for each in await repository.listed(layout.FILES)
        if layout.is_file(each.key) and each.key not in kept.files
        if each.key in removed.files or each.modified_ms < unclaimed_ms
    ]
    for each in await repository.listed(layout.RECORDS):
        folder, segment = each.key.rpartition("/")[0], layout.segment_of(each)
        if segment is None:
            continue
        if folder in kept.spans:
            is_needed = segment.end > min([span.start for span in kept.spans[folder]])
        else:
            is_needed = folder not in removed.spans and each.modified_ms >= unclaimed_ms
        if not is_needed:
            doomed.append(each)
    if not dry_run:
        await repository.delete(keys[:count])
        await repository.delete([each.key for each in doomed])
    topics = sorted([name for id, name in removed.names.items() if id not in kept.names])
    return Pruned(count, len(keys) - count, len(doomed), sum([e.size for e in doomed]), topics)
