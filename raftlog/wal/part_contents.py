"""Tracks which parts of the write-ahead log are still needed, based on durable records only."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from raftlog.wal.state import DROPPED, NOT_RECORDED, Fact, GroupState, Part, PendingChange


class PartContents:
    """The live parts, the groups, and the changes whose records are not durable yet."""

    def __init__(self, parts: list[Part], groups: dict[int, GroupState], low: int) -> None:
        self.parts = parts
        """Oldest first. The last one is being written to, unless it is from an earlier run."""
        self.groups = groups
        self.low = low
        """First round that recovery still needs."""
        self.pending: deque[PendingChange] = deque()

    def durable(self, number: int) -> None:
        """All rounds up to `number` are durable: apply the changes that their records made."""
        pending = self.pending
        while pending and pending[0].round <= number:
            change = pending.popleft()
            state = change.state
            if change.fact is None:
                self._cut(state, change)
            else:
                state.held[change.fact] = change.round
                if change.fact is Fact.CHECKPOINT:
                    state.safe_trusted = change.value

    def _cut(self, state: GroupState, change: PendingChange) -> None:
        if change.value == DROPPED:
            del self.groups[state.group]
            for part in self.parts:
                part.entries.pop(state.group, None)
            return
        for part in self.parts:
            # The part that holds the truncation itself may have newer entries after it.
            if part.last_round < change.round and state.group in part.entries:
                part.entries[state.group] = min(part.entries[state.group], change.value - 1)

    def dirty(self, part: Part) -> tuple[int, ...]:
        """Groups with entries in `part` that are not known to be durable in their own files.

        A group that is durably offline is left out, because `Wal.keep_job` saves its entries.
        """
        return tuple([group for group, _ in self._uncovered(part.entries)])

    def dirty_through(self, sequence: int) -> list[tuple[int, int]]:
        """The same for a part and all older ones, with each group's last index in them."""
        entries: dict[int, int] = {}
        for part in self.parts:
            if part.sequence <= sequence:
                entries.update(part.entries)
        return self._uncovered(entries)

    def _uncovered(self, entries: dict[int, int]) -> list[tuple[int, int]]:
        groups = self.groups
        return [
            (group, index)
            for group, index in sorted(entries.items())
            if group in groups
            and index > groups[group].safe_trusted
            and groups[group].held[Fact.OFFLINE] == NOT_RECORDED
        ]

    def held(self, part: Part, among: Sequence[int] | None = None) -> list[GroupState]:
        """Groups for which `part`, or an older one, holds the only durable record of a fact."""
        states = map(self.groups.get, sorted(self.groups) if among is None else among)
        return [state for state in states if state is not None and state.held_in(part)]

    def part(self, sequence: int) -> Part:
        """The live part `sequence`; KeyError when there is none."""
        for part in self.parts:
            if part.sequence == sequence:
                return part
        raise KeyError(sequence)

    def retire(self, sequence: int, next_round: int) -> Part | None:
        """Remove and return the oldest part; None if it is still needed. ValueError for others."""
        part = self.parts[0]
        if part.sequence != sequence:
            raise ValueError(f"part {sequence} is not the oldest, {part.sequence} is")
        if self.dirty(part) or self.held(part):
            return None
        del self.parts[0]
        self.low = self.parts[0].first_round if self.parts else next_round
        return part
