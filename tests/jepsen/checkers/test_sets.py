from typing import Any

import pytest

from jepsen.checkers.sets import judge
from tests.jepsen.checkers.histories import history


@pytest.mark.parametrize(
    ("text", "valid", "anomalies"),
    [
        ("0 ok add 1; 1 ok read [1]", True, {}),
        ("0 invoke add 1; 1 ok read []; 0 ok add 1; 1 ok read [1]", True, {}),
        ("0 info add 1; 0 ok add 2; 1 ok read [2]", True, {}),
        ("0 info add 1; 1 ok read []; 1 ok read [1]", True, {}),
        ("0 ok add 1; 0 ok add 2; 1 ok read [2]", False, {"lost": [1]}),
        ("0 ok add 1; 1 ok read [1]; 1 ok read null", False, {"lost": [1]}),
        ("0 info add 1; 1 ok read [1]; 1 ok read []", False, {"dirty-read": [1]}),
        ("0 invoke add 1; 1 ok read [1]; 1 ok read []", False, {"dirty-read": [1]}),
        ("0 ok add 1; 1 invoke read; 2 ok read []; 1 ok read [1]", False, {"lost": [1]}),
        ("0 ok add 1; 1 ok read []; 1 ok read [1]", True, {"stale": [1]}),
        ("0 ok add 1; 1 ok read [1, 1]", False, {"duplicated": [1]}),
        ("0 ok add 1; 0 fail add 2; 1 ok read [1, 2, 3]", False, {"unexpected": [2, 3]}),
    ],
)
def test_what_becomes_of_elements(text: str, valid: bool, anomalies: dict[str, Any]) -> None:
    verdict = judge(history(text))
    found = verdict.anomalies.items()
    elements = {
        name: [int(each.removeprefix("element ").split()[0]) for each in examples]
        for name, examples in found
    }
    assert (verdict.valid, elements) == (valid, anomalies)
    assert all("'s read at 0.000000 s" in each for _, some in found for each in some)


def test_a_dirty_read_names_its_reader_and_is_no_lost_write() -> None:
    verdict = judge(history("0 info add 1; 7 ok read [1]; 3 ok read []"), linearizable=True)
    (said,) = verdict.anomalies["dirty-read"]
    assert "never acknowledged. It is in process 7's read" in said
    assert (verdict.valid, verdict.losses, verdict.figures["seen"]) == (False, [], 0)


def test_a_linearizable_set_has_no_stale_elements() -> None:
    verdict = judge(history("0 ok add 1; 1 ok read []; 1 ok read [1]"), linearizable=True)
    assert verdict.valid is False


@pytest.mark.parametrize(
    ("bad", "good"),
    [
        (
            "0 info add 1; 1 info add 2; 2 invoke read; 3 ok read [1]; 2 ok read [2]",
            "0 info add 1; 1 info add 2; 2 invoke read; 3 ok read [1]; 2 ok read []",
        ),
        (
            "2 invoke read; 0 ok add 1; 0 ok add 2; 2 ok read [2]",
            "2 invoke read; 0 ok add 1; 0 ok add 2; 2 ok read [1]",
        ),
        ("2 ok read [1]; 0 ok add 1", "2 invoke read; 0 ok add 1; 2 ok read [1]"),
    ],
)
def test_reads_of_a_linearizable_set_have_an_order(bad: str, good: str) -> None:
    last = "; 9 ok read [1, 2]" if "add 2" in bad else "; 9 ok read [1]"
    wrong, right = (judge(history(text + last), linearizable=True) for text in (bad, good))
    assert (wrong.valid, set(wrong.anomalies)) == (False, {"misplaced"})
    assert (right.valid, right.anomalies) == (True, {})


def test_elements_that_nobody_reads_prove_nothing() -> None:
    verdict = judge(history("0 invoke add 1; 1 ok read []; 0 ok add 1"))
    assert verdict.valid is None
    assert verdict.figures["never-read"] == [1]
