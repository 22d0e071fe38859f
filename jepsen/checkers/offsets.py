"""Checks that a consumer group keeps committed offsets, and only those of its members.

Members `join`, and get their generation, member id and keys (partitions). They `commit` offsets of
keys, each offset once. Some commits are `late`: they use the identity before the last join. Any
process may `fetch` committed offsets; -1 means none. Times are line numbers in the history.

    Anomaly            The rule that it breaks
    ----------------   ---------------------------------------------------------------------------
    two-owners         In one generation, a key is assigned to one member.
    generation-order   A join gets no older generation than one that completed before it began.
    zombie-commit      A commit has no effect if its member id was replaced, or if a join had got
                       a newer generation before the commit began.
    unexpected         A fetched offset has a commit that did not fail, and that began before the
                       fetch completed.
    lost-commit        A key never goes back to an offset that another one has replaced.

The last rule makes each key a linearizable register. Since no value is written twice, this needs no
search (Gibbons and Korach, 1997). Take an offset's commit and the fetches that returned it. The
earliest of their completions and the latest of their invocations bound the offset's *zone*:

- If the completion comes first, the zone is *forward*. The offset was current throughout, so the
  zone may neither overlap another forward zone, nor contain a backward one.
- Otherwise the zone is *backward*. The offset was current at some moment in it.

For example, the commit of 7 completes at line 10, and a fetch that begins at line 30 returns 7. A
commit of 8 that runs from line 15 to line 20 was then lost.
"""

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
"""What a fetch returns for a key without a committed offset."""
_BEFORE_THE_HISTORY: Final = -1

_KeyAndOffset = tuple[str, int]
"""The key is text, because it is text in the result of a fetch that was stored as JSON."""


def judge(history: Iterable[Op]) -> Verdict:
    """Check that a consumer group keeps its committed offsets, and accepts commits only from its
    current members. Only the history's own clients may have committed in the group."""
    group = _Group(list(history))
    rules = {
        "two-owners": group.keys_with_two_owners(),
        "generation-order": group.joins_of_old_generations(),
        "zombie-commit": group.zombie_commits(),
        "unexpected": group.unexpected_offsets(),
        "lost-commit": group.lost_commits(),
    }
    anomalies, counts = collected((name, message) for name in rules for message in rules[name])
    committed = sum(commit.is_acknowledged for commit in group.commits.values())
    figures = {
        "generations": len({join.value["generation"] for join in group.joins}),
        "committed": committed,
        "fetched": len(group.fetches),
        "anomalies": counts,
    }
    if anomalies:
        return Verdict(False, anomalies, figures)
    if committed and group.fetches:
        return Verdict(True, anomalies, figures)
    return Verdict(None, anomalies, figures)


class _Commit(NamedTuple):
    """An offset commit that succeeded or has an unknown outcome."""

    begun: int
    applied_by: float
    """If the commit took effect, it did so by this line. Infinity if there is no such bound."""
    is_acknowledged: bool
    is_fenced: bool
    """Whether the coordinator had to reject the commit."""


class _Zone(NamedTuple):
    """The bounds of the operations that committed or fetched one offset of one key."""

    first_completion: float
    last_invocation: float
    offset: int

    def start(self) -> float:
        if self.first_completion < self.last_invocation:
            return self.first_completion
        return self.last_invocation


class _Membership(NamedTuple):
    """What a process got from one join."""

    member_id: str
    superseded_at: float
    """The line at which a join first got a newer generation, or infinity."""


_NO_MEMBERSHIP: Final = _Membership("", inf)


