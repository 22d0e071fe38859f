"""Deliberate bugs in a broker's recovery at startup, and in the return of offline replicas."""

from __future__ import annotations

from jepsen.mutants.histories import store_no_timelines
from jepsen.mutants.table import Patch, mutant
from partitions.broker import directory
from partitions.replicas import manager
from raftlog.engine import opening
from raftlog.engine.network import identities
from raftlog.wal.format import FLAG_LOST, RecordKind
from raftlog.wal.kept_entries import KeptEntries
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.references import Payloads
from raftlog.wal.scan import ScannedRow


@mutant()
def write_before_looking(patch: Patch) -> None:
    """A starting broker repairs its write-ahead log before it checks whether it may start at
    all."""
    patch.setattr(directory, "_check", lambda *arguments: None)


@mutant()
def cut_before_looking(patch: Patch) -> None:
    """Recovery truncates a log to its checkpoint, although it lacks a batch that it has to
    replay."""
    patch.setattr(opening, "hold_back", lambda *arguments: {})


@mutant()
def take_unreachable_for_lost(patch: Patch) -> None:
    """A batch that one start could not read is never looked for again, and its segment is
    truncated."""
    right = Payloads._entry

    def entry(
        self: Payloads, number: int, row: ScannedRow, encoded: bytes
    ) -> tuple[ScannedRow, bytes]:
        if row.flags:
            missing = self._groups.missing.setdefault(row.group, {})
            missing[row.index] = encoded if row.flags == FLAG_LOST else None
            return row, encoded
        row, payload = right(self, number, row, encoded)
        if row.kind == RecordKind.REFERENCE:
            row = row._replace(flags=row.flags or FLAG_LOST)
        return row, payload

    patch.setattr(Payloads, "_entry", entry)
    write_before_looking(patch)
    cut_before_looking(patch)


@mutant()
def skip_references_of_offline_groups(patch: Patch) -> None:
    """A batch whose write was torn as its replica went offline counts as lost data."""
    right = ScannedGroups.needed_references

    def needed(self: ScannedGroups) -> dict[int, set[int]]:
        for scanned in self.groups.values():
            if scanned.state.offline:
                scanned.references.clear()
        return right(self)

    patch.setattr(ScannedGroups, "needed_references", needed)


@mutant()
def keep_entries_again(patch: Patch) -> None:
    """Each start replaces the saved entries of an offline replica by what its files have now."""
    right = KeptEntries._with_payloads
    patch.setattr(KeptEntries, "_with_payloads", lambda self, records, _: right(self, records, []))
    skip_references_of_offline_groups(patch)


@mutant()
def take_a_mount_point_for_the_disk(patch: Patch) -> None:
    """If the partitions' disk is not mounted, replicas without a checkpoint are recreated in its
    place."""
    patch.setattr(manager, "mark_mounted", lambda fs: None)


@mutant()
def forget_peers_at_a_restart(patch: Patch) -> None:
    """A restarted node accepts a stale copy of a peer's directory."""
    patch.setattr(identities, "read_rounds", lambda fs: {})
    store_no_timelines(patch)
