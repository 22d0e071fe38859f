"""Run the checks of one level, and say at the end what passed and what was left out.

Usage: checks.py [--level test|guards|soak] [step ...]; without steps, all of the level.
A name such as `unit` includes `unit2` and the other processes that share its tests.
The exit code is 1 when any step failed. A run is called partial when a step was not asked for, or
when tests were skipped.

The variable CORES overrides the number of cores. DURATIONS is the number of slowest tests that each
step lists; 0 lists all.

One more step runs at a time than there are cores, since tests also wait. They are shown one
after the other all the same: the first as it prints, the next from its beginning when its turn has
come. Live tests depend on how soon brokers answer, and wait more: they come last, beside nothing
else.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from queue import SimpleQueue
from threading import Lock

ROOT = Path(__file__).resolve().parent.parent
BIN = Path(sys.executable).parent
DURATIONS = int(os.environ.get("DURATIONS") or 5)
PYTEST = [sys.executable, "-m", "pytest", "-q", "-m", "", f"--durations={DURATIONS}"]
"""Without a further `-m`, a step runs all tests of its files, whatever their markers."""
SOAK = [*PYTEST, "--timeout=7200"]
NO_TESTS = 5
"""pytest's exit code if it has selected none."""
FIXED = [*PYTEST, "--randomly-seed=1"]
"""Always the same order within a module, so that a failure can be repeated. `make soak` draws."""
BUILD = [sys.executable, "packaging/compiler/build.py"]
ENVIRONMENTS = [sys.executable, "-m", "tests.installation.environments"]
TOTALS = re.compile(r"\d+ (passed|failed|skipped|errors?)\b.* in [\d.]+s")
"""pytest's last line. Clients that tests have left may still log after it."""

Steps = dict[str, list[str]]


def sharing(name: str, processes: int, command: list[str]) -> Steps:
    """Equal steps, of which each takes the modules that no other has begun: `tests/conftest.py`."""
    return {f"{name}{number if number > 1 else ''}": command for number in range(1, processes + 1)}


