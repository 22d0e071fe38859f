"""What each release offered and stored, and the scripts that record it."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
from pathlib import Path
from typing import Any

from tests.archives import extract

ROOT = Path(__file__).resolve().parent.parent.parent
INTERFACES = ROOT / "tests/releases/interfaces"
PACKAGES = ("cli", "jepsen", "metadata", "partitions", "raftlog")
LAST_LEVEL = 7
"""The feature level of `last_release`."""


def check_out(commit: str, directory: Path) -> Path:
    """Put the packages and the Makefile of a commit into `directory`."""
    command = ["git", "archive", commit, "Makefile", *PACKAGES]
    packed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        extract(archive, directory)
    return directory


def last_release(directory: Path) -> Path:
    """Put what an installation of the last release needs into `directory`, without git. Its
    dependencies are the same as today's. The archive was made by

        git archive --format=tar b1acba00 cli jepsen metadata partitions raftlog \\
            packaging docs/examples pyproject.toml README.md Makefile | xz -9e
    """
    with tarfile.open(ROOT / "tests/releases/last_release.tar.xz") as archive:
        extract(archive, directory)
    return directory


def unpack(commit: str, directory: Path) -> dict[str, Any]:
    """Unpack the directories of a release; returns what it wrote down about them."""
    with tarfile.open(ROOT / f"tests/releases/directories/{commit}.tar.xz") as archive:
        extract(archive, directory)
    return json.loads((directory / "written.json").read_text())
