"""Checks a queue without offsets: what goes in comes out. Jepsen's name for this is total-queue.

Clients `enqueue` unique messages, and `dequeue` one, or None if the queue seems empty. At the end
they dequeue until it stays empty. Jepsen's histories have one `drain` instead, which returns a
list. The order is not checked. `abandon` takes a message without acknowledging it, so that message
must come again.

A message may be delivered again, as such queues promise "at least once": that is counted, and
allowed. A dequeue with an unknown outcome may have consumed a message. If it does not say which,
it explains the absence of any one.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from jepsen.checkers.verdict import Found, Verdict, collected
from jepsen.histories.operation import FAIL, INFO, OK, Op, mention, named, spans

ABANDON: Final = "abandon"
IDLE_DEQUEUES: Final = 20
"""A message queue under test counts as empty for good once one client process has had this many
empty dequeues since any message was last enqueued or dequeued."""
ALLOWED: Final = frozenset({"duplicated"})


class _Messages:
    """What became of each message in a queue's history."""

    def __init__(self, history: Iterable[Op]) -> None:
        self.enqueued: dict[Any, tuple[str, Op]] = {}
        """The outcome and the invocation of each message's enqueue."""
        self.dequeued: dict[Any, list[Op]] = {}
        """The dequeues that returned each message, including those with an unknown outcome."""
        self.abandoned: dict[Any, Op] = {}
        """The operation that last took each message without acknowledging it."""
        self.unnamed = 0
        """The number of dequeues with an unknown outcome that do not name their message."""
        self.is_drained = False
        self.last_read: Op | None = None
        self._idle = Counter[int | str]()
        for _, _, _, invoke, end in spans(history):
            if invoke.f == "enqueue":
                self._enqueue(invoke, end)
            elif invoke.f == ABANDON:
                if end is not None and end.type == OK and end.value is not None:
                    self.abandoned[end.value] = end
            elif invoke.f not in ("dequeue", "drain"):
                raise ValueError(f"a queue has enqueue, dequeue and drain, not {invoke.f}")
            elif end is None or end.type != FAIL:
                self._dequeue(end or invoke._replace(type=INFO))

    def _enqueue(self, invoke: Op, end: Op | None) -> None:
        if invoke.value in self.enqueued:
            raise ValueError(f"{invoke.value!r} was enqueued twice")
        self.enqueued[invoke.value] = INFO if end is None else end.type, invoke
        self._idle.clear()
        self.is_drained = False

    def _dequeue(self, end: Op) -> None:
        is_drain = end.f == "drain"
        self.last_read = end if end.type == OK else self.last_read
        found = (end.value or []) if is_drain else [end.value] * (end.value is not None)
        for message in found:
            self.dequeued.setdefault(message, []).append(end)
        if is_drain:
            self.is_drained = self.is_drained or end.type == OK
        elif found:
            self._idle.clear()
            self.is_drained = False
        elif end.type == INFO:
            self.unnamed += 1
        else:
            self._idle[end.process] += 1
            self.is_drained = self.is_drained or self._idle[end.process] >= IDLE_DEQUEUES

    def missing(self) -> list[Op]:
        """Return the acknowledged enqueues whose message nobody dequeued."""
        left = (each for message, each in self.enqueued.items() if message not in self.dequeued)
        return [invoke for outcome, invoke in left if outcome == OK]

    def loss(self, enqueue: Op) -> Found:
        """Describe the loss of an enqueued message."""
        said = f"message {enqueue.value!r} of {named(enqueue)} never came"
        if (abandon := self.abandoned.get(enqueue.value)) is not None:
            said += f" again after {named(abandon)}"
        return "lost", said

    def deliveries(self) -> Iterable[Found]:
        """Yield the anomalies of the messages that were dequeued."""
        for message, (first, *others) in self.dequeued.items():
            got = f"{named(first)} got {message!r}"
            if message not in self.enqueued:
                yield "unexpected", f"{got}, which was never enqueued"
                continue
            outcome, invoke = self.enqueued[message]
            if outcome == FAIL:
                yield "G1a", f"{got}, although {named(invoke)} had failed"
            elif first.time < invoke.time:
                yield "future-read", f"{got} before {named(invoke)} began"
            if others:
                yield "duplicated", f"{got}, and so did {named(others[0])}"


def judge(history: Iterable[Op]) -> Verdict:
    """Check a queue's history. Raises ValueError for unknown operations or a repeated message."""
    messages = _Messages(history)
    missing = messages.missing()
    is_lost = messages.is_drained and len(missing) > messages.unnamed
    lost = [messages.loss(op) for op in missing if is_lost]
    anomalies, counts = collected([*lost, *messages.deliveries()])
    outcomes = {message: outcome for message, (outcome, _) in messages.enqueued.items()}
    figures = {
        "enqueued": sum(outcome == OK for outcome in outcomes.values()),
        "dequeued": len(messages.dequeued),
        "recovered": sum(outcomes.get(message) == INFO for message in messages.dequeued),
        **({"abandoned": len(messages.abandoned)} if messages.abandoned else {}),
        "anomalies": counts,
    }
    verdict = Verdict(not counts.keys() - ALLOWED, anomalies, figures)
    if is_lost and messages.last_read is not None:
        verdict.lose((mention(op), mention(messages.last_read)) for op in missing)
    if missing and not messages.is_drained:
        verdict.doubt("the queue was not read to its end")
    elif missing and not is_lost:
        verdict.doubt(f"dequeues with an unknown outcome may have taken the {len(missing)} missing")
    verdict.allow(ALLOWED)
    return verdict
