"""Recovers Raft groups that have lost their majority, by making a stopped broker's replica the only
voter of each group that an operator names."""

from collections.abc import Iterable, Sequence
from random import Random
from typing import NamedTuple

from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.store.snapshots import RECOVERED
from partitions.broker.recover import audit
from partitions.broker.recover.copies import LocalReplica, Opened, opened
from partitions.broker.recover.object_store import NO_BUCKET, Bucket
from partitions.broker.recover.salvage import Rebuild, Salvage, assess, remains_of, set_aside
from partitions.broker.recover.store import NO_COPY, recovered_state, replace_log
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY, Creation
from raftlog.addresses import split
from raftlog.core.membership import members_of, voters_of
from raftlog.disk.forced_recovery import (
    TERM_JUMP,
    forced_term,
    lowest_term,
    stage_sole_voter,
)
from raftlog.disk.fs import replace_file
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.peer_addresses import write_addresses
from raftlog.disk.peer_rounds import forget_rounds
from raftlog.disk.properties import (
    ABANDONED_MAX,
    FILE_NAME,
    Properties,
    Voter,
    encode_properties,
    next_recovery,
    read_properties,
)
from raftlog.engine.network.known_timelines import forget_timelines
from raftlog.engine.returning import HALF_RECOVERED
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem
from raftlog.storage import Checkpoint
from raftlog.types import METADATA_GROUP, HardState, ReplicaId
from raftlog.volumes import usable_bytes


class Forced(NamedTuple):
    """The plan to make this directory's replicas the only voters of their Raft groups."""

    properties: Properties
    """As they will be after the recovery."""
    copies: tuple[LocalReplica, ...]
    """The replicas to force, as they are before the recovery."""
    terms: tuple[int, ...]
    """For each replica in `copies`, this is the Raft term of the configuration entry that makes
    that replica the only voter."""
    salvages: tuple[Salvage, ...] = ()
    """The plans for rebuilding those that are damaged."""


def plan_salvages(
    fs: FileSystem, copies: Sequence[LocalReplica], bucket: Bucket, part_bytes: int
) -> list[Salvage]:
    """Find what can be saved of the damaged partitions among `copies`, without changing the disk.

    Raises Misconfigured if one must not be salvaged, or if the disk has no space for the new logs.
    """
    damaged = [copy for copy in copies if copy.offline and copy.topic is not None]
    if not damaged:
        return []
    overlay, salvages = OverlayFileSystem(fs), []
    found = opened(overlay, read_properties(fs), part_bytes, (), Random(0))
    try:
        _mark(found, damaged)
        for copy in damaged:
            known = found.known[copy.group]
            try:
                remains = remains_of(overlay, found.wal, copy, known)
                salvages.append(assess(remains, copy, known, bucket))
            except Misconfigured as error:
                raise Misconfigured(f"{copy.name}: {error}") from error
    finally:
        found.close(clean=False)
    needed = sum(each.size_bytes for each in salvages)
    if needed > (free := usable_bytes(fs, PARTITIONS_DIRECTORY)):
        raise Misconfigured(
            f"the new logs need {needed} bytes beside the damaged ones, and the disk has "
            f"{free} free: make space, or recover fewer partitions at once"
        )
    return salvages


def _mark(found: Opened, damaged: Iterable[LocalReplica]) -> None:
    for copy in damaged:
        found.wal.stage_offline(copy.group, HALF_RECOVERED, replace=True)
    found.write()


def plan(
    properties: Properties,
    copies: Sequence[LocalReplica],
    survivors: Iterable[ReplicaId],
    *,
    accept_worse: bool,
    digits: bytes,
    address: str = "",
    salvages: Sequence[Salvage] = (),
) -> Forced:
    """Plan to make each replica in `copies` the only voter of its Raft group. Raises Misconfigured
    if that is impossible or not allowed for one of them.

    The other members are shut out for good, except `survivors`, whose brokers will rejoin. `digits`
    are 8 random bytes for the recovery id. `address` is that of this broker's peer listener, if the
    directory has recorded it. `salvages` are the plans for rebuilding damaged replicas, from
    `plan_salvages`.
    """
    me, salvaged = properties.replica, {each.copy.group: each.copy for each in salvages}
    copies = [salvaged.get(copy.group, copy) for copy in copies]
    for copy in copies:
        if copy.group not in salvaged:
            _check_intact(copy, properties)
        _check(copy, me, accept_worse=accept_worse)
    terms = tuple([_term(copy, properties) for copy in copies])
    if any(copy.is_store and copy.group != STORE_GROUP for copy in copies):
        voter = _own_voter(properties, address)
        new_store = properties._replace(cluster_id=RECOVERED + digits.hex(), voters=(voter,))
        # Its snapshot gets the store's highest level.
        new_store = new_store._replace(upgraded=max(properties.upgraded, 1))
        return Forced(new_store, tuple(copies), terms)
    lost = {member for copy in copies for member in _at_stake(copy)} - {me, *survivors}
    abandoned = tuple(sorted({*properties.abandoned, *lost}))
    if len(abandoned) > ABANDONED_MAX:
        raise Misconfigured(
            f"{len(abandoned)} replicas would be abandoned, the limit is {ABANDONED_MAX}; "
            "recover fewer groups, or add the reports of the survivors with --compare"
        )
    after = properties._replace(abandoned=abandoned)
    if any(copy.group == METADATA_GROUP for copy in copies):
        recovery = next_recovery(properties.recovery, digits)
        after = after._replace(voters=(_own_voter(properties, address),), recovery=recovery)
    return Forced(after, tuple(copies), terms, tuple(salvages))


