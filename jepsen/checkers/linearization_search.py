"""Searches for a linearization: an order in which one client could have executed all operations.

This is the algorithm of Wing and Gong: try the operations that began before any remaining one
completed, continue from the next state, and backtrack. With Lowe's cache, each combination of
executed operations and state is visited only once. Three rules speed it up:

- A read that is possible now is executed now.
- Among positions that only differ in operations with unknown outcomes, those with more of them are
  dropped.
- An operation with an unknown outcome must be observed before it is overwritten.

The problem is NP-complete, so the number of steps is limited. Progress earns further ones, so that
a long history is no harder than a short one.
"""

from __future__ import annotations

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterable, Iterator
from math import inf
from typing import Any, Final, NamedTuple

from jepsen.checkers.models import IMPOSSIBLE, UNKNOWN, Model, State
from jepsen.histories.operation import FAIL, OK, Op, new, spans

STEPS_EACH: Final = 20
"""The search for a linearization may call the model only a limited number of times. Each operation
that it manages to linearize raises that limit by this many calls, so that long histories do not
exhaust it."""
SKIPS_A_STEP: Final = 16
"""Scanning this many operations without calling the model counts as one step toward the search's
limit on work."""


class SearchOperation(NamedTuple):
    """An operation that took effect, or may have, with its positions in the history."""

    f: str
    argument: State
    result: State
    begun: int
    ended: float
    """Infinity if the outcome is unknown."""
    invoke: Op
    value: Any
    """What the explanation of a non-linearizable history shows: the result, or else the
    argument."""


def tasks(
    history: Iterable[Op], model: Model, *, keyed: bool = False
) -> dict[Any, list[SearchOperation]]:
    """Group a history's operations by key, in the order of their completions.

    Failed operations and reads with unknown outcomes are left out. If `keyed`, values are
    `[key, value]`, as with `jepsen.independent`; otherwise the key is None.
    """
    found: defaultdict[Any, list[SearchOperation]] = defaultdict(list)
    key = None
    for _, begun, ended, invoke, end in spans(history):
        f, argument = invoke.f, invoke.value
        result = None if end is None else end.value
        if keyed:
            key, argument, result = argument[0], argument[1], None if result is None else result[1]
        own, value = found[key], argument if result is None else result
        if type(argument) is list:
            argument = _hashable(argument)
        if end is not None and end.type == OK:
            result = _hashable(result) if type(result) is list else result
            own.append(new(SearchOperation, (f, argument, result, begun, ended, invoke, value)))
        elif (end is None or end.type != FAIL) and f not in model.reads:
            own.append(SearchOperation(f, argument, UNKNOWN, begun, inf, invoke, value))
    return found


def _hashable(values: list[Any]) -> State:
    return tuple([_hashable(each) if type(each) is list else each for each in values])


Position = tuple[State, int, int, int, bool, SearchOperation | None, Any]
"""A position is one state of the search. It is a plain tuple, for speed:

- the state of the object;
- `first`, the index of the first operation not executed yet, in the order of completions;
- `ahead`, a bit for each operation from `first` on that has already been executed;
- `unsure`, a bit for each executed operation with an unknown outcome;
- `useless`, true if the last operation has an unknown outcome and was not observed yet;
- the last operation, and the position before it.

For example, if operations 0, 1 and 3 are executed, `first` is 2 and `ahead` is 0b10.
"""


class Guess(NamedTuple):
    """Identical operations with unknown outcomes.

    It does not matter which of them took effect, so the search uses them in invocation order.
    """

    tasks: list[SearchOperation]
    bits: int
    """Each search state has a bitmap (`unsure`) of the operations with unknown outcomes that it has
    executed. This mask selects the bits of this group's operations."""


