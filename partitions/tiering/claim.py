"""Whether a leader may write and remove in its partition's folder.

A confirmed leader has all that its predecessors have committed, and they only upload and describe
what is committed. So a folder with anything that the log lacks is from another history: the brokers
run on a stale copy of their directories, a recovery was forced, or a clone uses the same bucket.
The folder may then have the last copy of those records. The leader stops, until an operator gives
them up. It leaves a marker, which keeps the folder if the topic is deleted.

A leader claims the folder with a manifest above all others, and looks for a higher one before each
manifest and each removal. If there is one, and it still leads, another cluster writes there, which
`ownership` could not tell from this one. The first of the two to notice takes the folder back with
a *contested* manifest, which stops the other.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from crc32c import crc32c

from partitions.object_stores.seam import BytesContent, page_of
from partitions.replicas.replica import PartitionReplica
from partitions.storage.remote.folders import keep_key
from partitions.storage.remote.manifest import (
    HEADS,
    BadManifest,
    Head,
    ManifestWriter,
    is_contested,
    parse_head,
    read_head,
)
from partitions.storage.remote.segments import RemoteSegment, parse_key
from partitions.tiering.ownership import removal_wait_us
from partitions.tiering.restore import TERM, waiting_restore
from partitions.tiering.surroundings import Surroundings
from raftlog.logs import get_logger
from raftlog.tasks import Call

log = get_logger()

RANDOM_BITS: Final = 16
"""The serial in an upload's key is the commit index, followed by this many random bits. Copies of
one log have the same terms and indexes, and must not write the same keys."""
_MARKER_TEXT: Final = (
    b"A broker has found records in this partition's folder that its log lacks, or another cluster "
    b"that writes there. While this object exists, deleting the topic leaves the folder.\n"
)


class UploadStop(NamedTuple):
    """Tells why a partition's leader has stopped uploading and deleting objects."""

    reason: str
    start: int
    end: int
    """The objects that the log does not know have the offsets `start` to `end` - 1. There are none
    if `start` is not below `end`."""
    id: str
    """An operator passes this id to resume. It changes with what was found, so that only what was
    shown is given up. It is empty if the cluster does not own the folder: then nothing can be given
    up."""
    folder: str
    """This is the topic's folder in the object store."""


class _Found(NamedTuple):
    head: Head | None
    end: int
    """This is the highest end offset of the segments that were listed."""


def new_serial(replica: PartitionReplica, around: Surroundings) -> int:
    """Return a new serial for the keys of a leader's uploads from now on."""
    random = around.reactor.random.getrandbits(RANDOM_BITS)
    return replica.group_handle.node.commit << RANDOM_BITS | random


