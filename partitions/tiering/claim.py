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
"""A serial is the commit index, and then these. Copies of one log have the same terms and indexes,
and must not write the same keys."""
_MARKER_TEXT: Final = (
    b"A broker has found records in this partition's folder that its log lacks, or another cluster "
    b"that writes there. While this object exists, deleting the topic leaves the folder.\n"
)


class UploadStop(NamedTuple):
    """Why a leader neither uploads nor removes."""

    reason: str
    start: int
    end: int
    """The offsets of the other history's objects; none if `start` is not below this."""
    id: str
    """It changes with what was found, so an operator gives up only what was shown. It is empty if
    the cluster does not own the folder: then nothing can be given up."""
    folder: str
    """The topic's."""


class _Found(NamedTuple):
    head: Head | None
    end: int
    """The highest of the segments that were listed."""


def new_serial(replica: PartitionReplica, around: Surroundings) -> int:
    """For the keys of a leader's uploads from now on."""
    random = around.reactor.random.getrandbits(RANDOM_BITS)
    return replica.group_handle.node.commit << RANDOM_BITS | random


class Claim:
    """Of one leader, in one term. Its requests raise ObjectStoreError."""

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
        """The id of the stop whose records an operator has given up."""
        self.discards = False
        """The other history's objects are still to be removed."""
        self._accepted_us = 0
        self._replica = replica
        self._prefix = prefix
        self._writer = writer
        self._around = around
        self._leads = leads
        self._has_marker = False

    async def confirm(self) -> bool:
        """Was this the leader at a moment after the call? Then no successor has written before."""
        return self._leads() and await Call[bool](self._replica.confirm) and self._leads()

    async def take(self) -> bool:
        """Compare the folder with the log. True if the claim is held afterwards."""
        found = await self._list(f"{self._replica.log.tier.end:020d}")
        stop = await self._compare(found)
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
        """Is the leader stopped, and has it yet to leave its marker?"""
        return self.stop is not None and not self._has_marker

    async def holds(self) -> bool:
        """Look again. The claim is lost if there is a higher manifest."""
        if self.is_held and self._writer.is_below((await self._list(HEADS)).head):
            self.is_held = False
        return self.is_held

    def is_discard_due(self) -> bool:
        """Without tokens, this may be a clone. An original that runs then takes the folder back
        during a wait, which ends the discard."""
        around = self._around
        wait_us = 0 if around.ownership.has_tokens else removal_wait_us(around.queues.limits())
        return around.reactor.now_us() >= self._accepted_us + wait_us

    def discarded(self) -> None:
        """The other history's objects and the marker are removed."""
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
        """Does the log name this segment, or did it once?"""
        replica, tier = self._replica, self._replica.log.tier
        if not tier.end and tier.index:  # tiering was turned off by that entry
            is_earlier = segment.term == TERM or segment.serial >> RANDOM_BITS < tier.index
            return is_earlier and segment.end <= replica.high_watermark
        if segment.end <= replica.log_start_offset:
            return segment.end <= tier.reach
        return tier.segments.at(segment.base) == segment

    async def _lacks_partitions(self, count: int) -> bool:
        """The folders of added partitions would go with the topic, and no leader looks there."""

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
