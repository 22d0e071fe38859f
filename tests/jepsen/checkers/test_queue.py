from collections.abc import Iterable
from typing import Any, NamedTuple

import pytest

from jepsen.checkers.queue import IDLE_POLLS, IDLE_POLLS_MAX, judge
from jepsen.checkers.verdict import EXAMPLES_MAX
from jepsen.histories.operation import FAIL, INFO, INVOKE, OK, Op

Step = tuple[int, str, str, Any]
"""Process, name, outcome and value of an operation."""


def records(text: str) -> list[list[Any]]:
    """Records from text: `0a 2b` is a at offset 0 and b at 2. `c` has an unknown offset."""
    return [[int(each[:-1]) if each[:-1] else None, each[-1]] for each in text.split()]


def sends(text: str, key: str | int = "x") -> list[Any]:
    return [["send", key, record] for record in records(text)]


def polls(text: str, key: str = "x") -> list[Any]:
    return [["poll", {key: records(text)}]]


def send(text: str, process: int = 1, end: str = OK) -> Step:
    return process, "send", end, sends(text)


def poll(text: str, process: int = 2, end: str = OK) -> Step:
    return process, "poll", end, polls(text)


def history(*steps: Step) -> Iterable[Op]:
    """A history without concurrency."""
    for time, (process, f, end, value) in enumerate(steps):
        yield Op(INVOKE, process, f, value, time)
        yield Op(end, process, f, value, time)


def final(*texts: str) -> list[Step]:
    """The final read by a new process."""
    return [(9, "assign", OK, ["x"]), *(poll(text, process=9) for text in texts)]


IDLE = [""] * IDLE_POLLS
"""The empty polls at the end of a final read."""


class Case(NamedTuple):
    """Two similar histories, one with the anomaly and one without."""

    name: str
    bad: list[Step]
    good: list[Step]


