"""The suite's commands with systems in memory: output and exit codes."""

import json
import os
import re
import shlex
import shutil
import signal
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import quote
from xml.etree import ElementTree

import pytest
import trio

from cli.commands.jepsen.run import run as run_command
from jepsen.adapter import Option
from jepsen.checkers.verdict import Verdict
from jepsen.clients.client import Client, Failed, Unsuitable
from jepsen.faults import replays
from jepsen.faults.schedule import FaultSet
from jepsen.histories.operation import Op
from jepsen.live import adapter_calls, periodic_check, runner, runs
from jepsen.live.nemesis import LiveNemesis
from jepsen.reports import bug_report
from jepsen.systems import SYSTEMS
from jepsen.systems.system import System
from jepsen.tools.presets import PRESETS, Preset
from jepsen.workloads import workers
from raftlog import __version__
from tests.kits.cli.runner import Result, Runner
from tests.kits.memory_system import Memory, MemorySystem, RefusingClient, opener


class Nothing(Memory):
    """Acknowledges writes without storing them."""

    def write(self, values: Mapping[str, str]) -> None:
        pass


class TellingSystem(MemorySystem):
    """Shows the effect of its faults, which clients notice only if they hit all nodes."""

    def process_state(self, node: int) -> str:
        return "down" if node in self.down else "running"


class LosingSystem(TellingSystem):
    state = Nothing


class RefusingSystem(MemorySystem):
    def client(self, kind: str, node: int) -> Client:
        return RefusingClient()


class MissingSystem(MemorySystem):
    def start(self) -> None:
        raise Unsuitable("it is not installed")


class CrashingSystem(MemorySystem):
    def heal(self) -> None:
        raise ZeroDivisionError


class TerminatedSystem(MemorySystem):
    def kill(self, node: int) -> None:
        if not self.down:
            signal.raise_signal(signal.SIGTERM)
        super().kill(node)


Run = Callable[..., Result]
RECOVERY_S = workers.RECOVERY_S


