import pytest

from jepsen.checkers.availability import Row, judge
from jepsen.checkers.expectations import UNDECLARED, WHOLE
from tests.jepsen.checkers.timed_histories import HEAL, KILL, history
from tests.jepsen.reports.links import assert_linked


def write(begun: float, ended: float, key: str = "x", end: str = "ok", process: int = 1) -> str:
    value = f'write ["{key}", 1]'
    return f"{begun} {process} invoke {value}; {ended} {process} {end} {value}"


def rows(*parts: str) -> list[Row]:
    verdict = judge(history(";".join(parts)))
    assert verdict.valid
    return [Row(**row) for row in verdict.figures["availability"]]


SLOW_ASKED, SLOW_TAKEN = write(2.5, 4.5).split(";")


@pytest.mark.parametrize(
    ("under_fault", "seconds"),
    [
        ([write(2.5, 2.6), write(3, 3.4)], 0.4),
        ([write(2.5, 3, end="info"), write(3, 3.5), write(4, 4.1)], 1.0),
        ([write(2.5, 2.6), write(3, 4, end="info"), write(4, 4.5), write(5, 5.1)], 1.5),
        ([write(2.5, 2.6), write(3, 5, end="info")], 3.0),
        ([SLOW_ASKED, write(3, 3.1, process=2), SLOW_TAKEN], 1.4),
        ([write(2.5, 3, end="info"), write(3, 3.5)], 1.0),
        ([write(2.5, 3, end="fail"), write(3, 3.5)], 1.0),
        ([write(2.5, 2.6), write(3, 3.2, "y")], 0.2),
        ([write(2.5, 2.6), write(3, 4, "y", "info")], None),
        ([write(2.5, 4, "y", "info"), write(4, 4.1)], 1.6),  # no attempt for y since x recovered
        ([write(2.5, 2.6), write(3, 3.2, end="fail"), write(3.2, 3.3, "y")], 0.3),  # x is retired
        ([write(2.5, 2.6, "y"), write(3, 3.2, end="fail"), write(3.2, 3.3, "y")], 0.3),
        ([write(2.5, 2.6), write(3, 3.2, end="fail"), write(3.2, 3.3, "y"), write(4, 4.1)], 0.3),
        ([], None),
    ],
)
def test_the_longest_time_that_a_key_takes_no_writes_though_it_is_tried(
    under_fault: list[str], seconds: float | None
) -> None:
    assert rows(KILL, *under_fault, HEAL) == [Row("kill", "[1]", seconds, None)]


def test_a_key_is_unavailable_as_long_as_it_is_tried_beside_others() -> None:
    tried = [
        each
        for time in (3, 3.5, 4, 4.5, 5, 5.5)
        for each in (write(time, time + 0.1, end="fail"), write(time + 0.2, time + 0.3, "y"))
    ]
    assert rows(KILL, write(2.5, 2.6), *tried, HEAL)[0].without_writes_s == 3
    assert rows(KILL, *tried, HEAL)[0].without_writes_s is None


def test_the_time_after_the_heal_ends_with_the_next_fault() -> None:
    refused = write(6.5, 7.2, end="fail")
    again = "8 nemesis info pause; 8 nemesis info pause [2]"
    taken = write(9, 9.5)
    assert rows(KILL, HEAL, refused, taken) == [Row("kill", "[1]", None, 3.0)]
    assert rows(KILL, HEAL, refused, again, taken) == [
        Row("kill", "[1]", None, None),
        Row("pause", "[2]", 0.5, None),
    ]


def test_an_answer_to_what_was_asked_before_the_fault_proves_nothing() -> None:
    asked, answered = write(1, 2.5).split(";")
    assert rows(asked, KILL, answered)[0].without_writes_s is None


def test_an_answer_to_what_was_asked_before_the_heal_shows_when_all_was_well() -> None:
    asked, answered = write(3, 7.5).split(";")
    assert rows(KILL, asked, HEAL, answered, write(7.6, 7.7)) == [Row("kill", "[1]", None, 1.5)]


def test_who_asked_before_and_gets_no_answer_has_tried() -> None:
    asked, given_up = write(1, 4, end="info").split(";")
    assert rows(asked, KILL, given_up, write(4, 5))[0].without_writes_s == 3


def test_faults_at_a_time_have_one_row() -> None:
    pause = "3 nemesis info pause; 3 nemesis info pause [2, 3]"
    found = rows(KILL, write(2.1, 2.2), pause, write(3.5, 4), HEAL, write(6.5, 7))
    assert found == [Row("kill, pause", "[1], [2, 3]", 0.5, 0.5)]


def test_a_condition_that_does_not_hold_is_no_refusal() -> None:
    text = "3 1 invoke cas [1, [2, 3]]; 3 1 fail cas [1, [2, 3]]"
    assert rows(KILL, text, write(4, 4.5))[0].without_writes_s == 0.5