class Claim:
    """Tracks whether one leader, in one term, may write and delete in its partition's folder. Its
    coroutines raise ObjectStoreError."""

    def __init__(
        self,
        replica: PartitionReplica,
        prefix: str,
        writer: ManifestWriter,
        around: Surroundings,
        leads: Callable[[], bool],
    ) -> None:
        self.is_held = False
        self.stop: UploadStop | None = None
        self.accepted = ""
        """This is the id of the `UploadStop` whose records an operator has given up."""
        self.discards = False
        """This is true while objects that an operator has given up are still to be deleted."""
        self._accepted_us = 0
        self._replica = replica
        self._prefix = prefix
        self._writer = writer
        self._around = around
        self._leads = leads
        self._has_marker = False

    async def confirm(self) -> bool:
        """Return whether this replica was still the leader at some moment after the call. If so,
        nothing that was listed before the call comes from a later leader."""
        return self._leads() and await Call[bool](self._replica.confirm) and self._leads()

    async def take(self) -> bool:
        """Compare the folder with the log, and return whether the claim is held afterwards.

        | The folder has                                  | Result                          |
        |-------------------------------------------------|---------------------------------|
        | only what the log knows                         | held                            |
        | records or partitions that this cluster lacks   | stop, and leave a marker        |
        | a head above this leader's own                  | held, with a contested head     |
        | a contested head above this leader's own        | stop, and leave a marker        |
        | a stop's cause, which an operator has given up  | held; its objects are discarded |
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
            if name := await waiting_restore(self._around, self._prefix):
                stop = stop._replace(reason=f"the restore of {name} still copies from its folder")
            else:
                stop, self.discards, is_overtaken = None, True, False
                self._accepted_us = self._around.reactor.now_us()
        if stop is not None and stop != self.stop:
            log.error(
                "uploads and removals are stopped",
                partition=f"{self._replica.topic}-{self._replica.partition}",
                reason=stop.reason,
            )
        self.stop = stop
        self.discards &= stop is None
        if not self._around.ownership.may_write:
            return False  # after a start, the stop is shown before anything can be written
        if (stop is not None or is_overtaken) and not self._has_marker:
            put = partial(
                self._around.store.put, keep_key(self._prefix), BytesContent(_MARKER_TEXT)
            )
            await Call[None](put)
            self._has_marker = True
        if stop is None:
            self._writer.rise_above(found.head, contested=is_overtaken)
            self.is_held = True
        return self.is_held

    @property
    def lacks_marker(self) -> bool:
        """Whether the leader is stopped, and has yet to store the marker that protects the
        folder."""
        return self.stop is not None and not self._has_marker

    async def holds(self) -> bool:
        """List the manifests again, and return whether the claim is still held. A higher one ends
        it."""
        if self.is_held and self._writer.is_below((await self._list(HEADS)).head):
            self.is_held = False
        return self.is_held

    def is_discard_due(self) -> bool:
        """Return whether the objects that an operator has given up may be deleted now.

        Without owner tokens, this cluster may be a clone. It then waits, so that a running original
        can take the folder back, which cancels the deletion.
        """
        around = self._around
        wait_us = 0 if around.ownership.has_tokens else removal_wait_us(around.queues.limits())
        return around.reactor.now_us() >= self._accepted_us + wait_us

    def discarded(self) -> None:
        """Record that the objects of the other history, and the marker, have been deleted."""
        self.discards = self._has_marker = False
        self.accepted = ""

    async def _list(self, after: str) -> _Found:
        heads: list[Head] = []
        keys, more, end = [f"{self._prefix}/{after}"], True, 0
        while more:
            keys, more = await page_of(self._around.store, self._prefix, keys[-1])
            own = [key for key in keys if key.rpartition("/")[0] == self._prefix]
            heads = sorted([*heads, *filter(None, map(parse_head, own))])[-1:]
            end = max([end, *[name.end for name in filter(None, map(parse_key, own))]])
        return _Found(max(heads, default=None), end)

    async def _compare(self, found: _Found) -> UploadStop | None:
        replica, start = self._replica, self._replica.log.tier.end
        known_end = replica.high_watermark
        if found.head is not None:
            try:
                manifest, page = await read_head(self._around.store, self._prefix, found.head)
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
        """Return whether the log names this segment of a stored manifest, or may once have named
        it."""
        replica, tier = self._replica, self._replica.log.tier
        if not tier.end and tier.index:  # tiering was turned off by that entry
            is_earlier = segment.term == TERM or segment.serial >> RANDOM_BITS < tier.index
            return is_earlier and segment.end <= replica.high_watermark
        if segment.end <= replica.log_start_offset:
            return segment.end <= tier.reach
        return tier.segments.at(segment.base) == segment

    async def _lacks_partitions(self, count: int) -> bool:
        """Return whether the topic has fewer than `count` partitions in this cluster. The folders
        of the others would be deleted with the topic, and no leader checks them."""

        def lacks() -> bool:
            topic = self._around.image().topics.get(self._replica.topic_id)
            return topic is not None and len(topic.partitions) < count

        return lacks() and await Call[bool](self._around.catch_up) and lacks()

    def _lacks(self, start: int, end: int, found: _Found) -> UploadStop:
        text = f"the object store has offsets {start} to {end - 1}, which its log does not name"
        return self._stop(text, start, end, found)

    def _stop(self, reason: str, start: int, end: int, found: _Found) -> UploadStop:
        checksum = crc32c(f"{found.head} {end}".encode())
        return UploadStop(reason, start, end, f"{checksum:08x}", self._prefix.rpartition("/")[0])
