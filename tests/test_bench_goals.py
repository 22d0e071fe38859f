"""The table of `make bench` judges in the right direction, and says what it has not measured."""

import json
import subprocess
import sys
from contextlib import closing, nullcontext
from functools import partial

import pytest

from bench.goals import brokers, builds, report
from bench.goals.brokers import KAFKA, SYNCING_KAFKA
from bench.goals.report import Side
from bench.goals.rows import ROWS, Line, Row
from bench.goals.run import Options, Run
from bench.goals.systems import System, Turn
from jepsen.clients.client import Unsuitable


def cells(name, figure, **rounds):
    sides = {side: Side(rounds=[{figure: each} for each in all_]) for side, all_ in rounds.items()}
    return report.lines(name, sides)[0][2:-2].split(" | ")[1:]


def test_a_rate_has_to_reach_its_goal_and_a_time_has_to_stay_below_it():
    rates = {"compiled": [1, 180, 999], "plain": [105], "Kafka": [100], "floor": [360]}
    assert cells("produce-100", "per_second", **rates) == [
        *("Kafka: 100/s", "180/s", "1.80 x (0.01 to 9.99)", "105/s", "1.05 x"),
        *("at least 1.1 x", "yes, **no**", "360/s", "2.00 x, 3.43 x", "", ""),
    ]
    times = {"compiled": [800], "plain": [1000], "Kafka": [2000], "floor": [400]}
    times |= {SYNCING_KAFKA: [4000], builds.RELEASE: [900]}
    assert cells("latency", "p50_us", **times) == [
        *("Kafka: 2.00 ms", "800 us", "0.40 x", "1.00 ms", "0.50 x"),
        *(f"at most 1 x {builds.RELEASE}", "yes, **no**", "400 us", "2.00 x, 2.50 x"),
        *("4.00 ms; 0.20 x, 0.25 x", "900 us; 0.89 x, 1.11 x"),
    ]


def test_a_row_for_throughput_has_the_cpu_time_for_a_mib(monkeypatch, tmp_path):
    def load(turn, partitions, **options):
        turn.figures["cpu_s"] = 0.6
        return {"per_second": 1000, "delivered": 50 * 1024}

    monkeypatch.setattr(brokers, "_load", load)
    found = ROWS["produce-1k"].measure(Turn(System(tmp_path), 1))
    line = report.lines("produce-1k", {"compiled": Side(rounds=[found])})[1]
    assert line.startswith("| The same, the brokers' time for a MiB | Kafka: n/a | 12.0 ms |")


def test_the_kafka_that_syncs_is_the_same_one_and_is_warmed_with_its_own_load(
    monkeypatch, tmp_path
):
    starts, turns = [], []

    def start(side, directory):
        starts.append(side)
        return nullcontext(System(directory))

    def load(turn):
        turns.append(turn.side)
        return {"per_second": 500}

    row = Row(start, KAFKA, load, None, (Line("", "per_second", 1),), (SYNCING_KAFKA,))
    monkeypatch.setitem(ROWS, "only", row)
    monkeypatch.setattr(Run, "_heat", lambda self, key: None)
    options = Options((), peers=True, rounds=1, round_s=1, warm_up_s=1)
    with closing(Run(["only"], options, tmp_path)) as run:
        run.measure("only")
    assert starts == [KAFKA]
    assert turns == [KAFKA] * 3 + [SYNCING_KAFKA] * 3 + [KAFKA] * 2 + [SYNCING_KAFKA] * 2


def test_a_row_with_other_settings_restarts_our_side_and_keeps_the_warm_kafka(
    monkeypatch, tmp_path
):
    starts = []

    def start(kind, side, directory):
        starts.append((kind, side))
        return nullcontext(System(directory))

    usual = Row(partial(start, "usual"), KAFKA, lambda turn: {}, None, ())
    monkeypatch.setitem(ROWS, "usual", usual)
    monkeypatch.setitem(ROWS, "other", usual._replace(start_ours=partial(start, "other")))
    options = Options(["plain"], peers=True, rounds=1, round_s=1, warm_up_s=0)
    with closing(Run(["usual", "other"], options, tmp_path)) as run:
        run.measure("usual")
        run.measure("other")
    assert starts == [("usual", "plain"), ("usual", KAFKA), ("other", "plain")]


