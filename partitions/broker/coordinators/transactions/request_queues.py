"""Serializes the requests for each transactional id: a request waits until the previous one has its
result."""

from collections import deque
from collections.abc import Callable

from partitions.protocol.errors import ErrorCode
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

WAIT_US = 1_000_000
"""A request waits at most this long for earlier requests with the same transactional id to finish.
Then the client gets CONCURRENT_TRANSACTIONS, and retries."""
WAITING_MAX = 20
"""At most this many requests may wait for one transactional id. Further ones get
CONCURRENT_TRANSACTIONS."""

Refuse = Callable[[ErrorCode], None]


class _Step:
    """A request that waits for the earlier ones of its transactional id."""

    __slots__ = ("refuse", "run", "timeout")

    def __init__(self, run: Callable[[], None], refuse: Refuse) -> None:
        self.run = run
        self.refuse = refuse
        self.timeout: Timeout


class _Queue:
    """The waiting requests of one transactional id; exists only while it is busy or some wait."""

    __slots__ = ("busy", "steps")

    def __init__(self) -> None:
        self.busy = False
        self.steps: deque[_Step] = deque()


class RequestQueues:
    """Keeps one coordinator's waiting requests, in a queue for each transactional id."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._timeouts = Timeouts(reactor)
        self._queues: dict[str, _Queue] = {}

    def enter(self, name: str, run: Callable[[], None], refuse: Refuse) -> None:
        """Call `run` once earlier requests for the transactional id `name` have finished, which may
        be at once. Call `refuse` instead if too many requests wait already, or the wait times out.
        `run` may call `occupy` to make later requests wait in turn."""
        queue = self._queues.get(name)
        if queue is None:
            run()
        elif len(queue.steps) >= WAITING_MAX:
            refuse(ErrorCode.CONCURRENT_TRANSACTIONS)
        else:
            step = _Step(run, refuse)
            queue.steps.append(step)
            due_us = self._reactor.now_us() + WAIT_US
            step.timeout = self._timeouts.add(due_us, lambda: self._expire(queue, step))

    def _expire(self, queue: _Queue, step: _Step) -> None:
        queue.steps.remove(step)
        step.refuse(ErrorCode.CONCURRENT_TRANSACTIONS)

    def occupy(self, name: str) -> None:
        """Mark the transactional id as busy, so that its further requests wait until `release`."""
        self._queues.setdefault(name, _Queue()).busy = True

    def is_busy(self, name: str) -> bool:
        """Return whether requests for the transactional id `name` must wait, because the
        coordinator is writing its record, sending its transaction markers, or allocating a producer
        id for it."""
        queue = self._queues.get(name)
        return queue is not None and queue.busy

    def release(self, name: str) -> None:
        """Mark the transactional id `name` as no longer busy, and run the requests that wait for it
        in order, until one of them makes it busy again."""
        queue = self._queues.get(name)
        if queue is None:
            return
        queue.busy = False
        while queue.steps and not queue.busy:
            step = queue.steps.popleft()
            step.timeout.cancel()
            step.run()
        if not queue.busy and self._queues.get(name) is queue:
            del self._queues[name]

    def close(self) -> None:
        """Refuse all waiting requests with NOT_COORDINATOR, because the coordinator has closed."""
        queues, self._queues = self._queues, {}
        for queue in queues.values():
            while queue.steps:
                step = queue.steps.popleft()
                step.timeout.cancel()
                step.refuse(ErrorCode.NOT_COORDINATOR)
