"""Linearizability of short histories. `test_linearization_search` has larger ones."""

import pytest

from jepsen.checkers.linearizability import judge
from jepsen.checkers.linearization_search import STEPS_EACH
from jepsen.checkers.models import MUTEX, QUEUE, REGISTER, Model
from tests.jepsen.checkers.histories import history

HARD = ";".join(
    [f"{process} invoke write {process}" for process in range(9)]
    + [f"{process} ok write {process}" for process in range(9)]
    + ["0 ok read 99"]
)


@pytest.mark.parametrize(
    "text",
    [
        "0 invoke write 1; 1 ok read null; 1 ok read 1; 0 ok write 1",
        "0 ok write 1; 0 ok cas [1, 2]; 1 ok read 2",
        "0 info write 1; 1 ok read null; 1 ok read 1",
        "0 ok write 1; 1 info write 2; 0 ok read 1",
        "0 info write 1; 1 info write 1; 2 ok read 1; 2 ok write 2; 2 ok read 1",
        "0 fail write 1; 1 fail read; 2 info read; 3 ok read null",
        "0 invoke write 1; 1 ok read 1",
    ],
)
def test_a_register_that_keeps_its_promise(text: str) -> None:
    assert judge(history(text), REGISTER).valid


@pytest.mark.parametrize(
    "text",
    [
        "0 ok write 1; 1 ok read null",
        "0 invoke write 1; 1 ok read 1; 2 ok read null; 0 ok write 1",
        "0 ok write 1; 0 ok cas [2, 3]",
        "0 fail write 1; 1 ok read 1",
        "0 info write 1; 1 ok read 1; 1 ok write 2; 1 ok read 1",
        "1 ok read 1; 0 info write 1",
    ],
)
def test_a_register_that_breaks_it(text: str) -> None:
    assert judge(history(text), REGISTER).valid is False


@pytest.mark.parametrize(
    ("model", "text", "valid"),
    [
        (MUTEX, "0 ok acquire 1; 0 ok release 1; 1 ok acquire 2", True),
        (MUTEX, "0 ok acquire 1; 0 info release 1; 1 ok acquire 2", True),
        (MUTEX, "0 info acquire; 1 ok acquire 2", True),
        (MUTEX, "0 ok acquire 1; 1 ok acquire 2", False),
        (MUTEX, "0 ok acquire 2; 0 ok release 2; 1 ok acquire 2", False),
        (MUTEX, "0 ok acquire 2; 0 ok release 1", False),
        (QUEUE, "0 ok dequeue; 0 ok enqueue 1; 0 ok enqueue 2; 1 ok dequeue 1", True),
        (QUEUE, "0 ok enqueue 1; 0 ok enqueue 2; 1 info dequeue; 2 ok dequeue 2", True),
        (QUEUE, "0 ok enqueue 1; 0 ok enqueue 2; 1 ok dequeue 2", False),
        (QUEUE, "0 ok enqueue 1; 1 ok dequeue", False),
    ],
)
def test_other_objects(model: Model, text: str, valid: bool) -> None:
    assert judge(history(text), model).valid is valid


@pytest.mark.parametrize("model", [REGISTER, MUTEX, QUEUE])
def test_a_model_knows_its_operations(model: Model) -> None:
    with pytest.raises(ValueError, match="no jump"):
        judge(history("0 ok jump"), model)


def test_each_key_is_an_object_of_its_own() -> None:
    good = "0 ok write [8, 2]; 1 ok read [7, null]; 1 invoke write [7, 3]; 1 info write"
    assert judge(history(good), REGISTER, keyed=True).valid
    verdict = judge(history(f"{good}; 2 ok read [8, 3]"), REGISTER, keyed=True)
    assert verdict.valid is False
    assert [why[:14] for why in verdict.anomalies["nonlinearizable"]] == ["key 8: read 3 "]


def test_it_says_what_does_not_fit() -> None:
    text = "0 ok write 1; 1 invoke write 2; 2 info cas [2, 4]; 3 ok read 3; 1 ok write 2"
    assert judge(history(text), REGISTER).anomalies["nonlinearizable"] == [
        "read 3 (process 3) at 0.000000 s is not linearizable: after the operations completed "
        "before it, the state is 1 or 2 or 4. The longest order has 2 operations and results in 2. "
        "It ends with: write 1 (process 0), write 2 (process 1) at 0.000000 s. "
        "It cannot continue with: read 3 (process 3)"
    ]


def test_it_says_what_does_not_fit_even_if_writes_were_repeated() -> None:
    text = "0 info write 1; 1 ok read 1; 1 ok write 2; 1 ok read 1; 1 ok read 3"
    (why,) = judge(history(text), REGISTER).anomalies["nonlinearizable"]
    assert why.startswith("read 3 (process 1) at 0.000000 s is not linearizable")
    assert "has 5 operations, some of them more than once, and results in 1." in why


def test_repeating_what_may_have_happened_has_an_end() -> None:
    verdict = judge(history("0 info enqueue 1; 1 ok dequeue 2"), QUEUE)
    assert verdict.valid is False
    assert verdict.figures["steps"] < 10


EARNED = STEPS_EACH * HARD.count(" ok ")


def test_it_does_not_search_for_ever() -> None:
    assert judge(history(HARD), REGISTER).valid is False
    verdict = judge(history(HARD), REGISTER, steps_max=1000)
    assert verdict.valid is None
    assert verdict.figures["undecided"] == [None]
    assert verdict.figures["steps"] < 1100 + 2 * EARNED  # in the quick search, and in the long one


def test_a_hard_key_is_left_alone_when_another_one_is_wrong() -> None:
    hard = [op._replace(value=[7, op.value]) for op in history(HARD)]
    verdict = judge([*history("0 ok read [8, 1]"), *hard], REGISTER, keyed=True, steps_max=2000)
    assert verdict.valid is False
    assert verdict.figures["undecided"] == [7]
    assert verdict.figures["steps"] < 300 + EARNED


def test_nothing_is_concluded_from_nothing() -> None:
    assert judge(history("0 info write 1"), REGISTER).valid is None
