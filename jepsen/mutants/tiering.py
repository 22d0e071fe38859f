"""Deliberate bugs in tiered storage."""

from typing import Any

from crc32c import crc32c

from jepsen.mutants.table import Patch, mutant
from partitions.broker.assembly.object_store import ClusterObjectStore
from partitions.broker.storage.remote.objects import Packer
from partitions.broker.storage.remote.segments import parse_key
from partitions.broker.storage.remote.tier import Tier
from partitions.broker.tiering import deleted_topics, local_copies, ownership
from partitions.broker.tiering.claim import Claim
from partitions.broker.tiering.garbage import RemoteGarbage
from partitions.broker.tiering.leader import TierLeader
from partitions.broker.tiering.ownership import Ownership
from partitions.object_stores.seam import ObjectStoreError


@mutant()
def delete_before_the_commit(patch: Patch) -> None:
    """Plant a bug: a leader deletes a local segment as soon as its upload to the object store has
    ended, even in failure, instead of waiting until the Raft log has committed the upload."""
    send = TierLeader._send

    async def hasty(self: TierLeader, plan: Any, former: Any) -> Any:
        try:
            segment = await send(self, plan, former)
        except ObjectStoreError:
            self.replica.trim_local_here(plan.end)
            raise
        self.replica.trim_local_here(plan.end)
        return segment

    patch.setattr(Tier, "with_local_start", lambda self, offset: self._replace(local_start=offset))
    patch.setattr(TierLeader, "_send", hasty)


@mutant()
def upload_to_an_old_leaders_keys(patch: Patch) -> None:
    """Plant a bug: every leader names its uploads as if it led in Raft term 1. An object's key then
    no longer tells which leader wrote the object."""
    begin = Packer.__init__
    patch.setattr(
        Packer, "__init__", lambda self, fs, plan, at, *_: begin(self, fs, plan, at, 1, 1 << 40)
    )


@mutant()
def upload_the_index_of_another_segment(patch: Patch) -> None:
    """Plant a bug: an uploaded segment gets the index of the preceding segment."""
    finish, indexes = Packer.finish, {}

    def stale(self: Packer) -> Any:
        segment, own = finish(self)
        indexes[segment.prefix, segment.end] = own
        index = indexes.get((segment.prefix, segment.base), own)
        return segment._replace(index_size=len(index), index_crc=crc32c(index)), index

    patch.setattr(Packer, "finish", stale)


@mutant()
def remove_uploads_of_later_terms(patch: Patch) -> None:
    """Plant a bug: a deposed leader deletes every object of its partition that its own log does not
    list, even the segments that later leaders have uploaded to the object store."""
    has = RemoteGarbage.has

    def any_term(self: RemoteGarbage, key: str) -> bool:
        name = parse_key(key)
        return has(
            self._replace(term=name.term + 1) if name and name.term > self.term else self, key
        )

    patch.setattr(RemoteGarbage, "has", any_term)
    claim_a_folder_only_once(patch)


@mutant()
def remove_uploads_of_the_own_term(patch: Patch) -> None:
    """Plant a bug: a leader deletes as garbage a segment that it has just uploaded to the object
    store, because the Raft log has not recorded the upload yet."""
    has = RemoteGarbage.has
    patch.setattr(
        RemoteGarbage, "has", lambda self, key: has(self._replace(serial=self.serial + 1), key)
    )


@mutant()
def remove_before_the_manifest(patch: Patch) -> None:
    """Plant a bug: a leader deletes segments from the object store while the partition's manifest
    there (the list of its uploaded segments) still names them."""
    sweep = TierLeader._sweep

    async def hasty(self: TierLeader) -> bool:
        if self._garbage is not None:
            self._garbage = self._garbage._replace(
                log_start=self.replica.log_start_offset, segments=self.replica.log.tier.segments
            )
        return await sweep(self)

    patch.setattr(TierLeader, "_sweep", hasty)


@mutant()
def keep_uploads_of_former_leaders(patch: Patch) -> None:
    """Plant a bug: nobody deletes the objects that a deposed leader uploaded but never recorded in
    the log."""
    has = RemoteGarbage.has
    patch.setattr(
        RemoteGarbage,
        "has",
        lambda self, key: has(self._replace(term=0) if parse_key(key) else self, key),
    )


