"""The Python environment of all that is run, apart from quorate's own."""

import subprocess
import tarfile
import venv
from pathlib import Path

from jepsen.systems.kafka_jars import MissingTool

REQUIREMENTS = Path(__file__).with_name("requirements.txt")
DIRECTORY = Path(__file__).parents[3] / "build" / "interop-etcd"
PYTHON = str(DIRECTORY / "bin" / "python")
AETCD = "aetcd-1.0.0"
"""Its tests are only in the source package."""
PIP = ("-m", "pip", "--quiet", "--disable-pip-version-check")


def install() -> None:
    """Make the environment, unless it is there. Raises MissingTool."""
    complete = DIRECTORY / REQUIREMENTS.name
    if complete.exists() and complete.read_text() == REQUIREMENTS.read_text():
        return
    venv.create(DIRECTORY, clear=True, with_pip=True)
    source = ["--no-deps", "--no-binary", "aetcd", "--dest", str(DIRECTORY)]
    for arguments in (
        ["install", "--requirement", str(REQUIREMENTS)],
        ["download", *source, AETCD.replace("-", "==")],
    ):
        done = subprocess.run(
            [PYTHON, *PIP, *arguments], capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise MissingTool(f"pip could not {arguments[0]} it: {done.stderr.strip()[-500:]}")
    with tarfile.open(DIRECTORY / f"{AETCD}.tar.gz") as archive:
        archive.extractall(DIRECTORY)
    complete.write_text(REQUIREMENTS.read_text())
