"""What each release stored, what the last one offered, and the scripts that record it."""

import io
import json
import subprocess
import tarfile
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parent.parent.parent
INTERFACE = ROOT / "tests/releases/interface.json"
PACKAGES = ("cli", "jepsen", "metadata", "partitions", "raftlog")


class Release(NamedTuple):
    version: str
    commit: str
    level: int


RELEASES = (
    Release("0.1.0", "a653724", 1),
    Release("0.1.0", "322b3de", 4),
    Release("0.3.0", "b1acba00", 7),
    Release("0.3.0", "857b1237", 8),
    Release("0.4.0", "0a0a19cc", 9),
    Release("0.5.0", "b8ee0338", 10),
    Release("0.6.0", "73552e9b", 10),
    Release("0.7.0", "2959248f", 10),
    Release("0.8.0", "d97e24aa", 10),
    Release("0.9.0", "d95f8d78", 10),
    Release("0.10.0", "274debc7", 11),
    Release("0.11.0", "3227806d", 11),
    Release("0.12.0", "eb97fe19", 11),
    Release("0.13.0", "ea8644df", 12),
)

LAST_OF_LEVEL = tuple({each.level: each for each in RELEASES}.values())
"""One release for each format. CI opens their data, and `make soak` that of the others too."""


def check_out(commit: str, directory: Path, *more: str) -> Path:
    """Put the packages, the Makefile and `more` paths of a commit into `directory`."""
    command = ["git", "archive", commit, "Makefile", *PACKAGES, *more]
    packed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        archive.extractall(directory)
    return directory


def last_release(directory: Path) -> Path:
    """Put what an installation of the last release needs into `directory`, without git. Its
    dependencies are the same as today's. The archive was made by

        git archive --format=tar COMMIT cli jepsen metadata partitions raftlog \\
            packaging docs/examples pyproject.toml README.md Makefile | xz -9e
    """
    with tarfile.open(ROOT / f"tests/releases/code/{RELEASES[-1].commit}.tar.xz") as archive:
        archive.extractall(directory)
    return directory


def pack(name: str, directory: Path, written: dict[str, Any], folder: str = "directories") -> None:
    """Make a recording of `directory` without its logs. `written` has what a test needs to go on,
    and its "time" is the time of all files."""

    def neutral(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.mtime = int(written.get("time", 0))
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return member

    (directory / "written.json").write_text(json.dumps(written, indent=1))
    with tarfile.open(ROOT / f"tests/releases/{folder}/{name}.tar.xz", "w:xz") as archive:
        for each in sorted(directory.iterdir()):
            if each.suffix != ".log":
                archive.add(each, each.name, filter=neutral)


def unpack(name: str, directory: Path, folder: str = "directories") -> dict[str, Any]:
    """Unpack a recording, which is usually named by its commit. Returns what was written down."""
    with tarfile.open(ROOT / f"tests/releases/{folder}/{name}.tar.xz") as archive:
        archive.extractall(directory)
    return json.loads((directory / "written.json").read_text())
