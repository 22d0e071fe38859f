"""Tracks which segments of the write-ahead log are still needed, based on durable records only."""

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
    """Tracks what each live WAL segment holds, to decide when the segment can be recycled.

    A segment is needed while a group is *dirty* in it (has entries there that no durable checkpoint
    covers) or *held* by it (has its only durable creation, vote, checkpoint or offline record
    there). A change counts only once its record is durable: otherwise a crash could lose both the
    new record and the recycled segment.
    """

    def __init__(
        self, segments: list[WalSegment], groups: dict[int, WalGroupState], low: int
    ) -> None:
        self.segments = segments
        """The live segments are listed oldest first. The last is being written to, unless an
        earlier process wrote it."""
        self.groups = groups
        self.low = low
        """Recovery still needs the group commits from this number on."""
        self.pending: deque[PendingChange] = deque()

    def durable(self, number: int) -> None:
        """Update which WAL segments each Raft group still needs, now that the group commits up to
        `number` are durable."""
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
        """Return the Raft groups with entries in `segment` that are not yet durably recorded as
        synced in their own log files.

        A group that is durably offline is left out, because its entries are copied to separate
        files instead (`Wal.keep_job`).
        """
        return tuple([group for group, _ in self._uncovered(segment.entries)])

    def dirty_through(self, sequence: int) -> list[tuple[int, int]]:
        """Return (Raft group, last index) for each group that has entries in WAL segment
        `sequence`, or an older one, that are not yet durably recorded as synced in its own log
        files."""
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
        """Return the Raft groups whose creation, vote, checkpoint or offline state would be lost if
        `segment` were recycled, because no later segment has a durable record of it. If `among` is
        given, only those groups are checked."""
        states = map(self.groups.get, sorted(self.groups) if among is None else among)
        return [state for state in states if state is not None and state.held_in(segment)]

    def segment(self, sequence: int) -> WalSegment:
        """Return the live segment with this sequence number, or raise KeyError."""
        for segment in self.segments:
            if segment.sequence == sequence:
                return segment
        raise KeyError(sequence)

    def retire(self, sequence: int, next_round: int) -> WalSegment | None:
        """Remove and return the oldest segment, or return None if it is still needed.

        Raises ValueError if `sequence` is not the oldest segment.
        """
        segment = self.segments[0]
        if segment.sequence != sequence:
            raise ValueError(f"segment {sequence} is not the oldest, {segment.sequence} is")
        if self.dirty(segment) or self.held(segment):
            return None
        del self.segments[0]
        self.low = self.segments[0].first_round if self.segments else next_round
        return segment
