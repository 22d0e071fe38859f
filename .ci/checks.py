"""Run the checks of one level, and say at the end what passed and what was left out.

Usage: checks.py [--level test|guards|soak] [options] [step ...]; without steps, all of the level.
A name such as `unit` includes `unit2` and the other processes that share its tests.
The exit code is 1 when any step failed. A run is called partial when a step was not asked for, or
when tests were skipped or left out by `--only`.

The variable CORES overrides the number of cores. DURATIONS is the number of slowest tests that each
step lists; 0 lists all. Each test's outcome and duration are kept in `build/results`.

The steps run in stages, and a stage with a failure ends the run. Within a stage, one more step runs
at a time than there are cores, since tests also wait. They are shown one after the other all the
same: the first as it prints, the next from its beginning when its turn has come. Live tests depend
on how soon brokers answer, and wait more: they have stages of their own.
"""

import argparse
import hashlib
import json
import math
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from queue import SimpleQueue
from threading import Lock

ROOT = Path(__file__).resolve().parent.parent
RESULTS = ROOT / "build/results"
BIN = Path(sys.executable).parent
DURATIONS = int(os.environ.get("DURATIONS") or 5)
PYTEST = [sys.executable, "-m", "pytest", "-q", "-m", "", f"--durations={DURATIONS}"]
"""Without a further `-m`, a step runs all tests of its files, whatever their markers."""


def time_limit(seconds: int) -> list[str]:
    """pytest's options to end a test that hangs.

    The test is first interrupted, so that its fixtures clean up. That has no effect inside a C
    library, so a while later the process prints the stacks of its threads, and exits.
    """
    last_resort = [f"faulthandler_timeout={seconds * 5 // 4}", "faulthandler_exit_on_timeout=true"]
    return [f"--timeout={seconds}", *(f"--override-ini={each}" for each in last_resort)]


SOAK = [*PYTEST, *time_limit(7200)]
NO_TESTS = 5
"""pytest's exit code if it has selected none."""
FIXED = [*PYTEST, "--randomly-seed=1", *time_limit(1800)]
"""Always the same order within a module, so that a failure can be repeated. `make soak` draws."""
FIXED_LIVE = [*FIXED, *time_limit(900)]
"""Live tests come last, and one that hangs must be named before the build server gives up."""
BUILD = [sys.executable, "packaging/compiler/build.py"]
ENVIRONMENTS = [sys.executable, "-m", "tests.installation.environments"]
TOTALS = re.compile(r"\d+ (passed|failed|skipped|errors?)\b.* in [\d.]+s")
"""pytest's last line. Clients that tests have left may still log after it."""
LAST_LINES = 12
"""The summary repeats this many of a failed step: a build server may show only the end."""

Steps = dict[str, list[str]]


def sharing(name: str, processes: int, command: list[str]) -> Steps:
    """Equal steps, of which each takes the modules that no other has begun: `tests/conftest.py`."""
    return {f"{name}{number if number > 1 else ''}": command for number in range(1, processes + 1)}


def shared_name(step: str) -> str:
    """The name that `sharing` was given for this step."""
    return step.rstrip("0123456789")


def usable_cores() -> int:
    """Those that this process may run on, within a container's quota, and with 1 GiB for each."""
    limits = [os.process_cpu_count() or 1]
    limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 30)
    for names in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):
        with suppress(OSError, ValueError):  # No quota is "max", or -1.
            text = " ".join(Path("/sys/fs/cgroup", name).read_text() for name in names)
            quota, period = map(int, text.split())
            limits.append(math.ceil(quota / period))
    return min(each for each in limits if each > 0)


