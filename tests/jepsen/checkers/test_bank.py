import pytest

from jepsen.checkers.bank import judge
from tests.jepsen.checkers.histories import history


@pytest.mark.parametrize(
    ("text", "valid", "anomalies"),
    [
        ('0 ok read {"a": 6, "b": 4}; 0 ok transfer; 1 ok read {"a": 1, "b": 9}', True, set()),
        ('0 ok read {"a": 6, "b": 4}; 1 ok read {"a": 1, "b": 4}', False, {"wrong-total"}),
        ('0 ok read {"a": -1, "b": 11}', False, {"negative-value"}),
        ('0 ok read {"a": 10, "b": null}', False, {"nil-balance"}),
        ('0 info read {"a": 1}; 1 fail read', None, set()),
    ],
)
def test_balances(text: str, valid: bool | None, anomalies: set[str]) -> None:
    verdict = judge(history(text), 10)
    assert (verdict.valid, set(verdict.anomalies)) == (valid, anomalies)


def test_overdrafts_may_be_allowed() -> None:
    assert judge(history('0 ok read {"a": -1, "b": 11}'), 10, overdrafts=True).valid


def test_the_total_is_that_of_the_first_balances_or_else_of_most_reads() -> None:
    reads = '0 ok read {"a": 60, "b": 40}; 0 ok read {"a": 55, "b": 45}'
    assert judge(history(reads)).valid
    assert judge(history(f'1 ok read {{"a": 9, "b": 9}}; {reads}')).counts() == {"wrong-total": 1}
    assert judge(history(f'1 ok open {{"a": 9, "b": 9}}; {reads}')).counts() == {"wrong-total": 2}
