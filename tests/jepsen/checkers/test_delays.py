"""The checker of delayed records. Times are ms of the history, and the wall clock is T0 ahead."""

import pytest

from jepsen.checkers.delays import ON_PURPOSE, PATIENCE_MS, judge
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op
from tests.jepsen.reports.links import assert_linked

T0 = 1_700_000_000_000
MS = 1_000_000
LATE = 2 * PATIENCE_MS


def call(at, f, request, more, outcome=OK) -> list[Op]:
    result = [*request, *more] if outcome == OK else request
    return [Op(INVOKE, at, f, request, at * MS), Op(outcome, at, f, result, (at + 1) * MS)]


def write(at, value, ms, timing="after", producer="plain", outcome=OK, key=0, skew=0) -> list[Op]:
    """The value is also the offset."""
    request = [key, producer, [[value, timing, ms]]]
    return call(at, "write", request, [value, T0 + at, T0 + at + skew], outcome)


def read(at, *values, first=0, key=0, delivered=None, intact=True) -> list[Op]:
    timestamp = T0 + (at if delivered is None else delivered)
    records = [[offset, value, timestamp, intact] for offset, value in enumerate(values, first)]
    return call(at, "read", [key, first], [T0 + at, records])


def cancel(at, offset, outcome=OK, *, in_time=True) -> list[Op]:
    return call(at, "cancel", [0, [offset]], [[offset] * in_time], outcome)


def fault(begun, ended, name, whom) -> list[Op]:
    lines = [
        (begun, name, None),
        (begun, name, whom),
        (ended, "heal", None),
        (ended, "heal", "done"),
    ]
    return [Op(INFO, NEMESIS, f, value, at * MS) for at, f, value in lines]


def clock(begun, ended, step_s, how="jump") -> list[Op]:
    return fault(begun, ended, "clock", [how, {"1": step_s}])


def found(*calls: list[Op]) -> str | bool | None:
    """The anomalies, or else the verdict. Another partition has a record that arrives in time."""
    calls = (write(2, 99, 1, key=2), read(5, 99, key=2), *calls)
    history = sorted((op for each in calls for op in each), key=lambda op: op.time)
    verdict = judge(history)
    assert_linked(verdict, history)
    return " ".join(verdict.anomalies) or verdict.valid


@pytest.mark.parametrize("timing", ["at", "after", "default"])
def test_a_timestamp_may_not_be_a_millisecond_early(timing) -> None:
    assert found(write(10, 1, 500, timing), read(600, 1, delivered=510)) is True
    assert found(write(10, 1, 500, timing), read(600, 1, delivered=509)) == "early-delivery"


@pytest.mark.parametrize(
    ("faults", "verdict"),
    [
        ([], "early-delivery"),
        (clock(100, 200, 5.0), True),
        (clock(100, 200, -5.0), "early-delivery"),
        (clock(100, 200, 4.5), "early-delivery"),
        (clock(2000, 3000, 300.0), "early-delivery"),
        (clock(0, 900, 1.0, "drift"), True),
        (clock(0, 400, 1.0, "drift"), "early-delivery"),
    ],
)
def test_only_a_clock_that_was_ahead_explains_an_early_read(faults, verdict) -> None:
    assert found(write(10, 1, 5000), faults, read(1000, 1, delivered=5010)) == verdict


@pytest.mark.parametrize("outcome", [OK, INFO])
def test_a_delay_counts_from_a_clock_that_is_behind_only_if_one_was(outcome) -> None:
    calls = write(100, 1, 1000, outcome=outcome, skew=-900), read(300, 1)
    assert found(*calls, clock(50, 150, -0.9)) is True
    assert found(*calls, clock(20, 50, -0.9)) == "early-delivery"


def test_a_clock_that_is_behind_does_not_change_a_given_time() -> None:
    calls = write(100, 1, 1000, "at", outcome=INFO), read(300, 1), clock(50, 150, -0.9)
    assert found(*calls) == "early-delivery"


def test_a_record_is_lost_once_it_is_long_overdue_without_faults() -> None:
    assert found(write(10, 1, 500), read(LATE)) == "lost-write"
    assert found(write(10, 1, 500), read(1000)) is None
    assert found(write(10, 1, LATE), read(LATE)) is None
    assert found(write(10, 1, 500), fault(20, LATE - 10, "kill", [1]), read(LATE)) is None
    assert found(write(10, 1, 500), read(LATE, first=1)) is None


