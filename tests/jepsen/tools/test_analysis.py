"""Histories in the forms of other programs."""

import json
from random import Random

import pytest

from jepsen.histories.foreign import completed
from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, RUN, Op
from jepsen.reports.fault_windows import windows
from jepsen.tools.analysis import AnalysisOptions, check_model, judge
from jepsen.workloads import WORKLOADS
from tests.jepsen.checkers.histories import history
from tests.jepsen.workloads.loop import Loop, sound

WRITES = '0 ok txn [["write", "x", 1], ["write", "y", 1]]; 1 ok txn [["read", "y", %s]]'


@pytest.mark.parametrize(
    "workload, text, good, bad",
    [
        ("register", "0 ok write 1; 0 ok cas [1, 2]; 1 ok read %s", "2", "null"),
        ("cas-register", "0 ok write 1; 1 ok read 1; 1 ok read %s", "null", "2"),
        ("cas-register", "0 ok write [7, 1]; 0 ok write [8, 2]; 1 ok read [7, %s]", "1", "2"),
        ("multi-register", WRITES, "1", "0"),
        ("mutex", "0 ok acquire; 0 %s release; 1 ok acquire", "info", "fail"),
        ("set-full", "0 ok add [1, 2]; 1 ok read []; 1 ok read %s", "[[1, 2]]", "[]"),
        ("counter", "0 ok add 2; 1 info add 3; 2 ok read %s", "5", "6"),
        ("counter", "0 ok add 2; 1 info add -3; 2 ok read %s", "-1", "3"),
        ("counter", "0 ok add 2; 1 invoke add 3; 2 ok read 5; 1 %s add 3", "ok", "fail"),
        ("counter", "0 ok add 1; 2 invoke read; 0 ok add 2; 2 ok read %s", "1", "0"),
        ("counter", "0 ok add 5; 1 info add 2; 2 ok read 7; 2 ok read %s", "5", "4"),
        ("counter", "0 ok add 7; 1 info add -2; 2 ok read 7; 2 ok read %s", "5", "4"),
        (
            "list-append",
            '0 ok w [["append", 1, 1]]; 1 info r [["r", 1]]; 2 ok r [["r", 1, %s]]',
            "[1]",
            "[]",
        ),
        ("unique-ids", "0 ok generate [1]; 1 fail generate [1]; 2 ok generate %s", "[2]", "[1]"),
        ("list-append", '0 ok w [["append", 1, 1]]; 1 ok r [["r", 1, %s]]', "[1]", "[]"),
    ],
)
def test_each_checker_tells_right_from_wrong(workload, text, good, bad):
    verdicts = [
        judge(completed(history(text % each)), AnalysisOptions(workload)) for each in (good, bad)
    ]
    assert [verdict.valid for verdict in verdicts] == [True, False]


@pytest.mark.parametrize(
    "workload, text",
    [
        ("counter", "0 fail add 1; 1 ok read 0"),
        ("unique-ids", "0 ok generate 1"),
        ("cas-register", "0 ok write 1; 1 ok read null"),
        ("rw-register", '0 ok txn [["r", 1, null]]'),
    ],
)
def test_a_history_that_tests_nothing_is_unknown(workload, text):
    assert judge(completed(history(text)), AnalysisOptions(workload)).valid is None


def test_a_counter_that_goes_back_within_its_bounds_is_only_counted():
    found = completed(history("0 ok add 5; 1 info add 2; 2 ok read 7; 2 ok read 5; 3 ok read 5"))
    verdict = judge(found, AnalysisOptions("counter"))
    assert (verdict.valid, verdict.figures["reads that went back"]) == (True, 1)


def test_only_a_read_may_be_short():
    found = completed(history('0 info txn [["append", 1]]; 1 ok txn [["append", 1, 1]]'))
    with pytest.raises(ValueError, match="expected 3"):
        judge(found, AnalysisOptions("list-append"))


def test_a_register_may_have_an_initial_value():
    found = completed(history("0 ok read 0; 0 ok write 1"))
    assert [judge(found, AnalysisOptions("register", initial=x)).valid for x in (None, 0)] == [
        False,
        True,
    ]


def test_completions_alone_have_only_the_order_of_each_process():
    ops = [Op(OK, 0, "write", 1), Op(OK, 0, "write", 2), Op(OK, 1, "read", 1)]
    assert judge(completed(ops), AnalysisOptions("register")).valid
    assert (
        judge(completed([op._replace(process=0) for op in ops]), AnalysisOptions("register")).valid
        is False
    )


