"""Forced recovery after the permanent loss of a majority, on one stopped broker.

Recoveries do not run in a broker. `quorate cluster recover` opens the data directory of a stopped
broker, inspects its replicas, and *forces* each Raft group that the operator names: it makes this
replica the only voter (`raftlog.disk.forced_recovery`). Records that were acknowledged by the lost
replicas and never reached this one are lost. Therefore the operator decides on every step, after a
preview.

Rules:

- An inspection changes nothing: it runs the real recovery over `raftlog.disk.overlay`.
- Only the named groups are forced, and not if this replica is intact and the only voter already. A
  damaged partition is *salvaged*: it gets a new log of its intact records.
- The directory's properties are written first: with them the broker refuses the abandoned replicas.
  After a crash at this point the broker waits, and the command can be repeated. Then all groups are
  forced in one synced group commit of the write-ahead log.
- Every forced group is recorded in `recovery.log` in the directory, before and after (`audit`).
- The operator copies a JSON report between brokers: before, to compare replicas, and afterwards to
  let the other survivors follow.

The modules, in the order in which to read them:

- `copies` inspects a directory, `report` serializes the result, and `comparing` finds the best
  survivor.
- `forcing` forces the groups on that survivor, and `following` prepares the other survivors.
- `salvage` builds the new log of a damaged partition. It reads through `damaged_log`, `batches` and
  `object_store`, and `markers` decides which transactions to abort.
- `store` has what differs for the key-value store, which `quorate meta recover` also finds in the
  directory of a member.
- `restoring` prepares each directory of a cluster that is restored from volume snapshots.
- `metadata_log` reads the cluster's metadata from a directory.
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.broker.recover.audit import LOG_NAME, keep_report
    from partitions.broker.recover.comparing import ReplicaComparison, compare
    from partitions.broker.recover.copies import ExaminedDirectory, LocalReplica, examine, opened
    from partitions.broker.recover.following import Following, follow, plan_follow
    from partitions.broker.recover.forcing import Forced, force, plan, plan_salvages
    from partitions.broker.recover.object_store import Bucket
    from partitions.broker.recover.report import RecoveryReport, decode_report, encode_report
    from partitions.broker.recover.salvage import Salvage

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

if not TYPE_CHECKING:
    __getattr__ = from_modules(
        __name__,
        "audit comparing copies following forcing object_store report salvage",
        frozenset(__all__),
    )
