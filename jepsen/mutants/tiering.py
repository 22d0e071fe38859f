"""Deliberate bugs in tiered storage."""

from __future__ import annotations

from typing import Any

from crc32c import crc32c

from jepsen.mutants.table import Patch, mutant
from partitions.broker.object_store import ClusterObjectStore
from partitions.object_stores.seam import ObjectStoreError
from partitions.storage.remote.objects import Packer
from partitions.storage.remote.segments import parse_key
from partitions.storage.remote.tier import Tier
from partitions.tiering import deleted_topics, local_copies, ownership
from partitions.tiering.claim import Claim
from partitions.tiering.garbage import RemoteGarbage
from partitions.tiering.leader import TierLeader
from partitions.tiering.ownership import Ownership


@mutant()
def delete_before_the_commit(patch: Patch) -> None:
    """A leader deletes a local segment once its upload has succeeded or failed, before any
    commit."""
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
    """All leaders upload under the first term's keys, so none can tell whose an object is."""
    begin = Packer.__init__
    patch.setattr(
        Packer, "__init__", lambda self, fs, plan, at, *_: begin(self, fs, plan, at, 1, 1 << 40)
    )


@mutant()
def upload_the_index_of_another_segment(patch: Patch) -> None:
    """An uploaded segment gets the index of the preceding segment."""
    finish, indexes = Packer.finish, {}

    def stale(self: Packer) -> Any:
        segment, own = finish(self)
        indexes[segment.prefix, segment.end] = own
        index = indexes.get((segment.prefix, segment.base), own)
        return segment._replace(index_size=len(index), index_crc=crc32c(index)), index

    patch.setattr(Packer, "finish", stale)


@mutant()
def remove_uploads_of_later_terms(patch: Patch) -> None:
    """A deposed leader deletes all objects that its log does not list, even those of later
    leaders."""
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
    """A leader deletes an object of its own term that its log does not list yet, but may list
    soon."""
    has = RemoteGarbage.has
    patch.setattr(
        RemoteGarbage, "has", lambda self, key: has(self._replace(serial=self.serial + 1), key)
    )


@mutant()
def remove_before_the_manifest(patch: Patch) -> None:
    """A leader removes objects that the stored manifest still names."""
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
    """Nobody deletes the objects that a deposed leader uploaded but never recorded in the log."""
    has = RemoteGarbage.has
    patch.setattr(
        RemoteGarbage,
        "has",
        lambda self, key: has(self._replace(term=0) if parse_key(key) else self, key),
    )


@mutant()
def forget_deleted_topics_at_once(patch: Patch) -> None:
    """The controller does not wait for uploads that arrive after the deletion of their topic."""
    patch.setattr(deleted_topics, "grace_us", lambda limits: 0)


def _answer(value: object) -> Any:
    async def answer(*_: object) -> object:
        return value

    return answer


@mutant()
def claim_any_folder(patch: Patch) -> None:
    """A leader writes to its partition's folder in the object store without comparing it with its
    log."""
    patch.setattr(Claim, "_compare", _answer(None))


@mutant()
def know_every_segment_of_a_manifest(patch: Patch) -> None:
    """A leader only notices foreign objects in its folder if they lie beyond the end of its log."""
    patch.setattr(Claim, "_knows", lambda self, segment: True)


@mutant()
def overlook_added_partitions(patch: Patch) -> None:
    """A leader accepts a stored manifest that has more partitions than its cluster knows."""
    patch.setattr(Claim, "_lacks_partitions", _answer(False))


@mutant()
def claim_a_folder_only_once(patch: Patch) -> None:
    """After its first check, a leader does not notice another writer in its object store folder."""

    async def holds(self: Claim) -> bool:
        return self.is_held

    patch.setattr(Claim, "holds", holds)


@mutant()
def resume_any_stop(patch: Patch) -> None:
    """Resuming stopped uploads ignores the stop's id, and gives up objects the operator never
    saw."""
    resume = TierLeader.resume
    patch.setattr(TierLeader, "resume", lambda self, _: resume(self, self.claim.stop.id))