def _term(copy: LocalReplica, before: Properties) -> int:
    """Return the Raft term of the entry that makes a replica the only voter. For the metadata log,
    it is high enough even if an earlier attempt was interrupted after it had raised the directory's
    recovery number, but before it raised the term."""
    lowest = lowest_term(before.recovery) if copy.group == METADATA_GROUP else 0
    return forced_term(max(copy.hard_state.term, lowest), copy.last.term)


def _at_stake(copy: LocalReplica) -> tuple[ReplicaId, ...]:
    """Return the Raft group's members whose logs may contradict `copy` once that is made the only
    voter. Learners of the key-value store are left out, since they receive its new state."""
    return (voters_of if copy.is_store else members_of)(copy.configuration)


def _check_intact(copy: LocalReplica, properties: Properties) -> None:
    if copy.offline:
        raise Misconfigured(
            f"{copy.name}: this replica is offline and must not lead: {copy.offline}"
        )
    if copy.can_start_alone(properties):
        raise Misconfigured(
            f"{copy.name}: this replica is the only voter already; just start the broker"
        )


def _check(copy: LocalReplica, me: ReplicaId, *, accept_worse: bool) -> None:
    if copy.group == METADATA_GROUP and not copy.last.index:
        raise Misconfigured(f"{copy.name}: this replica is empty, there is nothing to recover")
    if not copy.votes(me) and not accept_worse:
        raise Misconfigured(
            f"{copy.name}: this replica is not a voter: commits did not wait for it, and it may "
            "lack many records. Use a voter's replica; if there is none, add --accept-worse-copy"
        )


def _own_voter(properties: Properties, address: str) -> Voter:
    """Return this broker's id and peer address, as the only voter of a quorum after a forced
    recovery. `address` is preferred to the one in `properties`, because the broker may have moved
    since it was formatted."""
    if address:
        return Voter(*properties.replica, *split(address))
    for voter in properties.voters:
        if (voter.node_id, voter.directory_id) == properties.replica:
            return voter
    raise Misconfigured("metadata: this broker's peer address is unknown: it has never run")


def force(
    fs: FileSystem,
    wanted: Forced,
    wall_ms: int,
    *,
    part_bytes: int,
    random: Random,
    bucket: Bucket = NO_BUCKET,
    bump_revision: int | None = None,
) -> None:
    """Durably carry out the forced recovery `wanted`, which makes this broker's replicas the only
    voters of their Raft groups. The caller must hold the data directory's lock.

    The steps are ordered so that the command can be repeated after a crash:

    1. Check, first without writing to the disk, that the directory has not changed since the
       recovery was planned.
    2. Checkpoint the logs of the metadata and the key-value store (see `_save_initial_voters`).
    3. Write the new `meta.properties`. From now on the broker refuses the former members that the
       recovery excludes, so their logs cannot meet a recovered log.
    4. Rebuild the damaged partitions, which stay offline meanwhile, and replace the key-value
       store's log.
    5. Make the replicas the only voters, in one synced group commit of the write-ahead log.

    Raises Misconfigured if the directory has changed, and CorruptLog, DiskFailed or OSError.
    """
    before = read_properties(fs)
    salvaged = {each.copy.group for each in wanted.salvages}
    groups = [copy.group for copy in wanted.copies if copy.group not in salvaged]
    overlay = OverlayFileSystem(fs)
    trial = opened(overlay, before, part_bytes, groups, Random(0))
    states = _look(trial, wanted, wall_ms, bump_revision)
    found = opened(fs, before, part_bytes, groups, random)
    try:
        _check_unchanged(found, wanted)
    except Misconfigured:
        found.close(clean=False)
        raise
    me, facts = wanted.properties.replica, _facts(wanted)
    audit.record(fs, wall_ms, "forced recovery begins", facts)
    forget_rounds(fs)  # A survivor may be stale, and its loss has been accepted.
    forget_timelines(found.wal, me)
    _save_initial_voters(fs, found)
    if before != wanted.properties:
        replace_file(fs, FILE_NAME, encode_properties(wanted.properties))
    if before.cluster_id != wanted.properties.cluster_id:
        write_addresses(fs, {me.node: wanted.properties.voters[0].address})
    forced = list(zip(wanted.copies, wanted.terms, strict=True))
    try:
        checkpoints = _rebuild(fs, found, wanted, bucket)
    except Misconfigured:
        found.close(clean=False)
        raise
    for copy, term in forced:
        if copy.is_store:
            replace_log(fs, found, copy.group, me, term, states[copy.group])
    for copy, term in forced:
        if copy.group in checkpoints:
            found.wal.stage_return(copy.group, checkpoints[copy.group], HardState(term, me))
        elif not copy.is_store:
            former = HardState(term - TERM_JUMP, None)
            staged = stage_sole_voter(found.wal, copy.group, me, former, copy.last)
            assert staged == HardState(term, me), f"{copy.name}: {staged} instead of term {term}"
    found.write()
    found.close(clean=True)
    audit.record(fs, wall_ms, "forced recovery is durable", facts)


