"""A level runs steps beside each other, shows them in order, and leaves none behind."""

import os
import re
import runpy
import subprocess
import sys
import tomllib
from collections import deque
from itertools import chain, combinations
from pathlib import Path
from types import SimpleNamespace

import grimp
import pytest
from _pytest.mark.expression import Expression
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests import conftest, results, time_budget
from tests.kits import isolation, strict_metrics
from tests.levels import level_of

SCRIPTS = Path(__file__).resolve().parent.parent / ".ci"
MARKERS = ("sim", "live", "slow", "guard", "soak")
PYTEST = [sys.executable, "-m", "pytest"]
ECHO = ["echo", "installs"]
"""Stands for the program that tries installations."""

MEET = """
import pathlib, sys, time
mine, other = map(pathlib.Path, sys.argv[1:])
print(mine.name, "begins", flush=True)
mine.touch()
deadline = time.monotonic() + 60
while not other.exists() and time.monotonic() < deadline:
    time.sleep(0.01)
print(mine.name, "has met", other.name if other.exists() else "nobody")
"""
FAIL = "print('no good'); raise SystemExit(3)"
TOUCH_LATE = "import pathlib, sys, time; time.sleep(0.3); pathlib.Path(sys.argv[1]).touch()"
EXPECT = "import pathlib, sys; sys.exit(not pathlib.Path(sys.argv[1]).exists())"
INTERRUPT = """
import os, pathlib, signal, sys, time
mine, other, ending = sys.argv[1:]
try:
    pathlib.Path(mine).touch()
    while not pathlib.Path(other).exists():
        time.sleep(0.01)
    if ending:
        os.kill(os.getppid(), signal.Signals[ending])
    time.sleep(60)
except KeyboardInterrupt:
    pathlib.Path(mine).write_text("cleaned up")
"""


def python(code: str, *arguments: Path | str) -> list[str]:
    return [sys.executable, "-c", code, *map(str, arguments)]


@pytest.fixture
def checks(tmp_path):
    """Runs the script on two cores, with the given stages in place of its own."""

    def run(stages, *arguments, start=(), root=SCRIPTS.parent):
        program = (
            f"import sys; sys.path.insert(0, {str(SCRIPTS)!r}); import checks; "
            f"checks.LEVELS['test'] = {stages!r}; checks.AT_ONCE = 2; "
            f"checks.PYTEST = {PYTEST!r}; checks.RESULTS = checks.Path({str(tmp_path)!r}); "
            f"checks.ENVIRONMENTS = {ECHO!r}; checks.ROOT = checks.Path({str(root)!r}); "
            f"sys.exit(checks.main({list(arguments)!r}))"
        )
        command = [*start, sys.executable, "-B", "-c", program]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    return run


def test_two_steps_run_at_once_and_are_shown_one_after_the_other(checks, tmp_path: Path) -> None:
    a, b = tmp_path / "a", tmp_path / "b"
    steps = [{"one": python(MEET, a, b), "two": python(MEET, b, a)}, {"live": python(FAIL)}]
    done = checks(steps)
    shown = [line for line in done.stdout.splitlines() if line.startswith(("a ", "b ", "no "))]
    assert shown == ["a begins", "a has met b", "b begins", "b has met a", *["no good"] * 2], done
    assert "=== the end of live, which failed\nno good\n\n=== summary" in done.stdout
    assert done.returncode == 1
    assert "FAILED: live, after " in done.stdout
    one = checks(steps, "two")
    assert one.returncode == 0
    assert "partial: not run: one, live" in one.stdout


def test_a_stage_waits_for_the_one_before(checks, tmp_path: Path) -> None:
    mark = tmp_path / "mark"
    done = checks([{"unit": python(TOUCH_LATE, mark)}, {"live": python(EXPECT, mark)}])
    assert done.returncode == 0, done