@mutant()
def forget_deleted_topics_at_once(patch: Patch) -> None:
    """Plant a bug: the controller cleans a deleted topic out of the object store without a grace
    period, and so misses uploads that were still in flight at the deletion."""
    patch.setattr(deleted_topics, "grace_us", lambda limits: 0)


def _answer(value: object) -> Any:
    async def answer(*_: object) -> object:
        return value

    return answer


@mutant()
def claim_any_folder(patch: Patch) -> None:
    """Plant a bug: a new leader writes to its partition's folder in the object store without first
    checking whether the folder holds records that the leader's log lacks."""
    patch.setattr(Claim, "_compare", _answer(None))


@mutant()
def know_every_segment_of_a_manifest(patch: Patch) -> None:
    """Plant a bug: a leader takes every segment listed in its partition's folder in the object
    store for its own. It then notices another cluster's uploads only if they go beyond its log end
    offset."""
    patch.setattr(Claim, "_knows", lambda self, segment: True)


@mutant()
def overlook_added_partitions(patch: Patch) -> None:
    """Plant a bug: a leader goes on using the object store although the topic's description there
    lists more partitions than the leader's cluster knows. That difference shows that the cluster's
    metadata is stale."""
    patch.setattr(Claim, "_lacks_partitions", _answer(False))


@mutant()
def claim_a_folder_only_once(patch: Patch) -> None:
    """Plant a bug: a leader checks only once that no other cluster writes to its partition's folder
    in the object store, instead of before each deletion and each update of the list of segments."""

    async def holds(self: Claim) -> bool:
        return self.is_held

    patch.setattr(Claim, "holds", holds)


@mutant()
def resume_any_stop(patch: Patch) -> None:
    """Plant a bug: an operator's request to resume uploads is accepted whichever incident it names.

    A leader stops uploading when it finds unknown segments in the object store, and resuming
    discards them. Each such incident has an id, so that the operator discards only segments that
    they have been shown.
    """
    resume = TierLeader.resume
    patch.setattr(TierLeader, "resume", lambda self, _: resume(self, self.claim.stop.id))


@mutant()
def empty_a_folder_that_is_to_be_kept(patch: Patch) -> None:
    """Plant a bug: the controller removes a deleted topic's segments from the object store,
    although a leader has left a marker there that says that they may be the last copy of some
    records."""
    patch.setattr(deleted_topics.DeletedTopic, "_is_kept", _answer(False))


@mutant()
def remove_the_source_of_a_restore(patch: Patch) -> None:
    """Plant a bug: the controller removes a deleted topic's segments from the object store while
    they are still being copied to restore that topic."""
    patch.setattr(deleted_topics, "waiting_restore", _answer(""))


@mutant()
def delete_without_seeing_the_object(patch: Patch) -> None:
    """Plant a bug: local retention deletes an uploaded segment from the broker's disk without
    checking that the object store still has its copy."""
    patch.setattr(local_copies, "fault_of", _answer(""))


@mutant()
def delete_before_the_manifest(patch: Patch) -> None:
    """Plant a bug: local retention deletes an uploaded segment from the broker's disk before the
    partition's manifest (the list of segments that is kept in the object store) names it."""
    patch.setattr(TierLeader, "safe_end", lambda self: self.replica.tiered_end_offset)


@mutant()
def never_upload_again(patch: Patch) -> None:
    """Plant a bug: when an uploaded segment is missing from the object store, the leader does not
    upload it again from its local copy."""
    patch.setattr(TierLeader, "_to_repair", lambda self: None)


@mutant()
def take_not_found_for_lost(patch: Patch) -> None:
    """Plant a bug: a broker believes every "not found" of the object store, and treats the object
    as lost.

    A correct broker first checks that it can see its cluster's marker object. If that is missing
    too, the broker is looking in the wrong place, such as an unmounted share.
    """
    patch.setattr(ClusterObjectStore, "_sure", lambda self, done: done)


@mutant()
def know_every_owners_token(patch: Patch) -> None:
    """Plant a bug: a cluster accepts any owner token (a random value in the object store that shows
    which cluster may write there) as its own. A cluster started from copies of another's disks then
    writes to the original's objects."""
    patch.setattr(ownership, "is_known", lambda *_: True)


