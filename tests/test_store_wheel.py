"""`packaging/store`: a wheel of the store alone, built from a list of parts of this tree."""

import ast
import subprocess
import sys
import tomllib
import venv
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import pytest
from hatchling.builders.wheel import WheelBuilder

from raftlog import free_ports
from tests.kits.live.example import EXAMPLES, Example, ended

ROOT = Path(__file__).resolve().parent.parent
PROJECT = ROOT / "packaging" / "store"


def described(directory: Path) -> dict[str, Any]:
    """The project table of its pyproject.toml."""
    project = tomllib.loads((directory / "pyproject.toml").read_text())["project"]
    assert isinstance(project, dict)
    return project


def shipped() -> dict[str, Path]:
    """Modules by name."""
    files = {
        Path(file.distribution_path): Path(file.path)
        for file in WheelBuilder(str(PROJECT)).recurse_included_files()
    }
    return {
        ".".join(path.with_suffix("").parts).removesuffix(".__init__"): source
        for path, source in files.items()
        if path.suffix == ".py"
    }


def imported(source: Path) -> Iterator[str]:
    """Modules that a file imports anywhere; for `from a import b`, a."""
    for node in ast.walk(ast.parse(source.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield str(node.module)


def test_it_imports_only_what_it_ships_or_requires() -> None:
    modules = shipped()
    assert {name.split(".")[0] for name in modules} == {"raftlog", "metadata"}
    project = described(PROJECT)
    extras = project["optional-dependencies"]
    required = [*project["dependencies"], *chain.from_iterable(extras.values())]
    names = {each.split(">=")[0] for each in required} | {"google"}  # of protobuf
    known = {*modules, *sys.stdlib_module_names, *names}
    missing = {
        f"{name} imports {other}"
        for name, source in modules.items()
        for other in imported(source)
        if other not in known and other.split(".")[0] not in known - {"raftlog", "metadata"}
    }
    assert not missing


def test_it_is_in_step_with_quorate() -> None:
    ours, quorate = described(PROJECT), described(ROOT)
    assert WheelBuilder(str(PROJECT)).metadata.version == WheelBuilder(str(ROOT)).metadata.version
    assert ours["requires-python"] == quorate["requires-python"]
    required = {*ours["dependencies"], *ours["optional-dependencies"]["syncobj"]}
    assert required <= set(quorate["dependencies"])
    for table, key in (("optional-dependencies", "tooz"), ("entry-points", "tooz.backends")):
        assert ours[table][key] == quorate[table][key]


@pytest.mark.soak
def test_the_examples_run_with_it_alone(tmp_path: Path) -> None:
    """In a new environment, which pip fills from the package index."""
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    build = ["wheel", "--no-deps", "--no-build-isolation", "--wheel-dir"]
    subprocess.run([*pip, *build, tmp_path, PROJECT], check=True)
    (wheel,) = tmp_path.glob("quorate_store-*.whl")
    venv.create(tmp_path / "venv")
    python = tmp_path / "venv" / "bin" / "python"
    subprocess.run([*pip, "--python", python, "install", wheel, "apscheduler", "flask"], check=True)
    *members, web = free_ports.pick(4)
    first, second, third = [f"127.0.0.1:{port}" for port in members]
    runs: dict[str, tuple[list[str], str]] = {
        "service_registry.py": (["api", first], "up: api"),
        "one_scheduler.py": ([second], "report 1 by process {process}"),
        "feature_flags.py": ([str(web), third], f"* Running on http://127.0.0.1:{web}"),
    }
    for name, (arguments, line) in runs.items():
        # This wheel has no package `quorate`: its README says to import `metadata` instead.
        program = tmp_path / name
        text = (EXAMPLES / name).read_text(encoding="utf-8")
        program.write_text(text.replace("quorate.store", "metadata"), encoding="utf-8")
        example = Example(str(program), tmp_path, *arguments, python=python)
        with ended({1: example}):
            example.wait_for_line(line.format(process=example.process.pid))