def test_a_failed_stage_ends_the_run_unless_it_is_to_keep_going(checks, tmp_path: Path) -> None:
    mark = tmp_path / "mark"
    stages = [{"lint": python(FAIL)}, {"live": python(TOUCH_LATE, mark)}]
    done = checks(stages)
    assert done.returncode == 1 and "partial: not run: live" in done.stdout
    assert "`make guards` runs other tests" in done.stdout
    assert not mark.exists()
    assert checks(stages, "--keep-going").returncode == 1
    assert mark.exists()


def test_mypyc_is_left_out_only_before_the_guards(checks) -> None:
    stages = [{"mypyc": python(FAIL), "unit": python("")}]
    assert checks(stages).returncode == 1
    done = checks(stages, "--before-guards")
    assert done.returncode == 0 and "mypyc is left to `make guards`" in done.stdout


def test_only_what_has_passed_since_the_last_fresh_run_is_resumed(checks) -> None:
    sound = [{"beside": python("")}]
    broken = [{"beside": python(FAIL)}]
    assert checks(sound).returncode == 0
    assert checks(broken, "--resume").returncode == 0
    assert checks([{"lint": python(FAIL)}, *sound]).returncode == 1
    for _ in range(2):
        assert checks(broken, "--resume").returncode == 1


def test_a_fresh_run_of_both_levels_drops_older_results_of_the_guards(checks, tmp_path) -> None:
    older = tmp_path / "guards-slow.jsonl"
    older.touch()
    stages = [{"lint": python(FAIL)}]
    checks(stages)
    checks(stages, "--before-guards", "--resume")
    assert older.exists()
    checks(stages, "--before-guards")
    assert not older.exists()


SUBJECTS = {
    "test_apples.py": "def test_ripe(): pass\ndef test_rotten(): assert False",
    "test_baskets.py": "def test_of_apples(): pass\ndef test_of_pears(): pass",
    "test_markets.py": "import pytest\n@pytest.mark.live\ndef test_plums(): pass",
}


@pytest.fixture
def only(checks, tmp_path, monkeypatch):
    """Runs a level of a small project with `--only`."""
    for name, text in SUBJECTS.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n live\n slow")
    monkeypatch.setenv("PYTHONPATH", isolation.python_path(SCRIPTS.parent))
    plugins = ["--disable-plugin-autoload", "-p", "pytest_timeout", "-p", "tests.conftest"]
    sim = {name: [*PYTEST, *plugins, "-m", "not live"] for name in ("sim", "sim2", "sim3")}
    stages = [
        {"beside": [*ECHO, "figs", "dates"], **sim},
        {"live": [*PYTEST, *plugins, "-m", "live"]},
    ]
    return lambda word: checks(stages, f"--only={word}", root=tmp_path)


@pytest.mark.guard
def test_a_word_selects_tests_by_their_module_or_their_name(only, tmp_path) -> None:
    whole = tmp_path / "test-sim.jsonl"
    whole.write_text("of a whole run")
    done = only("apples")
    assert done.returncode == 1 and "`make test ONLY=apples RESUME=1`" in done.stdout, done
    assert "partial: only what has 'apples' in its name" in done.stdout
    assert "partial: not run: beside, sim3, live" in done.stdout
    assert sorted(each[:2] for each in results.read(tmp_path.glob("only-*/*.jsonl"))) == [
        ("test_apples.py::test_ripe", "passed"),
        ("test_apples.py::test_rotten", "failed"),
        ("test_baskets.py::test_of_apples", "passed"),
    ]
    assert whole.read_text() == "of a whole run"


@pytest.mark.guard
def test_a_word_selects_an_installation(only, tmp_path) -> None:
    done = only("fig")
    assert done.returncode == 0 and "\ninstalls figs\n" in done.stdout, done
    assert "partial: not run: sim, sim2, sim3, live" in done.stdout
    assert not (tmp_path / "test-beside.passed").exists()


@pytest.mark.guard
def test_a_word_that_selects_nothing_is_an_error(only) -> None:
    done = only("cherries")
    assert done.returncode == 1 and "has 'cherries' in its name" in done.stderr, done
    assert "===" not in done.stdout


