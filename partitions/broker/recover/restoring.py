"""Prepares a directory of a cluster that is restored, as a whole, from snapshots of its volumes.

The snapshots are of different moments. So a broker may have forgotten votes and entries that
another one remembers, and a term of a group may be in use already on a broker that starts later.
Each broker gets the same treatment, and needs nothing from the others:

- **A new recovery id,** which is derived from a name that the operator gives to all of them. They
  then accept each other although they have forgotten things, and refuse the brokers of the cluster
  from which the snapshots were taken.
- **A jump of the term of every group,** so that no new entry has the index and term of an old one.

No log and no list of voters changes. The first majority of each group elects a leader as usual. A
replica that starts later, and has more, loses that as any follower would; if it had seen it
committed, it is replaced (`raftlog.core.divergence`).
"""

from hashlib import sha256
from random import Random
from typing import NamedTuple

from partitions.broker.recover import audit
from partitions.broker.recover.copies import ExaminedDirectory, LocalReplica, opened
from raftlog.disk.forced_recovery import (
    forced_term,
    lowest_term,
    precedes_recovery,
    recovery_number,
)
from raftlog.disk.peer_rounds import forget_rounds
from raftlog.disk.properties import Properties, replace_properties
from raftlog.disk.stale_directory import remove_marker
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP, HardState

NAME_CHARACTERS_MAX = 200


class Restoring(NamedTuple):
    """The plan for preparing one data directory that was restored from a volume snapshot."""

    name: str
    properties: Properties
    """As they will be after the change, with the new recovery id."""
    copies: tuple[LocalReplica, ...]
    is_done: bool
    """Whether the directory is already prepared for the restore of this name."""


def plan_restore(here: ExaminedDirectory, name: str) -> Restoring:
    """Plan how to prepare a data directory that was restored from a volume snapshot. `name` must be
    equal on all brokers. Raises Misconfigured if it is not possible."""
    before = here.properties
    metadata = next((copy for copy in here.copies if copy.group == METADATA_GROUP), None)
    if metadata is None:
        raise Misconfigured(
            "no broker has run on this directory, so it is not a snapshot of a broker's volume. Is "
            "the volume mounted?"
        )
    for copy in here.copies:
        forced_term(copy.hard_state.term, 0)  # It refuses a group that has too few terms left.
    digits = sha256(f"{before.cluster_id}/{name}".encode(errors="replace")).hexdigest()[:16]
    is_complete = not precedes_recovery(metadata.hard_state, before.recovery)
    if before.recovery.endswith(digits) and is_complete:
        return Restoring(name, before, here.copies, is_done=True)
    # A recovery under which the metadata has had no leader was interrupted, or had a mistyped name.
    # It gives up its number, or this broker would be one number ahead of the others for good.
    is_unused = not metadata.offline and metadata.last.term < lowest_term(before.recovery)
    number = recovery_number(before.recovery) + (0 if is_unused else 1)
    after = before._replace(recovery=f"{number}.{digits}")
    return Restoring(name, after, here.copies, is_done=False)


def restore(
    fs: FileSystem, wanted: Restoring, wall_ms: int, *, part_bytes: int, random: Random
) -> None:
    """Durably prepare a data directory that was restored from a volume snapshot: give it a new
    recovery id, and raise all Raft terms. The caller must hold the directory's lock.

    `meta.properties` is written first, and the metadata log's term last. After a crash in between,
    the broker refuses to start (`precedes_recovery`), and repeating the command makes the same
    plan. Raises CorruptLog, DiskFailed and OSError.
    """
    properties = wanted.properties
    if wanted.is_done:
        # The last run may have been killed before its sync; opening the log makes up for that.
        opened(fs, properties, part_bytes, (), random).close(clean=False)
        return
    facts = {"name": wanted.name, "recovery": properties.recovery, "groups": len(wanted.copies)}
    audit.record(fs, wall_ms, "restore from snapshots begins", facts)
    replace_properties(fs, properties)
    forget_rounds(fs)
    remove_marker(fs)
    found = opened(fs, properties, part_bytes, (), random)
    for group in sorted(found.known, key=lambda each: each == METADATA_GROUP):
        term = forced_term(found.known[group].hard_state.term, 0)
        found.wal.stage_hard_state(
            group, HardState(max(term, lowest_term(properties.recovery)), None)
        )
    found.write()
    found.close(clean=True)
    audit.record(fs, wall_ms, "restore from snapshots is durable", facts)
