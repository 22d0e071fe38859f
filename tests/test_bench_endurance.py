"""`make endurance` tells growth from noise, and misses no lost record."""

import json
import os
import subprocess
import sys
from collections import Counter
from random import Random

import pytest

from bench.endurance import drift, growth, report
from bench.endurance.growth import BYTES, CORES, FILES, HEAP, LATENCY, Series
from bench.endurance.ledger import Ledger
from bench.endurance.plan import Plan
from bench.endurance.samples import descriptors_of, kind_of
from jepsen.checkers.verdict import Verdict
from jepsen.reports.fault_windows import FaultWindow
from tests.releases import ROOT

PLAN = Plan(900, 1000, 300)
LASTING = Series(HEAP, "broker 1")


def sampled(shape, seed=0):
    random = Random(seed)
    times = [n * PLAN.sample_s for n in range(int(PLAN.seconds / PLAN.sample_s))]
    return [(at, 100 + shape(at) + random.uniform(-1, 1)) for at in times]


def result_of(series=(), idle=40, stolen=1, **more):
    machine = {drift.IDLE: level(lambda at: idle), drift.STOLEN: level(lambda at: stolen)}
    machine[drift.COMPUTATION] = level(lambda at: 2)
    return report.Result(PLAN, machine | dict(series), **more)


def level(shape):
    return [(at, shape(at)) for at, _ in sampled(float)]