@pytest.mark.guard
def test_a_module_that_cannot_be_imported_fails_a_selection(only, tmp_path) -> None:
    (tmp_path / "test_figs.py").write_text("import no_such_tree")
    done = only("figs")
    assert done.returncode == 1 and "no_such_tree" in done.stderr, done


def test_make_passes_the_word_on() -> None:
    command = ["make", "--dry-run", "--old-file=.venv/.installed-dev", "soak", "ONLY=two words"]
    printed = subprocess.check_output(command, cwd=SCRIPTS.parent, text=True)
    assert '--level soak --only="two words"' in printed


REPAIRED = """
import os, pytest
def test_sound(): pass
def test_broken(): assert os.environ["REPAIRED"]
def test_skipped(): pytest.skip("needs root")
def test_interrupted():
    if not os.environ["REPAIRED"]:
        raise KeyboardInterrupt
"""


@pytest.mark.guard
def test_a_resumed_run_repeats_the_tests_that_have_not_passed(checks, tmp_path, monkeypatch):
    (tmp_path / "test_some.py").write_text(REPAIRED)
    plugins = ["--disable-plugin-autoload", "-p", "pytest_timeout", "-p", "tests.conftest"]
    stages = [{"unit": [*PYTEST, *plugins, f"--rootdir={tmp_path}", str(tmp_path)]}]
    monkeypatch.setenv("REPAIRED", "")
    assert checks(stages).returncode == 1
    monkeypatch.setenv("REPAIRED", "yes")
    done = checks(stages, "--resume")
    assert done.returncode == 0 and "were not repeated" in done.stdout, done
    recorded = results.read([tmp_path / "test-unit.jsonl"])
    assert [(each.test.rpartition("_")[2], each.outcome) for each in recorded] == [
        ("sound", "passed"),
        ("broken", "failed"),
        ("skipped", "skipped"),
        ("broken", "passed"),
        ("skipped", "skipped"),
        ("interrupted", "passed"),
    ]


def test_a_module_is_repeated_whole_after_a_failed_teardown() -> None:
    outcomes = {"a.py::one": "passed", "b.py::one": "passed", "b.py::two": "error"}
    recorded = [results.Result(test, outcome, 0, 0, {}) for test, outcome in outcomes.items()]
    assert results.passed(recorded) == {"a.py::one"}


def test_help_lists_every_target() -> None:
    targets = re.findall(r"^([a-z-]+):", (SCRIPTS.parent / "Makefile").read_text(), re.MULTILINE)
    command = ["make", "--no-print-directory", "help"]
    shown = subprocess.check_output(command, cwd=SCRIPTS.parent, text=True)
    assert [line.split()[0] for line in shown.splitlines() if line.startswith(" ")] == targets


@pytest.mark.parametrize("targets", ["unit", "live", "test guards"])
@pytest.mark.parametrize("keep_going", [0, 1])
def test_make_goes_on_to_the_guards_only_if_asked(targets, keep_going, monkeypatch) -> None:
    monkeypatch.delenv("MAKEFLAGS", raising=False)
    passes_only_guards = "CHECKS=sh -c 'echo $$* | grep level.guards' sh"
    command = ["make", "VENV=none", "--old-file=none/.installed-dev", passes_only_guards]
    command += [*targets.split(), f"KEEP_GOING={keep_going}"]
    done = subprocess.run(command, cwd=SCRIPTS.parent, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert done.stdout.count("--level guards") == keep_going


def test_an_assertion_of_a_shared_module_shows_its_values() -> None:
    with pytest.raises(AssertionError, match="assert 'up 1' == ''"):
        strict_metrics.parse("up 1")


WORK = "import time\nwhile time.process_time() < 0.3: pass"
DELEGATE = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {WORK!r}])"


def test_the_processor_time_of_a_step_includes_the_processes_that_it_starts(checks) -> None:
    done = checks([{"unit": python(DELEGATE)}])
    (row,) = [line.split() for line in done.stdout.splitlines() if line.startswith("  unit ")]
    assert float(row[4]) >= 0.3, done


COUNT = """
import os, pathlib
counted = pathlib.Path(os.environ["SHARED_TESTS"], "levels.json")
counted.write_text('{"test": 5, "soak": 7, "guards": 3}')
"""


