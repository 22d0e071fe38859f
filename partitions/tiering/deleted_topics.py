"""Removes the objects of deleted topics, which have no leaders: the controller does it.

The metadata remembers such a topic (`MetadataImage.remote_topics`), so the next controller goes on,
and so does this one when the store is back. Its id is never used again, so a removal by a deposed
controller does no harm.

Uploads may arrive after the deletion: late ones, and those of a broker that has not heard of it. So
the topic is only forgotten when its folder has stayed empty for a while, with no broker fenced.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from partitions.storage.remote.calls import page_of
from partitions.storage.remote.store import ObjectStore
from partitions.tiering.turns import Turns, grace_us
from raftlog.seams import Reactor

LISTING_INTERVALS: Final = 30
"""Between two listings of a folder that was empty."""


class DeletedTopic:
    """A `Job` that empties one topic's folder."""

    def __init__(
        self,
        topic: str,
        prefix: str,
        store: ObjectStore,
        reactor: Reactor,
        turns: Turns,
        forget: Callable[[], None],
    ) -> None:
        """`forget` asks the controller to forget the topic. It may have no effect."""
        self.name = f"the deleted topic {topic}"
        self.problem = ""
        self._prefix = prefix
        self._store = store
        self._reactor = reactor
        self._turns = turns
        self._forget = forget
        self._due_us = 0
        self._quiet_us: int | None = None
        """Since then the folder was empty at each listing, and all brokers have been heard."""
        self._all_heard = False

    def look(self, all_heard: bool) -> None:
        """To be called periodically. `all_heard`: no broker is fenced."""
        self._all_heard = all_heard
        if not all_heard:
            self._quiet_us = None
        if self._reactor.now_us() >= self._due_us:
            self._turns.add(self)

    async def turn(self) -> bool:
        """Remove a page of objects."""
        keys, _ = await page_of(self._store, self._prefix, "")
        if keys:
            self._quiet_us = None
            await self._turns.remove(self._store, keys)
            return True
        now_us, limits = self._reactor.now_us(), self._turns.limits()
        if self._quiet_us is None and self._all_heard:
            self._quiet_us = now_us
        if self._quiet_us is not None and now_us >= self._quiet_us + grace_us(limits):
            self._forget()
        else:
            self._due_us = now_us + LISTING_INTERVALS * limits.interval_us
        return False