SHAPES = {
    "flat": (lambda at: 0, "steady"),
    "fills in the first half": (lambda at: min(at, 440), "steady"),
    "sawtooth": (lambda at: at % PLAN.cycle_s / 2, "steady"),
    "burst at the end": (lambda at: 500 * (at > 860), "steady"),
    "small step": (lambda at: 20 * (at > 610), "steady"),
    "shrinks": (lambda at: -at / 20, "steady"),
    "slow leak": (lambda at: at / 50, "grows"),
    "leak under a sawtooth": (lambda at: at / 15 + at % PLAN.cycle_s / 2, "grows"),
    "leak below an early peak": (lambda at: at / 50 + 900 * (at < 50), "grows"),
    "leak at each restart": (lambda at: at // 112 * 4, "grows"),
    "late runaway": (lambda at: 2 * max(0, at - 740), "grows"),
}


@pytest.mark.parametrize("name", SHAPES)
def test_growth_is_told_from_other_shapes(name):
    shape, status = SHAPES[name]
    assert {growth.judge(LASTING, sampled(shape, n), 900).status for n in range(20)} == {status}


@pytest.mark.parametrize(
    ("measure", "sixths", "status"),
    [
        (FILES, (470, 730, 690, 650, 720, 760), "steady"),
        (BYTES, (470, 690, 730, 650, 720, 760), "steady"),
        (HEAP, (470, 730, 690, 650, 720, 760), "grows"),
        (FILES, (470, 730, 690, 650, 740, 830), "grows"),
        (FILES, (900, 570, 610, 650, 690, 730), "grows"),
    ],
)
def test_files_may_return_to_their_level_after_a_dip(measure, sixths, status):
    points = [(at, sixths[at // 150]) for at in range(0, 900, 10)]
    assert growth.judge(Series(measure, "brokers, delay topic"), points, 900).status == status


@pytest.mark.parametrize(
    ("measure", "folder", "status"),
    [
        (BYTES, "1/wal", "grows"),
        (FILES, "2", "grows"),
        (FILES, "3/partitions/7-events-12", "grows"),
        (BYTES, "3/partitions/8-states-0", "grows"),
        (BYTES, "1/partitions/9-checked-queue-0-1", "grows"),
        (BYTES, "bucket/cluster/aa/1", "has a cause"),
        (BYTES, "bucket/cluster/bb/1", "grows"),
        (BYTES, "backup/records/bb/1_0", "grows"),
        (FILES, "backup/points", "grows"),
        (BYTES, "1/partitions/5-delay-room-2", "has a cause"),
    ],
)
def test_only_named_kinds_of_files_may_grow(measure, folder, status):
    file = "1.wal" if folder.endswith("wal") else "0.log"
    kind = kind_of((*folder.split("/"), file), {"aa": "checked-queue-0", "bb": "archive"})
    assert growth.judge(Series(measure, kind), sampled(float), 900).status == status


@pytest.mark.parametrize(
    ("folder", "segment"), [("1/wal", "1.wal"), ("1/partitions/7-events-12", "0.log")]
)
def test_a_small_disk_leak_does_not_hide_among_segments(folder, segment):
    leaking, large = (kind_of((*folder.split("/"), name), {}) for name in ("leak", segment))
    assert leaking != large
    assert growth.judge(Series(BYTES, leaking), level(lambda at: 2 + at / 200), 900).fails


P50, BROKER_TIME = Series(LATENCY, "p50"), Series(CORES, "broker 2")
RESTARTS = [
    FaultWindow("restart", 2, round(at * 1e9), round((at + 3) * 1e9)) for at in PLAN.restarts_s()
]


def after_restarts(at):
    return 5000 * (at > 700 and any(0 <= at - begin < 52 for begin in PLAN.restarts_s()))


@pytest.mark.parametrize(
    ("series", "shape", "outcome"),
    [
        (P50, lambda at: 0, "passed"),
        (P50, lambda at: 20 * (at > 700), "passed"),
        (P50, lambda at: 30 * (at > 700), "failed"),
        (P50, lambda at: at / 7, "failed"),
        (BROKER_TIME, lambda at: min(at, PLAN.filling_s), "passed"),
        (BROKER_TIME, lambda at: 30 * (at > 500), "failed"),
        (drift.P99, lambda at: 80 * (at > 700), "passed"),
        (drift.P99, lambda at: 120 * (at > 700), "failed"),
    ],
)
def test_a_slowdown_fails_the_run(series, shape, outcome):
    assert result_of({series: sampled(shape)}, restarts=RESTARTS).outcome() == outcome


def test_latency_near_a_restart_does_not_count():
    series = {drift.P99: sampled(lambda at: after_restarts(at + 8) + after_restarts(at - 8))}
    early = {drift.P99: [(at, value) for at, value in series[drift.P99] if not 750 < at < 780]}
    assert result_of(early).outcome() == "failed"
    assert result_of(early, restarts=RESTARTS).outcome() == "passed"


@pytest.mark.parametrize(("meanwhile", "rise"), [(-50, 0), (50, 0), (-50, 30), (50, 30)])
def test_a_restart_in_a_short_run_neither_feigns_nor_hides_a_slowdown(meanwhile, rise):
    plan = Plan(120, 20, 50)
    (at_s,) = plan.restarts_s()
    restart = FaultWindow("restart", 2, round(at_s * 1e9), round((at_s + 3) * 1e9))
    times = [n * plan.sample_s for n in range(int(plan.seconds / plan.sample_s))]
    points = [(at, 100 + meanwhile * (0 < at - at_s < 39) + rise * (at > 95)) for at in times]
    assert drift.judge(BROKER_TIME, points, plan, [restart]).medians == (100, 100 + rise)


@pytest.mark.parametrize("machine", [{"idle": 10}, {"stolen": 15}])
@pytest.mark.parametrize("rise", [0, 200])
def test_a_saturated_run_neither_passes_nor_blames_the_brokers(machine, rise):
    result = result_of({P50: sampled(lambda at: rise * (at > 700))}, **machine)
    assert (result.outcome(), len(result.failures())) == ("inconclusive", 1)
    assert b"inconclusive" in report.html(result)


@pytest.mark.parametrize(
    ("rise", "computation", "outcome"),
    [
        (30, 1.3, "inconclusive"),
        (0, 0.7, "inconclusive"),
        (70, 1.3, "failed"),
        (20, 1.3, "passed"),
        (-30, 0.7, "passed"),
    ],
)
def test_a_change_of_the_machines_speed_neither_feigns_nor_hides_drift(rise, computation, outcome):
    series = {
        BROKER_TIME: sampled(lambda at: rise * (at > 700)),
        drift.COMPUTATION: level(lambda at: computation if at > 700 else 1),
    }
    result = result_of(series)
    assert result.outcome() == outcome
    assert f">{outcome}<".encode() in report.html(result)


def test_drift_is_not_judged_without_the_machines_speed():
    assert (
        result_of({P50: sampled(lambda at: 0), drift.COMPUTATION: []}).outcome() == "inconclusive"
    )


def test_one_saturated_sixth_or_an_unmeasured_machine_is_inconclusive():
    assert result_of({drift.IDLE: level(lambda at: 40 * (at < 750))}).outcome() == "inconclusive"
    assert report.Result(PLAN).outcome() == "inconclusive"


def test_a_leak_fails_a_saturated_run():
    assert result_of({LASTING: sampled(float)}, idle=0).outcome() == "failed"


def test_one_sample_above_a_limit_fails_and_none_below_it():
    store = Series(BYTES, "brokers, store")
    assert not growth.judge(store, sampled(lambda at: at / 10), 900).fails
    assert growth.judge(store, sampled(lambda at: 100 * (at == 0)), 900).fails


def test_growth_with_a_cause_is_shown_and_fails_nothing(monkeypatch):
    result = result_of({LASTING: sampled(float)})
    assert len(result.failures()) == 1
    monkeypatch.setitem(growth.CAUSES, "heap*: broker 1", "a <known> cause")
    assert not result.failures()
    assert b"a &lt;known&gt; cause" in report.html(result)


@pytest.mark.parametrize(
    "lack",
    [
        {"series": {LASTING: sampled(lambda at: 0)[:60]}},
        {"series": {P50: sampled(lambda at: 0)[:60]}},
        {"periodic_tasks": Counter(compactions=0)},
        {"verdicts": {"queue": Verdict(None)}},
        {"verdicts": {"keyed": Ledger().verdict()}},
    ],
)
def test_what_was_not_shown_does_not_pass(lack):
    assert len(result_of(**lack).failures()) == 1


@pytest.mark.parametrize("reads_first", [False, True])
@pytest.mark.parametrize(
    ("reads", "anomalies"),
    [
        ([(0, 7), (1, 8), (0, 7), (1, 8)], {}),
        ([(0, 7)], {"lost-write": 1}),
        ([(1, 8), (0, 7)], {"lost-write": 1}),
        ([(0, 7), (1, 9)], {"lost-write": 1, "unexpected": 1}),
        ([(0, 7), (1, 8), (2, 8)], {"unexpected": 1}),
    ],
)
def test_each_acknowledged_record_is_read_at_its_offset(reads_first, reads, anomalies):
    ledger = Ledger()
    steps = [(ledger.acknowledged, [(0, 7), (1, 8)]), (ledger.read, reads)]
    for step, records in reversed(steps) if reads_first else steps:
        for record in records:
            step(("t", 0, *record))
    assert (ledger.verdict().valid, ledger.verdict().counts()) == (not anomalies, anomalies)


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.parametrize(
    ("leak", "series"), [("heap", LASTING), ("disk", Series(BYTES, "brokers, other"))]
)
def test_a_planted_leak_fails_a_run_that_loses_nothing(tmp_path, leak, series):
    options = ["--minutes=1.5", "--partitions=8", "--rate=300", f"--leak={leak}", "--build=plain"]
    command = [sys.executable, "-m", "bench.endurance", *options, f"--results={tmp_path}", "-ojson"]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    found = json.loads(done.stdout)
    assert done.returncode == 1
    assert any(each.startswith(f"{series} grows") for each in found["failures"])
    assert all(verdict["valid"] for verdict in found["verdicts"].values())


def test_a_deleted_segment_that_stays_open_is_no_cached_file(tmp_path):
    segment = tmp_path / "partitions" / "7-events-0" / "0.log"
    segment.parent.mkdir(parents=True)
    with segment.open("wb") as file:
        process = subprocess.Popen(
            ["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=file
        )
    with process:
        os.write(process.stdin.fileno(), b"x")
        assert process.stdout.read(1) == b"x"
        assert descriptors_of(process.pid) == {growth.DESCRIPTORS: 2, growth.CACHED_FILES: 1}
        segment.unlink()
        assert descriptors_of(process.pid) == {growth.DESCRIPTORS: 3, growth.CACHED_FILES: 0}
