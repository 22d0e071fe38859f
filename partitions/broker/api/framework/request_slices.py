"""Spreads a request about many groups or partitions over time slices.

An ordinary request fits into the first slice, and so is handled at once.
"""

from collections import deque
from collections.abc import Callable
from functools import partial

from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from raftlog.tasks import Call
from raftlog.thresholds import threshold
from raftlog.time_slices import TimeSlices

SLICE_COST = threshold(250, tiny=(1,))
"""The work of one slice. Reading one committed offset costs 1."""
ITEM_COST = 3
"""The cost of a group apart from its offsets, of a member, or of a share partition."""


class RequestSlices:
    """Runs the parts of one request in order, and makes its response wait for them.

    Once the request has timed out or its client has left, no further part begins. It could
    otherwise change something long after the client has moved on.
    """

    def __init__[R](self, slices: TimeSlices, context: RequestContext, gather: Gather[R]) -> None:
        self._slices = slices
        self._context = context
        self._gather = gather
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()
        self.spent = 0
        """The cost of this slice so far. A part adds what it could not know in advance."""

    def run(self, cost: int, part: Callable[[], None]) -> None:
        """Call `part` now, or in a later slice if this one is used up."""
        if not self._waiting and self.spent < SLICE_COST:
            self.spent += cost
            part()
            return
        self._gather.expect()
        self._waiting.append((cost, part))
        if len(self._waiting) == 1:
            self._slices.later(self._run_slice)

    def wait(self, cost: int) -> Call[None]:
        """Like `run`, for what a coroutine does until its next `await`."""
        return Call(lambda done: self.run(cost, partial(done, None)))

    def _run_slice(self) -> None:
        self.spent = 0
        if self._gather.done:
            self._waiting.clear()
        while self._waiting and self.spent < SLICE_COST:
            # The part stays in the queue while it runs, so that it schedules no second slice.
            cost, part = self._waiting[0]
            self.spent += cost
            guarded(self._context, part)()
            self._waiting.popleft()
            self._gather.arrived()
        if self._waiting:
            self._slices.later(self._run_slice)
