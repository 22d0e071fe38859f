"""Rebuilds the state of each Raft group during recovery, by applying the WAL's records in order.

An entry survives unless a later record of its group truncates it. To decide that without holding
entries in memory, each group keeps its truncations as a stack with rising indexes: a truncation
replaces all earlier ones at the same or a higher index. A record's *ordinal* is its position among
all records of the scan.

For example, records 10, 20 and 30 truncate a group at the indexes 8, 5 and 7. The stack is then
[(20, 5), (30, 7)], and only the first truncation after an entry matters. Entry 6 is dropped if it
is record 15, and survives if it is record 25.
"""

from raftlog.errors import CorruptLog
from raftlog.storage import Checkpoint
from raftlog.types import HardState, LogPosition, ReplicaId
from raftlog.wal.format import FLAG_HAS_CHECKPOINT, FLAG_HAS_END, RecordKind
from raftlog.wal.offline_reasons import offline_reason
from raftlog.wal.scan import GroupCommit, ScannedRow
from raftlog.wal.state import GroupFact, WalGroupState, WalSegment

Cuts = list[tuple[int, int]]
"""A group's truncations, each as (position of its record among all WAL records, first index
removed). Both numbers rise along the list."""


class ScannedGroup:
    """The state of one Raft group while recovery reads the WAL. Its last index, `state.last`, is -1
    until a record sets it."""

    __slots__ = ("created", "lowest_cut", "references", "run_start", "state")

    def __init__(self, group: int) -> None:
        self.state = WalGroupState(group, b"")
        self.state.last = -1
        self.created = False
        self.run_start = 0
        """The WAL has the group's entries without a gap from this index to `state.last`."""
        self.lowest_cut = 0
        """The lowest index at which the log was truncated since the group's own files were last
        recorded as synced; 0 if it was not."""
        self.references: list[tuple[int, int, int]] = []
        """The REFERENCE records that are not truncated, as (entry index, group commit, position in
        the WAL file)."""


