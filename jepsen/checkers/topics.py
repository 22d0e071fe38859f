"""Checks that every broker knows the acknowledged state of each topic at the end.

All operations except `look` set the state of a topic. Their value is its name and its state: the
number of partitions and the retention time, or None if deleted. Each topic belongs to one process.
A `look` returns the state of all topics on one broker. Brokers learn of changes with a delay, so
only the last look of each process counts.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import INFO, OK, Op, named, spans

LOOK: Final = "look"


class Known:
    """Each topic's possible states, and what each process saw in its last `look`.

    A `look` lists all topics on one broker.
    """

    def __init__(self) -> None:
        self.states: defaultdict[str, list[Any]] = defaultdict(lambda: [None])
        """The states (partition count and retention, or None if deleted) that each topic may have
        now. There are several after a change with an unknown outcome."""
        self.seen: dict[int | str, dict[str, Any]] = {}
        self._looks: dict[int | str, Op] = {}

    def hear(self, op: Op) -> None:
        """Update what is known about the topics from one completed operation: a change of a topic,
        or a `look`, which lists all topics on one broker."""
        if op.f == LOOK:
            if op.type == OK:
                self.seen[op.process], self._looks[op.process] = op.value, op
        elif op.type in (OK, INFO):
            name, state = op.value
            self.states[name] = [state] if op.type == OK else [*self.states[name], state]

    def wrong(self, process: int | str) -> Iterator[str]:
        """Yield a message for each topic that this process, when it last listed the topics, saw in
        a state which the history's changes do not allow."""
        seen, who = self.seen[process], named(self._looks[process])
        for name in sorted(self.states.keys() | seen.keys()):
            if seen.get(name) not in self.states[name]:
                states = " or ".join(map(str, self.states[name]))
                yield f"{who} saw {name} as {seen.get(name)}, expected {states}"


def judge(history: Iterable[Op]) -> Verdict:
    """Check that, at the end of a history of topic changes, every broker shows each topic as it was
    last acknowledged. Only the history's own clients may have changed the topics."""
    known = Known()
    changes = 0
    for _, _, _, invoke, end in spans(history):
        known.hear(end or invoke._replace(type=INFO))
        changes += invoke.f != LOOK and end is not None and end.type == OK
    wrong = [sentence for process in known.seen for sentence in known.wrong(process)]
    anomalies = {"lost-change": wrong} if wrong else {}
    figures = {"changes": changes, "topics": len(known.states)}
    return Verdict(not wrong if changes and known.seen else None, {**anomalies}, figures)
