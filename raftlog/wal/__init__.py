"""The write-ahead log (WAL), which all Raft groups of a data directory share.

A replica acknowledges an entry, or sends a vote, only after the WAL has synced it. Entries are also
written, without a sync, to each group's own files (`raftlog.storage.GroupLog`). Those files are
synced in the background before the WAL segment that holds their entries is recycled, and a
*checkpoint* records that. Recovery opens each GroupLog up to the index that is known to be durable,
and replays the rest from the WAL. For large entries the WAL may hold only `references`.

The log's files are *segments*, and one write is a *group commit*. In released names, such as
`part_bytes` and `last_round`, `part` is a segment, and `round` is a group commit or its number.

Rules of the package:

- A failed write or sync is final (DiskFailed). A failed sync is never retried.
- After an unclean stop, file contents may exist only in the page cache. Group commits that no later
  header proves durable are copied to a new file and synced before they are relied on.
- Bytes read back are untrusted: checksummed, bounded, and either exactly what was written or
  refused. If bytes have changed that were proven durable, recovery raises CorruptLog. Damage in the
  unproven end of the log is taken for a torn write, and is cut off. Sectors of 512 bytes are
  assumed to be written whole or not at all.
- A claim that data is durable is written only after the sync that makes it true, so that a crash is
  never taken for corruption. Claims are in each group commit's header (for the group commits before
  it), in a segment's header (for the size of the file, if it was a spare or is a copy), and in the
  file `witness`, which records the last durable group commit.
- A snapshot that a GroupLog finds at opening is made durable (directory included) before anything
  is staged that relies on it.
- Everything reaches the disk through `raftlog.seams.FileSystem`, so that
  `raftlog.testing.disk.VirtualDisk` can lose power after every single call.

If files are cut, zeroed, removed or corrupted while no process runs, recovery detects this much:

- After a clean shutdown or a killed process: any damage to a group commit that had been durable.
  After a clean shutdown this also holds if the power fails.
- After a power loss: a missing segment; a segment that was made from a spare and is too short
  (other segments grow, so their size is not known); and damage to any group commit that a surviving
  header or claim covers. Other damage after the last claim that reached the disk looks like a torn
  write and is not detected. Claims reach the disk with the first group commit of every segment, and
  whenever the kernel writes back (within seconds).
- Not detected here: a directory replaced by an older copy of itself, or the `witness` file removed
  together with the end of the log. Peers may notice that (`raftlog.engine.network.identities`).

The modules:

- `wal` has the log's interface, and the rules of its records. Start there.
- `format` encodes the files, and `state` has what is kept in memory for each segment and group.
- `opening` runs the steps of recovery. `recovery` and `scan` verify the files, `recovered_groups`
  rebuilds each group's state, `tail_copy` copies the unproven end, and `replay` returns the
  entries.
- `witness` keeps the file of that name.
- `references` handles entries whose payload is only in a file of their group.
- `segment_contents` decides when a segment can be recycled, `spare_files` reuses its file, and
  `closed_file` saves the descriptors of old segments.
- `erasure_marker` remembers across a restart that old entries have to be overwritten.
- `kept_entries` saves the entries of offline groups, and `offline_reasons` reads why they are
  offline.
"""

from raftlog.wal.wal import Recovered, RecoveredGroup, RetirablePart, Wal, WalStatistics

__all__ = ["Recovered", "RecoveredGroup", "RetirablePart", "Wal", "WalStatistics"]
