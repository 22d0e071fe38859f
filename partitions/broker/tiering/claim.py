"""Decides whether a partition's leader may write and delete in its folder of the object store.

A leader that has confirmed its leadership has all that its predecessors have committed, and they
only upload committed records. So if the folder has anything that the log lacks, that is from
another *history*, a log that has diverged from this one: the brokers run on a stale copy of their
directories, a recovery was forced, or a clone (a cluster started from copies of this one's disks)
uses the same bucket. The folder may then have the last copy of those records. The leader stops
uploading and deleting, until an operator gives them up. It leaves a marker object, which keeps the
folder if the topic is deleted.

A leader *claims* the folder by storing a manifest (the list of the partition's remote segments)
with a higher name than all others. It looks for a higher one before each manifest and each
deletion. If there is one although it still leads, then another cluster writes there, which
`ownership` could not tell from this one. The first of the two leaders to notice takes the folder
back with a manifest that is marked as *contested*, which stops the other.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from crc32c import crc32c

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.folders import keep_key
from partitions.broker.storage.remote.manifest import (
    HEADS,
    BadManifest,
    Head,
    ManifestWriter,
    is_contested,
    parse_head,
    read_head,
)
from partitions.broker.storage.remote.segments import RemoteSegment, parse_key
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.ownership import removal_wait_us
from partitions.broker.tiering.restore import TERM, waiting_restore
from partitions.object_stores.seam import BytesContent, page_of
from raftlog.logs import get_logger
from raftlog.tasks import Call

log = get_logger()

RANDOM_BITS: Final = 16
"""An uploaded object's key has a serial number, which is the Raft commit index followed by this
many random bits. Clusters that run on copies of the same disks have the same terms and indexes, and
the random bits keep them from writing the same keys."""
_MARKER_TEXT: Final = (
    b"A broker has found records in this partition's folder that its log lacks, or another cluster "
    b"that writes there. While this object exists, deleting the topic leaves the folder.\n"
)


class UploadStop(NamedTuple):
    """Tells why a partition's leader has stopped uploading and deleting objects."""

    reason: str
    start: int
    end: int
    """The object store has records at offsets `start` to `end` - 1 that the partition's log does
    not list. If `start` is not below `end`, the uploads have stopped for another reason."""
    id: str
    """An operator passes this id to resume the uploads, and so agrees to delete the objects that
    the log does not list. The id changes with the objects that were found, so the consent only
    covers those that were shown. It is empty if the cluster does not own the folder: then the
    uploads cannot be resumed this way."""
    folder: str
    """The topic's folder in the object store."""


class _Found(NamedTuple):
    head: Head | None
    end: int
    """The highest end offset of the segments in a listing of the partition's folder."""


def new_serial(replica: PartitionReplica, context: JobContext) -> int:
    """Return a new serial number for the keys of the objects that a leader uploads from now on. It
    consists of the commit index and some random bits."""
    random = context.reactor.random.getrandbits(RANDOM_BITS)
    return replica.group_handle.node.commit << RANDOM_BITS | random


