"""Verifies a backup: reads every object that its recovery points need, and reports what the newest
point lacks."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from math import inf
from typing import Final, NamedTuple

from msgspec.structs import replace

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.layout import BackupFile, BackupSegment, RecoveryPoint
from partitions.clients.copy.backup.packed import BLOCK_ITEMS, PackedList, batched
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.comparison import compare
from partitions.clients.copy.findings import CopyFinding, CopyOutcome, sentences
from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CopyChunk,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyRefused,
    OffsetSpan,
    SourcePartition,
    offsets_text,
)
from partitions.clients.copy.pace import CopyPace
from partitions.clients.copy.phases import Phase
from partitions.protocol.records import HEADER_BYTES, parse_header

BATCH: Final = 1000
_GAPS: Final = (CopyFaultKind.OVERTAKEN, CopyFaultKind.PURGED)
_Copy = tuple[SourcePartition, int]
"""Identifies one of a backup's copies of a partition, as (partition, generation). The generation is
a number that rises whenever the partition is copied again from its start."""


class Verified(NamedTuple):
    """The result of verifying a backup: how much was read, and which problems were found."""

    points: int
    objects: int
    bytes: int
    faults: list[CopyFault]
    """The ranges of offsets that cannot be restored."""
    damage: list[str]
    """A message for each missing or damaged object other than a segment."""
    differences: list[str]
    """A message for each thing that the source had, but that never reached the newest recovery
    point."""
    notices: list[str]
    compared: dict[str, dict[str, int]]
    lacking: list[str]
    """A message for each gap just before the newest point that is not among `faults`, for each
    thing that was asked for, but was hidden from that point's user, and for `held_back`."""
    passphrase_error: str = ""
    """The entry of `damage` that only says that the given passphrase is wrong, if there is one."""

    def findings(self) -> list[CopyFinding]:
        """Return all that the user should know, with the problems last."""
        problems: list[CopyFinding] = []
        for fault in self.faults:
            is_gap = fault.kind is CopyFaultKind.OVERTAKEN
            outcome = CopyOutcome.BACKUP_OVERTAKEN if is_gap else CopyOutcome.BACKUP_DAMAGED
            problems += sentences(outcome, [fault])
        for text in self.damage:
            is_intact = text == self.passphrase_error
            outcome = CopyOutcome.WRONG_PASSPHRASE if is_intact else CopyOutcome.BACKUP_DAMAGED
            problems += sentences(outcome, [text])
        problems += sentences(CopyOutcome.BACKUP_INCOMPLETE, self.differences)
        told = {str(problem) for problem in problems}
        lacking = [text for text in self.lacking if text not in told]
        return [
            *sentences(CopyOutcome.WHOLE, self.notices),
            *sentences(CopyOutcome.BACKUP_LACKING, lacking),
            *problems,
        ]


def held_back(description: ClusterDescription) -> list[str]:
    """Return a message for each partition of a recovery point that a transaction has cut short."""
    return [
        f"{topic.name}-{partition}: an open transaction held back committed records"
        for topic in description.topics
        for partition in topic.held_back
    ]


async def verify(
    repository: Repository,
    *,
    passphrase: Passphrase | None = None,
    bytes_per_second: int | None = None,
    on_progress: Callable[[int], None] = lambda size: None,
    phase: Phase | None = None,
) -> Verified:
    """Read and check every object that any recovery point needs. `on_progress` is called with the
    bytes read so far."""
    phase = phase or Phase()
    keys = await history.point_keys(repository)
    reader = _Reader(repository, CopyPace(repository.network, bytes_per_second), on_progress)
    needs = await _needs_of(repository, keys, phase)
    await reader.read(needs, phase)
    log = DecisionLog(repository)
    # A concurrent prune removes objects, which looks like damage. So judge the findings again by
    # the points that remain, and start over if none of those that were read remains.
    while (oldest := (await log.read()).oldest_point) > keys[0] and (
        needs.damage or reader.lost or reader.damage
    ):
        keys = repository.packed(str, (key for key in keys if key >= oldest))
        if keys:
            needs = await _needs_of(repository, keys, phase)
            continue
        keys = await history.point_keys(repository)
        needs = await _needs_of(repository, keys, phase)
        await reader.read(needs, phase)
    damage = [*log.damage, *needs.damage]
    damage += {reader.damage[each.key]: None for each in needs.files if each.key in reader.damage}
    passphrase_error = ""
    if passphrase is not None and reader.sealed is not None:
        try:
            passphrase.decrypt(reader.sealed)
        except CopyRefused as error:
            passphrase_error = str(error)
            damage.append(passphrase_error)
    lost = [(copy, cause) for copy, cause in reader.lost if _overlaps(needs.spans_of(copy), cause)]
    faults = [
        CopyFault(
            topic=needs.names[topic_partition.topic_id],
            partition=topic_partition.partition,
            **cause._asdict(),
        )
        for (topic_partition, _), cause in lost
    ]
    found = Verified(
        points=len(keys),
        objects=reader.objects,
        bytes=reader.bytes,
        faults=needs.missed + faults,
        damage=damage,
        differences=[],
        notices=[],
        compared={},
        lacking=[],
        passphrase_error=passphrase_error,
    )
    return found if needs.newest is None else _compared(found, needs.newest, lost)