def test_the_release_can_be_measured_without_the_kafka_that_syncs(monkeypatch, tmp_path):
    row = ROWS["few-records"]._replace(
        start=lambda side, directory: nullcontext(System(directory)),
        measure=lambda turn: {"p50_us": 1},
    )
    monkeypatch.setitem(ROWS, "only", row)
    options = Options((), peers=True, rounds=1, round_s=1, warm_up_s=0, syncing_kafka=False)
    with closing(Run(["only"], options, tmp_path)) as run:
        run.measure("only")
    assert list(run.results["only"]) == [KAFKA, builds.RELEASE]


def test_only_the_counted_rounds_at_a_fixed_rate_are_long(monkeypatch, tmp_path):
    lengths = []
    row = ROWS["fixed-rate"]._replace(
        start=lambda side, directory: nullcontext(System(directory)),
        measure=lambda turn: lengths.append(turn.seconds) or {"p50_us": 1},
    )
    monkeypatch.setitem(ROWS, "only", row)
    monkeypatch.setattr(Run, "_heat", lambda self, key: None)
    options = Options((), peers=True, rounds=5, round_s=1, warm_up_s=1, others=False)
    with closing(Run(["only"], options, tmp_path)) as run:
        run.measure("only")
    assert lengths == [1] * 3 + [1, 20] * 3


def test_a_failure_and_a_missing_peer_are_named_and_lose_nothing_else(monkeypatch, tmp_path):
    starts = []

    def start(side, directory):
        starts.append(side)
        if side == "peer":
            raise Unsuitable("java is not installed")
        return nullcontext(System(directory, address=side))

    def works(turn):
        return {"per_second": 500, "others_cores": 0.01, "began_idle": True}

    def fails(turn):
        if turn.system.address == "compiled":
            raise SystemExit("the client failed")
        return works(turn)

    for name, load in (("first", fails), ("second", works)):
        row = Row(start, "peer", load, None, (Line(name, "per_second", 1),))
        monkeypatch.setitem(ROWS, name, row)
    options = Options(report.BUILDS, peers=True, rounds=3, round_s=1, warm_up_s=1)
    with closing(Run(["first", "second"], options, tmp_path)) as run:
        run.measure("first")
        run.measure("second")
    report.save(tmp_path, "About.", run.results)

    text = (tmp_path / "table.md").read_text()
    assert "| first | peer: n/a | n/a | n/a | 500/s | n/a | at least 1 x | n/a, n/a |" in text
    assert "| second | peer: n/a | 500/s | n/a | 500/s |" in text
    assert "**compiled has failed:** SystemExit: the client failed (`first`)." in text
    assert "**peer was not measured:** java is not installed (`first`, `second`)." in text
    assert starts == ["compiled", "plain", "peer"]
    rows = json.loads((tmp_path / "rounds.json").read_text())["rows"]
    assert len(rows["second"]["compiled"]["rounds"]) == 3


@pytest.mark.soak
def test_the_modules_that_run_with_the_last_release_need_nothing_newer(monkeypatch, tmp_path):
    monkeypatch.setattr(builds, "CACHE", tmp_path)
    environment = builds.build(builds.PLAIN_RELEASE, tmp_path).environment
    program = "import bench.goals.simulating, bench.store.member, metadata as m; print(m.__file__)"
    printed = subprocess.check_output([sys.executable, "-c", program], env=environment, text=True)
    assert printed.startswith(str(tmp_path))


def test_a_commit_without_a_compiler_is_not_told_which_build_to_run(monkeypatch, tmp_path):
    monkeypatch.setenv(builds.VARIABLE, "1")
    monkeypatch.setattr(builds, "_COMPILER", tmp_path / "missing.py")
    monkeypatch.setattr(builds, "check_out", lambda commit, directory: directory)
    for name in (builds.PLAIN, builds.EARLIER):
        assert builds.VARIABLE not in builds.build(name, tmp_path).environment
    with pytest.raises(Unsuitable, match="no compiled build"):
        builds.build(builds.COMPILED, tmp_path)


@pytest.mark.parametrize(
    ("prefix", "flags", "warns"),
    [("/usr", "", False), ("/opt/own", "", True), ("/opt/own", "--enable-optimizations", False)],
)
def test_a_python_without_optimizations_is_warned_of_but_not_debians(
    monkeypatch, prefix, flags, warns
):
    monkeypatch.setattr("sys.base_prefix", prefix)
    monkeypatch.setattr("sysconfig.get_scheme_names", lambda: ("deb_system",))
    monkeypatch.setattr("sysconfig.get_config_vars", lambda *names: [flags, None])
    assert ("Warning" in builds.about_python()) == warns
