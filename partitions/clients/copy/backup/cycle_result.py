"""The result of one cycle of `quorate backup create`, and its findings."""

from collections.abc import Iterator

from msgspec import Struct

from partitions.clients.copy.backup.summaries import PointContents
from partitions.clients.copy.cluster.describing import HIDDEN_TOPICS
from partitions.clients.copy.comparison import CopyComparison
from partitions.clients.copy.findings import (
    CopyFinding,
    CopyOutcome,
    FindingKind,
    finding,
    held_back_names,
    sentences,
)
from partitions.clients.copy.model import CopyFault, CopyFaultKind
from partitions.clients.kafka import TopicPartition


class BackupResult(Struct, frozen=True, kw_only=True):
    """What one cycle has saved, and what it has not."""

    time: str | None
    """The time of the recovery point. It is None if the schemas could not be copied."""
    cluster_id: str
    contents: PointContents
    store_failed: bool = False
    bytes: int = 0
    faults: list[CopyFault] = []
    damage: list[str] = []
    """A message for each object that the backup has lost."""
    gaps: list[CopyFault] = []
    """The records that retention may have deleted since the previous recovery point."""
    unauthorized: list[str] = []
    comparison: CopyComparison = CopyComparison([])
    unmatched: list[str] = []
    """A message for each `--topic` pattern that matches nothing."""
    notices: list[str] = []
    held_back: dict[TopicPartition, int] = {}
    """The offsets at which open transactions have kept the cycle from committed records."""
    left_out: list[str] = []

    @property
    def differences(self) -> list[str]:
        """Return a message for each thing that was asked for, and that the point lacks."""
        return [*self.comparison.differences, *self.unmatched]

    def findings(self) -> list[CopyFinding]:
        """Return all that the user should know, each thing once, and the problems last."""
        problems = list(self._problems())
        told = {str(problem) for problem in problems}
        notices = dict.fromkeys([*self.contents.omitted, *self.notices])
        told.update(self.unauthorized)
        return [
            *sentences(CopyOutcome.WHOLE, [text for text in notices if text not in told]),
            *sentences(CopyOutcome.POINT_UNAUTHORIZED, self.unauthorized),
            *sentences(CopyOutcome.POINT_AFTER_GAP, self.gaps),
            *problems,
        ]

    def _problems(self) -> Iterator[CopyFinding]:
        faults = [fault for fault in self.faults if not fault.is_cured]
        for fault in faults:
            is_hidden = fault.kind is CopyFaultKind.HIDDEN
            outcome = CopyOutcome.TOPIC_HIDDEN if is_hidden else CopyOutcome.POINT_FAULTY
            yield finding(outcome, FindingKind.FAULT, fault.topic, fault=str(fault))
        yield from sentences(CopyOutcome.POINT_FAULTY, self.damage)
        # A fault says why its topic or partition differs, so the difference would add nothing.
        explained = {(fault.topic, fault.partition) for fault in faults}
        others = [item for item in self.comparison.items if item.location not in explained]
        yield from sentences(CopyOutcome.POINT_FAULTY, CopyComparison(others).differences)
        yield from sentences(CopyOutcome.POINT_FAULTY, self.unmatched)
        if self.held_back:
            where = held_back_names(self.held_back.items())
            yield finding(CopyOutcome.POINT_HELD_BACK, FindingKind.POINT_HELD_BACK, where=where)
        if self.time is None:
            yield finding(CopyOutcome.NO_POINT, FindingKind.SCHEMAS_NOT_COPIED)
        elif not self.contents.topics and HIDDEN_TOPICS in self.contents.omitted:
            yield from sentences(CopyOutcome.ALL_HIDDEN, [HIDDEN_TOPICS])
