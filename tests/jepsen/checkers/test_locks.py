import pytest

from jepsen.checkers.locks import judge
from tests.jepsen.checkers.histories import history

GIVEN = "0 invoke acquire; 0 ok acquire 1; 1 invoke acquire; 1 ok acquire 2"
"""As in real runs, where only completions have tokens."""
TWO_HOLDERS = "0 ok acquire 1; 1 ok acquire 2; 1 ok use 2; 0 fail use 1"


@pytest.mark.parametrize(
    ("text", "valid", "anomalies"),
    [
        ("0 ok acquire 1; 0 ok use 1; 0 ok release 1; 1 ok acquire 2; 1 ok use 2", True, set()),
        ("0 ok acquire 1; 0 invoke release 1; 1 ok acquire 2; 0 info release 1", True, set()),
        ("0 ok acquire 1; 0 ok use 1; 1 ok acquire 2", True, set()),
        ("1 invoke acquire; 0 ok acquire 2; 0 ok release 2; 1 ok acquire 1", True, set()),
        ("0 ok acquire 2; 1 ok acquire 1", False, {"token-order"}),
        ("0 invoke acquire; 1 ok acquire 1; 0 ok acquire 1", False, {"duplicate-token"}),
        (TWO_HOLDERS, False, {"overlapping-holds"}),
        ("0 info acquire; 1 ok acquire 2; 1 ok use 2; 0 ok use 1", False, {"use-after-loss"}),
        (f"{GIVEN}; 0 invoke use; 0 ok use 1", False, {"overlapping-holds"}),
        (f"{GIVEN}; 0 invoke release; 0 info release", False, {"overlapping-holds"}),
        ("0 ok acquire 1; 0 ok use 2", False, {"unexpected"}),
        ("0 info acquire", None, set()),
    ],
)
def test_holders(text: str, valid: bool | None, anomalies: set[str]) -> None:
    verdict = judge(history(text))
    assert (verdict.valid, set(verdict.anomalies)) == (valid, anomalies)


def test_a_lock_that_expires_may_have_two_holders_by_the_clock() -> None:
    verdict = judge(history(TWO_HOLDERS), expires=True)
    assert verdict.valid
    assert verdict.anomalies == {
        "overlapping-holds": [
            "process 1 with token 2 at 0.000000 s got the lock while "
            "process 0 with token 1 at 0.000000 s held it"
        ]
    }
