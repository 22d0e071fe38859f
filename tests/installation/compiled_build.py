"""The real build beside plain Python. `make guards` makes it, and runs this file."""

import os
import subprocess
import sys
import zipfile
from urllib.request import urlopen

import pytest
from hatchling.builders.wheel import WheelBuilder

from jepsen.simulated import SCENARIOS, WORKLOADS
from raftlog.launcher import compiled
from tests.kits.live.cluster import ROOT, running

USE = "from raftlog.launcher import compiled; compiled.use()\n"
SEEDS = int(os.environ.get("SEEDS", "1"))
BROKERS = f"""
from jepsen.simulated import run_seed
for workload, faults in {{runs}}:
    for seed in range({SEEDS}):
        outcome = run_seed(workload, faults, seed)
        assert outcome.verdict.valid, (outcome.plan, outcome.trace[-3000:])
        print(outcome.plan.command(), outcome.digest)
"""
FAULTS = ("kill", "power", "partition", "transfer", "disk-full")
RAFT = f"""
from raftlog.testing.__main__ import main
for seed in range({3 * SEEDS}):
    assert not main(["--seed", str(seed), "--seconds", "5", "--trace"])
"""
PEERS = f"""
import random, structlog
from tests.fuzz import peers
structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
choose = random.Random(1)
for seed in peers.seeds():
    for _ in range({SEEDS} * (40 if seed[0] in (peers.TO_FOLLOWER, peers.TO_LEADER) else 3)):
        frames = bytearray(seed)
        for _ in range(choose.randint(1, 3)):
            at, width = choose.randrange(1, len(frames)), choose.choice((1, 1, 4, 8))
            frames[at : at + width] = [choose.choice((0, 1, 2, 3, 127, 128, 255))] * width
        print(bool(peers.run(bytes(frames))))
"""
SUBCLASSES = """
import enum, importlib, raftlog, raftlog.testing
parts = ("", ".host", ".engine", ".disk", ".wal", ".testing")
for name in ("metadata", *(f"raftlog{part}" for part in parts)):
    module = importlib.import_module(name)
    for public in module.__all__:
        base = getattr(module, public)
        if isinstance(base, type) and not issubclass(base, enum.Enum):
            class Own(base):
                def __init__(self):
                    self.own = 1
            if not issubclass(base, tuple) and not getattr(Own, "__abstractmethods__", None):
                base.__new__(Own)
            print(name, public)

class Late(raftlog.testing.VirtualReactor):
    def post_at(self, when_us, callback):
        super().post_at(when_us + 5, callback)
reactor = Late(1)
reactor.call_at(10, lambda: print(reactor.now_us()))
reactor.run_until(100)
"""
BOUNDARY = """
from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.replicas.watchers import ReplicaWatchers
from partitions.broker.security import ANONYMOUS
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
with quiet_logs():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 1, {}))
boundary, replica = cluster.brokers[1].broker.engine.boundary, cluster.replicas("t", 0)[1]
context = RequestContext(
    ANONYMOUS, "", "", None, 0, 0, 0, 0, 0, lambda key, error: print(boundary.is_fatal(error))
)
group, watchers = replica.group_handle, ReplicaWatchers()
group.when_heard(lambda: 1 / 0)
watchers.add(lambda: 1 / 0)
for call in (
    group.wake,
    lambda: replica.log.append([None]),
    watchers.wake,
    lambda: replica.log.read_batches(None, 1, 1, at_least_one=True),
):
    guarded(context, call)()
"""
EMBEDDING = """
import metadata, raftlog.core.node, raftlog.testing
from raftlog.launcher import compiled
assert compiled.available() and raftlog.core.node.__file__.endswith(".py")
"""


def python(build: str, *arguments: str, code: int = 0) -> str:
    environment = {**os.environ, compiled.VARIABLE: build}
    command = [sys.executable, *arguments]
    done = subprocess.run(
        command, cwd=ROOT, env=environment, input="", capture_output=True, text=True, check=False
    )
    assert done.returncode == code, done.stdout[-5000:] + done.stderr
    return done.stdout


def same_in_both(program: str) -> list[str]:
    found, plain = (python(build, "-c", USE + program).splitlines() for build in "10")
    assert found == plain
    return found


def test_every_module_loads():
    program = "for name in compiled.current().modules: __import__(name)\n"
    program += "import sys; print(sys.modules[name].__file__)"
    assert not python("1", "-c", USE + program).strip().endswith(".py")