class _Group:
    """The operations of one consumer group. Each public method checks one rule, and yields a
    message for each violation."""

    def __init__(self, history: list[Op]) -> None:
        calls = indexed(history)
        self._history = history
        self.joins = successes(calls, "join")
        self.fetches = successes(calls, "fetch")
        self._generations = _Generations(self.joins)
        self.commits = _commits(calls, self._generations)
        self._fetched = _zones_of_fetches(self.fetches)

    def keys_with_two_owners(self) -> Iterator[str]:
        owners: dict[tuple[int, int], Success] = {}
        for join in self.joins:
            generation = join.value["generation"]
            for key in join.value["keys"]:
                owner = owners.setdefault((generation, key), join)
                if owner is not join and _identity(owner) != _identity(join):
                    both = f"{self._name(owner.begun)} and {self._name(join.begun)}"
                    yield f"{both} were both assigned key {key} in generation {generation}"

    def joins_of_old_generations(self) -> Iterator[str]:
        for join in self.joins:
            generation = join.value["generation"]
            if self._generations.superseded_at(generation) < join.begun:
                yield f"{self._name(join.begun)} got generation {generation} after a newer one"

    def zombie_commits(self) -> Iterator[str]:
        for (key, offset), commit in self.commits.items():
            if commit.is_fenced and (commit.is_acknowledged or (key, offset) in self._fetched):
                who = self._name(commit.begun)
                yield f"{who} set key {key} to {offset} after its membership ended"

    def unexpected_offsets(self) -> Iterator[str]:
        for (key, offset), fetched in self._fetched.items():
            if offset == NOTHING:
                continue
            commit = self.commits.get((key, offset))
            if commit is None or commit.begun > fetched.first_completion:
                who = self._name(fetched.first_completion)
                yield f"{who} has offset {offset} for key {key}, which was not committed"

    def lost_commits(self) -> Iterator[str]:
        for key, zones in self._zones_by_key().items():
            # Of the forward zones that have started, this one ends last.
            current = _Zone(_BEFORE_THE_HISTORY, _BEFORE_THE_HISTORY, NOTHING)
            for zone in sorted(zones, key=_Zone.start):
                if zone.first_completion < current.last_invocation:
                    had = f"had {zone.offset} by {self._name(zone.start())}"
                    again = f"{current.offset} again in {self._name(current.last_invocation)}"
                    yield f"key {key} {had}, but {again}"
                is_forward = zone.first_completion < zone.last_invocation
                if is_forward and zone.last_invocation > current.last_invocation:
                    current = zone

    def _zones_by_key(self) -> dict[str, list[_Zone]]:
        """Return the zones of the offsets that are known to have been current.

        A commit with an unknown outcome has none unless its offset was fetched. Nor has a fetched
        offset without a commit, which is `unexpected`.
        """
        zones: defaultdict[str, list[_Zone]] = defaultdict(list)
        for (key, offset), fetched in self._fetched.items():
            commit = self.commits.get((key, offset))
            if offset == NOTHING:
                zones[key].append(_Zone(_BEFORE_THE_HISTORY, fetched.last_invocation, offset))
            elif commit is not None:
                first_completion = min(fetched.first_completion, commit.applied_by)
                last_invocation = max(fetched.last_invocation, commit.begun)
                zones[key].append(new(_Zone, (first_completion, last_invocation, offset)))
        for (key, offset), commit in self.commits.items():
            if commit.is_acknowledged and (key, offset) not in self._fetched:
                zones[key].append(new(_Zone, (commit.applied_by, commit.begun, offset)))
        return zones

    def _name(self, line: float) -> str:
        return named(self._history[int(line)])


class _Generations:
    """Tells from which line on a generation is known to be over."""

    def __init__(self, joins: list[Success]) -> None:
        newest_first = sorted((-join.value["generation"], join.ended) for join in joins)
        completions = [ended for _, ended in newest_first]
        self._negated = [negated for negated, _ in newest_first]
        """The generation of each join, negated, because `bisect` needs an ascending order."""
        self._first_completions = list(accumulate(completions, min, initial=inf))
        """Item n is the earliest completion among the n joins with the newest generations."""

    def superseded_at(self, generation: int) -> float:
        """Return the first line at which a join got a newer generation, or infinity."""
        newer_joins = bisect_left(self._negated, -generation)
        return self._first_completions[newer_joins]


def _commits(calls: Iterable[Span], generations: _Generations) -> dict[_KeyAndOffset, _Commit]:
    """Return the commits that did not fail. `calls` are in the order of their invocations."""
    commits: dict[_KeyAndOffset, _Commit] = {}
    # The memberships of each process, from its last join and from the one before.
    latest: dict[int | str, _Membership] = {}
    previous: dict[int | str, _Membership] = {}
    for _, begun, ended, invoke, end in calls:
        process = invoke.process
        if invoke.f == "join" and end is not None and end.type == OK:
            superseded_at = generations.superseded_at(end.value["generation"])
            previous[process] = latest.get(process, _NO_MEMBERSHIP)
            latest[process] = _Membership(end.value["member"], superseded_at)
        elif invoke.f in ("commit", "late") and (end is None or end.type != FAIL):
            held = latest.get(process, _NO_MEMBERSHIP)
            used = previous.get(process, _NO_MEMBERSHIP) if invoke.f == "late" else held
            is_replaced = used is not _NO_MEMBERSHIP and used.member_id != held.member_id
            is_fenced = is_replaced or used.superseded_at < begun
            is_acknowledged = end is not None and end.type == OK
            applied_by = ended if is_acknowledged else inf
            # A commit may be delayed, but not beyond its generation. A fenced one that took effect
            # all the same is a zombie, of which that cannot be assumed.
            if not is_fenced and used.superseded_at < applied_by:
                applied_by = used.superseded_at
            commit = new(_Commit, (begun, applied_by, is_acknowledged, is_fenced))
            commits[str(invoke.value[0]), invoke.value[1]] = commit
    return commits


def _zones_of_fetches(fetches: list[Success]) -> dict[_KeyAndOffset, _Zone]:
    """Return each fetched offset's zone, without regard to its commit. `fetches` are in the order
    of their invocations."""
    first_completions: dict[tuple[Any, int], int] = {}
    last_invocations: dict[tuple[Any, int], int] = {}
    for fetch in fetches:
        for key_and_offset in fetch.value.items():
            last_invocations[key_and_offset] = fetch.begun
            if fetch.ended < first_completions.get(key_and_offset, inf):
                first_completions[key_and_offset] = fetch.ended
    return {
        (str(key), offset): new(_Zone, (first_completion, last_invocations[key, offset], offset))
        for (key, offset), first_completion in first_completions.items()
    }


def _identity(join: Success) -> str:
    """Return a member's instance id, which a static member keeps, or else its member id."""
    return str(join.value.get("instance") or join.value["member"])