class ScannedGroups:
    """The state of all Raft groups while recovery reads the WAL. Pass verified group commits to
    `apply` in order."""

    def __init__(self) -> None:
        self.groups: dict[int, ScannedGroup] = {}
        self.cuts: dict[int, Cuts] = {}
        self.ordinal = 0
        self.control_records: dict[int, bytes] = {}
        self.missing: dict[int, dict[int, bytes | None]] = {}
        """The references whose payload was not found, by group and index. The value is the encoded
        pointer, or None if the payload never reached the disk, so that the entry was never
        acknowledged."""

    def apply(self, segment: WalSegment, found: GroupCommit) -> None:
        """Apply the records of a group commit."""
        number = found.header.round
        for row in found.rows():
            self.ordinal += 1
            if row.kind == RecordKind.CONTROL:
                value = segment.file.pread(row.length, row.position) if row.length else b""
                self.control_records[row.index] = bytes(value)
                continue
            scanned = self.groups.get(row.group)
            if scanned is None:
                scanned = self.groups[row.group] = ScannedGroup(row.group)
            if row.kind == RecordKind.ENTRY:
                self._entry(segment, scanned, row)
            elif row.kind == RecordKind.REFERENCE:
                self._entry(segment, scanned, row)
                scanned.references.append((row.index, number, row.position))
            else:
                self._fact(segment, number, scanned, row)

    def _entry(self, segment: WalSegment, scanned: ScannedGroup, row: ScannedRow) -> None:
        state = scanned.state
        if state.last < 0 or row.index != state.last + 1:
            if state.last >= 0:
                raise CorruptLog(
                    f"{segment.name}: group {row.group} has entry {row.index} after {state.last}; "
                    "the checksums are right, so this is a bug: report it with the file"
                )
            scanned.run_start = row.index
        state.last = row.index
        segment.entries[row.group] = row.index

    def _fact(
        self, segment: WalSegment, number: int, scanned: ScannedGroup, row: ScannedRow
    ) -> None:
        state = scanned.state
        payload = segment.file.pread(row.length, row.position) if row.length else b""
        kind = row.kind
        if kind == RecordKind.CREATE:
            state.creation = payload
            state.held[GroupFact.CREATION] = number
            scanned.created = True
        elif kind == RecordKind.HARD_STATE:
            vote = ReplicaId(row.index, payload) if row.base else None
            state.hard_state = HardState(row.term, vote)
            state.held[GroupFact.HARD_STATE] = number
        elif kind == RecordKind.TRUNCATE:
            self._truncate(segment, scanned, row.index)
        elif kind == RecordKind.CHECKPOINT:
            position = LogPosition(row.index, row.term, row.base)
            present = row.flags & FLAG_HAS_CHECKPOINT
            state.checkpoint = Checkpoint(position, payload) if present else None
            state.trusted = row.extra
            state.held[GroupFact.CHECKPOINT] = number
            scanned.lowest_cut = row.extra + 1 if present and row.extra < row.index else 0
        elif kind == RecordKind.DROP:
            self._cut(row.group, 0)
            segment.entries.pop(row.group, None)
            del self.groups[row.group]
        elif kind == RecordKind.RESET:
            self._reset(segment, number, scanned, row)
        elif kind == RecordKind.OFFLINE:
            state.offline = offline_reason(row.term, payload.decode(errors="replace"))
            state.held[GroupFact.OFFLINE] = number
            state.is_marked_with_end = bool(row.flags & FLAG_HAS_END)
            if state.is_marked_with_end:
                state.last = row.index
        else:
            raise CorruptLog(
                f"{segment.name}: record kind {kind} is unknown to this release; "
                "start the release that wrote it"
            )

    def _truncate(self, segment: WalSegment, scanned: ScannedGroup, first: int) -> None:
        state = scanned.state
        self._cut(state.group, first)
        state.trusted = min(state.trusted, first - 1)
        scanned.lowest_cut = min(scanned.lowest_cut or first, first)
        if state.last < 0 or state.last >= first:
            state.last = first - 1
            scanned.run_start = min(scanned.run_start or first, first)
        segment.entries[state.group] = first - 1

    def _reset(
        self, segment: WalSegment, number: int, scanned: ScannedGroup, row: ScannedRow
    ) -> None:
        state = scanned.state
        self._cut(row.group, 0)
        state.checkpoint = None
        state.trusted = state.last = row.index
        state.held[GroupFact.CHECKPOINT] = number
        scanned.run_start = row.index + 1
        scanned.lowest_cut = 0
        segment.entries.pop(row.group, None)

    def _cut(self, group: int, first: int) -> None:
        cuts = self.cuts.setdefault(group, [])
        while cuts and cuts[-1][1] >= first:
            cuts.pop()
        cuts.append((self.ordinal, first))
        references = self.groups[group].references
        while references and references[-1][0] >= first:
            references.pop()

    def needed_references(self) -> dict[int, set[int]]:
        """Return the WAL records that point to a payload in another file and that no checkpoint
        covers, as their file positions by group commit number."""
        needed: dict[int, set[int]] = {}
        for scanned in self.groups.values():
            for index, number, position in scanned.references:
                if index > scanned.state.trusted:
                    needed.setdefault(number, set()).add(position)
        return needed

    def finish(self, segments: list[WalSegment]) -> None:
        """After recovery has read the whole WAL, set each Raft group's final log indexes. Raise
        CorruptLog if a group lacks entries or the record of its creation."""
        for group, scanned in sorted(self.groups.items()):
            state = scanned.state
            if not scanned.created:
                raise CorruptLog(
                    f"the write-ahead log has records of group {group}, but not its creation"
                )
            # The group's own files reach `trusted`, so the WAL must have every entry after that. An
            # offline group is exempt: its entries may have moved to `kept_entries`.
            incomplete = state.last > state.trusted and scanned.run_start > state.trusted + 1
            if incomplete and not state.offline:
                raise CorruptLog(
                    f"group {group}: the write-ahead log lacks entries {state.trusted + 1}.."
                    f"{scanned.run_start - 1}"
                )
            state.has_end = not state.offline or state.last >= 0 or state.hard_state is None
            state.last = max(state.last, state.trusted)
            state.safe_trusted = state.trusted
        last = {group: scanned.state.last for group, scanned in self.groups.items()}
        for segment in segments:
            segment.entries = {
                group: min(index, last[group])
                for group, index in segment.entries.items()
                if group in last
            }
