"""The main job on conda-forge's Pythons, each with the wheel in a new environment."""

import subprocess
import tempfile
from pathlib import Path

from tests.interop.results import FAILED, PASSED, Result, result_of
from tests.kits.programs import conda
from tests.platforms import job

ROOT = Path(__file__).resolve().parents[2]
VERSIONS = {f"Python {version} of conda-forge": version for version in ("3.14", "3.15")}
"""By the name of the row."""


def interpreter(name):
    """Installs it if it is missing. Raises Missing."""
    return conda.program(f"python={VERSIONS[name]}", "python")


def run(names):
    for name in names:
        with tempfile.TemporaryDirectory(prefix="quorate-python-") as directory:
            yield name, [result_of(_attempt, name, Path(directory))]


def _attempt(name, directory):
    base, python = interpreter(name), directory / "env/bin/python"
    for command in (
        [base, "-I", ROOT / "tests/platforms/openssl_pointer.py"],
        [base, "-m", "venv", directory / "env"],
        [python, "-m", "pip", "install", "--quiet", str(ROOT), "pytest"],
    ):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            return Result(FAILED, done.stderr)
    (directory / "project").mkdir()
    done = job.run(python, directory / "project")
    return Result(FAILED if done.returncode else PASSED, done.stdout)
