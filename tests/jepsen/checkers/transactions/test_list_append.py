"""Each anomaly in the shortest history that has it, and in the most similar one that does not."""

from random import Random
from typing import Any

import pytest

from jepsen.checkers.transactions.list_append import judge
from jepsen.histories.operation import OK, Op
from tests.jepsen.checkers.transactions.serial_orders import _guessed, _serial
from tests.jepsen.checkers.transactions.store import Store, written


def anomalies(*rounds: str, **options: Any) -> set[str]:
    return set(judge(written(*rounds), **options).anomalies)


@pytest.mark.parametrize(
    "bad, good, names",
    [
        ("ax1 rx", "ax1 rx1", "internal"),
        ("ax1 | rx1 rx", "ax1 | rx1 rx1", "internal G-single"),
        ("ax1 | rx ax2 rx12", "ax1 | rx1 ax2 rx12", "internal G-single"),
        ("rx1 ax1", "rx ax1", "future-read"),
        ("ax1 | rx11", "ax1 | rx1", "duplicate-elements"),
        ("rx1", "rx", "garbage-read"),
        ("ax1 | ax2 | rx12 | rx2", "ax1 | ax2 | rx12 | rx1", "incompatible-order"),
        ("ax1 ! | rx1", "ax1 ? | rx1", "G1a"),
        ("ax1 ! | ax2 | rx12", "ax1 ! | ax2 | rx2", "G1a dirty-update"),
        ("ax1 ax2 | rx1", "ax1 ax2 | rx12", "G1b G-single"),
        ("ax1 ay1 | ax2 ay2 | rx12 | ry21", "ax1 ay1 | ax2 ay2 | rx12 | ry12", "G0"),
        ("ax1 ry1 | ay1 rx1", "ax1 ry | ay1 rx1", "G1c"),
        ("ax1 ay1 | rx ry1", "ax1 ay1 | rx1 ry1", "G-single"),
        ("ax1 | ay1 | rx1 ry | rx ry1", "ax1 | ay1 | rx1 ry | rx1 ry1", "G-nonadjacent"),
        ("rx ay1 | ry ax1", "rx ay1 | ry1 ax1", "G2-item"),
        ("rx ax1 | rx ax2", "rx ax1 | rx1 ax2", "G2-item lost-update"),
    ],
)
def test_what_happened_at_once(bad: str, good: str, names: str) -> None:
    assert anomalies(bad) == set(names.split())
    assert judge(written(good)).valid


@pytest.mark.parametrize(
    "bad, good, name",
    [
        (("@0 ax1", "@0 ax2", "rx21"), ("@0 ax1", "@0 ax2", "rx12"), "G0"),
        (("@0 rx1", "@0 ax1"), ("@0 ax1", "@0 rx1"), "G1c"),
        (("@0 ax1 | rx1", "@0 rx"), ("@0 ax1 | rx", "@0 rx1"), "G-single"),
        (("@0 ay1 | ry ax1 ~", "@0 rx"), ("@0 ay1 | ry1 ax1 ~", "@0 rx"), "G2-item"),
    ],
)
def test_what_happened_one_after_the_other(
    bad: tuple[str, ...], good: tuple[str, ...], name: str
) -> None:
    assert judge(written(*good)).valid
    assert anomalies(*bad) == anomalies(*bad, realtime=False) == {f"{name}-process"}
    assert anomalies(*bad, process=False) == {f"{name}-realtime"}
    assert anomalies(*(each.replace("@0 ", "") for each in bad)) == {f"{name}-realtime"}
    assert anomalies(*bad, realtime=False, process=False) == set()


def test_an_append_that_nobody_reads_is_lost() -> None:
    assert anomalies("ax1", "rx") == {"lost-append", "G-single-realtime"}
    assert anomalies("ax1", "rx", realtime=False) == set()
    assert judge(written("ax1 ?", "rx", "rx1")).valid
    assert judge(written("ax1 ~", "rx")).valid


