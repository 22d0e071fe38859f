"""Runs the jobs of a tiered partition's leader in one term: it uploads segments, stores manifests
that list them, and deletes objects that are no longer needed.

The jobs run side by side. So an object store that refuses or limits one kind of request does not
stop the others. The leadership may end at any `await`.

A segment passes through these steps. Each begins only when the one before is durable, so the
records always have a copy that the log can find:

1. Its data and index are uploaded (`_send`). If the leader fails now, they are garbage.
2. An `Uploaded` entry is committed, which *names* the objects: it adds them to the log's list of
   remote segments (`_name`).
3. A manifest that lists the segment is stored (`_describe`).
4. Local retention may delete the local copies (`safe_end`, `local_copies`).
5. A committed entry moves the log start past the segment, and a manifest without it is stored.
6. Its objects are deleted (`_sweep`).
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, NamedTuple

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.folders import keep_key
from partitions.broker.storage.remote.manifest import Head, ManifestWriter, TopicFacts, head_key
from partitions.broker.storage.remote.objects import Packer, SegmentUpload
from partitions.broker.storage.remote.segments import RemoteList, RemoteSegment
from partitions.broker.tiering.claim import Claim, new_serial
from partitions.broker.tiering.garbage import RemoteGarbage
from partitions.broker.tiering.job_context import JobContext, OnDone
from partitions.broker.tiering.ownership import removal_wait_us
from partitions.broker.tiering.restore import TieredRestore
from partitions.broker.tiering.scheduler import Job
from partitions.broker.tiering.scrub import RemoteScrub
from partitions.broker.tiering.turns import Turns
from partitions.object_stores.seam import (
    BytesContent,
    ContentFailed,
    Done,
    ObjectStoreError,
    ObjectUpload,
    page_of,
)
from partitions.protocol.errors import KafkaError
from raftlog.backoff import Backoff, pause_after
from raftlog.errors import CorruptLog, ReadFailed
from raftlog.logs import get_logger
from raftlog.tasks import Call, unblocked

log = get_logger()

SWEEP_INTERVALS_MIN: Final = 4
SWEEP_INTERVALS_MAX: Final = 128
"""A leader lists its partition's folder to find garbage (a *sweep*) when its term begins and after
a failure. It repeats that with growing pauses, of up to this many times
`remote.log.manager.task.interval.ms`, because failed uploads and those of a former leader may still
arrive."""
REPAIR_INTERVALS_MIN: Final = 2
REPAIR_INTERVALS_MAX: Final = 128
"""If a segment's object is lost or damaged again and again, the leader waits longer before each new
upload of it, up to this many times `remote.log.manager.task.interval.ms`."""
CLAIM_CHECKS: Final = 4
"""At old feature levels, clusters store no tokens that prove who owns a folder of the object store.
A leader then looks for other clusters' manifests (lists of segments) this many times within the
period after a start in which a cluster deletes nothing (`removal_wait_us`). So it notices a cluster
that was started from copies of this one's disks before that cluster begins to delete objects."""
BAD_MAX: Final = 1000
"""A leader remembers at most this many remote segments whose objects are missing or damaged. It
keeps the newest, which it may still be able to upload again from its disk."""


class _Description(NamedTuple):
    """A partition's tiered state at one moment. The leader writes it to the object store as a
    manifest, and then decides from it which objects are no longer needed."""

    facts: TopicFacts
    log_start: int
    segments: RemoteList
    serial: int
    is_off: bool


class _Repairs(NamedTuple):
    """Counts how often a remote segment was uploaded again because its objects were missing or
    damaged, and has the earliest time for the next upload."""

    times: int = 0
    not_before_us: int = 0