@mutant()
def empty_a_folder_that_is_to_be_kept(patch: Patch) -> None:
    """The controller deletes a deleted topic's objects, although a leader has marked them to be
    kept."""
    patch.setattr(deleted_topics.DeletedTopic, "_is_kept", _answer(False))


@mutant()
def remove_the_source_of_a_restore(patch: Patch) -> None:
    """The controller removes a deleted topic's objects while a restore copies them."""
    patch.setattr(deleted_topics, "waiting_restore", _answer(""))


@mutant()
def delete_without_seeing_the_object(patch: Patch) -> None:
    """Local retention deletes a segment without checking that its object is still in the object
    store."""
    patch.setattr(local_copies, "fault_of", _answer(""))


@mutant()
def delete_before_the_manifest(patch: Patch) -> None:
    """Local retention removes segments that no stored manifest names."""
    patch.setattr(TierLeader, "safe_end", lambda self: self.replica.tiered_end_offset)


@mutant()
def never_upload_again(patch: Patch) -> None:
    """A leader does not replace a missing object from its local copy."""
    patch.setattr(TierLeader, "_to_repair", lambda self: None)


@mutant()
def take_not_found_for_lost(patch: Patch) -> None:
    """A missing object counts as lost, although the cluster's marker object is missing as well."""
    patch.setattr(ClusterObjectStore, "_sure", lambda self, done: done)


@mutant()
def know_every_owners_token(patch: Patch) -> None:
    """A cluster accepts any owner token in the object store as its own, so a clone goes
    unnoticed."""
    patch.setattr(ownership, "is_known", lambda *_: True)


@mutant()
def never_renew_the_owners_token(patch: Patch) -> None:
    """A cluster renews its owner token only once after a start, so its clones keep knowing the
    token."""
    renew = Ownership._renew

    async def once(self: Ownership, own: Any, stored: Any) -> None:
        if own == self._first:
            await renew(self, own, stored)

    patch.setattr(Ownership, "_renew", once)


@mutant()
def write_at_once_after_a_start(patch: Patch) -> None:
    """A started cluster writes objects without waiting to see if an original renews the owner
    token."""
    patch.setattr(Ownership, "_has_started", lambda self: True)


@mutant()
def wait_by_the_clones_interval(patch: Patch) -> None:
    """A clone waits for the original by its own renewal interval, not by the one in the owner
    token."""
    patch.setattr(Ownership, "_start_wait_us", lambda self: 3 * self._interval_us())


@mutant()
def remove_at_once_after_a_start(patch: Patch) -> None:
    """A started cluster deletes objects as soon as it may write, without the additional wait."""
    patch.setattr(ownership, "removal_wait_us", lambda limits: 0)


@mutant()
def yield_to_a_clone(patch: Patch) -> None:
    """A running cluster gives up its object store folder to a clone that stored an owner token
    first."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: False)


@mutant()
def undo_a_take_over(patch: Patch) -> None:
    """A running cluster takes its object store folder back even after an operator's take-over."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: self._first is None)


@mutant()
def trust_an_old_look_at_the_owner(patch: Patch) -> None:
    """A broker that was once allowed to write objects never checks the owner token again."""
    patch.setattr(Ownership, "_is_fresh", lambda self: True)


@mutant()
def own_the_objects_after_a_recovery(patch: Patch) -> None:
    """After a forced recovery, a cluster still owns its objects as long as it knows the owner
    token."""
    patch.setattr(Ownership, "_was_recovered", lambda self: False)


@mutant()
def look_for_clones_only_in_sweeps(patch: Patch) -> None:
    """Without owner tokens, an idle leader only notices a clone after that has begun to delete
    objects."""
    patch.setattr(TierLeader, "_is_check_due", lambda self: False)


@mutant()
def discard_at_once_without_tokens(patch: Patch) -> None:
    """Without owner tokens, a leader deletes given-up objects before an original can reclaim
    them."""
    patch.setattr(Claim, "is_discard_due", lambda self: True)
