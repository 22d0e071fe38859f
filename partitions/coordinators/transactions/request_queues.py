"""Serializes the requests for each transactional id: a request waits until the previous one has its
result."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from partitions.errors import ErrorCode
from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

WAIT_US = 1_000_000
"""A request waits at most this long for its transactional id. Then the client gets
CONCURRENT_TRANSACTIONS, and retries."""
WAITING_MAX = 20
"""At most this many requests may wait for one transactional id. Further ones get
CONCURRENT_TRANSACTIONS."""

Refuse = Callable[[ErrorCode], None]


class _Step:
    """This is one request that waits until its transactional id is free."""

    __slots__ = ("refuse", "run", "timeout")

    def __init__(self, run: Callable[[], None], refuse: Refuse) -> None:
        self.run = run
        self.refuse = refuse
        self.timeout: Timeout


class _Queue:
    """This holds the waiting requests of one transactional id. It exists only while the id is busy
    or requests wait."""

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
        """Call `run` when the transactional id is free, or `refuse` if the wait or the queue is too
        long. `run` may call `occupy`."""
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
        """Return whether the transactional id is occupied by a write, by markers, or by the
        allocation of a producer id."""
        queue = self._queues.get(name)
        return queue is not None and queue.busy

    def release(self, name: str) -> None:
        """Free the transactional id, and run its waiting requests until one of them occupies it
        again."""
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