def test_the_summary_counts_the_tests_of_the_other_levels(checks) -> None:
    done = checks([{"unit": python(COUNT)}])
    assert "`make guards` runs 3 other tests\n`make soak` runs 7 other tests\n" in done.stdout


@pytest.mark.parametrize("marks", [m for n in range(6) for m in combinations(MARKERS, n)], ids=str)
def test_a_test_with_any_markers_runs_in_the_level_that_counts_it(marks: tuple[str, ...]) -> None:
    levels = runpy.run_path(str(SCRIPTS / "checks.py"))["LEVELS"]
    values = {marker: marker in marks for marker in MARKERS}
    running = {
        level
        for level, stages in levels.items()
        for steps in stages
        for command in steps.values()
        if "pytest" in command and command[-2] == "-m"
        if Expression.compile(command[-1]).evaluate(values.get)
    }
    assert running == {level_of(SimpleNamespace(get_closest_marker=values.get))}


IN_BACKGROUND = ("sh", "-c", """trap '' INT; exec "$@" """, "sh")
"""As a shell without job control starts what ends in `&`: with SIGINT ignored."""


@pytest.mark.parametrize(
    ("ending", "start"), [("SIGINT", ()), ("SIGTERM", ()), ("SIGTERM", IN_BACKGROUND)]
)
def test_an_interrupt_ends_both_and_begins_no_other(
    checks, ending: str, start: tuple[str, ...], tmp_path: Path
) -> None:
    a, b, never = tmp_path / "a", tmp_path / "b", tmp_path / "never"
    steps = {
        "one": python(INTERRUPT, a, b, ""),
        "two": python(INTERRUPT, b, a, ending),
        "three": python(TOUCH_LATE, never),
    }
    done = checks([steps, {"live": python(TOUCH_LATE, never)}], start=start)
    assert done.returncode == 130, done
    assert done.stdout.splitlines()[-1] == "interrupted"
    assert (a.read_text(), b.read_text()) == ("cleaned up", "cleaned up")
    assert not never.exists()


def test_processes_that_share_a_step_do_each_module_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(conftest, "SHARED", str(tmp_path))
    asked = [("live", "a.py"), ("live", "b.py"), ("live", "a.py"), ("unit", "a.py")]
    ours = [conftest.is_ours.__wrapped__(step, Path("/tests", name)) for step, name in asked]
    assert ours == [True, True, False, True]


@pytest.mark.parametrize(("cores", "live"), [(1, 3), (2, 4), (16, 10)])
def test_processes_follow_the_cores(cores, live, monkeypatch) -> None:
    monkeypatch.setenv("CORES", str(cores))
    steps = runpy.run_path(str(SCRIPTS / "checks.py"))["steps_of"]("guards")
    assert [sum(x.startswith(name) for x in steps) for name in ("sim", "live")] == [cores, live]


def test_only_the_cores_that_the_process_may_use_are_counted(monkeypatch) -> None:
    monkeypatch.setattr("os.process_cpu_count", lambda: 1)
    assert runpy.run_path(str(SCRIPTS / "checks.py"))["usable_cores"]() == 1


def test_a_step_includes_its_other_processes_and_fails_without_tests(checks) -> None:
    done = checks([{"unit": python(""), "unit2": python("raise SystemExit(5)")}], "unit")
    assert "FAILED: unit2, after " in done.stdout


def test_quick_ranks_tests_by_imports_words_and_folders() -> None:
    tests = {
        Path("tests/mail/test_stamps.py"): "postage",
        Path("tests/mail/test_receipts.py"): "",
        Path("tests/web/test_prices.py"): "assert 'discount' in page",
        Path("tests/shop/test_orders.py"): "",
    }
    script, graph = runpy.run_path(str(SCRIPTS / "ranking.py")), grimp.ImportGraph()
    _, receipts, _, orders = map(script["module_name"], tests)
    graph.add_import(importer=orders, imported="shop.orders")
    graph.add_import(importer="mail.receipts", imported="shop.orders")
    graph.add_import(importer=receipts, imported="mail.receipts")
    ranking = script["Ranking"](tests, graph)
    first, *others = [each.stem for each in ranking.of(Path("shop/orders.py"), "max_discount = 5")]
    assert (first, sorted(others)) == ("test_orders", ["test_prices", "test_receipts"])


