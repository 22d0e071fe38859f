"""Queues the appends and snapshot chunks from leaders while this node's disk is behind.

To Raft, this looks like a slow network. The messages are delivered in the order of their arrival,
so all groups are slowed alike. Dropped ones would be sent again, and which of them got through
would be a matter of luck.
"""

from collections import Counter, deque
from collections.abc import Callable
from typing import NamedTuple

from raftlog.engine.group import Group
from raftlog.engine.network.frames import has_data
from raftlog.messages import AppendRequest, Message
from raftlog.types import METADATA_GROUP, ReplicaId

MESSAGE_BYTES = 512
"""A queued message takes about this much memory in addition to its frame's bytes."""

Deliver = Callable[[Group, ReplicaId, Message, int], None]


class _Held(NamedTuple):
    group: Group
    sender: ReplicaId
    message: Message
    size: int


class HeldAppends:
    """Holds the leaders' messages that wait for this node's disk, in one queue for all groups."""

    def __init__(self, deliver: Deliver) -> None:
        self.size_bytes = 0
        self._deliver = deliver
        self._queue: deque[_Held] = deque()
        self._counts: Counter[tuple[Group, ReplicaId]] = Counter()

    def takes(
        self, group: Group, sender: ReplicaId, message: Message, size: int, limit_bytes: int
    ) -> bool:
        """Queue a leader's `message` if it has to wait for this node's slow disk, and return True.
        If the waiting messages already take `limit_bytes`, drop it instead, and also return True.
        Return False if it need not wait, and the caller should deliver it."""
        if group.id == METADATA_GROUP or not self._must_wait(group, sender, message):
            return False
        if self.size_bytes < limit_bytes:
            self._queue.append(_Held(group, sender, message, size))
            self._counts[group, sender] += 1
            self.size_bytes += size + MESSAGE_BYTES
        return True

    def _must_wait(self, group: Group, sender: ReplicaId, message: Message) -> bool:
        """Return whether a leader's message has to wait for this node's slow disk: it has data, or
        is an append that must not overtake queued ones.

        An empty append also waits, because the leader sends it to check for lost appends. If it or
        any other append overtook a queued one, it would be rejected, and the leader would send the
        data again.
        """
        return has_data(message) or (
            type(message) is AppendRequest
            and (not message.entries or (group, sender) in self._counts)
        )

    def release(self, size: int) -> None:
        """Deliver the oldest of the leaders' messages that have waited for this node's disk, until
        more than `size` bytes are delivered or none is left."""
        while self._queue and size >= 0:
            held = self._pop()
            size -= held.size + MESSAGE_BYTES
            self._deliver(*held)

    def forget(self, sender: ReplicaId) -> None:
        """Drop the queued messages of `sender`, whose connection has closed."""
        for _ in range(len(self._queue)):
            if self._queue[0].sender == sender:
                self._pop()
            else:
                self._queue.rotate(-1)

    def _pop(self) -> _Held:
        held = self._queue.popleft()
        self.size_bytes -= held.size + MESSAGE_BYTES
        key = held.group, held.sender
        self._counts[key] -= 1
        if not self._counts[key]:
            del self._counts[key]
        return held
