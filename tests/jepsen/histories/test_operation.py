import pytest

from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, HistoryCall, Op, calls, ended

FIRST, SECOND, THIRD = (Op(INVOKE, process, "read") for process in (1, 2, 3))
HISTORY = [
    FIRST,
    Op(INFO, NEMESIS, "kill"),
    SECOND,
    Op(OK, 2, "read", 5),
    THIRD,
    Op(INFO, 3, "read"),
]


def test_calls_are_in_the_order_in_which_they_began() -> None:
    assert list(calls(HISTORY)) == [
        HistoryCall(FIRST, None),
        HistoryCall(SECOND, HISTORY[3]),
        HistoryCall(THIRD, HISTORY[5]),
    ]


def test_they_are_numbered_like_this_when_they_come_as_they_end() -> None:
    assert [number for number, _ in ended(HISTORY)] == [1, 2, 0]


@pytest.mark.parametrize("impossible", [[FIRST, FIRST], [Op(OK, 1, "read")]])
def test_a_process_does_one_thing_at_a_time(impossible: list[Op]) -> None:
    with pytest.raises(ValueError, match="process 1"):
        list(ended(impossible))