ABC = send("0a 1b 2c")
ALL = final("0a 1b 2c")
CASES = (
    Case(
        "inconsistent-offsets",
        [send("0a"), send("0b", 3), poll("0b"), *final("0a")],
        [send("0a"), send("0b", 3, INFO), *final("0a")],
    ),
    Case(
        "duplicate",
        [send("0a"), send("b", 3, INFO), *final("0a 1b 2a")],
        [send("0a"), send("b", 3, INFO), *final("0a 1b")],
    ),
    Case(
        "lost-write",
        [send("0a"), send("1b", 3), *final("1b")],
        [send("0a", end=INFO), send("1b", 3), *final("1b")],
    ),
    Case(  # one record that was read proves that the whole operation took effect
        "lost-write",
        [(1, "txn", INFO, sends("0a") + sends("1b")), send("2c"), *final("1b 2c")],
        [(1, "txn", INFO, sends("0a") + sends("1b")), send("2c"), *final("2c")],
    ),
    Case(  # even without offsets, but only a transaction is atomic
        "lost-write",
        [(1, "txn", INFO, sends("a b")), send("2c"), *final("1b 2c")],
        [(1, "send", INFO, sends("a b")), send("2c"), *final("1b 2c")],
    ),
    Case(
        "lost-write",
        [(1, "txn", INFO, sends("a b")), *final("0a", *IDLE)],
        [(1, "txn", INFO, sends("a b")), *final("0a", *IDLE, "1b")],
    ),
    Case("future-read", [poll("0a"), ABC, *ALL], [ABC, poll("0a"), *ALL]),
    Case("unseen", [ABC, *final("0a 1b", *IDLE)], [ABC, *final("0a 1b", *IDLE, "2c")]),
    Case("unseen", [ABC, poll("0a 1b 2c"), *final("0a 1b", *IDLE)], [ABC, poll("0a 1b"), *ALL]),
    Case(  # a later reader finds no records
        "unseen",
        [ABC, *ALL, (8, "assign", OK, ["x"]), *[poll("", process=8)] * IDLE_POLLS_MAX],
        [ABC, *ALL, (8, "assign", OK, ["x"]), *[poll("", process=8)] * (IDLE_POLLS_MAX - 1)],
    ),
    Case(
        "G1a",
        [send("0a"), send("b", 3, FAIL), *final("0a 1b")],
        [send("0a"), send("b", 3, INFO), *final("0a 1b")],
    ),
    Case(
        "precommitted-read",
        [(1, "txn", OK, sends("0a") + polls("0a")), *final("0a")],
        [(1, "txn", OK, sends("0a") + polls("")), *final("0a")],
    ),
    Case(
        "int-poll-skip",
        [ABC, poll("0a 2c"), *ALL],
        [send("0a 2c"), poll("0a 2c"), *final("0a 2c")],
    ),
    Case(
        "int-poll-skip",
        [ABC, (2, "poll", OK, polls("0a") + polls("2c")), *ALL],
        [ABC, (2, "poll", OK, [*polls("0a"), ["rebalance", ["x"]], *polls("2c")]), *ALL],
    ),
    Case(
        "int-nonmonotonic-poll",
        [ABC, poll("1b 0a"), *ALL],
        [ABC, poll("0a 1b"), *ALL],
    ),
    Case(
        "poll-skip",
        [ABC, poll("0a"), poll("1b", end=FAIL), poll("2c"), *ALL],
        [ABC, poll("0a"), poll("1b", end=FAIL), poll("1b 2c"), *ALL],
    ),
    Case(
        "poll-skip",
        [ABC, poll("0a"), (2, "subscribe", OK, ["x"]), poll("2c"), *ALL],
        [ABC, poll("0a"), (2, "crash", OK, None), poll("2c"), *ALL],
    ),
    Case(
        "nonmonotonic-poll",
        [ABC, poll("0a 1b"), (2, "assign", OK, ["x", "y"]), poll("0a"), *ALL],
        [ABC, poll("0a 1b"), (2, "assign", OK, ["y"]), poll("0a"), *ALL],
    ),
    Case(
        "int-nonmonotonic-send",
        [(1, "txn", OK, sends("1b 0a")), *final("0a 1b")],
        [(1, "txn", OK, sends("0a 1b")), *final("0a 1b")],
    ),
    Case(
        "nonmonotonic-send",
        [send("1b"), send("0a"), *final("0a 1b")],
        [send("1b"), send("0a", 3), *final("0a 1b")],
    ),
    Case("unexpected", [send("0a"), *final("0a 1b")], [send("0a"), *final("0a")]),
)


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_an_anomaly_is_told_from_what_looks_like_it(case: Case) -> None:
    bad, good = judge(history(*case.bad)), judge(history(*case.good))
    assert (bad.valid, set(bad.anomalies)) == (False, {case.name})
    assert (good.valid, good.anomalies) == (True, {})


def test_a_record_that_was_read_and_is_gone_from_the_middle_is_reported_as_missing():
    anomalies = judge(history(ABC, poll("0a 1b 2c"), *final("0a 2c"))).anomalies
    (said,) = anomalies["unseen"]
    assert said.startswith("'b'") and said.endswith("was read, and is missing now")


def test_others_may_send_between_the_sends_of_a_transaction() -> None:
    steps = [(1, "txn", OK, sends("0a 2c")), send("1b", 3), *ALL]
    verdict = judge(history(*steps))
    assert (verdict.valid, verdict.anomalies) == (True, {})
    assert verdict.figures["allowed"] == {"int-send-skip": 1}


@pytest.mark.parametrize(("end", "valid"), [(1, False), (2, True), (3, True)])
def test_what_was_deleted_need_not_be_read(end: int, valid: bool) -> None:
    trim: Step = (3, "trim", OK, [["x", end]])
    steps = [ABC, (2, "assign", OK, ["x"]), poll(""), trim, *final("2c")]
    assert judge(history(*steps)).valid is valid


def test_who_reads_on_may_skip_what_was_deleted_and_nothing_else() -> None:
    trim: Step = (3, "trim", INFO, [["x", 2]])
    read = [poll("0a"), poll("2c"), *final("2c")]
    assert judge(history(ABC, trim, *read)).valid
    assert judge(history(send("0a 1b 3c"), trim, poll("0a"), poll("3c"), *final("3c"))).valid
    assert set(
        judge(history(ABC, send("3d"), trim, poll("0a"), poll("3d"), *final("2c 3d"))).anomalies
    ) == {"poll-skip"}


