"""Mutants: tiered storage."""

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
    """A leader removes its copy of a segment when the upload has ended, in any way."""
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
    """All leaders upload to the keys of the first one, so none can tell whose an object is."""
    begin = Packer.__init__
    patch.setattr(
        Packer, "__init__", lambda self, fs, plan, at, *_: begin(self, fs, plan, at, 1, 1 << 40)
    )


@mutant()
def upload_the_index_of_another_segment(patch: Patch) -> None:
    """A segment gets the index of the one that was uploaded before it."""
    finish, indexes = Packer.finish, {}

    def stale(self: Packer) -> Any:
        segment, own = finish(self)
        indexes[segment.prefix, segment.end] = own
        index = indexes.get((segment.prefix, segment.base), own)
        return segment._replace(index_size=len(index), index_crc=crc32c(index)), index

    patch.setattr(Packer, "finish", stale)


@mutant()
def remove_uploads_of_later_terms(patch: Patch) -> None:
    """A leader removes all objects that its log does not name, also when it is deposed."""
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
    """A leader removes the unnamed objects of its own term, which it may still name."""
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
    """Nobody removes what a deposed leader has uploaded and never named."""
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
    """A leader does not compare its partition's folder with its log."""
    patch.setattr(Claim, "_compare", _answer(None))


@mutant()
def know_every_segment_of_a_manifest(patch: Patch) -> None:
    """A leader only looks for objects beyond the end of its log."""
    patch.setattr(Claim, "_knows", lambda self, segment: True)


@mutant()
def overlook_added_partitions(patch: Patch) -> None:
    """A leader does not mind a manifest with more partitions than its cluster knows."""
    patch.setattr(Claim, "_lacks_partitions", _answer(False))


@mutant()
def claim_a_folder_only_once(patch: Patch) -> None:
    """After its first look, a leader does not notice another writer of its folder."""

    async def holds(self: Claim) -> bool:
        return self.is_held

    patch.setattr(Claim, "holds", holds)


@mutant()
def resume_any_stop(patch: Patch) -> None:
    """An operator's word gives up other objects than those that were shown."""
    resume = TierLeader.resume
    patch.setattr(TierLeader, "resume", lambda self, _: resume(self, self.claim.stop.id))


@mutant()
def empty_a_folder_that_is_to_be_kept(patch: Patch) -> None:
    """The controller removes a deleted topic's objects in spite of a stopped leader's marker."""
    patch.setattr(deleted_topics.DeletedTopic, "_is_kept", _answer(False))


@mutant()
def remove_the_source_of_a_restore(patch: Patch) -> None:
    """The controller removes a deleted topic's objects while a restore copies them."""
    patch.setattr(deleted_topics, "waiting_restore", _answer(""))


@mutant()
def delete_without_seeing_the_object(patch: Patch) -> None:
    """Local retention believes that an object which the log names is still there."""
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
    """An object counts as lost, although the cluster's marker is missing too."""
    patch.setattr(ClusterObjectStore, "_sure", lambda self, done: done)


@mutant()
def know_every_owners_token(patch: Patch) -> None:
    """A cluster takes any token in the object store for its own."""
    patch.setattr(ownership, "is_known", lambda *_: True)


@mutant()
def never_renew_the_owners_token(patch: Patch) -> None:
    """A cluster renews its token only once after a start, so its copies know it for long."""
    renew = Ownership._renew

    async def once(self: Ownership, own: Any, stored: Any) -> None:
        if own == self._first:
            await renew(self, own, stored)

    patch.setattr(Ownership, "_renew", once)


@mutant()
def write_at_once_after_a_start(patch: Patch) -> None:
    """A cluster that knows the token does not wait whether an original renews it."""
    patch.setattr(Ownership, "_has_started", lambda self: True)


@mutant()
def wait_by_the_clones_interval(patch: Patch) -> None:
    """A cluster waits for an original by its own interval, and not by the token's."""
    patch.setattr(Ownership, "_start_wait_us", lambda self: 3 * self._interval_us())


@mutant()
def remove_at_once_after_a_start(patch: Patch) -> None:
    """A cluster removes objects as soon as it may write."""
    patch.setattr(ownership, "removal_wait_us", lambda limits: 0)


@mutant()
def yield_to_a_clone(patch: Patch) -> None:
    """An original that runs leaves its folder to a clone that has stored a token first."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: False)


@mutant()
def undo_a_take_over(patch: Patch) -> None:
    """An original that runs takes its folder back also after an operator's take-over."""
    patch.setattr(Ownership, "_was_displaced_by", lambda self, other: self._first is None)


@mutant()
def trust_an_old_look_at_the_owner(patch: Patch) -> None:
    """A broker that was once allowed to write does not compare the token again."""
    patch.setattr(Ownership, "_is_fresh", lambda self: True)


@mutant()
def own_the_objects_after_a_recovery(patch: Patch) -> None:
    """A cluster with a new recovery id stays the owner if it knows the token."""
    patch.setattr(Ownership, "_was_recovered", lambda self: False)


@mutant()
def look_for_clones_only_in_sweeps(patch: Patch) -> None:
    """Without tokens, an idle leader notices a clone later than that begins to remove."""
    patch.setattr(TierLeader, "_is_check_due", lambda self: False)


@mutant()
def discard_at_once_without_tokens(patch: Patch) -> None:
    """Without tokens, a leader discards before an original can take its folder back."""
    patch.setattr(Claim, "is_discard_due", lambda self: True)
