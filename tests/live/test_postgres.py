"""PostgreSQL shows the anomalies that its manual allows at each isolation level, and no others."""

import json
import subprocess
import sys
from contextlib import closing, suppress
from importlib.util import find_spec
from pathlib import Path
from random import Random
from shutil import which

import pytest

from jepsen.adapter import FAIL, INVOKE, OK, Failed, Op
from jepsen.live.runs import workloads_of
from jepsen.systems.postgres import Postgres
from jepsen.workloads import WORKLOADS
from tests.kits.live.cluster import ROOT

IS_INSTALLED = which("initdb") or any(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
pytestmark = [
    pytest.mark.live,
    pytest.mark.soak,
    pytest.mark.skipif(not IS_INSTALLED, reason="apt-get install postgresql"),
    pytest.mark.skipif(find_spec("psycopg") is None, reason="pip install 'psycopg[binary]'"),
]

WRITE_SKEW = {"G2-item"}
READ_SKEW = {"G-single", "G-nonadjacent", "internal", "lost-update", "long-fork"}
LEVELS = {
    "read-uncommitted": ({"G-single", "G2-item", "internal"}, WRITE_SKEW | READ_SKEW),
    "read-committed": ({"G-single", "G2-item", "internal"}, WRITE_SKEW | READ_SKEW),
    "repeatable-read": (WRITE_SKEW, WRITE_SKEW),
    "serializable": (set(), set()),
}
"""What must be seen, and what may be. "Nonrepeatable read" in table 13.1 is `internal` and
`G-single`, "serialization anomaly" is `G2-item`; "dirty read", `G1`, is never possible."""
BUSY = ("--clients=10", "--rate=500")
SHOWN = ("verdict", "succeeded", "allowed", "anomalies", "faults")
FAULTS = ("--nemesis=kill,pause", "--pace=4", "--time-limit=8")
RUNS_MAX = 10
"""On a busy machine, one run may have too few transactions to show every anomaly."""


def run(store, workload, *arguments):
    command = [sys.executable, "-m", "cli.main", "jepsen", "run", "--system=postgres", "--seed=1"]
    command += [f"--workload={workload}", *arguments, f"--store={store}", "--output=json"]
    done = subprocess.run(command, capture_output=True, cwd=ROOT, timeout=240, check=False)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    found = json.loads(done.stdout)
    print(workload, *arguments, {key: found.get(key) for key in SHOWN})
    return found


def test_a_single_client_has_a_valid_history_of_each_workload(tmp_path):
    system = Postgres(tmp_path, nodes=[1])
    try:
        system.start()
        for name in workloads_of("postgres"):
            workload, random, history = WORKLOADS[name](), Random(1), []
            with closing(system.client(workload.client, 1)) as client:
                client.execute("TRUNCATE registers").connection.commit()
                for time in range(0, 80, 2):
                    f, value = workload.next(0, random)
                    ended = Op(FAIL, 0, f, value, time + 1)
                    with suppress(Failed):
                        ended = ended._replace(type=OK, value=client.invoke(f, value))
                    assert ended.type == OK or f in ("cas", "transfer"), ended
                    history += Op(INVOKE, 0, f, value, time), ended
                    workload.ended(ended)
            assert workload.judge(history).valid, name
    finally:
        system.stop()


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("workload", ["append", "rw-register"])
def test_a_level_has_the_anomalies_that_the_manual_allows(tmp_path, workload, level):
    (must, may), seen = LEVELS[level], set()
    for _ in range(RUNS_MAX):
        found = run(tmp_path, workload, f"-Oisolation={level}", *BUSY, *FAULTS)
        assert (found["verdict"], found["anomalies"]) == ("valid", {})
        assert any(row["had_effect"] for row in found["effects"])
        allowed = found.get("allowed", ())
        seen |= {name.removesuffix("-realtime").removesuffix("-process") for name in allowed}
        if must <= seen:
            break
    assert must <= seen <= may


@pytest.mark.parametrize(
    ("workload", "level", "anomalies"),
    [
        ("bank", "read-committed", ["wrong-total"]),
        ("bank", "repeatable-read", []),
        ("bank", "serializable", []),
        ("long-fork", "read-committed", ["long-fork"]),
        ("long-fork", "repeatable-read", []),
        ("long-fork", "serializable", []),
    ],
)
def test_reads_have_one_snapshot_from_repeatable_read_on(tmp_path, workload, level, anomalies):
    model = "--consistency-model=snapshot-isolation"
    until = ("--nemesis=none", "--time-limit=120", "--fail-fast") if anomalies else FAULTS
    found = run(tmp_path, workload, f"-Oisolation={level}", model, *BUSY, *until)
    assert list(found["anomalies"]) == anomalies


@pytest.mark.parametrize("workload", ["register", "set", "counter", "unique-ids"])
def test_single_statements_are_atomic_at_read_committed(tmp_path, workload):
    assert run(tmp_path, workload, "-Oisolation=read-committed", *FAULTS)["verdict"] == "valid"


def test_a_kill_loses_commits_that_were_not_synchronous(tmp_path):
    settings = "-Osettings=synchronous_commit=off wal_writer_delay=10s"
    found = run(tmp_path, "set", settings, "--nemesis=kill", "--each=1")
    assert "lost" in found["anomalies"]


def test_each_fault_of_a_single_server_has_an_effect(tmp_path):
    faults = [
        "pause",
        "pause-kill",
        "restart",
        "partition:clients",
        *(["clock"] if which("cc") else []),
    ]
    found = run(tmp_path, "counter", f"--nemesis={','.join(faults)}", "--each=2", "--pace=2")
    assert [(row["fault"], row["had_effect"]) for row in found["effects"]] == [
        (fault.partition(":")[0], True) for fault in faults
    ]