def test_members_of_a_group_may_go_on_elsewhere_but_not_who_assigned_a_log_to_itself() -> None:
    def steps(f: str) -> list[Step]:
        return [ABC, (2, f, OK, ["x"]), poll("0a"), poll("2c"), poll("1b"), *ALL]

    assert judge(history(*steps("subscribe")), subscribed=True).valid
    assert judge(history(*steps("assign")), subscribed=True).valid is False


@pytest.mark.parametrize(
    "steps",
    [
        [],
        [ABC],
        [ABC, poll("0a 1b 2c")],
        [ABC, poll("0a 1b 2c"), *final("1b 2c")],
        [ABC, *final("0a 1b")],
        [ABC, *ALL, send("d", end=FAIL)],
        [(1, "txn", INFO, sends("a b")), *final("0a")],
        [(1, "send", OK, sends("0a", "y")), ABC, *ALL],
        [ABC, *final("0a 1b", *IDLE[1:])],
        [ABC, *final("0a 1b", *IDLE), poll("", process=9, end=INFO)],
    ],
    ids=[
        "nothing happened",
        "nothing was read",
        "whoever read had not assigned the logs to itself after the last send",
        "it did not begin at the beginning",
        "it was cut short",
        "it was too early",
        "it did not wait for the rest of a transaction",
        "it had not every log",
        "more may have come",
        "it failed",
    ],
)
def test_without_a_final_read_of_everything_nobody_knows(steps: list[Step]) -> None:
    verdict = judge(history(*steps))
    assert (verdict.valid, verdict.anomalies) == (None, {})


def test_a_key_is_the_same_as_a_number_and_as_text() -> None:
    steps = [
        (1, "send", OK, sends("0a", 5)),
        (9, "assign", OK, [5]),
        (9, "poll", OK, polls("0a", "5")),
    ]
    verdict = judge(history(*steps))
    assert (verdict.valid, verdict.figures["logs"]) == (True, 1)


def test_a_send_that_never_ends_leaves_the_final_read_as_it_is() -> None:
    steps = [*history(ABC), Op(INVOKE, 4, "send", sends("d")), *history(*ALL)]
    assert judge(steps).valid


def test_examples_are_few_and_say_who_where_and_when() -> None:
    lost = [send(f"{offset}{chr(200 + offset)}") for offset in range(EXAMPLES_MAX + 5)]
    verdict = judge(history(*lost, send("99z"), *final("99z")))
    examples = verdict.anomalies["lost-write"]
    assert len(examples) == EXAMPLES_MAX
    assert verdict.figures["anomalies"] == {"lost-write": EXAMPLES_MAX + 5}
    assert examples[1] == (
        "'É', sent to log x by process 1's send at 0.000000 s, was never read, "
        "although offset 99 was"
    )


def test_a_value_that_is_sent_twice_is_no_history_of_this_workload() -> None:
    with pytest.raises(ValueError, match="'a' was sent to log x twice"):
        judge(history(send("0a"), send("1a")))


@pytest.mark.parametrize(
    ("later", "sent", "there", "polled"),
    [
        (final("0a 1b 2c"), 3, 3, 3),
        (final("0a", *IDLE), 3, 1, 2),
        (final("2c", *IDLE), 3, 1, 3),
        (final("0a 2c"), 3, 2, 3),
        (final(*IDLE), 3, 0, 2),
        (final("0a 1b 2c 3c"), 3, 4, 3),
        ([send("1d 2e"), *final("0a 1d 2e")], 5, 3, 4),
        ([send("d", end=FAIL), *final("0a 1b 2c")], 4, 3, 3),
        (final("0a"), 3, 3, 2),  # The final read is not over.
    ],
)
def test_records_that_are_gone_are_not_counted_as_there(later, sent, there, polled):
    figures = judge(history(send("0a 1b 2c"), poll("0a 1b"), *later)).figures
    assert (figures["sent"], figures["there"], figures["polled"]) == (sent, there, polled)


@pytest.mark.parametrize("read, lost", [("0a 1b 2c", 0), ("0a 2c", 1)])
def test_a_failed_send_is_neither_acknowledged_nor_lost(read, lost):
    figures = judge(history(send("0a 1b 2c"), send("d", end=FAIL), *final(read))).figures
    assert (figures["sent"], figures["acknowledged"], figures["lost"]) == (4, 3, lost)
