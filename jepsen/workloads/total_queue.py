"""Messages go through a queue without offsets, such as one of AMQP, SQS or a list of Redis."""

from collections.abc import Collection, Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import total_queue
from jepsen.checkers.expectations import Expects
from jepsen.checkers.total_queue import ABANDON, IDLE_DEQUEUES
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, OK, Op
from jepsen.workloads.workload import Invocation

ENQUEUED: Final = 0.55
"""The probability of an enqueue. It is above a half, so that messages are waiting when a fault
comes."""
ABANDONED: Final = 0.02
"""The probability that a client takes a message without acknowledging it, instead of a dequeue.
Otherwise hardly any message is delivered and unacknowledged when a fault comes."""
PATIENCE_NS: Final = 40 * 10**9
"""The final reads wait this many nanoseconds for a missing message. That is longer than the default
visibility timeout of Amazon SQS."""


class TotalQueue:
    """A workload that enqueues the messages 1, 2, 3 and so on, and dequeues them in any order."""

    client: ClassVar[str] = "total-queue"
    checks: ClassVar[str] = "no message is lost or invented; duplicates are counted"
    expects = Expects(writes=["enqueue"], reads=["dequeue", "drain"])
    optional_operations: Collection[str] = ()
    """The optional operations that the adapter offers. A live run sets this."""

    def __init__(self) -> None:
        self._enqueued = 0
        self._acknowledged: set[int] = set()
        self._dequeued: set[int] = set()
        self._idle: dict[int | str, list[int]] = {}
        """The times of each process's empty dequeues since any process last enqueued or got a
        message."""

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() >= ENQUEUED:
            abandons = ABANDON in self.optional_operations and random.random() < ABANDONED
            return (ABANDON if abandons else "dequeue"), None
        self._enqueued += 1
        return "enqueue", self._enqueued

    def last(self, process: int) -> Invocation | None:
        idle = self._idle.get(process, [])
        if len(idle) < IDLE_DEQUEUES:
            return "dequeue", None
        is_over = self._acknowledged <= self._dequeued or idle[-1] - idle[0] >= PATIENCE_NS
        return None if is_over else ("dequeue", None)

    def ended(self, op: Op) -> None:
        if op.f == ABANDON:
            return
        if op.f == "enqueue":
            self._idle.clear()
            if op.type == OK:
                self._acknowledged.add(op.value)
        elif op.type != FAIL and op.value is not None:
            self._idle.clear()
            self._dequeued.add(op.value)
        elif op.type == OK:
            self._idle.setdefault(op.process, []).append(op.time)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return total_queue.judge(history)
