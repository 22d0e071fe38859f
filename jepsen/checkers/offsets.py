"""Checks that a consumer group keeps committed offsets, and only those of its members.

Members `join`, and get their generation, member id and keys. They `commit` offsets of keys, each
offset once. Some commits are `late`: they use the identity before the last join. Any process may
`fetch` committed offsets; -1 means none.

So each key is a register that must be linearizable. Since no value is written twice, this needs no
search (Gibbons and Korach, 1997). Take an offset's commit and the fetches that returned it. The
offset must be current from the earliest of their completions until the latest of their invocations,
and no other offset may be current in between. If that interval is empty, the offset was current at
one moment between the two.

For example, the commit of 7 completes at line 10, and a fetch that begins at line 30 returns 7. A
commit of 8 that runs from line 15 to line 20 was then lost.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import accumulate
from math import inf
from typing import Any, Final, NamedTuple

from jepsen.checkers.verdict import Verdict, collected
from jepsen.histories.operation import FAIL, OK, Op, Span, named, new
from jepsen.histories.subhistories import Success, indexed, successes

NOTHING: Final = -1


def judge(history: Iterable[Op]) -> Verdict:
    """Check that a consumer group keeps its committed offsets, and accepts commits only from its
    current members. Only the history's own clients may have committed in the group."""
    group = _Group(list(history))
    found = {
        "two-owners": group.two_owners(),
        "generation-order": group.going_back(),
        "zombie-commit": group.zombies(),
        "unexpected": group.unexpected(),
        "lost-commit": group.lost(),
    }
    anomalies, counts = collected((name, each) for name in found for each in found[name])
    figures = {
        "generations": len({join.value["generation"] for join in group.joins}),
        "committed": sum(commit.acknowledged for commit in group.commits.values()),
        "fetched": len(group.fetches),
        "anomalies": counts,
    }
    seen = figures["committed"] and figures["fetched"]
    return Verdict(False if anomalies else True if seen else None, anomalies, figures)


class _Commit(NamedTuple):
    """An offset commit that succeeded or has an unknown outcome."""

    begun: int
    ended: float
    """If the commit took effect, it did so by this line of the history."""
    acknowledged: bool
    fenced: bool
    """Whether the coordinator had to reject the commit, because its member id had been replaced or
    a newer generation already existed."""


class _Life(NamedTuple):
    """A consumer's membership in one generation of its group.

    `over` is the position in the history by which a newer generation is known to exist, or
    infinity.
    """

    member: str
    over: float


NOBODY: Final = _Life("", inf)


class _There(NamedTuple):
    """A span of the history in which `offset` must have been a partition's committed offset.

    If `until` is before `since`, the offset need only have been the committed one at some moment
    between the two.
    """

    since: float
    until: float
    offset: int