class LinearizationSearch:
    """Searches for a linearization of the operations on one object, such as a register.

    `farthest` is the search state in which the most operations had been linearized. It is used to
    explain why a history is not linearizable.
    """

    def __init__(self, found: list[SearchOperation], model: Model) -> None:
        self.model = model
        self.valid: bool | None = None
        self.steps = 0
        self.ended = [task for task in found if task.ended < inf]
        self._again = False
        """While this is true, the search is relaxed: an operation with an unknown outcome may take
        effect more than once. That is faster, and if it finds no linearization, the exact search
        would find none either."""
        self.farthest: Position = model.initial, 0, 0, 0, False, None, None
        self._start: Position = self.farthest
        self._seen: dict[tuple[int, int, State], list[int]] = {}
        """The visited search states. The key is the set of completed operations executed so far
        (`first` and `ahead`, see `Position`) and the object's state. The value lists the bitmaps of
        unknown-outcome operations with which that key was reached."""
        self._open: list[list[int]] = []
        """Item n lists the candidates for the next step while operation n is the first unexecuted
        one: that operation, and those that complete later but were invoked before it completed.
        Operations are numbered in the order of their completions."""
        self._opening: dict[int, list[int]] = {}
        """For each n, the operations that complete after operation n, but were invoked between the
        completions of operations n - 1 and n. From n on, they are candidates for the next step of
        the search."""
        unsure = (task for task in found if task.ended == inf)
        self._guesses = list(_guesses(sorted(unsure, key=lambda task: task.begun)))

    def run(self, steps: int) -> None:
        """Search for a linearization with about `steps` calls of the model. Set `valid` to whether
        there is one, or to None if the steps run out.

        A first, relaxed attempt lets operations with unknown outcomes take effect repeatedly. It is
        quick, because it need not track which of them were used, and it usually suffices to show
        that a wrong history has no linearization.
        """
        steps_max, ends = self.steps + steps, [task.ended for task in self.ended]
        self._open, self._opening = [], {}
        for position, task in enumerate(self.ended):
            if position and task.begun < ends[position - 1]:
                self._opening.setdefault(bisect(ends, task.begun), []).append(position)
        self._again = self.model.finite and bool(self._guesses)
        if self._again:
            before = self.steps
            self.valid = self._run(steps_max - steps // 2)
            # The relaxed search is final if it found no order, or one without repeats. Otherwise
            # the exact search runs, with at least half of the steps.
            self._again = self.valid is False or (self.valid is True and not self._repeats())
            steps_max = max(steps_max, self.steps + (steps_max - before) // 2)
        if not self._again:
            self.valid = self._run(steps_max)
        if self.valid is not False:
            self._seen, self._open, self._opening, self.farthest = {}, [], {}, self._start

    def order(self) -> list[SearchOperation]:
        """Return the longest partial linearization that the search has found, as a list of
        operations with the last one first."""
        found, position = [], self.farthest
        while position[5] is not None:
            found.append(position[5])
            position = position[6]
        return found

    def _repeats(self) -> bool:
        guessed = [task.begun for task in self.order() if task.result is UNKNOWN]
        return len(set(guessed)) < len(guessed)

    def misfits(self) -> list[SearchOperation]:
        """Return the completed operations that real time allows next after the longest partial
        linearization, but whose results the model rejects there."""
        _, first, ahead, *_ = self.farthest
        return [self.ended[at] for at in self._open[first] if not ahead >> (at - first) & 1]

    def states(self) -> set[State]:
        """Return all states that the modelled object (a register, for example) can have where the
        search for a linearization got stuck."""
        return {state for first, _, state in self._seen if first == self.farthest[1]}

    def _run(self, steps_max: int) -> bool | None:
        seen = self._seen = {}
        self.farthest, far, most = self._start, 0, 0
        stack, count = [self._start], len(self.ended)
        while stack:
            position = stack.pop()
            state, first, ahead, unsure, _, _, _ = position
            if first > far or (first == far and ahead.bit_count() > most):
                self.farthest, far, most = position, first, ahead.bit_count()
            if first == count:
                return True
            if self.steps > steps_max + STEPS_EACH * far:
                return None
            own = [unsure]
            others = seen.setdefault((first, ahead, state), own)
            if others is not own:
                self.steps += len(others) // SKIPS_A_STEP
                # Skip this position if it was reached with a subset of these unknown operations:
                # that visit had every choice that this one has.
                if any(not fewer & ~unsure for fewer in others):
                    continue
                others.append(unsure)
            if first >= len(self._open):
                self._widen(first)
            self._next(position, stack)
        return False

    def _widen(self, first: int) -> None:
        open_ = self._open
        while (position := len(open_)) <= first:
            found = open_[-1][1:] if position else []
            if not found or found[0] != position:
                found.insert(0, position)
            if position in self._opening:
                found += self._opening[position]
                found.sort()
            open_.append(found)
            self.steps += len(found) // SKIPS_A_STEP

    def _next(self, position: Position, stack: list[Position]) -> None:
        """Push onto the depth-first search's stack each search state that executing one more
        operation leads to, with the most promising on top.

        If the model accepts a pending read, only that successor is pushed. Otherwise the operation
        that completes first is on top.
        """
        state, first, ahead, _, useless, _, _ = position
        model, changes = self.model, []
        for index in self._open[first]:
            bit, task = 1 << (index - first), self.ended[index]
            if ahead & bit:
                continue
            if task[0] in model.reads:
                self.steps += 1
                if model.step(state, task[0], task[1], task[2]) is not IMPOSSIBLE:
                    stack.append(_done(position, bit, task, state))
                    return
            elif not (useless and task[0] in model.overwrites):
                changes.append((bit, task))
        if self._guesses:
            stack += self._guessed(position)
        while changes:
            bit, task = changes.pop()
            self.steps += 1
            after = model.step(state, task[0], task[1], task[2])
            if after is not IMPOSSIBLE:
                stack.append(_done(position, bit, task, after))

    def _guessed(self, position: Position) -> Iterator[Position]:
        """Yield the search states that follow from `position` if one more operation with an unknown
        outcome takes effect."""
        state, first, ahead, unsure, useless, _, _ = position
        end = self.ended[first].ended
        for number, (some, bits) in enumerate(self._guesses, 1):
            if some[0].begun > end:
                return
            used = (unsure & bits).bit_count()
            task = some[used] if used < len(some) else None
            if task is None or task.begun > end or (useless and task.f in self.model.overwrites):
                self.steps += not number % SKIPS_A_STEP
                continue
            self.steps += 1
            after = self.model.step(state, task.f, task.argument, UNKNOWN)
            if after is not IMPOSSIBLE and after != state:
                more = 0 if self._again else unsure | (bits & -bits) << used
                yield after, first, ahead, more, True, task, position


def _done(position: Position, bit: int, task: SearchOperation, state: State) -> Position:
    ahead = position[2] | bit
    # Count the trailing one bits: `first` advances over that many executed operations.
    more = (~ahead & (ahead + 1)).bit_length() - 1
    return state, position[1] + more, ahead >> more, position[3], False, task, position


def _guesses(unsure: Iterable[SearchOperation]) -> Iterator[Guess]:
    alike: dict[tuple[str, State], list[SearchOperation]] = {}
    for task in unsure:
        alike.setdefault((task.f, task.argument), []).append(task)
    position = 0
    for same in alike.values():
        yield Guess(same, (1 << len(same)) - 1 << position)
        position += len(same)