class TierLeader:
    """Runs tiered storage for one partition during one term of its leader: uploads segments, stores
    the manifests that list them, and deletes unneeded objects."""

    def __init__(
        self, replica: PartitionReplica, prefix: str, facts: TopicFacts, context: JobContext
    ) -> None:
        """Prepare the tiered storage jobs of one partition's leader, whose objects are in the
        folder `prefix`. `replica` must have committed an entry of its own term."""
        self.name = f"{replica.topic}-{replica.partition}"
        self.replica = replica
        self.term = replica.leader_epoch
        self.facts = facts
        self.bad: dict[RemoteSegment, str] = {}
        """What is wrong with each segment that has a missing or damaged object."""
        self._prefix = prefix
        self._context = context
        self._writer = ManifestWriter(context.store, prefix, self.term)
        self.claim = Claim(replica, prefix, self._writer, context, lambda: self.leads)
        queues = context.queues
        self._manifests = Job(queues.manifests, self.name, partial(self._turn, self._manage))
        self._uploads = Job(queues.uploads, self.name, partial(self._turn, self._upload))
        self._removals = Job(queues.removals, self.name, partial(self._turn, self._remove))
        self._restores = Job(queues.restores, self.name, partial(self._turn, self._restore_some))
        self._scrub = RemoteScrub(replica, context, lambda: self.leads, self.bad, self.found_bad)
        own = self._manifests, self._uploads, self._removals, self._restores
        self.jobs = *own, *self._scrub.jobs
        self._serial = new_serial(replica, context)
        self._is_off = False
        """Whether the controller has confirmed that tiering is off, and the log names no
        segment."""
        self._turns_off = False
        self._namings = 0
        """How many `Uploaded` entries are proposed but not committed. While there are any, the
        leader does not propose to turn tiering off; while it proposes that (`_turns_off`), it names
        no uploads."""
        self._transfer: ObjectUpload | None = None
        self._restore: TieredRestore | None = None
        self._described: _Description | None = None
        self._garbage: RemoteGarbage | None = None
        self._former_heads: list[Head] = []
        self._beyond_repair: set[RemoteSegment] = set()
        self._repairs: dict[RemoteSegment, _Repairs] = {}
        self._swept_start = 0
        """The leader has deleted the remote segments below this log start offset from the object
        store."""
        self._trimmed = ""
        """When the log start has moved, the leader lists the objects below it, page by page, to
        delete them. That listing continues after this key."""
        self._sweep_us = 0
        self._sweep_intervals = Backoff(SWEEP_INTERVALS_MIN, SWEEP_INTERVALS_MAX)
        self._turns = Turns(self._key_before, context.reactor.random)
        self._unsettled_from = replica.log.tier.end
        """Every sweep covers the objects from this offset on, because late uploads arrive there.
        Older ones take turns."""
        self._checked_us = 0
        """When the leader last looked for a manifest above its own, which would mean that someone
        else writes to the folder."""

    @property
    def leads(self) -> bool:
        """Whether the replica still leads its partition, in the same Raft term in which this
        `TierLeader` was created."""
        return self.replica.is_leader and self.replica.leader_epoch == self.term

    @property
    def _copies(self) -> bool:
        config = self.replica.config
        return self.leads and config.remote_storage_enable and not config.remote_log_copy_disable

    @property
    def _may_upload(self) -> bool:
        """Whether this leader may upload segments now. It must first have stored a manifest (the
        list of the partition's remote segments) in this term, and since tiering was last turned
        off. Otherwise a later leader could find a manifest from before tiering was turned off,
        beside a log that has new remote segments."""
        described = self._described
        is_described = described is not None and described.serial == self._serial
        return self._copies and self.claim.is_held and is_described and not self._turns_off

    def look(self) -> None:
        """Schedule the partition's uploads, deletions and other tiered storage jobs that are due.
        Call this periodically, and once more when the leadership has ended, which cancels them."""
        if self._transfer is not None and not self._copies:
            self._transfer.cancel()
        if not self.leads:
            for job in self.jobs:
                job.cancel()
            return
        ownership = self._context.ownership
        if self.replica.is_restoring and self._is_wanted():
            if ownership.may_write:
                self._restores.want()  # nothing is removed meanwhile: copies are unnamed at first
            return
        named = self.replica.log.tier.segments
        for segment in [each for each in self.bad if not named.names(each.data_key)]:
            del self.bad[segment]
        self._beyond_repair &= self.bad.keys()
        self._scrub.look()
        if not ownership.refusal:
            self._want_what_is_due()

    def _want_what_is_due(self) -> None:
        if self.claim.stop is not None:
            if self._is_sweep_due():
                self._swept()
                self._manifests.want()
            elif self.claim.lacks_marker and self._context.ownership.may_write:
                self._manifests.want()
            return
        is_outdated = self._is_off == self._is_wanted() or self._description() != self._described
        if is_outdated or self._is_check_due():
            self._manifests.want()
        self._want_the_rest()

    def _is_check_due(self) -> bool:
        context = self._context
        due_us = self._checked_us + removal_wait_us(context.queues.limits()) // CLAIM_CHECKS
        return (
            not (context.ownership.has_tokens or self._is_off)
            and context.reactor.now_us() >= due_us
        )

    def _want_the_rest(self) -> None:
        if self._may_upload and (self.replica.uploads.upload_lag()[0] or self._to_repair()):
            self._uploads.want()
        if (garbage := self._garbage) is not None:
            has_moved = self._swept_start < garbage.log_start
            sweeps = self._context.ownership.may_remove and (has_moved or self._is_sweep_due())
            if self._former_heads or self.claim.discards or sweeps:
                self._removals.want()

    def resume(self, stop_id: str) -> bool:
        """Resume uploads that were stopped because the object store has objects that the log does
        not list, and have those objects deleted. Return False, and do nothing, unless `stop_id` is
        the id of the current `UploadStop`."""
        if self.claim.stop is None or self.claim.stop.id != stop_id:
            return False
        self.claim.accepted = stop_id
        self._manifests.want()
        return True

    def safe_end(self) -> int:
        """Return the offset below which local segments may be deleted, because they are safe in the
        object store: the partition's manifest there lists them, and none of their objects is known
        to be missing or damaged."""
        if self._described is None or not (
            self.claim.is_held and self._context.ownership.may_write
        ):
            return 0
        start = self.replica.local_start_offset
        return min([self._described.segments.end, *[x.base for x in self.bad if x.end > start]])

    async def _turn(self, work: Callable[[], Coroutine[Any, Any, bool]]) -> bool:
        try:
            return self.leads and not self._context.ownership.refusal and await work()
        except ObjectStoreError:
            if not self.leads or self._context.ownership.refusal:
                return False
            self._sweep_intervals.reset()
            self._sweep_us = min(self._sweep_us, self._time_after(SWEEP_INTERVALS_MIN))
            raise

    async def _commit(self, propose: Callable[[OnDone], None]) -> bool:
        """Propose an entry in this term; True if it is committed."""

        def begin(done: OnDone) -> None:
            try:
                propose(done)
            except KafkaError:
                done(False)

        return self.leads and await Call[bool](begin)

    async def _name(self, segments: list[RemoteSegment], serial: int) -> bool:
        """Commit an entry that adds uploaded segments to the log's list of remote segments, and
        return whether that succeeded.

        `serial` is the number that the leader put into object keys when these uploads began. The
        leader picks a new one when tiering is turned off; segments with the old one are then not
        added, and are deleted later.
        """
        if self._turns_off or serial != self._serial:
            return False
        self._namings += 1
        try:
            is_named = await self._commit(partial(self.replica.name_uploaded, segments))
        finally:
            self._namings -= 1
        if is_named and not self.replica.is_restoring:
            self._manifests.want()
        return is_named

    async def _restore_some(self) -> bool:
        if not (self.replica.is_restoring and self._is_wanted()):
            self._restore = None
            return False
        if self._restore is None:
            store, wall_ms = self._context.store, self._context.reactor.wall_ms
            self._restore = TieredRestore(self.replica, self._prefix, store, wall_ms)
        serial, copies = self._serial, await self._restore.copy_next()
        return bool(copies) and await self._name(copies, serial)

    # --- the claim, turning off, and the manifest

    async def _manage(self) -> bool:
        if self._is_check_due():
            await self._holds_claim()
        if not self.claim.is_held and not await self.claim.take():
            return False
        await self._follow_settings()
        if not self.replica.is_restoring:
            await self._describe()
            self._want_the_rest()
        return False

    async def _holds_claim(self) -> bool:
        was_held, began_us = self.claim.is_held, self._context.reactor.now_us()
        if not await self.claim.holds() and was_held:
            self._described = self._garbage = None
            self._manifests.want()
        self._checked_us = began_us
        return self.claim.is_held

    async def _follow_settings(self) -> None:
        """Drop the log's remote segments if tiering was turned off for the topic.

        This broker's metadata may lag, and not show that tiering is on again. So it catches up with
        the controller before anything is given up.
        """
        replica = self.replica
        if self._is_wanted():
            self._is_off = False
        elif not self._is_off and await Call[bool](self._context.catch_up):
            if self._is_wanted() or self._namings:
                return
            self._turns_off = True
            try:
                if not replica.log.tier.reach or await self._commit(replica.drop_remote):
                    self._is_off = True
                    # A removal that arrives late must not meet a new upload.
                    self._serial = max(self._serial + 1, new_serial(replica, self._context))
            finally:
                self._turns_off = False

    def _is_wanted(self) -> bool:
        return self.replica.config.remote_storage_enable

    def _description(self) -> _Description:
        log_start, segments = self.replica.log_start_offset, self.replica.log.tier.segments
        return _Description(self.facts, log_start, segments, self._serial, self._is_off)

    async def _describe(self) -> None:
        """Store a new manifest of the partition in the object store, if its contents have changed.
        Objects that it no longer lists may be deleted only after that."""
        wanted, writer = self._description(), self._writer
        if wanted == self._described:
            return
        if wanted.log_start > (self._described.log_start if self._described else 0):
            # With a full disk, a replica moves its log start without an entry.
            if not await self._commit(self.replica.commit_log_start):
                return
        if not await self._holds_claim():
            return
        former = writer.head if writer.has_written else None
        await writer.write(wanted.facts, wanted.log_start, wanted.segments)
        if not self.claim.is_held:
            return
        # Only now that the manifest is stored may objects that it lacks be deleted. The garbage is
        # decided by `wanted`, because the log may have changed during the write.
        self._described = wanted
        head = writer.head[0], writer.head[1] + wanted.is_off
        self._garbage = RemoteGarbage(
            self._prefix, self.term, wanted.log_start, wanted.segments, head, wanted.serial
        )
        if wanted.is_off:
            self._sweep_us, self._unsettled_from, self._turns.position = 0, 0, None
        if former is not None:
            self._former_heads = [*self._former_heads[-99:], former]  # a sweep finds the others

    # --- uploading

    async def _upload(self) -> bool:
        """Upload the next segment, and add it to the log's list of remote segments. Segments whose
        objects are missing or damaged are uploaded again first. Return whether more may be due."""
        if not self._may_upload:
            return False
        if (bad := self._to_repair()) is not None:
            await self._repair(bad)
            return True
        serial, plan = self._serial, await self._read(self.replica.next_upload)
        if plan is None or serial != self._serial:
            return False
        self._is_off = False
        segment = await self._counted(plan, None)
        return self._copies if segment is None else await self._name([segment], serial)

    async def _read(self, plan: Callable[[], SegmentUpload | None]) -> SegmentUpload | None:
        async def attempt() -> SegmentUpload | None:
            with self.replica.nowait():
                return plan() if self._may_upload else None

        try:
            return await unblocked(attempt)
        except KafkaError:
            return None  # the replica has gone offline
        except ReadFailed as failure:
            raise ContentFailed(f"the data to upload cannot be read: {failure}") from None

    async def _counted(
        self, plan: SegmentUpload, former: RemoteSegment | None
    ) -> RemoteSegment | None:
        """Upload a segment and update the metrics. Return None if the upload was cancelled, or
        retention has removed the file."""
        queues = self._context.queues
        queues.uploads.spend(plan.size)
        queues.counters.copy_requests += 1
        try:
            segment = await self._send(plan, former)
        except ObjectStoreError as error:
            if not self._copies or self.replica.log.files_start > plan.base:
                return None
            queues.counters.copy_errors += 1
            if isinstance(error, ContentFailed) and isinstance(error.__cause__, CorruptLog):
                self.replica.group_handle.take_offline(str(error.__cause__))
            raise
        queues.counters.copy_bytes += segment.size
        return segment

    async def _send(self, plan: SegmentUpload, former: RemoteSegment | None) -> RemoteSegment:
        """Upload a segment's batches, and then their index.

        A retry has the same keys and the same bytes, so it does not matter which attempt arrives
        last. The repair of a `former` upload reuses its keys too.
        """
        store = self._context.store
        term = self.term if former is None else former.term
        serial = self._serial if former is None else former.serial
        packer = Packer(self._context.fs, plan, self._prefix, term, serial)

        def begin(done: Done) -> None:
            self._transfer = store.put(packer.data_key, packer, done)

        try:
            await Call[None](begin)
        finally:
            self._transfer = None
        segment, index = packer.finish()
        if former is None or former.index_crc == segment.index_crc:
            await Call[None](partial(store.put, segment.index_key, BytesContent(index)))
        return segment

    def found_bad(self, segment: RemoteSegment, fault: str) -> None:
        """Record that an object of this segment is missing or damaged, and upload it again if
        possible."""
        if not self.replica.log.tier.segments.names(segment.data_key):
            return
        if segment not in self.bad:
            self._context.queues.counters.bad_segments += 1
            log.warning("an object of tiered storage is bad", partition=self.name, reason=fault)
        self.bad[segment] = fault
        if len(self.bad) > BAD_MAX:
            del self.bad[min(self.bad)]
        if self.can_repair(segment):
            self._uploads.want()

    def can_repair(self, segment: RemoteSegment) -> bool:
        """Return whether a remote segment whose objects are missing or damaged can be uploaded
        again: this broker's disk has all its records, and no earlier attempt has failed to
        reproduce it."""
        return segment.base >= self.replica.log.files_start and segment not in self._beyond_repair

    def _to_repair(self) -> RemoteSegment | None:
        named = self.replica.log.tier.segments
        now_us = self._context.reactor.now_us()
        due = [x for x in self.bad if self._repairs.get(x, _Repairs()).not_before_us <= now_us]
        return min([x for x in due if self.can_repair(x) and named.names(x.data_key)], default=None)

    async def _repair(self, bad: RemoteSegment) -> None:
        """Upload a missing or damaged remote segment again from local files. Replicas compact
        independently, so these files may differ from what was first uploaded; the segment is then
        marked as beyond repair."""
        plan = await self._read(partial(self.replica.upload_again, bad))
        sent = None if plan is None or plan.size != bad.size else await self._counted(plan, bad)
        if sent is not None and sent.index_crc == bad.index_crc:
            self.bad.pop(bad, None)
            times = self._repairs.get(bad, _Repairs()).times + 1
            pause = pause_after(times, REPAIR_INTERVALS_MIN, REPAIR_INTERVALS_MAX)
            self._repairs[bad] = _Repairs(times, self._time_after(pause))
            if len(self._repairs) > BAD_MAX:
                del self._repairs[min(self._repairs)]
            log.warning("a bad object was uploaded again", partition=self.name, key=bad.data_key)
        elif self._may_upload:
            self._beyond_repair.add(bad)

    # --- removing

    def _time_after(self, intervals: int) -> int:
        interval_us = self._context.queues.limits().interval_us
        return self._context.reactor.now_us() + intervals * interval_us

    def _is_sweep_due(self) -> bool:
        return self._context.reactor.now_us() >= self._sweep_us

    def _swept(self) -> int:
        """Schedule the next sweep, and return the pause in intervals."""
        intervals = self._sweep_intervals.next()
        self._sweep_us = self._time_after(intervals)
        return intervals

    def _key_before(self, offset: int) -> str:
        return f"{self._prefix}/{offset:020d}" if offset else ""

    async def _remove(self) -> bool:
        heads, self._former_heads = self._former_heads, []
        keys = [head_key(self._prefix, *head) for head in heads]
        await self._context.queues.remove(self._context.store, keys)
        return await self._sweep()

    async def _sweep(self) -> bool:
        """List one page of the partition's objects, delete those that are no longer needed, and
        return whether more is to be done. If the log start has moved, the oldest objects come
        first."""
        garbage = self._garbage
        if garbage is None:
            return False
        if self.claim.discards:
            if self.claim.is_discard_due():
                await self._discard()
            return False
        if not self._context.ownership.may_remove:
            return False
        if self._swept_start < garbage.log_start:
            last, more = await self._sweep_page(garbage, self._trimmed)
            self._trimmed = last if more and garbage.has(last) else ""
            if not self._trimmed and self._garbage is not None:
                self._swept_start = garbage.log_start
            return True
        return await self._sweep_on(garbage)

    async def _sweep_on(self, garbage: RemoteGarbage) -> bool:
        """Handle the next page of the periodic sweep, and return whether more pages follow."""
        turns = self._turns
        if (after := turns.position) is None:
            if not self._is_sweep_due():
                return False
            after = turns.begin(garbage.segments, self._unsettled_from)
        last, more = await self._sweep_page(garbage, after)
        if turns.position is None:
            return True  # Tiering was turned off meanwhile, so the sweep begins again.
        if turns.listed(last if more else None):
            return True
        is_current = (self._garbage or garbage).serial == garbage.serial
        if is_current and self._swept() == SWEEP_INTERVALS_MAX:
            self._unsettled_from = garbage.segments.end
        return False

    async def _sweep_page(self, garbage: RemoteGarbage, after: str) -> tuple[str, bool]:
        """List one page of the partition's objects after the key `after`, and delete those that
        `garbage` declares unneeded. Return the page's last key, and whether more pages follow."""
        store, stored = self._context.store, head_key(self._prefix, *self._writer.head)
        keys, more = await page_of(store, self._prefix, after)
        found = [*filter(garbage.has, keys)]
        # List first, then check the claim: objects of another cluster that writes here would look
        # like garbage, but its manifest ends the claim.
        if (found or not more) and await self._holds_claim() and self._garbage is not None:
            await self._context.queues.remove(store, found)
        if not (more or self._is_off or stored <= after or stored in keys):
            self._described = None  # the manifest has vanished
        return keys[-1] if keys else "", more

    async def _discard(self) -> None:
        """Delete the segments that a diverged copy of this log has uploaded to the partition's
        folder, whatever their Raft terms. An operator has approved that."""
        store, keys, more = self._context.store, [""], True
        while more:
            keys, more = await page_of(store, self._prefix, keys[-1])
            if not (await self.claim.confirm() and await self._holds_claim() and self._garbage):
                return
            found = [*filter(self._garbage.has_or_is_foreign, keys)]
            await self._context.queues.remove(store, found)
        # The marker goes last, so that it protects the folder until the discard is complete.
        await self._context.queues.remove(store, [keep_key(self._prefix)])
        self.claim.discarded()