class Claim:
    """Tracks whether one leader, in one term, may write and delete in its partition's folder. Its
    coroutines raise ObjectStoreError."""

    def __init__(
        self,
        replica: PartitionReplica,
        prefix: str,
        writer: ManifestWriter,
        context: JobContext,
        leads: Callable[[], bool],
    ) -> None:
        self.is_held = False
        self.stop: UploadStop | None = None
        self.accepted = ""
        """If an operator has resumed a partition's stopped uploads, this is the id that the
        operator passed (`UploadStop.id`); otherwise it is empty. It approves deleting the objects
        in the partition's folder that its log does not list."""
        self.discards = False
        """Whether the folder still has objects that the log does not name, and whose deletion an
        operator has approved."""
        self._accepted_us = 0
        self._replica = replica
        self._prefix = prefix
        self._writer = writer
        self._context = context
        self._leads = leads
        self._has_marker = False

    async def confirm(self) -> bool:
        """Return whether this replica was still the Raft leader at some moment after the call. If
        so, no object that an earlier listing of the object store has shown was written by a later
        leader."""
        return self._leads() and await Call[bool](self._replica.confirm) and self._leads()

    async def take(self) -> bool:
        """Try to claim the partition's folder in the object store, which allows this leader to
        upload and delete there. Return whether the claim is held afterwards.

        That depends on how the folder's contents compare with the log. A manifest is *contested* if
        its writer has taken the folder back from another cluster. A leader that stops leaves a
        marker object, which keeps the folder if the topic is deleted.

        | The folder has                                    | Result                            |
        |---------------------------------------------------|-----------------------------------|
        | only what the log knows                           | held                              |
        | records or partitions that this cluster lacks     | stop                              |
        | a manifest above this leader's own                | held, with a contested manifest   |
        | a contested manifest above this leader's own      | stop                              |
        | unknown objects that an operator has given up     | held; those objects get deleted   |
        """
        found = await self._list(f"{self._replica.log.tier.end:020d}")
        stop = await self._compare(found)
        # Confirm the leadership only after the listing. Otherwise a deposed leader would take its
        # successor's uploads for another history's.
        if not await self.confirm():
            return False
        is_overtaken = self._writer.has_written and self._writer.is_below(found.head)
        if stop is None and is_overtaken and found.head and is_contested(found.head):
            stop = self._stop(
                "another cluster writes to its folder in the object store", 0, 0, found
            )
        if stop is not None and stop.id == self.accepted:
            if name := await waiting_restore(self._context, self._prefix):
                stop = stop._replace(reason=f"the restore of {name} still copies from its folder")
            else:
                stop, self.discards, is_overtaken = None, True, False
                self._accepted_us = self._context.reactor.now_us()
        if stop is not None and stop != self.stop:
            log.error(
                "uploads and removals are stopped",
                partition=f"{self._replica.topic}-{self._replica.partition}",
                reason=stop.reason,
            )
        self.stop = stop
        self.discards &= stop is None
        if not self._context.ownership.may_write:
            return False  # after a start, the stop is shown before anything can be written
        if (stop is not None or is_overtaken) and not self._has_marker:
            put = partial(
                self._context.store.put, keep_key(self._prefix), BytesContent(_MARKER_TEXT)
            )
            await Call[None](put)
            self._has_marker = True
        if stop is None:
            self._writer.rise_above(found.head, contested=is_overtaken)
            self.is_held = True
        return self.is_held

    @property
    def lacks_marker(self) -> bool:
        """Whether this leader has stopped uploading because it found another cluster's objects in
        the partition's folder, and has yet to write a marker object. That marker keeps the other
        cluster's objects from being deleted when the topic is."""
        return self.stop is not None and not self._has_marker

    async def holds(self) -> bool:
        """Return whether this leader may still write in the partition's folder of the object store.
        That ends when the folder has a manifest (a stored list of the partition's segments) that
        supersedes all that this leader has written."""
        if self.is_held and self._writer.is_below((await self._list(HEADS)).head):
            self.is_held = False
        return self.is_held

    def is_discard_due(self) -> bool:
        """Return whether it is time to delete the objects in the partition's folder that its log
        does not list, after an operator has approved that.

        At old feature levels, clusters store no tokens that prove who owns the folder, so this
        cluster cannot tell whether it runs on copies of another cluster's disks. It then waits some
        minutes, so that the original, if it is running, can take the folder back and so cancel the
        deletion.
        """
        context = self._context
        wait_us = 0 if context.ownership.has_tokens else removal_wait_us(context.queues.limits())
        return context.reactor.now_us() >= self._accepted_us + wait_us

    def discarded(self) -> None:
        """Record that the deletion which an operator has approved is complete: the partition's
        folder no longer has the objects that its log does not list, nor the marker object that
        protected them."""
        self.discards = self._has_marker = False
        self.accepted = ""

    async def _list(self, after: str) -> _Found:
        heads: list[Head] = []
        keys, more, end = [f"{self._prefix}/{after}"], True, 0
        while more:
            keys, more = await page_of(self._context.store, self._prefix, keys[-1])
            own = [key for key in keys if key.rpartition("/")[0] == self._prefix]
            heads = sorted([*heads, *filter(None, map(parse_head, own))])[-1:]
            end = max([end, *[name.end for name in filter(None, map(parse_key, own))]])
        return _Found(max(heads, default=None), end)

    async def _compare(self, found: _Found) -> UploadStop | None:
        replica, start = self._replica, self._replica.log.tier.end
        known_end = replica.high_watermark
        if found.head is not None:
            try:
                manifest, page = await read_head(self._context.store, self._prefix, found.head)
            except BadManifest:
                known_end = start  # nothing says whose the later objects are
            else:
                rows = filter(None, [page.previous, *page.segments])
                if lacking := [each for each in rows if not self._knows(each)]:
                    start = max(manifest.log_start, min(start, lacking[0].base))
                    return self._lacks(start, max(manifest.end, found.end), found)
                if await self._lacks_partitions(manifest.partitions):
                    text = f"the object store has {manifest.partitions} partitions of its topic"
                    return self._stop(f"{text}, more than this cluster knows", 0, 0, found)
        return self._lacks(start, found.end, found) if found.end > known_end else None

    def _knows(self, segment: RemoteSegment) -> bool:
        """Return whether a segment that a manifest in the object store lists is among the log's own
        remote segments, or may once have been."""
        replica, tier = self._replica, self._replica.log.tier
        if not tier.end and tier.index:  # tiering was turned off by that entry
            is_earlier = segment.term == TERM or segment.serial >> RANDOM_BITS < tier.index
            return is_earlier and segment.end <= replica.high_watermark
        if segment.end <= replica.log_start_offset:
            return segment.end <= tier.reach
        return tier.segments.at(segment.base) == segment

    async def _lacks_partitions(self, count: int) -> bool:
        """Return whether the topic has fewer than `count` partitions in this cluster. The object
        store's folders of the further partitions would then be deleted with the topic, although no
        leader has checked their contents."""

        def lacks() -> bool:
            topic = self._context.image().topics.get(self._replica.topic_id)
            return topic is not None and len(topic.partitions) < count

        return lacks() and await Call[bool](self._context.catch_up) and lacks()

    def _lacks(self, start: int, end: int, found: _Found) -> UploadStop:
        text = f"the object store has offsets {start} to {end - 1}, which its log does not name"
        return self._stop(text, start, end, found)

    def _stop(self, reason: str, start: int, end: int, found: _Found) -> UploadStop:
        checksum = crc32c(f"{found.head} {end}".encode())
        return UploadStop(reason, start, end, f"{checksum:08x}", self._prefix.rpartition("/")[0])
