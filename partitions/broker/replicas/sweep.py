"""Visits all replicas of a broker, some at a time.

With tens of thousands of replicas, one pass of the event loop over all of them would take longer
than an election time-out, and the other brokers would replace every leader of this one.
"""

from collections import deque
from collections.abc import Callable, Iterable

from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.seams import Reactor
from raftlog.thresholds import threshold

REPLICAS_PER_TURN = threshold(250, tiny=(1, 3))
PAUSE_US = 1_000
"""A periodic job that visits all replicas pauses this long between two batches of them, so that the
event loop can do other work."""


class Sweep:
    """Calls a function for each of many replicas, in batches, so that the event loop stays
    responsive."""

    def __init__(
        self,
        reactor: Reactor,
        name: str,
        visit: Callable[[PartitionReplica], None],
        done: Callable[[], None] = lambda: None,
    ) -> None:
        """`visit` is called for each replica that is passed to `begin`, and `done` after the last
        one. A replica may have been deleted or gone offline before `visit` gets it. An exception
        for one replica does not stop the calls for the others."""
        self._boundary = boundary_of(reactor)
        self._place = f"duty {name}"
        self._visit = visit
        self._done = done
        self._task = PeriodicTask(reactor, name, self._visit_some)
        self._waiting: deque[PartitionReplica] = deque()

    def begin(self, replicas: Iterable[PartitionReplica]) -> None:
        """Start calling the constructor's `visit` for each of `replicas`, a batch at a time, the
        first batch at once. This is ignored while replicas from an earlier call are still waiting,
        since frequent restarts would never reach the last ones."""
        if not self._waiting:
            self._waiting.extend(replicas)
            self._visit_some()

    def _visit_one(self, replica: PartitionReplica) -> None:
        with offline_if_damaged(replica.group_handle):
            self._visit(replica)

    def _visit_some(self) -> None:
        for _ in range(min(REPLICAS_PER_TURN, len(self._waiting))):
            self._boundary.run(self._place, self._visit_one, self._waiting.popleft())
        if self._waiting:
            self._task.after(PAUSE_US)
        else:
            self._done()
