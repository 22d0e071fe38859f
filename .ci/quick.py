"""Run ruff, mypy, and for a minute the unit tests that are most likely to notice the changes.

Usage: quick.py [COMMIT]; a file is changed if it differs from where the branch left that commit.
"""

import math
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import checks
import grimp
from ranking import Ranking, fused

SECONDS = 45
"""For running tests. Choosing and importing them takes the rest of the minute."""
CANDIDATES = 40
"""The test modules that one process imports."""
PACKAGES = ("raftlog", "metadata", "partitions", "cli", "jepsen", "bench", "tests")
UNIT = f"not sim and not live and {checks.UNMARKED}"
STATIC = ("format", "lint", "types")


def limit_s() -> float:
    text = os.environ.get("LIMIT_S") or SECONDS
    with suppress(ValueError):
        if 0 < float(text) < math.inf:
            return float(text)
    sys.exit(f"LIMIT_S must be a positive number of seconds, not {text!r}")


def git(*arguments: str) -> str:
    done = subprocess.run(
        ["git", *arguments], cwd=checks.ROOT, stdout=subprocess.PIPE, errors="replace", check=False
    )
    if done.returncode:
        sys.exit("git cannot tell what has changed: is this a checkout, and is SINCE a commit?")
    return done.stdout


def changed_files(since: str) -> list[Path]:
    """With new and deleted ones."""
    names = git("diff", "-z", "--name-only", "--no-renames", "--merge-base", since, "--")
    names += git("ls-files", "-z", "--others", "--exclude-standard")
    return sorted(map(Path, names.split("\0")[:-1]))


def ranked_tests(changed: list[Path], since: str) -> tuple[list[Path], list[Path]]:
    """Return the test modules that must run whole, and the others with the most promising first."""
    tests = {path: path.read_text("utf-8") for path in sorted(Path("tests").rglob("test_*.py"))}
    whole = {path for path in changed if path in tests}
    if any(path.suffix == ".md" for path in changed):
        whole.add(Path("tests/pages/test_references.py"))
    others = [path for path in changed if path not in tests and path.suffix != ".md"]
    if not others:
        return sorted(whole), []
    try:
        ranking = Ranking(tests, grimp.build_graph(*PACKAGES, cache_dir=None))
    except grimp.exceptions.SourceSyntaxError as error:
        sys.exit(str(error))
    diff = ("diff", "--unified=12", "--merge-base", since, "--")
    ranked = fused([ranking.of(path, git(*diff, str(path))) for path in others])
    return sorted(whole), [path for path in ranked if path not in whole]


def main(since: str = "HEAD") -> int:
    """Run the checks, and say what they have left out."""
    os.chdir(checks.ROOT)
    seconds, changed = limit_s(), changed_files(since)
    whole, ranked = ranked_tests(changed, since)
    chosen = [str(path) for path in whole + ranked[: CANDIDATES * checks.CORES]]
    processes = min(len(chosen), checks.CORES)
    steps = {}
    for number in range(processes):
        limits = [f"--seconds={seconds}", f"--whole={len(whole[number::processes])}"]
        command = [*checks.FIXED, "-p", "tests.time_budget", *limits, *chosen[number::processes]]
        steps[f"unit{number + 1}"] = [*command, "-m", UNIT]
    if chosen:
        print("the first tests for the changed files:", *chosen[:10], sep="\n  ")
    checks.LEVELS["quick"] = [steps | {name: checks.steps_of("test")[name] for name in STATIC}]
    code = checks.main(["--level", "quick"], may_be_empty=True)
    if not changed:
        print(f"no file has changed since {since}: name an earlier commit with SINCE=")
    print(
        "only the unit tests counted above as passed or failed have run; `make test guards` runs "
        "the others, simulations, live tests, and the checks of mypyc and of imports"
    )
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
