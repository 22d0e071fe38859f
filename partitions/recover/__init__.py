"""Forced recovery after the permanent loss of a majority, on one stopped broker.

Nothing here runs in a broker. `quorate cluster recover` opens the data directory of a stopped
broker, inspects its replicas, and makes the replica the only voter of each group that the operator
names (`raftlog.disk.forced_recovery`). Records that were acknowledged by the lost replicas and
never reached this one are lost. Therefore the operator decides on every step, after a preview.

Rules:

- An inspection changes nothing: it runs the real recovery over `raftlog.disk.overlay`.
- Only the named groups are forced, and not if this replica is intact and the only voter already.
  A damaged partition gets a new log of its intact records (`salvage`).
- The properties are written first: with them the broker refuses the abandoned replicas. After a
  crash at this point the broker waits, and the command can be repeated. Then all groups are forced
  in one synced group commit of the write-ahead log.
- Every forced group is recorded in `recovery.log` in the directory, before and after.
- The operator copies a report (`report`, JSON) between brokers: before, to compare replicas, and
  afterwards to let the other survivors follow (`following`).

Start reading at `copies` (the inspection), then `forcing`, `following` and `comparing`. A salvage
reads `batches`, `remains` and the `object_store`, and decides on transactions in `markers`. `store`
has what differs for the embedded store, which `quorate meta recover` also finds in the directory of
a member. `restoring` prepares each directory of a cluster that is restored from snapshots.
"""

from __future__ import annotations

from partitions.recover.audit import LOG_NAME, keep_report
from partitions.recover.comparing import ReplicaComparison, compare
from partitions.recover.copies import ExaminedDirectory, LocalReplica, examine, opened
from partitions.recover.following import Following, follow, plan_follow
from partitions.recover.forcing import Forced, force, plan, plan_salvages
from partitions.recover.object_store import Bucket
from partitions.recover.report import RecoveryReport, decode_report, encode_report
from partitions.recover.salvage import Salvage

__all__ = [
    "LOG_NAME",
    "Bucket",
    "ExaminedDirectory",
    "Following",
    "Forced",
    "LocalReplica",
    "RecoveryReport",
    "ReplicaComparison",
    "Salvage",
    "compare",
    "decode_report",
    "encode_report",
    "examine",
    "follow",
    "force",
    "keep_report",
    "opened",
    "plan",
    "plan_follow",
    "plan_salvages",
]
