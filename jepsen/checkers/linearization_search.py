"""Searches for a linearization: an order in which one client could have executed all operations.

An order is a linearization if all of these hold:

- It has every completed operation, and any of those with an unknown outcome.
- An operation comes after all that completed before it began.
- The model accepts each operation in turn, with its result.

The search is that of Wing and Gong: try the operations that began before any remaining one
completed, continue from the next state, and backtrack. To execute an operation with an unknown
outcome is to *guess* that it took effect. These rules prune the search, and lose no linearization:

1. A read that is possible now is executed now. It changes nothing, so waiting gains nothing.
2. A position is skipped if the same completed operations have led to the same state before, with
   the same guesses (Lowe's cache) or a subset of them. That visit had every choice that this has.
3. A guess must change the state, and is not overwritten at once. The order would do without it.
4. Identical operations with unknown outcomes are guessed in the order of their invocations. It
   does not matter which of them took effect.

A *relaxed* search comes first, in which an operation may be guessed more than once. It is quick,
because positions do not differ in their guesses. If it finds no order, there is none. If it finds
one without a repeat, that is a linearization. Otherwise the exact search decides.

The problem is NP-complete, so the number of steps is limited. A step is one call of the model.
Progress earns further ones, so that a long history is no harder than a short one.
"""

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from jepsen.checkers.models import IMPOSSIBLE, UNKNOWN, Model, State
from jepsen.histories.operation import FAIL, OK, Op, spans

STEPS_EACH: Final = 20
"""Each completed operation that the search has put in order raises its limit by this many steps."""
SKIPS_A_STEP: Final = 16
"""Scanning this many operations without calling the model counts as one step."""


@dataclass(slots=True, eq=False)
class SearchOperation:
    """An operation that took effect, or may have, with its lines in the history."""

    f: str
    argument: State
    result: State
    """`UNKNOWN` if the outcome is unknown."""
    begun: int
    ended: float
    """Infinity if the outcome is unknown."""
    invoke: Op
    value: Any
    """What the explanation of a non-linearizable history shows: the result, or else the
    argument."""


@dataclass(slots=True, eq=False, repr=False)
class Position:
    """A point of the search: the operations that are executed, and the state that they lead to.

    Completed operations are numbered in the order of their completions. For example, if 0, 1 and 3
    are executed, `first_pending` is 2 and `executed_ahead` is 0b10.
    """

    state: State
    first_pending: int
    """The number of the first completed operation that is not executed."""
    executed_ahead: int
    """Bit n is set if operation `first_pending + n` is executed."""
    guessed: int
    """A bit for each executed operation with an unknown outcome. It stays 0 in a relaxed search."""
    ends_with_guess: bool
    last: SearchOperation | None
    """The operation that led here from `previous`. Both are None at the start."""
    previous: Position | None

    def after(self, bit: int, operation: SearchOperation, state: State) -> Position:
        """Return the position after a completed operation, which has `bit` in `executed_ahead`."""
        first_pending = self.first_pending
        ahead = self.executed_ahead | bit
        if ahead == 1:  # the usual case, for speed
            first_pending += 1
            ahead = 0
        elif bit == 1:
            trailing_ones = (~ahead & (ahead + 1)).bit_length() - 1
            first_pending += trailing_ones
            ahead >>= trailing_ones
        return Position(state, first_pending, ahead, self.guessed, False, operation, self)


@dataclass(slots=True)
class _IdenticalOperations:
    """Operations with unknown outcomes that have the same name and argument."""

    operations: list[SearchOperation]
    """In the order of their invocations."""
    first_bit: int
    """The first operation's bit in `Position.guessed`. The others have the next higher ones."""
    mask: int
    """The bits of all of them."""


