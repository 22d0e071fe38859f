"""Spreads deliveries that are due at the same time over several iterations of the event loop.

Records are often due at a round time, in thousands of partitions at once. Raft would have to wait
for all of them, and one pass of the engine would then write to all.
"""

from collections import deque
from collections.abc import Callable

from raftlog.seams import Reactor
from raftlog.tasks import Call

STARTS_PER_TURN = 50


class DeliveryStarts:
    """Lets a broker's deliveries begin in order. One that has begun holds up no other."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._begun = 0
        self._waiting: deque[Callable[[None], None]] = deque()

    async def wait(self) -> None:
        """Return at once, unless STARTS_PER_TURN have begun in this iteration of the loop."""
        if self._begun < STARTS_PER_TURN:
            self._count()
        else:
            await Call[None](self._waiting.append)

    def _count(self) -> None:
        if not self._begun:
            self._reactor.call_at(self._reactor.now_us(), self._next_turn)
        self._begun += 1

    def _next_turn(self) -> None:
        self._begun = 0
        while self._waiting and self._begun < STARTS_PER_TURN:
            self._count()
            self._waiting.popleft()(None)
