"""Tells the other brokers who leads each partition, by one-way messages ("notices").

Each broker has a versioned table of (Raft group, term, leader) rows. For each connected peer, it
tracks the version that it sent last, and sends the rows that have changed since. Changes within a
few milliseconds are sent together; a new connection gets the whole table. After that, a peer gets
no rows of its own leaderships, since it is their source.

Brokers also forward each other's rows, which bridges broken links. If all did, each broker would
get every row from every other one. So a broker takes forwarded rows only from a few *relays*, the
connected brokers that follow it in the ring of node ids. It asks the rest to send only the
partitions that they lead themselves:

    notice "leaders_own": true or false; false on a new connection
"""

from bisect import bisect
from collections.abc import Callable, Sequence
from functools import cache

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.leaders import (
    NOBODY,
    OUT_OF_SYNC_ROWS,
    ROWS,
    LeaderRow,
    LeaderTable,
    OutOfSyncRow,
)
from metadata.rpc import Rpc
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import BOOL
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

TOPIC = "leaders"
RESIGNED = "leaders_resigned"
"""The notice of leaders that have resigned."""
OUT_OF_SYNC = "out_of_sync"
"""The notice of lagging followers. It is sent before the leaders, so that no new leader appears
with a full ISR."""
OWN_ONLY = "leaders_own"
RELAYS = 4
BATCH_US = 5_000
EARLY_GROUPS_MAX = 100_000
"""About how many rows are kept for partitions that this broker's metadata does not have yet."""
_Body = list[list[object]]


class LeaderNotices:
    """Owns the table of the partitions' leaders, and exchanges its changes with the peers."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, me: ReplicaId, image: Callable[[], MetadataImage]
    ) -> None:
        self.table = LeaderTable()
        self._watchers: list[Callable[[], None]] = []
        self._rpc = rpc
        self._me = me
        self._image = image
        self._sent: dict[int, int] = {}
        self._get_whole_table: set[int] = set()
        """The newly connected peers that have not been sent all of the table yet."""
        self._get_own_only: set[int] = set()
        """The peers that have asked this broker not to forward other leaders' rows."""
        self._send_own_only: set[int] = set()
        """The peers that this broker has asked not to forward other leaders' rows."""
        self._pushes = PeriodicTask(reactor, "notices of leaders", self._push)
        rpc.listen(TOPIC, ROWS, self._receive)
        rpc.listen(RESIGNED, ROWS, self._receive)
        rpc.listen(OUT_OF_SYNC, OUT_OF_SYNC_ROWS, self._receive_out_of_sync)
        rpc.listen(OWN_ONLY, BOOL, self._asked)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call `watcher` whenever leaders have changed."""
        self._watchers.append(watcher)

    def local(self, group: int, term: int, leads: bool) -> None:
        """Announce that this broker leads `group` in `term`, or has resigned.

        A resignation is only reported if no successor is known. Followers that were outside the ISR
        under the previous leader stay outside it.
        """
        behind = tuple([node for node in self.table.out_of_sync(group) if node != self._me.node])
        if self.table.update(group, term, self._me.node if leads else NOBODY):
            self.table.set_out_of_sync(group, term, behind)
            self._changed()

    def local_out_of_sync(self, group: int, term: int, nodes: tuple[int, ...]) -> None:
        """Announce which followers are outside the ISR of a partition that this broker leads."""
        if self.table.set_out_of_sync(group, term, nodes):
            self._schedule()

    def send_now(self) -> None:
        """Send the changes that wait to be batched with later ones."""
        if self._pushes.is_due:
            self._push()

    def connected(self, node: int) -> None:
        """Send a newly connected broker the whole table, and from then on its changes."""
        self._sent[node] = 0
        self._get_whole_table.add(node)
        self._send_own_only.discard(node)
        self._choose_relays()
        self._schedule()

    def disconnected(self, node: int) -> None:
        """Forget a disconnected broker, and replace it if it was a relay."""
        self._sent.pop(node, None)
        self._get_whole_table.discard(node)
        self._get_own_only.discard(node)
        self._send_own_only.discard(node)
        self._choose_relays()

    def _choose_relays(self) -> None:
        ring = sorted(self._sent)
        after_me = bisect(ring, self._me.node)
        others = set((ring[after_me:] + ring[:after_me])[RELAYS:])
        for node in sorted(others ^ self._send_own_only):
            self._rpc.notify(node, OWN_ONLY, node in others)
        self._send_own_only = others

    def _asked(self, sender: ReplicaId, own_only: bool) -> None:
        if own_only:
            self._get_own_only.add(sender.node)
            return
        self._get_own_only.discard(sender.node)
        if sender.node in self._sent:
            self._sent[sender.node] = 0  # it has missed rows
            self._schedule()

    def image_changed(self, delta: ImageDelta) -> None:
        """Remove the partitions of deleted topics from the leader table."""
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

    def _receive_out_of_sync(self, sender: ReplicaId, received: Sequence[OutOfSyncRow]) -> None:
        self._receive(sender, [row.leadership for row in received])
        for (group, term, _), revision, nodes in received:
            if self.table.set_out_of_sync(group, term, nodes, revision):
                self._schedule()

    def _changed(self) -> None:
        for watcher in self._watchers:
            watcher()
        self._schedule()

    def _schedule(self) -> None:
        if not self._pushes.is_due:
            self._pushes.after(BATCH_US)

    def _push(self) -> None:
        changes, notices = cache(self.table.since), cache(self._own_notices)  # most get the same
        for node, version in self._sent.items():
            delta = changes(version)
            if node in self._get_own_only:
                bodies = notices(version)
            elif node in self._get_whole_table:
                bodies = self._notices(delta.rows)
            else:
                bodies = self._notices([row for row in delta.rows if row.node != node])
            for topic, body in bodies.items():
                self._rpc.notify(node, topic, body)
            self._sent[node] = delta.version
            if delta.complete:
                self._get_whole_table.discard(node)
            else:
                self._schedule()

    def _own_notices(self, version: int) -> dict[str, _Body]:
        """Return the changes since `version`, without partitions that other brokers lead."""
        wanted = self._me.node, NOBODY
        return self._notices([row for row in self.table.since(version).rows if row.node in wanted])

    def _notices(self, rows: Sequence[LeaderRow]) -> dict[str, _Body]:
        """Return the bodies of the notices that carry `rows`, by type."""
        bodies: dict[str, _Body] = {
            OUT_OF_SYNC: [list(row) for row in self.table.out_of_sync_rows(rows)],
            TOPIC: [list(row) for row in rows if row.node != NOBODY],
            RESIGNED: [list(row) for row in rows if row.node == NOBODY],
        }
        return {topic: body for topic, body in bodies.items() if body}