def usable_cores() -> int:
    """Those that this process may run on, within a container's quota, and with 1 GiB for each."""
    affinity = getattr(os, "sched_getaffinity", None)  # A Mac has none.
    limits = [len(affinity(0)) if affinity else os.cpu_count() or 1]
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
QUICK = "not guard and not soak"
UNIT = f"not sim and not live and {QUICK}"
LEVELS: dict[str, Steps] = {
    "test": {
        "format": [str(BIN / "ruff"), "format", "--check", "."],
        "lint": [str(BIN / "ruff"), "check", "."],
        "types": [sys.executable, "-m", "mypy"],
        "mypyc": [*BUILD, "--check"],
        "imports": [str(BIN / "lint-imports"), "--no-logo"],
        **sharing("sim", 1 + CORES // 8, [*FIXED, "-m", f"sim and {QUICK}"]),
        **sharing("unit", CORES, [*FIXED, "-m", UNIT]),
        **sharing("live", LIVE, [*FIXED, "-m", f"live and {QUICK}"]),
    },
    "guards": {
        "compile": BUILD,
        "traces": [*FIXED, "tests/installation/compiled_build.py"],
        "store": [*FIXED, "tests/installation/compiled_store.py"],
        "garbage": [
            *(*FIXED, "-p", "tests.installation.compiled_first"),
            "tests/partitions/sim/test_garbage.py",
        ],
        "lowest": [*ENVIRONMENTS, "lowest"],
        **sharing("sim", CORES, [*FIXED, "-m", "guard and not live"]),
        **sharing("live", LIVE, [*FIXED, "-m", "live and guard"]),
    },
    "soak": {
        "beside": [*ENVIRONMENTS, "quixstreams", "faststream"],
        **sharing("sim", CORES + 1, [*SOAK, "-m", "soak and not guard and not live"]),
        **sharing("live", LIVE, [*SOAK, "-m", "live and soak and not guard"]),
    },
}
"""The steps of `make test`, `make guards` and `make soak`. The build server runs the first two."""
FIRST = ("compile",)
"""The other steps need these. Brokers run the compiled build as soon as there is one."""
LAST = tuple(sharing("live", LIVE, []))
AT_ONCE = 1 + CORES


@dataclass(frozen=True, slots=True)
class Outcome:
    """How one step went."""

    name: str
    passed: bool
    seconds: float
    processor_s: float
    """User and system time of the step, with that of the processes whose end it has awaited."""
    note: str


class Interrupted(Exception):
    """A step that is not to begin any more."""


class Run:
    """The steps of one call."""

    def __init__(self, commands: Steps, shared: str, may_be_empty: bool) -> None:
        """`shared` is an empty directory. With `may_be_empty`, a step without tests passes."""
        self._may_be_empty = may_be_empty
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

    def in_order(self, names: list[str]) -> list[Outcome]:
        """Run these, or only those of `FIRST` if one of them fails."""
        outcomes = self.steps([name for name in names if name in FIRST], 1)
        if all(outcome.passed for outcome in outcomes):
            outcomes += self.steps([name for name in names if name not in FIRST + LAST], AT_ONCE)
            outcomes += self.steps([name for name in names if name in LAST], LIVE)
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
        totals = ""
        try:
            with self._start(command) as process:
                assert process.stdout is not None
                for line in process.stdout:
                    lines.put(line)
                    totals = line.strip() if TOTALS.search(line) else totals
                processor_s = self._wait(process)
        finally:
            lines.put("")
        seconds = time.monotonic() - started
        note = totals.strip("= ") if command[: len(PYTEST)] == PYTEST else ""
        if self._may_be_empty and process.returncode == NO_TESTS:
            return Outcome(name, True, seconds, processor_s, "no test was selected")
        return Outcome(name, process.returncode == 0, seconds, processor_s, note)

    def _wait(self, process: subprocess.Popen[str]) -> float:
        """Wait for the end of a step, and return its processor time, which `Popen.wait` drops."""
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        return usage.ru_utime + usage.ru_stime

    def _start(self, command: list[str]) -> subprocess.Popen[str]:
        with self._lock:
            if self._stopped:
                raise Interrupted
            # Out of reach of a terminal's Ctrl-C: each is interrupted once, by `_stop`. A second
            # time would break off its cleaning up.
            process = subprocess.Popen(
                command,
                cwd=ROOT,
                env=self._environment,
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


def summarize(level: str, outcomes: list[Outcome], seconds: float, counts: dict[str, int]) -> bool:
    """Print the table; True when all passed. `counts` has the number of tests of each level."""
    print(f"\n=== summary of `make {level}`")
    print(f"  {'step':8} {'result':7} {'elapsed':>9} {'processor':>9}")
    for outcome in outcomes:
        verdict = "ok" if outcome.passed else "FAILED"
        times = f"{outcome.seconds:7.1f} s {outcome.processor_s:7.1f} s"
        print(f"  {outcome.name:8} {verdict:7} {times}  {outcome.note}")
    left_out = [name for name in LEVELS[level] if name not in {each.name for each in outcomes}]
    skipped = [outcome.name for outcome in outcomes if re.search(r"\bskipped\b", outcome.note)]
    failed = [outcome.name for outcome in outcomes if not outcome.passed]
    if others := [f"{n} in `make {name}`" for name, n in sorted(counts.items()) if name != level]:
        print(f"tests of the other levels: {', '.join(others)}")
    if left_out:
        print(f"partial: not run: {', '.join(left_out)}")
    if skipped:
        print(f"partial: tests skipped in: {', '.join(skipped)}")
    verdict = f"FAILED: {', '.join(failed)}" if failed else "all steps that ran passed"
    processor_s = sum(outcome.processor_s for outcome in outcomes)
    print(f"{verdict}, after {seconds:.0f} s, with {processor_s:.0f} s of processor time")
    return not failed


def main(arguments: list[str], *, may_be_empty: bool = False) -> int:
    """Run the named steps of a level, or all."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--level", choices=LEVELS, default="test")
    parser.add_argument("steps", nargs="*")
    options = parser.parse_args(arguments)
    commands = LEVELS[options.level]
    if unknown := [name for name in options.steps if name not in commands]:
        parser.error(f"no such step: {', '.join(unknown)}; there are: {', '.join(commands)}")
    asked = set(options.steps or commands)
    names = [name for name in commands if asked & {name, name.rstrip("0123456789")}]
    for ending in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(ending) is not signal.SIG_IGN:
            signal.signal(ending, signal.default_int_handler)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # Started in the background. Steps would inherit that, and `_stop` could not end them.
        signal.signal(signal.SIGINT, lambda number, frame: None)
    started = time.monotonic()
    with tempfile.TemporaryDirectory() as shared:
        try:
            outcomes = Run(commands, shared, may_be_empty).in_order(names)
        except KeyboardInterrupt:
            print("\ninterrupted")
            return 128 + signal.SIGINT
        counted = Path(shared, "levels.json")
        counts = json.loads(counted.read_text()) if counted.exists() else {}
    return 0 if summarize(options.level, outcomes, time.monotonic() - started, counts) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