@pytest.fixture
def run(quorate: Runner, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Run:
    """Run the workload `register`, unless the arguments select another one."""
    monkeypatch.setattr(workers, "RECOVERY_S", 0.1)
    monkeypatch.setattr(adapter_calls, "READY_S", 0.1)
    monkeypatch.setattr(runner, "BACK_S", 0.1)
    monkeypatch.setattr(runner, "fault_sets", lambda names, _: iter([FaultSet(0.1, names, 0.1)]))
    monkeypatch.setattr(runner, "failover_test", lambda name, *_: FaultSet(0, [name], 0.1))
    monkeypatch.setattr(MemorySystem, "leader", lambda self: None)
    monkeypatch.setattr(runner, "aimed_faults", lambda *_: [])
    monkeypatch.setattr(runner, "sequences", lambda *_, **__: [])
    monkeypatch.setattr(runner, "each_alone", lambda names: [FaultSet(0, [n], 0.1) for n in names])
    monkeypatch.chdir(tmp_path)

    def run(system: type[System], *arguments: str) -> Result:
        monkeypatch.setitem(SYSTEMS, "memory", system)
        asked = ("--system", "memory", "--workload", "register", "--rate", "2000")
        faults = ("--nemesis", "kill,pause")
        return quorate("jepsen", "run", *asked, *faults, *arguments)

    return run


def wait_for_a_swap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let clients go on until a compare-and-set has succeeded, which the verdict `valid` needs."""
    monkeypatch.setattr(workers, "RECOVERY_S", RECOVERY_S)
    monkeypatch.setattr(workers, "RETRY_S", 0.001)


@pytest.mark.parametrize(
    ("system", "code", "said"),
    [
        (TellingSystem, 0, "valid"),
        (LosingSystem, 1, "INVALID"),
        (RefusingSystem, 2, "unknown"),
        (MissingSystem, 255, "quorate: it is not installed"),
        (CrashingSystem, 255, "ZeroDivisionError"),
    ],
)
def test_the_exit_code_says_how_it_went(
    run: Run, system: type[System], code: int, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if code == 0:
        wait_for_a_swap(monkeypatch)
    result = run(system)
    assert (result.code, said in result.out + result.err) == (code, True)


def test_a_run_in_the_background_ends_when_it_is_told_to(run: Run) -> None:
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)  # as in background jobs of a shell
    try:
        assert run(TerminatedSystem, "--nemesis", "kill").code == 130
    finally:
        signal.signal(signal.SIGINT, before)


@pytest.mark.parametrize(
    "arguments",
    [
        ["--workload", "lottery"],
        ["--nemesis", "kill,rain"],
        ["--rate", "fast"],
        ["--time-limit", "inf"],
        ["--pace", "nan"],
        ["--x"],
        ["-O", "NAME"],
        ["--junit", "/dev/null/junit.xml"],
    ],
)
def test_bad_arguments(run: Run, arguments: list[str]) -> None:
    result = run(MemorySystem, *arguments)
    assert (result.code, arguments[-1].split(",")[-1] in result.err) == (254, True)


def test_a_preset_has_options_and_those_that_are_given_go_before(
    run: Run, monkeypatch: pytest.MonkeyPatch, quorate: Runner
) -> None:
    options = {"system": "memory", "workload": "register", "nemeses": "kill", "seed": 5}
    monkeypatch.setitem(PRESETS, "memory", Preset("it forgets", "https://example.org", options))
    monkeypatch.setitem(SYSTEMS, "memory", LosingSystem)
    result = quorate("jepsen", "run", "--preset=memory", "--seed=6", "--time-limit=1")
    assert (result.code, "it forgets: https://example.org" in result.err) == (1, True)
    assert "memory, register, seed 6" in result.err


@pytest.mark.parametrize("name", PRESETS)
def test_presets_are_options_of_the_command(name: str) -> None:
    known = {option.name: option for option in run_command.params}
    for option, value in PRESETS[name].options.items():
        assert known[option].type.convert(value, None, None) == value


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (
            ["--workload", "register"],
            "quorate does not support the workload register. It runs with --system store or",
        ),
        (["--system", "store", "--workload", "queue"], "store supports register, append"),
    ],
)
def test_a_workload_that_a_system_lacks(quorate: Runner, arguments: list[str], said: str) -> None:
    result = quorate("jepsen", "run", *arguments)
    assert (result.code, said in result.err) == (254, True)


def test_a_system_brings_its_workload(run: Run, quorate: Runner) -> None:
    run(MissingSystem)
    assert "memory, register, seed" in quorate("jepsen", "run", "--system", "memory").err


def test_a_run_that_did_not_start_is_listed_as_that(run: Run, quorate: Runner) -> None:
    run(MissingSystem)
    (listed,) = json.loads(quorate("jepsen", "list", "-o", "json").out)
    assert listed["verdict"] == "did not start"
    run(CrashingSystem)
    assert "interrupted" in quorate("jepsen", "list").out


def test_the_table_shows_when_writes_were_taken(run: Run) -> None:
    result = run(MemorySystem, "--nemesis", "kill")
    titles, row, *_ = result.out.splitlines()
    assert titles.startswith("FAULT  TARGETS")
    assert re.match(r"kill   nodes? \d.* killed ", row)


class UnstoppableSystem(MemorySystem):
    """Says that its nodes are paused, but goes on serving."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.paused = set()
        self.pause = self.paused.add

    def process_state(self, node: int) -> str:
        return "paused" if node in self.paused else "running"


def test_a_fault_without_an_effect_is_reported_everywhere(
    run: Run, quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def until_a_write(self, *arguments) -> None:
        await make(self, *arguments)
        while not self._writes():  # noqa: ASYNC110
            await trio.sleep(0.01)

    make = LiveNemesis._make
    monkeypatch.setattr(LiveNemesis, "_make", until_a_write)
    result = run(UnstoppableSystem, "--nemesis", "pause:all", "--junit", "ci/run.xml")
    assert (result.code, "no fault had an effect" in result.out) == (2, True)
    assert "no effect: nodes 1, 2 and 3 paused at " in result.err
    again = quorate("jepsen", "analyze", "store/latest", "-o", "json", "--junit", "ci/again.xml")
    effects = [row["had_effect"] for row in json.loads(again.out)["effects"]]
    assert (again.code, effects) == (2, [False, False]), "it was tried once more"
    for path in "store/latest/report.html", "ci/run.xml", "ci/again.xml":
        assert "writes while no node should run" in Path(path).read_text(encoding="utf-8")


class TunedSystem(TellingSystem):
    kinds = frozenset(["append", "bank"])
    level = Option("serializable")
    token = Option("", secret=True)

    @classmethod
    def promised_model(cls, kind: str) -> str:
        return cls.level

    def start(self) -> None:
        if self.token != "sesame":
            raise Unsuitable("the token is wrong")


def test_options_reach_the_system_and_are_recorded(run: Run, quorate: Runner) -> None:
    given = ["-O", "level=read-committed", "--system-option", "token=sesame", "--junit", "ci.xml"]
    refused = run(TunedSystem, "--workload", "bank", *given)
    assert (refused.code, "bank checks more than read-committed" in refused.err) == (254, True)
    unknown = run(TunedSystem, "--workload", "append", "-O", "colour=red")
    assert (unknown.code, "level=serializable" in unknown.err) == (254, True)
    assert run(TunedSystem, "--workload", "append", *given).code == 0
    results = json.loads(Path("store/latest/results.json").read_bytes())
    assert results["system_options"] == {"level": "read-committed", "token": "(secret)"}
    assert results["consistency_model"] == "read-committed"
    for path in "store/latest/report.html", "ci.xml":
        text = Path(path).read_text(encoding="utf-8")
        assert ("level" in text, "sesame" in text) == (True, False)


class TalkativeSystem(LosingSystem):
    """Prints its secrets wherever it can."""

    pin = Option("", secret=True)
    password = Option("")
    start_command = Option("")

    def __init__(self, directory, *arguments):
        super().__init__(directory, *arguments)
        (directory / "1").mkdir()
        for data in "1/records", "wal.log":
            (directory / data).write_text("the node's data")
        said = f"{self.pin} {quote(self.pin)} {self.password} {os.environ['SHOP_TOKEN']}"
        (directory / "1.log").write_text(f"Shop version 2.7\nlogin {said}\nsecret=hunter5\n")

    def client(self, kind, node):
        client, calls = super().client(kind, node), count()

        def invoke(f, value):
            if not next(calls):
                raise Failed(f"{self.pin} is refused by db://me:hunter6@host")
            return client.invoke(f, value)

        return SimpleNamespace(invoke=invoke, close=client.close)


def test_a_bug_report_explains_the_verdict_without_secrets_or_data(run, quorate, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "hunter4-in-the-environment")
    given = ["pin=hunter1 & more", "password=hunter2", "start-command=shop --password hunter3"]
    result = run(TalkativeSystem, "--seed=5", "-ojson", *(f"-O{each}" for each in given))
    folder = Path(json.loads(result.out)["bug report"])
    texts = {path.name: path.read_text(encoding="utf-8") for path in folder.iterdir()}
    assert texts.keys() == {
        *("README.txt", "operations.txt", "1.log", "history.jsonl", "results.json", "report.html")
    }
    assert [name for name, text in texts.items() if "hunter" in text] == []
    assert "hunter" in (folder.parent / "history.jsonl").read_text(encoding="utf-8")
    for said in "INVALID", "nonlinearizable", "--seed 5", __version__, "Shop version 2.7", "killed":
        assert said in texts["README.txt"]
    assert re.search(r"^> .* process \d+ \(node \d\) +ok ", texts["operations.txt"], re.MULTILINE)
    again = quorate("jepsen", "analyze", str(folder), "-ojson")
    assert json.loads(again.out)["anomalies"] == json.loads(result.out)["anomalies"]


@pytest.mark.parametrize("fault", ["power", "kill"])
def test_a_bug_report_says_what_a_power_loss_does(fault):
    history = [Op("info", "nemesis", fault, [1], time, None) for time in (1, 2)]
    lines = bug_report._faults(history, datetime.now(UTC))
    assert any("had not synced" in line for line in lines) == (fault == "power")


def test_a_bug_report_stays_small(run, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "hunter4-in-the-environment")
    for limit, size in ("HISTORY_BYTES_MAX", 0), ("LOG_START_BYTES", 25), ("LOG_END_BYTES", 25):
        monkeypatch.setattr(bug_report, limit, size)
    run(TalkativeSystem)
    folder = Path("store/latest/bug-report")
    assert not (folder / "history.jsonl").exists()
    assert "\n> " in (folder / "operations.txt").read_text(encoding="utf-8")
    first, gap, last = (folder / "1.log").read_text(encoding="utf-8").splitlines()
    assert (first, "left out" in gap, last) == ("Shop version 2.7", True, "secret=(redacted)")


def test_junit_has_the_runs_of_test_all_up_to_one_that_breaks_off(
    run: Run, quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(SYSTEMS, "tuned", TunedSystem)
    monkeypatch.setitem(SYSTEMS, "missing", MissingSystem)
    words = "--system tuned --system missing -O token=sesame -O level=read-committed --junit ci.xml"
    result = quorate("jepsen", "test-all", *words.split())
    assert (result.code, "left out: bank checks more" in result.err) == (255, True)
    suites = ElementTree.parse("ci.xml").getroot()
    assert [(each.get("name"), each.get("errors")) for each in suites] == [
        ("tuned append", "0"),
        ("missing register", "1"),
    ]


class ForeignNetwork(TellingSystem):
    kinds = frozenset(["register"])

    @classmethod
    def refuses(cls, fault: str) -> str:
        return "" if fault == "kill" else "it is not ours"


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize("words", ["run", "run --nemesis kill,partition", "test-all"])
def test_a_refused_partition_is_only_noted_and_the_report_repeats_the_plan(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    def plan_of(*arguments: str) -> dict[str, object]:
        result = quorate(*arguments)
        assert result.code == 0, result.out
        assert "no partition was tested: it is not ours" in result.err
        results = json.loads(Path("store/latest/results.json").read_bytes())
        return results | {
            "verdict": None,
            "client_nodes": None,
            "directory": None,
            "stamp": None,
            "schedule": None,
        }

    wait_for_a_swap(monkeypatch)
    monkeypatch.setitem(SYSTEMS, "memory", ForeignNetwork)
    monkeypatch.setattr(runner, "Processes", ForeignNetwork)
    first = plan_of("jepsen", *words.split(), "--system=memory", "--seed=1")
    report = Path("store/latest/report.html").read_text(encoding="utf-8")
    (again,) = re.findall("<code>quorate (jepsen run .*?)</code>", report)
    assert plan_of(*again.split()) == first


class LosingAtKills(TellingSystem):
    """Loses all data when a node is killed."""

    loses = Option(False)
    program = Option("")
    password = Option("", secret=True)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.memory = Memory()
        self.open = opener(self.memory)

    def kill(self, node: int) -> None:
        super().kill(node)
        if self.loses:
            self.memory.rows = {}


@pytest.fixture
def lossy(run: Run, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Result]:
    wait_for_a_swap(monkeypatch)
    monkeypatch.setattr(replays, "AFTER_LAST_S", 0.1)
    monkeypatch.setattr(runner, "BACK_S", 30)  # Each fault waits for a write.
    options = "--workload=set", "--rate=200", "--each=2", "--pace=20", "-O", "loses=true"
    return lambda *arguments: run(LosingAtKills, *options, *arguments)


def test_a_run_is_cut_down_with_the_printed_commands(lossy: Run, quorate: Runner) -> None:
    first = lossy()
    assert (first.code, "Faults before lost" in first.err) == (1, True)
    _, *command = first.err.splitlines()[-1].split()
    assert command[-2:] == ["--only", "1"]
    second = quorate(*command, "-o", "json")
    found = json.loads(second.out)
    assert (second.code, found["faults that ran"]) == (1, "kill")
    assert found["replay"] == f"quorate jepsen run --replay {found['directory']}"
    assert quorate(*command[:-1], "pause").code == 0
    assert quorate(*command, "-O", "loses=false").code == 0


def test_a_bug_report_is_enough_to_repeat_its_run(lossy: Run, quorate: Runner) -> None:
    lossy("-O", "password=correct-horse")
    Path("store/latest/bug-report").rename("bug-report")
    shutil.rmtree("store")
    text = Path("bug-report/README.txt").read_text(encoding="utf-8")
    assert "  quorate jepsen run --replay bug-report\n" in text
    assert "That also needs the secret of `-O password=...`." in text
    refused = quorate("jepsen", "run", "--replay", "bug-report")
    assert (refused.code, "add -O password=VALUE" in refused.err) == (254, True)
    assert quorate("jepsen", "run", "--replay", "bug-report", "-O", "password=x").code == 1


def test_a_copied_run_runs_only_code_that_the_command_names(lossy: Run, quorate: Runner) -> None:
    lossy("-O", "program=my server")
    shutil.copytree("store/latest", "copy")
    Path("store/latest/bug-report").rename("bug-report")
    assert quorate("jepsen", "run", "--replay=store/latest", "--only=1").code == 1
    for folder in ("copy", "bug-report"):
        refused = quorate("jepsen", "run", "--replay", folder)
        assert (refused.code, "add: -O 'program=my server'" in refused.err) == (254, True)
    command = "quorate jepsen run --replay bug-report -O 'program=my server'"
    assert f"  {command}\n" in Path("bug-report/README.txt").read_text(encoding="utf-8")
    assert quorate(*shlex.split(command)[1:], "--only=1").code == 1

    Path("copy/enclosed.py").write_text("open('imported', 'w').close()", encoding="utf-8")
    path = Path("copy/results.json")
    stored = json.loads(path.read_bytes())
    for option in ("system", "workload"):
        path.write_text(json.dumps(stored | {option: "copy.enclosed:X"}), encoding="utf-8")
        refused = quorate("jepsen", "run", "--replay=copy")
        assert (refused.code, f"add: --{option} copy.enclosed:X" in refused.err) == (254, True)
    assert not Path("imported").exists()


def test_a_run_that_is_restored_into_its_own_directory_is_a_copy(
    lossy: Run, quorate: Runner
) -> None:
    """A new directory often gets the inode of a deleted one."""
    lossy("-O", "program=my server")
    shutil.copytree("store/latest", "copy")
    shutil.copytree("copy", "store/latest", dirs_exist_ok=True)
    refused = quorate("jepsen", "run", "--replay=store/latest", "--only=1")
    assert (refused.code, "add: -O 'program=my server'" in refused.err) == (254, True)


def test_a_replay_refuses_what_it_cannot_repeat(lossy: Run, quorate: Runner) -> None:
    lossy()
    path = Path("store/latest/results.json")
    stored = json.loads(path.read_bytes())
    fault = stored["schedule"]["faults"][0]

    def with_fault(**changes: object) -> dict[str, object]:
        return {"schedule": {"faults": [fault | changes], "end_s": 1}}

    for changes, arguments, said in [
        ({}, ["--only=9"], "has no fault '9'"),
        ({}, ["--nemesis=kill"], "omit --nemesis"),
        ({}, ["--nodes=5"], "for 3 nodes, not 5"),
        ({"schedule": None}, [], "no record of its faults"),
        ({"rate": "fast"}, [], "are damaged"),
        ({"ssh": ["--nodes", "a,b,c"]}, [], "add --nodes a,b,c"),
        (with_fault(targets=[7]), [], "impossible targets"),
        (with_fault(fault="partition"), [], "impossible targets"),
        (with_fault(fault="flood"), [], "'flood' is not one of"),
        (with_fault(at_s=-1), [], "are damaged"),
        (with_fault(at_s=9, heal_s=8), [], "healed before it begins"),
    ]:
        path.write_text(json.dumps(stored | changes), encoding="utf-8")
        result = quorate("jepsen", "run", "--replay=store/latest", *arguments)
        assert (result.code, said in result.err) == (254, True), result.err
    assert quorate("jepsen", "run", "--only=1").code == 254


@pytest.mark.parametrize(
    ("outcomes", "code"),
    [("valid valid", 0), ("valid INVALID failed valid", 1), ("unknown failed valid", 255)],
)
def test_several_seeds_give_one_summary_and_the_worst_code(
    run: Run, monkeypatch: pytest.MonkeyPatch, outcomes: str, code: int
) -> None:
    words = outcomes.split()

    def make(options: runs.RunOptions, directory: Path, watch: object) -> Verdict:
        runs.write_results(directory, options, None)
        if (word := words[options.plan.seed - 7]) == "failed":
            raise Unsuitable("a node did not start")
        return Verdict({"valid": True, "INVALID": False, "unknown": None}[word])

    monkeypatch.setattr(runs, "make", make)
    result = run(MemorySystem, f"--seeds={len(words)}", "--seed=7", "--junit=all.xml", "-o", "json")
    rows = json.loads(result.out)
    assert (result.code, [row["verdict"] for row in rows]) == (code, words)
    kept = [Path(row["run"]) for row in rows if row["verdict"] != "valid"]
    assert sorted(Path().glob("store/memory-register/2*")) == kept
    assert [each.resolve() for each in Path("store").glob("latest")] == [
        each.resolve() for each in kept[-1:]
    ]
    names = [each.get("name") for each in ElementTree.parse("all.xml").getroot()]
    assert names == [f"memory register seed {7 + n}" for n in range(len(words))]


def test_every_option_of_a_run_is_in_a_group(quorate: Runner) -> None:
    assert quorate("jepsen", "run", "--help").out.partition("\nOptions:\n")[2].count("  -") == 1


def test_a_run_that_fails_fast_ends_before_its_time(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "fault_sets", lambda names, _: iter([FaultSet(0, names, 1000)]))
    monkeypatch.setattr(periodic_check, "PAUSE_S", 0.1)
    monkeypatch.setattr(runner, "WATCH_S", 0.1)
    result = run(LosingSystem, "--nemesis", "kill:one", "--time-limit", "1000", "--fail-fast")
    assert (result.code, "nonlinearizable SO FAR" in result.err) == (1, True)


def test_a_run_is_listed_and_judged_once_more(run: Run, quorate: Runner) -> None:
    made = json.loads(run(LosingSystem, "--seed", "5", "-o", "json").out)
    assert made["anomalies"]["nonlinearizable"] >= 1
    (listed,) = json.loads(quorate("jepsen", "list", "-o", "json").out)
    assert listed == {
        "run": made["directory"],
        "seed": 5,
        "faults": "kill,pause",
        "verdict": "INVALID",
    }
    again = quorate("jepsen", "analyze", "store/latest", "-o", "json")
    paths = {"directory": "store/latest", "bug report": "store/latest/bug-report"}
    paths["replay"] = made["replay"].replace(made["directory"], "store/latest")
    assert (again.code, json.loads(again.out)) == (1, made | paths)


def test_a_history_goes_to_jepsen_and_comes_back(run: Run, quorate: Runner) -> None:
    made = json.loads(run(LosingSystem, "--seed", "5", "-o", "json").out)
    quorate("jepsen", "analyze", "store/latest", "--edn", "history.edn")
    alone = quorate("jepsen", "analyze", "history.edn")
    assert (alone.code, "add --workload" in alone.err) == (254, True)
    again = quorate("jepsen", "analyze", "history.edn", "--workload", "register", "-o", "json")
    not_in_a_history = "directory", "faults", "faults that ran", "effects", "leaders", "not tried"
    not_in_a_history += "bug report", "no effect", "preceding faults", "replay"
    made = {name: value for name, value in made.items() if name not in not_in_a_history}
    said = json.loads(again.out)
    assert "nonlinearizable" in Path(said.pop("report")).read_text(encoding="ascii")
    assert said == made | {"file": "history.edn"}
    assert Path("store/latest/history.jsonl").exists()


def test_a_history_is_valid_under_the_model_that_allows_its_anomaly(
    quorate: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("skew.json").write_text(
        '[{"type": "ok", "process": 0, "value": [["r", "x", null], ["w", "y", 1]]},'
        ' {"type": "ok", "process": 1, "value": [["r", "y", null], ["w", "x", 1]]}]'
    )
    words = ["jepsen", "analyze", "skew.json", "--workload", "rw-register", "--consistency-model"]
    allowed, forbidden = quorate(*words, "snapshot-isolation"), quorate(*words, "serializable")
    assert (allowed.code, "G2-item" in allowed.out, allowed.err) == (0, True, "")
    assert (forbidden.code, "    So T1 comes before itself" in forbidden.err) == (1, True)
    listed = json.loads(quorate("jepsen", "list", "-o", "json").out)
    assert [each["verdict"] for each in listed] == ["valid", "INVALID"]


def test_a_directory_without_a_run(quorate: Runner, tmp_path: Path) -> None:
    result = quorate("jepsen", "analyze", str(tmp_path))
    assert (result.code, "not the directory of a run" in result.err) == (255, True)


def test_a_history_that_nobody_can_read(quorate: Runner, tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    path.write_text("garbage\n")
    result = quorate("jepsen", "analyze", str(path), "--workload", "register")
    assert (result.code, result.err.count("\n")) == (255, 1)
    assert "history.jsonl, line 1" in result.err


@pytest.mark.parametrize("command", ["run", "analyze", "list"])
def test_help_has_an_example(quorate: Runner, command: str) -> None:
    assert f"Example: quorate jepsen {command}" in quorate("jepsen", command, "--help").out


def test_a_mutant_without_a_trial_does_not_count_as_caught(quorate, tmp_path) -> None:
    result = quorate("jepsen", "mutants", "forget-vote", "--store", str(tmp_path))
    assert (result.code, "no trial for forget-vote" in result.err) == (2, True)