def test_a_list_that_was_read_as_none_is_empty() -> None:
    asked, done = [["append", "x", 1], ["r", "y", None]], [["append", "x", 1], ["r", "x", None]]
    assert judge([Op("invoke", 1, "txn", asked), Op(OK, 1, "txn", asked)]).valid
    assert not judge([Op("invoke", 1, "txn", done), Op(OK, 1, "txn", done)]).valid


def test_two_appends_that_look_the_same() -> None:
    with pytest.raises(ValueError, match="1 is appended to 'x' twice"):
        judge(written("ax1 !", "ax1"))


def test_a_history_without_reads_says_nothing() -> None:
    assert judge(written("ax1", "ax2", "rx ?")).valid is None


@pytest.mark.parametrize(
    "rounds, model, stronger",
    [
        (("ax1 ! | rx1",), "read-uncommitted", "read-committed"),
        (("ax1", "rx"), "strong-read-committed", "strong-snapshot-isolation"),
        (("ax1 rx",), "repeatable-read", "snapshot-isolation"),
        (("rx1 ax1",), "read-uncommitted", "read-committed"),
        (("ax1 ay1 | rx ry1",), "read-committed", "snapshot-isolation"),
        (("rx ay1 | ry ax1",), "strong-snapshot-isolation", "repeatable-read"),
        (("ax1 | rx1", "rx"), "strong-session-serializable", "strong-snapshot-isolation"),
        (("@0 ax1 | rx1", "@0 rx"), "serializable", "strong-session-snapshot-isolation"),
    ],
)
def test_what_a_model_allows_a_stronger_one_forbids(
    rounds: tuple[str, ...], model: str, stronger: str
) -> None:
    allowed = judge(written(*rounds), model=model)
    assert (allowed.valid, allowed.anomalies) == (True, {})
    assert allowed.figures["allowed"]
    verdict = judge(written(*rounds), model=stronger)
    assert not verdict.valid
    assert stronger in verdict.figures["broken"]


def test_a_cycle_is_explained() -> None:
    """Transactions that are only connected by real-time edges are omitted."""
    history = written("@1 ax2 | rx12 ~", "@2 ay1", "@3 ry1", "@4 ax1")
    (found,) = judge(history).anomalies["G0-realtime"]
    assert found["text"].splitlines() == [
        "T1 of process @4 at 0.000000 s committed: append 1 to 'x'.",
        "T2 of process @1 at 0.000000 s committed: append 2 to 'x'.",
        "T1 comes before T2: T2 wrote 2 to 'x' after the 1 of T1.",
        "T2 comes before T1: T2 completed before T1 began.",
        "So T1 comes before itself: a contradiction.",
    ]
    assert list(found["transactions"]) == ["T1", "T2"]
    assert [(each["before"], each["after"], each["kind"]) for each in found["edges"]] == [
        ("T1", "T2", "ww"),
        ("T2", "T1", "realtime"),
    ]


@pytest.mark.parametrize("seed", range(5))
def test_transactions_one_at_a_time_are_strictly_serializable(seed: int) -> None:
    verdict = judge(Store(seed).run(1000))
    assert verdict.valid
    assert not verdict.anomalies


@pytest.mark.parametrize("seed", range(5))
def test_snapshots_allow_write_skew_and_nothing_worse(seed: int) -> None:
    history = Store(seed, snapshots=True).run(1000)
    assert set(judge(history, realtime=False, process=False).anomalies) == {"G2-item"}
    assert judge(history, model="strong-snapshot-isolation").valid


def test_the_verdict_is_that_of_trying_all_orders() -> None:
    random = Random(1)
    found = []
    for _ in range(1000):
        history = _guessed(random)
        for model, times in (("serializable", False), ("strict-serializable", True)):
            found.append(_serial(history, times=times))
            assert (judge(history, model=model).valid is not False) == found[-1], history
    assert 500 < sum(found) < 1500


def test_a_cycle_leaves_out_what_only_happened_in_between() -> None:
    history = written("ax1", "ay1", "ay2", "rx", "rx1 ry12")
    (found,) = judge(history).anomalies["G-single-realtime"]
    assert [edge["kind"] for edge in found["edges"]] == ["rw", "realtime"]