def test_a_slow_module_gets_only_the_time_that_others_leave() -> None:
    slow, fast, seconds = deque([2] * 100), deque([1] * 4), []
    seconds.extend(time_budget.scheduled([slow, fast], 20, now=lambda: sum(seconds)))
    assert seconds == [*[2] * 7, *[1] * 4, 2]


@pytest.mark.parametrize("whole", [0, 1])
def test_the_first_failure_ends_quick(whole, tmp_path) -> None:
    option = SimpleNamespace(whole=whole, seconds=600)
    hook = SimpleNamespace(pytest_deselected=lambda items: None)
    config = SimpleNamespace(rootpath=tmp_path, args=["a.py"], option=option, hook=hook)
    items = [SimpleNamespace(path=tmp_path / "a.py")] * 3
    session = SimpleNamespace(config=config, items=items, testsfailed=1)
    assert len(list(time_budget.select(session, tmp_path / "failed"))) == 1


@pytest.mark.parametrize("limit", ["abc", "0", "-1", "nan", "inf"])
def test_quick_refuses_a_limit_that_would_run_no_test_or_never_end(limit) -> None:
    command, environment = [sys.executable, SCRIPTS / "quick.py"], os.environ | {"LIMIT_S": limit}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == f"LIMIT_S must be a positive number of seconds, not {limit!r}\n"


def test_constraints_pin_every_dependency_within_its_range() -> None:
    project = tomllib.loads((SCRIPTS.parent / "pyproject.toml").read_text())["project"]
    lines = (SCRIPTS.parent / "constraints.txt").read_text().splitlines()[1:]
    pins = {canonicalize_name(name): pin for name, pin in (line.split("==") for line in lines)}
    for each in map(
        Requirement, chain(project["dependencies"], *project["optional-dependencies"].values())
    ):
        if each.name == project["name"]:
            assert each.extras <= project["optional-dependencies"].keys()
            continue
        assert pins.get(canonicalize_name(each.name), "0") in each.specifier, (
            f"{each}: run `make constraints`"
        )


SKIPS = """
import pytest
def test_package(): pytest.skip("kcat is not installed")
def test_root(): pytest.skip("needs root")
@pytest.mark.skipif(True, reason="nginx is not installed")
def test_marked(): pass
"""


@pytest.mark.parametrize(
    ("ci", "totals"), [("", "4 skipped"), ("true", "1 failed, 1 skipped, 2 errors")]
)
def test_only_ci_fails_for_a_skip_that_is_not_listed(tmp_path, ci, totals):
    (tmp_path / "test_some.py").write_text(SKIPS)
    (tmp_path / "test_all.py").write_text("import pytest; pytest.importorskip('no_such_package')")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.skips", "--continue-on-collection-errors"],
        cwd=tmp_path,
        env=os.environ
        | {"CI": ci, "PYTHONPATH": str(SCRIPTS.parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert f"= {totals} in " in done.stdout
    assert done.returncode == bool(ci)


@pytest.mark.guard
def test_ci_runs_a_case_of_each_test_that_the_guarantees_and_the_table_of_security_cite():
    docs = SCRIPTS.parent / "docs"
    page = (docs / "internals/verification.md").read_text()
    text = page.split("\n## Tests of the guarantees\n")[1].partition("\n## ")[0]
    text += (docs / "reference/security-checklist.md").read_text()
    cited = sorted(set(re.findall(r"tests/[\w/]+(?:\.py)?", text)))
    command = [sys.executable, "-m", "pytest", "-q", "--collect-only", "-m", "guard or not soak"]
    collected = subprocess.check_output([*command, *cited], cwd=SCRIPTS.parent, text=True)
    assert len(cited) > 10
    assert [each for each in cited if each not in collected] == []
