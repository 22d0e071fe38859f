"""Checks that a lock has one holder at a time, and that former holders cannot use it.

`acquire` returns a fencing token, higher than all earlier ones. `use` sends it to the protected
resource, which refuses tokens lower than the highest one so far. `release` also has the token.
Only their successful completions need to show it: a process has the token of its last `acquire`.

A lock that expires may have two holders at the same time, because a paused holder does not know
that it has lost the lock. So this is a separate anomaly.
"""

from __future__ import annotations

from bisect import bisect
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import accumulate
from operator import attrgetter

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Call, Op
from jepsen.histories.subhistories import Success, indexed, successes, value_of


def judge(history: Iterable[Op], *, expires: bool = False) -> Verdict:
    """Check a history. Overlapping holds are always reported, but allowed if the lock `expires`."""
    history = list(history)
    calls = indexed(history)
    acquired, uses = successes(calls, "acquire"), successes(calls, "use")
    tokens = Counter(each.value for each in acquired)
    last = {each.value: each for each in acquired}
    anomalies = {
        "duplicate-token": [
            f"{_name(each, history)} got a token that was given {tokens[token]} times"
            for token, each in last.items()
            if tokens[token] > 1
        ],
        "token-order": list(_lower(acquired, history)),
        "use-after-loss": list(_lower(uses, history)),
        "future-read": list(_early(acquired, uses, history)),
        "unexpected": list(_foreign(calls, history)),
        "overlapping-holds": list(_overlaps(_holds(calls), history)),
    }
    anomalies = {name: examples for name, examples in anomalies.items() if examples}
    wrong = anomalies.keys() - ({"overlapping-holds"} if expires else set())
    figures = {"acquired": len(acquired), "used": len(uses)}
    return Verdict(not wrong if acquired else None, {**anomalies}, figures)


def _lower(found: list[Success], ops: list[Op]) -> Iterator[str]:
    """Operations with a lower token than one that had been granted or used before they began."""
    by_end = sorted(found, key=attrgetter("ended"))
    ends = [each.ended for each in by_end]
    highest = list(accumulate(by_end, partial(max, key=attrgetter("value"))))
    for each in found:
        earlier = bisect(ends, each.begun)
        if earlier and each.value < highest[earlier - 1].value:
            yield f"{_name(each, ops)} after {_name(highest[earlier - 1], ops)}"


def _early(acquired: list[Success], uses: list[Success], ops: list[Op]) -> Iterator[str]:
    asked = {each.value: each.begun for each in reversed(acquired)}
    for use in uses:
        if use.ended < asked.get(use.value, 0):
            yield f"{_name(use, ops)} used the lock before anybody asked for this token"


def _foreign(calls: list[Call], history: list[Op]) -> Iterator[str]:
    """Operations that succeeded with another token than their process was given."""
    tokens = {}
    for call in calls:
        (_, process, f, *_), token = call.invoke, value_of(call)
        if call.end is None or call.end.type != OK:
            continue
        if f == "acquire":
            tokens[process] = token
        elif token is not None and token != tokens.get(process, token):
            who = f"process {process}'s {f} at {history[call.end.time].time / 1e9:.6f} s"
            yield f"{who} had token {token}, but it was given {tokens[process]}"


def _holds(calls: list[Call]) -> list[Success]:
    """The time of each hold: from its grant to the invocation of its release, or its last use."""
    holds: list[Success] = []
    places: dict[int | str, int] = {}
    """The current hold of each process."""
    for call in calls:
        invoke, end = call
        place = places.pop(invoke.process, None)
        if invoke.f == "acquire":
            if end is not None and end.type == OK:
                places[invoke.process] = len(holds)
                holds.append(Success(end.time, end.time, invoke.process, value_of(call)))
        elif place is not None:
            begun, _, process, token = holds[place]
            holds[place] = Success(begun, invoke.time, process, token)
            if invoke.f != "release":
                places[process] = place
    return holds


def _overlaps(holds: list[Success], ops: list[Op]) -> Iterator[str]:
    longest: Success | None = None
    for hold in sorted(holds, key=attrgetter("begun")):
        if longest and hold.begun < longest.ended:
            yield f"{_name(hold, ops)} got the lock while {_name(longest, ops)} held it"
        if longest is None or hold.ended > longest.ended:
            longest = hold


def _name(each: Success, ops: list[Op]) -> str:
    at_s = ops[each.begun].time / 1e9
    return f"process {each.process} with token {each.value} at {at_s:.6f} s"