def test_a_record_must_arrive_if_it_was_too_late_to_cancel_it() -> None:
    assert found(write(10, 1, 9 * LATE), cancel(20, 1, in_time=False), read(LATE)) == "lost-write"
    assert found(write(10, 1, 9 * LATE), cancel(20, 1), read(LATE)) is True


@pytest.mark.parametrize(
    ("outcome", "arrived", "missing"),
    [(OK, "cancelled-delivery", True), (INFO, True, True), (FAIL, True, "lost-write")],
)
def test_the_outcomes_of_a_cancel(outcome, arrived, missing) -> None:
    calls = write(10, 1, 500), cancel(20, 1, outcome)
    assert (found(*calls, read(600, 1)), found(*calls, read(LATE))) == (arrived, missing)


@pytest.mark.parametrize(
    ("producer", "outcome", "arrived"),
    [
        ("commit", INFO, True),
        ("commit", FAIL, "G1a"),
        ("abort", INFO, "G1a"),
        ("plain", INFO, True),
    ],
)
def test_the_outcomes_of_a_write(producer, outcome, arrived) -> None:
    written = write(10, 1, 500, producer=producer, outcome=outcome)
    assert (found(written, read(600, 1)), found(written, read(LATE))) == (arrived, True)


@pytest.mark.parametrize(
    ("reads", "verdict"),
    [
        (read(600, 1) + read(700, 1, delivered=600), True),
        (read(600, 1) + read(700, 1, first=1), "duplicate"),
        (read(600, 1) + read(700, 1), "inconsistent-offsets"),
        (read(600, 1, 2), "unexpected"),
        (read(600, 1, key=1), "wrong-partition"),
        (read(600, 1, intact=False), "changed-record"),
        (read(7, 1), "future-read"),
    ],
)
def test_a_record_arrives_once_and_as_it_was(reads, verdict) -> None:
    assert found(write(10, 1, 500), reads) == verdict


@pytest.mark.parametrize(
    ("writes", "verdict"),
    [
        (write(10, 1, 500) + write(20, 2, 900), True),
        (write(10, 1, 900) + write(20, 2, 500), "delivery-order"),
        (write(10, 1, 900) + write(950, 2, -500, "at"), True),
        (write(10, 1, 900) + write(20, 2, 500, producer="commit"), True),
        (write(10, 1, 900) + write(200, 2, 500) + clock(50, 100, 2.0), True),
    ],
)
def test_a_later_record_must_overtake_one_that_certainly_still_waited(writes, verdict) -> None:
    assert found(writes, read(1000, 1, 2)) == verdict


def test_a_record_waited_if_one_with_a_higher_offset_had_been_delivered() -> None:
    writes = write(10, 1, 900, producer="commit"), write(20, 2, 500), write(30, 3, 100)
    assert found(*writes, read(1000, 3, 2, 1)) is True
    assert found(*writes, read(1000, 1, 3, 2)) is True
    assert found(*writes, read(1000, 3, 1, 2)) == "delivery-order"


def test_equal_times_are_ordered_by_offset() -> None:
    assert found(write(10, 1, 500), write(20, 2, 490), read(600, 2, 1)) == "delivery-order"


def test_a_run_in_which_nothing_has_waited_is_unknown() -> None:
    verdict = judge(write(10, 1, -5, "at") + read(20, 1))
    assert (verdict.valid, verdict.doubts()) == (None, ["no record has waited and then arrived"])


def test_the_figures_count_each_record_once() -> None:
    begun, aborted = call(20, "write", [0, "abort", [[7, "at", 1], [8, "at", 1]]], [], FAIL)
    history = [
        *(op for value in range(1, 6) for op in write(2 * value, value, 100)),
        *write(12, 6, 100, outcome=INFO),
        begun,
        aborted._replace(error=ON_PURPOSE),
        *write(22, 9, 100, producer="abort", outcome=FAIL),
        *cancel(30, 3),
        *cancel(32, 4, INFO),
        *read(200, 1, 2),
        *cancel(210, 1, in_time=False),
        *read(300, 1, 2, 2, 6, 77, delivered=200),
        *read(LATE, first=5),
    ]
    assert judge(history).figures == {
        "delivered": 3,
        "cancelled": 1,
        "aborted": 2,
        "anomalies": {"duplicate": 1, "unexpected": 1, "lost-write": 1},
    }
