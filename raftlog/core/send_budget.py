"""Limits what all groups of a node have queued for one peer, and orders the groups that wait.

Only unsent bytes count. What is in flight has its own limit for each group, so a long link stays
full. A group that finds the budget spent builds no message: it keeps its entries in its log, and
waits for its turn (`raftlog.engine.network.backpressure`).
"""

from collections import OrderedDict
from typing import Final

from raftlog.thresholds import threshold
from raftlog.types import METADATA_GROUP, ReplicaId

UNSENT_BYTES = threshold(512 * 1024, tiny=(1000,))
"""The unsent bytes at which a peer's budget is spent. The last append may exceed it."""
MESSAGE_BYTES: Final = 64
"""About the size of a message without its payload."""

Waiter = tuple[int, ReplicaId]
"""A group, and its follower on the peer."""


class SendBacklog:
    """What one group has not yet sent to one follower, and its claim on their link's budget."""

    __slots__ = ("_sent_bytes", "has_read", "has_turn", "is_queued", "sent_all")

    def __init__(self) -> None:
        self.is_queued = False
        """Whether the group waits for its turn."""
        self.has_turn = False
        """Whether the group has waited, and may now send one message."""
        self.has_read = False
        """True from the end of a disk read until the leader tries to send what was read."""
        self.sent_all = False
        """Whether the last append had all entries that were committed when it was sent."""
        self._sent_bytes: int | None = None
        """How many of the leader's `appended_bytes` were sent; None until that was once all."""

    def size(self, appended_bytes: int, estimate: int) -> int:
        """Return the unsent bytes, or `estimate` if they are not known."""
        return estimate if self._sent_bytes is None else appended_bytes - self._sent_bytes

    def sent(self, size: int, reaches_commit: bool) -> None:
        self.sent_all = reaches_commit
        if self._sent_bytes is not None:
            self._sent_bytes += size

    def emptied(self, appended_bytes: int) -> None:
        self._sent_bytes = appended_bytes

    def forget_size(self) -> None:
        self._sent_bytes = None

    def read_ended(self) -> None:
        self.has_read = True

    def begin_turn(self) -> None:
        self.is_queued, self.has_turn = False, True

    def end_turn(self) -> None:
        self.has_turn = False


class SendBudget:
    """One peer's unsent bytes, and the groups that wait to send it more."""

    __slots__ = (
        "_by_size",
        "_in_use",
        "_node",
        "after_read_bytes",
        "favours_smallest",
        "limit_bytes",
        "used_bytes",
        "waiting",
    )

    def __init__(self, node: int, in_use: dict[int, SendBudget]) -> None:
        """The budget enters itself into `in_use` when it is asked, so idle ones cost nothing."""
        self._node = node
        self._in_use = in_use
        self.limit_bytes: int = UNSENT_BYTES
        self.used_bytes = 0
        """What the transport last reported as unsent, and all messages built since."""
        self.after_read_bytes = 2 * self.limit_bytes
        """The higher limit for a group that was let through, and then had to wait for the disk. If
        it queued again, groups with their entries in memory could overtake it for ever."""
        self.favours_smallest = False
        """Whether large messages last went by size, and not by the length of their wait."""
        self.waiting: OrderedDict[Waiter, int] = OrderedDict()
        """The expected size of each waiter's backlog, as a power of two; longest wait first."""
        self._by_size: dict[int, OrderedDict[Waiter, None]] = {}

    def reserve(self, backlog: SendBacklog) -> bool:
        """Take one message's header from the budget, or return False if the group must `queue`."""
        self._in_use[self._node] = self
        may_send = (
            (self.used_bytes < self.limit_bytes and not self.waiting)
            or backlog.has_turn
            or (backlog.has_read and self.used_bytes < self.after_read_bytes)
        )
        backlog.has_turn = backlog.has_read = False
        if may_send:
            self.used_bytes += MESSAGE_BYTES
        return may_send

    def queue(
        self, group: int, follower: ReplicaId, backlog: SendBacklog, expected_bytes: int
    ) -> None:
        """Let a group wait for its turn. One that waits already keeps its place."""
        backlog.is_queued = True
        waiter = group, follower
        size = 0 if group == METADATA_GROUP else 1 << (MESSAGE_BYTES + expected_bytes).bit_length()
        former = self.waiting.get(waiter, -1)
        if size > former:
            if former >= 0:
                self._unlist(waiter, former)
            self.waiting[waiter] = size
            self._by_size.setdefault(size, OrderedDict())[waiter] = None

    def has_small(self) -> bool:
        """Return whether a waiter's message is expected to take less than half of the budget."""
        return bool(self._by_size) and min(self._by_size) <= self.limit_bytes // 2

    def pop(self, *, smallest: bool) -> Waiter:
        """Remove the waiter with the smallest backlog, or else with the longest wait."""
        if smallest:
            waiter = next(iter(self._by_size[min(self._by_size)]))
        else:
            waiter = next(iter(self.waiting))
        self._unlist(waiter, self.waiting.pop(waiter))
        return waiter

    def _unlist(self, waiter: Waiter, size: int) -> None:
        del self._by_size[size][waiter]
        if not self._by_size[size]:
            del self._by_size[size]