@pytest.mark.parametrize(
    "value",
    [
        'send [["send", 1, 1]]',
        'txn [["poll"], ["send", 1, 1]]',
        'txn [["r", 2, null], ["append", 1, 1]]',
        "cas [1, [2, 3]]",
        "add 1",
        'transfer {"from": 1}',
    ],
)
def test_writes_of_each_workload(value: str) -> None:
    assert rows(KILL, f"3 1 invoke {value}; 4 1 ok {value}")[0].without_writes_s == 1


def tries(end: str, until: int, key: str = "x") -> str:
    return ";".join(write(time, time + 5, key, end) for time in range(7, until, 5))


HANGING, IDLE_POLLS_MAX = write(7, 30, end="info").split(";")
Y_TAKEN = write(6.1, 6.2, "y")
LONG_READ = "8 1 invoke read; 9 2 invoke read; 120 2 ok read"


@pytest.mark.parametrize(
    ("after", "why"),
    [
        (tries("info", 30), "the system accepted no writes in 20 s of attempts"),
        (tries("fail", 30), "the system accepted no writes in 20 s of attempts"),
        (f"{write(6.1, 6.2)};{tries('info', 30)}", "the system accepted no writes in 20 s of"),
        (f"{Y_TAKEN};{tries('info', 30)};{write(40, 41, 'y')}", "key x accepted no writes in"),
        (LONG_READ, "the last reads did not complete within 118 s"),
    ],
)
def test_what_does_not_come_back_is_stuck(after: str, why: str) -> None:
    lines = list(history(";".join([KILL, write(2, 3), HEAL, after])))
    verdict = judge(lines)
    assert_linked(verdict, lines)
    assert verdict.valid is False
    assert [each[: len(why)] for each in verdict.anomalies["stuck"]] == [why]


def test_stuck_shows_the_last_error():
    lines = history(";".join([KILL, write(2, 3), HEAL, tries("fail", 30)]))
    lines = [op._replace(error=f"E{op.time}") if op.type == "fail" else op for op in lines]
    (said,) = judge(lines).anomalies["stuck"]
    assert said.endswith(f"; the last error: {lines[-1].error}")


@pytest.mark.parametrize(
    "parts",
    [
        [KILL, HEAL, tries("info", 20)],
        [KILL, HEAL, tries("info", 30), write(40, 41)],
        [KILL, tries("info", 60)],
        [KILL, HEAL, tries("info", 30), write(40, 41, "y")],
        [KILL, HEAL, HANGING, write(8, 9, process=2), IDLE_POLLS_MAX, write(31, 32, end="info")],
        [KILL, HEAL, write(7, 8), LONG_READ, "60 1 ok read"],
        [KILL, HEAL, write(7, 8), "9 1 invoke read; 10 2 invoke read; 10 2 ok read"],
    ],
    ids=["not tried for long", "slow", "never healed", "left alone", "one hangs", "read", "killed"],
)
def test_what_is_not_stuck(parts: list[str]) -> None:
    assert judge(history(";".join(parts))).valid


def test_a_system_may_be_stuck_by_itself() -> None:
    assert judge(history(tries("info", 30))).valid is False


def test_a_write_of_a_users_workload_needs_no_key() -> None:
    written = UNDECLARED.written
    assert (written("write", 3), written("write", [0, 3])) == ([WHOLE], [0])


def other(f, begun, ended, end="fail", process=1):
    return write(begun, ended, end=end, process=process).replace("write", f)


def rows_by_time(*parts):
    return rows(*sorted(";".join(parts).split(";"), key=lambda line: float(line.split()[0])))


READER = [other("read", tenth / 10, tenth / 10 + 0.01, "ok", 2) for tenth in range(21, 50)]


@pytest.mark.parametrize(
    ("operations", "seconds"),
    [
        ([other("read", 2.5, 5)], 2.6),
        ([other("read", 1, 5, "info")], 3.1),
        ([other("read", 2.5, 5, "ok")], 2.5),
        ([other("cas", 2.5, 5)], 2.6),
        ([other("read", 2.5, 3), other("cas", 3, 3.01), write(4, 5, end="fail")], 2.6),
        ([other("cas", 2.5, 4), other("cas", 4.1, 5), *READER], 2.6),
        ([other("read", 5.2, 9)], 0.8),
        ([other("read", 2.5, 5), *READER], 0.19),  # Only one client hangs.
        ([other("cas", each, each + 0.01) for each in (2.5, 3, 4)], 0.1),
        (READER, 0.1),
    ],
)
def test_an_outage_counts_whatever_the_clients_hang_in(operations, seconds):
    assert rows_by_time(KILL, *operations, write(5, 5.1), HEAL)[0].without_writes_s == seconds


def test_the_recovery_counts_whatever_the_clients_hang_in():
    later = other("read", 10, 19)
    (row,) = rows_by_time(KILL, other("read", 3, 9), HEAL, write(9, 9.1), later)
    assert row.writes_after_heal_s == 3.1


def test_an_outage_goes_on_when_a_second_fault_begins():
    pause = "4 nemesis info pause; 4 nemesis info pause [2]"
    (row,) = rows_by_time(KILL, write(2.5, 5, end="info"), pause, write(5, 5.1), HEAL)
    assert row.without_writes_s == 2.6