def _compared(
    found: Verified, point: RecoveryPoint, lost: list[tuple[_Copy, CopyFaultCause]]
) -> Verified:
    description = replace(
        point.description, topics=[replace(t, delay_states=[]) for t in point.description.topics]
    )
    spans = {
        (partition, copy.generation): [span] for _, partition, copy, span in point.partitions()
    }
    unread = {copy[0] for copy, cause in lost if _overlaps(spans.get(copy, ()), cause)}
    readable = [
        replace(
            topic,
            partitions=[None if partition in unread else span for partition, span in topic.spans()],
        )
        for topic in description.topics
    ]
    as_written = compare(description, description)
    behind = [str(fault) for fault in point.faults if not fault.is_copied_anew]
    gaps = [f for f in point.faults if f.kind in _GAPS and f.is_copied_anew]
    lacking = [*[str(f) for f in gaps if f not in found.faults], *description.unauthorized]
    lacking += held_back(description)
    return found._replace(
        lacking=lacking,
        differences=list(dict.fromkeys([*behind, *as_written.differences])),
        notices=[text for text in as_written.notices if text not in lacking],
        compared=compare(description, replace(description, topics=readable)).counts(),
    )


def _overlaps(spans: Iterable[OffsetSpan], cause: CopyFaultCause) -> bool:
    return any(max(span.start, cause.start) < min(span.end, cause.end) for span in spans)


class _Needs:
    """Collects the offset ranges and files that a series of recovery points refers to."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self.spans: dict[_Copy, list[OffsetSpan]] = {}
        """The latest ranges of each copy. `pack` moves the others to `_packed_spans`."""
        self._packed_spans: dict[_Copy, PackedList[OffsetSpan]] = {}
        self.recorded: dict[_Copy, int] = {}
        """The offset from which a copy's segments are known to have a list of any transactions."""
        self._number = 0
        self.names: dict[str, str] = {}
        self.files = repository.packed(BackupFile)
        self.new_files: list[BackupFile] = []
        self.missed: list[CopyFault] = []
        """The records that the source deleted between two recovery points, before the backup had
        copied them."""
        self.damage: list[str] = []
        self.newest: RecoveryPoint | None = None

    def add(self, key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, BackupDamaged):
            self.damage.append(str(point))
            return
        before, self.newest = self.newest, point
        if before is not None:
            self.missed += [each for each in point.faults if each.kind is CopyFaultKind.OVERTAKEN]
        known = before.files if before else {}
        self.new_files += [file for name, file in point.files.items() if known.get(name) != file]
        # A cycle without a point may have been that of a release which wrote no lists.
        last_number, self._number = self._number, layout.number_of(key)
        is_recorded = point.has_transactions is not None and self._number == last_number + 1
        if not is_recorded:
            self.recorded.clear()
        for topic, partition, copy, span in point.partitions():
            self.names[topic.id] = topic.name
            if point.has_transactions is not None:
                start = span.start if is_recorded and before is None else span.end
                self.recorded.setdefault((partition, copy.generation), start)
            if span.start < span.end:
                spans = self.spans.setdefault((partition, copy.generation), [])
                if spans and spans[-1].start <= span.start <= spans[-1].end:
                    spans[-1] = OffsetSpan(spans[-1].start, max(spans[-1].end, span.end))
                else:
                    spans.append(span)

    def pack(self) -> None:
        """Compress the lists that grow with the number of recovery points.

        A partition gets a further range with each point if its records are deleted as soon as they
        are read, as Kafka Streams does it.
        """
        self.files.extend(self.new_files)
        self.new_files = []
        for copy, spans in self.spans.items():
            if len(spans) > 1:
                if copy not in self._packed_spans:
                    self._packed_spans[copy] = self._repository.packed(OffsetSpan)
                self._packed_spans[copy].extend(spans[:-1])
                del spans[:-1]

    def spans_of(self, copy: _Copy) -> Iterator[OffsetSpan]:
        """Yield the needed ranges of a copy, in any order. They may overlap."""
        yield from self._packed_spans.get(copy, ())
        yield from self.spans.get(copy, ())


