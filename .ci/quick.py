"""Run ruff, mypy and the unit tests that belong to the changed files.

Usage: quick.py [COMMIT]; a file is changed if it differs from where the branch left that commit.
"""

from __future__ import annotations

import re
import subprocess
import sys
from functools import cache
from pathlib import Path

import checks

MODULES_MAX = 8
"""For each changed file. Hundreds of tests import some modules, and would take many minutes."""
STATIC = ("format", "lint", "types")


def git(*arguments: str) -> list[str]:
    """The file names that git prints."""
    done = subprocess.run(
        ["git", *arguments], cwd=checks.ROOT, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit("git cannot tell which files have changed; `make test` does not need it")
    return done.stdout.split("\0")[:-1]


def changed_files(since: str) -> list[Path]:
    """With new and deleted ones."""
    names = git("diff", "-z", "--name-only", "--no-renames", "--merge-base", since, "--")
    return sorted(map(Path, names + git("ls-files", "-z", "--others", "--exclude-standard")))


@cache
def test_modules() -> dict[Path, str]:
    """The text of each."""
    found = sorted(checks.ROOT.glob("tests/**/test_*.py"))
    return {path.relative_to(checks.ROOT): path.read_text(encoding="utf-8") for path in found}


@cache
def tested_source(test: Path) -> str:
    """The text of the module that a test module is named after; empty if there is none."""
    source = checks.ROOT.joinpath(*test.parts[1:-1], test.name.removeprefix("test_"))
    return source.read_text(encoding="utf-8") if source.exists() else ""


def related_tests(changed: Path) -> list[Path]:
    """The test modules of the file, of its importers and of its folder, the closest first."""
    modules = test_modules()
    if changed in modules:
        return [changed]
    if changed.suffix == ".md":
        return [Path("tests/pages/test_references.py")]
    mirrored = changed if changed.parts[0] == "tests" else "tests" / changed
    folders = {path.parent for path in modules}
    folder = next((each for each in mirrored.parents if each in folders), Path("tests"))
    module = changed.parent if changed.stem == "__init__" else changed.with_suffix("")
    package, name = re.escape(".".join(module.parts[:-1])), re.escape(module.name)
    imports = re.compile(rf"(from|import) {package}(\.| import (\([^)]*|.*))\b{name}\b")

    def closeness(path: Path) -> tuple[bool, ...]:
        is_beside, is_importer = path.parent == folder, bool(imports.search(modules[path]))
        return (
            is_beside and path.stem.startswith(f"test_{module.name}"),
            is_importer and path.is_relative_to(folder),
            bool(imports.search(tested_source(path))),
            is_beside and folder != Path("tests"),
            is_importer,
        )

    related = [path for path in modules if any(closeness(path))]
    related.sort(key=lambda path: (closeness(path), modules[path].count(module.name)), reverse=True)
    return related


def main(since: str = "HEAD") -> int:
    """Run the checks, and say what they have left out."""
    related = {path: related_tests(path) for path in changed_files(since)}
    chosen = sorted({str(each) for found in related.values() for each in found[:MODULES_MAX]})
    steps = {name: checks.LEVELS["test"][name] for name in STATIC}
    if chosen:
        processes = min(len(chosen), max(1, checks.CORES - 1))  # mypy takes one core
        steps |= checks.sharing("unit", processes, [*checks.FIXED, *chosen, "-m", checks.UNIT])
        print("tests of the changed files:", *chosen, sep="\n  ")
    checks.LEVELS["quick"] = steps
    code = checks.main(["--level", "quick"], may_be_empty=True)
    if not related:
        print(f"no file has changed since {since}: name an earlier commit with SINCE=")
    for path, found in related.items():
        if not found:
            print(f"no tests found for {path}")
        elif further := [each for each in found if str(each) not in chosen]:
            print(f"left out: {len(further)} of the {len(found)} test modules related to {path}")
            print("  the closest: .venv/bin/python -m pytest", *further[:MODULES_MAX])
    print(
        f"left to `make test`: {len(test_modules()) - len(chosen)} of {len(test_modules())} test "
        "modules, all tests marked `sim` or `live`, and the checks of mypyc and of imports"
    )
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
