"""Removes the objects of deleted topics, which have no leaders: the controller does it.

The metadata remembers such a topic (`MetadataImage.remote_topics`), so the next controller goes on,
and so does this one when the store is back. Its id is never used again, so a removal by a deposed
controller does no harm.

Uploads may arrive after the deletion: late ones, and those of a broker that has not heard of it. So
the topic is only forgotten when its folder has stayed empty for a while, with no broker fenced.

Objects that no broker has written stay. So does the whole folder if a leader has left its marker
there (`claim`), and nothing is removed while a restore copies from it.
"""

from collections.abc import Callable
from typing import Final

from partitions.broker.storage.remote.folders import KEEP
from partitions.broker.storage.remote.manifest import parse_head
from partitions.broker.storage.remote.segments import parse_key
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.restore import waiting_restore
from partitions.broker.tiering.scheduler import Job, grace_us
from partitions.object_stores.seam import page_of
from raftlog.backoff import Backoff
from raftlog.logs import get_logger

log = get_logger()

LISTING_INTERVALS: Final = 30
"""A deleted topic's empty folder is listed again after this many times
`remote.log.manager.task.interval.ms`. After a listing that found objects, the pause starts at one
such interval, and grows up to this."""


class DeletedTopic:
    """Deletes the objects in the folder of one deleted topic."""

    def __init__(
        self, topic: str, prefix: str, context: JobContext, forget: Callable[[], None]
    ) -> None:
        """Prepare to delete the objects below `prefix`. `forget` is called when the work is done,
        and asks the controller to drop the deleted topic from its metadata. That request may be
        lost."""
        self.job = Job(context.queues.removals, f"the deleted topic {topic}", self._turn)
        self._topic = topic
        self._prefix = prefix
        self._context = context
        self._forget = forget
        self._due_us = 0
        self._intervals = Backoff(1, LISTING_INTERVALS)
        self._after = ""
        """A paginated listing of the deleted topic's objects continues after this key."""
        self._has_removed = False
        self._quiet_us: int | None = None
        """Since this time, the deleted topic's folder in the object store was empty whenever it was
        listed, and no broker was fenced."""
        self._all_heard = False

    def look(self, all_heard: bool) -> None:
        """Schedule the deletion of the deleted topic's objects if it is due; call this
        periodically. `all_heard` means that no broker is fenced, so that none can have missed the
        topic's deletion."""
        self._all_heard = all_heard
        if not all_heard:
            self._quiet_us = None
        if self._is_due():
            self.job.want()

    def _is_due(self) -> bool:
        return self._context.ownership.may_remove and self._context.reactor.now_us() >= self._due_us

    async def _turn(self) -> bool:
        """List one page of the deleted topic's objects in the object store, and delete them. Return
        whether more pages follow."""
        context = self._context
        if not self._is_due():
            return False
        keys, more = await page_of(context.store, self._prefix, self._after)
        if own := [key for key in keys if self._is_of_a_broker(key)]:
            self._quiet_us = None
            if await self._is_kept():
                self._forget()
                return self._pause()
            if not self._has_removed and await waiting_restore(context, self._prefix):
                return self._pause()
            await context.queues.remove(context.store, own)
            self._has_removed = True
        self._after = keys[-1] if more else ""
        return more or self._listed()

    def _is_of_a_broker(self, key: str) -> bool:
        partition = key.rpartition("/")[0].removeprefix(f"{self._prefix}/")
        return partition.isdigit() and bool(parse_key(key) or parse_head(key))

    async def _is_kept(self) -> bool:
        markers = f"{self._prefix}/{KEEP}"
        keys, _ = await page_of(self._context.store, self._prefix, markers)
        is_kept = any(key.startswith(markers) for key in keys)
        if is_kept:
            log.warning(
                "the objects of a deleted topic are kept, since they may be another history's",
                topic=self._topic,
                folder=self._prefix,
            )
        return is_kept

    def _listed(self) -> bool:
        """After a complete listing of a deleted topic's folder, schedule the next one. If the
        folder has been empty for long enough, ask the controller instead to drop the topic from its
        metadata."""
        if self._has_removed:
            self._has_removed = False
            return self._pause()
        now_us, limits = self._context.reactor.now_us(), self._context.queues.limits()
        if self._quiet_us is None and self._all_heard:
            self._quiet_us = now_us
        if self._quiet_us is not None and now_us >= self._quiet_us + grace_us(limits):
            self._forget()
        else:
            self._due_us = now_us + LISTING_INTERVALS * limits.interval_us
        return False

    def _pause(self) -> bool:
        interval_us = self._context.queues.limits().interval_us
        self._due_us = self._context.reactor.now_us() + self._intervals.next() * interval_us
        return False