async def _needs_of(repository: Repository, keys: PackedList[str], phase: Phase) -> _Needs:
    needs = _Needs(repository)
    phase.begin(history.READING, len(keys))
    for some in batched(keys, BLOCK_ITEMS):
        await history.each_point(repository, some, needs.add, phase)
        needs.pack()
    return needs


def _joined(spans: Iterable[OffsetSpan]) -> list[OffsetSpan]:
    joined: list[OffsetSpan] = []
    for span in sorted(spans, key=lambda each: each.start):
        if joined and span.start <= joined[-1].end:
            joined[-1] = OffsetSpan(joined[-1].start, max(joined[-1].end, span.end))
        else:
            joined.append(span)
    return joined


def _within(segments: Iterable[BackupSegment], spans: list[OffsetSpan]) -> Iterator[BackupSegment]:
    """Yield the stored segments that overlap the offset ranges `spans`, and a placeholder without a
    key for each missing part. `spans` must be sorted and disjoint."""
    number = 0
    for segment in cover(segments, spans[0].start, spans[-1].end):
        while spans[number].end <= segment.start:
            number += 1
        if spans[number].start < segment.end:
            yield segment


def _begins_with_transaction(read: CopyChunk | CopyFaultCause) -> bool:
    if isinstance(read, CopyFaultCause) or len(read.batches) < HEADER_BYTES:
        return False
    return parse_header(read.batches, 0).transactional


class _Reader:
    """Reads the objects of a backup to verify it, and records which are missing or damaged."""

    def __init__(
        self, repository: Repository, pace: CopyPace, on_progress: Callable[[int], None]
    ) -> None:
        self.objects = self.bytes = 0
        self.lost: list[tuple[_Copy, CopyFaultCause]] = []
        self.damage: dict[str, str] = {}
        self.sealed: bytes | None = None
        """The content of the backup's newest encrypted file, which is decrypted to test the user's
        passphrase. Earlier files may have had another passphrase."""
        self._repository = repository
        self._pace = pace
        self._on_progress = on_progress

    async def read(self, needs: _Needs, phase: Phase) -> None:
        self.lost, self.damage = [], {}
        phase.begin("verifying partitions", len(needs.spans))
        for copy in needs.spans:
            segments = await self._repository.segments(layout.folder_of(*copy))
            for some in batched(_within(segments, _joined(needs.spans_of(copy))), BATCH):
                check = partial(self._check, recorded_from=needs.recorded.get(copy, inf))
                causes = await self._repository.each(partial(check, each) for each in some)
                self.lost += [(copy, cause) for cause in causes if cause]
            phase.advance()
        phase.begin("verifying the files of users and of the key-value store", len(needs.files))
        for file in needs.files:
            self.objects += 1
            phase.advance()
            try:
                data = await self._repository.get(file.key, file.size)
            except BackupDamaged as error:
                self.damage[file.key] = str(error)
            else:
                self.sealed = data if file.is_encrypted else self.sealed

    async def _check(self, segment: BackupSegment, recorded_from: float) -> CopyFaultCause | None:
        read = await read_segment(self._repository, segment, segment.start, segment.end)
        self.objects += bool(segment.key)
        self.bytes += segment.size
        self._on_progress(self.bytes)
        cause = read if isinstance(read, CopyFaultCause) else None
        # Only the first batch counts, because parsing all would take longer than reading them.
        needs_parts = segment.start >= recorded_from and _begins_with_transaction(read)
        del read
        if (segment.has_parts or needs_parts) and cause is None:
            try:
                await self._repository.parts(segment)
            except BackupDamaged as error:
                text = f"the transactions of {offsets_text(*segment[:2])} are lost: {error}"
                cause = CopyFaultCause(CopyFaultKind.DAMAGED, segment.start, segment.end, text)
        await self._pace.pay(segment.size)
        return cause
