"""The write-ahead log, shared by all groups of a data directory: acks and votes wait for it.

Entries are also written, without a sync, to each group's own files (`raftlog.storage.GroupLog`);
those are synced in the background before the segment of the log that covers them is recycled, and a
checkpoint records that. Recovery opens each GroupLog up to the part of its files that is known to
be durable, and replays the rest from here. For large entries the log may hold only `references`.

The log's files are *segments*, and one write is a *group commit*. In released names, such as
`part_bytes` and `last_round`, `part` is a segment, and `round` is a group commit or its number.

Rules of the package:

- A failed write or sync is final (DiskFailed). A failed sync is never retried.
- After an unclean stop, file contents may exist only in the page cache. Group commits that no later
  header proves durable are copied to a new file and synced before they are relied on.
- Bytes read back are untrusted: checksummed, bounded, and either exactly what was written or
  refused. Proven-durable bytes that changed are CorruptLog; the unproven end of the log is a
  torn write and cut. Sectors of 512 bytes are taken to be written whole or not at all.
- A claim that data is durable is written only after the sync that makes it true, so that a crash is
  never taken for corruption. Claims are in each group commit's header (for the group commits before
  it), in a segment's header (for the size of the file, if it was a spare or is a copy), and in the
  file `witness`, which records the last durable group commit.
- A snapshot that a GroupLog finds at opening is made durable (directory included) before
  anything is staged that relies on it.
- Everything reaches the disk through `raftlog.seams.FileSystem`, so that
  `raftlog.testing.disk.VirtualDisk` can lose power after every single call.

Damage that is detected when files are cut, zeroed, removed or corrupted while no process runs:

- After a clean shutdown or a killed process: any damage to a group commit that had been durable.
  After a clean shutdown this also holds if the power fails.
- After a power loss: a missing segment; a segment that was made from a spare and is too short (a
  segment that was not had to grow); and damage to any group commit that a surviving header or claim
  covers. Other damage after the last claim that reached the disk looks like a torn write and is not
  detected. Claims reach the disk with the first group commit of every segment, and whenever the
  kernel writes back (within seconds).
- Not detected here: a directory replaced by an older copy of itself, or the `witness` file removed
  together with the end of the log. Peers may notice that (`raftlog.engine.network.identities`).

Where to start: `wal` for the log's interface and the rules of its records; `format` for the file
format; `recovery` for scanning and verifying the files, `recovered_groups` for the state of each
group, `replay` for streaming the entries back; `witness` for the file of that name;
`segment_contents` and `spare_files` for the recycling of files; `kept_entries` for offline groups.
"""

from __future__ import annotations

from raftlog.wal.wal import Recovered, RecoveredGroup, RetirablePart, Wal, WalStatistics

__all__ = ["Recovered", "RecoveredGroup", "RetirablePart", "Wal", "WalStatistics"]
