"""The check of a semaphore."""

import pytest

from jepsen.workloads import WORKLOADS
from tests.jepsen.checkers.histories import history

TWO = "0 ok acquire 1; 1 ok acquire 2; 1 ok use 2; 0 ok use 1"
THIRD = f"{TWO}; 2 ok acquire 3; 2 ok use 3"


@pytest.mark.parametrize(
    ("steps", "anomalies"),
    [
        (THIRD, set()),
        (f"{THIRD}; 0 ok use 1; 1 fail use", set()),
        (f"{THIRD}; 0 ok use 1; 1 info use", set()),
        (f"{THIRD}; 0 ok use 1; 1 ok use 2", {"too-many-holders"}),
        (f"{TWO}; 1 invoke use; 2 ok acquire 3; 2 ok use 3; 0 ok use 1; 1 ok use 2", set()),
        (f"{TWO}; 2 ok acquire 3; 0 ok use 1; 1 ok use 2; 2 fail use", set()),
        (f"{TWO}; 2 ok acquire 2", {"duplicate-token"}),
        (f"{TWO}; 2 ok acquire 0", {"token-order"}),
    ],
)
def test_only_certain_holders_count(steps, anomalies):
    verdict = WORKLOADS["semaphore"]().judge(history(steps))
    assert (verdict.valid, set(verdict.anomalies)) == (not anomalies, anomalies)


@pytest.mark.parametrize(
    ("steps", "doubt"),
    [(TWO, "--clients"), ("0 ok acquire 1; 1 fail acquire; 0 ok use 1", "never had 2")],
)
def test_a_semaphore_that_is_never_full_is_not_tested(steps, doubt):
    assert doubt in WORKLOADS["semaphore"]().judge(history(steps)).doubts()[0]