CORES = max(1, int(os.environ.get("CORES") or usable_cores()))
LIVE = 2 + max(min(CORES, 2), CORES // 2)
"""Processes for live tests. They mostly wait, but each one starts several brokers."""
AT_ONCE = 1 + CORES
UNMARKED = "not guard and not soak"
FAST = f"not slow and {UNMARKED}"
SLOW = f"slow and {UNMARKED}"
"""`tests/levels.py` sets this marker."""
SIMULATIONS = (
    "tests/jepsen/simulated/test_scenarios.py::test_a_seed_of_each",
    "tests/partitions/sim/test_garbage.py",
)
"""These run on the compiled build."""
LEVELS: dict[str, list[Steps]] = {
    "test": [
        {
            "format": [str(BIN / "ruff"), "format", "--check", "."],
            "lint": [str(BIN / "ruff"), "check", "."],
            "imports": [str(BIN / "lint-imports"), "--no-logo"],
        },
        {
            # In the first stage, these two would keep all other cores idle for a minute.
            "types": [sys.executable, "-m", "mypy"],
            "mypyc": [*BUILD, "--check"],
            **sharing("unit", CORES, [*FIXED, "-m", f"not live and {FAST}"]),
        },
        sharing("live", min(LIVE, 4), [*FIXED_LIVE, "-m", f"live and {FAST}"]),
    ],
    "guards": [
        # Brokers run the compiled build as soon as there is one. So what comes before `compile`
        # tests plain Python in a fresh checkout.
        sharing("slow", AT_ONCE, [*FIXED, "-m", f"not live and {SLOW}"]),
        sharing("slow-live", LIVE, [*FIXED_LIVE, "-m", f"live and {SLOW}"]),
        {"compile": BUILD},
        {
            "scenarios": [*FIXED, "-p", "tests.installation.compiled_first", *SIMULATIONS],
            "traces": [*FIXED, "tests/installation/compiled_build.py", "-k", "not every_scenario"],
            "store": [*FIXED, "tests/installation/compiled_store.py"],
            **sharing("sim", CORES, [*FIXED, "-m", "guard and not live"]),
        },
        sharing("live", LIVE, [*FIXED_LIVE, "-m", "live and guard"]),
    ],
    "soak": [
        {
            "lowest": [*ENVIRONMENTS, "lowest"],
            "beside": [*ENVIRONMENTS, "quixstreams", "faststream"],
            **sharing("sim", CORES + 1, [*SOAK, "-m", "soak and not guard and not live"]),
        },
        sharing("live", LIVE, [*SOAK, "-m", "live and soak and not guard"]),
    ],
}
"""The stages of `make test`, `make guards` and `make soak`. The build server runs the first two."""
INSTALLATIONS = ("lowest", "beside")
"""Each of these steps is one long test, so a resumed run leaves it out if it has passed."""


def steps_of(level: str) -> Steps:
    return {name: command for stage in LEVELS[level] for name, command in stage.items()}


def is_pytest(command: list[str]) -> bool:
    return command[: len(PYTEST)] == PYTEST


def modules_with(word: str, command: list[str]) -> list[str]:
    """The modules in which this call of pytest has tests with `word` in their names."""
    done = subprocess.run(
        [*command, f"--only={word}", "--collect-only", "--verbosity=-2"],
        cwd=ROOT,
        env=os.environ | {"PYTHONDONTWRITEBYTECODE": ""},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    if done.returncode not in (0, NO_TESTS):
        sys.exit(f"{done.stdout}the tests could not be listed, so none has run")
    return re.findall(r"^(\S+\.py): \d+$", done.stdout, re.MULTILINE)


def narrowed(steps: Steps, word: str) -> Steps:
    """The steps that have a test or an installation with `word` in its name, for those alone."""
    kept: Steps = {}
    for name, equal in groupby(steps, shared_name):
        processes = list(equal)
        command = steps[processes[0]]
        if is_pytest(command):
            print(f"looking for {word!r} among the tests of the step {name}", flush=True)
            modules = modules_with(word, command)
            command = [*PYTEST, f"--only={word}", *modules, *command[len(PYTEST) :]]
            kept |= dict.fromkeys(processes[: len(modules)], command)
        elif name in INSTALLATIONS:
            if wanted := [each for each in command[len(ENVIRONMENTS) :] if word in each]:
                kept[name] = [*ENVIRONMENTS, *wanted]
    return kept


def results_folder(only: str) -> Path:
    """A selection has its own, so that a whole run can still be resumed after it."""
    return (
        RESULTS / f"only-{hashlib.sha256(os.fsencode(only)).hexdigest()[:12]}" if only else RESULTS
    )


def results_of(level: str, step: str, only: str) -> Path:
    """The file in which a step records what has passed: see `tests/results.py`."""
    suffix = "passed" if step in INSTALLATIONS else "jsonl"
    return results_folder(only) / f"{level}-{shared_name(step)}.{suffix}"


@dataclass(frozen=True, slots=True)
class Outcome:
    """How one step went."""

    name: str
    passed: bool
    seconds: float
    processor_s: float
    """User and system time of the step, with that of the processes whose end it has awaited."""
    note: str
    last_lines: str = ""


class Interrupted(Exception):
    """A step that is not to begin any more."""


class Run:
    """The steps of one call."""

    def __init__(
        self, options: argparse.Namespace, commands: Steps, shared: str, may_be_empty: bool
    ) -> None:
        """`shared` is an empty directory. With `may_be_empty`, a step without tests passes."""
        self._may_be_empty = may_be_empty
        self._level = options.level
        self._only = options.only
        self._commands = commands
        self._lock = Lock()
        # Processes that tests start would compile all modules each time.
        self._environment = {
            **os.environ,
            "PYTHONDONTWRITEBYTECODE": "",
            "SHARED_TESTS": shared,
        }
        self._processes: list[subprocess.Popen[str]] = []
        self._stopped = False

    def in_stages(self, *, keeps_going: bool) -> list[Outcome]:
        """Run the steps. Without `keeps_going`, no stage begins after a failure."""
        outcomes = []
        for stage in LEVELS[self._level]:
            is_live = any(name.endswith("live") for name in stage)
            asked = [name for name in stage if name in self._commands]
            outcomes += self.steps(asked, LIVE if is_live else AT_ONCE)
            if not keeps_going and not all(outcome.passed for outcome in outcomes):
                break
        return outcomes

    def steps(self, names: list[str], at_once: int) -> list[Outcome]:
        """Run these, so many at a time, and show what they print in this order."""
        with ThreadPoolExecutor(at_once) as pool:
            printed: dict[str, SimpleQueue[str]] = {name: SimpleQueue() for name in names}
            running = [pool.submit(self._step, name, lines) for name, lines in printed.items()]
            try:
                for name, lines in printed.items():
                    print(f"\n=== {name}: {' '.join(self._commands[name][-2:])}", flush=True)
                    for line in iter(lines.get, ""):
                        print(line, end="", flush=True)
            except BaseException:
                self._stop()
                raise
        return [each.result() for each in running]

    def _step(self, name: str, lines: SimpleQueue[str]) -> Outcome:
        """Run one step; an empty line ends what it printed."""
        command = self._commands[name]
        started = time.monotonic()
        results = results_of(self._level, name, self._only)
        totals = ""
        last = deque[str](maxlen=LAST_LINES)
        try:
            if name in INSTALLATIONS and results.exists():
                return Outcome(name, True, 0, 0, "passed in an earlier run")
            with self._start(command, str(results) if is_pytest(command) else "") as process:
                assert process.stdout is not None
                for line in process.stdout:
                    lines.put(line)
                    last.append(line)
                    totals = line.strip() if TOTALS.search(line) else totals
                processor_s = self._wait(process)
        finally:
            lines.put("")
        seconds = time.monotonic() - started
        note = totals.strip("= ") if is_pytest(command) else ""
        if name in INSTALLATIONS and process.returncode == 0:
            results.touch()
        if self._may_be_empty and process.returncode == NO_TESTS:
            return Outcome(name, True, seconds, processor_s, "no test was selected")
        return Outcome(name, process.returncode == 0, seconds, processor_s, note, "".join(last))

    def _wait(self, process: subprocess.Popen[str]) -> float:
        """Wait for the end of a step, and return its processor time, which `Popen.wait` drops."""
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        return usage.ru_utime + usage.ru_stime

    def _start(self, command: list[str], results: str) -> subprocess.Popen[str]:
        with self._lock:
            if self._stopped:
                raise Interrupted
            # Out of reach of a terminal's Ctrl-C: each is interrupted once, by `_stop`. A second
            # time would break off its cleaning up.
            process = subprocess.Popen(
                command,
                cwd=ROOT,
                env=self._environment | {"TEST_RESULTS": results},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                process_group=0,
            )
            self._processes.append(process)
            return process

    def _stop(self) -> None:
        with self._lock:
            self._stopped = True
            # Not `send_signal`: it would collect a process that has ended, ahead of `_wait`.
            for process in self._processes:
                if process.returncode is None:
                    with suppress(ProcessLookupError):
                        os.kill(process.pid, signal.SIGINT)


def summarize(
    options: argparse.Namespace, outcomes: list[Outcome], seconds: float, counts: dict[str, int]
) -> bool:
    """Print the table; True when all passed. `counts` has the number of tests of each level."""
    level = options.level
    for outcome in outcomes:
        if not outcome.passed:
            print(f"\n=== the end of {outcome.name}, which failed\n{outcome.last_lines}", end="")
    print(f"\n=== summary of `make {level}`")
    print(f"  {'step':11} {'result':7} {'elapsed':>9} {'processor':>9}")
    for outcome in outcomes:
        verdict = "ok" if outcome.passed else "FAILED"
        times = f"{outcome.seconds:7.1f} s {outcome.processor_s:7.1f} s"
        print(f"  {outcome.name:11} {verdict:7} {times}  {outcome.note}")
    left_out = [name for name in steps_of(level) if name not in {each.name for each in outcomes}]
    skipped = [outcome.name for outcome in outcomes if re.search(r"\bskipped\b", outcome.note)]
    failed = [outcome.name for outcome in outcomes if not outcome.passed]
    for other in LEVELS:
        if other != level:
            tests = f"{counts[other]} other tests" if other in counts else "other tests"
            print(f"`make {other}` runs {tests}")
    if options.before_guards and "mypyc" in left_out:
        left_out.remove("mypyc")
        print("mypyc is left to `make guards`, which compiles the same modules")
    if options.only:
        print(f"partial: only what has {options.only!r} in its name")
    if options.resume:
        print("partial: tests that had passed in an earlier run were not repeated")
    if left_out:
        print(f"partial: not run: {', '.join(left_out)}")
    if skipped:
        print(f"partial: tests skipped in: {', '.join(skipped)}")
    if failed and level != "quick":
        only = f" ONLY={shlex.quote(options.only)}" if options.only else ""
        print(f"`make {level}{only} RESUME=1` runs only what has not passed")
    verdict = f"FAILED: {', '.join(failed)}" if failed else "all steps that ran passed"
    processor_s = sum(outcome.processor_s for outcome in outcomes)
    print(f"{verdict}, after {seconds:.0f} s, with {processor_s:.0f} s of processor time")
    return not failed


def parse(arguments: list[str]) -> tuple[argparse.Namespace, Steps]:
    """Return the options, and the steps to run."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--level", choices=LEVELS, default="test")
    parser.add_argument("--keep-going", action="store_true", help="also after a failed stage")
    parser.add_argument("--resume", action="store_true", help="repeat no test that has passed")
    parser.add_argument("--only", default="", help="only tests that have this in their names")
    parser.add_argument("--before-guards", action="store_true", help="leave mypyc to `compile`")
    parser.add_argument("steps", nargs="*")
    options = parser.parse_args(arguments)
    commands = steps_of(options.level)
    if unknown := [name for name in options.steps if name not in commands]:
        parser.error(f"no such step: {', '.join(unknown)}; there are: {', '.join(commands)}")
    asked = set(options.steps or commands)
    if options.before_guards:
        asked.discard("mypyc")
    steps = {name: each for name, each in commands.items() if asked & {name, shared_name(name)}}
    if options.only and not (steps := narrowed(steps, options.only)):
        sys.exit(f"no test of `make {options.level}` has {options.only!r} in its name: check ONLY")
    return options, steps


def main(arguments: list[str], *, may_be_empty: bool = False) -> int:
    """Run the named steps of a level, or all."""
    options, steps = parse(arguments)
    results_folder(options.only).mkdir(parents=True, exist_ok=True)
    if not options.resume:
        # All at once: a stage that is never reached must not keep the results of an older run.
        for name in steps:
            results_of(options.level, name, options.only).unlink(missing_ok=True)
        if options.before_guards:
            for name in steps_of("guards"):
                results_of("guards", name, options.only).unlink(missing_ok=True)
    for ending in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(ending) is not signal.SIG_IGN:
            signal.signal(ending, signal.default_int_handler)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # Started in the background. Steps would inherit that, and `_stop` could not end them.
        signal.signal(signal.SIGINT, lambda number, frame: None)
    started = time.monotonic()
    with tempfile.TemporaryDirectory() as shared:
        try:
            run = Run(options, steps, shared, may_be_empty)
            outcomes = run.in_stages(keeps_going=options.keep_going)
        except KeyboardInterrupt:
            print("\ninterrupted")
            return 128 + signal.SIGINT
        counted = Path(shared, "levels.json")
        counts = json.loads(counted.read_text()) if counted.exists() else {}
    return 0 if summarize(options, outcomes, time.monotonic() - started, counts) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
