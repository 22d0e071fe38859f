"""Tracks which segments of the write-ahead log are still needed, based on durable records only."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from raftlog.wal.state import (
    DROPPED,
    NOT_RECORDED,
    GroupFact,
    PendingChange,
    WalGroupState,
    WalSegment,
)


class SegmentContents:
    """The live segments, the groups, and the changes whose records are not durable yet."""

    def __init__(
        self, segments: list[WalSegment], groups: dict[int, WalGroupState], low: int
    ) -> None:
        self.segments = segments
        """Oldest first. The last one is being written to, unless it is from an earlier run."""
        self.groups = groups
        self.low = low
        """First group commit that recovery still needs."""
        self.pending: deque[PendingChange] = deque()

    def durable(self, number: int) -> None:
        """Apply the changes of the group commits up to `number`, which are durable now."""
        pending = self.pending
        while pending and pending[0].round <= number:
            change = pending.popleft()
            state = change.state
            if change.fact is None:
                self._cut(state, change)
            else:
                state.held[change.fact] = change.round
                if change.fact is GroupFact.CHECKPOINT:
                    state.safe_trusted = change.value

    def _cut(self, state: WalGroupState, change: PendingChange) -> None:
        if change.value == DROPPED:
            del self.groups[state.group]
            for segment in self.segments:
                segment.entries.pop(state.group, None)
            return
        for segment in self.segments:
            # The segment that holds the truncation itself may have newer entries after it.
            if segment.last_round < change.round and state.group in segment.entries:
                segment.entries[state.group] = min(segment.entries[state.group], change.value - 1)

    def dirty(self, segment: WalSegment) -> tuple[int, ...]:
        """Groups with entries in `segment` that are not known to be durable in their own files.

        A group that is durably offline is left out, because `Wal.keep_job` saves its entries.
        """
        return tuple([group for group, _ in self._uncovered(segment.entries)])

    def dirty_through(self, sequence: int) -> list[tuple[int, int]]:
        """The same for a segment and all older ones, with each group's last index in them."""
        entries: dict[int, int] = {}
        for segment in self.segments:
            if segment.sequence <= sequence:
                entries.update(segment.entries)
        return self._uncovered(entries)

    def _uncovered(self, entries: dict[int, int]) -> list[tuple[int, int]]:
        groups = self.groups
        return [
            (group, index)
            for group, index in sorted(entries.items())
            if group in groups
            and index > groups[group].safe_trusted
            and groups[group].held[GroupFact.OFFLINE] == NOT_RECORDED
        ]

    def held(self, segment: WalSegment, among: Sequence[int] | None = None) -> list[WalGroupState]:
        """Groups for which `segment`, or an older one, holds the only durable record of a fact."""
        states = map(self.groups.get, sorted(self.groups) if among is None else among)
        return [state for state in states if state is not None and state.held_in(segment)]

    def segment(self, sequence: int) -> WalSegment:
        """The live segment `sequence`; KeyError when there is none."""
        for segment in self.segments:
            if segment.sequence == sequence:
                return segment
        raise KeyError(sequence)

    def retire(self, sequence: int, next_round: int) -> WalSegment | None:
        """Remove and return the oldest segment, unless it is needed. ValueError for others."""
        segment = self.segments[0]
        if segment.sequence != sequence:
            raise ValueError(f"segment {sequence} is not the oldest, {segment.sequence} is")
        if self.dirty(segment) or self.held(segment):
            return None
        del self.segments[0]
        self.low = self.segments[0].first_round if self.segments else next_round
        return segment