def test_the_faults_of_jepsen_are_drawn_but_not_judged():
    faults = [Op(INFO, NEMESIS, f, "all", error="odd") for f in ("kill", "start") for _ in range(2)]
    found = completed([*faults, *history("0 ok write [1, 1]; 0 ok read [1, 1]")])
    assert judge(found, AnalysisOptions("register")).valid
    assert [tuple(window) for window in windows(found.history)] == [("kill", "all", 0, 3000)]
    assert next(iter(found.judged())).type == INVOKE


def test_a_workload_must_not_check_more_than_the_model_promises():
    check_model("list-append", "read-committed")
    check_model("bank", "snapshot-isolation")
    check_model("register", "strict-serializable")
    for workload in ("bank", "register", "counter"):
        with pytest.raises(ValueError, match="checks more than read-committed promises"):
            check_model(workload, "read-committed")


def test_only_our_runs_must_end_with_writes_that_succeed():
    failures = "; ".join(["0 fail write [1, 2]"] * 40)
    ops = history("0 ok write [1, 1]; 0 ok read [1, 1];" * 10 + failures)
    ops = [op._replace(time=place * 10**9) for place, op in enumerate(ops)]
    assert judge(completed(ops), AnalysisOptions("register")).valid
    ours = [Op(INFO, NEMESIS, RUN), *ops, Op(INFO, NEMESIS, RUN, "done", ops[-1].time)]
    assert set(judge(completed(ours), AnalysisOptions("register")).anomalies) == {"stuck"}


def timed(text):
    """A history of Jepsen, in which `start` and `stop` are lines of its nemesis."""
    ops = []
    for line in text.split(";"):
        is_fault = line.strip() in ("start", "stop")
        ops += [Op(INFO, NEMESIS, line.strip(), "all")] if is_fault else history(line)
    return [op._replace(time=1 + number * 10**8) for number, op in enumerate(ops)]


SETUP, FAILURES = "0 ok write 1; 0 ok read 1", ";".join(["0 fail write 2; 0 fail read"] * 30)
IDLE = "no operation succeeded between the first fault and the final reads"


@pytest.mark.parametrize(
    ("text", "doubt"),
    [
        (f"{SETUP}; start; {FAILURES}; stop; {FAILURES}", IDLE),
        (f"{SETUP}; start; {FAILURES}; stop; 1 ok read 1; 2 ok read 1", IDLE),
        (f"{SETUP}; start; 3 info write 2; stop; 1 ok read 1; 0 fail write 2", IDLE),
        (f"{SETUP}; {FAILURES}; 1 ok read 1", "none of the last 30 of 31 writes succeeded"),
        (f"{FAILURES}; {FAILURES}; {SETUP}", "only 2 of 122 operations succeeded"),
        (f"{SETUP}; start; {FAILURES}; stop; {SETUP}; start; {FAILURES}; stop; 1 ok read 1", None),
        (f"{SETUP}; start; 1 ok read 1; {FAILURES}; stop; 1 ok read 1", None),
        (f"{SETUP}; start; stop; 1 ok read 1", None),
        (f"{FAILURES}; {SETUP}", None),
    ],
)
def test_more_than_the_setup_and_the_final_reads_must_succeed(text, doubt):
    verdict = judge(completed(timed(text)), AnalysisOptions("register"))
    assert (verdict.valid, verdict.doubts()) == ((None, [doubt]) if doubt else (True, []))


@pytest.mark.parametrize("name", WORKLOADS)
def test_no_unknown_outcome_or_unreadable_result_makes_a_correct_system_invalid(name):
    ops = Loop(WORKLOADS[name](), sound(name), calls=60).run(Random(1))
    ops = [Op(*each) for each in json.loads(json.dumps(ops))]
    places = {op.f: place for place, op in enumerate(ops) if op.type == OK and place < 100}
    for f, place in places.items():
        is_needed_later = (name, f) == ("share", "poll")  # Its records are acknowledged.
        changes = [{"value": [[{"error": "?"}]]}, {"value": {"error": "?"}}]
        changes += [{"type": INFO, "value": ops[place - 1].value}] * (not is_needed_later)
        for change in changes:
            changed = [*ops[:place], ops[place]._replace(**change), *ops[place + 1 :]]
            assert judge(completed(changed), AnalysisOptions(name)).valid is not False, (f, change)


@pytest.mark.parametrize(
    ("text", "valid"),
    [
        ('0 ok add 1; 1 ok read [1]; 2 ok read "timeout"', None),
        ('0 ok add 1; 1 ok read "timeout"; 2 ok read []', False),
        ("0 ok add [1, 2]; 1 ok read [[1, 2]]; 2 ok read [[3, 4]]", False),
    ],
)
def test_an_unreadable_result_hides_no_other_anomaly(text, valid):
    assert judge(completed(history(text)), AnalysisOptions("set-full")).valid is valid
