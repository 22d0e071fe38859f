"""Deliberate bugs in a broker's recovery at startup, and in bringing back replicas that a storage
error has taken offline."""

from jepsen.mutants.histories import store_no_timelines
from jepsen.mutants.table import Patch, mutant
from partitions.broker.assembly import directory
from partitions.broker.replicas import postponement, startup
from raftlog.engine import opening
from raftlog.engine.network import identities
from raftlog.wal.format import FLAG_LOST, RecordKind
from raftlog.wal.kept_entries import KeptEntries
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.references import Payloads
from raftlog.wal.scan import ScannedRow


@mutant()
def write_before_looking(patch: Patch) -> None:
    """Plant a bug: a starting broker repairs, and so changes, its write-ahead log without first
    running the checks that could make it refuse to start."""
    patch.setattr(directory, "_check", lambda *arguments: None)


@mutant()
def cut_before_looking(patch: Patch) -> None:
    """Plant a bug: at startup, a broker truncates a partition's log to its last synced position
    even if it cannot read a batch that it has to replay after that position. A correct broker
    leaves the files untouched, and takes the replica offline."""
    patch.setattr(opening, "hold_back", lambda *arguments: {})


@mutant()
def take_unreachable_for_lost(patch: Patch) -> None:
    """Plant a bug: a batch that a broker could not read during one startup is recorded as lost for
    good, and its segment is truncated, although the read error may have been temporary."""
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
    """Plant a bug: at startup, a broker does not verify the batches of an offline replica for which
    the write-ahead log only has a pointer into a segment file. A batch that was half written when
    the replica went offline then counts as lost data, instead of as an unfinished write."""
    right = ScannedGroups.needed_references

    def needed(self: ScannedGroups) -> dict[int, set[int]]:
        for scanned in self.groups.values():
            if scanned.state.offline:
                scanned.references.clear()
        return right(self)

    patch.setattr(ScannedGroups, "needed_references", needed)


@mutant()
def keep_entries_again(patch: Patch) -> None:
    """Plant a bug: a broker loses batches that it had saved for an offline replica.

    When a storage error takes a replica offline, its last Raft entries are preserved in separate
    files. With the bug, each startup rebuilds those files and ignores the batches in them. A batch
    is then lost if its segment file has been truncated in the meantime.
    """
    right = KeptEntries._with_payloads
    patch.setattr(KeptEntries, "_with_payloads", lambda self, records, _: right(self, records, []))
    skip_references_of_offline_groups(patch)


@mutant()
def take_a_mount_point_for_the_disk(patch: Patch) -> None:
    """Plant a bug: a broker writes no marker file on the partitions' disk, and so cannot tell when
    that disk is not mounted. It then recreates, in the empty mount point, the replicas whose files
    have never been checkpointed (recorded as synced)."""
    for module in (postponement, startup):
        patch.setattr(module, "mark_mounted", lambda fs: None)


@mutant()
def forget_peers_at_a_restart(patch: Patch) -> None:
    """Plant a bug: a node forgets at a restart how far its peers' data directories had advanced,
    and so accepts a peer that runs on a stale copy of its directory."""
    patch.setattr(identities, "read_rounds", lambda fs: {})
    store_no_timelines(patch)
