"""Installs packages of npm into the folder `build`."""

import shutil
import subprocess
from pathlib import Path

from jepsen.systems.kafka_jars import MissingTool

BUILD = Path(__file__).parents[3] / "build"
LIMIT_S = 900


def install(name: str, version: str) -> Path:
    """The folder whose `node_modules` has the package. Raises MissingTool."""
    folder = BUILD / name
    if (folder / "node_modules" / name / "package.json").exists():
        return folder
    if shutil.which("npm") is None:
        raise MissingTool("there is no npm on this machine")
    command = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"]
    command += ["--prefix", str(folder), f"{name}@{version}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    if done.returncode:
        raise MissingTool(f"npm has failed: {done.stderr.strip()[-500:]}")
    return folder