class _Group:
    """Checks the operations of one consumer group. Times are line numbers in the history."""

    def __init__(self, history: list[Op]) -> None:
        self._history = history
        calls = indexed(history)
        self.joins, self.fetches = successes(calls, "join"), successes(calls, "fetch")
        newest = sorted((-join.value["generation"], join.ended) for join in self.joins)
        self._generations = [generation for generation, _ in newest]
        self._given = list(accumulate((ended for _, ended in newest), min, initial=inf))
        """Sort the group's successful joins by generation, newest first. Item n is then the
        earliest position in the history at which one of the first n joins completed; item 0 is
        infinite."""
        self.commits = dict(self._commits(calls))
        self._fetched = self._all_fetched()

    def _over(self, generation: int) -> float:
        """Return the position in the history from which the consumer group is known to have a
        generation newer than `generation`, or infinity if it never has."""
        return self._given[bisect_left(self._generations, -generation)]

    def _commits(self, calls: Iterable[Span]) -> Iterator[tuple[tuple[str, int], _Commit]]:
        """Yield each offset commit that succeeded or has an unknown outcome, with its partition and
        offset."""
        lives: defaultdict[int | str, tuple[_Life, _Life]] = defaultdict(lambda: (NOBODY, NOBODY))
        """Each process's current and previous membership."""
        for _, begun, place, invoke, end in calls:
            now, before = lives[invoke.process]
            ok = end is not None and end.type == OK
            if end is not None and ok and invoke.f == "join":
                life = _Life(end.value["member"], self._over(end.value["generation"]))
                lives[invoke.process] = life, now
            elif invoke.f in ("commit", "late") and (end is None or end.type != FAIL):
                life = before if invoke.f == "late" else now
                replaced = life is not NOBODY and life.member != now.member
                fenced = replaced or life.over < begun
                ended = place if ok else inf
                taken = ended if fenced else min(ended, life.over)
                commit = new(_Commit, (begun, taken, ok, fenced))
                yield (str(invoke.value[0]), invoke.value[1]), commit

    def _all_fetched(self) -> dict[tuple[str, int], _There]:
        """Map each (partition, offset) that an offset fetch returned to the earliest completion and
        the latest invocation among those fetches."""
        since: dict[tuple[Any, int], int] = {}
        until: dict[tuple[Any, int], int] = {}
        for fetch in self.fetches:
            for place in fetch.value.items():
                until[place] = fetch.begun
                if fetch.ended < since.get(place, inf):
                    since[place] = fetch.ended
        return {
            (str(key), offset): new(_There, (first, until[key, offset], offset))
            for (key, offset), first in since.items()
        }

    def two_owners(self) -> Iterator[str]:
        """Yield a message whenever two members of a consumer group were assigned the same partition
        in the same generation."""
        owners: dict[tuple[int, int], Success] = {}
        for join in self.joins:
            generation = join.value["generation"]
            for key in join.value["keys"]:
                owner = owners.setdefault((generation, key), join)
                if _named(owner) != _named(join):
                    both = f"{self._at(owner.begun)} and {self._at(join.begun)}"
                    yield f"{both} were both assigned key {key} in generation {generation}"

    def going_back(self) -> Iterator[str]:
        """Yield a message for each member that joined the consumer group and got an old generation,
        although a newer one existed before the join began."""
        for join in self.joins:
            generation = join.value["generation"]
            if self._over(generation) < join.begun:
                yield f"{self._at(join.begun)} got generation {generation} after a newer one"

    def zombies(self) -> Iterator[str]:
        """Describe commits that took effect although their member should have been fenced."""
        for (key, offset), commit in self.commits.items():
            if commit.fenced and (commit.acknowledged or (key, offset) in self._fetched):
                who = self._at(commit.begun)
                yield f"{who} set key {key} to {offset} after its membership ended"

    def unexpected(self) -> Iterator[str]:
        """Describe fetched offsets that were not committed yet, or whose commit was refused."""
        for (key, offset), fetched in self._fetched.items():
            commit = self.commits.get((key, offset))
            if offset != NOTHING and (commit is None or commit.begun > fetched.since):
                who = self._at(fetched.since)
                yield f"{who} has offset {offset} for key {key}, which was not committed"

    def lost(self) -> Iterator[str]:
        """Yield a message for each lost offset commit: a partition's committed offset went back to
        an older one after a newer one had been committed or fetched."""
        keys: defaultdict[str, list[_There]] = defaultdict(list)
        for (key, _), there in self._there():
            keys[key].append(there)
        for key, found in keys.items():
            longest = _There(-1, -1, NOTHING)
            for each in sorted(found, key=lambda each: min(each.since, each.until)):
                if each.since < longest.until:
                    again = f"but {longest.offset} again in {self._at(longest.until)}"
                    first = self._at(min(each.since, each.until))
                    yield f"key {key} had {each.offset} by {first}, {again}"
                if each.since < each.until > longest.until:
                    longest = each

    def _there(self) -> Iterator[tuple[tuple[str, int], _There]]:
        """Yield each (partition, offset) that was committed or fetched, with the period of the
        history in which it must have been the partition's committed offset."""
        for place, (since, until, offset) in self._fetched.items():
            commit = self.commits.get(place)
            if offset == NOTHING:
                yield place, _There(-1, until, offset)
            elif commit is not None:
                ended, begun = min(since, commit.ended), max(until, commit.begun)
                yield place, new(_There, (ended, begun, offset))
        for place, commit in self.commits.items():
            if commit.acknowledged and place not in self._fetched:
                yield place, new(_There, (commit.ended, commit.begun, place[1]))

    def _at(self, place: float) -> str:
        return named(self._history[int(place)])


def _named(join: Success) -> str:
    """Return a member's instance id, which a static member keeps, or else its member id."""
    return str(join.value.get("instance") or join.value["member"])
