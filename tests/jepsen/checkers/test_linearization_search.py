"""The search on generated histories."""

from collections import Counter
from collections.abc import Iterator
from math import inf
from random import Random
from typing import Any

import pytest

from jepsen.checkers.linearizability import judge
from jepsen.checkers.linearization_search import SearchOperation, operations_by_key
from jepsen.checkers.models import IMPOSSIBLE, REGISTER, State
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op

EFFECT = "effect"


def simulate(random: Random, operations: int) -> list[Op]:
    """A register with slow operations. Some clients give up, before or after these take effect."""
    moments = list[tuple[float, int, str]]()
    asked = list[tuple[str, Any]]()
    for process in range(operations):
        old, new = random.choices(range(3), k=2)
        asked.append(random.choice([("read", None), ("write", new), ("cas", [old, new])]))
        begin = random.uniform(0, operations)
        effect = begin + random.uniform(0, 4)
        end = effect + random.uniform(0, 4)
        if random.random() < 0.2:
            effect = begin + random.choice([1, 4, operations])
            moments.append((begin + 2, process, INFO))
        else:
            moments.append((end, process, OK))
        moments += [(begin, process, INVOKE), (effect, process, EFFECT)]
    return list(_played(sorted(moments), asked))


def _played(moments: list[tuple[float, int, str]], asked: list[tuple[str, Any]]) -> Iterator[Op]:
    state: State = None
    answers: dict[int, Op] = {}
    for _, process, moment in moments:
        f, value = asked[process]
        if moment == EFFECT:
            after = REGISTER.step(state, f, value, state)
            if after is IMPOSSIBLE:
                answers[process] = Op(FAIL, process, f, value)
            else:
                answers[process] = Op(OK, process, f, state if f == "read" else value)
                state = after
        else:
            yield answers[process] if moment == OK else Op(moment, process, f, value)


@pytest.mark.parametrize("seed", range(10))
def test_whatever_a_register_does_is_linearizable(seed: int) -> None:
    assert judge(simulate(Random(seed), 200), REGISTER).valid


def by_force(left: list[SearchOperation], state: State) -> bool:
    """The definition: there is an order with all completed operations that respects real time."""
    return all(task.ended == inf for task in left) or any(
        by_force([other for other in left if other is not task], after)
        for task in left
        if all(other.ended > task.begun for other in left)
        and (after := REGISTER.step(state, task.f, task.argument, task.result)) is not IMPOSSIBLE
    )


def test_it_agrees_with_brute_force() -> None:
    """Histories with some wrong results of reads."""
    random, verdicts = Random(1), Counter[bool]()
    while min(verdicts[True], verdicts[False]) < 200:
        history = [
            op._replace(value=random.randrange(3)) if op[0] == OK and op.f == "read" else op
            for op in simulate(random, 7)
        ]
        expected = by_force(operations_by_key(history, REGISTER)[None], None)
        assert judge(history, REGISTER).valid is expected, history
        verdicts[expected] += 1


def test_the_length_of_a_history_does_not_use_up_the_steps() -> None:
    history = [op for n in range(500) for op in (Op(INVOKE, 0, "write", n), Op(OK, 0, "write", n))]
    assert judge(history, REGISTER, steps_max=100).valid


def test_very_many_operations_at_once_end_at_the_limit() -> None:
    history = [Op(type_, n, "write", n) for type_ in (INVOKE, OK) for n in range(5000)]
    verdict = judge(history, REGISTER, steps_max=10_000)
    assert verdict.valid is None
    assert verdict.doubts() == ["the search for an order has ended at its limit of 10,000 steps"]
