"""Prepares another surviving broker to join the one on which a recovery was forced."""

from random import Random
from typing import NamedTuple

from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from partitions.broker.recover import audit
from partitions.broker.recover.copies import WAL_DIRECTORY, ExaminedDirectory, LocalReplica, opened
from partitions.broker.recover.report import RecoveryReport
from raftlog.disk.peer_rounds import forget_rounds
from raftlog.disk.properties import Properties, replace_properties
from raftlog.engine.network.known_timelines import forget_timelines
from raftlog.engine.returning import retired_by
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import METADATA_GROUP


class Following(NamedTuple):
    """The planned changes that let a survivor rejoin after a forced recovery on another broker."""

    properties: Properties
    """As they will be after the change."""
    retired: tuple[LocalReplica, ...]
    """Replicas to give up, because their groups were forced elsewhere and continue without them.
    Those of partitions go offline, and that of the metadata log is removed."""


def plan_follow(here: ExaminedDirectory, report: RecoveryReport) -> Following:
    """Plan the changes that let this surviving broker rejoin the cluster after a forced recovery on
    another broker, which `report` describes. Raises Misconfigured if it cannot rejoin."""
    mine, theirs = here.properties, report.properties
    if mine.cluster_id != theirs.cluster_id:
        raise Misconfigured(f"the report belongs to cluster {theirs.cluster_id!r}, not to this one")
    if mine.replica == theirs.replica:
        raise Misconfigured(
            "the report is this directory's own: --follow needs the report of the broker on "
            "which the recovery was forced"
        )
    if not report.forced:
        raise Misconfigured("the report has no forced recovery: there is nothing to follow")
    if mine.replica in theirs.abandoned:
        raise Misconfigured(
            f"node {theirs.node_id} has abandoned this directory, and refuses it from now on: "
            "format a new one for this broker. (A directory is only kept if its report was given "
            "to the forced recovery with --compare.)"
        )
    abandoned = tuple(sorted({*mine.abandoned, *theirs.abandoned}))
    after = mine._replace(abandoned=abandoned)
    if METADATA_GROUP in report.forced:
        after = after._replace(voters=theirs.voters, recovery=theirs.recovery)
    elif mine.recovery != theirs.recovery:
        raise Misconfigured(
            "the report belongs to another side of a forced recovery of the metadata: its "
            "recovery id differs from this directory's"
        )
    retired = [copy for copy in here.copies if copy.group in report.forced and not copy.is_store]
    return Following(after, tuple(retired))


def follow(
    fs: FileSystem,
    wanted: Following,
    leader: RecoveryReport,
    wall_ms: int,
    *,
    part_bytes: int,
    random: Random,
) -> None:
    """Durably make this directory follow another broker's forced recovery. The caller must hold the
    directory's lock.

    The replica of the metadata is removed; that of the key-value store gets the forced one's
    snapshot later. Replicas of partitions go offline and keep their files, which may have records
    that exist nowhere else. Raises CorruptLog, DiskFailed and OSError.
    """
    facts = {
        "follows_node": leader.properties.node_id,
        "follows_directory": leader.properties.directory_id.hex(),
        "recovery": wanted.properties.recovery,
        "retired": [copy.name for copy in wanted.retired],
    }
    audit.record(fs, wall_ms, "following a forced recovery begins", facts)
    forget_rounds(fs)  # A survivor may be stale, and its loss has been accepted.
    replace_properties(fs, wanted.properties)
    # An interrupted run may have dropped the group, not yet durably, and left its files.
    metadata = STATE_DIRECTORIES[METADATA_GROUP]
    removes_metadata = METADATA_GROUP in leader.forced and fs.exists(metadata)
    if fs.exists(WAL_DIRECTORY):
        _retire(fs, wanted, leader, part_bytes, random)
    # The files go last, when the write-ahead log has durably dropped their group.
    if removes_metadata:
        fs.rmtree(metadata)
    fs.sync_directory("")
    audit.record(fs, wall_ms, "following a forced recovery is durable", facts)


def _retire(
    fs: FileSystem, wanted: Following, leader: RecoveryReport, part_bytes: int, random: Random
) -> None:
    found = opened(fs, wanted.properties, part_bytes, (), random)
    forget_timelines(found.wal, wanted.properties.replica)
    for copy in wanted.retired:
        if copy.group in STATE_DIRECTORIES:
            found.wal.stage_drop(copy.group)
        else:
            reason = retired_by(f"node {leader.properties.node_id}")
            found.wal.stage_offline(copy.group, reason, replace=True)
    found.write()
    found.close(clean=True)