@mutant()
def never_renew_the_owners_token(patch: Patch) -> None:
    """Plant a bug: a cluster replaces its owner token (a random value in the object store that
    shows which cluster may write there) only once after a start, not regularly. A cluster started
    from old copies of its disks then still knows the token, and passes for the owner."""
    renew = Ownership._renew

    async def once(self: Ownership, own: Any, stored: Any) -> None:
        if own == self._first:
            await renew(self, own, stored)

    patch.setattr(Ownership, "_renew", once)


@mutant()
def write_at_once_after_a_start(patch: Patch) -> None:
    """Plant a bug: a cluster writes to the object store right after its start.

    A correct cluster first waits to see whether another one renews the owner token (the object that
    shows who may write). That would mean that it runs on copies of the disks of a cluster that is
    still alive.
    """
    patch.setattr(Ownership, "_has_started", lambda self: True)


@mutant()
def wait_by_the_clones_interval(patch: Patch) -> None:
    """Plant a bug: a cluster started from copies of another's disks may wait too briefly for a sign
    that the original is alive.

    That sign is a renewal of the owner token, the object that shows who may write to the object
    store. The bug computes the wait from the copy's own setting, not from the renewal interval that
    the original has recorded.
    """
    patch.setattr(Ownership, "_start_wait_us", lambda self: 3 * self._interval_us())


@mutant()
def remove_at_once_after_a_start(patch: Patch) -> None:
    """Plant a bug: a cluster that has just started deletes from the object store as soon as it may
    write there. A correct one waits some minutes more, in case it runs on copies of the disks of a
    cluster that still needs the objects."""
    patch.setattr(ownership, "removal_wait_us", lambda limits: 0)


@mutant()
def yield_to_a_clone(patch: Patch) -> None:
    """Plant a bug: a running cluster does not take its folder in the object store back when a
    second cluster, started from copies of its disks, has registered there as the owner."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: False)


@mutant()
def undo_a_take_over(patch: Patch) -> None:
    """Plant a bug: a running cluster takes its folder in the object store back even when an
    operator has deliberately made another cluster the folder's owner."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: self._first is None)


@mutant()
def trust_an_old_look_at_the_owner(patch: Patch) -> None:
    """Plant a bug: a broker that has once seen that its cluster owns its folder in the object store
    never checks again, and so goes on writing after another cluster has become the owner."""
    patch.setattr(Ownership, "_is_fresh", lambda self: True)


@mutant()
def own_the_objects_after_a_recovery(patch: Patch) -> None:
    """Plant a bug: a cluster goes on changing the object store after a forced recovery (an
    operator's restart from a minority of replicas, which may lose committed data). A correct
    cluster waits until an operator makes it the owner of the objects again."""
    patch.setattr(Ownership, "_was_recovered", lambda self: False)


@mutant()
def adopt_the_objects_after_a_restore(patch: Patch) -> None:
    """Plant a bug: a restored cluster that has never had an owner token writes the first one by
    itself. A clone on which an upgrade is rehearsed then stops the original's uploads."""
    right = Ownership._was_recovered

    def only_with_a_token(self: Ownership) -> bool:
        return self._cluster.image().owner_token is not None and right(self)

    patch.setattr(Ownership, "_was_recovered", only_with_a_token)


@mutant()
def look_for_clones_only_in_sweeps(patch: Patch) -> None:
    """Plant a bug: an idle leader does not check periodically whether a second cluster, started
    from copies of this one's disks, uses its folder in the object store. It notices only after that
    cluster has begun to delete objects.

    This matters at old feature levels, where the object store has no token that names the owning
    cluster.
    """
    patch.setattr(TierLeader, "_is_check_due", lambda self: False)


@mutant()
def discard_at_once_without_tokens(patch: Patch) -> None:
    """Plant a bug: when an operator tells a leader to discard the objects that its log does not
    know, the leader deletes them at once.

    At old feature levels, the object store has no token that names the owning cluster. A correct
    leader then waits: its cluster may run on copies of another's disks, and the original needs time
    to reclaim the objects.
    """
    patch.setattr(Claim, "is_discard_due", lambda self: True)