def _look(found: Opened, wanted: Forced, wall_ms: int, bump: int | None) -> dict[int, bytes]:
    """Check that the data directory has not changed since the recovery was planned, without
    writing to it. Return the snapshot with which each recovered key-value store continues, by
    Raft group."""
    try:
        _check_unchanged(found, wanted)
        stores = [copy for copy in wanted.copies if copy.is_store]
        return {
            copy.group: recovered_state(found, copy, wanted.properties, wall_ms, bump)
            for copy in stores
        }
    finally:
        found.close(clean=False)


def _rebuild(
    fs: FileSystem, found: Opened, wanted: Forced, bucket: Bucket
) -> dict[int, Checkpoint]:
    """Write the new logs of the damaged partitions, and return their checkpoints. The replicas are
    marked offline first, so that a crash cannot leave a half-written log in use."""
    _mark(found, [each.copy for each in wanted.salvages])
    terms = {copy.group: term for copy, term in zip(wanted.copies, wanted.terms, strict=True)}
    me, checkpoints = wanted.properties.replica, {}
    for salvage in wanted.salvages:
        group = salvage.copy.group
        known = found.known[group]
        path = Creation.decode(known.creation).path(group)
        found.wal.tail(group, known)  # while its references still find their files
        set_aside(fs, salvage, path)
        remains = remains_of(fs, found.wal, salvage.copy, known)
        checkpoints[group] = Rebuild(fs, path, remains, salvage, bucket).run(me, terms[group])
    return checkpoints


def _check_unchanged(found: Opened, wanted: Forced) -> None:
    damaged = {each.copy.group for each in wanted.salvages}
    for copy in wanted.copies:
        if copy.group in damaged:
            known = found.known.get(copy.group)
            is_same = known is not None and known.hard_state == copy.hard_state
        else:
            is_same = found.copies.get(copy.group, NO_COPY) == copy
        if not is_same:
            raise Misconfigured(
                f"{copy.name}: it has changed since the inspection; has the broker run in "
                "between? Start over"
            )


def _save_initial_voters(fs: FileSystem, found: Opened) -> None:
    """Sync and checkpoint the logs of the metadata and the key-value store, so that their initial
    voters are durable in their own files.

    At startup, a log without a checkpoint is created again, with the voters in `meta.properties`.
    The forced recovery changes those to this replica alone. If it then crashed before writing its
    log entry, the replica would elect itself in a term that was used before.
    """
    for group in [group for group in found.logs if found.copies[group].topic is None]:
        checkpoint = found.logs[group].checkpoint()
        found.logs[group].sync_job()()
        found.wal.stage_checkpoint(group, checkpoint)
    fs.sync_directory("")
    found.write()


def _facts(wanted: Forced) -> dict[str, object]:
    properties = wanted.properties
    return {
        "cluster_id": properties.cluster_id,
        "node_id": properties.node_id,
        "directory_id": properties.directory_id.hex(),
        "recovery": properties.recovery,
        "abandoned": [f"{node}:{directory.hex()}" for node, directory in properties.abandoned],
        "salvaged": [each.facts() for each in wanted.salvages],
        "groups": [
            {
                "group": copy.group,
                "name": copy.name,
                "last_term": copy.last.term,
                "last_index": copy.last.index,
                "end_offset": copy.last.offset,
                "forced_term": term,
                "former_voters": [str(voter.node) for voter in copy.configuration.voters],
            }
            for copy, term in zip(wanted.copies, wanted.terms, strict=True)
        ],
    }