class LinearizationSearch:
    """Searches for a linearization of the operations on one object, such as a register.

    If `run` finds that there is none, `farthest`, `order`, `misfits` and `states` tell why.
    """

    def __init__(self, operations: list[SearchOperation], model: Model) -> None:
        """`operations` are in the order of their completions."""
        self.model = model
        self.valid: bool | None = None
        self.steps = 0
        self.completed = [operation for operation in operations if operation.result is not UNKNOWN]
        self._unknown = _group_unknown_outcomes(operations)
        self._start = Position(model.initial, 0, 0, 0, False, None, None)
        self.farthest = self._start
        """The position with the highest `first_pending`, and then the most operations ahead."""
        self._visits: dict[tuple[int, int, State], tuple[int, ...]] = {}
        """For each `first_pending`, `executed_ahead` and `state`, the `guessed` of its visits."""
        self._candidates: list[list[int]] = []
        """Item n has the numbers of the operations that real time allows next while `first_pending`
        is n: n itself, and the later ones that began before n completed. It grows as needed."""
        self._new_candidates: dict[int, list[int]] = {}
        """For each n, the later operations that began between the completions of n - 1 and n."""

    def run(self, steps: int) -> None:
        """Search with about `steps` calls of the model. Set `valid` to whether there is a
        linearization, or to None if the steps run out."""
        self._candidates = []
        self._new_candidates = _new_candidates(self.completed)
        self.valid = self._decide(steps)
        if self.valid is not False:
            # There is nothing to explain, and the searches of other keys need the memory.
            self.farthest = self._start
            self._visits = {}
            self._candidates = []
            self._new_candidates = {}

    def order(self) -> list[SearchOperation]:
        """Return the operations that lead to `farthest`, with the last one first."""
        operations = []
        position: Position | None = self.farthest
        while position is not None and position.last is not None:
            operations.append(position.last)
            position = position.previous
        return operations

    def misfits(self) -> list[SearchOperation]:
        """Return the completed operations that real time allows after `farthest`, but whose results
        the model rejects there."""
        first_pending = self.farthest.first_pending
        return [
            self.completed[number]
            for number in self._candidates[first_pending]
            if not self.farthest.executed_ahead & (1 << (number - first_pending))
        ]

    def states(self) -> set[State]:
        """Return all states that the object can have where the search got stuck."""
        stuck_at = self.farthest.first_pending
        return {state for first_pending, _, state in self._visits if first_pending == stuck_at}

    def _decide(self, steps: int) -> bool | None:
        steps_max = self.steps + steps
        # Unless the model is finite, repeated guesses could lead to new states for ever.
        if self._unknown and self.model.finite:
            valid = self._search(steps_max - steps // 2, is_relaxed=True)
            if valid is False:
                return False
            if valid and not self._repeats_a_guess():
                return True
            # The exact search gets half of the steps, even if the relaxed one has earned more.
            steps_max = max(steps_max, self.steps + steps // 2)
        return self._search(steps_max, is_relaxed=False)

    def _repeats_a_guess(self) -> bool:
        guesses = [operation for operation in self.order() if operation.result is UNKNOWN]
        return len(set(guesses)) < len(guesses)

    def _search(self, steps_max: int, *, is_relaxed: bool) -> bool | None:
        """Search depth first. Return whether there is an order, or None if the steps run out."""
        self._visits = {}
        self.farthest = self._start
        farthest_pending = 0
        most_ahead = 0
        operation_count = len(self.completed)
        stack = [self._start]
        while stack:
            position = stack.pop()
            first_pending = position.first_pending
            if first_pending > farthest_pending or (
                first_pending == farthest_pending
                and position.executed_ahead.bit_count() > most_ahead
            ):
                self.farthest = position
                farthest_pending = first_pending
                most_ahead = position.executed_ahead.bit_count()
            if first_pending == operation_count:
                return True
            if self.steps > steps_max + STEPS_EACH * farthest_pending:
                return None
            key = first_pending, position.executed_ahead, position.state
            visits = self._visits.get(key)
            if visits is None:
                self._visits[key] = (position.guessed,)
            elif self._is_redundant(position, visits):
                continue  # rule 2
            else:
                self._visits[key] = (*visits, position.guessed)
            if first_pending >= len(self._candidates):
                self._extend_candidates(first_pending)
            self._push_successors(position, stack, is_relaxed)
        return False

    def _is_redundant(self, position: Position, visits: tuple[int, ...]) -> bool:
        """Return whether one of the earlier `visits` made no guess that `position` has not made."""
        self.steps += len(visits) // SKIPS_A_STEP
        not_guessed = ~position.guessed
        for guessed in visits:  # noqa: SIM110 - a generator is slower
            if not guessed & not_guessed:
                return True
        return False

    def _extend_candidates(self, first_pending: int) -> None:
        number = len(self._candidates)
        while number <= first_pending:
            # The previous item, without its own operation, which is executed by now.
            candidates = self._candidates[-1][1:] if number else []
            if not candidates:
                candidates = [number]
            elif candidates[0] != number:
                candidates.insert(0, number)
            if number in self._new_candidates:
                candidates += self._new_candidates[number]
                candidates.sort()
            self._candidates.append(candidates)
            self.steps += len(candidates) // SKIPS_A_STEP
            number += 1

    def _push_successors(self, position: Position, stack: list[Position], is_relaxed: bool) -> None:
        """Push the positions that one more operation leads to, with the most promising on top:
        completed operations in the order of their completions, and guesses below them."""
        model = self.model
        state = position.state
        first_pending = position.first_pending
        changes = []
        for number in self._candidates[first_pending]:
            bit = 1 << (number - first_pending)
            if position.executed_ahead & bit:
                continue
            operation = self.completed[number]
            if operation.f in model.reads:
                self.steps += 1
                after = model.step(state, operation.f, operation.argument, operation.result)
                if after is not IMPOSSIBLE:
                    stack.append(position.after(bit, operation, state))
                    return  # rule 1
            elif not (position.ends_with_guess and operation.f in model.overwrites):  # rule 3
                changes.append((bit, operation))
        if self._unknown:
            self._push_guesses(position, stack, is_relaxed)
        while changes:
            bit, operation = changes.pop()
            self.steps += 1
            after = model.step(state, operation.f, operation.argument, operation.result)
            if after is not IMPOSSIBLE:
                stack.append(position.after(bit, operation, after))

    def _push_guesses(self, position: Position, stack: list[Position], is_relaxed: bool) -> None:
        model = self.model
        first_pending = position.first_pending
        ahead = position.executed_ahead
        next_completion = self.completed[first_pending].ended
        for scanned, identical in enumerate(self._unknown, 1):
            operations = identical.operations
            if operations[0].begun > next_completion:
                return  # The remaining groups began even later.
            used = (position.guessed & identical.mask).bit_count()
            operation = operations[used] if used < len(operations) else None  # rule 4
            if (
                operation is None
                or operation.begun > next_completion
                or (position.ends_with_guess and operation.f in model.overwrites)  # rule 3
            ):
                if scanned % SKIPS_A_STEP == 0:
                    self.steps += 1
                continue
            self.steps += 1
            after = model.step(position.state, operation.f, operation.argument, UNKNOWN)
            if after is not IMPOSSIBLE and after != position.state:  # rule 3
                guessed = 0 if is_relaxed else position.guessed | (identical.first_bit << used)
                guess = Position(after, first_pending, ahead, guessed, True, operation, position)
                stack.append(guess)


def _new_candidates(completed: list[SearchOperation]) -> dict[int, list[int]]:
    completions = [operation.ended for operation in completed]
    new_candidates: dict[int, list[int]] = {}
    previous_completion: float = 0
    for number, operation in enumerate(completed):
        if operation.begun < previous_completion:
            completed_before = bisect(completions, operation.begun)
            new_candidates.setdefault(completed_before, []).append(number)
        previous_completion = operation.ended
    return new_candidates


def _group_unknown_outcomes(operations: list[SearchOperation]) -> list[_IdenticalOperations]:
    """Group the operations with unknown outcomes, in the order of each group's first invocation."""
    unknown = [operation for operation in operations if operation.result is UNKNOWN]
    if not unknown:
        return []
    unknown.sort(key=lambda operation: operation.begun)
    by_request: dict[tuple[str, State], list[SearchOperation]] = {}
    for operation in unknown:
        by_request.setdefault((operation.f, operation.argument), []).append(operation)
    groups = []
    first_bit = 1
    for identical in by_request.values():
        next_first_bit = first_bit << len(identical)
        groups.append(_IdenticalOperations(identical, first_bit, mask=next_first_bit - first_bit))
        first_bit = next_first_bit
    return groups


def operations_by_key(
    history: Iterable[Op], model: Model, *, keyed: bool = False
) -> dict[Any, list[SearchOperation]]:
    """Group a history's operations by key, in the order of their completions.

    Failed operations and reads with unknown outcomes are left out. If `keyed`, values are
    `[key, value]`, as with `jepsen.independent`; otherwise the key is None.
    """
    by_key: defaultdict[Any, list[SearchOperation]] = defaultdict(list)
    key = None
    for _, begun, ended, invoke, end in spans(history):
        f = invoke.f
        argument = invoke.value
        result = None if end is None else end.value
        if keyed:
            key = argument[0]
            argument = argument[1]
            result = None if result is None else result[1]
        operations = by_key[key]  # A key counts even if all its operations are left out.
        shown = argument if result is None else result
        if type(argument) is list:
            argument = _hashable(argument)
        if end is not None and end.type == OK:
            if type(result) is list:
                result = _hashable(result)
            operations.append(SearchOperation(f, argument, result, begun, ended, invoke, shown))
        elif (end is None or end.type != FAIL) and f not in model.reads:
            operations.append(SearchOperation(f, argument, UNKNOWN, begun, inf, invoke, shown))
    return by_key


def _hashable(values: list[Any]) -> State:
    return tuple([_hashable(value) if type(value) is list else value for value in values])
