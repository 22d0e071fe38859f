"""Checks that a semaphore never has more holders than its limit.

`acquire` returns a token, higher than those of all earlier holders. `use` is a write that the
system only applies while this holder still has its place. So a holder certainly held the semaphore
from the completion of its `acquire` to the invocation of its last successful `use`. That needs no
clock, and holds under any fault: a paused holder that has lost its place has no later successful
`use`.
"""

from collections.abc import Iterable, Iterator
from operator import attrgetter

from jepsen.checkers import locks
from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import Op
from jepsen.histories.subhistories import Success, indexed, successes


def judge(history: Iterable[Op], limit: int) -> Verdict:
    """Check the history of a semaphore for `limit` holders, whose uses are fenced."""
    history = list(history)
    calls = indexed(history)
    acquired, uses = successes(calls, "acquire"), successes(calls, "use")
    together = list(_holders_at_each_entry(acquired, uses))
    found = locks.wrong_tokens(calls, history) | {
        "too-many-holders": [
            f"{locks.name_of(new, history)} entered while {len(others)} others held the semaphore: "
            + ", ".join([locks.name_of(each, history) for each in others])
            for *others, new in together
            if len(others) >= limit
        ]
    }
    anomalies, counts = collected((name, each) for name in found for each in found[name])
    figures = {
        "acquired": len(acquired),
        "used": len(uses),
        "most holders": max(map(len, together), default=0),
        "anomalies": counts,
    }
    return Verdict(not anomalies if acquired else None, anomalies, figures)


def _holders_at_each_entry(acquired: list[Success], uses: list[Success]) -> Iterator[list[Success]]:
    """Yield the certain holds at the beginning of each hold, which comes last."""
    last_use = {use.value: use.begun for use in uses}
    holds = [
        each._replace(begun=each.ended, ended=last_use.get(each.value, 0)) for each in acquired
    ]
    held: list[Success] = []
    for hold in sorted(holds, key=attrgetter("begun")):
        if hold.ended > hold.begun:
            held = [*(each for each in held if each.ended > hold.begun), hold]
            yield held
