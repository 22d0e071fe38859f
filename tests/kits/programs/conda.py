"""Finds programs of conda-forge, and installs those that are missing with micromamba."""

import fcntl
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from jepsen.systems.kafka_jars import MissingTool

ROOT = Path(os.environ.get("CONDA_PROGRAMS") or Path(tempfile.gettempdir(), "conda"))
"""Each package has an environment of its own in here."""
INSTALL_S = 900


def program(package: str, name: str = "") -> Path:
    """The program `name` of a package such as `etcd` or `python=3.15`; by default it is called like
    the package. Raises MissingTool, with a sentence that says what to install."""
    name = name or package.partition("=")[0]
    prefix = ROOT / package.replace("=", "")
    path = prefix / "bin" / name
    ROOT.mkdir(parents=True, exist_ok=True)
    with (ROOT / f".{prefix.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            _install(package, prefix)
    if not path.exists():
        raise MissingTool(f"conda-forge's {package} has no program {name}")
    return path


def _install(package: str, prefix: Path) -> None:
    if shutil.which("micromamba") is None:
        raise MissingTool(
            f"conda-forge's {package} is needed: install micromamba, which fetches it"
        )
    command = ["micromamba", "create", "-q", "-y", "-p", str(prefix), "-c", "conda-forge", package]
    done = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_S, check=False)
    if done.returncode:
        raise MissingTool(f"micromamba could not install {package}: {done.stderr.strip()[-300:]}")
