"""Runs `main_job` with a Python that has quorate installed."""

import os
import shutil
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
LIMIT_S = 900


def run(python, directory, only="", **variables):
    """In `directory`, as a user's project. Deprecations are shown in all its processes."""
    shutil.copy(HERE / "main_job.py", directory / "test_job.py")
    options = ["-q", "-k", only, f"--basetemp={directory}/tmp", "-p", "no:randomly"]
    return subprocess.run(
        [python, "-m", "pytest", *options, "-W", "error::DeprecationWarning"],
        cwd=directory,
        env={**os.environ, "PYTHONWARNINGS": "default::DeprecationWarning", **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
