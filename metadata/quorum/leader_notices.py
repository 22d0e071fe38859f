"""Exchanges the partitions' leaders between brokers: deltas of the leader table as notices.

For each connected peer, a broker tracks the version of its own table that was sent last. Changes of
a few milliseconds are sent together; a new connection gets the whole table.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.leaders import NOBODY, ROWS, LeaderRow, LeaderTable
from metadata.rpc import Rpc
from raftlog.boundary import Duty
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

TOPIC = "leaders"
RESIGNED = "leaders_resigned"
"""Topic for rows with NOBODY, which earlier releases would treat as malformed."""
BATCH_US = 5_000
EARLY_GROUPS_MAX = 100_000
"""Maximum rows to keep for groups that this broker's image does not have yet."""


class LeaderNotices:
    """Owns the leader table. `local` and notices of peers update it; watchers are called on
    changes."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, me: ReplicaId, image: Callable[[], MetadataImage]
    ) -> None:
        self.table = LeaderTable()
        self._watchers: list[Callable[[], None]] = []
        self._rpc = rpc
        self._me = me
        self._image = image
        self._sent: dict[int, int] = {}
        self._pushes = Duty(reactor, "notices of leaders", self._push)
        rpc.listen(TOPIC, ROWS, self._receive)
        rpc.listen(RESIGNED, ROWS, self._receive)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` whenever leaders have changed."""
        self._watchers.append(watcher)

    def local(self, group: int, term: int, leads: bool) -> None:
        """Record that this broker leads `group` in `term`, confirmed, or that it resigned without a
        known successor."""
        if self.table.update(group, term, self._me.node if leads else NOBODY):
            self._changed()

    def connected(self, node: int) -> None:
        """Send the whole table to `node`."""
        self._sent[node] = 0
        self._schedule()

    def disconnected(self, node: int) -> None:
        """Stop sending to `node`."""
        self._sent.pop(node, None)

    def image_changed(self, delta: ImageDelta) -> None:
        """Remove the groups of deleted topics."""
        for topic in delta.topics_deleted:
            self.table.forget([partition.group for partition in topic.partitions])

    def _receive(self, sender: ReplicaId, received: Sequence[LeaderRow]) -> None:
        image = self._image()
        early = len(self.table) < len(image.groups) + EARLY_GROUPS_MAX
        rows = [
            row
            for row in received
            if row.group in image.groups or (early and row.group >= image.next_group_id)
        ]
        if self.table.apply(rows):
            self._changed()

    def _changed(self) -> None:
        for watcher in self._watchers:
            watcher()
        self._schedule()

    def _schedule(self) -> None:
        if not self._pushes.is_due:
            self._pushes.after(BATCH_US)

    def _push(self) -> None:
        for node, version in self._sent.items():
            delta = self.table.since(version)
            for topic, resigned in ((TOPIC, False), (RESIGNED, True)):
                rows = [row for row in delta.rows if (row.node == NOBODY) is resigned]
                if rows:
                    self._rpc.notify(node, topic, list(map(list, rows)))
            self._sent[node] = delta.version
            if not delta.complete:
                self._schedule()