def test_the_version_says_which_runs():
    assert python("1", "-m", "cli.main", "--version").endswith(" [compiled]\n")
    assert python("0", "-m", "cli.main", "--version").endswith(" [plain Python]\n")


def test_whole_brokers_give_the_same_traces():
    runs = [(name, FAULTS) for name in ("queue", "copy-once", "table")]
    assert len(same_in_both(BROKERS.format(runs=runs))) == SEEDS * len(runs)


def test_every_scenario_gives_the_same_traces():
    """`make compiled-test` runs this. CI checks each scenario on the compiled build alone."""
    runs = [(name, FAULTS) for name in WORKLOADS]
    runs += [(scenario.workloads[0], name) for name, scenario in SCENARIOS.items()]
    assert len(same_in_both(BROKERS.format(runs=runs))) == SEEDS * len(runs)


def test_raft_gives_the_same_traces():
    """Its simulation subclasses `Engine` and `Node`."""
    assert len(same_in_both(RAFT)) > 1000


def test_damaged_frames_of_peers_are_taken_or_refused_alike():
    assert set(same_in_both(PEERS)) == {"True", "False"}


def test_malformed_records_give_the_same_results_errors_and_compacted_files():
    lines = same_in_both(f"from tests.installation.record_loops import main; main({SEEDS})")
    of_coordinators = ("offset record", "group record", "load")
    for name in ("columns", "last values", "unpacking", "scan", "checks", *of_coordinators):
        for outcome in ("returns", "raises"):
            assert sum(line.startswith(f"{name} {outcome}") for line in lines) > 300
    assert sum(line.startswith("compaction") for line in lines) >= 400
    assert sum(line.startswith("commit [0") for line in lines) > 50


def test_avro_gives_the_same_bytes_values_and_errors():
    lines = same_in_both(f"from tests.installation.avro_loops import main; main({SEEDS})")
    for name in ("encoding", "decoding"):
        for outcome in ("returns", "raises"):
            assert sum(line.startswith(f"{name} {outcome}") for line in lines) > 300


@pytest.mark.parametrize(
    ("words", "is_compiled"),
    [(["consume"], True), (["produce", "--value-schema=latest"], True), (["produce"], False)],
)
def test_commands_with_loops_over_records_run_compiled(words, is_compiled):
    program = "from cli.main import main; main(); from raftlog.launcher import compiled\n"
    output = python("1", "-c", program + "print(compiled.active())", *words, "--help")
    assert output.splitlines()[-1] == str(is_compiled)


def test_a_compactions_process_runs_compiled(tmp_path):
    program = "import sys; from partitions.broker.storage.compaction import process\n"
    program += "import os; os._exit = lambda code: print(sys.modules[COLUMNS].__file__)\n"
    program += f"COLUMNS = 'partitions.protocol.records.columns'; process.main([{str(tmp_path)!r}])"
    assert python("1", "-c", program).strip().endswith(".so")


def test_the_boundary_sees_the_frames_of_compiled_code():
    """The engine and an append are fatal, a watcher and a read are not."""
    assert same_in_both(BOUNDARY) == ["True", "True", "False", "False"]


def test_public_classes_can_be_subclassed():
    *names, overridden = same_in_both(SUBCLASSES)
    assert "raftlog Engine" in names and overridden == "15"


def test_programs_that_embed_our_packages_run_plain_python():
    python("1", "-c", EMBEDDING)


@pytest.mark.parametrize(("chosen", "build"), [("0", "0"), ("1", "1"), (None, "1")])
def test_brokers_report_their_build(tmp_path, monkeypatch, chosen, build):
    """Without a choice, they are started as those of all live tests are."""
    if chosen:
        monkeypatch.setenv(compiled.VARIABLE, chosen)
    with running(tmp_path, nodes=1) as cluster:
        (broker,) = cluster.brokers.values()
        host, port = broker.admin
        with urlopen(f"http://{host}:{port}/metrics", timeout=60) as response:
            assert f"quorate_compiled {build}" in response.read().decode().splitlines()


def test_the_wheel_runs_compiled(tmp_path):
    (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(tmp_path), versions=["standard"])
    assert not wheel.endswith("-any.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    script = tmp_path / "_quorate/raftlog/launcher/run.py"
    assert python("1", "-P", str(script), "cli.main", "--version").endswith(" [compiled]\n")
