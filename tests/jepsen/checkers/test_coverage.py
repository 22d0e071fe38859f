import json

import pytest

from cli.main import main
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.live import runs
from jepsen.simulated import RunOutcome, SimulationPlan
from jepsen.simulated.stored_runs import save
from jepsen.workloads import judging
from tests.jepsen.checkers.histories import history

BEGUN, DONE = Op(INFO, NEMESIS, RUN), Op(INFO, NEMESIS, RUN, "done")
WRITE, READ = "0 ok write [1, 2]", "1 ok read [1, 2]"


@pytest.mark.parametrize(
    ("text", "doubts"),
    [
        (f"{WRITE}; {READ}", []),
        ("0 fail write [1, 2]; 1 ok read [1, null]", ["no write succeeded"]),
        (f"0 info write [1, 2]; {READ}", ["no write succeeded"]),
        ("1 ok read [1, null]", ["no write succeeded"]),
        (f"{WRITE}; 1 fail read [1, null]", ["no read succeeded"]),
        (WRITE, ["no read succeeded"]),
        ("0 fail write [1, 2]", ["no operation succeeded"]),
    ],
)
def test_a_verdict_needs_a_write_and_a_read(text, doubts) -> None:
    verdict = runs.judge(history(text), "register")
    assert (verdict.valid, verdict.doubts()) == (None if doubts else True, doubts)


def test_a_verdict_says_what_was_checked_and_how_much() -> None:
    figures = runs.judge(
        history(f"{WRITE}; {READ}; {READ}; 2 fail read [1, null]"), "register"
    ).figures
    assert figures["checked"] == "each key is linearizable"
    assert figures["succeeded"] == {"all": 3, "writes": 1, "reads": 2}


def test_an_anomaly_counts_without_the_end() -> None:
    assert runs.judge([BEGUN, *history(f"{WRITE}; 1 ok read [1, 3]")], "register").valid is False


def test_a_run_needs_its_last_reads() -> None:
    ops = history("0 ok add 1; 1 ok read [1]; 0 ok add 2")
    verdict = runs.judge([BEGUN, *ops, DONE], "set")
    assert (verdict.valid, verdict.doubts()) == (None, ["no read succeeded after the last write"])
    assert runs.judge([BEGUN, *ops, *history("1 ok read [1, 2]"), DONE], "set").valid


@pytest.mark.parametrize(
    ("text", "valid"),
    [
        ("0 ok add 1", True),
        ("0 ok next", True),
        ("0 fail next", None),
        ("0 fail add; 0 ok next", None),
    ],
)
def test_a_workload_of_a_user_needs_only_what_it_tries(text, valid) -> None:
    class Own:
        def judge(self, history):
            return Verdict(valid=True)

    assert judging.judge(history(text), Own()).valid is valid


def test_analyze_knows_what_a_simulation_found_inside_the_brokers(tmp_path, capsys) -> None:
    ops = [BEGUN, *history(f"{WRITE}; {READ}")]
    verdict = Verdict(False, {"divergent-replicas": ["replicas differ"]})
    directory = save(
        tmp_path, RunOutcome(SimulationPlan("register", "quiet", 1), verdict, ops, "", 2, 0, "")
    )
    assert main(["jepsen", "analyze", str(directory), "-o", "json"]) == 1
    assert json.loads(capsys.readouterr().out)["anomalies"] == {"divergent-replicas": 1}
