"""Checks that a set keeps its elements. Jepsen's name for this is set-full.

Clients `add` elements, each once, and `read` the whole set. An element is known from the completion
of its add, or of the first read that has it. Each element has one of four fates:

    the last read   a read that began after it was known lacks it   fate
    has it          no                                              stable
    has it          yes                                             stale
    lacks it        no                                              never read
    lacks it        yes                                             lost

A lost element whose add was never acknowledged is reported as a "dirty-read" instead: the system
has broken no promise to the writer, but has shown a reader a write that it then rolled back.

A set may pass all this and still not be `linearizable`. Then the first impossible read is reported
as "misplaced".
"""

from bisect import bisect
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sized
from itertools import filterfalse
from math import inf
from operator import attrgetter
from typing import Any

from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import FAIL, Op, mention, named
from jepsen.histories.subhistories import Success, indexed, successes


def judge(history: Iterable[Op], *, linearizable: bool = False) -> Verdict:
    """Check that a set, to which clients add elements and which they read whole, loses no element.
    Elements that are only missing for a while (stale) are reported, but are an error only if
    `linearizable`."""
    history = list(history)
    calls = indexed(history)
    # As in Jepsen, a read that returns nothing has found no element.
    reads = [read._replace(value=read.value or ()) for read in successes(calls, "read")]
    added = {
        invoke.value: begun
        for _, begun, _, invoke, end in calls
        if invoke.f == "add" and (end is None or end.type != FAIL)
    }
    adds = successes(calls, "add")
    misplaced = _misplaced(added, adds, reads, history) if linearizable else ""
    if linearizable and reads and not misplaced:  # no other anomaly is possible
        last = set(reads[-1].value)
        return _verdict(added, [x for x in added if x not in last], {}, linearizable=True)
    known = _known(adds, reads)
    there = _last(reads, added, set.intersection)
    missing = _last(reads, added, set.difference)
    fates: defaultdict[str, list[Any]] = defaultdict(list)
    for element in added:
        fate = _fate(known.get(element, inf), there.get(element, -1), missing.get(element, -1))
        fates[fate].append(element)
    twice = dict(_duplicated(reads))
    starts = [read.begun for read in reads]
    lost = {  # with the first of the reads that all lack it
        x: (history[added[x]], history[starts[bisect(starts, max(known[x], there.get(x, -1)))]])
        for x in fates["lost"]
    }
    acknowledged = {add.value for add in adds}
    found = {
        "lost": [
            f"element {x!r} of {named(add)} is missing in {named(read)}, and in all later reads"
            for x, (add, read) in lost.items()
            if x in acknowledged
        ],
        "dirty-read": [
            f"element {x!r} of {named(add)} was never acknowledged. "
            f"It is in {named(history[there[x]])}, "
            f"but missing in {named(read)}, and in all later reads"
            for x, (add, read) in lost.items()
            if x not in acknowledged
        ],
        "stale": [f"{x!r} is missing in {named(history[missing[x]])}" for x in fates["stale"]],
        "duplicated": [f"{x!r} is repeated in {named(history[at])}" for x, at in twice.items()],
        "unexpected": [f"{x!r} is in {named(history[known[x]])}" for x in known if x not in added],
    }
    if misplaced and not any(found.values()):
        found["misplaced"] = [misplaced]
    verdict = _verdict(added, fates["never-read"], found, linearizable=linearizable)
    verdict.lose((mention(lost[x][0]), mention(lost[x][1])) for x in lost if x in acknowledged)
    return verdict


def _verdict(
    added: Sized, unread: list[Any], found: dict[str, list[str]], *, linearizable: bool
) -> Verdict:
    anomalies, counts = collected((name, each) for name in found for each in found[name])
    wrong = anomalies.keys() - (set() if linearizable else {"stale"})
    seen = len(added) - len(unread) - counts.get("lost", 0) - counts.get("dirty-read", 0)
    figures = {"added": len(added), "seen": seen, "never-read": unread, "anomalies": counts}
    return Verdict(False if wrong else True if seen else None, anomalies, figures)


def _known(adds: list[Success], reads: list[Success]) -> dict[Any, int]:
    """Map each element of the tested set to the position in the history from which it is known to
    exist: the first completion of its add, or of a read that returned it."""
    known: dict[Any, int] = {}
    seen = set[Any]()
    for read in sorted(reads, key=attrgetter("ended")):
        fresh = list(filterfalse(seen.__contains__, read.value))
        seen.update(fresh)
        known.update(dict.fromkeys(fresh, read.ended))
    for add in adds:
        if add.ended < known.get(add.value, inf):
            known[add.value] = add.ended
    return known


def _last(
    reads: list[Success],
    elements: Iterable[Any],
    pick: Callable[[set[Any], Iterable[Any]], set[Any]],
) -> dict[Any, int]:
    """Map each element to the position in the history at which the last read with it, or the last
    read without it, began. `pick` decides which: it gets the remaining elements and a read's
    result, and returns the elements for which that read counts."""
    left, found = set(elements), dict[Any, int]()
    for read in reversed(reads):
        picked = pick(left, read.value)
        found.update(dict.fromkeys(picked, read.begun))
        left -= picked
    return found


def _fate(known: float, there: int, missing: int) -> str:
    if there > missing:
        return "stale" if known < missing else "stable"
    return "lost" if known < missing else "never-read"


def _duplicated(reads: list[Success]) -> Iterator[tuple[Any, int]]:
    for read in reads:
        if len(set(read.value)) < len(read.value):
            yield from ((x, read.begun) for x, times in Counter(read.value).items() if times > 1)


def _misplaced(
    begun: dict[Any, int], adds: list[Success], reads: list[Success], history: list[Op]
) -> str:
    """Describe the first read that makes the history of a grow-only set not linearizable, or return
    "" if there is none.

    The set only grows, so reads must take effect in the order of their sizes. Each one is placed as
    early as possible: after the previous read, and after the invocations of its elements' adds.
    """
    missing = deque(add.value for add in sorted(adds, key=attrgetter("ended")))
    ended = {add.value: add.ended for add in adds}
    now, before = 0, set[Any]()
    for read in sorted(reads, key=lambda read: (len(read.value), read.begun)):
        elements = set(read.value)
        gained, who = elements - before, history[read.begun]
        if len(elements) < len(read.value) or not gained <= begun.keys():
            return f"{named(who)} has an element more often than it was added"
        if len(elements) < len(before) + len(gained):
            new, old = min(gained, key=str), min(before - elements, key=str)
            said = f"has {new!r} without {old!r}, and another has {old!r} without {new!r}"
            return f"{named(who)} {said}"
        now = max(now, read.begun, *map(begun.__getitem__, gained))
        if now > read.ended:
            return f"{named(who)} has {max(elements, key=begun.__getitem__)!r} before it was added"
        while missing and missing[0] in elements:
            missing.popleft()
        if missing and ended[missing[0]] < now:
            said = f"has {len(elements)} elements without {missing[0]!r}, which was added before"
            return f"{named(who)} {said}"
        before = elements
    return ""
