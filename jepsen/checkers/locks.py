"""Checks that a lock has one holder at a time, and that former holders cannot use it.

`acquire` returns a fencing token, higher than all earlier ones. `use` sends it to the protected
resource, which refuses tokens lower than the highest one so far. `release` also has the token.
Only their successful completions need to show it: a process has the token of its last `acquire`.

A lock that expires may have two holders at the same time, because a paused holder does not know
that it has lost the lock. So this is a separate anomaly.
"""

from bisect import bisect
from collections import Counter
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Any

from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import (
    FAIL,
    HEAL,
    INFO,
    INVOKE,
    NEMESIS,
    OK,
    RUN,
    Op,
    Span,
    named,
    new,
)
from jepsen.histories.subhistories import Success, indexed, successes


def judge(history: Iterable[Op], *, expires: bool = False, lease_s: float = 0) -> Verdict:
    """Check the history of a lock with fencing tokens.

    Two processes that hold the lock at once are always reported. That makes the verdict invalid
    unless the lock `expires`, as a lease does. Even then it is invalid if no fault was active, and
    the second process got the lock less than `lease_s` seconds after the first one requested it.
    """
    history = list(history)
    calls = indexed(history)
    acquired, uses = successes(calls, "acquire"), successes(calls, "use")
    found = wrong_tokens(calls, history) | {
        "use-after-loss": _lower(uses, history),
        "overlapping-holds": _overlaps(_holds(calls), history),
        "broken-lease": _within_leases(calls, history, lease_s),
    }
    anomalies, counts = collected((name, each) for name in found for each in found[name])
    wrong = anomalies.keys() - ({"overlapping-holds"} if expires else set())
    figures = {"acquired": len(acquired), "used": len(uses), "anomalies": counts}
    return Verdict(not wrong if acquired else None, anomalies, figures)


def wrong_tokens(calls: list[Span], history: list[Op]) -> dict[str, Iterable[str]]:
    """Return the messages for each anomaly of tokens, which a semaphore must not have either."""
    acquired = successes(calls, "acquire")
    tokens = Counter(each.value for each in acquired)
    last = {each.value: each for each in acquired}
    return {
        "duplicate-token": [
            f"{name_of(each, history)} got a token that was given {tokens[token]} times"
            for token, each in last.items()
            if tokens[token] > 1
        ],
        "token-order": _lower(acquired, history),
        "future-read": _early(acquired, successes(calls, "use"), history),
        "unexpected": _foreign(calls),
    }


def is_contended(history: Iterable[Op], limit: int = 1) -> bool:
    """Return whether any process asked for the lock while `limit` others held it."""
    holders, asking = set[int | str](), set[int | str]()
    for op in history:
        if op.f == "acquire":
            (asking.add if op.type == INVOKE else asking.discard)(op.process)
        if op.f == "acquire" and op.type == OK:
            holders.add(op.process)
        elif op.f in ("acquire", "release") or op.type in (FAIL, INFO):
            holders.discard(op.process)
        if len(holders) >= limit and asking:
            return True
    return False


def _lower(found: list[Success], ops: list[Op]) -> Iterator[str]:
    """Yield a message for each operation that succeeded with a lower fencing token than another one
    that had completed before it began."""
    by_end = sorted(found, key=attrgetter("ended"))
    ends = [each.ended for each in by_end]
    highest = by_end[:1]
    for each in by_end[1:]:
        highest.append(each if each.value > highest[-1].value else highest[-1])
    for each in found:
        earlier = bisect(ends, each.begun)
        if earlier and each.value < highest[earlier - 1].value:
            yield f"{name_of(each, ops)} after {name_of(highest[earlier - 1], ops)}"


def _early(acquired: list[Success], uses: list[Success], ops: list[Op]) -> Iterator[str]:
    asked = {each.value: each.begun for each in reversed(acquired)}
    for use in uses:
        if use.ended < asked.get(use.value, 0):
            yield f"{name_of(use, ops)} used the lock before anybody asked for this token"


def _foreign(calls: list[Span]) -> Iterator[str]:
    """Yield a message for each operation that succeeded with a fencing token other than the one
    that its process got from its last `acquire`."""
    tokens: dict[int | str, Any] = {}
    for _, _, _, invoke, end in calls:
        if invoke.f == "acquire" and (end is None or end.type == INFO):
            tokens.pop(invoke.process, None)  # It may have got any token.
        if end is None or end.type != OK:
            continue
        token = invoke.value if end.value is None else end.value
        if invoke.f == "acquire":
            tokens[end.process] = token
        elif token is not None and token != tokens.get(end.process, token):
            yield f"{named(end)} had token {token}, but it was given {tokens[end.process]}"


def _holds(calls: list[Span]) -> list[Success]:
    """Return each period in which a process held the lock: from the completion of its `acquire` to
    the invocation of its `release`, or else of its last `use`."""
    holds: list[list[Any]] = []
    current: dict[int | str, list[Any]] = {}
    for _, begun, ended, invoke, end in calls:
        process = invoke.process
        if invoke.f == "acquire":
            current.pop(process, None)
            if end is not None and end.type == OK:
                token = invoke.value if end.value is None else end.value
                holds.append(current.setdefault(process, [ended, ended, process, token]))
        elif process in current:
            current[process][1] = begun
            if invoke.f == "release":
                del current[process]
    return [new(Success, hold) for hold in holds]


def _overlaps(holds: list[Success], ops: list[Op]) -> Iterator[str]:
    longest: Success | None = None
    for hold in sorted(holds, key=attrgetter("begun")):
        if longest and hold.begun < longest.ended:
            yield f"{name_of(hold, ops)} got the lock while {name_of(longest, ops)} held it"
        if longest is None or hold.ended > longest.ended:
            longest = hold


def _within_leases(calls: list[Span], ops: list[Op], lease_s: float) -> Iterator[str]:
    """Yield a message for each process that got the lock during another holder's lease, while no
    fault was active. The lease certainly lasts until `lease_s` seconds after it was requested."""
    asked = {ended: begun for _, begun, ended, _, _ in calls}
    faults = [position for position, op in enumerate(ops) if op.process == NEMESIS and op.f != RUN]

    def is_calm(first: int, last: int) -> bool:
        before = bisect(faults, last)
        if not before:
            return True
        line = faults[before - 1]
        return line < first and ops[line].f == HEAL and ops[line].value is not None

    held: list[Success] = []
    for hold in sorted(_holds(calls), key=attrgetter("begun")):
        held = [each for each in held if each.ended > hold.begun]
        for other in held:
            first = min(asked[other.begun], asked[hold.begun])
            age_s = (ops[hold.begun].time - ops[first].time) / 1e9
            if 0 < age_s < lease_s and is_calm(first, hold.begun):
                yield f"{name_of(hold, ops)} got the lock during the lease of {name_of(other, ops)}"
                break
        held.append(hold)


def name_of(each: Success, ops: list[Op]) -> str:
    """Describe a holder's operation for a message."""
    at_s = ops[each.begun].time / 1e9
    return f"process {each.process} with token {each.value} at {at_s:.6f} s"
